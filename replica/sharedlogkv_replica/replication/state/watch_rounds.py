"""Serves the watches of one tenant in *rounds*. A round calls every watch that has something to read, as long work.

After a long round there is a pause of the same length. So a tenant's watches take at most about half of the processor:
under load, each one gets several transactions at once. The watches of other tenants do not wait for the round.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.long_work import SLICE_SECONDS, WorkQueue
from sharedlogkv_replica.core.changes.feeds import Feed, Watch
from sharedlogkv_replica.core.changes.history import KEEPS_NONE

MIN_PAUSE_SECONDS: Final = 0.001
"""A shorter round is not followed by a pause."""

MAX_KEEPING_SECONDS: Final = 0.01
"""The history does not wait for a longer round. So it exceeds its limit only for a moment."""


@final
class Rounds:
    """The rounds of one tenant.

    Args:
        tenant: the tenant.
        on_end: called after each round.

    Attributes:
        feed_count: number of the feeds that it serves.
    """

    def __init__(self, tenant: str, on_end: Callable[[], None]) -> None:
        self.tenant: Final = tenant
        self.feed_count = 0
        self._on_end = on_end
        self._changed_feeds: set[Feed] = set()
        self._woken: dict[Watch, None] = {}
        self._round: list[Watch] = []  # the watches that the current round has not called yet, the next one last
        self._round_seconds = 0.0
        self._round_after = self._next_after = KEEPS_NONE  # the new events of this and the next round begin after these
        self._work = WorkQueue()
        self._is_scheduled = False  # a round is scheduled, runs, or pauses

    @property
    def kept_after(self) -> int:
        """The history should keep the events after this revision, because the watches were not called for them yet."""
        return min(self._round_after, self._next_after) if self._round_seconds < MAX_KEEPING_SECONDS else KEEPS_NONE

    def wake(self, watch: Watch) -> None:
        """Call `on_ready` of the watch in the next round."""
        self._woken[watch] = None
        self._schedule()

    def wake_feeds(self, feeds: Iterable[Feed], after: int) -> None:
        """Call all watches of `feeds` in the next round. Their new events come after the revision `after`."""
        self._changed_feeds.update(feeds)
        self._next_after = min(self._next_after, after)
        self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._work.add(self._begin_round)

    def _begin_round(self) -> None:
        for feed in sorted(self._changed_feeds, key=_serial_of):  # the order of a set differs from run to run
            self._woken.update(feed.watches)
        self._changed_feeds.clear()
        self._round, self._woken, self._round_seconds = [*reversed(self._woken)], {}, 0.0
        self._round_after, self._next_after = self._next_after, KEEPS_NONE
        self._continue_round()

    def _continue_round(self) -> None:
        began = clock.slice_time()
        while self._round and clock.slice_time() - began < SLICE_SECONDS:
            watch = self._round.pop()
            if watch in watch.feed.watches:
                watch.on_ready()
        self._round_seconds += clock.slice_time() - began
        if self._round:
            self._work.add(self._continue_round)
        else:
            self._end_round()

    def _end_round(self) -> None:
        self._round_after = KEEPS_NONE
        self._is_scheduled = self._round_seconds >= MIN_PAUSE_SECONDS
        if self._is_scheduled:
            asyncio.get_running_loop().call_later(self._round_seconds, self._work.add, self._begin_round)
        elif self._woken or self._changed_feeds:
            self._schedule()
        self._on_end()


def _serial_of(feed: Feed) -> int:
    return feed.serial
