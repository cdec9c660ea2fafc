"""URLs of logs, and the format of a topic id."""

import pytest
from confluent_kafka import Uuid

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv_replica.core.reads.token import Token, parse_token
from sharedlogkv_replica.core.records import Entry, Revision
from sharedlogkv_replica.errors import ConfigError
from sharedlogkv_replica.log.file import FileLog, parse_path
from sharedlogkv_replica.log.kafka.log import KafkaLocation, KafkaLog, parse_location
from sharedlogkv_replica.log.kafka.topic_settings import format_topic_id
from sharedlogkv_replica.log.memory import MemoryLog
from sharedlogkv_replica.log.open import complete_log_url, open_log


@pytest.mark.parametrize(
    ("url", "bootstrap", "topic"),
    [
        ("kafka://kafka:9092/settings", [("kafka", 9092)], "settings"),
        (
            "kafka://a.b.svc.cluster.local:1,10.0.0.1:65535/A.b_c-9",
            [("a.b.svc.cluster.local", 1), ("10.0.0.1", 65535)],
            "A.b_c-9",
        ),
        ("kafka://a:1, b/t", [("a", 1), ("b", 9092)], "t"),
        ("kafka://[::1]:9092,[fd00::12]:9093/t", [("::1", 9092), ("fd00::12", 9093)], "t"),
        ("kafka://h:9092/" + "t" * 249, [("h", 9092)], "t" * 249),
    ],
)
def test_a_location_is_brokers_and_a_topic(url: str, bootstrap: list[tuple[str, int]], topic: str) -> None:
    assert parse_location(url) == KafkaLocation(tuple(Address(*address) for address in bootstrap), topic)


def test_addresses_are_written_back_with_the_brackets_of_ipv6() -> None:
    location = parse_location("kafka://[::1]:9092,kafka:9093/t")
    assert location.bootstrap_servers == "[::1]:9092,kafka:9093"


@pytest.mark.parametrize(
    "url",
    [
        "kafka:",
        "kafka://",
        "kafka:///topic",
        "kafka://host:9092",
        "kafka://host:9092/",
        "kafka://host 9092/topic",
        "kafka://host:/topic",
        "kafka://host:0/topic",
        "kafka://host:65536/topic",
        "kafka://host:port/topic",
        "kafka://::1:9092/topic",
        "kafka://host:9092/a/b",
        "kafka://host:9092/a b",
        "kafka://host:9092/..",
        "kafka://host:9092/.",
        "kafka://host:9092/" + "t" * 250,
        "kafka://user@host:9092:1/topic",
        "kafka://host:9092/topic?x=1",
        "kafka://host:9092/topic\n",
        "kafka://host:\uff19092/topic",
    ],
)
def test_an_invalid_location_is_refused_with_the_expected_form(url: str) -> None:
    with pytest.raises(ConfigError, match="host:port"):
        parse_location(url)


@pytest.mark.parametrize(
    "url", ["", "memory", "memory://", "http://host/topic", "orders", "host:9092", "kafak://host:1/t", "flie:x"]
)
def test_an_unknown_kind_of_log_is_refused_with_the_known_kinds(url: str) -> None:
    with pytest.raises(ConfigError, match=r"memory:.*file:///path.*kafka://"):
        open_log(url)


@pytest.mark.parametrize("url", ["file:", "file://host/tmp/x", "file:///", "file:///tmp/", "file:///a%00"])
def test_an_invalid_path_is_refused_with_the_expected_form(url: str) -> None:
    with pytest.raises(ConfigError, match="file:///path"):
        open_log(url)


@pytest.mark.parametrize("text", ["my a.log", "./my a.log", "file:my%20a.log", "FILE:./my a.log", "~/my a.log"])
def test_a_file_may_be_named_by_a_relative_path(text: str, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    assert parse_path(complete_log_url(text)).absolute() == tmp_path / "my a.log"


@pytest.mark.parametrize("text", ["kafka:9092/t", "KAFKA://kafka/t", "PLAINTEXT://kafka:9092/t", "kafka:9092, b/t"])
def test_a_topic_may_be_named_without_the_scheme(text: str) -> None:
    location = parse_location(complete_log_url(text))
    assert (location.bootstrap[0], location.topic) == (Address("kafka", 9092), "t")


@pytest.mark.parametrize(("prefix", "flag"), [("SSL", "--kafka-tls"), ("SASL_PLAINTEXT", "--kafka-sasl-mechanism")])
def test_a_broker_s_prefix_is_not_dropped_silently(prefix: str, flag: str) -> None:
    with pytest.raises(ConfigError, match=f"{prefix}:// needs {flag}"):
        open_log(f"kafka://{prefix}://host:9093/t")


def test_the_url_chooses_the_implementation() -> None:
    assert isinstance(open_log("memory:"), MemoryLog)
    assert isinstance(open_log("file:///tmp/x.log"), FileLog)
    assert isinstance(open_log("kafka://host:9092/topic", expected_id="id"), KafkaLog)


@pytest.mark.asyncio
async def test_the_log_in_memory_accepts_a_value_of_one_mebibyte_with_the_longest_key() -> None:
    log = open_log("memory:")
    await log.open()
    assert await log.append([Entry(bytes(4096), bytes(1 << 20))], timeout_seconds=1.0) == 0
    await log.close()


def test_a_formatted_topic_id_fits_into_a_token() -> None:
    for bits in (-1, -2, 0, 1 << 62, -(1 << 63), 0x3EFFBEFBEFBEFBE):
        spelled = format_topic_id(Uuid(bits, bits))
        token = Token(spelled, Revision(7))
        assert parse_token(str(token)) == token
        assert format_topic_id(spelled) == spelled
