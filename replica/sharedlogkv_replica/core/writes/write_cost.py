"""Estimates what a transaction adds to the history, from the map of the replica that has received it.

Each change counts its key, its new value, the value that it replaces or deletes, and `EVENT_BYTES`. A large value
enters the history only when it is replaced. It also counts when it is written, because the map may not have it yet
when the next write replaces it.

A new lease counts its memory. It is not in the history, but it takes a batch, for which the other callers wait.
"""

import itertools
from collections.abc import Iterable
from typing import Final, final

from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.core.storage.store import Store, prefix_end
from sharedlogkv_replica.core.tenants.quotas import LEASE_OVERHEAD_BYTES
from sharedlogkv_replica.core.writes.branch_rules import DELETION_WORK_BYTES, deletion_work_bytes
from sharedlogkv_replica.core.writes.branches import ONE_KEY, Branch, DeleteRange, Update
from sharedlogkv_replica.core.writes.transactions import Delete, GrantLease, Put, RevokeLease, Transaction

EVENT_BYTES: Final = 100
"""Memory of an event in the history beside its key and values, with the revisions of both values."""

SAMPLE_KEYS: Final = 1000
"""The ranges of a transaction are measured by this many keys. Further keys count as much as the measured ones."""


@final
class WriteCost:
    """The cost of one transaction.

    Args:
        store: the map.
        transaction: the transaction.
        batch_bytes: size of a batch of the log. No deletion has more keys than fit it.

    Attributes:
        size_bytes: the cost of the branch that costs more.
        adds_data: False if no branch writes a value or grants a lease.
    """

    def __init__(self, store: Store, transaction: Transaction, *, batch_bytes: int) -> None:
        self.adds_data = False
        self._store = store
        self._batch_bytes = batch_bytes
        self._sample_keys = SAMPLE_KEYS
        self.size_bytes = max(self._sum(transaction.then), self._sum(transaction.otherwise))

    def _sum(self, operations: Iterable[object]) -> int:
        size_bytes = 0
        for each in operations:
            if isinstance(each, (Put, Update)):
                self.adds_data = True
                size_bytes += self._measure_key(each.key) + len(each.value)
                if isinstance(each, Update) and each.keeps_value:
                    size_bytes += self._measure_key(each.key)
            elif isinstance(each, GrantLease):
                self.adds_data = True
                size_bytes += LEASE_OVERHEAD_BYTES
            elif isinstance(each, Delete):
                size_bytes += self._measure_range(each.key, prefix_end(each.key) if each.is_prefix else ONE_KEY)
            elif isinstance(each, DeleteRange):
                size_bytes += self._measure_range(each.key, each.end, is_part=each.is_continued)
            elif isinstance(each, RevokeLease):
                size_bytes += sum([self._measure_key(key) for key in self._store.leases.keys.get(each.lease) or []])
            elif isinstance(each, Branch):
                size_bytes += max(self._sum(each.then), self._sum(each.otherwise))
        return size_bytes

    def _measure_key(self, key: bytes) -> int:
        found = self._store.get(key)
        return EVENT_BYTES + len(key) + (0 if found is None else len(found[1]))

    def _measure_range(self, start: bytes, end: bytes | None, *, is_part: bool = False) -> int:
        if end == ONE_KEY:
            return self._measure_key(start)
        sample = list(itertools.islice(self._store.scan(start, end), max(1, self._sample_keys)))
        if not sample:
            return 0
        self._sample_keys -= len(sample)
        count = min(self._store.count(start, end), self._batch_bytes // record_bound_bytes(sample[0][0], None))
        if is_part:
            work_bytes = sum([deletion_work_bytes(len(found[1])) for _, found in sample])
            count = min(count, max(1, DELETION_WORK_BYTES * len(sample) // work_bytes))
        return count * sum([EVENT_BYTES + len(key) + len(found[1]) for key, found in sample]) // len(sample)
