"""The keys that were ever deleted, with the revisions of their deletions, in a bounded amount of memory.

A *span* stands for all deleted keys from its first to its last key. A new deletion has a span of its own, unless one
covers it already. When there are too many, neighbours are merged. So a range may seem to have deletions that it never
had, but no deletion is forgotten.

The spans are shared out along the tree of the keys' common prefixes: each branch gets an equal part of its parent's
share. So a million deleted keys below `locks/` only make `locks/` coarse, and `services/` stays exact.
"""

import heapq
import itertools
from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from typing import Final, cast, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.control_records import DeletedSpan
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.core.storage.store import Event

MAX_SPANS: Final = 512
"""Twice as many spans are merged to this number."""

BOUND_BYTES: Final = 128
"""Keys that begin with the same bytes of this length count as one key."""


@final
class DeletedKeys:
    """Spans that ascend, and do not overlap."""

    def __init__(self, spans: Iterable[DeletedSpan] = (), *, max_spans: int = MAX_SPANS) -> None:
        self._max_spans: Final = max_spans
        self._spans = list(spans)
        self._firsts = [span[0] for span in self._spans]

    def __len__(self) -> int:
        return len(self._spans)

    def add(self, events: list[Event]) -> None:
        """Add the deletions among `events`. Their order does not matter, and a repeated one changes nothing."""
        # As an `Event`, compiled code would visit all five objects of each tuple.
        for fields in cast("list[tuple[object, ...]]", events):
            if fields[2] is None:
                key, rev, _, _, _ = cast("Event", fields)
                self._add(key[:BOUND_BYTES], revision_of(rev))
        if len(self._spans) > 2 * self._max_spans:
            self._spans = self.merged(self._max_spans)
            self._firsts = [span[0] for span in self._spans]

    def _add(self, key: bytes, revision: Revision) -> None:
        at = bisect_right(self._firsts, key)
        if at and key <= self._spans[at - 1][1]:
            first, last, newest, earlier = self._spans[at - 1]
            if revision > earlier and revision != newest:
                self._spans[at - 1] = (first, last, max(newest, revision), min(newest, revision))
        else:
            self._spans.insert(at, (key, key, revision, Revision(0)))
            self._firsts.insert(at, key)

    def find(self, key_range: KeyRange) -> list[DeletedSpan]:
        """Return the spans that may have keys of the range."""
        start, end = key_range[0][:BOUND_BYTES], key_range[1]
        low = bisect_right(self._firsts, start)
        if low and start <= self._spans[low - 1][1]:
            low -= 1
        return self._spans[low : len(self._spans) if end is None else bisect_left(self._firsts, end)]

    def merged(self, max_spans: int) -> list[DeletedSpan]:
        """Return at most this many spans, which cover the present ones. `max_spans` is at least 1."""
        spans = self._spans
        if len(spans) <= max_spans:
            return list(spans)
        cuts = [0, len(spans)]
        groups = [(1, 0, len(spans))]  # the inverse of a group's share, and its bounds
        while groups and len(cuts) <= max_spans:
            divisor, low, high = heapq.heappop(groups)
            branches = _find_branches(self._firsts, low, high)
            if len(cuts) + len(branches) - 2 <= max_spans:
                cuts += branches[1:]
                for start, end in itertools.pairwise([*branches, high]):
                    if end - start > 1:
                        heapq.heappush(groups, (divisor * len(branches), start, end))
        return [_merge(spans[start:end]) for start, end in itertools.pairwise(sorted(cuts))]


def _find_branches(keys: list[bytes], low: int, high: int) -> list[int]:
    """Group two or more sorted keys by the first byte in which they differ. Return where the groups begin."""
    lowest, highest, depth = keys[low], keys[high - 1], 0
    while depth < len(lowest) and lowest[depth] == highest[depth]:
        depth += 1
    return [low] + [at for at in range(low + 1, high) if not keys[at - 1].startswith(keys[at][: depth + 1])]


def _merge(spans: list[DeletedSpan]) -> DeletedSpan:
    if len(spans) == 1:
        return spans[0]
    newest = max([span[2] for span in spans])
    return spans[0][0], spans[-1][1], newest, max([span[3] if span[2] == newest else span[2] for span in spans])
