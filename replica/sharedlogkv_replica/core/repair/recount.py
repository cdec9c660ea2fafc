"""Computes the sums of a digest again from the stored data, in slices between which the store may change.

A running sum sees each entry only when it is written and when it is replaced. So it misses a bit that flips in
between, and a recount finds it. `RunningSum` explains how a recount keeps up with the changes.

The keys are read as a list reads them, and each one is also looked up as a client would. So the recount also notices
damage to the blocks, tags and bounds that hides a key. No sum covers the time and the user of a key.
"""

from collections.abc import Iterator
from typing import Final, TypeAlias, final

from sharedlogkv_replica.core.lease.lease_records import hash_lease, lease_key, parse_lease_key
from sharedlogkv_replica.core.revisions import lease_of
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK, RunningSum, hash_entry
from sharedlogkv_replica.core.storage.own_records import hash_own_record
from sharedlogkv_replica.core.storage.store import Store

SLICE_ENTRIES: Final = 500
_BYTES_PER_ENTRY: Final = 8192  # hashing this much of a value takes about as long as a small entry

PART_NAMES: Final = ("keys", "leases", "accounts and control records")
"""The fields of `Sums`, as words for people."""

_Hashed: TypeAlias = tuple[bytes, int, int]
"""Key, hash and size in bytes of an entry."""


@final
class Recount:
    """One pass over a store. If the store is cleared meanwhile, the pass continues with its new content.

    Attributes:
        damaged_part: the name of the part in which the pass has found damage; empty if there is none.
    """

    def __init__(self, store: Store, *, slice_entries: int = SLICE_ENTRIES) -> None:
        self._store = store
        self._slice_entries = slice_entries
        self._room = 0  # entries that the current slice may still read
        self._part = 0
        self.damaged_part = ""

    def next_slice(self) -> bool:
        """Recount some entries, and return whether to call again. The store must not be in a load."""
        store = self._store
        sums = (store.key_sum, store.leases.sum, store.own_records.sum)
        self._room = self._slice_entries
        while self._part < len(sums):
            running = sums[self._part]
            try:
                if not self._add_entries(running):
                    return True
                is_intact = running.recounted == running.total
            except (AssertionError, LookupError, SystemError, ValueError):
                # Damage can make any size or number point anywhere. See setup.py for the `SystemError`.
                is_intact = False
            running.end_recount()
            if not is_intact:
                self.damaged_part = PART_NAMES[self._part]
                return False
            self._part += 1
        return False

    def _add_entries(self, running: RunningSum) -> bool:
        """Add the next entries of the current part to its recount. Return True once it has them all."""
        hash_part = (_hash_keys, _hash_leases, _hash_own_records)[self._part]
        for key, hashed, size_bytes in hash_part(self._store, running.cursor):
            if self._room <= 0:
                return False
            if key < running.cursor:
                raise LookupError("the keys do not ascend")
            running.cursor = key + b"\x00"
            running.recounted = (running.recounted + hashed) & HASH_MASK
            self._room -= 1 + size_bytes // _BYTES_PER_ENTRY
        return True


def _hash_keys(store: Store, start: bytes) -> Iterator[_Hashed]:
    for key, found in store.sorted_map.scan_with_origins(start, None):
        lease_id = lease_of(found[0])
        if store.get_with_origin(key) != found or (lease_id and not store.leases.has_key(lease_id, key)):
            raise LookupError("a lookup or a lease misses a key")
        yield key, hash_entry(key, found[0], found[1]), len(found[1])
    if store.count(b"", None) != len(store):
        raise LookupError("the counts of the keys disagree")


def _hash_leases(store: Store, start: bytes) -> Iterator[_Hashed]:
    for lease_id, lease in store.leases.scan(parse_lease_key(start[:-1])):
        key = lease_key(lease_id)
        yield key, hash_lease(key, lease), 0


def _hash_own_records(store: Store, start: bytes) -> Iterator[_Hashed]:
    records = store.own_records.newest
    for key in sorted([key for key in records if key >= start]):
        yield key, hash_own_record(key, records[key]), len(records[key][2] or b"")
