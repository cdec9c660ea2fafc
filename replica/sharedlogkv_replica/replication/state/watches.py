"""The open watches of a replica. Tells each one when it has something to read (`core/changes/feeds.py`).

Watches are served in *rounds*. A round calls every watch that has something to read, as long work (`aio/long_work.py`).
After a long round there is a pause of the same length. So watches take at most about half of the processor: under load,
each one gets several transactions at once.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.long_work import SLICE_SECONDS, WorkQueue
from sharedlogkv_replica.core.changes.feeds import Changes, Feed, Feeds, Ranges, Watch
from sharedlogkv_replica.core.changes.history import History
from sharedlogkv_replica.core.changes.quiet_ranges import QuietRanges
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Event, Store
from sharedlogkv_replica.errors import HistoryGone, NotReady

MIN_PAUSE_SECONDS: Final = 0.001
"""A shorter round is not followed by a pause."""


class Watches:
    """The open watches on one history; for use on one event loop.

    Args:
        store: the map.
        history: its events.
        budget: the memory of the replica.
        max_ranges: limit of the index of the watched ranges. It can fill up between two measurements.
    """

    def __init__(self, store: Store, history: History, budget: MemoryBudget, *, max_ranges: int) -> None:
        self.budget = budget
        self._history = history
        self._feeds = Feeds(history, max_index_entries=max_ranges)
        self._quiet = QuietRanges(store, history, self._feeds.history_index)
        self._watches: set[Watch] = set()
        self._changed_feeds: set[Feed] = set()
        self._woken: dict[Watch, None] = {}
        self._round: list[Watch] = []  # the watches that the current round has not called yet, the next one last
        self._round_seconds = 0.0
        self._work = WorkQueue()
        self._is_scheduled = False  # a round is scheduled, runs, or pauses

    def __len__(self) -> int:
        return len(self._watches)

    # --- for the owner of a watch ---

    def open(
        self,
        ranges: Ranges,
        *,
        after: Revision,
        with_previous: bool,
        on_ready: Callable[[], None],
        takes_last_write: bool = False,
    ) -> Watch:
        """Open a watch of the events after the revision `after`, which may be in the future. The caller must close it.

        Raises:
            HistoryGone: the history does not reach back to this revision, and the ranges may have changed since. If
                this takes long to find out, `read` raises it instead.
            Overloaded: there is no room for another range.
        """
        watch = Watch(self._feeds.open(ranges), after, with_previous, on_ready)
        watch.takes_last_write = takes_last_write
        self._watches.add(watch)
        watch.feed.watches[watch] = None
        try:
            self._history.require_events(after, with_previous=with_previous)
        except HistoryGone:
            if self._quiet.advance(watch) is None:
                self.close(watch)
                raise
        return watch

    def close(self, watch: Watch) -> None:
        """Close a watch. Idempotent."""
        if watch not in self._watches:
            return
        self._watches.remove(watch)
        del watch.feed.watches[watch]
        if not watch.feed.watches:
            self._feeds.close(watch.feed)
            self._quiet.close(watch.feed)

    def read(self, watch: Watch) -> list[Changes]:
        """Return the next changes of a watch, and advance it. If there are more, `on_ready` is called again.

        Raises:
            HistoryGone: the watch has fallen behind the history, and may have missed a change.
            NotReady: the map was dropped.
        """
        if watch.has_lost_map:
            raise NotReady("the replica reads the log again; continue the watch at another replica")
        try:
            changes, watch.revision = self._feeds.read(watch)
        except HistoryGone:
            skipped = self._quiet.advance(watch)
            if skipped is None:
                raise
            changes, watch.revision = skipped
        if not self.is_current(watch):
            self.wake(watch)
        return changes

    def is_current(self, watch: Watch) -> bool:
        """Return whether the watch has read all events of the map."""
        return watch.revision >= self._history.revision

    def wake(self, watch: Watch) -> None:
        """Call `on_ready` of the watch in the next round."""
        self._woken[watch] = None
        self._schedule()

    def wake_all(self) -> None:
        """Call `on_ready` of every watch in the next round."""
        if self._watches:
            self._changed_feeds.update([watch.feed for watch in self._watches])
            self._schedule()

    # --- for the follower ---

    def add(self, events: list[Event]) -> None:
        """Pass on new events of the history."""
        if self._watches and (changed := self._feeds.add(events)):
            self._changed_feeds |= changed
            self._schedule()

    def history_trimmed(self) -> None:
        """Note that the history has dropped its oldest events for lack of room."""
        self._feeds.trim()

    def history_restarted(self) -> None:
        """Note that the history may have missed events. Each watch learns whether it is affected."""
        self._feeds.restart()
        self._quiet.clear()
        self.wake_all()

    def map_lost(self) -> None:
        """End all watches, because the map was dropped."""
        for watch in self._watches:
            watch.has_lost_map = True
        self.history_restarted()

    # --- rounds ---

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._work.add(self._begin_round)

    def _begin_round(self) -> None:
        for feed in sorted(self._changed_feeds, key=_serial_of):  # the order of a set differs from run to run
            self._woken.update(feed.watches)
        self._changed_feeds.clear()
        self._round, self._woken, self._round_seconds = [*reversed(self._woken)], {}, 0.0
        self._is_scheduled = bool(self._round)
        if self._round:
            self._continue_round()

    def _continue_round(self) -> None:
        began = clock.slice_time()
        while self._round and clock.slice_time() - began < SLICE_SECONDS:
            watch = self._round.pop()
            if watch in self._watches:
                watch.on_ready()
        self._round_seconds += clock.slice_time() - began
        if self._round:
            self._work.add(self._continue_round)
        else:
            self._is_scheduled = self._round_seconds >= MIN_PAUSE_SECONDS
            if self._is_scheduled:
                asyncio.get_running_loop().call_later(self._round_seconds, self._work.add, self._begin_round)
            elif self._woken or self._changed_feeds:
                self._schedule()


def _serial_of(feed: Feed) -> int:
    return feed.serial
