"""Shows the successive values of a key on one line each, so that a reader sees where they differ.

Different neighbours never get the same text. A long value is cut down to the places that differ from its neighbours.
"""

import bisect
import difflib
import itertools
import re
import unicodedata
import zlib
from collections.abc import Sequence
from typing import Final, TypeAlias

from sharedlogkv.cli.terminal.text import escape_bytes, escape_text

WHOLE_CHARACTERS: Final = 60
"""A value of up to this length is shown whole."""

_CONTEXT_CHARACTERS: Final = 16
_EXCERPT_CHARACTERS: Final = 80
_MAX_EXCERPTS: Final = 6
_MAX_COMPARED_CHARACTERS: Final = 4000  # the time of `difflib` grows with the square of the length
_WORD: Final = re.compile(r"\w+|.", re.DOTALL)
_INVISIBLE: Final = re.compile(
    "^ +| +$|[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]"
)
"""Spaces at the ends, and the characters without a glyph that Python calls printable."""

_Span: TypeAlias = tuple[int, int]


def format_visibly(data: bytes) -> str:
    """Return `escape_bytes`, with escapes also for invisible characters, and for accents that stand apart."""
    return _reveal(escape_bytes(data))


def format_values(values: Sequence[bytes]) -> list[str]:
    """Return a text for each of the successive values of a key."""
    texts = [value.decode("utf-8", "surrogateescape") for value in values]
    spans: list[list[_Span]] = [[] for _ in values]
    for index, (old, new) in enumerate(itertools.pairwise(texts)):
        for old_span, new_span in _find_changes(old, new):
            spans[index].append(old_span)
            spans[index + 1].append(new_span)
    excerpts = [_format_excerpts(text, its_spans) for text, its_spans in zip(texts, spans, strict=True)]
    lines = excerpts.copy()
    for index in range(1, len(lines)):
        if texts[index] == texts[index - 1]:
            continue
        if excerpts[index] == excerpts[index - 1]:  # the same characters surround the change on both sides
            lines[index] += f" ({len(values[index]):,} bytes, CRC {zlib.crc32(values[index]):08x})"
        else:
            lines[index] += _describe_lookalike(texts[index - 1], texts[index])
    return lines


def _find_changes(old: str, new: str) -> list[tuple[_Span, _Span]]:
    """Return the places that differ, in `old` and in `new`."""
    if old == new or max(len(old), len(new)) <= WHOLE_CHARACTERS:
        return []
    start = _count_common(old, new)
    tail = _count_common(old[start:][::-1], new[start:][::-1])
    old_end, new_end = len(old) - tail, len(new) - tail
    if max(old_end, new_end) - start > _MAX_COMPARED_CHARACTERS:
        return [((start, old_end), (start, new_end))]
    words = _WORD.findall(old, start, old_end), _WORD.findall(new, start, new_end)
    olds, news = (list(itertools.accumulate(map(len, each), initial=start)) for each in words)
    return [
        ((olds[old_first], olds[old_last]), (news[new_first], news[new_last]))
        for kind, old_first, old_last, new_first, new_last in difflib.SequenceMatcher(None, *words).get_opcodes()
        if kind != "equal"
    ]


def _count_common(old: str, new: str) -> int:
    """Return the length of the common beginning."""
    lengths = range(1, min(len(old), len(new)) + 1)
    return bisect.bisect_left(lengths, True, key=lambda length: old[:length] != new[:length])


def _format_excerpts(text: str, spans: Sequence[_Span]) -> str:
    if len(text) <= WHOLE_CHARACTERS:
        return _reveal(_escape(text)) or "(empty)"
    excerpts = _widen(spans, len(text)) or [(0, WHOLE_CHARACTERS - 3)]
    shown = excerpts[:_MAX_EXCERPTS]
    line = "...".join(_escape(_shorten(text[start:end])) for start, end in shown)
    line = _reveal(("..." if shown[0][0] else "") + line + ("..." if shown[-1][1] < len(text) else ""))
    return line if shown == excerpts else f"{line} (and {len(excerpts) - len(shown)} more places)"


def _widen(spans: Sequence[_Span], length: int) -> list[_Span]:
    """Return the spans with their context, in order. Those that meet are joined."""
    excerpts: list[_Span] = []
    for first, last in sorted(spans):
        start, end = max(0, first - _CONTEXT_CHARACTERS), min(length, last + _CONTEXT_CHARACTERS)
        if excerpts and start <= excerpts[-1][1]:
            excerpts[-1] = excerpts[-1][0], max(end, excerpts[-1][1])
        else:
            excerpts.append((start, end))
    return excerpts


def _shorten(text: str) -> str:
    if len(text) <= 2 * _EXCERPT_CHARACTERS:
        return text
    left_out = len(text) - 2 * _EXCERPT_CHARACTERS
    return f"{text[:_EXCERPT_CHARACTERS]}...({left_out:,} more)...{text[-_EXCERPT_CHARACTERS:]}"


def _describe_lookalike(old: str, new: str) -> str:
    """Return a hint if the first difference may be two forms of one letter, such as a Latin and a Cyrillic `a`."""
    at = _count_common(old, new)
    pair = old[at : at + 1] + new[at : at + 1]
    if len(pair) < 2 or pair.isascii() or not pair.isprintable() or old[at + 1 : at + 2] != new[at + 1 : at + 2]:
        return ""
    return f" (U+{ord(pair[1]):04X} for U+{ord(pair[0]):04X})"


def _escape(text: str) -> str:
    return escape_text(text.replace("\\", "\\\\"))


def _reveal(line: str) -> str:
    if not unicodedata.is_normalized("NFC", line):
        line = "".join(character if character.isascii() else _format_escape(character) for character in line)
    return _INVISIBLE.sub(lambda found: "".join(map(_format_escape, found[0])), line)


def _format_escape(character: str) -> str:
    code = ord(character)
    return f"\\x{code:02x}" if code < 0x80 else f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"
