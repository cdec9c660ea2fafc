"""A watch: the changes of a range in order, across broken connections and replicas."""

import time
from typing import TYPE_CHECKING, Self

from sharedlogkv.client.inbox import Inbox
from sharedlogkv.client.messages import Query
from sharedlogkv.client.model import Change
from sharedlogkv.client.multiplexer import Multiplexer
from sharedlogkv.client.transport import Transport
from sharedlogkv.client.watch_connection import Selection


class Watch:
    """An asynchronous iterator of `Change`s, for one task. `Store.watch` creates it, and `async with` starts it.

    Once started, it resumes after every transient fault, and never gives up. It skips and repeats no change. It also
    leaves a replica that is more than 10 seconds behind the log. A slow consumer delays no other watch: it gets the
    changes that exceed its buffer later from the replica's history, or `HistoryGone`.

    Attributes:
        access_filter: compare it with `Snapshot.access_filter`. If they differ, the rules have changed: list again.
    """

    def __init__(
        self,
        transport: Transport,
        query: Query,
        *,
        progress: bool,
        progress_seconds: int,
        multiplexer: Multiplexer | None = None,
    ) -> None:
        self._transport = transport
        self._multiplexer = multiplexer or Multiplexer(transport)
        self._inbox = Inbox(
            Selection.parse(query, progress_seconds), self._multiplexer.budget, yields_progress=progress
        )
        self._start = {"from": query.get("from"), "consistency": query.get("consistency")}
        self._is_open = False
        self._log_id = ""
        self.access_filter: str | None = None

    @property
    def revision(self) -> int:
        """All changes up to this revision have been delivered. A new watch can continue `after` it."""
        return self._inbox.delivered

    @property
    def complete(self) -> bool:
        """False if a change may merge several transactions, because the topic's compaction lag is short."""
        return self._inbox.is_complete

    @property
    def staleness_seconds(self) -> float:
        """Upper bound of the lag: all writes acknowledged longer ago have been delivered. Infinite while unknown."""
        return time.monotonic() - self._inbox.fresh_at

    @property
    def token(self) -> str:
        """The consistency token of `revision`."""
        return f"{self._log_id}:{self.revision}"

    async def __aenter__(self) -> Self:
        connection = await self._multiplexer.start(self._inbox, self._start)
        self._log_id, self.access_filter = connection.log_id, connection.access_filter
        self._inbox.is_complete = connection.first_line["complete"]
        if (staleness_ms := connection.first_line.get("stalenessMs")) is not None:
            self._inbox.fresh_at = connection.sent_at - staleness_ms / 1000
        self._is_open = True
        return self

    async def __aexit__(self, *_: object) -> None:
        self._close()

    if not TYPE_CHECKING:  # A type checker reports the mistake only if it does not see these methods.

        def __enter__(self, *_):
            raise TypeError("this watch is for asyncio: write `async with` and `async for`, or use BlockingStore")

        __exit__ = __iter__ = __enter__

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        inbox = self._inbox
        while self._is_open:
            if (change := inbox.take()) is not None:
                if change.events:
                    self._transport.observe(self.token)
                return change
            if inbox.leave is not None:
                await inbox.wait()
            else:
                await self._resume()
        self._close()
        raise RuntimeError("the watch is not running; use it inside `async with store.watch(...) as watch`")

    async def _resume(self) -> None:
        try:
            if self._inbox.error is not None:
                raise self._inbox.error
            self._inbox.delivered = self._inbox.received  # The inbox is empty.
            await self._multiplexer.resume(self._inbox, log_id=self._log_id, access_filter=self.access_filter)
        except Exception:
            self._close()
            raise

    def _close(self) -> None:
        self._is_open = False
        self._inbox.rewind()
        self._inbox.wake()
