"""The sizes that a caller may know. A size tells about keys, so it needs the right to read or monitor them all."""

from sharedlogkv_replica.core.access.authorization import Action, Caller, allowed_ranges, is_allowed
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.quota_ledger import describe_range
from sharedlogkv_replica.errors import QuotaExceeded, StoreFull


def measure_for(caller: Caller, store: Store) -> tuple[int, int]:
    """Return a size and its limit in bytes: of the store, or else of the caller's fullest quota, or else zeros."""
    if _may_measure(caller, b"", None):
        return store.size_bytes, store.max_bytes
    readable = allowed_ranges(caller, Action.READ, b"", None)
    quotas = [quota for start, end in readable for quota in store.quotas.within(start, end)]
    listed = {quota for quota in quotas if not quota.is_default}  # they win over the default quotas within them
    quotas = [quota for quota in quotas if quota in listed or listed.isdisjoint(store.quotas.around(quota))]
    fullest = max(quotas, key=lambda quota: quota.used_ratio, default=None)
    return (0, 0) if fullest is None else (fullest.used_bytes, fullest.max_bytes)


def hide_sizes(caller: Caller, error: StoreFull) -> StoreFull:
    """Return `error`, or the same error without numbers if they include keys that the caller may not know."""
    if not isinstance(error, QuotaExceeded):
        return error if _may_measure(caller, b"", None) else StoreFull("delete keys, or raise maxBytes")
    start, end = error.keys
    if start == end or _may_measure(caller, start, end):
        return error
    return QuotaExceeded(
        f"the quota of {describe_range(start, end)} has no room; delete keys or leases, or have it raised"
    )


def _may_measure(caller: Caller, start: bytes, end: bytes | None) -> bool:
    return is_allowed(caller, Action.READ, start, end) or is_allowed(caller, Action.MONITOR, b"", None)
