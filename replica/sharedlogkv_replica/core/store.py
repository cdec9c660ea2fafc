"""The map: all keys and values of the log, up to one position.

Only the thread of the event loop may use it. Values are plain tuples, not instances of a class. Python's garbage
collector stops tracking a tuple of integers and bytes after one pass, but it tracks instances forever. With millions of
keys, instances would cause pauses of half a second.
"""

from collections.abc import Container, Iterable, Iterator
from typing import Final, TypeAlias

from sharedlogkv_replica.core.foreign_records import ForeignRecords
from sharedlogkv_replica.core.key_index import KeyIndex
from sharedlogkv_replica.core.keys import LeftOutRecords, is_own_record, is_user_key
from sharedlogkv_replica.core.leases import LEASE_KEY_PREFIX, Leases
from sharedlogkv_replica.core.records import LogRecord
from sharedlogkv_replica.core.revisions import FOREIGN_REV, is_rev, lease_of

Versioned: TypeAlias = tuple[bytes, bytes]
"""Header `slkv-rev` and value of a key (`core/revisions.py`). The version of a key is the revision in this header."""

Event: TypeAlias = tuple[bytes, bytes, bytes | None, Versioned | None]
"""One change of the map: key, header `slkv-rev`, value (None for a deletion), and the previous header and value."""

KEY_OVERHEAD_BYTES: Final = 300
"""Approximate memory that the map takes for each key, beside the key and its value."""

LEASE_OVERHEAD_BYTES: Final = 600
"""Approximate memory that a lease takes, with its timer and its set of keys."""

NO_LIMIT: Final = 1 << 60

_SLICE_KEYS: Final = 1000  # adding this many keys to the index takes about a millisecond


class Store:
    """Map from keys to versioned values, with ordered scans.

    Attributes:
        data_bytes: total size of all keys and values.
        max_bytes: size up to which writes may let the store grow. The planner checks it (`core/batch_planner.py`).
            Records of the log are always applied.
        skipped_records: number of applied records without a valid user key. These are barriers, control records, and
            records of other programs with an invalid key.
        left_out: those of other programs among them, since the map was cleared.
        records_without_rev: number of applied records with a user key and without a valid header `slkv-rev`.
        foreign: the records of other programs that wait for a revision. The follower updates it.
        leases: the leases of clients.
    """

    __slots__ = (
        "_index",
        "_is_indexed",
        "_map",
        "data_bytes",
        "foreign",
        "get",
        "leases",
        "left_out",
        "max_bytes",
        "records_without_rev",
        "skipped_records",
    )

    def __init__(self) -> None:
        self._map: dict[bytes, Versioned] = {}
        self._index: KeyIndex | None = None  # None until a replay has ended or a scan has begun
        self._is_indexed = False  # the index has every key
        self.data_bytes = 0
        self.max_bytes = NO_LIMIT
        self.skipped_records = 0
        self.left_out = LeftOutRecords()
        self.records_without_rev = 0
        self.foreign = ForeignRecords()
        self.leases = Leases()
        self.get = self._map.get  # the hot path: a look-up without an extra Python call

    def __len__(self) -> int:
        return len(self._map)

    @property
    def size_bytes(self) -> int:
        """Size of the store, as `max_bytes` counts it: the sum of `entry_size` over all keys, and the leases."""
        return self.data_bytes + KEY_OVERHEAD_BYTES * len(self._map) + LEASE_OVERHEAD_BYTES * len(self.leases.granted)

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
            old = data.get(key)
            if events is not None:
                events.append((key, rev, value, old))
            if old is not None:
                grown -= len(key) + len(old[1])
                if lease_id := lease_of(old[0]):
                    leases.detach(lease_id, key)
            if value is not None:
                data[key] = (rev, value)
                grown += len(key) + len(value)
                if lease_id := lease_of(rev):
                    leases.attach(lease_id, key)
                if old is None and index is not None:
                    index.add(key)
            elif old is not None:
                del data[key]
                if index is not None:
                    index.discard(key)
        self.data_bytes += grown
        self.skipped_records += skipped
        self.records_without_rev += uncounted
        return reserved

    def index_in_slices(self) -> Iterator[None]:
        """Build the index for `scan` in slices of about a millisecond. Other tasks may run between two slices.

        Sorting a million keys at once takes most of a second, and the replica could answer no probe and no read
        meanwhile. From the first slice on, every new or deleted key also updates the index, which takes less than a
        microsecond. A scan that begins before the last slice sorts all keys at once.
        """
        keys = list(self._map)
        index = self._index = KeyIndex(self._map, sorted(keys[::_SLICE_KEYS]))
        self._is_indexed = False
        for start in range(0, len(keys), _SLICE_KEYS):
            for key in keys[start : start + _SLICE_KEYS]:
                index.restore(key)
            yield
            if not self._is_current(index):
                return  # a scan has built its own index, or the map was cleared
        self._is_indexed = True

    def _is_current(self, index: KeyIndex) -> bool:
        """Return whether the map still uses `index`.

        This is a separate method because mypy assumes that an attribute keeps its value while a generator is suspended.
        """
        return self._index is index

    def clear(self) -> None:
        """Remove all keys, so that no data of a lost log is served."""
        self._map.clear()
        self._index = None
        self._is_indexed = False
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
        data = self._map
        if self._index is None or not self._is_indexed:
            keys = sorted(data)
            self._index = KeyIndex(data, keys[_SLICE_KEYS::_SLICE_KEYS])
            for key in keys:
                self._index.add(key)
            self._is_indexed = True
        for key in self._index.scan(start, end):
            yield key, data[key]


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
