"""The changes that have arrived for a watch, until its consumer takes them. All inboxes share one memory budget.

A slow consumer loses nothing. Its inbox leaves the stream, and the watch later resumes from the replica's history.
"""

import asyncio
import collections
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from sharedlogkv.client.model import Change
from sharedlogkv.client.watch_connection import Selection

INBOX_BYTES: Final = 2 << 20
"""An inbox with this much takes no further change."""

BUDGET_BYTES: Final = 32 << 20
"""Above this total, the largest inboxes are emptied."""

ENTRY_BYTES: Final = 250
"""Approximate size of the Python objects of one entry or event, without keys and values."""


@dataclass(slots=True)
class Payload:
    """The events of one line. They count once, however many inboxes hold them."""

    size_bytes: int
    holders: int = 0


@dataclass(frozen=True, slots=True)
class Entry:
    """A change, or progress. After progress, the consumer has all writes acknowledged before `fresh_at`."""

    change: Change
    payload: Payload
    fresh_at: float = -math.inf


class Budget:
    """The memory of all inboxes of a store."""

    def __init__(self) -> None:
        self.used_bytes = 0
        self.inboxes: set[Inbox] = set()

    def enforce(self) -> None:
        """Empty the largest inboxes if the budget is exceeded. An inbox whose consumer is about to wake is spared."""
        if self.used_bytes <= BUDGET_BYTES:
            return
        for inbox in sorted(self.inboxes, key=lambda inbox: -inbox.size_bytes):
            if self.used_bytes <= BUDGET_BYTES // 2 or not inbox.size_bytes:
                return
            if not inbox.is_awaited:
                inbox.rewind()


class Inbox:
    """The queue between a stream and the consumer of one watch.

    Attributes:
        selection: the events that the watch wants.
        received: the inbox has got all changes up to this revision. While it has a stream, the stream may be further.
        delivered: the consumer has taken all changes up to this revision.
        fresh_at: the consumer has all writes acknowledged before this monotonic time.
        is_complete: False if a change may merge several transactions.
        size_bytes: the size of the entries.
        error: the reason why the watch ends after its entries.
        leave: takes the inbox out of its stream; None without a stream.
        has_room: set while the inbox takes further changes.
    """

    def __init__(self, selection: Selection, budget: Budget, *, yields_progress: bool) -> None:
        self.selection = selection
        self.received = self.delivered = 0
        self.fresh_at = -math.inf
        self.is_complete = True
        self.size_bytes = 0
        self.error: Exception | None = None
        self.leave: Callable[[], None] | None = None
        self.has_room = asyncio.Event()
        self.has_room.set()
        self._budget = budget
        self._yields_progress = yields_progress
        self._progress_due_at = -math.inf
        self._entries: collections.deque[Entry] = collections.deque()
        self._waiter: asyncio.Future[None] | None = None

    @property
    def is_awaited(self) -> bool:
        """True while the consumer is in `wait`."""
        return self._waiter is not None

    def add_change(self, change: Change, payload: Payload) -> None:
        """Add the events of a transaction."""
        self.received = change.revision
        self._append(Entry(change, payload))

    def add_progress(self, revision: int, *, fresh_at: float, now: float, interval_seconds: float) -> None:
        """Add a progress line. Skip it if the stream, with its `interval_seconds`, sends more than the watch wants."""
        self.received = max(self.received, revision)
        if self.is_awaited and not self._entries and not self._yields_progress:
            self.delivered, self.fresh_at = self.received, max(self.fresh_at, fresh_at)
        elif interval_seconds >= self.selection.progress_seconds or now >= self._progress_due_at:
            self._progress_due_at = now + self.selection.progress_seconds - interval_seconds
            self._append(Entry(Change(self.received, ()), Payload(0), fresh_at))

    def take(self) -> Change | None:
        """Return the next change for the consumer; None if there is none."""
        while self._entries:
            entry = self._pop()
            self.delivered, self.fresh_at = entry.change.revision, max(self.fresh_at, entry.fresh_at)
            if entry.change.events or self._yields_progress:
                return entry.change
        return None

    async def wait(self) -> None:
        """Return after the next `wake`."""
        if self._waiter is not None:
            raise RuntimeError("another task waits for this watch; give each task its own watch")
        self._waiter = asyncio.get_running_loop().create_future()
        try:
            await self._waiter
        finally:
            self._waiter = None

    def wake(self) -> None:
        """Let the consumer look at the inbox again."""
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def rewind(self) -> None:
        """Leave the stream, and drop the entries. The watch can resume after `delivered`."""
        if self.leave is not None:
            self.leave()
        while self._entries:
            self._pop()
        self.received, self.error = self.delivered, None

    def _append(self, entry: Entry) -> None:
        payload = entry.payload
        self._entries.append(entry)
        self._budget.inboxes.add(self)
        self._budget.used_bytes += ENTRY_BYTES + (0 if payload.holders else payload.size_bytes)
        payload.holders += 1
        self.size_bytes += ENTRY_BYTES + payload.size_bytes
        if self.size_bytes >= INBOX_BYTES:
            self.has_room.clear()
        self.wake()

    def _pop(self) -> Entry:
        entry = self._entries.popleft()
        payload = entry.payload
        payload.holders -= 1
        self._budget.used_bytes -= ENTRY_BYTES + (0 if payload.holders else payload.size_bytes)
        self.size_bytes -= ENTRY_BYTES + payload.size_bytes
        if self.size_bytes < INBOX_BYTES:
            self.has_room.set()
        if not self._entries:
            self._budget.inboxes.discard(self)
        return entry
