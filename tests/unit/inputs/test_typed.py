"""Durations, sizes, words, paths and addresses, as people type them."""

from pathlib import Path

import pytest

from sharedlogkv.cli.terminal.text import format_duration, format_size
from sharedlogkv.inputs.addresses import Broker, complete_store_url, parse_brokers, parse_origin
from sharedlogkv.inputs.typed import (
    parse_boolean,
    parse_path,
    parse_seconds,
    parse_size,
    parse_whole_seconds,
    parse_word,
)

DURATIONS = {"60": 60, "60s": 60, "1m": 60, "1h30m": 5400, "1h 30m": 5400, "1.5h": 5400, "1.1h": 3960, "500ms": 0.5}
DURATIONS |= {"1m30s": 90, "7d": 604800, "60S": 60, " 2.5 ": 2.5, "0": 0, "1e-3": 0.001, ".5s": 0.5, "90 s": 90}
DURATIONS |= {"1H30M": 5400, "1M30S": 90}
SIZES = {"1048576": 1 << 20, "1Gi": 1 << 30, "1GiB": 1 << 30, "1gi": 1 << 30, "64MB": 64_000_000, "64mb": 64_000_000}
SIZES |= {"64M": 64_000_000, "64 MiB": 64 << 20, "1.5Ki": 1536, "512B": 512, "1k": 1000, "2Ti": 2 << 40, "1_000": 1000}


@pytest.mark.parametrize(("text", "seconds"), DURATIONS.items())
def test_a_duration_has_any_units(text, seconds):
    assert parse_seconds(text) == seconds


@pytest.mark.parametrize(
    "text", ["", "s", "soon", "-1", "-1s", "nan", "inf", "1h30", "1,5s", "5 moments", "1q", "1M", "1M15d", "1y6m"]
)
def test_other_text_is_no_duration(text):
    with pytest.raises(ValueError, match="must be a duration such as"):
        parse_seconds(text)


def test_only_a_bare_number_has_the_default_unit():
    assert [parse_seconds(text, default_unit="ms") for text in ("250", "250ms", "2s")] == [0.25, 0.25, 2]


def test_whole_seconds_are_never_rounded():
    assert parse_whole_seconds("1.5m") == 90
    with pytest.raises(ValueError, match="whole number of seconds"):
        parse_whole_seconds("2500ms")


@pytest.mark.parametrize(("text", "size"), SIZES.items())
def test_a_size_has_decimal_or_binary_units(text, size):
    assert parse_size(text) == size


@pytest.mark.parametrize("text", ["", "Gi", "1.5", "1,5Gi", "1Gb/s", "-1Gi", "1i", "64m"])
def test_other_text_is_no_size(text):
    with pytest.raises(ValueError, match=r"must (be a size|end in M or Mi)"):
        parse_size(text)


def test_what_slkv_prints_can_be_typed():
    assert [parse_size(format_size(size)) for size in (512, 1536, 1 << 30)] == [512, 1536, 1 << 30]
    assert [parse_seconds(format_duration(seconds)) for seconds in (90, 300, 864_000)] == [90, 300, 864_000]


def test_a_word_has_any_letter_case():
    assert parse_word("rEADonly", ["Leader", "ReadOnly"]) == "ReadOnly"
    assert (parse_boolean("True"), parse_boolean("FALSE")) == (True, False)
    with pytest.raises(ValueError, match="must be one of Leader, ReadOnly"):
        parse_word("read", ["Leader", "ReadOnly"])


def test_a_path_may_be_relative_or_in_the_home_folder(monkeypatch):
    monkeypatch.setenv("HOME", "/somewhere")
    assert [parse_path(text) for text in ("./a", "~/a", "~nobody-at-all")] == [
        Path("a"),
        Path("/somewhere/a"),
        Path("~nobody-at-all"),
    ]


def test_brokers_are_separated_by_commas_or_spaces():
    assert parse_brokers(" a:1, b sasl_ssl://[::1]:9093,") == [
        Broker("a", 1),
        Broker("b", 9092),
        Broker("::1", 9093, "SASL_SSL"),
    ]


@pytest.mark.parametrize("text", ["", ",", "a:0", "a:65536", "a:", "a 9092", "::1:9092", "http://a:9092", "a/b"])
def test_other_text_is_no_list_of_brokers(text):
    with pytest.raises(ValueError, match="broker"):
        parse_brokers(text)


@pytest.mark.parametrize(
    ("address", "has_tls_files", "has_token", "scheme"),
    [
        ("store.shop:8080", False, False, "http://"),
        ("localhost:8080", False, True, "http://"),
        ("[::1]:8080", False, True, "http://"),
        ("localhost:8080", True, False, "https://"),
        ("store.shop", False, True, "https://"),
        ("http://store.shop", True, True, ""),
    ],
)
def test_a_guessed_scheme_never_sends_a_token_unencrypted_to_another_machine(address, has_tls_files, has_token, scheme):
    assert complete_store_url(address, has_tls_files=has_tls_files, has_token=has_token) == scheme + address


def test_a_port_alone_is_on_this_machine():
    for port in (":8080", "8080"):
        assert complete_store_url(port, has_tls_files=False, has_token=True) == "http://127.0.0.1:8080"
    assert complete_store_url(":8080/", has_tls_files=False, has_token=True) == "http://127.0.0.1:8080/"


def test_an_origin_gets_the_form_that_browsers_send():
    origins = ["HTTPS://App.example/", "https://app.example:443", "http://app.example:443"]
    assert list(map(parse_origin, origins)) == ["https://app.example", "https://app.example", "http://app.example:443"]


def test_m_after_days_means_minutes():
    assert parse_seconds("1 day 2m") == 86_520
