"""Evaluate a `Range` on one state of the store, in steps of a bounded length."""

import heapq
import itertools
from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Final, Protocol, TypeAlias, final

from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import parse_rev
from sharedlogkv_replica.core.storage.store import Versioned
from sharedlogkv_replica.core.writes.branches import ONE_KEY, Item, Range, RangeResult, SortTarget
from sharedlogkv_replica.errors import FutureRevision, RevisionCompacted

STEP_KEYS: Final = 1000
"""Number of keys that one step visits or sorts. They take no longer than a page of a list."""

_COUNTED_KEYS_PER_VISIT: Final = 200  # counting so many keys takes as long as visiting one

_Ranked: TypeAlias = tuple[int | bytes, Item]
"""The sort key of an item, and the item."""


class KeyView(Protocol):
    """One state of the store: a `Store`, a `PastView` or a `Draft`."""

    def get_visible(self, key: bytes) -> Versioned | None:
        """Return header and value of a key; None if it does not exist."""

    def scan_visible(self, start: bytes, end: bytes | None) -> Iterable[tuple[bytes, Versioned | None]]:
        """Return the keys of a range in byte order. Keys that do not exist may be among them, with None."""

    def count(self, start: bytes, end: bytes | None) -> int:
        """Return the number of keys in a range, without visiting them."""


def check_revision(wanted: int, *, revision: Revision, compact_revision: Revision) -> None:
    """Check that a store at `revision` can be read at `wanted`. A `compact_revision` of 0 means no `Compact` yet.

    Raises:
        FutureRevision: the store has not reached the revision.
        RevisionCompacted: the revision is before the last `Compact`.
    """
    if wanted > revision:
        raise FutureRevision(f"the store is at revision {revision}, and has not reached {wanted}")
    if wanted < (compact_revision or -1):  # as in etcd
        raise RevisionCompacted(f"revision {wanted} is before the last compaction, at {compact_revision}")


def read_key(view: KeyView, query: Range, revision: Revision) -> RangeResult:
    """Return the result of a `query` of one key. `revision` only goes into the result."""
    key = query.key
    found = view.get_visible(key)
    if found is None:
        return RangeResult(revision, [], 0)
    if query.count_only or (has_filters(query) and not _passes_filters(query, found[0])):
        return RangeResult(revision, [], 1)
    return RangeResult(revision, [(key, found[0], b"" if query.keys_only else found[1])], 1)


@final
class RangeScan:
    """The evaluation of one `Range`. All steps must see the same state of the store, possibly through other views.

    Keys come in ascending order. For another order, each step sorts its own keys, and further steps merge these runs.

    Args:
        query: the range. Its `revision` is not used: the caller chooses the view.
        revision: the revision for the result.

    Attributes:
        visited_keys: the work so far, as a number of visited keys.
        held_items: number of items that were collected. They share keys and values with the map.
    """

    def __init__(self, query: Range, revision: Revision) -> None:
        self.visited_keys = self.held_items = 0
        self._query = query
        self._revision = revision
        self._count = -1
        self._next_key: bytes | None = query.key  # None once all keys were visited
        self._items: list[Item] = []
        self._runs: list[list[_Ranked]] = []
        self._merged: Iterator[_Ranked] | None = None

    def advance(self, view: KeyView) -> RangeResult | None:
        """Make one step. Return the result; None if further steps are needed."""
        query = self._query
        if query.end == ONE_KEY:
            self.visited_keys = self.held_items = 1
            return read_key(view, query, self._revision)
        if self._count < 0:
            self._count = view.count(query.key, query.end)
            self.visited_keys += 1 + self._count // _COUNTED_KEYS_PER_VISIT
            if query.count_only or not self._count:
                return RangeResult(self._revision, [], self._count)
        if self._next_key is not None:
            self._collect(view, self._next_key)
        if self._next_key is not None or (self._runs and not self._merge()):
            return None
        items = self._items
        has_more = 0 < query.limit < len(items)
        if has_more:
            del items[query.limit :]
        return RangeResult(self._revision, items, self._count, has_more)

    def _collect(self, view: KeyView, start: bytes) -> None:
        query = self._query
        target: SortTarget = query.sort_target
        limit: int = query.limit
        is_filtered, keys_only = has_filters(query), query.keys_only
        is_in_key_order = target == SortTarget.KEY and not query.is_descending
        items, run, visited = self._items, list[_Ranked](), 0
        self._next_key = None
        for key, found in view.scan_visible(start, query.end):
            if visited == STEP_KEYS:
                self._next_key = key
                break
            visited += 1
            if found is None or (is_filtered and not _passes_filters(query, found[0])):
                continue
            item = (key, found[0], b"" if keys_only else found[1])
            if not is_in_key_order:
                run.append((_find_rank(target, key, found), item))
                continue
            items.append(item)
            self.held_items += 1
            if 0 < limit < len(items):  # the item beyond the limit shows that there are more
                break
        self.visited_keys += visited
        if run:
            run.sort(key=itemgetter(0), reverse=query.is_descending)
            self._runs.append(run[: limit + 1] if 0 < limit < len(run) else run)
            self.held_items += len(self._runs[-1])

    def _merge(self) -> bool:
        """Move further items from the runs to the result. Return whether it is complete."""
        query, items = self._query, self._items
        if self._merged is None:
            self._merged = heapq.merge(*self._runs, key=itemgetter(0), reverse=query.is_descending)
        count_before = len(items)
        for _, item in itertools.islice(self._merged, STEP_KEYS):
            items.append(item)
        return len(items) - count_before < STEP_KEYS or 0 < query.limit < len(items)


def has_filters(query: Range) -> bool:
    """Return whether `query` selects keys by their revisions."""
    return bool(
        query.min_mod_revision or query.max_mod_revision or query.min_create_revision or query.max_create_revision
    )


def _passes_filters(query: Range, rev: bytes) -> bool:
    modified, created, _ = parse_rev(rev)
    return not (
        modified < query.min_mod_revision
        or created < query.min_create_revision
        or modified > (query.max_mod_revision or modified)
        or created > (query.max_create_revision or created)
    )


def _find_rank(target: SortTarget, key: bytes, found: Versioned) -> int | bytes:
    if target == SortTarget.KEY:
        return key
    if target == SortTarget.VALUE:
        return found[1]
    modified, created, version = parse_rev(found[0])
    return modified if target == SortTarget.MOD else created if target == SortTarget.CREATE else version
