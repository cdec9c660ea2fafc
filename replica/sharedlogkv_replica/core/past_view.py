"""The store at a past revision: the present map, without the changes that the history has since then.

A view only stores the old values of the keys that have changed. The pages of a list use the same view, so each page
only processes the events since the previous page.
"""

import heapq
import itertools
from bisect import bisect_left
from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.history import History, index_after
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.store import Store, Versioned
from sharedlogkv_replica.errors import Overloaded

MAX_VIEWS: Final = 64
MAX_VIEW_KEYS: Final = 1_000_000
"""Limit of the changed keys in all cached views together. Each takes about 50 bytes."""

UNDO_EVENTS_PER_SECOND: Final = 1_000_000
"""Limit of the events that all views undo. Undoing blocks the event loop, and each request may ask for another
revision. Without a limit, a few requests could hold up the leader's heartbeats."""
_FREE_EVENTS: Final = 1000  # this many take no longer than a page of a list


@final
class PastView:
    """The store at `revision`. Call `update` before reading, because the map may have changed."""

    def __init__(self, store: Store, history: History, revision: Revision) -> None:
        self._store = store
        self._history = history
        self._revision = revision
        self._seen_events = 0  # includes the events that the history has dropped
        self._changed: dict[bytes, Versioned | None] = {}  # the old values
        self._deleted: list[bytes] = []  # keys that the map may lack, in byte order

    def __len__(self) -> int:
        return len(self._changed)

    def count_new_events(self) -> int:
        """Return the number of events that `update` would undo."""
        return len(self._history.events) - self._find_first_new_event()

    def _find_first_new_event(self) -> int:
        history = self._history
        return max(index_after(history.events, self._revision), self._seen_events - history.dropped_event_count)

    def update(self) -> None:
        """Undo the events since the last call."""
        history, deleted_before = self._history, len(self._deleted)
        for key, _, value, previous in history.events[self._find_first_new_event() :]:
            if self._changed.setdefault(key, previous) is not None and value is None:
                self._deleted.append(key)
        if len(self._deleted) > deleted_before:
            self._deleted.sort()
        self._seen_events = history.dropped_event_count + len(history.events)

    def get_visible(self, key: bytes) -> Versioned | None:
        """Return header and value of a key, as `Store.get_visible` does; None if it did not exist."""
        return self._changed[key] if key in self._changed else self._store.get_visible(key)

    def scan_visible(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, Versioned]]:
        """Yield the keys of a range with their values, as `Store.scan_visible` does."""
        present = (key for key, _ in self._store.scan(start, end))
        for key, _ in itertools.groupby(heapq.merge(present, _slice(self._deleted, start, end))):
            found = self.get_visible(key)
            if found is not None:
                yield key, found


def _slice(keys: list[bytes], start: bytes, end: bytes | None) -> Iterator[bytes]:
    return map(keys.__getitem__, range(bisect_left(keys, start), len(keys) if end is None else bisect_left(keys, end)))


@final
class PastViews:
    """The recently used views of one map."""

    def __init__(self, store: Store, history: History) -> None:
        self._store = store
        self._history = history
        self._views: dict[Revision, PastView] = {}  # the least recently used one first
        self._busy_until = 0.0

    def at(self, revision: Revision, *, now: float) -> Store | PastView:
        """Return the store at `revision`, which the map must have reached. Use it before the map changes.

        `now` is the time by the monotonic clock.

        Raises:
            HistoryGone: the history does not reach back to this revision.
            Overloaded: other reads have used up `UNDO_EVENTS_PER_SECOND`.
        """
        if revision == self._history.revision:
            return self._store
        self._history.require_events(revision, with_previous=True)
        view = self._views.get(revision)
        if view is None:
            view = PastView(self._store, self._history, revision)
        self._limit_rate(view.count_new_events(), now)
        view.update()
        self._views.pop(revision, None)
        while self._views and (
            len(self._views) >= MAX_VIEWS or len(view) + sum(map(len, self._views.values())) > MAX_VIEW_KEYS
        ):
            del self._views[next(iter(self._views))]
        self._views[revision] = view
        return view

    def _limit_rate(self, events: int, now: float) -> None:
        if events <= _FREE_EVENTS:
            return
        if self._busy_until > now + 1:  # the limit of one second is used up
            raise Overloaded("too many reads reach far into the past; retry later, or on another replica")
        self._busy_until = max(self._busy_until, now) + events / UNDO_EVENTS_PER_SECOND

    def forget_unreachable(self) -> None:
        """Drop the views that the history no longer reaches, because they keep old values in memory."""
        oldest = self._history.oldest_revision
        self._views = {revision: view for revision, view in self._views.items() if revision >= oldest}

    def clear(self) -> None:
        """Drop all views."""
        self._views.clear()
