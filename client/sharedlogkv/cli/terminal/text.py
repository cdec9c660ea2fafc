"""Formats text for a terminal: escapes, tables, sizes and durations."""

import itertools
import re
import unicodedata
from collections.abc import Iterable, Sequence
from typing import Final

MISSING: Final = "-"
"""Stands in a table for a value that is not known."""

_GAP: Final = "   "
_UNDECODABLE: Final = range(0xDC80, 0xDD00)  # `surrogateescape` maps the bytes 0x80 to 0xff here (PEP 383)
_ESCAPE: Final = re.compile(rb"\\(x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U00(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4}|[\\nrt])?")


def escape_bytes(data: bytes) -> str:
    """Return a key or a value as one line of printable text. Different bytes give different text."""
    return escape_text(data.replace(b"\\", b"\\\\").decode("utf-8", "surrogateescape"))


def unescape_bytes(text: bytes) -> bytes:
    """Return the bytes that `escape_bytes` shows as `text`.

    Raises:
        ValueError: a backslash begins no escape.
    """

    def replace(found: re.Match[bytes]) -> bytes:
        if found[1] is None:
            raise ValueError(rf"the backslash at position {found.start() + 1} begins no escape; write \\ or \xHH")
        return found[0].decode("unicode_escape").encode("latin-1" if found[1].startswith(b"x") else "utf-8")

    return _ESCAPE.sub(replace, text)


def escape_text(text: str) -> str:
    """Return `text` with an escape for each character that could move the cursor, or change colours or direction."""
    return text if text.isprintable() else "".join(map(_escape_character, text))


def _escape_character(character: str) -> str:
    code = ord(character)
    if character.isprintable():
        return character
    if code in _UNDECODABLE:
        return f"\\x{code & 0xFF:02x}"
    if 0x80 <= code <= 0xFF:  # `\x9b` is the escape of an undecodable byte, so the character gets `\u009b`
        return f"\\u{code:04x}"
    return character.encode("unicode_escape").decode()


def shorten(text: str, limit: int) -> str:
    """Return `text`, or its beginning and `...` if it has more than `limit` characters."""
    return text if len(text) <= limit else f"{text[: limit - 3]}..."


def format_table(rows: Sequence[Sequence[object]]) -> list[str]:
    """Return the lines of a table with aligned columns. Cells are escaped, and None is shown as `MISSING`."""
    cells = [[MISSING if cell is None else escape_text(str(cell)) for cell in row] for row in rows]
    widths = measure_columns(cells)
    return [format_row(row, widths) for row in cells]


def measure_columns(rows: Iterable[Sequence[str]]) -> list[int]:
    """Return the width of each column. The cells must be escaped."""
    widths: list[int] = []
    for row in rows:
        widths = list(map(max, itertools.zip_longest(widths, map(_display_width, row), fillvalue=0)))
    return widths


def format_row(cells: Sequence[str], widths: Sequence[int]) -> str:
    """Return one line of a table. The cells must be escaped."""
    padded = (cell + " " * (width - _display_width(cell)) for cell, width in zip(cells, widths, strict=False))
    return _GAP.join(padded).rstrip()


def _display_width(text: str) -> int:
    """Return the number of terminal columns that `text` takes (Unicode Standard Annex 11)."""
    if text.isascii():
        return len(text)
    spacing = (character for character in text if not unicodedata.combining(character))
    return sum(2 if unicodedata.east_asian_width(character) in "WF" else 1 for character in spacing)


def format_size(size_bytes: int) -> str:
    """Return a size with the units of Kubernetes: `512B`, `1.5Ki`, `61Mi`."""
    size, unit = float(size_bytes), "B"
    for larger in ("Ki", "Mi", "Gi", "Ti"):
        if size >= 1024:
            size, unit = size / 1024, larger
    return f"{round(size, 1 if size < 10 else 0):g}{unit}"


def format_duration(seconds: float) -> str:
    """Return a duration as kubectl shows an age: `90s`, `5m`, `3h`, `12d`."""
    for unit, unit_seconds in (("d", 86400), ("h", 3600), ("m", 60)):
        if seconds >= 2 * unit_seconds:
            return f"{int(seconds // unit_seconds)}{unit}"
    return f"{max(0, int(seconds))}s"


def format_count(count: int, noun: str) -> str:
    """Return `1 key` or `1,200 keys`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def format_names(noun: str, names: Sequence[str]) -> str:
    """Return `the user 'a'` or `the users 'a', 'b'`."""
    return f"the {noun}{'' if len(names) == 1 else 's'} " + ", ".join(f"'{name}'" for name in names)


def format_lag(lag_seconds: float | None) -> str | None:
    """Return a lag, in milliseconds if it is short. Return None if it is not known."""
    if lag_seconds is None:
        return None
    return f"{lag_seconds * 1000:.0f}ms" if lag_seconds < 2 else format_duration(lag_seconds)
