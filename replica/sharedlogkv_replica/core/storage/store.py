"""The map: all keys and values of the log, up to one position.

Only the thread of the event loop may use it. Values are plain tuples, not instances of a class. Python's garbage
collector stops tracking a tuple of integers and bytes after one pass, but it tracks instances forever. With millions of
keys, instances would cause pauses of half a second.
"""

from collections.abc import Container, Iterable, Iterator
from typing import Final, TypeAlias

from sharedlogkv_replica.core.keys import LeftOutRecords, is_own_record, is_user_key
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX
from sharedlogkv_replica.core.lease.leases import Leases
from sharedlogkv_replica.core.records import LogRecord
from sharedlogkv_replica.core.revisions import FOREIGN_REV, is_rev, lease_of
from sharedlogkv_replica.core.storage.foreign_records import ForeignRecords
from sharedlogkv_replica.core.storage.garbage import Garbage
from sharedlogkv_replica.core.storage.key_index import KeyIndex
from sharedlogkv_replica.core.storage.sharded_dict import ShardedDict

Versioned: TypeAlias = tuple[bytes, bytes]
"""Header `slkv-rev` and value of a key (`core/revisions.py`). The version of a key is the revision in this header."""

Event: TypeAlias = tuple[bytes, bytes, bytes | None, Versioned | None]
"""One change of the map: key, header `slkv-rev`, value (None for a deletion), and the previous header and value."""

KEY_OVERHEAD_BYTES: Final = 300
"""Approximate memory that the map takes for each key, beside the key and its value."""

LEASE_OVERHEAD_BYTES: Final = 600
"""Approximate memory that a lease takes, with its timer and its set of keys."""

NO_LIMIT: Final = 1 << 60


class Store:
    """Map from keys to versioned values, with ordered scans.

    Attributes:
        data_bytes: total size of all keys and values.
        max_bytes: size up to which writes may let the store grow. The planner checks it
            (`core/writes/batch_planner.py`). Records of the log are always applied.
        skipped_records: number of applied records without a valid user key. These are barriers, control records, and
            records of other programs with an invalid key.
        left_out: the skipped records that other programs have written. `clear` resets it.
        records_without_rev: number of applied records with a user key and without a valid header `slkv-rev`.
        foreign: the records of other programs that wait for a revision. The follower updates it.
        leases: the leases of clients.
        garbage: the containers of a cleared map. The follower frees them.
    """

    __slots__ = (
        "_index",
        "_map",
        "data_bytes",
        "foreign",
        "garbage",
        "leases",
        "left_out",
        "max_bytes",
        "records_without_rev",
        "skipped_records",
    )

    def __init__(self) -> None:
        self._map: ShardedDict[bytes, Versioned] = ShardedDict()
        self._index = KeyIndex(self._map)
        self.garbage = Garbage()
        self.data_bytes = 0
        self.max_bytes = NO_LIMIT
        self.skipped_records = 0
        self.left_out = LeftOutRecords()
        self.records_without_rev = 0
        self.foreign = ForeignRecords()
        self.leases = Leases(self.garbage)

    def __len__(self) -> int:
        return len(self._map)

    @property
    def size_bytes(self) -> int:
        """Size of the store, as `max_bytes` counts it: the sum of `entry_size` over all keys, and the leases."""
        return self.data_bytes + KEY_OVERHEAD_BYTES * len(self._map) + LEASE_OVERHEAD_BYTES * len(self.leases.granted)

    def get(self, key: bytes) -> Versioned | None:
        """Return header and value of a key; None if it does not exist."""
        return self._map.get(key)

    def get_visible(self, key: bytes) -> Versioned | None:
        """Return header and value of a key as clients see them: a foreign record has `FOREIGN_REV`."""
        found = self._map.get(key)
        return (FOREIGN_REV, found[1]) if found is not None and key in self.foreign.pending else found

    def apply(self, records: Iterable[LogRecord], events: list[Event] | None = None) -> list[LogRecord]:
        """Apply records in log order, and return the store's own records, except for leases.

        A value puts the key, and a null value deletes it. A record without a user key (`core/keys.py`) is only counted.
        Each other record adds one event to `events`. This is the hot loop of a replay.
        """
        data, index, leases = self._map, self._index, self.leases
        grown = skipped = uncounted = 0
        reserved: list[LogRecord] = []
        for record in records:
            offset, key, value, rev = record
            if key is None or not is_user_key(key):
                skipped += 1
                if key is None or not is_own_record(key, value):
                    self.left_out.add(key)
                elif key.startswith(LEASE_KEY_PREFIX):
                    leases.apply(key, value)
                else:
                    reserved.append(record)
                continue
            if rev is None or not is_rev(rev):
                rev = b"%d" % (offset + 1)
                uncounted += 1
            old = data.pop(key) if value is None else data.put(key, (rev, value))
            if events is not None:
                events.append((key, rev, value, old))
            if old is not None:
                grown -= len(key) + len(old[1])
                if lease_id := lease_of(old[0]):
                    leases.detach(lease_id, key)
            if value is not None:
                grown += len(key) + len(value)
                if lease_id := lease_of(rev):
                    leases.attach(lease_id, key)
                if old is None:
                    index.add(key)
            elif old is not None:
                index.discard(key)
        self.data_bytes += grown
        self.skipped_records += skipped
        self.records_without_rev += uncounted
        return reserved

    def clear(self) -> None:
        """Remove all keys, so that no data of a lost log is served."""
        self._map.clear(self.garbage)
        self._index.clear(self.garbage)
        self.data_bytes = 0
        self.left_out = LeftOutRecords()
        self.foreign.clear()
        self.leases.clear()

    def scan_visible(self, start: bytes, end: bytes | None) -> Iterable[tuple[bytes, Versioned]]:
        """Return the result of `scan` as clients see it: a foreign record has `FOREIGN_REV`."""
        foreign = self.foreign.pending
        return _mark_foreign(self.scan(start, end), foreign) if foreign else self.scan(start, end)

    def scan(self, start: bytes, end: bytes | None) -> Iterable[tuple[bytes, Versioned]]:
        """Yield the keys from `start` (inclusive) to `end` (exclusive) in byte order, with their versions and values.

        None as `end` means no upper bound. The caller must finish the iteration before the map changes, so within one
        step of the event loop.
        """
        for key in self._index.scan(start, end):
            found = self._map.get(key)
            assert found is not None, "the index has only keys of the map"
            yield key, found

    def scan_keys(self, start: bytes, end: bytes | None) -> Iterable[bytes]:
        """Return the keys of `scan` alone, which is several times faster."""
        return self._index.scan(start, end)

    def count(self, start: bytes, end: bytes | None) -> int:
        """Return the number of keys that `scan` would yield, without visiting them."""
        return self._index.count(start, end)


def _mark_foreign(
    entries: Iterable[tuple[bytes, Versioned]], foreign: Container[bytes]
) -> Iterator[tuple[bytes, Versioned]]:
    for key, found in entries:
        yield key, (FOREIGN_REV, found[1]) if key in foreign else found


def entry_size(key: bytes, value: bytes | None) -> int:
    """Return the size in bytes that a key with this value takes. None means that the key does not exist."""
    return 0 if value is None else KEY_OVERHEAD_BYTES + len(key) + len(value)


def prefix_end(prefix: bytes) -> bytes | None:
    """Return the smallest byte string above all strings that begin with `prefix`.

    Return None if there is no such string, because `prefix` is empty or has only 0xff bytes.
    """
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else None
