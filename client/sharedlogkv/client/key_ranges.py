"""Ranges of keys, and the choice of ranges that one stream can serve together. No IO."""

import os
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Self


@dataclass(frozen=True, slots=True)
class KeyRange:
    """The keys from `start` on, and below `end`. None means that there is no upper bound."""

    start: bytes
    end: bytes | None

    @classmethod
    def select(cls, prefix: bytes, start: bytes | None = None, end: bytes | None = None) -> Self:
        """Return the keys that satisfy all arguments, as the HTTP API does."""
        stem = prefix.rstrip(b"\xff")
        prefix_end = stem[:-1] + bytes([stem[-1] + 1]) if stem else None
        ends = [each for each in (end, prefix_end) if each is not None]
        return cls(max(prefix, start or b""), min(ends, default=None))

    def __contains__(self, key: bytes) -> bool:
        return self.start <= key and (self.end is None or key < self.end)

    def covers(self, other: "KeyRange") -> bool:
        """Return True if both bounds of `other` are within this range."""
        return self.start <= other.start and (self.end is None or (other.end is not None and other.end <= self.end))


def span(ranges: Iterable[KeyRange]) -> KeyRange:
    """Return the smallest range that covers all `ranges`."""
    starts, ends = zip(*((each.start, each.end) for each in ranges), strict=True)
    return KeyRange(min(starts), None if None in ends else max(ends))


def measure_closeness(left: KeyRange, right: KeyRange) -> float:
    """Return a number that is higher if fewer keys are likely to lie between two ranges. `left` begins first."""
    if left.end is None or right.start <= left.end:
        return float("inf")
    return len(os.path.commonprefix([left.start, right.start]))  # noqa: RUF071 -- these are keys, not paths


def group_ranges(ranges: Sequence[KeyRange], *, goal: int, unreadable: Collection[KeyRange]) -> list[range]:
    """Return groups of neighbours, as indexes. The closest ones are joined until only `goal` groups remain.

    Args:
        ranges: the ranges, ordered by their start.
        goal: the number of groups. There are more if `unreadable` demands it.
        unreadable: ranges that no group may cover, because the caller may not read all of their keys.
    """
    closeness = [measure_closeness(span(ranges[:index]), ranges[index]) for index in range(1, len(ranges))]
    firsts = list(range(len(ranges) + 1))  # the first index of each group, and the end
    for index in sorted(range(1, len(ranges)), key=lambda index: -closeness[index - 1]):
        if len(firsts) - 1 <= goal:
            break
        place = firsts.index(index)
        joined = span(ranges[firsts[place - 1] : firsts[place + 1]])
        if not any(map(joined.covers, unreadable)):
            del firsts[place]
    return list(map(range, firsts, firsts[1:]))
