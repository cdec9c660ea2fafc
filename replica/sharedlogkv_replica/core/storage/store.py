"""The map: all keys and values of the log, up to one position.

Only the thread of the event loop may use it. `sorted_map.py` holds the keys and values. A read returns a copy of a
small value, and a large value itself (`entries.py`).
"""

from collections.abc import Container, Iterable, Iterator, Sequence
from typing import Final, NamedTuple, TypeAlias

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY
from sharedlogkv_replica.core.digests import Sums
from sharedlogkv_replica.core.keys import LeftOutRecords, is_own_record, is_user_key
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX
from sharedlogkv_replica.core.lease.leases import Leases
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN, PackedOrigin, pack_origin
from sharedlogkv_replica.core.records import NO_ORIGIN, LogRecord, Offset, Origin
from sharedlogkv_replica.core.revisions import FOREIGN_REV, is_rev, lease_of
from sharedlogkv_replica.core.storage.bulk_loader import BulkLoader
from sharedlogkv_replica.core.storage.entries import Versioned as Versioned  # noqa: PLC0414 # a part of this interface
from sharedlogkv_replica.core.storage.entries import WithOrigin as WithOrigin  # noqa: PLC0414 # as the next one
from sharedlogkv_replica.core.storage.entry_hash import RunningSum, hash_entry
from sharedlogkv_replica.core.storage.foreign_records import ForeignRecords
from sharedlogkv_replica.core.storage.garbage import Garbage
from sharedlogkv_replica.core.storage.own_records import OwnRecords
from sharedlogkv_replica.core.storage.sorted_map import SortedMap
from sharedlogkv_replica.core.tenants.quota_users import QuotaUsers
from sharedlogkv_replica.core.tenants.quotas import LEASE_OVERHEAD_BYTES, Quotas

Event: TypeAlias = tuple[bytes, bytes, bytes | None, WithOrigin | None, PackedOrigin]
"""One change of the map: key, header `slkv-rev`, value (None for a deletion), the replaced entry, and origin."""

KEY_OVERHEAD_BYTES: Final = 300
"""Bytes that `max_bytes` counts for each key, beside the key and its value.

This map takes far less, but the number must not fall. Replicas of earlier releases need this much memory, and may
follow the same log. A leader that counted less would accept more keys than they can hold."""

_KEY_MEMORY_BYTES: Final = 38  # approximate memory that this map takes for each key, beside the key and its value

APPEND_RECORDS: Final = 500
"""From this number of records on, `apply` packs whole blocks while each key is above all others, as in a restore."""

NO_LIMIT: Final = 1 << 60

COUNT_SLICE_KEYS: Final = 1000
"""Number of keys that one slice counts for new quotas."""
_COUNT_START_KEYS: Final = 10  # finding the beginning of a range takes as long as counting this many keys


class ChangeCounts(NamedTuple):
    """The numbers of some changes of users' keys. `put_bytes` is the size of the keys and values of the puts."""

    puts: int
    deletions: int
    put_bytes: int


class Store:
    """Map from keys to versioned values, with ordered scans.

    Attributes:
        data_bytes: total size of all keys and values.
        refused_bytes: growth of the last write that exceeded `max_bytes`; 0 if a new key has fitted since.
        max_bytes: size up to which writes may let the store grow. The planner checks it
            (`core/writes/batch_planner.py`). Records of the log are always applied.
        skipped_records: number of applied records without a valid user key. These are barriers, control records, and
            records of other programs with an invalid key.
        left_out: the skipped records that other programs have written. `clear` resets it.
        records_without_rev: number of applied records with a user key and without a valid header `slkv-rev`.
        foreign: the records of other programs that wait for a revision. The follower updates it.
        leases: the leases of clients.
        own_records: the newest records of the other reserved keys.
        key_sum: the sum of the hashes of all keys with their headers and values.
        digests_at_headers: `digest` before each batch header with a digest in the last `apply`, by offset. Empty during
            a load, unless `sums_load`.
        sums_load: set it for the last records of a load. Then `key_sum` has the changes from there on.
        load_base: once this load has ended, the part of the key sum that its `digests_at_headers` have lacked.
        quotas: the limits of ranges, and their use. The planner checks them too. `clear` keeps the limits.
        quota_users: the quotas of each user.
        garbage: the containers of a cleared map. The follower frees them.
    """

    __slots__ = (
        "_deletions",
        "_loader",
        "_map",
        "_put_bytes",
        "_puts",
        "data_bytes",
        "digests_at_headers",
        "foreign",
        "garbage",
        "key_sum",
        "leases",
        "left_out",
        "load_base",
        "max_bytes",
        "own_records",
        "quota_users",
        "quotas",
        "records_without_rev",
        "refused_bytes",
        "skipped_records",
        "sums_load",
    )

    def __init__(self, max_bytes: int = NO_LIMIT) -> None:
        self._map = SortedMap()
        self._loader: BulkLoader | None = None
        self._puts = self._deletions = self._put_bytes = 0
        self.garbage = Garbage()
        self.data_bytes = 0
        self.max_bytes = max_bytes
        self.refused_bytes = 0
        self.skipped_records = 0
        self.left_out = LeftOutRecords()
        self.records_without_rev = 0
        self.foreign = ForeignRecords()
        self.quotas = Quotas(max_bytes)
        self.quota_users = QuotaUsers(self.quotas)
        self.leases = Leases(self.garbage, self.quota_users)
        self.own_records = OwnRecords()
        self.key_sum = RunningSum()
        self.digests_at_headers: dict[Offset, Sums] = {}
        self.sums_load = False
        self.load_base = 0

    def __len__(self) -> int:
        return len(self._map) if self._loader is None else len(self._loader)

    @property
    def is_loading(self) -> bool:
        """True from `begin_load` until all keys are sorted."""
        return self._loader is not None

    @property
    def digest(self) -> Sums:
        """The sums over the keys, the leases and the store's own records. Not valid during a load."""
        return Sums(self.key_sum.total, self.leases.sum.total, self.own_records.sum.total)

    @property
    def size_bytes(self) -> int:
        """Size of the store, as `max_bytes` counts it: the sum of `entry_size` over all keys, and the leases."""
        return self.data_bytes + KEY_OVERHEAD_BYTES * len(self) + LEASE_OVERHEAD_BYTES * len(self.leases.granted)

    @property
    def memory_bytes(self) -> int:
        """Approximate memory of the store. During the load of a small store, it can exceed `size_bytes`."""
        size_bytes = self.size_bytes - (KEY_OVERHEAD_BYTES - _KEY_MEMORY_BYTES) * len(self)
        return size_bytes if self._loader is None else size_bytes + self._loader.spare_bytes

    @property
    def sorted_map(self) -> SortedMap:
        """The keys and values themselves, for snapshots (`core/snapshot/keys.py`)."""
        return self._sorted()

    def get(self, key: bytes) -> Versioned | None:
        """Return header and value of a key; None if it does not exist."""
        return self._sorted().get(key)

    def get_visible(self, key: bytes) -> Versioned | None:
        """Return header and value of a key as clients see them: a foreign record has `FOREIGN_REV`."""
        found = self._sorted().get(key)
        return (FOREIGN_REV, found[1]) if found is not None and key in self.foreign.pending else found

    def get_with_origin(self, key: bytes) -> WithOrigin | None:
        """Return the result of `get` with the origin."""
        return self._sorted().get_with_origin(key)

    def get_visible_with_origin(self, key: bytes) -> WithOrigin | None:
        """Return the result of `get_visible` with the origin."""
        found = self._sorted().get_with_origin(key)
        return (FOREIGN_REV, found[1], found[2]) if found is not None and key in self.foreign.pending else found

    def apply(
        self, records: Iterable[LogRecord], events: list[Event] | None = None, origins: Sequence[Origin] = ()
    ) -> list[LogRecord]:
        """Apply records in log order, and return the store's own records, except for leases.

        A value puts the key, and a null value deletes it. A record without a user key (`core/keys.py`) is only counted.
        Each other record adds one event to `events`. `origins` has an item for each record, or is empty if they
        are unknown. This is the hot loop of a replay.
        """
        data, loader, leases, key_sum = self._map, self._loader, self.leases, self.key_sum
        self.digests_at_headers.clear()
        has_quotas, has_sums = bool(self.quotas.all), loader is None or self.sums_load
        removed_bytes = skipped = uncounted = puts = put_bytes = 0
        origin, packed = NO_ORIGIN, NO_PACKED_ORIGIN
        reserved: list[LogRecord] = []
        record_list, origin_list = list(records), list(origins)  # compiled code reads a list without a call
        last_key = data.last_key() if loader is None and len(record_list) >= APPEND_RECORDS else None
        appended: list[bytes] = []  # not yet in the map; `last_key` is None once a key breaks the order
        for at, (offset, key, value, header) in enumerate(record_list):
            if key is None or not is_user_key(key):
                skipped += 1
                self._apply_reserved((offset, key, value, header), reserved)
                continue
            if header is not None and is_rev(header):
                rev = header
            else:
                rev = b"%d" % (offset + 1)
                uncounted += 1
            if origin_list and origin_list[at] is not origin:
                origin = origin_list[at]
                packed = pack_origin(origin)
            old: WithOrigin | None = None
            if last_key is not None and value is not None and key > last_key:
                last_key = key
                appended.append(data.codec.encode(key, rev, value, packed))
            elif loader is None:
                last_key = None
                self._append(appended)
                old = data.pop(key) if value is None else data.put(key, rev, value, packed)
            else:  # the loader hashes only the entries that remain
                old = loader.pop(key) if value is None else loader.put(key, rev, value, packed)
            if old is not None and old[0] == rev and old[1] == value:
                # A repeat. Keep the old object, because snapshots rely on the map sharing it with the history.
                value = old[1]  # noqa: PLW2901 # the event below must have the same object
                (data if loader is None else loader).put(key, rev, value, packed)
            if has_sums:
                added = 0 if value is None else hash_entry(key, rev, value)
                key_sum.add(key, added if old is None else added - hash_entry(key, old[0], old[1]))
            if events is not None:
                events.append((key, rev, value, old, packed))
            if has_quotas:
                self.quotas.add(key, entry_size(key, value) - (0 if old is None else entry_size(key, old[1])))
            if old is not None:
                removed_bytes += len(key) + len(old[1])
                if lease_id := lease_of(old[0]):
                    leases.detach(lease_id, key)
            if value is not None:
                puts += 1
                put_bytes += len(key) + len(value)
                if lease_id := lease_of(rev):
                    leases.attach(lease_id, key)
        self._append(appended)
        self.data_bytes += put_bytes - removed_bytes
        self._puts += puts
        self._put_bytes += put_bytes
        self._deletions += len(record_list) - skipped - puts
        self.skipped_records += skipped
        self.records_without_rev += uncounted
        key_count = len(self)
        assert self.data_bytes >= key_count > 0 or self.data_bytes == key_count == 0, "the size fits the keys"
        leases.assert_counts(key_count)
        return reserved

    def take_changes(self) -> ChangeCounts:
        """Return the changes that `apply` has made since the last call."""
        counts = ChangeCounts(self._puts, self._deletions, self._put_bytes)
        self._puts = self._deletions = self._put_bytes = 0
        return counts

    def _append(self, entries: list[bytes]) -> None:
        """Move ascending entries to the end of the map."""
        if entries:
            self._map.extend(self._map.pack(entries))
            entries.clear()

    def _apply_reserved(self, record: LogRecord, reserved: list[LogRecord]) -> None:
        """Apply a record without a user key. Add it to `reserved` if it is the store's own, and no lease."""
        offset, key, value, _ = record
        if key is None or not is_own_record(key, value):
            self.left_out.add(key)
            self.own_records.remove(key or b"")  # as compaction will
        elif key.startswith(LEASE_KEY_PREFIX):
            self.leases.apply(key, value)
        else:
            has_sums = self._loader is None or self.sums_load
            if key == BATCH_HEADER_KEY and has_sums and value is not None and b'"digest"' in value:
                self.digests_at_headers[offset] = self.digest
            self.own_records.apply(key, record)
            reserved.append(record)

    def begin_load(self) -> None:
        """Let `apply` fill the empty store in bulk, which is faster and has the same results.

        Call `end_load_slice` before the first read. A read would do all the remaining work in one step.
        """
        self._loader, self.sums_load = BulkLoader(self._map), False

    def end_load_slice(self) -> bool:
        """Sort some thousand keys of a load, and return whether more remain. While they do, `apply` must wait.

        The last slices count the keys of the quotas that have come during the load.
        """
        if self._loader is not None and not self._loader.move_slice():
            self.load_base = self._loader.hash_sum - self.key_sum.total
            self.key_sum.add(b"", self.load_base)
            self._loader = None
        return self._loader is not None or self.count_quotas_slice()

    def count_quotas_slice(self, *, keys: int = COUNT_SLICE_KEYS) -> bool:
        """Count some keys of new quotas, and return whether to call again. A load leaves this to `end_load_slice`."""
        uncounted = self.quotas.uncounted
        if uncounted and not len(self):
            self.quotas.note_empty_map()
        if self._loader is not None:
            return False
        while uncounted and keys > 0:
            keys -= _COUNT_START_KEYS + self._count_keys(keys)
        return bool(uncounted)

    def _count_keys(self, limit: int) -> int:
        """Count up to `limit` keys of the first uncounted segment, and return their number."""
        segment = self.quotas.uncounted[0]
        count = size_bytes = 0
        for key, found in self._map.scan(segment.start, segment.end):
            if count == limit:
                self.quotas.note_counted(size_bytes, key)
                return count
            size_bytes += entry_size(key, found[1])
            count += 1
        self.quotas.note_counted(size_bytes, None)
        return count

    def _sorted(self) -> SortedMap:
        """Return the map with all keys."""
        while self._loader is not None:
            self.end_load_slice()
        return self._map

    def clear(self) -> None:
        """Remove all keys, so that no data of a lost log is served."""
        if self._loader is not None:
            self._loader.abandon(self.garbage)
            self._loader = None
        self._map.clear(self.garbage)
        self.take_changes()
        self.data_bytes = 0
        self.left_out = LeftOutRecords()
        self.foreign.clear()
        self.leases.clear()
        self.own_records.clear()
        self.key_sum.clear()
        self.quotas.clear()

    def scan_visible(self, start: bytes, end: bytes | None) -> Iterable[tuple[bytes, Versioned]]:
        """Return the result of `scan` as clients see it: a foreign record has `FOREIGN_REV`."""
        foreign = self.foreign.pending
        return _mark_foreign(self.scan(start, end), foreign) if foreign else self.scan(start, end)

    def scan_visible_with_origins(self, start: bytes, end: bytes | None) -> Iterable[tuple[bytes, WithOrigin]]:
        """Return the results of `scan_visible` with their origins."""
        entries, foreign = self._sorted().scan_with_origins(start, end), self.foreign.pending
        return _mark_foreign_with_origins(entries, foreign) if foreign else entries

    def scan(self, start: bytes, end: bytes | None) -> Iterable[tuple[bytes, Versioned]]:
        """Return the keys from `start` (inclusive) to `end` (exclusive) in byte order, with their versions and values.

        None as `end` means no upper bound. The caller must finish the iteration before the map changes, so within one
        step of the event loop.
        """
        return self._sorted().scan(start, end)

    def scan_keys(self, start: bytes, end: bytes | None) -> Iterable[bytes]:
        """Return the keys of `scan` alone, which is faster."""
        return self._sorted().scan_keys(start, end)

    def last_key(self) -> bytes:
        """Return the highest key; empty if there is none."""
        return self._sorted().last_key()

    def count(self, start: bytes, end: bytes | None) -> int:
        """Return the number of keys that `scan` would yield, without visiting them."""
        return self._sorted().count(start, end)


def _mark_foreign(
    entries: Iterable[tuple[bytes, Versioned]], foreign: Container[bytes]
) -> Iterator[tuple[bytes, Versioned]]:
    for key, found in entries:
        yield key, (FOREIGN_REV, found[1]) if key in foreign else found


def _mark_foreign_with_origins(
    entries: Iterable[tuple[bytes, WithOrigin]], foreign: Container[bytes]
) -> Iterator[tuple[bytes, WithOrigin]]:
    for key, found in entries:
        yield key, (FOREIGN_REV, found[1], found[2]) if key in foreign else found


def entry_size(key: bytes, value: bytes | None) -> int:
    """Return the size in bytes that a key with this value takes. None means that the key does not exist."""
    return 0 if value is None else KEY_OVERHEAD_BYTES + len(key) + len(value)


def prefix_end(prefix: bytes) -> bytes | None:
    """Return the smallest byte string above all strings that begin with `prefix`.

    Return None if there is no such string, because `prefix` is empty or has only 0xff bytes.
    """
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else None
