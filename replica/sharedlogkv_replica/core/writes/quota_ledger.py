"""Decides whether the transactions of one batch fit the quotas (`core/tenants/quotas.py`).

Only the net effect of a transaction counts. It fails if it makes the keys of a range larger, and leaves them above
their quota. So a deletion always passes, and so does a write that keeps the size, even in a range above its quota.

A lease has no range, but takes memory even without keys. So if a user may write only keys with a quota, its leases
have a limit of their own: they may take as many bytes as these quotas allow for keys.
"""

from typing import Final, final

from sharedlogkv_replica.core.storage.store import LEASE_OVERHEAD_BYTES, Store, prefix_end
from sharedlogkv_replica.core.tenants.quotas import Quota
from sharedlogkv_replica.errors import QuotaExceeded, printable

MIN_USER_LEASES: Final = 32
"""A user may have this many leases, however low its quotas are."""


@final
class QuotaLedger:
    """The growth of each quota's use, and of each user's leases, by the changes of a draft."""

    def __init__(self, store: Store) -> None:
        self._quotas = store.quotas
        self._leases = store.leases
        self._bytes: dict[Quota, int] = {}
        self._lease_counts: dict[str, int] = {}
        # The same at `begin`, for those that have changed since:
        self._bytes_at_begin: dict[Quota, int] = {}
        self._lease_counts_at_begin: dict[str, int] = {}

    def begin(self) -> None:
        """Begin a transaction."""
        self._bytes_at_begin.clear()
        self._lease_counts_at_begin.clear()

    def add_bytes(self, key: bytes, growth_bytes: int) -> None:
        """Note that a key has grown, or shrunk."""
        for quota in self._quotas.of_key(key):
            before = self._bytes.get(quota, 0)
            self._bytes_at_begin.setdefault(quota, before)
            self._bytes[quota] = before + growth_bytes

    def add_leases(self, user: str, growth: int) -> None:
        """Note that a user has got leases, or lost some."""
        before = self._lease_counts.get(user, 0)
        self._lease_counts_at_begin.setdefault(user, before)
        self._lease_counts[user] = before + growth

    def check(self) -> None:
        """Raise `QuotaExceeded` unless the changes since `begin` fit."""
        for quota, before in self._bytes_at_begin.items():
            used_bytes, growth_bytes = quota.used_bytes + before, self._bytes[quota] - before
            if growth_bytes > 0 and used_bytes + growth_bytes > quota.max_bytes:
                quota.refusals += 1
                at_least = "" if quota.uncounted_from is None else "at least "
                raise QuotaExceeded(
                    f"{describe_range(quota.start, quota.end)} uses {at_least}{used_bytes} bytes, and the write would "
                    f"add {growth_bytes}; its quota is {quota.max_bytes}; delete keys, or have the quota raised",
                    (quota.start, quota.end),
                )
        for user, before in self._lease_counts_at_begin.items():
            if self._lease_counts[user] > before:
                self._check_leases(user)

    def _check_leases(self, user: str) -> None:
        user_bytes = self._quotas.user_bytes(user)
        limit = max(MIN_USER_LEASES, user_bytes // LEASE_OVERHEAD_BYTES)
        if user_bytes and self._leases.count_by_user.get(user, 0) + self._lease_counts[user] > limit:
            raise QuotaExceeded(
                f"the quotas of the user {user!r} allow {limit} leases; revoke leases, let keys share one, or have a "
                "quota raised"
            )


def describe_range(start: bytes, end: bytes | None) -> str:
    """Return the name of a range for a message."""
    if end == prefix_end(start):
        return f"the prefix '{printable(start)}'"
    return f"the range from '{printable(start)}' " + ("on" if end is None else f"to '{printable(end)}'")
