"""Reads a text file of any size as editors save it: UTF-8 or UTF-16, with a byte order mark, and any line breaks."""

import base64
import codecs
import io
import re
from typing import IO, Final

from sharedlogkv.cli.transfer.collector import VALUE_LIMIT_BYTES, BadSource

CHUNK_CHARACTERS: Final = 1 << 16

_HEAD_BYTES: Final = 1 << 16
_MARKS: Final = {
    codecs.BOM_UTF8: "utf-8-sig",
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
_LINE_FAULTS: Final = {
    r"^(<{7}|={7}|>{7})": "the file has a conflict of git; resolve it",
    r"^```": "the backticks of a block of Markdown are no part of the format; remove them",
    r"^\s*\xa0|\xa0=|[:=]\xa0": "there is a no-break space; use a plain space",
    r"(^|[:=-] )\s*(\{[{%]|@[\w.-]+@)": "the line has a template's placeholder; fill it in, or put the value in quotes",
}
_NOT_TEXT: Final = re.compile("[\0\ud800-\udfff]")


def _find_encoding(head: bytes, default: str = "utf-8") -> str:
    return next((name for mark, name in _MARKS.items() if head.startswith(mark)), default)


def read_head(file: IO[bytes]) -> str:
    """Return the beginning of any file as text, for a guess at its format."""
    file.seek(0)
    head = file.read(_HEAD_BYTES)
    return head.decode(_find_encoding(head), "replace").replace("\0", "").replace("\r", "\n")


def read_text(file: IO[bytes], name: str, *, encoding: str = "utf-8") -> str:
    """Return a whole file, for a parser that takes no parts. Raises `BadSource`."""
    window = TextWindow(file, name, encoding)
    while not window.is_at_end:
        window.extend()
        if len(window.text) > VALUE_LIMIT_BYTES:
            raise BadSource(name, f"only JSON and .env files may exceed {VALUE_LIMIT_BYTES >> 20} MiB; split the file")
    return re.sub("(?m)^\ufeff+", "", window.text)  # joined files each have a byte order mark


def explain_bad_line(line: str) -> str | None:
    """Return the cause if a line has a fault that is common to all formats, such as a conflict marker."""
    return next((cause for pattern, cause in _LINE_FAULTS.items() if re.search(pattern, line)), None)


class TextWindow:
    """The part of a file that a parser works on. Each line break is one line feed.

    `encoding` holds for a file without a byte order mark.

    Attributes:
        text: ends where the reading has got to.
        position: the index in `text` of the next character to parse. Parsers move it forward.
        is_at_end: True if `text` ends with the file.
    """

    def __init__(self, file: IO[bytes], name: str, encoding: str = "utf-8") -> None:
        self.text = ""
        self.position = 0
        self.is_at_end = False
        self._file = file
        self._name = name
        self._line, self._counted = 1, 0  # the line at an index of `text`
        file.seek(0)
        self._encoding = _find_encoding(file.read(4), encoding)
        file.seek(0)
        errors = "surrogatepass" if self._encoding in ("utf-16", "utf-32") else "surrogateescape"
        self._decoder = io.IncrementalNewlineDecoder(codecs.getincrementaldecoder(self._encoding)(errors), True)

    def extend(self) -> None:
        """Drop the text before `position`, and about double the rest. Raises `BadSource` if the file is not text."""
        self._count_lines(self.position)
        rest = self.text[self.position :]
        data = self._file.read(max(CHUNK_CHARACTERS, len(rest)))
        self.text, self.position, self._counted, self.is_at_end = rest, 0, 0, not data
        try:
            self.text += self._decoder.decode(data, final=not data)
        except UnicodeDecodeError:
            raise self.build_error(f"the text is damaged {self._encoding.upper()}", len(self.text)) from None
        if found := _NOT_TEXT.search(self.text, len(rest)):
            cause = "a zero byte, as in UTF-16 without a byte order mark" if found[0] == "\0" else "another encoding"
            raise self.build_error(f"the text has {cause}; save the file as UTF-8", found.start())

    def describe(self, index: int | None = None) -> str:
        """Return the file and the line of an index of `text`, by default of `position`."""
        return f"{self._name}, line {self._count_lines(self.position if index is None else index)}"

    def build_error(self, problem: str, index: int | None = None) -> BadSource:
        """Return the error for a fault at an index of `text`, by default at `position`."""
        return BadSource(self.describe(index), problem)

    def _count_lines(self, index: int) -> int:
        self._line += self.text.count("\n", self._counted, index) - self.text.count("\n", index, self._counted)
        self._counted = index
        return self._line


def encode_string(text: str, origin: str) -> bytes:
    """Return a string that had escapes as UTF-8. Raises `BadSource` if it is not Unicode."""
    try:
        return text.encode()
    except UnicodeEncodeError as error:
        problem = f"the escape \\u{ord(text[error.start]):04x} is half of a surrogate pair, and so no character"
        raise BadSource(origin, problem) from None


def parse_base64(value: object, origin: str) -> bytes:
    """Return the bytes of a string in base64, which may have line breaks. Raises `BadSource` for any other value."""
    try:
        if type(value) is str:
            return base64.b64decode(value.replace("\n", "").replace("\r", ""), validate=True)
    except ValueError:
        pass
    raise BadSource(origin, "expected a string in base64")


def decode_text(data: bytes) -> str | None:
    """Return None if the bytes are not UTF-8."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return None
