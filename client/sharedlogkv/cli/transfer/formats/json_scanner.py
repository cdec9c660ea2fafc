"""Walks through a JSON file of any size. Only one member or element is in memory, and `json` parses it."""

import json
import re
from collections.abc import Iterator
from typing import IO, Any, Final, NoReturn

from sharedlogkv.cli.transfer.collector import VALUE_LIMIT_BYTES, BadSource
from sharedlogkv.cli.transfer.formats.text import TextWindow

_TOKEN: Final = re.compile(r"[^ \t\n]")
_LOOKAHEAD_CHARACTERS: Final = 16
"""A number, a word or an escape that ends this near to the end of the window may be cut."""
_VALUE_LIMIT_CHARACTERS: Final = 2 * VALUE_LIMIT_BYTES
_CAUSES: Final = {
    "Unterminated string": "a string has no closing quote",
    "Invalid control character": r"a string lacks its closing quote, or has a line break or a tab; write \n or \t",
    "Invalid \\": r"a backslash begins no escape; write \\ for a backslash",
    "Illegal trailing comma": "a comma has nothing after it; remove it",
}
_HINTS: Final = {
    "": "the file ends too early",
    **dict.fromkeys("/#", "JSON has no comments"),
    **dict.fromkeys("'\u201c\u201d\u201e\u2018\u2019", 'JSON needs plain double quotes (")'),
    "`": "there is a backtick, as around a block of Markdown",
    "\u00a0": "there is a no-break space",
}


class Number(str):
    """A number as it is written."""

    __slots__ = ()


class Members(list[tuple[str, Any]]):
    """An object, with its repeated members."""


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"JSON has no {name}; put it in quotes")


_DECODER: Final = json.JSONDecoder(
    object_pairs_hook=Members, parse_float=Number, parse_int=Number, parse_constant=_refuse_constant
)


class JsonScanner:
    """All methods raise `BadSource` with the line of a fault, and without the file's content."""

    def __init__(self, file: IO[bytes], name: str) -> None:
        self._window = TextWindow(file, name)

    def peek(self) -> str:
        """Skip white space, and return the next character; nothing at the end of the file."""
        window = self._window
        while (found := _TOKEN.search(window.text, window.position)) is None:
            window.position = len(window.text)
            if window.is_at_end:
                return ""
            window.extend()
        window.position = found.start()
        return found[0]

    def describe(self) -> str:
        """Return the file and the line of the next character."""
        self.peek()
        return self._window.describe()

    def read_members(self) -> Iterator[tuple[str, str]]:
        """Enter the next object, and yield each name with its origin. The caller then reads the value."""
        for origin in self._read_sequence("}"):
            if self.peek() != '"':
                raise self.build_error("a name in double quotes")
            name = self.read_value()[0]
            self._skip(":", "a colon after the name")
            yield name, origin

    def read_elements(self) -> Iterator[str]:
        """Enter the next array, and yield the origin of each element. The caller then reads it."""
        return self._read_sequence("]")

    def read_value(self) -> tuple[Any, str]:
        """Return the next value and its text. It has `Number` for numbers, and `Members` for objects."""
        self.peek()
        window = self._window
        while True:
            sure_end = len(window.text) + 1 if window.is_at_end else len(window.text) - _LOOKAHEAD_CHARACTERS
            try:
                value, end = _DECODER.raw_decode(window.text, window.position)
                if end < sure_end:
                    start, window.position = window.position, end
                    return value, window.text[start:end]
            except json.JSONDecodeError as error:
                if window.is_at_end or (error.pos < sure_end and not error.msg.startswith("Unterminated")):
                    raise self._translate(error) from None
            except RecursionError:
                raise window.build_error("the value is nested too deeply") from None
            except ValueError as error:
                raise window.build_error(str(error)) from None
            if len(window.text) - window.position > _VALUE_LIMIT_CHARACTERS:
                raise window.build_error("the value is larger than any store accepts")
            window.extend()

    def require_end(self) -> None:
        """Check that only white space is left."""
        if self.peek():
            raise self.build_error("the end of the file after its one JSON value")

    def _read_sequence(self, closing: str) -> Iterator[str]:
        self._window.position += 1
        while self.peek() != closing:
            yield self.describe()
            if self.peek() != closing:
                comma = self.describe()
                self._skip(",", f"a comma or {closing}")
                if self.peek() == closing:
                    raise BadSource(comma, _CAUSES["Illegal trailing comma"])
        self._window.position += 1

    def _skip(self, character: str, expected: str) -> None:
        if self.peek() != character:
            raise self.build_error(expected)
        self._window.position += 1

    def _translate(self, error: json.JSONDecodeError) -> BadSource:
        cause = next((cause for start, cause in _CAUSES.items() if error.msg.startswith(start)), None)
        if cause is None and error.doc[error.pos :][:1] in ("]", "}") and error.doc[: error.pos].rstrip()[-1:] == ",":
            return self._window.build_error(_CAUSES["Illegal trailing comma"], error.doc.rindex(",", 0, error.pos))
        if cause is not None:
            return self._window.build_error(cause, error.pos)
        self._window.position = error.pos
        expected = error.msg.removeprefix("Expecting ")
        return self.build_error("a value, such as a text in double quotes" if expected == "value" else expected)

    def build_error(self, expected: str) -> BadSource:
        """Return the error that the next character does not begin what is `expected`."""
        hint = _HINTS.get(self.peek())
        return self._window.build_error(f"expected {expected}" + (f", but {hint}" if hint else ""))
