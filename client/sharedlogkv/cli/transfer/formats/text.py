"""Reads a text file of any size as editors save it: UTF-8 or UTF-16, with a byte order mark, and any line breaks."""

import codecs
import io
import re
from typing import IO, Final

from sharedlogkv.cli.transfer.collector import BadSource

CHUNK_CHARACTERS: Final = 1 << 16

_MARKS: Final = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
_NOT_TEXT: Final = re.compile("[\0\ud800-\udfff]")


def find_encoding(head: bytes) -> str:
    """Return the codec for a file that begins with `head`."""
    return next((name for mark, name in _MARKS.items() if head.startswith(mark)), "utf-8-sig")


class TextWindow:
    """The part of a file that a parser works on. Each line break is one line feed.

    Attributes:
        text: ends where the reading has got to.
        position: the index in `text` of the next character to parse. Parsers move it forward.
        is_at_end: True if `text` ends with the file.
    """

    def __init__(self, file: IO[bytes], name: str) -> None:
        self.text = ""
        self.position = 0
        self.is_at_end = False
        self._file = file
        self._name = name
        self._line, self._counted = 1, 0  # the line at an index of `text`
        file.seek(0)
        self._encoding = find_encoding(file.read(4))
        file.seek(0)
        errors = "surrogateescape" if self._encoding == "utf-8-sig" else "surrogatepass"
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
