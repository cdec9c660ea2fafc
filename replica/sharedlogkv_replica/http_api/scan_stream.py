"""The body of a response that scans the log: JSON lines, of which the last one is the result or an error."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable
from typing import Final, NamedTuple

import orjson

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.http_api.items import JsonObject
from sharedlogkv_replica.http_server.problems import report_error

PROGRESS_SECONDS: Final = 1.0


class Lines(NamedTuple):
    """Lines that are sent together. If they only show progress, they are sent once in `PROGRESS_SECONDS`."""

    documents: list[JsonObject]
    is_progress: bool = False
    is_last: bool = False


class ScanStream:
    """The body of one read. It implements `Stream`. A task scans the log, and waits while a line is not sent."""

    def __init__(self, source: AsyncGenerator[Lines, None]) -> None:
        self.is_ended = False
        self._source = source
        self._line = b""
        self._is_last_line = False
        self._line_taken = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    @property
    def is_resumable(self) -> bool:
        """See `Stream`."""
        return False

    @property
    def held_bytes(self) -> int:
        """See `Stream`."""
        return len(self._line)

    def start(self, on_ready: Callable[[], None]) -> None:
        """See `Stream`."""
        self._task = asyncio.create_task(self._run(on_ready), name="past-read")

    def read(self) -> list[bytes]:
        """See `Stream`."""
        line, self._line = self._line, b""
        self.is_ended = self.is_ended or self._is_last_line
        self._line_taken.set()
        return [line] if line else []

    def end(self) -> None:
        """See `Stream`."""
        self.is_ended = True

    def close(self) -> None:
        """See `Stream`."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self, on_ready: Callable[[], None]) -> None:
        async def send(lines: Lines) -> None:
            self._line = b"".join([orjson.dumps(each, option=orjson.OPT_APPEND_NEWLINE) for each in lines.documents])
            self._is_last_line = lines.is_last
            self._line_taken.clear()
            on_ready()
            await self._line_taken.wait()

        try:
            async with contextlib.aclosing(self._source):
                sent_at = clock.monotonic()
                async for lines in self._source:
                    if not lines.is_progress or clock.monotonic() - sent_at >= PROGRESS_SECONDS:
                        await send(lines)
                        sent_at = clock.monotonic()
        except Exception as error:  # noqa: BLE001 # nobody awaits this task, and `report_error` logs a bug
            await send(Lines([{"error": orjson.Fragment(report_error(error).body)}], is_last=True))
