"""One answer to `GET /v1/watch`, read line by line."""

import asyncio
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Self

from sharedlogkv.client.key_ranges import KeyRange
from sharedlogkv.client.messages import Answer, Query, Request, parse_line
from sharedlogkv.client.model import Json, parse_token, to_bytes
from sharedlogkv.client.transport import Transport

PROGRESS_TOLERANCE: Final = 1.1
"""Factor by which the replica's interval between progress lines may exceed the requested one."""


@dataclass(frozen=True, slots=True)
class Selection:
    """The events that a watch or a stream asks for.

    Attributes:
        keys: the range.
        prefix: all keys of the range begin with it.
        query: the parameters that name the range.
        previous: True if events have the previous item.
        progress_seconds: the interval of progress lines.
    """

    keys: KeyRange
    prefix: bytes
    query: Mapping[str, bytes]
    previous: bool
    progress_seconds: int

    @classmethod
    def parse(cls, query: Query, progress_seconds: int) -> Self:
        """Return the selection in the parameters of a watch. The replica checks them."""
        given: dict[str, Any] = {name: query.get(name) for name in ("prefix", "key", "start", "end")}
        names = {name: to_bytes(value) for name, value in given.items() if value is not None}
        prefix, previous = names.get("key", names.get("prefix", b"")), query.get("previous") is not None
        if "key" in names:
            return cls(KeyRange(prefix, prefix + b"\0"), prefix, names, previous, progress_seconds)
        return cls(
            KeyRange.select(prefix, names.get("start"), names.get("end")), prefix, names, previous, progress_seconds
        )


class WatchConnection:
    """The lines of one answer.

    Attributes:
        endpoint: the index of the URL.
        sent_at: monotonic time of the request.
        log_id: the log of the replica.
        access_filter: identifies the readable part of the range; None if that is the whole range.
        first_line: the line that names the revision after which the events begin.
    """

    def __init__(self, answer: Answer, progress_seconds: int) -> None:
        assert answer.rest is not None
        self.endpoint = answer.endpoint
        self.sent_at = time.monotonic() - (asyncio.get_running_loop().time() - answer.sent_at)
        self.log_id, _ = parse_token(answer.headers["SLKV-Token"])
        self.access_filter = answer.headers.get("SLKV-Filter")
        self.first_line = parse_line(answer.body)
        self._body = answer.rest
        self._is_closed = False
        self._progress_seconds = progress_seconds
        self._last_progress_at = self.sent_at
        if "stalenessMs" not in self.first_line:  # The first progress line is due at once.
            self._last_progress_at -= progress_seconds * PROGRESS_TOLERANCE

    @classmethod
    async def open(cls, transport: Transport, selection: Selection, start: Query) -> Self:
        """Return a connection whose first line has arrived. The caller must close it.

        `start` has the parameters that say where the watch begins: `from`, and perhaps `consistency`.
        """
        query = {
            **selection.query,
            **start,
            "previous": "true" if selection.previous else None,
            "progress": f"{selection.progress_seconds}s",
        }
        answer = await transport.open_stream(Request("GET", "/v1/watch", query, {"SLKV-Resumes": "true"}))
        try:
            return cls(answer, selection.progress_seconds)
        except BaseException:
            answer.close()
            raise

    async def read_line(self) -> tuple[Json, int]:
        """Return the next line as `OpenBody.read_line` does. It fails if two progress lines are missing."""
        return await self._body.read_line("the watch", 2 * self._progress_seconds + 1)

    def estimate_progress_time(self) -> float:
        """Return the estimated monotonic time at which the replica sent the progress line that was just read.

        Call it once for each progress line. A late line may have waited in a buffer, so it counts from its due time.
        """
        due_at = self._last_progress_at + self._progress_seconds * PROGRESS_TOLERANCE
        self._last_progress_at = min(time.monotonic(), due_at)
        return self._last_progress_at

    def close(self) -> None:
        """Close the connection. Idempotent."""
        if not self._is_closed:
            self._is_closed = True
            self._body.close()
