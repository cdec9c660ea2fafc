"""Revisions: each change of the store has a number. ETags and tokens contain it.

The log says how its changes are numbered, so all replicas agree:

| numbering | from | revision of a change |
|---|---|---|
| by offsets | the beginning of the log, or an `OffsetNumbering` record | offset of its record + 1 |
| by a leader | a claim | one more than the previous revision |

The first leader counts from the offset of its claim, and later leaders continue the count. Each change takes at least
one offset, so a leader's revision is never above the offset of its record. Therefore revisions also increase when
offsets number the changes again. Exception: after a copy, a take-over, a restore or an import from etcd, revisions may
be above the offsets. Then the committer refuses writes in the write mode `Leaderless`.

A leader writes the revision into a Kafka header of the record, `slkv-rev`. Key and value stay plain. The header is
text:

| header | meaning |
|---|---|
| `1043` | Revision 1043 created the key. |
| `1050 1043 3` | Revision 1050 wrote the key. Revision 1043 created it. This is the third write, with the creation. |
| `1051 1043 3`, null value | Revision 1051 deleted the key after three writes. |
| `1051`, null value | Revision 1051 deleted a key that had no revision (`core/storage/foreign_records.py`). |
| `1060 1060 1 694d77aa9e38260f` | Revision 1060 created the key, and attached it to this lease. |

All records of a transaction have the same revision. The numbers are etcd's `mod_revision`, `create_revision` and
`version`. In our API, the *version* of a key is its `mod_revision`.

The map keeps the header as text, because decoding it for every record would slow down a replay.

A record without a valid header gets one from its offset. While leaders number the changes, this is only a
placeholder until the leader has written the key again (`core/storage/foreign_records.py`).

**Requirement:** no replica writes without a leader while another one leads. The operator changes the write mode in two
steps, through `ReadOnly`.
"""

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    BatchHeader,
    Claim,
    ControlRecord,
    LeaderNumbering,
    OffsetNumbering,
    Resignation,
    decode_control_record,
)
from sharedlogkv_replica.core.keys import PREAMBLE_PREFIX
from sharedlogkv_replica.core.records import (
    LEASE_ID_DIGITS,
    NO_LEASE,
    RECORD_OVERHEAD_BYTES,
    LeaseId,
    LogRecord,
    Offset,
    Position,
    Revision,
)

if TYPE_CHECKING:
    from mypy_extensions import i64  # see `core/storage/bounds.py`

_DIGITS: Final = 18  # such a number fits 64 bits
_BLANK: Final = 0x20
_ZERO: Final = 0x30
_NINE: Final = 0x39
_LEASE: Final = re.compile(rb"[0-9a-f]{%d}" % LEASE_ID_DIGITS)

REV_LIMIT_BYTES: Final = 88
"""Upper bound of the bytes that the header adds to a record: its name, three numbers, a lease and the lengths."""

FOREIGN_REV: Final = b"0"
"""Stands for the header of a foreign record, which has no revision yet. Clients see the version 0."""


def record_bound_bytes(key: bytes, value: bytes | None) -> int:
    """Return an upper bound of the bytes that a record with a header `slkv-rev` adds to a batch."""
    return RECORD_OVERHEAD_BYTES + REV_LIMIT_BYTES + len(key) + (0 if value is None else len(value))


def is_rev(header: bytes) -> bool:
    """Return whether a leader may have written `header`. This runs for every record."""
    start = 0
    for count in range(1, 4):
        end = _skip_digits(header, start)
        if not 0 < end - start <= _DIGITS:
            return False
        if end == len(header):
            return count != 2
        if header[end] != _BLANK:
            return False
        start = end + 1
    return _LEASE.fullmatch(header, start) is not None


def _skip_digits(rev: bytes, start: int) -> int:
    """Return the end of the digits from `start` on. Compiled, this is much faster than `split` or a pattern."""
    at: i64 = start
    end: i64 = len(rev)
    while at < end and _ZERO <= rev[at] <= _NINE:
        at += 1
    return at


def revision_digits(rev: bytes) -> bytes:
    """Return `revision_of` as text."""
    return rev[: _skip_digits(rev, 0)]


def revision_of(rev: bytes) -> Revision:
    """Return the revision in a header `slkv-rev`."""
    return Revision(int(rev.partition(b" ")[0]))


def lease_of(rev: bytes) -> LeaseId:
    """Return the lease in a header `slkv-rev`; `NO_LEASE` if it has none. This runs for every record."""
    if len(rev) <= LEASE_ID_DIGITS or rev[-LEASE_ID_DIGITS - 1] != _BLANK or rev.count(b" ") < 3:
        return NO_LEASE
    return LeaseId(rev[-LEASE_ID_DIGITS:].decode("ascii"))


def parse_rev(rev: bytes) -> tuple[int, int, int]:
    """Return etcd's `mod_revision`, `create_revision` and `version` of a key with the header `rev`.

    All three are 1 for `FOREIGN_REV`, because 0 means in etcd that the key does not exist.
    """
    numbers = rev.split(b" ")
    if len(numbers) >= 3:
        return int(numbers[0]), int(numbers[1]), int(numbers[2])
    revision = int(numbers[0]) or 1
    return revision, revision, 1


def build_rev(revision: Revision, previous: bytes | None, *, deletes: bool = False, lease: LeaseId = NO_LEASE) -> bytes:
    """Return the header `slkv-rev` of a write.

    Args:
        revision: revision of the write.
        previous: the header of the value that the write replaces or deletes; None if the key did not exist.
        deletes: True for a deletion.
        lease: the lease of the key after the write.
    """
    if previous is None:
        return b"%d %d 1 %b" % (revision, revision, lease.encode()) if lease else b"%d" % revision
    created, writes = _parse_origin(previous)
    rev = b"%d %b %d" % (revision, created, writes if deletes else writes + 1)
    return b"%b %b" % (rev, lease.encode()) if lease else rev


def join_rev(revision: int, created: int, writes: int, lease: LeaseId) -> bytes:
    """Return the header `slkv-rev` that has these results of `parse_rev` and `lease_of`."""
    if lease:
        return b"%d %d %d %b" % (revision, created, writes, lease.encode())
    return b"%d" % revision if (created, writes) == (revision, 1) else b"%d %d %d" % (revision, created, writes)


def is_successor(rev: bytes, previous: bytes | None, *, deletes: bool) -> bool:
    """Return whether a leader has built the header `rev` from `previous`, so that no write is missing between them."""
    created, writes = _parse_origin(rev)
    if previous is None:
        return writes == 1 and not deletes
    return _parse_origin(previous) == (created, writes if deletes else writes - 1)


def _parse_origin(rev: bytes) -> tuple[bytes, int]:
    """Return the revision that created the key, as text, and the number of its writes."""
    created_at = _skip_digits(rev, 0) + 1
    if created_at > len(rev):
        return rev, 1
    writes_at = _skip_digits(rev, created_at) + 1
    return rev[created_at : writes_at - 1], int(rev[writes_at : _skip_digits(rev, writes_at)])


def list_offsets(offset: Offset, header: BatchHeader) -> range:
    """Return the offsets of the records after the header at `offset` that belong to its batch."""
    return range(offset + 1, offset + 1 + header.records)


class RevisionTracker:
    """Revision of the store, according to the part of the log that was applied.

    Attributes:
        revision: the revision; 0 if the log is empty.
        leader_offset: offset from which leaders count the revisions; None if offsets number them.
        has_batch: True if a leader has written a batch since this offset.
        repeated: the offsets of the last batch whose header has `repeats`. Its records are no changes.
    """

    def __init__(self) -> None:
        self.revision = Revision(0)
        self.leader_offset: Offset | None = None
        self.has_batch = False
        self.repeated = range(0)
        self._own_end = 0  # the log has only the store's own records below this position, without a gap
        self._preamble_records = 0  # among them

    @property
    def is_numbered_by_leader(self) -> bool:
        """True if leaders count the revisions; False if offsets number them."""
        return self.leader_offset is not None

    def apply(
        self, reserved: Iterable[LogRecord], position: Position, headers: dict[bytes, BatchHeader] | None = None
    ) -> list[tuple[Offset, ControlRecord]]:
        """Apply a part of the log, and return its control records.

        Args:
            reserved: the records with reserved keys.
            position: next offset after this part.
            headers: batch headers that were decoded before, by their JSON.
        """
        control: list[tuple[Offset, ControlRecord]] = []
        for offset, key, value, _ in reserved:
            if offset == self._own_end:
                self._own_end += 1
                self._preamble_records += key == PREAMBLE_PREFIX
            known = headers.get(value) if headers and value and key == BATCH_HEADER_KEY else None
            record = decode_control_record(key or b"", value) if known is None else known
            if record is None:
                continue
            control.append((offset, record))
            if self.leader_offset is None and isinstance(record, (BatchHeader, Claim, LeaderNumbering, Resignation)):
                self.leader_offset = offset
            if isinstance(record, BatchHeader):
                self.revision = record.revision
                self.has_batch = True
                if record.repeats:
                    self.repeated = list_offsets(offset, record)
            elif isinstance(record, (Claim, Resignation)) and not self.has_batch:
                self.revision = Revision(max(1, self._count_offsets(offset)))
            elif isinstance(record, OffsetNumbering):
                self.leader_offset = None
                self.has_batch = False
        if self.leader_offset is None:
            self.revision = Revision(self._count_offsets(position))
        return control

    def find_revision(self, position: Position) -> Revision:
        """Return the revision at `position`, if `apply` has got all control records below it, and no later one."""
        return self.revision if self.is_numbered_by_leader else Revision(self._count_offsets(position))

    def _count_offsets(self, position: int) -> int:
        """Return the number of offsets below `position`.

        Until the first key, the preamble of an encrypted log does not count. So every new store begins with etcd's
        first revision.
        """
        return position - self._preamble_records if position <= self._own_end else position
