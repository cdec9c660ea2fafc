"""Decides whether the transactions of one batch fit the quotas (`core/tenants/quotas.py`).

Only the net effect of a transaction counts. It fails if it makes the keys of a range larger, and leaves them above
their quota. So a deletion always passes, and so does a write that keeps the size, even in a range above its quota.

`core/tenants/quota_users.py` says which default quotas bind a user, and which quota pays for a lease.
"""

from typing import final

from sharedlogkv_replica.core.lease.lease_records import Lease
from sharedlogkv_replica.core.storage.store import Store, prefix_end
from sharedlogkv_replica.core.tenants.quotas import LEASE_OVERHEAD_BYTES, Quota, Segment, measure_leases
from sharedlogkv_replica.errors import QuotaExceeded, printable


@final
class QuotaLedger:
    """The growth of each quota's bytes and leases by the changes of a draft."""

    def __init__(self, store: Store) -> None:
        self._quotas = store.quotas
        self._users = store.quota_users
        self._bytes: dict[Quota, int] = {}
        self._lease_counts: dict[Quota, int] = {}
        self._ended_leases: dict[str, int] = {}  # net number of the leases that name no quota, by user
        # The growth at `begin`, for the quotas that have changed since:
        self._bytes_at_begin: dict[Quota, int] = {}
        self._lease_counts_at_begin: dict[Quota, int] = {}
        self._segment_bytes: dict[Segment, int] = {}  # growth since `begin`

    def begin(self) -> None:
        """Begin a transaction."""
        self._bytes_at_begin.clear()
        self._lease_counts_at_begin.clear()
        self._segment_bytes.clear()

    def add_bytes(self, key: bytes, growth_bytes: int) -> None:
        """Note that a key has grown, or shrunk."""
        segment = self._quotas.segment_of(key)
        self._segment_bytes[segment] = self._segment_bytes.get(segment, 0) + growth_bytes
        for quota in segment.quotas:
            self._grow(quota, growth_bytes)

    def choose_payer(self, user: str, key: bytes | None) -> str:
        """Return the result of `QuotaUsers.choose_payer` after the leases of the draft."""
        return self._users.choose_payer(user, key, self._lease_counts)

    def add_leases(self, lease: Lease, growth: int) -> None:
        """Note that a lease has begun (1), or ended (-1)."""
        quota = self._quotas.by_id.get(lease.quota or self._track_placed(lease.user, growth))
        if quota is None:
            return
        before = self._lease_counts.get(quota, 0)
        self._lease_counts_at_begin.setdefault(quota, before)
        self._lease_counts[quota] = before + growth
        count = quota.lease_count + before
        for outer in self._quotas.around(quota):
            if not outer.is_default:
                self._grow(outer, measure_leases(count + growth) - measure_leases(count))

    def _track_placed(self, user: str, growth: int) -> str:
        """Count a lease that names no quota, and return the id of its quota. A beginning undoes the last end."""
        before = self._ended_leases.get(user, 0)
        self._ended_leases[user] = before - growth
        return self._users.find_placed(user, before if growth < 0 else before - 1)

    def _grow(self, quota: Quota, growth_bytes: int) -> None:
        before = self._bytes.get(quota, 0)
        self._bytes_at_begin.setdefault(quota, before)
        self._bytes[quota] = before + growth_bytes

    def check(self, user: str) -> None:
        """Raise `QuotaExceeded` unless the changes of `user` since `begin` fit."""
        for quota, before in self._bytes_at_begin.items():
            if not quota.is_default and self._bytes[quota] > before and self._is_exceeded(quota):
                raise self._refuse(quota, self._bytes[quota] - before)
        # By segment, or keys could enter through one of two overlapping quotas, and move on into the full one.
        for segment, growth_bytes in self._segment_bytes.items():
            if growth_bytes > 0 and any(each.is_default and self._is_exceeded(each) for each in segment.quotas):
                quotas = self._users.find_open(user, segment)
                if quotas and all(each.is_default and self._is_exceeded(each) for each in quotas):
                    raise self._refuse(quotas[0], growth_bytes)
        for quota, before in self._lease_counts_at_begin.items():
            added, reserve = self._lease_counts[quota], quota.reserve.leases
            needs_room = added > before and quota.lease_count + added > reserve
            if needs_room and self._measure(quota, reserve) > quota.max_bytes:
                raise self._refuse(quota, LEASE_OVERHEAD_BYTES * (added - before))

    def _measure(self, quota: Quota, free_leases: int) -> int:
        lease_count = quota.lease_count + self._lease_counts.get(quota, 0)
        return quota.measure(lease_count, free_leases) + self._bytes.get(quota, 0)

    def _is_exceeded(self, quota: Quota) -> bool:
        return self._measure(quota, quota.reserve.leases // 2) > quota.max_bytes

    def _refuse(self, quota: Quota, growth_bytes: int) -> QuotaExceeded:
        quota.refusals += 1
        used_bytes = self._measure(quota, quota.reserve.leases // 2) - growth_bytes
        at_least = "at least " if self._quotas.is_counting(quota) else ""
        leases = ", revoke leases" if quota.used_bytes > quota.key_bytes else ""
        return QuotaExceeded(
            f"{describe_range(quota.start, quota.end)} uses {at_least}{used_bytes} bytes, and the write would add "
            f"{growth_bytes}; its quota is {quota.max_bytes}; delete keys{leases}, or have the quota raised",
            (quota.start, quota.end),
        )


def describe_range(start: bytes, end: bytes | None) -> str:
    """Return the name of a range for a message."""
    if end == prefix_end(start):
        return f"the prefix '{printable(start)}'"
    return f"the range from '{printable(start)}' " + ("on" if end is None else f"to '{printable(end)}'")
