"""A watch: the changes of a range in order, across broken connections and replicas."""

import asyncio
import json
import math
import time
from collections.abc import Mapping
from typing import Final, Self

import aiohttp

from sharedlogkv.client.errors import Forbidden, OutcomeUnknown, Unauthenticated, Unavailable, build_error
from sharedlogkv.client.model import Change, Json, parse_event, parse_token
from sharedlogkv.client.transport import Request, Transport, backoff_seconds, logger

STALE_REPLICA_SECONDS: Final = 10.0
"""A watch reconnects if its replica is staler than this, and its connection is also older than this."""

PROGRESS_TOLERANCE: Final = 1.1
"""Factor by which the replica's interval between progress lines may exceed the requested one."""


class _Stream:
    """The lines of one answer to `GET /v1/watch`."""

    def __init__(self, response: aiohttp.ClientResponse, endpoint: int, sent_at: float, progress_seconds: int) -> None:
        self.response = response
        self.endpoint = endpoint
        self.sent_at = sent_at
        self._progress_seconds = progress_seconds
        self._last_progress_at = sent_at - progress_seconds * PROGRESS_TOLERANCE
        self._buffer = bytearray()
        self.pending_line: Json | None = None

    async def read_line(self) -> Json:
        """Return the next line, of any length. A cancellation loses no data.

        Raises:
            Unavailable: the connection has ended, or two progress lines are missing.
            StoreError: the line is the replica's last line, with an error.
        """
        if self.pending_line is not None:
            pending, self.pending_line = self.pending_line, None
            return pending
        searched = 0
        while (end := self._buffer.find(b"\n", searched)) < 0:
            searched = len(self._buffer)
            try:
                async with asyncio.timeout(2 * self._progress_seconds + 1):
                    chunk = await self.response.content.readany()
            except (aiohttp.ClientError, OSError) as cause:
                raise Unavailable(f"the connection of the watch failed: {str(cause) or 'it is silent'}") from cause
            if not chunk:
                raise Unavailable("the replica ended the watch")
            self._buffer += chunk
        line: Json = json.loads(self._buffer[:end])
        del self._buffer[: end + 1]
        if "error" in line:
            raise build_error(line["error"].get("status", 500), line["error"])
        return line

    def estimate_progress_time(self) -> float:
        """Return the estimated monotonic time at which the replica sent the progress line that was just read.

        Call it once for each progress line. A late line may have waited in a buffer, so it counts from its due time.
        """
        due_at = self._last_progress_at + self._progress_seconds * PROGRESS_TOLERANCE
        self._last_progress_at = min(time.monotonic(), due_at)
        return self._last_progress_at


class Watch:
    """An asynchronous iterator of `Change`s, for one task. `Store.watch` creates it, and `async with` starts it.

    Once started, it resumes after every transient fault, and never gives up. It skips and repeats no change.

    Attributes:
        revision: all changes up to this revision have been delivered. A new watch can continue `after` it.
        complete: False if a change may merge several transactions, because the topic's compaction lag is short.
        access_filter: compare it with `Snapshot.access_filter`. If they differ, the rules have changed: list again.
    """

    def __init__(
        self,
        transport: Transport,
        query: Mapping[str, str | bytes | int | None],
        *,
        progress: bool,
        progress_seconds: int,
    ) -> None:
        self._transport = transport
        self._query = {**query, "progress": f"{progress_seconds}s"}
        self._yields_progress = progress
        self._progress_seconds = progress_seconds
        self._stream: _Stream | None = None
        self._is_open = False
        self._log_id = ""
        self._fresh_at = -math.inf
        self._pauses = backoff_seconds()
        self.revision = 0
        self.complete = True
        self.access_filter: str | None = None

    @property
    def staleness_seconds(self) -> float:
        """Upper bound of the lag: all writes acknowledged longer ago have been delivered. Infinite while unknown."""
        return time.monotonic() - self._fresh_at

    @property
    def token(self) -> str:
        """The consistency token of `revision`."""
        return f"{self._log_id}:{self.revision}"

    async def __aenter__(self) -> Self:
        await self._connect(self._query)
        self._is_open = True
        return self

    async def __aexit__(self, *_: object) -> None:
        self._is_open = False
        self._disconnect()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        while True:
            line = await self._read_line()
            self.revision = line["revision"]
            if "events" in line:
                self._transport.observe(self.token)
                return Change(self.revision, tuple(map(parse_event, line["events"])))
            if self._yields_progress and "stalenessMs" in line:  # Without it, the watch has not caught up yet.
                return Change(self.revision, ())

    async def _read_line(self) -> Json:
        """Return the next line with events or progress, from any replica."""
        while self._is_open:
            try:
                stream = self._stream or await self._connect({**self._query, "from": self.token})
                line = await stream.read_line()
            except (Unavailable, OutcomeUnknown, Unauthenticated) as error:
                # If the credentials expire on an open stream, reconnect: they may have been renewed meanwhile.
                # If a new connection is refused too, give up.
                if isinstance(error, Unauthenticated) and self._stream is None:
                    raise
                logger.warning("resuming a watch: %s", error)
                self._fail_over()
                await asyncio.sleep(next(self._pauses))
                continue
            except Exception:
                self._is_open = False
                self._disconnect()
                raise
            if "stalenessMs" in line:
                self._handle_progress(stream, line)
            return line
        raise RuntimeError("the watch is not running; use it inside `async with store.watch(...) as watch`")

    def _handle_progress(self, stream: _Stream, line: Json) -> None:
        self._record_staleness(line, stream.estimate_progress_time())
        age_seconds = time.monotonic() - stream.sent_at
        if age_seconds > self._progress_seconds:
            self._pauses = backoff_seconds()
        if min(age_seconds, (line.get("stalenessMs") or 0) / 1000) > STALE_REPLICA_SECONDS:
            logger.warning("resuming a watch: the replica is %s ms behind", line["stalenessMs"])
            self._fail_over()

    def _record_staleness(self, line: Json, reported_at: float) -> None:
        if line.get("stalenessMs") is not None:
            self._fresh_at = max(self._fresh_at, reported_at - line["stalenessMs"] / 1000)

    async def _connect(self, query: Mapping[str, str | bytes | int | None]) -> _Stream:
        async def read(response: aiohttp.ClientResponse, endpoint: int, sent_at: float) -> tuple[_Stream, Json]:
            stream = _Stream(response, endpoint, sent_at, self._progress_seconds)
            return stream, await stream.read_line()

        request = Request("GET", "/v1/watch", query)
        stream, first = await self._transport.send(request, read, self._transport.timeout_seconds, is_pooled=False)
        self._stream = stream
        access_filter = stream.response.headers.get("SLKV-Filter")
        if self._is_open and access_filter != self.access_filter:
            raise Forbidden("the rules for the watched keys have changed; list the keys again, and begin a new watch")
        self.access_filter = access_filter
        self._log_id, _ = parse_token(stream.response.headers["SLKV-Token"])
        self.revision = first["revision"]
        self.complete = self.complete and first["complete"]
        if "stalenessMs" in first:  # There is nothing to catch up, so the first line is also a progress line.
            self._record_staleness(first, stream.sent_at)
            stream.pending_line = first
        return stream

    def _fail_over(self) -> None:
        if self._stream is not None:
            self._transport.fail_over(self._stream.endpoint)
        self._disconnect()

    def _disconnect(self) -> None:
        if self._stream is not None:
            self._stream.response.close()
            self._stream = None
