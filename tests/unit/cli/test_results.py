"""Tables and JSON of the commands that read data."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv.cli import results
from sharedlogkv.cli.terminal.text import escape_bytes, format_duration, format_size, format_table
from sharedlogkv.client import Change, Delete, Event, Get, Item, Operation, OperationResult, Put


@pytest.mark.parametrize(
    ("data", "shown"),
    [
        ("grün 東京".encode(), "grün 東京"),
        (b"\x1b[2J\x07\r\n\t\x00\x7f", r"\x1b[2J\x07\r\n\t\x00\x7f"),
        (b"\x9b\xc2\x9b", r"\x9b\u009b"),
        ("\u202eabc\u2028".encode(), r"\u202eabc\u2028"),
        (rb"\n", r"\\n"),
    ],
)
def test_control_characters_and_invalid_bytes_are_escaped(data: bytes, shown: str) -> None:
    assert escape_bytes(data) == shown


@given(st.binary() | st.text().map(str.encode))
def test_no_key_or_value_reaches_the_terminal_unescaped(data: bytes) -> None:
    item = Item(data.decode("utf-8", "surrogateescape"), data, 1)
    change = Change(2, (Event(item.key, item, item), Event(item.key, None, item)), user=item.key)
    lines = [
        *results.format_items([item]),
        *results.format_change(change),
        *results.format_operations([Get(data), Put(data, data)], [OperationResult((item,)), OperationResult()]),
        *(line.replace("\t", "") for line in results.format_for_terminal(data)),
    ]
    assert all(line.isprintable() for line in lines)


def test_a_whole_value_keeps_its_lines_tabs_and_backslashes() -> None:
    assert results.format_for_terminal(b'{\n\t"a": "\\n\x1b"\n}\n') == ["{", '\t"a": "\\n\\x1b"', "}"]


def test_columns_are_aligned_after_wide_and_combining_characters() -> None:
    assert format_table([("東京", 1), ("e\u0301", None), ("abc", 3)]) == ["東京   1", "e\u0301      -", "abc    3"]


def test_a_list_shortens_long_values_and_shows_leases() -> None:
    assert results.format_items([Item("a", b"x" * 2048, 7), Item("b", b"", 12, "00ff")]) == [
        "KEY   VERSION   SIZE   LEASE   VALUE",
        "a     7         2Ki    -       " + "x" * 57 + "...",
        "b     12        0B     00ff",
    ]


def test_a_transaction_names_missing_keys_and_unknown_counts() -> None:
    operations: list[Operation] = [Get("a"), Delete("b"), Delete("c")]
    assert results.format_operations(
        operations, [OperationResult(), OperationResult(), OperationResult(deleted=0)]
    ) == [
        "OPERATION   KEY   RESULT",
        "get         a     not found",
        "delete      b     deleted",
        "delete      c     deleted 0 keys",
    ]


def test_json_has_the_form_of_a_watch_with_base64_for_binary_data() -> None:
    events = (Event("\udcff", Item("\udcff", b"\xfe", 5)), Event("b", None, Item("b", b"old", 3)))
    assert results.build_change(Change(5, events), with_previous=True) == {
        "revision": 5,
        "events": [
            {"type": "put", "keyBase64": "/w==", "valueBase64": "/g==", "version": 5, "previous": None},
            {"type": "delete", "key": "b", "previous": {"value": "old", "version": 3}},
        ],
    }


def test_sizes_and_durations_are_short() -> None:
    assert [format_size(size) for size in (1023, 1536, 61 << 20, 3 << 30)] == ["1023B", "1.5Ki", "61Mi", "3Gi"]
    assert [format_duration(seconds) for seconds in (-3, 119, 120, 7200, 10**6)] == ["0s", "119s", "2m", "2h", "11d"]
