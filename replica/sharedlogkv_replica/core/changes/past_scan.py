"""Finds the store's state at a past *point* in a scan of its log, and decides whether the log still has this state.

The history in memory is short, and knows no times. The log reaches further: the state at a point is the result of all
records before it. The point of a moment is the first record after this moment. The point of a revision is the first
change with a higher revision.

Compaction removes a record once a later one with the same key is older than the compaction lag. If the later record is
after the point, the state at the point is lost. So a point is in reach only if one of these holds:

- No offset is missing before the point.
- The record at the point is younger than the lag, and no offset is missing after it. The second condition matters if
  the lag was raised. Compaction keeps only the last batch header of the range that it has cleaned. So a leader's log
  is intact from the end of the first batch after the last gap.

A point before a take-over or before the end of a restore is never in reach, because those records are a copy. A
moment before the first record is refused too, because an undo to a mistyped date would delete all keys.
"""

from dataclasses import dataclass
from typing import NamedTuple, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.control_records import BatchHeader, Ownership, Restore
from sharedlogkv_replica.core.keys import is_own_record, is_user_key
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX
from sharedlogkv_replica.core.records import START, Batch, LogRecord, Position, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, RevisionTracker, is_rev, revision_of


@dataclass(frozen=True, slots=True)
class Target:
    """The wanted state: either at a revision, or at a moment in milliseconds since the epoch."""

    revision: Revision | None = None
    time_ms: int | None = None


class Change(NamedTuple):
    """A record before the point. `rev` is a valid header `slkv-rev`, or `FOREIGN_REV`. A deletion has no value."""

    key: bytes
    rev: bytes
    value: bytes | None


class _Place(NamedTuple):
    position: Position
    revision: Revision
    time_ms: int


@final
class PastScan:
    """One scan. Pass it all batches from the log's beginning on, until `is_complete`.

    Args:
        target: the wanted state.
        key_range: the keys whose changes are wanted.
        end: a position at the end of a batch. The scan ignores all later records.

    Attributes:
        position: the next offset.
    """

    def __init__(self, target: Target, key_range: KeyRange, *, end: Position) -> None:
        self.position = START
        self._target = target
        self._key_range = key_range
        self._end = end
        self._revisions = RevisionTracker()
        self._batch_end = START  # of the newest batch of a leader
        self._point: _Place | None = None
        self._has_gap_before_point = False
        self._awaits_header = False  # no batch header has followed the last gap
        self._intact = _Place(START, Revision(0), 0)  # the first point after the last gap
        self._beginning = _Place(START, Revision(0), 0)  # the first point after the start, a take-over or a restore
        self._store_id: str | None = None

    @property
    def is_complete(self) -> bool:
        """True once the scan has reached its end."""
        return self.position >= self._end

    @property
    def revision(self) -> Revision:
        """The store's revision at the point, once the scan is complete."""
        if self._target.revision is not None:
            return self._target.revision
        return self._find_revision() if self._point is None else self._point.revision

    def add(self, batch: Batch) -> tuple[list[Change], list[LogRecord]]:
        """Process a batch with timestamps. Return the changes in the range and the leases' records before the point."""
        changes: list[Change] = []
        leases: list[LogRecord] = []
        start, end = self._key_range
        for record, time_ms in zip(batch.records, batch.timestamps_ms, strict=True):
            offset, key, value, header = record
            if offset >= self._end:
                break
            if self.position == START:
                self._beginning = _Place(Position(offset + 1), Revision(0), time_ms)
            if offset > self.position:
                self._note_gap(Position(offset + 1), time_ms)
            rev = self._number(offset, header) if key is not None and is_user_key(key) else None
            if self._point is None and self._is_after_target(rev, time_ms):
                self._point = _Place(Position(offset), self._find_revision(), time_ms)
            self.position = Position(offset + 1)
            if key is None or (rev is None and not is_own_record(key, value)):
                continue
            if rev is not None:
                if self._point is None and start <= key and (end is None or key < end):
                    changes.append(Change(key, rev, value))
            elif not key.startswith(LEASE_KEY_PREFIX):
                self._apply_control(record, time_ms)
            elif self._point is None:
                leases.append(record)
        if (position := min(batch.position, self._end)) > self.position:
            self._note_gap(position, batch.timestamp_ms)
            self.position = position
        return changes, leases

    def is_in_reach(self, *, horizon_ms: int) -> bool:
        """Return whether the complete scan has found the wanted state. `horizon_ms` is now minus the compaction lag."""
        is_young = self._point is None or self._point.time_ms > horizon_ms
        is_exact = not self._has_gap_before_point or (is_young and self._is_at_or_after(self._intact))
        return is_exact and self._is_at_or_after(self._beginning)

    def find_oldest_ms(self, *, horizon_ms: int) -> int:
        """Return the moment from which on all moments are in reach, once the scan is complete."""
        if self._intact.position == START:
            return self._beginning.time_ms
        return max(self._beginning.time_ms, self._intact.time_ms, horizon_ms)

    def _is_at_or_after(self, place: _Place) -> bool:
        position = self._end if self._point is None else self._point.position
        return position >= min(place.position, self._end) and self.revision >= place.revision

    def _find_revision(self) -> Revision:
        return self._revisions.revision if self._revisions.is_numbered_by_leader else Revision(self.position)

    def _number(self, offset: int, header: bytes | None) -> bytes:
        if header is not None and is_rev(header):
            return header
        return FOREIGN_REV if self._revisions.is_numbered_by_leader else b"%d" % (offset + 1)

    def _is_after_target(self, rev: bytes | None, time_ms: int) -> bool:
        if self._target.time_ms is not None:
            return time_ms > self._target.time_ms
        return rev is not None and self._target.revision is not None and revision_of(rev) > self._target.revision

    def _note_gap(self, position: Position, time_ms: int) -> None:
        self._has_gap_before_point = self._has_gap_before_point or self._point is None
        self._intact = _Place(position, self._intact.revision, time_ms)
        self._awaits_header = True

    def _apply_control(self, record: LogRecord, time_ms: int) -> None:
        for offset, control in self._revisions.apply([record], self.position):
            if isinstance(control, BatchHeader):
                self._batch_end = Position(offset + 1 + control.records)
                if self._awaits_header:
                    self._intact = _Place(self._batch_end, control.revision, time_ms)
                self._awaits_header = False
            is_take_over = isinstance(control, Ownership) and self._store_id not in (None, control.store_id)
            if is_take_over or isinstance(control, Restore):
                self._beginning = _Place(max(self.position, self._batch_end), self._find_revision(), time_ms)
            if isinstance(control, Ownership):
                self._store_id = control.store_id
