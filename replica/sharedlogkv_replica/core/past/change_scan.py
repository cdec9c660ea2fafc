"""Finds the changes between two points in a scan of the log, and tells after which revision none of them is missing.

`past_scan.py` vouches for one state or refuses it. This scan passes on every change that the log still has, because
even the remains of compaction are of use: they include the last change of each key that exists.

| in the log | the changes are complete after |
|---|---|
| a gap in the offsets, without a leader | the gap |
| a gap in the offsets, with a leader | the next batch, because only its header tells a revision |
| a take-over or a restore, whose earlier records are a copy | its batch |
| a skip over lost revisions | its batch |
| changes that `historyStarts` hides | the highest start in the ranges |

A gap after the last wanted change does not count. Foreign records have no revision, so only their rewrite is a change.
"""

import enum
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    CLAIM_KEY,
    NUMBERING_KEY,
    BatchHeader,
    OffsetNumbering,
    Ownership,
    Restore,
    RevisionSkip,
)
from sharedlogkv_replica.core.keys import is_own_record, is_user_key
from sharedlogkv_replica.core.past.past_scan import Change, ScanTarget, find_rev, is_new_owner
from sharedlogkv_replica.core.records import NO_ORIGIN, START, Batch, LogRecord, Position, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, RevisionTracker, revision_of
from sharedlogkv_replica.core.tenants.history_starts import NO_STARTS, HistoryStarts

_KEYS_OF_LEADERS: Final = (BATCH_HEADER_KEY, CLAIM_KEY, NUMBERING_KEY)


class HoleCause(enum.Enum):
    """The reasons why changes may be missing."""

    COMPACTION = "compaction"
    RESTORE = "restore"
    TAKE_OVER = "take-over"
    LOST_RECORDS = "lost-records"
    HIDDEN = "hidden"


class Hole(NamedTuple):
    """Changes may be missing up to this revision, and up to this time in ms since the epoch."""

    revision: Revision
    time_ms: int
    cause: HoleCause


@final
class ChangeScan:
    """One scan. Pass it all batches from the log's beginning, or from a header before `after`, up to `end`.

    Args:
        ranges: the keys whose changes are wanted.
        after: the changes after this point are wanted; None for all.
        until: the changes up to this point are wanted; None for all.
        end: a position at the end of a batch. The scan ignores all later records.
        starts: the changes up to these revisions are left out.

    Attributes:
        position: the next offset.
    """

    def __init__(
        self,
        ranges: Sequence[KeyRange],
        *,
        after: ScanTarget | None,
        until: ScanTarget | None,
        end: Position,
        starts: HistoryStarts = NO_STARTS,
    ) -> None:
        self.position = START
        self._ranges = ranges
        self._after = after
        self._until = until
        self._end = end
        self._starts = starts
        self._hidden_through = Revision(max((starts.find_for_range(*each) for each in ranges), default=0))
        self._hidden_ms = 0  # the time of that revision
        self._revisions = RevisionTracker()
        self._until_revision: Revision | None = None  # set once the scan has passed `until`
        self._hole: Hole | None = None
        self._open_cause: HoleCause | None = None  # of a hole that lasts until the next batch header
        self._store_id: str | None = None
        self._transaction = Revision(0), NO_ORIGIN  # of the last change

    @property
    def revision(self) -> Revision:
        """The revision at `until` or at the end, once the scan is complete."""
        return self._find_revision() if self._until_revision is None else self._until_revision

    @property
    def hole(self) -> Hole | None:
        """The last hole among the wanted changes, once the scan is complete; None if none of them is missing."""
        hole = self._hole
        if hole is not None and self._open_cause is not None:
            hole = hole._replace(revision=max(hole.revision, self.revision))
        if self._hidden_through > (0 if hole is None else hole.revision):
            time_ms = max(self._hidden_ms, 0 if hole is None else hole.time_ms)
            hole = Hole(self._hidden_through, time_ms, HoleCause.HIDDEN)
        return hole if hole is not None and is_after(self._after, hole.revision, hole.time_ms) else None

    def add(self, batch: Batch) -> list[Change]:
        """Process a batch, and return its wanted changes."""
        changes, time_ms = list[Change](), batch.timestamp_ms
        for record, origin in zip(batch.records, batch.origins, strict=True):
            offset, key, value, header = record
            time_ms = origin.logged_ms
            if offset >= self._end:
                break
            is_change = key is not None and is_user_key(key)
            rev = find_rev(offset, header, self._revisions) if is_change else FOREIGN_REV
            if offset > self.position:
                is_led = rev is header if is_change else key in _KEYS_OF_LEADERS
                self._note_gap(Position(offset), time_ms, HoleCause.COMPACTION, is_led=is_led)
            self._check_until(revision_of(rev), time_ms)
            self.position = Position(offset + 1)
            if key is None or offset in self._revisions.repeated:
                continue
            if rev == FOREIGN_REV:
                if not is_change and is_own_record(key, value):
                    self._apply_control(record, time_ms)
                continue
            revision = revision_of(rev)
            if origin.user or revision != self._transaction[0]:  # the last records of a transaction may lack the user
                self._transaction = revision, origin
            if revision <= self._hidden_through:  # of any key, so that the hole does not tell whether a key existed
                self._hidden_ms = max(self._hidden_ms, self._transaction[1].time_ms)
            if self._is_wanted(key, revision, self._transaction[1].time_ms):
                changes.append(Change(key, rev, value, self._transaction[1]))
        if (position := min(batch.position, self._end)) > self.position:
            cause = HoleCause.LOST_RECORDS if batch.ends_with_damage else HoleCause.COMPACTION
            self._note_gap(position, max(time_ms, batch.timestamp_ms), cause, is_led=False)
        return changes

    def _find_revision(self) -> Revision:
        return self._revisions.find_revision(self.position)

    def _is_wanted(self, key: bytes, revision: Revision, time_ms: int) -> bool:
        return (
            any(start <= key and (end is None or key < end) for start, end in self._ranges)
            and (revision > self._hidden_through or revision > self._starts.find_for_key(key))
            and is_after(self._after, revision, time_ms)
            and (self._until is None or not is_after(self._until, revision, time_ms))
        )

    def _check_until(self, revision: Revision, time_ms: int) -> None:
        until = self._until
        if until is not None and self._until_revision is None and is_after(until, revision, time_ms):
            self._until_revision = self._find_revision() if until.revision is None else until.revision

    def _note_gap(self, position: Position, time_ms: int, cause: HoleCause, *, is_led: bool) -> None:
        """Skip to `position`. `is_led` is True if a leader wrote the next record; its claim may be gone."""
        self.position = position
        if self._until_revision is None:
            self._note_hole(time_ms, cause)
            if is_led or self._revisions.is_numbered_by_leader:
                self._open_cause = cause

    def _note_hole(self, time_ms: int, cause: HoleCause) -> None:
        earlier_ms = 0 if self._hole is None else self._hole.time_ms
        self._hole = Hole(self._find_revision(), max(time_ms, earlier_ms), cause)

    def _apply_control(self, record: LogRecord, time_ms: int) -> None:
        for _, control in self._revisions.apply([record], self.position):
            if isinstance(control, (BatchHeader, OffsetNumbering)) and self._open_cause is not None:
                self._note_hole(time_ms, self._open_cause)
                self._open_cause = None
            elif isinstance(control, Restore):
                self._transaction = Revision(0), NO_ORIGIN
                self._note_hole(time_ms, HoleCause.RESTORE)
            elif isinstance(control, RevisionSkip):
                self._note_hole(time_ms, HoleCause.LOST_RECORDS)
            elif isinstance(control, Ownership):
                if is_new_owner(control, self._store_id, has_gap=self._hole is not None):
                    self._note_hole(time_ms, HoleCause.TAKE_OVER)
                self._store_id = control.store_id


def is_after(point: ScanTarget | None, revision: Revision, time_ms: int) -> bool:
    """Return whether a change is after `point`. All changes are after None."""
    if point is None:
        return True
    return revision > (point.revision or 0) if point.time_ms is None else time_ms > point.time_ms
