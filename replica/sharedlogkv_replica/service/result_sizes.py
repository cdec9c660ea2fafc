"""Estimates the size of a transaction's result from this replica's map, before the leader sends the result."""

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.storage.store import KEY_OVERHEAD_BYTES, NO_LIMIT, Store, prefix_end
from sharedlogkv_replica.core.writes.batch_planner import READ_LIMIT_BYTES
from sharedlogkv_replica.core.writes.branch_rules import BRANCH_READ_LIMIT_BYTES
from sharedlogkv_replica.core.writes.branches import ONE_KEY, Branch, DeleteRange, Range, Update
from sharedlogkv_replica.core.writes.transactions import DescribeLease, Get, Transaction


def estimate_result_bytes(store: Store, transaction: Transaction) -> int:
    """Return the size that the result may have. If it has a large range, this is the limit of all results."""
    size_bytes = 0
    for operation in transaction.then + transaction.otherwise:
        if isinstance(operation, Branch):
            return min(_add_branch(store, operation, 0), BRANCH_READ_LIMIT_BYTES)
        if isinstance(operation, DescribeLease):
            size_bytes += store.leases.deletion_bytes.get(operation.lease) or 0
        elif isinstance(operation, Get) and operation.is_prefix:
            size_bytes = _add_range(store, operation.key, prefix_end(operation.key), 0, size_bytes)
        elif isinstance(operation, Get) and not operation.keys_only:
            size_bytes = _add_range(store, operation.key, ONE_KEY, 0, size_bytes)
    return min(size_bytes, READ_LIMIT_BYTES)


def _add_branch(store: Store, branch: Branch, size_bytes: int) -> int:
    for step in branch.then + branch.otherwise:
        if isinstance(step, Branch):
            size_bytes = _add_branch(store, step, size_bytes)
        elif isinstance(step, Range) and not step.count_only:
            size_bytes = _add_range(store, step.key, step.end, step.limit, size_bytes)
        elif isinstance(step, DeleteRange) and step.returns_previous:
            size_bytes = _add_range(store, step.key, step.end, 0, size_bytes)
        elif isinstance(step, Update) and step.returns_previous:
            size_bytes = _add_range(store, step.key, ONE_KEY, 0, size_bytes)
    return size_bytes


def _add_range(store: Store, start: bytes, end: bytes | None, limit: int, size_bytes: int) -> int:
    """Return `size_bytes` plus the size of the first `limit` keys of a range, or of all keys if `limit` is 0."""
    if end == ONE_KEY:
        found = store.get(start)
        return size_bytes if found is None else size_bytes + len(found[1])
    if size_bytes >= LARGE_BYTES:
        return NO_LIMIT
    for count, (key, (_, value)) in enumerate(store.scan(start, end), start=1):
        size_bytes += KEY_OVERHEAD_BYTES + len(key) + len(value)
        if count == limit:
            break
        if size_bytes >= LARGE_BYTES:  # the rest of the scan would be long work itself
            return NO_LIMIT
    return size_bytes
