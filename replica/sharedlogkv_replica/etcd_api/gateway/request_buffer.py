"""Collects a body as it arrives, and finds the ends of its JSON objects. So a call can answer before the body ends.

Only braces and strings are looked at. Anything else outside of an object counts as complete, and the parser refuses it.
"""

import re
from collections import deque
from typing import Final, final

from sharedlogkv_replica.grpc_server.status import RESOURCE_EXHAUSTED, StatusError

_SMALL_BYTES: Final = 4096  # smaller parts are joined, because an object for each would take many times their size
_STRING_TEXT: Final = re.compile(rb'(?:[^"\\]++|\\.)*+', re.DOTALL)
_OTHER_TEXT: Final = re.compile(rb'[^{}"]*+')
_QUOTE: Final = ord('"')
_OPENING_BRACE: Final = ord("{")


def check_body_size(size_bytes: int, limit_bytes: int) -> None:
    """Refuse the JSON of a request that is too large.

    Raises:
        StatusError: it is too large.
    """
    if size_bytes > limit_bytes:
        raise StatusError(RESOURCE_EXHAUSTED, f"the body is larger than {limit_bytes} bytes")


@final
class RequestBuffer:
    """The input of one call that its handler has not got yet.

    Args:
        waits_for_end: whether nothing is complete before the end of the body.

    Attributes:
        size_bytes: its size.
    """

    def __init__(self, *, waits_for_end: bool) -> None:
        self.size_bytes = 0
        self._waits_for_end = waits_for_end
        self._complete: deque[bytes] = deque()  # each part has whole objects
        self._incomplete = bytearray()
        self._scanned_bytes = self._depth = 0
        self._is_in_string = self._is_ended = False

    @property
    def is_incomplete(self) -> bool:
        """True if the client has begun a request, and has not completed it."""
        return not self._is_ended and (self._waits_for_end or bool(self._incomplete))

    def add(self, data: bytes) -> None:
        """Append the next part of the body."""
        self.size_bytes += len(data)
        self._incomplete += data
        if not self._waits_for_end:
            self._cut(self._scan())

    def end(self) -> None:
        """Note the end of the body."""
        self._is_ended = True
        self._cut(len(self._incomplete))

    def take(self, limit_bytes: int) -> bytes | None:
        """Return the next complete objects; no bytes if there are none yet, and None after the last one.

        Raises:
            StatusError: the next object exceeds `limit_bytes`, whether it is complete or not.
        """
        check_body_size(len(self._complete[0] if self._complete else self._incomplete), limit_bytes)
        if not self._complete:
            return None if self._is_ended else b""
        self.size_bytes -= len(self._complete[0])
        return self._complete.popleft()

    def clear(self) -> None:
        """Drop all input."""
        self._complete.clear()
        self._incomplete.clear()
        self.size_bytes = self._scanned_bytes = 0

    def _scan(self) -> int:
        """Read the new input, and return the size of its complete start."""
        data, position, complete_bytes = self._incomplete, self._scanned_bytes, 0
        while position < len(data):
            text = (_STRING_TEXT if self._is_in_string else _OTHER_TEXT).match(data, position)
            assert text is not None, "both patterns match the empty text"
            position = text.end()
            if not self._depth:
                complete_bytes = position
            if position < len(data):
                if data[position] == _QUOTE:
                    self._is_in_string = not self._is_in_string
                elif self._is_in_string:
                    break  # at a backslash, whose character is yet to come
                else:
                    self._depth = self._depth + 1 if data[position] == _OPENING_BRACE else max(0, self._depth - 1)
                position += 1
            if not self._depth:
                complete_bytes = position
        self._scanned_bytes = position
        return complete_bytes

    def _cut(self, size_bytes: int) -> None:
        if not size_bytes:
            return
        part = bytes(self._incomplete[:size_bytes])
        del self._incomplete[:size_bytes]
        self._scanned_bytes -= size_bytes
        if self._complete and len(self._complete[-1]) + size_bytes < _SMALL_BYTES:
            self._complete[-1] += part
        else:
            self._complete.append(part)
