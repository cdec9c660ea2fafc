r"""A `.env` file. It has no standard, so this is what shells, Docker Compose and the dotenv libraries have in common.

| line | value |
|---|---|
| `A=one two # note`, `export A = one two` | `one two`; a `#` begins a comment only after white space |
| `A='...'` | all between the quotes, also on several lines |
| `A='it\'s'`, `A='it'\''s'` | `it's`, as in the dotenv libraries and in a shell |
| ``A=`...` `` | all between the backticks, as in Node.js, unless another variable stands between them |
| `A="..."` | all between the quotes, with the escapes `\n`, `\r`, `\t`, `\\`, and a backslash before a quote or `$` |

Nothing is expanded, because the variables of the importing shell must not reach the store. A note says so where other
programs would expand. python-dotenv is not used, because it gives no cause for a fault, and skips the line.
"""

import re
from collections.abc import Iterable, Iterator
from typing import IO, Final

from sharedlogkv.cli.transfer.collector import VALUE_LIMIT_BYTES, BadSource, Collector, Remarks
from sharedlogkv.cli.transfer.formats import properties
from sharedlogkv.cli.transfer.formats.text import TextWindow, decode_text, explain_bad_line
from sharedlogkv.cli.transfer.spool import Spool
from sharedlogkv.cli.variable_forms import to_variable_name, to_variable_value

ASSIGNMENT: Final = re.compile(r"(?:[^\S\n]|\ufeff)*(?:export[^\S\n]+)?(?P<name>[\w./-]+)[^\S\n]*=")

_LINE: Final = re.compile(r"[^\n]*(?:\n|\Z)")
_BLANK: Final = re.compile(r"[\s\ufeff]*(?:#.*)?", re.DOTALL)
_COMMENT: Final = re.compile(r"\s#")
_SHELL_QUOTING: Final = r"""[^'\\]+|\\(?!'#[^\n]*')|'\\''|'"'"'""", r"""'(?:\\'|"'")(')"""
_DOTENV_QUOTING: Final = r"[^'\\]+|\\.", r"\\([\\'])"
_QUOTINGS: Final = {
    "'": [_SHELL_QUOTING, _DOTENV_QUOTING],
    '"': [(r'[^"\\]+|\\.', "")],  # `_unescape` has the escapes
    "`": [(r"[^`\n]+|\n(?!(?:export )?[A-Z_][A-Z0-9_]*=[^=\n`])", "")],  # a password may begin with a backtick
}
"""The ways to read each quote, as two patterns: a piece of the text, and an escape that stands for its group.

The first way is taken that finds a closing quote with at most a comment after it.
"""
_PROPERTY: Final = re.compile(r"\s*(?!export\s)(?:[^=]*[a-z.][^=]*=|[^'\"]*(?:\\[:=#!u\\]|\s#\S))")
"""A line with a name, an escape or a `#` that is more usual in Java properties."""
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_ESCAPES: Final = {"n": "\n", "r": "\r", "t": "\t", "\n": ""} | {each: each for each in "\\\"'$`"}
_WINDOWS_PATH: Final = re.compile(r"[A-Za-z]:\\(?!\\)")
_EXPANSION: Final = re.compile(r"(?<!\\)\$[A-Za-z_{(]|^`")
_SHELL_SYNTAX: Final = re.compile(r"\s[A-Z_][A-Z0-9_]*=|\A[^;]*;\Z|\s\\\Z|\A\$'")
"""A second assignment, the end of a command, a continued line, and the quotes of bash."""
_EXPORTED_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_BARE_VALUE: Final = re.compile(r"[A-Za-z0-9_./:@%+,=-]*")
_ACTIVE: Final = r"`|\$(?! |\Z)"
"""In double quotes, a shell needs a backslash before these, and python-dotenv keeps that backslash."""
_NOT_FOR_SINGLE_QUOTES: Final = re.compile(r"['\r]|\\\\|\\\Z")
"""Some libraries take a backslash before a quote or a backslash as an escape, also in single quotes."""


def read(file: IO[bytes], name: str, collector: Collector, *, is_certain: bool) -> None:
    """Give the variables of a file to `collector`. `is_certain` means that its name or the user says `.env`.

    Raises:
        BadSource: the file has a fault. The message quotes no value.
    """
    window = TextWindow(file, name)
    while line := _peek(window, _LINE)[0]:
        origin = window.describe()
        if _BLANK.fullmatch(line):
            window.position += len(line)
            continue
        if (assignment := ASSIGNMENT.match(line)) is None:
            raise BadSource(origin, explain_bad_line(line) or _describe_bad_line(line))
        window.position += assignment.end()
        value = _read_value(window, origin, collector)
        if not is_certain and _PROPERTY.match(line) and not properties.has_value(line, value):
            collector.remark(origin, "read as .env; if it is not, add --format properties or --format toml")
        collector.add(assignment["name"].encode(), value.encode(), origin)


def _read_value(window: TextWindow, origin: str, collector: Collector) -> str:
    rest = _peek(window, _LINE)[0]
    mark = rest.lstrip()[:1]
    if (written := _read_quoted(window, mark, origin)) is None:
        window.position += len(rest)
        written = _COMMENT.split(rest, maxsplit=1)[0].strip()
        if mark and mark in "\u201c\u201e\u2018":
            collector.remark(origin, "the typographic quotes are part of the value")
        elif _SHELL_SYNTAX.search(written):
            collector.remark(origin, "the value is the whole rest of the line, unlike in a shell; quotes say so")
    elif mark == "`":
        collector.remark(origin, "the backticks are taken as quotes, as in Node.js; no command is run")
        for inner in filter(None, map(ASSIGNMENT.match, written.split("\n")[1:])):  # version 0.3 made keys of them
            collector.leave_out(inner["name"].encode(), origin, "an assignment between backticks is part of the value")
    if mark != "'" and _EXPANSION.search(written):
        collector.remark(origin, "the value is taken as written, and nothing is expanded; single quotes say so")
    return _unescape(written, origin) if mark == '"' else written


def _read_quoted(window: TextWindow, mark: str, origin: str) -> str | None:
    """Return the text within the quotes, and skip their last line. Return None if the value has no quotes."""
    problem = None
    for part, escape in _QUOTINGS.get(mark, ()):
        # Each piece is atomic, because `*+` in Python 3.11.2 keeps the characters of a piece that fails.
        pattern = re.compile(rf"\s*{mark}((?>{part})*+)({mark}?)([^\n]*)", re.DOTALL)
        whole, written, closing, rest = _peek(window, pattern).group(0, 1, 2, 3)
        if closing and _BLANK.fullmatch(rest):
            window.position += len(whole)
            return re.sub(escape, r"\1", written) if escape else written
        if problem is None and closing and "\n" not in written:
            problem = f'text follows the closing {mark}; for a quote in a value, write "it\'s a \\""'
    if mark in ("'", '"'):
        raise BadSource(origin, problem or f"the value's closing {mark} is missing, or text follows it on a later line")
    return None


def _unescape(text: str, origin: str) -> str:
    escapes = set(_ESCAPE.findall(text))
    if escapes & set("nrt") and (escapes - _ESCAPES.keys() or _WINDOWS_PATH.match(text)):
        problem = r"it is unclear whether \n, \r or \t is an escape here, or part of a path or a pattern"
        raise BadSource(origin, f"{problem}; use single quotes, or double each plain backslash")
    return _ESCAPE.sub(lambda found: _ESCAPES.get(found[1], found[0]), text)


def _describe_bad_line(line: str) -> str:
    if line.lstrip().startswith("["):
        return "expected NAME=VALUE; a .env file has no sections"
    if "=" not in line:
        return "expected NAME=VALUE, but the line has no `=`; a value of several lines needs quotes"
    return "expected NAME=VALUE, with a name of letters, digits and `_.-/`"


def _peek(window: TextWindow, pattern: re.Pattern[str]) -> re.Match[str]:
    """Return the next match, which must exist. A match that touches the window's end is repeated with more text."""
    while True:
        found = pattern.match(window.text, window.position)
        assert found is not None
        if window.is_at_end or found.end() < len(window.text):
            return found
        if len(found[0]) > VALUE_LIMIT_BYTES:
            raise window.build_error("the value is larger than any store accepts, or its closing quote is missing")
        window.extend()


def add_variable(variables: Spool, name: bytes, value: bytes, origin: str, remarks: Remarks) -> str | None:
    """Add a key to the variables of an export, or return why the format can't hold it.

    A name that `.env` files allow stays as it is. Other names, and all values, are those that `slkv run` gives.
    """
    variable = name.decode("latin-1")
    if not _EXPORTED_NAME.fullmatch(variable):
        variable = to_variable_name(name) or ""
    if not _EXPORTED_NAME.fullmatch(variable):
        return "its name after the prefix is not that of a variable"
    line = to_variable_value(value)
    if b"\0" in line or (text := decode_text(line)) is None:
        return "its value is not text"
    if not variables.add(variable.encode(), line, origin) and (first := variables.get(variable.encode()))[0] != line:
        return f"{first[1]} gives {variable} another value"
    if line != value:
        remarks.remark(origin, "the final line break or byte order mark is dropped, as under `slkv run`")
    if not variable.isidentifier() or "\r" in text:
        remarks.remark(origin, "a shell misreads this line, unlike the dotenv libraries; `slkv run` suits both")
    if "${" in text or (_NOT_FOR_SINGLE_QUOTES.search(text) and re.search(_ACTIVE, text)):
        remarks.remark(origin, "python-dotenv misreads the $ or ` of this value, unlike a shell; `slkv run` suits both")
    return None


def write(items: Iterable[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yield the file for names with their values. A shell that reads it runs and expands no part of a value."""
    for name, value in items:
        yield name + b"=" + _quote(value.decode()).encode() + b"\n"


def _quote(value: str) -> str:
    if _BARE_VALUE.fullmatch(value):
        return value
    if not _NOT_FOR_SINGLE_QUOTES.search(value):
        return f"'{value}'"
    return '"' + re.sub(rf'[\\"]|{_ACTIVE}', r"\\\g<0>", value).replace("\r", "\\r") + '"'
