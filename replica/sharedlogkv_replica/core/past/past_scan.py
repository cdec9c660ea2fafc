"""Finds the store's state at a past *point* in a scan of its log, and decides whether the log still has this state.

The history in memory is short. The log reaches further: the state at a point is the result of all
records before it. The point of a moment is the first record after this moment. The point of a revision is the first
change with a higher revision.

Compaction removes a record once a later one with the same key is older than the compaction lag. If the later record is
after the point, the state at the point is lost. So a point is in reach if no offset is missing before it. Otherwise it
must be younger than the lag. That alone proves nothing, because the lag may have been shorter. So all of these must
hold too:

- No offset is missing after the point. With a leader, a whole batch lies between the last gap and the point.
- For each record after the point, the scan has the value that it replaces (`predecessors.py`), or there was none.

A record without a leader's header does not tell that it has created its key. Then there is other evidence:

| record | evidence |
|---|---|
| in a log without a leader | The replica's history shows that the key did not exist. |
| a foreign record or a lease | Two batch headers lie between the last gap and it. Compaction leaves only one. |

No point after a damaged record is in reach. Neither is a moment that the log's clock has passed twice.

A point before a take-over or before the end of a restore is never in reach, because those records are a copy. Neither
is a point before a skip, because its state may have had the records that were lost, or a moment before the first
record.

A state out of reach is often true nevertheless. It is *plausible* if it is no copy, if the lag and the gaps allow it,
and if no later record names a predecessor that is missing. `service/past.py` decides who gets such a state.
"""

import enum
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.control_records import BatchHeader, Ownership, Restore, RevisionSkip
from sharedlogkv_replica.core.keys import is_own_record, is_user_key
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX, decode_lease, parse_lease_key
from sharedlogkv_replica.core.past.expiries import Expiries, Expiry
from sharedlogkv_replica.core.past.predecessors import Predecessor, Predecessors
from sharedlogkv_replica.core.records import START, Batch, LogRecord, Offset, Origin, Position, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, RevisionTracker, is_rev, lease_of, revision_of
from sharedlogkv_replica.core.store_ids import is_take_over

ALL_KEYS: Final[KeyRange] = (b"", None)

CLOCK_TOLERANCE_MS: Final = 5000
"""The times of records may fall by this much, as they do when another broker begins to lead the partition."""


@dataclass(frozen=True, slots=True)
class ScanTarget:
    """The wanted state: either at a revision, or at a moment in milliseconds since the epoch."""

    revision: Revision | None = None
    time_ms: int | None = None


class Change(NamedTuple):
    """A record of a user's key. `rev` is a valid header `slkv-rev`, or `FOREIGN_REV`. A deletion has no value."""

    key: bytes
    rev: bytes
    value: bytes | None
    origin: Origin


class ScanStep(NamedTuple):
    """The records of a batch that are before the point.

    Attributes:
        changes: the changes in the range.
        leases: the records of leases, if the range has all keys.
        expiries: the expiries of the changes' leases.
        position: the position after the batch.
    """

    changes: list[Change]
    leases: list[LogRecord]
    expiries: list[Expiry]
    position: Position


class ScanRefusal(enum.Enum):
    """The reasons why a scan can't vouch for a state."""

    DAMAGED = "a record before it is damaged; repair the broker's copy of the topic, or use a backup"
    BEFORE_BEGINNING = "the store's history begins later"
    SKIPPED = "the log has lost writes, which it may have had"
    COMPACTED = "compaction may have removed values that it had"
    AMBIGUOUS = "the times in the log are out of order around it; name a revision instead"


class _Place(NamedTuple):
    position: Position
    revision: Revision
    time_ms: int


def find_rev(offset: int, header: bytes | None, revisions: RevisionTracker) -> bytes:
    """Return the `rev` of a `Change`, for a record with this header `slkv-rev`."""
    if header is not None and is_rev(header):
        return header
    return FOREIGN_REV if revisions.is_numbered_by_leader else b"%d" % (offset + 1)


def is_new_owner(record: Ownership, store_id: str | None, *, has_gap: bool) -> bool:
    """Return whether `record` is a take-over. `store_id` is from the previous such record, which a gap may hide."""
    return record.store_id != store_id if store_id is not None else has_gap and is_take_over(record)


@final
class PastScan:
    """One scan. Pass it all batches from the log's beginning or from a snapshot on, until `is_complete`.

    Args:
        target: the wanted state.
        key_range: the keys whose changes are wanted.
        end: a position at the end of a batch. The scan ignores all later records.
        creates_key: returns True if the change with this revision is known to have replaced no value.
        admit: gets each wanted change, and returns False to leave it out.

    Attributes:
        position: the next offset.
        newest_ms: the time of the last record so far; 0 if there is none.
    """

    def __init__(
        self,
        target: ScanTarget,
        key_range: KeyRange,
        *,
        end: Position,
        creates_key: Callable[[Revision], bool],
        admit: Callable[[Change], bool] = lambda _: True,
    ) -> None:
        self.position = START
        self.newest_ms = 0
        self._creates_key = creates_key
        self._admit = admit
        self._predecessors = Predecessors()
        self._expiries = Expiries()
        self._target = target
        self._key_range = key_range
        self._end = end
        self._revisions = RevisionTracker()
        self._batch_end = START  # of the newest batch of a leader
        self._point: _Place | None = None
        self._has_gap_before_point = False
        self._has_damage_before_point = False
        self._is_ambiguous = False
        self._headers_since_gap = 0
        self._is_rewrite = False  # the newest batch of a leader gives revisions to foreign records
        self._intact = _Place(START, Revision(0), 0)  # the first point after the last sign of compaction
        self._beginning = _Place(START, Revision(0), 0)  # the first point after the start, a take-over or a restore
        self._gapless = self._intact  # like `_intact`, but only by the gaps
        self._original = self._beginning  # like `_beginning`, but without the skips
        self._has_earlier_life = False  # the log has a take-over, a restore or a skip
        self._is_disproved = False
        self._last_rev = FOREIGN_REV  # of the last change that has a revision
        self._store_id: str | None = None

    @property
    def is_complete(self) -> bool:
        """True once the scan has reached its end."""
        return self.position >= self._end

    @property
    def is_numbered_by_leader(self) -> bool:
        """True if a leader numbers the changes at `position`."""
        return self._revisions.is_numbered_by_leader

    @property
    def revision(self) -> Revision:
        """The store's revision at the point, once the scan is complete."""
        if self._target.revision is not None:
            return self._target.revision
        return self._find_revision() if self._point is None else self._point.revision

    @property
    def is_before_creation(self) -> bool:
        """True if the complete scan proves that the target is before the store's first record."""
        is_first = self._target.revision == 0 or (self._point is not None and self._point.position == START)
        return is_first and not (self._has_earlier_life or self._is_ambiguous)

    @property
    def loss(self) -> ScanRefusal | None:
        """The loss in the complete scan that may falsify the state; None if the scan has met none."""
        if self._has_damage_before_point:
            return ScanRefusal.DAMAGED
        is_skipped = self._is_at_or_after(self._original) and not self._is_at_or_after(self._beginning)
        return ScanRefusal.SKIPPED if is_skipped else None

    def add(self, batch: Batch) -> ScanStep:
        """Process a batch."""
        step = ScanStep([], [], [], min(batch.position, self._end))
        start, end = self._key_range
        for record, origin in zip(batch.records, batch.origins, strict=True):
            offset, key, value, header = record
            time_ms = origin.logged_ms
            if offset >= self._end:
                break
            if self.position == START:
                self._beginning = self._original = _Place(Position(offset + 1), Revision(0), time_ms)
            if offset > self.position:
                self._note_gap(Position(offset + 1), time_ms)
            rev = find_rev(offset, header, self._revisions) if key is not None and is_user_key(key) else None
            if self._point is None and self._is_after_target(rev, time_ms):
                self._point = _Place(Position(offset), self._find_revision(), time_ms)
            elif self._point is not None and time_ms < (self._target.time_ms or 0) - CLOCK_TOLERANCE_MS:
                self._is_ambiguous = True
            self.position, self.newest_ms = Position(offset + 1), time_ms
            if key is None or (rev is None and not is_own_record(key, value)):
                continue
            if rev is not None:
                self._last_rev = self._last_rev if rev == FOREIGN_REV else rev
                if start <= key and (end is None or key < end):
                    self._add_change(Change(key, rev, value, origin), step, is_numbered=rev is header)
            elif key.startswith(LEASE_KEY_PREFIX):
                self._add_lease(record, step)
            elif offset not in self._revisions.repeated:
                self._apply_control(record, time_ms)
        if batch.ends_with_damage and batch.position <= self._end and self._point is None:
            self._has_damage_before_point = True
        if step.position > self.position:
            self._note_gap(step.position, max(batch.timestamp_ms, self.newest_ms))
            self.position = step.position
        return step

    def add_snapshot(self, changes: list[Change], position: Position) -> ScanStep:
        """Process keys of a leader's snapshot at `position`. A batch header must follow before the point."""
        step = ScanStep([], [], [], position)
        self.position, self._revisions.leader_offset, self._revisions.has_batch = position, Offset(START), True
        for change in changes:
            self._add_change(change, step, is_numbered=False)
        return step

    def find_refusal(self, *, horizon_ms: int, is_end_young: bool) -> ScanRefusal | None:
        """Return None if the complete scan has found the wanted state.

        Args:
            horizon_ms: the present time of the log, minus the compaction lag.
            is_end_young: True if no record after the end of the scan is older than the lag.
        """
        is_young = is_end_young if self._point is None else self._point.time_ms > horizon_ms
        if self.loss is not None:
            return self.loss
        if self._has_gap_before_point and not (is_young and self._is_at_or_after(self._intact)):
            return ScanRefusal.COMPACTED
        if not self._is_at_or_after(self._beginning):
            return ScanRefusal.BEFORE_BEGINNING
        return ScanRefusal.AMBIGUOUS if self._is_ambiguous else None

    def is_plausible(self, *, horizon_ms: int) -> bool:
        """Return whether nothing in the complete scan speaks against the state that it has found."""
        is_young = self._point is None or self._point.time_ms > horizon_ms
        is_kept = not self._has_gap_before_point or (is_young and self._is_at_or_after(self._gapless))
        return is_kept and self._is_at_or_after(self._original) and not self._is_disproved

    def agrees_with(self, key: bytes, rev: bytes) -> bool:
        """Return False if a present key has not changed since the point, and the complete scan lacks its record."""
        return revision_of(rev) > self.revision or self._predecessors.has_record(key, rev)

    def find_oldest_ms(self, *, horizon_ms: int) -> int:
        """Return the moment from which on all moments are in reach, once the scan is complete."""
        if self._intact.position == START:
            return self._beginning.time_ms
        return max(self._beginning.time_ms, self._intact.time_ms, horizon_ms)

    def _is_at_or_after(self, place: _Place) -> bool:
        position = self._end if self._point is None else self._point.position
        return position >= min(place.position, self._end) and self.revision >= place.revision

    def _find_revision(self) -> Revision:
        return self._revisions.find_revision(self.position)

    def _is_after_target(self, rev: bytes | None, time_ms: int) -> bool:
        if self._target.time_ms is not None:
            return time_ms > self._target.time_ms
        return rev is not None and self._target.revision is not None and revision_of(rev) > self._target.revision

    def _add_change(self, change: Change, step: ScanStep, *, is_numbered: bool) -> None:
        key, rev, value, _ = change
        is_repeat = self.position - 1 in self._revisions.repeated
        if is_repeat and self._predecessors.has_record(key, rev):
            return
        is_numbered = is_numbered and not (self._is_rewrite and self.position <= self._batch_end)
        predecessor = self._predecessors.add(key, rev, deletes=value is None, is_numbered=is_numbered)
        self._check_predecessor(Predecessor.MISSING if is_repeat else predecessor)  # its original is gone
        if self._point is None and self._admit(change):
            step.changes.append(change)
            if lease_id := lease_of(rev):
                step.expiries.extend(self._expiries.add_key(lease_id))

    def _add_lease(self, record: LogRecord, step: ScanStep) -> None:
        key, value = record[1] or b"", record[2]
        if self._key_range == ALL_KEYS:
            self._check_predecessor(self._predecessors.add(key, FOREIGN_REV, deletes=value is None, is_numbered=False))
        if self._point is None:
            lease = None if value is None else decode_lease(value)
            step.expiries.extend(self._expiries.add_lease(parse_lease_key(key), lease, self.newest_ms))
            if self._key_range == ALL_KEYS:
                step.leases.append(record)

    def _check_predecessor(self, predecessor: Predecessor) -> None:
        """Trust no point before the last record, if compaction may have removed the value that it replaces."""
        self._is_disproved |= predecessor is Predecessor.MISSING and self._point is not None
        if predecessor is Predecessor.KNOWN or self._intact.position == START:
            return
        if predecessor is Predecessor.UNKNOWN and (
            self._headers_since_gap > 1 if self.is_numbered_by_leader else self._creates_key(Revision(self.position))
        ):
            return
        self._intact = _Place(max(self.position, self._intact.position), self._intact.revision, self.newest_ms)

    def _note_gap(self, position: Position, time_ms: int) -> None:
        self._has_gap_before_point = self._has_gap_before_point or self._point is None
        self._intact = self._gapless = _Place(position, self._intact.revision, time_ms)
        self._headers_since_gap = 0

    def _apply_control(self, record: LogRecord, time_ms: int) -> None:
        for offset, control in self._revisions.apply([record], self.position):
            if isinstance(control, BatchHeader):
                self._batch_end = Position(offset + 1 + control.records)
                self._is_rewrite = control.rewrites_below > 0
                self._headers_since_gap += 1
                if self._headers_since_gap == 1 and self._intact.position > START:
                    self._intact = self._gapless = _Place(self._batch_end, control.revision, time_ms)
            if isinstance(control, (Restore, RevisionSkip)) or (
                isinstance(control, Ownership)
                and is_new_owner(control, self._store_id, has_gap=self._intact.position > START)
            ):
                self._beginning = _Place(max(self.position, self._batch_end), self._find_revision(), time_ms)
                self._has_earlier_life = True
                if not isinstance(control, RevisionSkip):
                    self._original = self._beginning
                elif revision_of(self._last_rev) < (self._target.revision or 0) < self._beginning.revision:
                    self._is_disproved = True  # the wanted revision itself is lost
            if isinstance(control, Ownership):
                self._store_id = control.store_id
