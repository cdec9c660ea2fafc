"""A draft is the map as it will be after the batch that is being planned, and the records of this batch.

The draft only stores the differences. The map itself changes when the batch is in the log.
"""

import heapq
from bisect import insort
from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.access.authorization import KeyRanges
from sharedlogkv_replica.core.control_records import Compaction, encode_control_record
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import Entry, LeaseId, Revision, entry_bound_bytes
from sharedlogkv_replica.core.revisions import FOREIGN_REV, REV_LIMIT_BYTES, lease_of, record_bound_bytes
from sharedlogkv_replica.core.storage.store import Store, Versioned, entry_size, prefix_end
from sharedlogkv_replica.core.tenants.quotas import LEASE_OVERHEAD_BYTES
from sharedlogkv_replica.core.writes.branch_rules import deletion_work_bytes
from sharedlogkv_replica.core.writes.quota_ledger import QuotaLedger


@final
class Draft:
    """The changes of one batch on top of `store`. The changes since `begin` can be undone.

    Attributes:
        record_growth_bytes: upper bound of the bytes that the log adds to each record, by encryption.
        entries: the records to append.
        entries_bytes: upper bound of the size of these records with any revisions, and without users and times. It
            decides whether a transaction fits, so that this does not depend on the user.
        logged_bytes: upper bound of the size of these records with the headers that they have.
        scanned_keys: number of keys of the map that the planning has visited. It never falls. Callers of
            `scan_visible` and `count` add their own visits.
        scanned_changes: number of this batch's changed keys that the planning has visited, including undone ones.
        deletion_work_bytes: the work of the deleted keys (`branch_rules.py`), including undone ones.
        compact_revision: revision of the last `Compact`; 0 if there was none.
        size_bytes: `Store.size_bytes` after the batch.
        creates_key_or_lease: True if a change since `begin` has created a key or a lease.
        leases_that_lost_keys: the leases that a key has left since `begin`.
        quota_ledger: the effect of the changes on the quotas; None if the store has no quota.
    """

    def __init__(self, store: Store, compact_revision: Revision, record_growth_bytes: int = 0) -> None:
        self.record_growth_bytes: Final = record_growth_bytes
        self.compact_revision = self._compact_revision_at_begin = compact_revision
        self.entries: Final[list[Entry]] = []
        self.entries_bytes = self.logged_bytes = 0
        self.scanned_keys = self.scanned_changes = self.deletion_work_bytes = 0
        self.size_bytes = store.size_bytes
        self.creates_key_or_lease = False
        self.leases_that_lost_keys: Final[list[LeaseId]] = []
        self.quota_ledger: Final = QuotaLedger(store) if store.quotas.all else None
        self._store = store
        self._keys: dict[bytes, Versioned | None] = {}
        self._written: set[bytes] = set()  # the keys in `_keys` that have a value
        self._ended_at: dict[LeaseId, int] = {}  # index of the first entry that ends a lease
        self._leases: dict[LeaseId, Lease | None] = {}
        self._deletion_bytes: dict[LeaseId, int] = {}  # differences to `Leases.deletion_bytes`
        # The keys that have joined and left each lease, in byte order, as often as they did so:
        self._attached: dict[LeaseId, list[bytes]] = {}
        self._detached: dict[LeaseId, list[bytes]] = {}
        # The state at `begin`:
        self._entries_at_begin = self._entries_bytes_at_begin = self._logged_bytes_at_begin = 0
        self._undo_keys: list[tuple[bytes, Versioned | None]] = []
        self._undo_leases: list[tuple[LeaseId, Lease | None]] = []

    # --- reading ---

    def get_visible(self, key: bytes) -> Versioned | None:
        """Return header and value of a key; None if it does not exist. A foreign record has `FOREIGN_REV`."""
        return self._keys[key] if key in self._keys else self._store.get_visible(key)

    def scan_visible(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, Versioned | None]]:
        """Yield the keys of a range as `Store.scan_visible` does. A key that this batch deletes comes with None."""
        store = self._store
        created = sorted(key for key in self._find_changed(start, end) if store.get(key) is None)
        for key in heapq.merge(store.scan_keys(start, end), created) if created else store.scan_keys(start, end):
            yield key, self.get_visible(key)

    def count(self, start: bytes, end: bytes | None) -> int:
        """Return the number of keys in a range."""
        count = self._store.count(start, end)
        for key in self._find_changed(start, end):
            count += (key in self._written) - (self._store.get(key) is not None)
        return count

    def _find_changed(self, start: bytes, end: bytes | None) -> list[bytes]:
        self.scanned_changes += len(self._keys)
        return [key for key in self._keys if start <= key and (end is None or key < end)]

    def find_keys(self, prefix: bytes, *, limit: int) -> list[bytes]:
        """Return the keys with this prefix in byte order. If there are more than `limit`, some may be missing."""
        self.scanned_changes += len(self._written)
        keys = [key for key in self._written if key.startswith(prefix)]
        for key in self._store.scan_keys(prefix, prefix_end(prefix)):
            if len(keys) > limit:
                break
            self.scanned_keys += 1
            if key not in self._keys:
                keys.append(key)
        return sorted(keys)

    def get_lease(self, lease_id: LeaseId) -> Lease | None:
        """Return a lease; None if it does not exist."""
        return self._leases[lease_id] if lease_id in self._leases else self._store.leases.granted.get(lease_id)

    def has_ended(self, lease_id: LeaseId) -> bool:
        """Return whether this batch has ended a lease. It may have granted the id again."""
        return lease_id in self._ended_at

    def keys_of_lease(self, lease_id: LeaseId) -> list[bytes]:
        """Return the keys of a lease in byte order."""
        keys = [key for key in self._store.leases.keys.get(lease_id) or () if key not in self._keys]
        self.scanned_keys += len(keys)
        if lease_id in self._deletion_bytes:  # otherwise no change of this batch concerns the lease
            self.scanned_changes += len(self._written)
            keys += [key for key in self._written if (found := self._keys[key]) and lease_of(found[0]) == lease_id]
        return sorted(keys)

    def count_keys_of_lease(self, lease_id: LeaseId, ranges: KeyRanges) -> tuple[int, int]:
        """Return the numbers of a lease's keys inside and outside of `ranges`, without visiting each key."""
        stored = self._store.leases.keys.get(lease_id) or []
        attached, detached = self._attached.get(lease_id) or [], self._detached.get(lease_id) or []
        inside = ranges.count(stored) + ranges.count(attached) - ranges.count(detached)
        return inside, len(stored) + len(attached) - len(detached) - inside

    def deletion_bytes(self, lease_id: LeaseId) -> int:
        """Return the room that the deletions of a lease's keys need in a batch; 0 if it has no keys."""
        return (self._store.leases.deletion_bytes.get(lease_id) or 0) + self._deletion_bytes.get(lease_id, 0)

    def bound_bytes(self, key: bytes, value: bytes | None) -> int:
        """Return the bytes that a record adds to `entries_bytes`."""
        return record_bound_bytes(key, value) + self.record_growth_bytes

    # --- changing ---

    def begin(self) -> None:
        """Begin a transaction. Earlier changes can no longer be undone."""
        self._entries_at_begin, self._entries_bytes_at_begin = len(self.entries), self.entries_bytes
        self._logged_bytes_at_begin = self.logged_bytes
        self._undo_keys = []
        self._compact_revision_at_begin = self.compact_revision
        self.creates_key_or_lease = False
        if self._undo_leases or self.leases_that_lost_keys:
            self._undo_leases.clear()
            self.leases_that_lost_keys.clear()
        if self.quota_ledger is not None:
            self.quota_ledger.begin()

    @property
    def has_changed_keys(self) -> bool:
        """True if a key was written or deleted since `begin`."""
        return bool(self._undo_keys)

    def write(self, entry: Entry, *, previous: Versioned | None) -> None:
        """Add a record that writes or deletes a key. `previous` is the key's `get_visible`."""
        key, value = entry.key, entry.value
        self._undo_keys.append((key, previous))
        self.creates_key_or_lease = self.creates_key_or_lease or previous is None
        if value is None and previous is not None:
            self.deletion_work_bytes += deletion_work_bytes(len(previous[1]))
        self._replace(key, previous, None if value is None else (entry.rev or FOREIGN_REV, value))
        self.append(entry)

    def write_lease(self, lease_id: LeaseId, lease: Lease | None) -> None:
        """Add the record that grants a lease or changes its checkpoint, or ends it if `lease` is None."""
        previous = self.get_lease(lease_id)
        self._undo_leases.append((lease_id, previous))
        self.creates_key_or_lease = self.creates_key_or_lease or previous is None
        if lease is None:
            self._ended_at.setdefault(lease_id, len(self.entries))
        self._replace_lease(lease_id, lease)
        self.append(encode_lease(lease_id, lease))
        if lease is not None and lease.checkpoint_epoch:  # a lease has no `slkv-rev`, so its checkpoint takes that room
            self.entries_bytes -= REV_LIMIT_BYTES

    def write_compaction(self, revision: Revision) -> None:
        """Add the record of a `Compact`."""
        self.compact_revision = revision
        self.append(encode_control_record(Compaction(revision)))

    def append(self, entry: Entry) -> None:
        """Add a record without changing the draft's keys and leases."""
        self.entries.append(entry)
        self.entries_bytes += self.bound_bytes(entry.key, entry.value)
        self.logged_bytes += entry_bound_bytes(entry) + self.record_growth_bytes

    def leave_out_users(self, limit_bytes: int) -> None:
        """Remove the user from the last records, until `logged_bytes` is at most `limit_bytes`."""
        index = len(self.entries)
        while self.logged_bytes > limit_bytes:
            assert index > 0, "the records fit without users"
            index -= 1
            named = self.entries[index]
            plain = self.entries[index] = Entry(named.key, named.value, named.rev)
            self.logged_bytes -= entry_bound_bytes(named) - entry_bound_bytes(plain)

    def undo(self) -> None:
        """Undo all changes since `begin`."""
        del self.entries[self._entries_at_begin :]
        self.entries_bytes, self.logged_bytes = self._entries_bytes_at_begin, self._logged_bytes_at_begin
        self.compact_revision = self._compact_revision_at_begin
        for key, previous in reversed(self._undo_keys):
            self._replace(key, self._keys[key], previous)
        for lease_id, lease in reversed(self._undo_leases):
            self._replace_lease(lease_id, lease)
            if self._ended_at.get(lease_id, -1) >= self._entries_at_begin:
                del self._ended_at[lease_id]
        self.begin()

    def _replace(self, key: bytes, old: Versioned | None, new: Versioned | None) -> None:
        self._keys[key] = new
        size_before = self.size_bytes
        if old is not None:
            self.size_bytes -= entry_size(key, old[1])
            if lease_id := lease_of(old[0]):
                self._add_deletion_bytes(lease_id, -record_bound_bytes(key, None))
                insort(self._detached.setdefault(lease_id, []), key)
                self.leases_that_lost_keys.append(lease_id)
        if new is None:
            self._written.discard(key)
        else:
            self._written.add(key)
            self.size_bytes += entry_size(key, new[1])
            if lease_id := lease_of(new[0]):
                self._add_deletion_bytes(lease_id, record_bound_bytes(key, None))
                insort(self._attached.setdefault(lease_id, []), key)
        if self.quota_ledger is not None:
            self.quota_ledger.add_bytes(key, self.size_bytes - size_before)

    def _add_deletion_bytes(self, lease_id: LeaseId, size_bytes: int) -> None:
        self._deletion_bytes[lease_id] = self._deletion_bytes.get(lease_id, 0) + size_bytes

    def _replace_lease(self, lease_id: LeaseId, lease: Lease | None) -> None:
        previous = self.get_lease(lease_id)
        self.size_bytes += LEASE_OVERHEAD_BYTES * ((lease is not None) - (previous is not None))
        self._leases[lease_id] = lease
        if self.quota_ledger is not None:
            if previous is not None:
                self.quota_ledger.add_leases(previous, -1)
            if lease is not None:
                self.quota_ledger.add_leases(lease, 1)
