r"""A `.env` file. It has no standard, so this is what shells, Docker Compose and the dotenv libraries have in common.

| line | value |
|---|---|
| `A=one two # note`, `export A = one two` | `one two`; a `#` begins a comment only after white space |
| `A='...'` | all between the quotes, also on several lines |
| `A="..."` | the same, with the escapes `\n`, `\r`, `\t`, `\\`, and a backslash before a quote or `$` |

Nothing is expanded, because the variables of the importing shell must not reach the store. A note says so where other
programs would expand. python-dotenv is not used, because it gives no cause for a fault, and skips the line.
"""

import re
from collections.abc import Iterable, Iterator
from typing import IO, Final

from sharedlogkv.cli.transfer.collector import VALUE_LIMIT_BYTES, BadSource, Collector
from sharedlogkv.cli.transfer.formats.json_object import decode_text
from sharedlogkv.cli.transfer.formats.text import TextWindow

ASSIGNMENT: Final = re.compile(r"(?:[^\S\n]|\ufeff)*(?:export[^\S\n]+)?(?P<name>[\w./-]+)[^\S\n]*=")

_LINE: Final = re.compile(r"[^\n]*(?:\n|\Z)")
_SPACE: Final = re.compile(r"[^\S\n]*")
_BLANK: Final = re.compile(r"[\s\ufeff]*(?:#.*)?", re.DOTALL)
_COMMENT: Final = re.compile(r"\s#")
_QUOTED: Final = {"'": re.compile(r"'[^']*+(?:'|\Z)"), '"': re.compile(r'"(?:[^"\\]++|\\.?)*+(?:"|\Z)', re.DOTALL)}
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_ESCAPES: Final = {"n": "\n", "r": "\r", "t": "\t", "\n": ""} | {each: each for each in "\\\"'$`"}
_WINDOWS_PATH: Final = re.compile(r"[A-Za-z]:\\(?!\\)")
_EXPANSION: Final = re.compile(r"(?<!\\)\$[A-Za-z_{(]|^`")
_SHELL_SYNTAX: Final = re.compile(r"\s[A-Z_][A-Z0-9_]*=|\A[^;]*;\Z|\s\\\Z|\A\$'")
"""A second assignment, the end of a command, a continued line, and the quotes of bash."""
_EXPORTED_NAME: Final = re.compile(rb"[A-Za-z_][A-Za-z0-9_.-]*")
_BARE_VALUE: Final = re.compile(r"[A-Za-z0-9_./:@%+,=-]*")
_NOT_FOR_SINGLE_QUOTES: Final = re.compile(r"['\r]|\\\\|\\\Z")
"""Some libraries take a backslash before a quote or a backslash as an escape, also in single quotes."""


def read(file: IO[bytes], name: str, collector: Collector) -> None:
    """Give the variables of a file to `collector`. Raises `BadSource`, which quotes no value."""
    window = TextWindow(file, name)
    while line := _peek(window, _LINE):
        origin = window.describe()
        if _BLANK.fullmatch(line):
            window.position += len(line)
            continue
        if (assignment := ASSIGNMENT.match(line)) is None:
            raise BadSource(origin, _describe_bad_line(line))
        window.position += assignment.end()
        collector.add(assignment["name"].encode(), _read_value(window, origin, collector).encode(), origin)


def _read_value(window: TextWindow, origin: str, collector: Collector) -> str:
    rest = _peek(window, _LINE)
    mark = rest.lstrip()[:1]
    if mark not in _QUOTED:
        window.position += len(rest)
        value = written = _COMMENT.split(rest, maxsplit=1)[0].strip()
        if mark and mark in "\u201c\u201e\u2018":
            collector.remark(origin, "the typographic quotes are part of the value")
        elif _SHELL_SYNTAX.search(value):
            collector.remark(origin, "the value is the whole rest of the line, unlike in a shell; quotes say so")
    else:
        _take(window, _SPACE)
        quoted = _take(window, _QUOTED[mark])
        written = quoted[1:-1]
        is_escaped = mark == '"' and (len(written) - len(written.rstrip("\\"))) % 2
        if len(quoted) < 2 or not quoted.endswith(mark) or is_escaped:
            raise BadSource(origin, f"the value's closing {mark} is missing")
        if not _BLANK.fullmatch(_take(window, _LINE)):
            if "\n" in written:
                raise BadSource(origin, f"the value's closing {mark} is missing, or text follows it on a later line")
            raise BadSource(origin, f'text follows the closing {mark}; for a quote in a value, write "it\'s a \\""')
        value = written if mark == "'" else _unescape(written, origin)
    if mark != "'" and _EXPANSION.search(written):
        collector.remark(origin, "the value is taken as written, and nothing is expanded; single quotes say so")
    return value


def _unescape(text: str, origin: str) -> str:
    escapes = set(_ESCAPE.findall(text))
    if escapes & set("nrt") and (escapes - _ESCAPES.keys() or _WINDOWS_PATH.match(text)):
        problem = r"it is unclear whether \n, \r or \t is an escape here, or part of a path or a pattern"
        raise BadSource(origin, f"{problem}; use single quotes, or double each plain backslash")
    return _ESCAPE.sub(lambda found: _ESCAPES.get(found[1], found[0]), text)


def _describe_bad_line(line: str) -> str:
    if line.lstrip().startswith("["):
        return "expected NAME=VALUE; a .env file has no sections"
    if line.startswith(("<<<<<<<", "=======", ">>>>>>>")):
        return "the file has a conflict of git; resolve it"
    if "=" not in line:
        return "expected NAME=VALUE, but the line has no `=`; a value of several lines needs quotes"
    return "expected NAME=VALUE, with a name of letters, digits and `_.-/`"


def _peek(window: TextWindow, pattern: re.Pattern[str]) -> str:
    """Return the next match, which must exist. A match that touches the window's end is repeated with more text."""
    while True:
        found = pattern.match(window.text, window.position)
        assert found is not None
        if window.is_at_end or found.end() < len(window.text):
            return found[0]
        if len(found[0]) > VALUE_LIMIT_BYTES:
            raise window.build_error("the value is larger than any store accepts, or its closing quote is missing")
        window.extend()


def _take(window: TextWindow, pattern: re.Pattern[str]) -> str:
    text = _peek(window, pattern)
    window.position += len(text)
    return text


def find_obstacle(name: bytes, value: bytes) -> str | None:
    """Return why the format can't hold a name with its value; None if it can."""
    if not _EXPORTED_NAME.fullmatch(name):
        return "its name after the prefix is not that of a variable"
    return "its value is not text" if b"\0" in value or decode_text(value) is None else None


def write(items: Iterable[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yield the file for names with their values. A shell that reads it runs and expands no part of a value."""
    for name, value in items:
        yield name + b"=" + _quote(value.decode()).encode() + b"\n"


def _quote(value: str) -> str:
    if _BARE_VALUE.fullmatch(value):
        return value
    if not _NOT_FOR_SINGLE_QUOTES.search(value):
        return f"'{value}'"
    return '"' + re.sub(r'[\\"$`]', r"\\\g<0>", value).replace("\r", "\\r") + '"'
