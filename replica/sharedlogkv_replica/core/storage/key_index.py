"""Keys of a dict in byte order, for leases and past views. They are sorted only when they are read.

The keys are divided into buckets. A bucket holds the keys from its own lower bound up to the bound of the next bucket.
A new key is appended to its bucket, behind the keys that are already sorted. A scan sorts only the buckets that it
reads. So no operation takes longer than sorting a few buckets, however many keys were added before.

Invariants:
    1. `_bounds` strictly ascends, and its first element is the empty string. So every key has exactly one bucket.
    2. A bucket contains every key of the map in its range. It may contain duplicates or deleted keys only while its
        `_deleted` counter is above 0.
    3. A bucket is sorted if its `_deleted` counter is 0 and its length equals its entry in `_sorted_lengths`.
    4. A bucket has fewer than `2 * _MAX_SORTED_KEYS` keys, and more keys than its `_deleted` counter says. So a scan
        never reads through a large number of deleted keys. The first bucket may be empty.
    5. The length of a bucket minus its `_deleted` counter is the number of the map's keys in its range.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Container, Iterator
from typing import Final

from sharedlogkv_replica.core.storage.garbage import Garbage, untrack

_MAX_SORTED_KEYS: Final = 256  # one transaction may sort a bucket for each of its 128 prefixes

_SORT_ONE_IN: Final = 16
"""A bucket with too many new or deleted keys is sorted on about one in 16 of its further changes, chosen by the hash
of the changed key. If it were sorted at once, evenly spread keys would fill all buckets at the same time, and one batch
of records would sort hundreds of buckets."""


class KeyIndex:
    """Ordered index of the keys of one map.

    Args:
        data: the map. Change it before you call `add` or `discard`.
    """

    __slots__ = ("_bounds", "_buckets", "_data", "_deleted", "_sorted_lengths")

    def __init__(self, data: Container[bytes]) -> None:
        self._data = data
        self._bounds = [b""]
        self._buckets = [_create_bucket([])]
        self._sorted_lengths = [0]
        self._deleted = [0]

    @property
    def is_empty(self) -> bool:
        """True if the map has no key."""
        return len(self._buckets) == 1 and not self._buckets[0]

    def clear(self, garbage: Garbage) -> None:
        """Remove all keys, and leave them to `garbage`."""
        garbage.add([self._bounds, *self._buckets])
        self._bounds, self._buckets, self._sorted_lengths, self._deleted = [b""], [_create_bucket([])], [0], [0]

    def add(self, key: bytes) -> None:
        """Add a key that is new in the map."""
        at = bisect_right(self._bounds, key) - 1
        bucket = self._buckets[at]
        bucket.append(key)
        size = len(bucket)
        if size > _MAX_SORTED_KEYS and (hash(key) % _SORT_ONE_IN == 0 or size >= 2 * _MAX_SORTED_KEYS):
            self._sort_bucket(at)

    def discard(self, key: bytes) -> None:
        """Count a key that was deleted from the map. The next sort of its bucket removes it."""
        at = bisect_right(self._bounds, key) - 1
        deleted = self._deleted[at] = self._deleted[at] + 1
        size = len(self._buckets[at])
        if deleted * 2 > size and (hash(key) % _SORT_ONE_IN == 0 or deleted >= size):
            self._sort_bucket(at)

    def scan(self, start: bytes, end: bytes | None) -> Iterator[bytes]:
        """Yield the keys from `start` (inclusive) to `end` (exclusive). None means no upper bound.

        The map must not change before the iteration has ended.
        """
        at = bisect_right(self._bounds, start) - 1
        while at < len(self._buckets) and (end is None or self._bounds[at] < end):
            bucket = self._buckets[at]
            if self._deleted[at] or len(bucket) != self._sorted_lengths[at]:
                self._sort_bucket(at)  # it may have been split or removed: look at this index again
                continue
            low = bisect_left(bucket, start)
            high = len(bucket) if end is None else bisect_left(bucket, end)
            yield from bucket[low:high]
            at += 1

    def count(self, start: bytes, end: bytes | None) -> int:
        """Return the number of keys that `scan` would yield. It sorts only the buckets at the two bounds."""
        if end is not None and end <= start:
            return 0
        before_start = self._count_in_bucket_below(start)
        before_end = 0 if end is None else self._count_in_bucket_below(end)
        first = bisect_right(self._bounds, start) - 1
        last = len(self._bounds) if end is None else bisect_right(self._bounds, end) - 1
        return sum(map(len, self._buckets[first:last])) - sum(self._deleted[first:last]) - before_start + before_end

    def _count_in_bucket_below(self, key: bytes) -> int:
        """Sort the bucket of `key`, and return the number of its keys below `key`."""
        while True:
            at = bisect_right(self._bounds, key) - 1
            if not self._deleted[at] and len(self._buckets[at]) == self._sorted_lengths[at]:
                return bisect_left(self._buckets[at], key)
            self._sort_bucket(at)

    def _sort_bucket(self, at: int) -> None:
        """Sort a bucket and remove its deleted keys. Then split it if it is large, or remove it if it is empty."""
        bucket = self._buckets[at]
        bucket.sort()
        if self._deleted[at]:
            data = self._data
            bucket[:] = [key for key in dict.fromkeys(bucket) if key in data]
            self._deleted[at] = 0
        if len(bucket) > _MAX_SORTED_KEYS // 2:
            middle = len(bucket) // 2
            self._bounds.insert(at + 1, bucket[middle])
            self._buckets.insert(at + 1, _create_bucket(bucket[middle:]))
            self._sorted_lengths.insert(at + 1, len(bucket) - middle)
            self._deleted.insert(at + 1, 0)
            del bucket[middle:]
        elif not bucket and at:
            for column in (self._bounds, self._buckets, self._sorted_lengths, self._deleted):
                del column[at]  # the previous bucket now covers its range
            return
        self._sorted_lengths[at] = len(bucket)


def _create_bucket(keys: list[bytes]) -> list[bytes]:
    untrack(keys)
    return keys
