"""The store at a past revision: the present map, without the changes that the history has since then.

A view only stores the old values of the keys that have changed. The pages of a list use the same view, so each page
only processes the events since the previous page.

A view far in the past is built in steps, so that other work runs in between. Only one view is built at a time.
Otherwise the views of many requests could push each other out of the cache before any is complete. Tenants take turns.
"""

import heapq
import itertools
from collections.abc import Iterator
from operator import itemgetter
from typing import Final, final

from sharedlogkv_replica.core.changes.history import History, revision_of_event
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.key_index import KeyIndex
from sharedlogkv_replica.core.storage.store import Store, Versioned, WithOrigin
from sharedlogkv_replica.core.tenants.shares import NO_TENANT

MAX_VIEWS: Final = 64
_VIEW_KEY_BYTES: Final = 100  # all cached views together take about as much memory as the history may
STEP_EVENTS: Final = 2000
"""Number of events that one step undoes. They take no longer than a page of a list."""


@final
class _SortedKeys:
    """A set of keys with its index."""

    def __init__(self) -> None:
        self._keys: set[bytes] = set()
        self.index: Final = KeyIndex(self._keys)

    def mark(self, key: bytes, *, is_member: bool) -> None:
        if is_member and key not in self._keys:
            self._keys.add(key)
            self.index.add(key)
        elif not is_member and key in self._keys:
            self._keys.remove(key)
            self.index.discard(key)


@final
class PastView:
    """The store at `revision`. Read it only while `count_new_events` is 0."""

    def __init__(self, store: Store, history: History, revision: Revision) -> None:
        self._store = store
        self._history = history
        self.revision = revision
        self._seen_events = 0  # the number of the next event to undo
        self._changed: dict[bytes, WithOrigin | None] = {}  # the old values
        self._deleted = _SortedKeys()  # the view has them, and the map does not
        self._created = _SortedKeys()  # the map has them, and the view does not

    def __len__(self) -> int:
        return len(self._changed)

    def count_new_events(self) -> int:
        """Return the number of events that are not undone yet."""
        return self._history.events.end - self._find_first_new_event()

    def _find_first_new_event(self) -> int:
        events, seen = self._history.events, self._seen_events
        if seen == events.end or (seen >= events.first and revision_of_event(events.get(seen)) > self.revision):
            return seen
        return max(events.number_after(self.revision), seen)

    def update(self) -> None:
        """Undo up to `STEP_EVENTS` further events."""
        events, first = self._history.events, self._find_first_new_event()
        end = min(first + STEP_EVENTS, events.end)
        for key, _, value, previous, _ in events.read(first, end):
            if self._changed.setdefault(key, previous) is None:
                self._created.mark(key, is_member=value is not None)
            else:
                self._deleted.mark(key, is_member=value is None)
        self._seen_events = end

    def get_visible(self, key: bytes) -> Versioned | None:
        """Return header and value of a key, as `Store.get_visible` does; None if it did not exist."""
        if key not in self._changed:
            return self._store.get_visible(key)
        found = self._changed[key]
        return None if found is None else (found[0], found[1])

    def get_visible_with_origin(self, key: bytes) -> WithOrigin | None:
        """Return the result of `get_visible` with the origin."""
        return self._changed[key] if key in self._changed else self._store.get_visible_with_origin(key)

    def scan_visible(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, Versioned | None]]:
        """Yield the keys of a range with their values, as `Store.scan_visible` does.

        A key that was created later comes with None. There may be any number of them, so the caller must be able to
        stop among them.
        """
        for key in self._scan_keys(start, end):
            yield key, self.get_visible(key)

    def scan_visible_with_origins(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, WithOrigin | None]]:
        """Yield the results of `scan_visible` with their origins."""
        for key in self._scan_keys(start, end):
            yield key, self.get_visible_with_origin(key)

    def _scan_keys(self, start: bytes, end: bytes | None) -> Iterator[bytes]:
        merged = heapq.merge(self._store.scan_keys(start, end), self._deleted.index.scan(start, end))
        return map(itemgetter(0), itertools.groupby(merged))

    def count(self, start: bytes, end: bytes | None) -> int:
        """Return the number of keys that a range had, without visiting them."""
        difference = self._deleted.index.count(start, end) - self._created.index.count(start, end)
        return self._store.count(start, end) + difference


@final
class PastViews:
    """The recently used views of the map `store`, which has this `history`."""

    def __init__(self, store: Store, history: History) -> None:
        self.store: Final = store
        self.history: Final = history
        self._views: dict[Revision, PastView] = {}  # the least recently used one first
        self._building: PastView | None = None
        self._wanted: dict[str, Revision] = {}  # the next view to build for each tenant, in the order of their turns

    @property
    def max_keys(self) -> int:
        """Number of changed keys for which all cached views together have room."""
        return self.history.limit_bytes // _VIEW_KEY_BYTES

    def count_events_after(self, revision: Revision) -> int:
        """Return the number of events that a new view of `revision` must undo."""
        return self.history.events.end - self.history.events.number_after(revision)

    def at(self, revision: Revision, tenant: str = NO_TENANT) -> Store | PastView | None:
        """Return the store at `revision`, which the map must have reached. Use it before the map changes.

        Return None if the view needs further steps. Each call makes one, perhaps for another tenant's view.

        Raises:
            HistoryGone: the history does not reach back to this revision.
        """
        if revision == self.history.revision:
            return self.store
        self.history.require_events(revision, with_previous=True)
        view = self._find_view(revision)
        if view.count_new_events() > STEP_EVENTS:
            view = self._choose_building(revision, tenant)
        view.update()
        is_complete = view.count_new_events() == 0
        if view is self._building and view.count_new_events() <= STEP_EVENTS:
            self._building = None
        self._remember(view)
        self.history.require_undamaged(revision)
        return view if is_complete and view.revision == revision else None

    def _find_view(self, revision: Revision) -> PastView:
        view = self._views.get(revision)
        return PastView(self.store, self.history, revision) if view is None else view

    def _choose_building(self, revision: Revision, tenant: str) -> PastView:
        """Note that `tenant` waits for the view of `revision`, and return the view whose turn it is."""
        if self._building is None or self._building.revision != revision:
            self._wanted.setdefault(tenant, revision)
        if self._building is None:
            self._building = self._find_view(self._wanted.pop(next(iter(self._wanted))))
        return self._building

    def _remember(self, view: PastView) -> None:
        views, max_keys = self._views, self.max_keys
        views.pop(view.revision, None)
        while views and (len(views) >= MAX_VIEWS or len(view) + sum(map(len, views.values())) > max_keys):
            del views[next(iter(views))]
        views[view.revision] = view

    def forget_unreachable(self) -> None:
        """Drop the views that the history no longer reaches, because they keep old values in memory."""
        oldest = self.history.oldest_revision
        self._views = {revision: view for revision, view in self._views.items() if revision >= oldest}
        self._wanted = {tenant: revision for tenant, revision in self._wanted.items() if revision >= oldest}
        if self._building is not None and self._building.revision < oldest:
            self._building = None

    def clear(self) -> None:
        """Drop all views."""
        self._views.clear()
        self._wanted.clear()
        self._building = None
