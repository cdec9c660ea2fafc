"""Quotas: ranges of keys with a limit of bytes, and the bytes that they use. See ADR 29.

Ranges may overlap, and a key counts for each range that has it. The bounds of all ranges cut the key space into
*segments*, so one binary search finds the quotas of a key:

    quotas      |-------- t/ --------|        segment     ..t/    t/..t/a/    t/a/..t/a0    t/a0..t0    t0..
                    |-- t/a/ --|              its quotas          t/          t/, t/a/      t/

The map reports each change (`add`). The keys that a new quota finds in the map are counted in slices (`Store`).
Meanwhile its use is too low, so it refuses no write that fits.
"""

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Final, TypeAlias, final

_Range: TypeAlias = tuple[bytes, bytes | None]
"""The keys from the first bound (inclusive) to the second (exclusive). None means no upper bound."""


@final
class Quota:
    """The limit and the use of the keys from `start` to `end`.

    Attributes:
        used_bytes: the sum of `entry_size` over the counted keys.
        uncounted_from: the keys from here on are not counted yet; None once all are.
        refusals: number of writes that this replica has refused because of this quota.
    """

    __slots__ = ("end", "max_bytes", "refusals", "start", "uncounted_from", "used_bytes")

    def __init__(self, start: bytes, end: bytes | None) -> None:
        self.start: Final = start
        self.end: Final = end
        self.max_bytes = self.used_bytes = self.refusals = 0
        self.uncounted_from: bytes | None = start

    @property
    def used_ratio(self) -> float:
        """The use as a share of the limit. It can be above 1."""
        return self.used_bytes / self.max_bytes


@final
class Quotas:
    """The quotas of one map.

    Attributes:
        all: the quotas, in the order of their ranges.
        uncounted: the quotas with keys that are not counted yet. They take turns.
    """

    def __init__(self) -> None:
        self.all: list[Quota] = []
        self.uncounted: deque[Quota] = deque()
        self._bounds = [b""]  # the lowest key of each segment
        self._segments: list[list[Quota]] = [[]]
        self._find_writable: Callable[[str], Sequence[_Range]] = lambda _: ()
        self._user_bytes: dict[str, int] = {}  # results of `user_bytes`

    def set_limits(self, limits: Mapping[_Range, int]) -> None:
        """Replace all quotas. A range that had one before keeps its use. No range is empty, and no limit is 0."""
        previous = {(quota.start, quota.end): quota for quota in self.all}
        self.all = []
        for keys in sorted(limits, key=lambda keys: (keys[0], keys[1] is None, keys[1])):
            quota = previous.get(keys) or Quota(keys[0], keys[1])
            quota.max_bytes = limits[keys]
            self.all.append(quota)
        self.uncounted = deque([quota for quota in self.all if quota.uncounted_from is not None])
        self._bounds = sorted({b"", *[bound for keys in limits for bound in keys if bound is not None]})
        self._segments = [[] for _ in self._bounds]
        for quota in self.all:
            for segment in self._find_segments(quota.start, quota.end):
                segment.append(quota)
        self._user_bytes = {}

    def set_writers(self, find_writable: Callable[[str], Sequence[_Range]]) -> None:
        """Set the function that returns the ranges that a user may write. Call this again when its results change."""
        self._find_writable, self._user_bytes = find_writable, {}

    def of_key(self, key: bytes) -> list[Quota]:
        """Return the quotas whose range has `key`."""
        return self._segments[bisect_right(self._bounds, key) - 1]

    def within(self, start: bytes, end: bytes | None) -> list[Quota]:
        """Return the quotas whose range lies within this one."""
        found = {quota: None for segment in self._find_segments(start, end) for quota in segment}
        return [
            quota
            for quota in found
            if quota.start >= start and (end is None or (quota.end is not None and quota.end <= end))
        ]

    def user_bytes(self, user: str) -> int:
        """Return the sum of the lowest quotas of the keys that a user may write; 0 if one of them has none."""
        if not self.all:
            return 0
        if user not in self._user_bytes:
            segments = [each for start, end in self._find_writable(user) for each in self._find_segments(start, end)]
            lowest = {min(segment, key=_max_bytes_of) for segment in segments if segment}
            self._user_bytes[user] = sum([quota.max_bytes for quota in lowest]) if all(segments) else 0
        return self._user_bytes[user]

    def add(self, key: bytes, growth_bytes: int) -> None:
        """Note that a key of the map has grown, or shrunk."""
        for quota in self.of_key(key):
            if quota.uncounted_from is None or key < quota.uncounted_from:
                quota.used_bytes += growth_bytes

    def note_empty_map(self) -> None:
        """Note that the map has no keys, so that nothing is used, and nothing needs to be counted."""
        self.uncounted.clear()
        for quota in self.all:
            quota.used_bytes, quota.uncounted_from = 0, None

    def _find_segments(self, start: bytes, end: bytes | None) -> list[list[Quota]]:
        """Return the segments that have keys of a range."""
        last = len(self._bounds) if end is None else bisect_left(self._bounds, end)
        return self._segments[bisect_right(self._bounds, start) - 1 : last]


def _max_bytes_of(quota: Quota) -> int:
    return quota.max_bytes
