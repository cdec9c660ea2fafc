"""Keeps a revision from getting a second meaning after the log has lost records (ADR 22).

A loss is *pending* from the moment at which a replica knows of it until the log has a `RevisionSkip` above the lost
revisions. Meanwhile no write is planned. A replica learns of a loss in three ways:

| source | evidence |
|---|---|
| its own detached map | The log ends below the map's position, has another record there, or has a lower revision. |
| a `LossReport` in the log | Another replica has found the loss. |
| the operator, or a person | They know of a new topic, or of a loss that no running replica has seen. |

The first report leaves at once. A second one follows the audit, and adds the number of the lost changes. The skip
records the *gap* of the lost revisions, so that every replica refuses their tokens.
"""

from bisect import bisect_left
from collections.abc import Callable
from datetime import UTC, datetime
from operator import itemgetter
from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.control_records import REVISION_LIMIT, LossReport, RevisionSkip
from sharedlogkv_replica.core.leadership.ownership import TAKE_OVER_REVISIONS
from sharedlogkv_replica.core.records import Batch, LogRecord, Position, Revision

WARNING_SECONDS: Final = 86_400
"""Time after a skip for which replicas warn of the loss."""

MAX_LOST_REVISION: Final = (1 << 53) - 1
"""Limit of a revision that a person reports. Many parsers of JSON round higher numbers."""

FILL_LIMIT_OFFSETS: Final = 10_000_000
"""Without a leader, at most this many lost offsets are filled with empty records."""

KEPT_GAPS: Final = 16
"""A skip names the gaps of so many losses."""

_NO_LOSS: Final = LossReport(Revision(0))


class ReadMark(NamedTuple):
    """The point in the log that a dropped map had reached.

    Attributes:
        position: the log had all offsets below this position.
        revision: the highest revision that this replica may have shown.
        last_record: the last record of the map; None if it had none.
        is_complete: False for an interrupted replay. Amid compacted records, its revision may be too high.
        skipped_to: the revision of the map's last skip; 0 if it had none.
    """

    position: Position
    revision: Revision
    last_record: LogRecord | None
    is_complete: bool
    skipped_to: Revision


def contradicts(batch: Batch, record: LogRecord | None) -> bool:
    """Return whether the batch has another record at the offset of `record`. A missing one may have been compacted."""
    if record is None:
        return False
    records = batch.records
    index = bisect_left(records, record[0], key=itemgetter(0))
    return index < len(records) and records[index][0] == record[0] and records[index] != record


def _merge(first: LossReport, second: LossReport) -> LossReport:
    """Return the greater loss in each respect."""
    kept_revision = min(first.kept_revision, second.kept_revision)
    return LossReport(max(first.revision, second.revision), kept_revision, max(first.changes, second.changes))


@final
class LostRevisions:
    """The losses that one replica knows of. Its own knowledge outlives its maps.

    Attributes:
        skip: the newest skip in the log; None if there is none.
        find_beginning: returns the log's first offset, as last seen.
        audited: the result of this replica's own audit of the last loss.
    """

    def __init__(self) -> None:
        self.find_beginning: Callable[[], int] = lambda: 0
        self.skip: RevisionSkip | None = None
        self._lost_in_replay = 0  # found since the last complete map
        self._highest_lost = 0  # of all losses that this replica has found, or was told of
        self.audited = _NO_LOSS
        self._reported = _NO_LOSS  # the log's reports that await a skip
        self._gaps: tuple[tuple[int, int], ...] = ()  # of the last skip, also if the log has lost it
        self._is_replaying = True
        self._mark: ReadMark | None = None  # None once a replay has confirmed or refuted it

    @property
    def skipped_to(self) -> Revision:
        """The revision after the newest skip; 0 if there is none."""
        return Revision(0) if self.skip is None else self.skip.revision

    @property
    def pending(self) -> Revision:
        """The highest lost revision that the store has yet to skip; 0 if there is none."""
        # A replay may not have reached the skip that answers an earlier loss.
        lost = self._lost_in_replay if self._is_replaying else max(self._highest_lost, self._reported.revision)
        # Only a forged record leads near the limit. A skip beyond it would be ignored, and be repeated without end.
        return Revision(lost if self.skipped_to <= lost < REVISION_LIMIT - TAKE_OVER_REVISIONS else 0)

    def missing_report(self) -> LossReport | None:
        """Return the record that tells the other replicas of a pending loss; None if the log has told them."""
        report = _merge(LossReport(self.pending), self._unskipped_audit)
        return report if self.pending and _merge(report, self._reported) != self._reported else None

    @property
    def _unskipped_audit(self) -> LossReport:
        return self.audited if self.audited.revision >= self.skipped_to else _NO_LOSS

    @property
    def _known(self) -> LossReport:
        """All that the log and this replica's audit tell of the pending loss."""
        return _merge(self._reported, self._unskipped_audit)

    @property
    def changes(self) -> int:
        """At least so many changes are gone with the pending loss, or else with the last one."""
        return self._known.changes if self.pending or not self.skip else max(self.skip.changes, self.audited.changes)

    def build_skip(self, revision: Revision, *, gap: tuple[int, int], now_ms: int) -> RevisionSkip:
        """Return the skip to `revision`. `gap` has the store's revisions before and after the skip."""
        gaps = (*self._gaps, (min(gap[0], self._known.kept_revision), gap[1]))
        return RevisionSkip(revision, now_ms, self._known.changes, gaps[-KEPT_GAPS:])

    def is_lost(self, revision: int, *, map_revision: int) -> bool:
        """Return whether the log has lost the state at this revision.

        A read-only store can't skip revisions, so it reuses the lost ones. They count as lost only once the map is
        above all of them, because a token at the map's revision must stay valid.
        """
        is_pending = self._reported.kept_revision < revision <= self._reported.revision
        is_below_map = self.audited.kept_revision < revision <= self.audited.revision < map_revision
        return is_pending or is_below_map or any(before < revision < after for before, after in self._gaps)

    def note_audit(self, report: LossReport) -> None:
        """Note what an audit has found lost."""
        self.audited = report
        self._record_loss(report.revision)

    def forget_audit(self) -> None:
        """Note that the changes are back in the log. Its own skip tells the gaps again."""
        self.audited, self._gaps = _NO_LOSS, ()

    def note_lost(self, revision: int) -> None:
        """Note that the log may lack the changes up to `revision`."""
        self._highest_lost = max(self._highest_lost, revision)

    def apply(self, record: LossReport | RevisionSkip, *, kept_revision: int) -> None:
        """Apply a record of the log. `kept_revision` is an upper bound for this field of a report."""
        if record.revision < self.skipped_to:
            return
        if isinstance(record, LossReport):
            self._reported = _merge(_merge(self._reported, record), LossReport(record.revision, kept_revision))
            return
        self.audited, self.skip, self._gaps = self._unskipped_audit, record, record.gaps or self._gaps
        if record.revision > self._reported.revision:
            self._reported = _NO_LOSS

    def map_dropped(self, mark: ReadMark) -> None:
        """Remember how far the dropped map had come. The next replay must find the same log up to there."""
        if self._mark is None or mark.position > self._mark.position:
            self._mark = mark
        self.note_lost(self.pending)  # the report itself may be lost
        self.audited = self._unskipped_audit
        self.skip, self._reported, self._is_replaying = None, _NO_LOSS, True

    def check_end(self, end: Position) -> None:
        """Compare the mark with the log's present end."""
        if self._mark is not None and end < self._mark.position:
            self._record_loss()

    def check_batch(self, batch: Batch) -> None:
        """Compare the mark with a batch of a replay."""
        mark = self._mark
        if mark is not None and contradicts(batch, mark.last_record):
            self._record_loss()

    def end_replay(self, revision: Revision) -> None:
        """Compare the mark with the revision of the complete map."""
        if self._mark is not None and self._mark.is_complete and revision < self._mark.revision:
            self._record_loss()
        self.map_attached()

    def map_attached(self) -> None:
        """Note that a complete map follows the log."""
        self._mark, self._lost_in_replay, self._is_replaying = None, 0, False

    def _record_loss(self, revision: int = 1) -> None:
        marked = 0 if self._mark is None else max(self._mark.revision, self._mark.skipped_to)
        self._lost_in_replay = max(self._lost_in_replay, marked, revision)
        self.note_lost(self._lost_in_replay)
        self._mark = None

    def describe(self, revision: Revision, *, now_ms: int) -> str:
        """Return the warning about a pending or recent loss; empty if there is none. `revision` is the map's."""
        advice = "find the cause in Kafka, and write again what is missing"
        if changes := self.changes:
            advice = f"at least {changes} {'change is' if changes == 1 else 'changes are'} lost; {advice}"
        if self.pending:
            return f"the log has lost records, so writes up to revision {self.pending} may be missing; {advice}"
        if self.skip is None or now_ms - self.skip.time_ms > WARNING_SECONDS * 1000:
            return ""
        moment = datetime.fromtimestamp(self.skip.time_ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        outcome = f"the store has skipped to revision {self.skip.revision}"
        if revision < self.skip.revision:
            outcome = "a store without a leader can't skip so many revisions, so let clients discard their ETags"
        return f"the log had lost records, so writes before {moment} may be missing; {outcome}; {advice}"
