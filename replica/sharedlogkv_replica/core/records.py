"""Records of the log.

All layers use these types, so this module imports none of them. Any Kafka tool can read the topic, unless
`log/encrypted/` wraps it:

| in the topic | meaning |
|---|---|
| key | The user's key. |
| value | The user's value, which may be empty. |
| null value | Deletes the key. |
| header `slkv-rev` | The number of the change, if a leader wrote the record (`core/revisions.py`). |
| header `slkv-user` | The name of the user who made the change, in UTF-8, if there is one. |
| header `slkv-time` | The time of a change that a restore has written again, in ms since the epoch, as decimal text. |
| timestamp | The time of every other change. |
| reserved key (`core/keys.py`) | A control record, a lease or a barrier. |
"""

import hashlib
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Final, NewType, TypeAlias, final

Offset = NewType("Offset", int)
"""Place of a record in the log. The first record has offset 0. Logs assign consecutive offsets. Readers
see gaps where compaction has removed records, and at markers of transactions."""

Position = NewType("Position", int)
"""Next offset to read. A map at position p has applied every record with an offset below p."""

Revision = NewType("Revision", int)
"""Number of a change of the store. A later change has a higher revision. 0 means that the log is empty."""

LeaseId = NewType("LeaseId", str)
"""Name of a client's lease (`core/lease/leases.py`): `LEASE_ID_DIGITS` hexadecimal digits in lower case."""

LogRecord: TypeAlias = tuple[Offset, bytes | None, bytes | None, bytes | None]
"""Offset, key, value and header `slkv-rev` of a record in the log. It is a plain tuple, because a replay creates
millions of them."""

START: Final = Position(0)
BARRIER_KEY: Final = b"\x00B"
KEY_LIMIT_BYTES: Final = 4096
USER_LIMIT_BYTES: Final = 256
TIME_LIMIT_MS: Final = 253_402_300_800_000  # the year 10000
NO_LEASE: Final = LeaseId("")
LEASE_ID_DIGITS: Final = 16

RECORD_OVERHEAD_BYTES: Final = 21
"""Largest size of a record without headers, not counting its key and value. These bytes hold the record's length, its
attributes, the deltas of timestamp and offset, the lengths of key and value, and the header count. All numbers have a
variable length. Source: Kafka's record batch format, version 2 (KIP-98)."""


_REV_OVERHEAD_BYTES: Final = 10  # the name of the header `slkv-rev`, and two lengths
_USER_OVERHEAD_BYTES: Final = 12  # the same for `slkv-user`
_TIME_BYTES: Final = 26  # the whole header `slkv-time`

ORIGIN_LIMIT_BYTES: Final = _USER_OVERHEAD_BYTES + USER_LIMIT_BYTES + _TIME_BYTES
"""Upper bound of the bytes that the headers `slkv-user` and `slkv-time` add to a record."""


def build_user_header(name: str) -> bytes:
    """Return the header `slkv-user`. A name that is too long is cut, and ends with a hash that keeps it distinct."""
    header = name.encode()
    if len(header) <= USER_LIMIT_BYTES:
        return header
    end = f"...{hashlib.sha256(header).hexdigest()[:16]}".encode()
    return header[: USER_LIMIT_BYTES - len(end)].decode("utf-8", "ignore").encode() + end


def lease_number(lease_id: LeaseId) -> int:
    """Return the id of a lease in etcd's API: its 64 bits as a signed number. `NO_LEASE` is 0."""
    return int.from_bytes(bytes.fromhex(lease_id), "big", signed=True) if lease_id else 0


def lease_id_of(number: int) -> LeaseId:
    """Return the lease that has this `lease_number`."""
    return LeaseId(number.to_bytes(8, "big", signed=True).hex()) if number else NO_LEASE


class ValueObject:
    """Immutable object that is equal to every other object of its class with the same fields.

    A frozen dataclass does the same, but its constructor always runs in the interpreter. The constructor of a compiled
    plain class (setup.py) is several times faster, which matters for objects that are created for every write.
    """

    __slots__ = ()

    def parts(self) -> tuple[object, ...]:
        """Return all fields, for comparison and `repr`."""
        raise NotImplementedError  # each subclass returns its own fields

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other) and self.parts() == other.parts()

    def __hash__(self) -> int:
        return hash(self.parts())

    def __repr__(self) -> str:
        return f"{type(self).__name__}{self.parts()!r}"


@final
class Entry(ValueObject):
    """One record to append.

    Attributes:
        key: the user's key (1 to `KEY_LIMIT_BYTES` bytes), or a reserved key.
        value: the bytes to store, which may be empty. None deletes the key.
        rev: the header `slkv-rev`; None without this header.
        user: the header `slkv-user`, at most `USER_LIMIT_BYTES` long; empty without this header.
        time_ms: the header `slkv-time`; 0 without this header.
    """

    __slots__ = ("key", "rev", "time_ms", "user", "value")

    def __init__(
        self, key: bytes, value: bytes | None, rev: bytes | None = None, user: bytes = b"", time_ms: int = 0
    ) -> None:
        self.key: Final = key
        self.value: Final = value
        self.rev: Final = rev
        self.user: Final = user
        self.time_ms: Final = time_ms

    def parts(self) -> tuple[object, ...]:
        """See `ValueObject`."""
        return self.key, self.value, self.rev, self.user, self.time_ms


def entry_bound_bytes(entry: Entry) -> int:
    """Return an upper bound of the bytes that `entry` adds to a batch."""
    value, rev = entry.value, entry.rev
    size_bytes = RECORD_OVERHEAD_BYTES + len(entry.key) + (0 if value is None else len(value))
    if rev is not None:
        size_bytes += _REV_OVERHEAD_BYTES + len(rev)
    if entry.user:
        size_bytes += _USER_OVERHEAD_BYTES + len(entry.user)
    return size_bytes + _TIME_BYTES if entry.time_ms else size_bytes


@final
class Origin(ValueObject):
    """Who made the change of a record, and when. Times are in ms since the epoch, below `TIME_LIMIT_MS`; 0 if unknown.

    Attributes:
        user: the user's name, at most `USER_LIMIT_BYTES` long in UTF-8; empty if the record names no user.
        time_ms: time of the change. It differs from `logged_ms` only if a restore has written the record.
        logged_ms: time at which the log took the record, by the log's clock.
    """

    __slots__ = ("logged_ms", "time_ms", "user")

    def __init__(self, user: str, time_ms: int, logged_ms: int) -> None:
        self.user: Final = user
        self.time_ms: Final = time_ms
        self.logged_ms: Final = logged_ms

    def parts(self) -> tuple[object, ...]:
        """See `ValueObject`."""
        return self.user, self.time_ms, self.logged_ms


NO_ORIGIN: Final = Origin("", 0, 0)


@final
class OriginList:
    """Collects the origins of consecutive records. Equal neighbours share one object, which keeps a replay fast.

    Attributes:
        origins: one for each call of `add`.
    """

    __slots__ = ("_last", "_user", "origins")

    def __init__(self) -> None:
        self.origins: Final[list[Origin]] = []
        self._last = NO_ORIGIN
        self._user = b""  # the header of `_last`

    def add(self, user: bytes, time_ms: int, timestamp_ms: int) -> None:
        """Add a record with this timestamp, and with the headers of `Entry`. Another program may have written them."""
        logged_ms = timestamp_ms if 0 < timestamp_ms < TIME_LIMIT_MS else 0
        changed_ms = time_ms if 0 < time_ms < TIME_LIMIT_MS else logged_ms
        last = self._last
        if user != self._user:
            self._user = user
            self._last = Origin(user[:USER_LIMIT_BYTES].decode("utf-8", "ignore"), changed_ms, logged_ms)
        elif logged_ms != last.logged_ms or changed_ms != last.time_ms:
            self._last = Origin(last.user, changed_ms, logged_ms)
        self.origins.append(self._last)


def origins_of(entries: Iterable[Entry], timestamp_ms: int) -> list[Origin]:
    """Return the origins of `entries`, which the log took at `timestamp_ms`."""
    collected = OriginList()
    for entry in entries:
        collected.add(entry.user, entry.time_ms, timestamp_ms)
    return collected.origins


def records_from(first: Offset, entries: Iterable[Entry]) -> list[LogRecord]:
    """Return the log records of `entries`, which were appended as one batch at offset `first`."""
    records: list[LogRecord] = []
    offset = first
    for entry in entries:
        records.append((offset, entry.key, entry.value, entry.rev))
        offset = Offset(offset + 1)
    return records


@dataclass(slots=True)
class Batch:
    """Consecutive records as read from the log.

    Attributes:
        records: the records in log order. Empty if the log contained only entries that readers skip (transaction
            markers, aborted transactions, the end of the partition).
        position: next offset to read. It is above every offset in `records`, and never decreases from batch to batch.
        timestamp_ms: time at which the log took the last record, in ms since the epoch by the log's clock. 0 if
            unknown.
        origins: the user and the time of each record. If they are left out, each record gets `NO_ORIGIN`.
        ends_with_damage: True if the reader has skipped a damaged record directly before `position`.
    """

    records: Sequence[LogRecord]
    position: Position
    timestamp_ms: int
    origins: Sequence[Origin] = field(default=(), compare=False)
    ends_with_damage: bool = field(default=False, compare=False)

    def __post_init__(self) -> None:
        if not self.origins:
            self.origins = [NO_ORIGIN] * len(self.records)
        assert len(self.origins) == len(self.records), "each record has an origin"

    def part(self, start: int, end: int, position: Position) -> "Batch":
        """Return the records with the indexes from `start` to below `end`, as a batch that ends at `position`."""
        return Batch(self.records[start:end], position, self.timestamp_ms, self.origins[start:end])

    def split(self, position: Position) -> tuple["Batch", "Batch"]:
        """Return the part below `position`, and the rest."""
        at = bisect_left(self.records, position, key=itemgetter(0))
        return self.part(0, at, position), self.part(at, len(self.records), self.position)


BARRIER: Final = Entry(BARRIER_KEY, b"")
"""Record that changes nothing. A map that has applied it has also applied every write acknowledged before its
append."""
