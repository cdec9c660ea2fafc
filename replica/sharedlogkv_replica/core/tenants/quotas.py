"""Quotas: ranges of keys with a limit of bytes, and the bytes that they use. See ADR 29.

A *listed* quota comes from the access file, and counts all keys of its range. A *default* quota comes from a role, and
leaves out the keys of the quotas within it. So a wide role does not count the tenants below it. But a role without
users takes no keys out of a quota with users, who would otherwise get its room too.

The bounds of all ranges cut the key space into *segments*, so one binary search finds the quotas of a key:

    quotas      |-------- t/ --------|        segment            ..t/    t/..t/a/    t/a/..t/a0    t/a0..t0    t0..
                    |-- t/a/ --|              if t/ is listed            t/          t/a/, t/      t/
                                              if it is default           t/          t/a/          t/

The map reports each change (`add`). A change of a quota touches only the segments of its range. Their keys are then
counted in slices (`Store`). Meanwhile the use of a new quota is too low, so it refuses no write that fits.

Leases count too (`quota_users.py` says for which quota). Each quota has a `LeaseReserve` beyond its limit.
"""

import hashlib
from bisect import bisect_left, bisect_right, insort
from collections import deque
from collections.abc import Container, Mapping
from typing import Final, TypeAlias, final

QuotaRange: TypeAlias = tuple[bytes, bytes | None]
"""The keys from the first bound (inclusive) to the second (exclusive). None means no upper bound."""

ALL_KEYS: Final[QuotaRange] = b"", None

LEASE_OVERHEAD_BYTES: Final = 600
"""Approximate memory that a lease takes, with its timer and its set of keys."""

RESERVE_LEASES: Final = 32


@final
class LeaseReserve:
    """The leases that each quota may have beyond its limit.

    The first half does not count as use, so a few leases take no room from keys. The second half lets a full tenant
    renew a key with a new lease, as Kubernetes does. If all quotas fit the store, their reserves share the rest of it.
    """

    def __init__(self, store_bytes: int) -> None:
        self.leases = RESERVE_LEASES
        self._spare_bytes = store_bytes
        self._quota_count = 0

    def change_promise(self, old_bytes: int, new_bytes: int) -> None:
        """Note a change of one quota's `promised_bytes`."""
        self._spare_bytes -= new_bytes - old_bytes
        self._quota_count += int(new_bytes > 0) - int(old_bytes > 0)
        share = self._spare_bytes // (LEASE_OVERHEAD_BYTES * max(1, self._quota_count))
        self.leases = share if 0 <= share < RESERVE_LEASES else RESERVE_LEASES


@final
class Quota:
    """The limit and the use of the keys from `start` to `end`.

    Attributes:
        id: names the range in the records of leases.
        is_unused: True for a default quota whose roles have no user. It counts its keys, but limits no writes.
        key_bytes: the sum of `entry_size` over the counted keys.
        lease_count: number of the leases that count for this quota.
        inner_lease_bytes: size of the leases of the quotas within this one, without their reserves.
        refusals: number of writes that this replica has refused because of this quota.
    """

    def __init__(self, start: bytes, end: bytes | None, reserve: LeaseReserve) -> None:
        self.start: Final = start
        self.end: Final = end
        self.id: Final = _build_id(start, end)
        self.is_default = self.is_unused = False
        self.max_bytes = self.key_bytes = self.lease_count = self.inner_lease_bytes = self.refusals = 0
        self.reserve: Final = reserve

    @property
    def promised_bytes(self) -> int:
        """The room that the store must keep for this quota."""
        return 0 if self.is_unused else self.max_bytes

    @property
    def used_bytes(self) -> int:
        """The size of the keys and leases that count."""
        return self.measure(self.lease_count, self.reserve.leases // 2)

    @property
    def used_ratio(self) -> float:
        """The use as a share of the limit. It can be above 1."""
        return self.used_bytes / self.max_bytes

    def measure(self, lease_count: int, free_leases: int) -> int:
        """Return the use in bytes with `lease_count` leases. The first `free_leases` take no room."""
        inner_bytes = 0 if self.is_default else self.inner_lease_bytes
        return self.key_bytes + inner_bytes + measure_leases(lease_count, free_leases)

    def contains(self, start: bytes, end: bytes | None) -> bool:
        """Return whether the quota's range has all keys of another range."""
        return self.start <= start and _rank(end) <= _rank(self.end)


@final
class Segment:
    """Neighbouring keys with the same quotas. The lists are replaced, and never changed.

    Attributes:
        covering: the quotas whose range has the keys, by their ends. An inner quota comes before the outer one.
        quotas: the covering quotas for which the keys count.
        counted: the quotas whose `key_bytes` include the keys. After the counting, these are `quotas`.
        is_queued: True while the segment waits for the counting.
    """

    def __init__(self, start: bytes, end: bytes | None) -> None:
        self.start: Final = start
        self.end = end
        self.covering: list[Quota] = []
        self.quotas = self.counted = self.covering
        self.is_queued = False


@final
class Quotas:
    """The quotas of one map, which may have `store_bytes`.

    Attributes:
        all: the quotas, in the order of their ranges.
        by_id: the same quotas.
        uncounted: the segments whose keys must be counted. They take turns.
    """

    def __init__(self, store_bytes: int) -> None:
        self.all: Final[list[Quota]] = []
        self.by_id: Final[dict[str, Quota]] = {}
        self.uncounted: Final[deque[Segment]] = deque()
        self._bounds = [b""]  # the start of each segment
        self._segments = [Segment(b"", None)]
        self._reserve = LeaseReserve(store_bytes)
        self._lease_counts: dict[str, int] = {}  # by id, also of the ranges that have no quota at present

    # --- reading ---

    def segment_of(self, key: bytes) -> Segment:
        """Return the segment that has `key`."""
        return self._segments[bisect_right(self._bounds, key) - 1]

    def within(self, start: bytes, end: bytes | None) -> list[Quota]:
        """Return the quotas whose range lies within this one."""
        first = bisect_left(self.all, start, key=_start_of)
        last = len(self.all) if end is None else bisect_left(self.all, end, key=_start_of)
        return [quota for quota in self.all[first:last] if _rank(quota.end) <= _rank(end)]

    def around(self, quota: Quota) -> list[Quota]:
        """Return the other quotas whose range contains this quota's."""
        covering = self.segment_of(quota.start).covering
        return [each for each in covering if each is not quota and each.contains(quota.start, quota.end)]

    def leaves_out_keys(self, quota: Quota) -> bool:
        """Return whether `quota` leaves out the keys of a quota within it."""
        return any(quota not in self._segments[at].quotas for at in self._find_indexes(quota))

    def is_counting(self, quota: Quota) -> bool:
        """Return whether keys in the range of `quota` wait for the counting."""
        return bool(self.uncounted) and any(self._segments[at].is_queued for at in self._find_indexes(quota))

    def _find_indexes(self, quota: Quota) -> range:
        last = len(self._bounds) if quota.end is None else bisect_left(self._bounds, quota.end)
        return range(bisect_left(self._bounds, quota.start), last)

    # --- the use ---

    def add(self, key: bytes, growth_bytes: int) -> None:
        """Note that a key of the map has grown, or shrunk."""
        for quota in self.segment_of(key).counted:
            quota.key_bytes += growth_bytes

    def add_leases(self, quota_id: str, growth: int) -> None:
        """Note that a range has got leases, or lost some."""
        count = self._lease_counts.pop(quota_id, 0) + growth
        if count:
            self._lease_counts[quota_id] = count
        if quota_id in self.by_id:
            self._set_lease_count(self.by_id[quota_id], count)

    def _set_lease_count(self, quota: Quota, count: int) -> None:
        if growth_bytes := measure_leases(count) - measure_leases(quota.lease_count):
            for outer in self.around(quota):
                outer.inner_lease_bytes += growth_bytes
        quota.lease_count = count

    def note_counted(self, size_bytes: int, next_key: bytes | None) -> None:
        """Note the size of the keys of the first segment of `uncounted`: of all, or of those below `next_key`."""
        segment = self.uncounted.popleft()
        if next_key is not None:
            self._split(next_key)
        for quota in segment.counted:
            quota.key_bytes -= size_bytes
        for quota in segment.quotas:
            quota.key_bytes += size_bytes
        segment.counted, segment.is_queued = segment.quotas, False
        self._join(segment.end)
        self._join(segment.start)

    def note_empty_map(self) -> None:
        """Note that the map has no keys, so that nothing needs to be counted."""
        while self.uncounted:
            self.note_counted(0, None)

    def clear(self) -> None:
        """Forget all keys and leases, and keep the limits."""
        self.note_empty_map()
        self._lease_counts.clear()
        for quota in self.all:
            quota.key_bytes = quota.lease_count = quota.inner_lease_bytes = 0

    # --- the limits ---

    def set_limits(
        self, limits: Mapping[QuotaRange, int], defaults: Container[QuotaRange] = (), unused: Container[QuotaRange] = ()
    ) -> None:
        """Set the limits of some ranges, which are not empty. 0 removes a quota. `Quota` explains the kinds."""
        changed: list[Quota] = []
        for keys, max_bytes in limits.items():
            quota = self.by_id.get(_build_id(keys[0], keys[1])) or Quota(keys[0], keys[1], self._reserve)
            if max_bytes and not quota.max_bytes:
                self._insert(quota)
                changed.append(quota)
            elif quota.max_bytes and not max_bytes:
                self._remove(quota)
                changed.append(quota)
            elif max_bytes and (quota.is_default != (keys in defaults) or quota.is_unused != (keys in unused)):
                changed.append(quota)
            old_bytes = quota.promised_bytes
            quota.max_bytes, quota.is_default, quota.is_unused = max_bytes, keys in defaults, keys in unused
            self._reserve.change_promise(old_bytes, quota.promised_bytes)
        for index in sorted({at for quota in changed for at in self._find_indexes(quota)}):
            self._assign(self._segments[index])
        for quota in changed:
            self._join(quota.end)
            self._join(quota.start)

    def _insert(self, quota: Quota) -> None:
        inner = self.within(quota.start, quota.end)
        quota.inner_lease_bytes = sum([measure_leases(each.lease_count) for each in inner])
        insort(self.all, quota, key=_order_of)
        self.by_id[quota.id] = quota
        self._split(quota.start)
        if quota.end is not None:
            self._split(quota.end)
        for at in self._find_indexes(quota):
            self._segments[at].covering = [*self._segments[at].covering, quota]
        self._set_lease_count(quota, self._lease_counts.get(quota.id, 0))

    def _remove(self, quota: Quota) -> None:
        """Remove a quota from all but its segments."""
        self._set_lease_count(quota, 0)
        del self.all[bisect_left(self.all, _order_of(quota), key=_order_of)]
        del self.by_id[quota.id]

    def _assign(self, segment: Segment) -> None:
        """Decide for which quotas the keys of a segment count."""
        covering = sorted([quota for quota in segment.covering if quota.max_bytes], key=_start_of, reverse=True)
        segment.covering = sorted(covering, key=_end_rank_of)
        quotas: list[Quota] = []
        # No earlier quota ends later. So a quota has none of them within it if it starts above all their starts.
        highest = highest_used = b""
        for quota in segment.covering:
            start = _rank(quota.start)
            if not quota.is_default or start > (highest if quota.is_unused else highest_used):
                quotas.append(quota)
            highest = max(highest, start)
            if not quota.is_unused:
                highest_used = max(highest_used, start)
        segment.quotas, segment.counted = quotas, [quota for quota in segment.counted if quota.max_bytes]
        if segment.counted != quotas and not segment.is_queued:
            self._queue(segment)

    def _queue(self, segment: Segment) -> None:
        segment.is_queued = True
        self.uncounted.append(segment)

    def _split(self, bound: bytes) -> None:
        """Let a segment start at `bound`."""
        at = bisect_right(self._bounds, bound)
        lower = self._segments[at - 1]
        if lower.start != bound:
            upper = Segment(bound, lower.end)
            upper.covering, upper.quotas, upper.counted = lower.covering, lower.quotas, lower.counted
            lower.end = bound
            self._bounds.insert(at, bound)
            self._segments.insert(at, upper)
            if lower.is_queued:
                self._queue(upper)

    def _join(self, bound: bytes | None) -> None:
        """Join the segment that has `bound` with the one before it, if nothing tells them apart."""
        at = 0 if bound is None else bisect_right(self._bounds, bound) - 1
        lower, upper = self._segments[at - 1], self._segments[at]
        if at and lower.covering == upper.covering and not (lower.is_queued or upper.is_queued):
            lower.end = upper.end
            del self._bounds[at]
            del self._segments[at]


def measure_leases(count: int, free_leases: int = RESERVE_LEASES) -> int:
    """Return the size in bytes of `count` leases. The first `free_leases` take no room."""
    return LEASE_OVERHEAD_BYTES * max(0, count - free_leases)


def _build_id(start: bytes, end: bytes | None) -> str:
    """Return the id of a range. The log has such ids, so this function must not change."""
    return hashlib.sha256(b"%d " % len(start) + start + (end or b"")).hexdigest()[:16]


def _rank(end: bytes | None) -> bytes:
    """Return a value that sorts as the end of a range does."""
    return b"1" if end is None else b"0" + end


def _start_of(quota: Quota) -> bytes:
    return quota.start


def _end_rank_of(quota: Quota) -> bytes:
    return _rank(quota.end)


def _order_of(quota: Quota) -> tuple[bytes, bytes]:
    return quota.start, _rank(quota.end)
