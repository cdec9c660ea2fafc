"""Keeps a revision from getting a second meaning after the log has lost records (ADR 22).

A loss is *pending* from the moment at which a replica knows of it until the log has a `RevisionSkip` above the lost
revisions. Meanwhile no write is planned. A replica learns of a loss in three ways:

| source | evidence |
|---|---|
| its own dropped map | The log ends below the map's position, has another record there, or has a lower revision. |
| a `LossReport` in the log | Another replica has found the loss. |
| the operator, or a person | They know of a new topic, or of a loss that no running replica has seen. |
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


@final
class LostRevisions:
    """The losses that one replica knows of. Its own knowledge outlives its maps.

    Attributes:
        skip: the newest skip in the log; None if there is none.
        find_beginning: returns the log's first offset, as last seen.
    """

    def __init__(self) -> None:
        self.find_beginning: Callable[[], int] = lambda: 0
        self.skip: RevisionSkip | None = None
        self._lost_in_replay = 0  # found since the last complete map
        self._highest_lost = 0  # of all losses that this replica has found, or was told of
        self._reported = 0  # the highest revision in the reports of the log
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
        lost = self._lost_in_replay if self._is_replaying else max(self._highest_lost, self._reported)
        # Only a forged record leads near the limit. A skip beyond it would be ignored, and be repeated without end.
        return Revision(lost if self.skipped_to <= lost < REVISION_LIMIT - TAKE_OVER_REVISIONS else 0)

    def missing_report(self) -> LossReport | None:
        """Return the record that tells the other replicas of a pending loss; None if the log has told them."""
        return LossReport(self.pending) if self.pending > self._reported else None

    def note_lost(self, revision: int) -> None:
        """Note that the log may lack the changes up to `revision`."""
        self._highest_lost = max(self._highest_lost, revision)

    def apply(self, record: LossReport | RevisionSkip) -> None:
        """Apply a record of the log."""
        if isinstance(record, LossReport):
            self._reported = max(self._reported, record.revision)
        elif record.revision >= self.skipped_to:
            self.skip = record

    def map_dropped(self, mark: ReadMark) -> None:
        """Remember how far the dropped map had come. The next replay must find the same log up to there."""
        if self._mark is None or mark.position > self._mark.position:
            self._mark = mark
        self.note_lost(self.pending)  # the report itself may be lost
        self.skip, self._reported, self._is_replaying = None, 0, True

    def check_end(self, end: Position) -> None:
        """Compare the mark with the log's present end."""
        if self._mark is not None and end < self._mark.position:
            self._record_loss(self._mark)

    def check_batch(self, batch: Batch) -> None:
        """Compare the mark with a batch of a replay."""
        mark = self._mark
        if mark is not None and contradicts(batch, mark.last_record):
            self._record_loss(mark)

    def end_replay(self, revision: Revision) -> None:
        """Compare the mark with the revision of the complete map."""
        if self._mark is not None and self._mark.is_complete and revision < self._mark.revision:
            self._record_loss(self._mark)
        self._mark, self._lost_in_replay, self._is_replaying = None, 0, False

    def _record_loss(self, mark: ReadMark) -> None:
        self._lost_in_replay = max(self._lost_in_replay, mark.revision, mark.skipped_to, 1)
        self.note_lost(self._lost_in_replay)
        self._mark = None

    def describe(self, revision: Revision, *, now_ms: int) -> str:
        """Return the warning about a pending or recent loss; empty if there is none. `revision` is the map's."""
        advice = "find the cause in Kafka, and write again what is missing"
        if self.pending:
            return f"the log has lost records, so writes up to revision {self.pending} may be missing; {advice}"
        if self.skip is None or now_ms - self.skip.time_ms > WARNING_SECONDS * 1000:
            return ""
        moment = datetime.fromtimestamp(self.skip.time_ms / 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        outcome = f"the store has skipped to revision {self.skip.revision}"
        if revision < self.skip.revision:
            outcome = "a store without a leader can't skip so many revisions, so let clients discard their ETags"
        return f"the log had lost records, so writes before {moment} may be missing; {outcome}; {advice}"
