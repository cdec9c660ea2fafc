"""The two sides of a change never look equal, and show the place that differs."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv.cli.excerpts import format_values, format_visibly
from sharedlogkv.cli.terminal.text import unescape_bytes

PARTS = st.one_of(st.binary(max_size=3), st.sampled_from([b" ", b"...", b"(empty)", b"a" * 70, b"ab " * 2000]))
VALUES = st.lists(PARTS, max_size=4).map(b"".join)


@given(VALUES, st.lists(VALUES, min_size=2, max_size=4), VALUES)
def test_different_neighbours_get_different_short_lines(head, middles, tail):
    values = [head + middle + tail for middle in middles]
    lines = format_values(values)
    assert all(line.isprintable() and line == line.strip() and 0 < len(line) < 2000 for line in lines)
    for index in range(1, len(values)):
        assert values[index] == values[index - 1] or lines[index] != lines[index - 1]


@given(st.binary() | st.text().map(str.encode))
def test_a_key_is_shown_whole(key):
    assert unescape_bytes(format_visibly(key).encode()) == key


@pytest.mark.parametrize(
    ("old", "new", "lines"),
    [
        ("0.50", "50", ["0.50", "50"]),
        ("host", "host ", ["host", r"host\x20"]),
        ("", " ", ["(empty)", r"\x20"]),
        ("a b", "a\u00a0b", ["a b", r"a\u00a0b"]),
        ("ok", "ok\ufe0f", ["ok", r"ok\ufe0f"]),
        ("caf\u00e9s", "cafe\u0301s", ["caf\u00e9s", r"cafe\u0301s"]),
        ("pay", "p\u0430y", ["pay", "p\u0430y (U+0430 for U+0061)"]),
    ],
)
def test_differences_without_a_glyph_are_made_visible(old, new, lines):
    assert format_values([old.encode(), new.encode()]) == lines


def test_each_change_of_a_long_value_is_shown_with_its_context():
    settings = ", ".join(f'"name{number}": {{}}' for number in range(3) for _ in range(10))
    old, new = ([1] * 30, [1] * 30)
    new[5], new[25] = 777, 888
    _, line = format_values([settings.format(*old).encode(), settings.format(*new).encode()])
    assert '"name0": 777' in line
    assert '"name2": 888' in line
    assert len(line) < 100
