"""Records of the log.

All layers use these types, so this module imports none of them. The topic stays plain, so that any Kafka tool can read
it:

| in the topic | meaning |
|---|---|
| key | The user's key. |
| value | The user's value, which may be empty. |
| null value | Deletes the key. |
| header `slkv-rev` | The number of the change, if a leader wrote the record (`core/revisions.py`). |
| reserved key (`core/keys.py`) | A control record, a lease or a barrier. |
"""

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
NO_LEASE: Final = LeaseId("")
LEASE_ID_DIGITS: Final = 16

RECORD_OVERHEAD_BYTES: Final = 21
"""Largest size of a record without headers, not counting its key and value. These bytes hold the record's length, its
attributes, the deltas of timestamp and offset, the lengths of key and value, and the header count. All numbers have a
variable length. Source: Kafka's record batch format, version 2 (KIP-98)."""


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
    """

    __slots__ = ("key", "rev", "value")

    def __init__(self, key: bytes, value: bytes | None, rev: bytes | None = None) -> None:
        self.key: Final = key
        self.value: Final = value
        self.rev: Final = rev

    def parts(self) -> tuple[object, ...]:
        """See `ValueObject`."""
        return self.key, self.value, self.rev


def records_from(first: Offset, entries: Iterable[Entry]) -> list[LogRecord]:
    """Return the log records of `entries`, which were appended as one batch at offset `first`."""
    records: list[LogRecord] = []
    offset = first
    for entry in entries:
        records.append((offset, entry.key, entry.value, entry.rev))
        offset = Offset(offset + 1)
    return records


@dataclass(frozen=True, slots=True)
class Batch:
    """Consecutive records as read from the log.

    Attributes:
        records: the records in log order. Empty if the log contained only entries that readers skip (transaction
            markers, aborted transactions, the end of the partition).
        position: next offset to read. It is above every offset in `records`, and never decreases from batch to batch.
        timestamp_ms: time at which the log took the last record, in ms since the epoch by the log's clock. 0 if
            unknown.
        timestamps_ms: the same time for each record. Only `SharedLog.scan` must set it.
        ends_with_damage: True if the reader has skipped a damaged record directly before `position`.
    """

    records: Sequence[LogRecord]
    position: Position
    timestamp_ms: int
    timestamps_ms: Sequence[int] = field(default=(), compare=False)
    ends_with_damage: bool = field(default=False, compare=False)

    def split(self, position: Position) -> tuple["Batch", "Batch"]:
        """Return the part below `position`, and the rest."""
        at = bisect_left(self.records, position, key=itemgetter(0))
        return (
            Batch(self.records[:at], position, self.timestamp_ms),
            Batch(self.records[at:], self.position, self.timestamp_ms),
        )


BARRIER: Final = Entry(BARRIER_KEY, b"")
"""Record that changes nothing. A map that has applied it has also applied every write acknowledged before its
append."""
