"""Keeps the history in step with the map, and tells the watches. `core/changes/history.py` has the rules.

`AppliedState` makes these calls for each batch:

1. `note_gap_and_find_restart`. If it returns a position, the follower applies the records before it, and calls
   `restart`.
2. `record`, after it has applied the other records.
3. `map_complete`, unless it still replays the log.
4. `record_merged`, if the batch has crossed a gap on a topic with a short compaction lag.
"""

from collections.abc import Sequence

from sharedlogkv_replica.core.changes.history import History, MergedRevisions
from sharedlogkv_replica.core.changes.past_view import PastViews
from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    BatchHeader,
    ControlRecord,
    OffsetNumbering,
    Ownership,
    Restore,
    RevisionSkip,
)
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget, MemoryPlan
from sharedlogkv_replica.core.reads.completeness import Completeness
from sharedlogkv_replica.core.records import Batch, Offset, Position, Revision
from sharedlogkv_replica.core.revisions import RevisionTracker
from sharedlogkv_replica.core.storage.store import Event, Store
from sharedlogkv_replica.replication.state.watches import Watches


class HistoryRecorder:
    """Records the events of one map.

    Attributes:
        history: the events.
        past_views: the store at past revisions.
        watches: the open watches.
    """

    def __init__(self, store: Store, plan: MemoryPlan, budget: MemoryBudget) -> None:
        self._garbage = store.garbage
        self.history = History(plan.history_bytes)
        self.past_views = PastViews(store, self.history)
        self.watches = Watches(self.history, budget, max_ranges=plan.watched_ranges)
        self._may_lack_records = False  # the map has crossed a gap, and is not complete yet
        self._awaits_header = False  # no batch header has followed this gap yet
        self._store_id: str | None = None

    def note_gap_and_find_restart(
        self, batch: Batch, position: Position, completeness: Completeness, *, may_merge: bool
    ) -> Position | None:
        """Note a gap in `batch`, and return the position at which the history begins again; None if it continues.

        Args:
            batch: the records that the map applies next.
            position: position of the map.
            completeness: knows the gaps.
            may_merge: True if the records across a gap may be merged.
        """
        restart = None
        if position < completeness.intact_from <= batch.position and (self.history.has_every_change or not may_merge):
            restart = completeness.intact_from
            self._may_lack_records = self._awaits_header = True
        if self._awaits_header:  # the gap may be inside a transaction, and only a header tells the next revision
            for offset, key, _, _ in batch.records:
                if key == BATCH_HEADER_KEY and offset >= completeness.intact_from:
                    self._awaits_header = False
                    return Position(offset + 1)
        return restart

    def restart(self, revision: Revision) -> None:
        """Begin the history again at `revision`, which the map has now."""
        self.history.restart(revision)
        self.past_views.clear()
        self.watches.history_restarted()

    def record(
        self, events: list[Event], control: Sequence[tuple[Offset, ControlRecord]], revisions: RevisionTracker
    ) -> None:
        """Add the events of records that the map has applied. `control` has all control records of the batch."""
        history, earlier_revision = self.history, self.history.revision
        if revisions.revision < history.revision:  # the log has lost its end, and a new leader continues it
            self.restart(revisions.revision)
            self.watches.map_lost()
            events = []
        history.add(events, revisions.revision)
        if self._may_lack_records and revisions.is_numbered_by_leader:
            history.verify_previous(events)
        elif self._may_lack_records:  # records without a header do not tell what they replace
            history.previous_unreliable_through = revisions.revision
        self.watches.add(events)
        if control:
            self._check_new_numbering(control, revisions, earlier_revision)
        if history.size_bytes > history.limit_bytes:
            history.trim()
            self.past_views.forget_unreachable()
            self.watches.history_trimmed()

    def _check_new_numbering(
        self, control: Sequence[tuple[Offset, ControlRecord]], revisions: RevisionTracker, header_revision: Revision
    ) -> None:
        """Drop the events before a take-over, a skip, the end of a restore, or the change to numbering by offsets.

        After a take-over or a skip, a client may know revisions that the log lacks. The events of a restore have the
        old versions of their keys, in no order. After a change of the numbering, foreign records will never get their
        events. `header_revision` is the revision before `control`.
        """
        new_oldest_revision = None
        for offset, record in control:
            if isinstance(record, BatchHeader):
                header_revision = record.revision
            elif isinstance(record, OffsetNumbering):
                header_revision = new_oldest_revision = Revision(offset + 1)
            elif isinstance(record, Restore):
                new_oldest_revision = header_revision
                self.watches.map_lost()
            elif isinstance(record, RevisionSkip):
                new_oldest_revision = record.revision if revisions.is_numbered_by_leader else Revision(offset + 1)
            elif isinstance(record, Ownership):
                had_owner = self._store_id is not None or self._may_lack_records  # compaction may have removed it
                if had_owner and record.store_id != self._store_id:
                    is_numbered_by_leader = revisions.leader_offset is not None and offset > revisions.leader_offset
                    new_oldest_revision = header_revision if is_numbered_by_leader else Revision(offset + 1)
                self._store_id = record.store_id
        if new_oldest_revision is not None:
            self.history.forget_through(min(new_oldest_revision, revisions.revision))
            self.past_views.forget_unreachable()
            self.watches.history_restarted()

    def record_merged(self, after: Revision, *, may_lack_records: bool) -> None:
        """Note that the map has applied everything since the revision `after` at once, across a gap."""
        if after < self.history.revision:
            self.history.add_merged(MergedRevisions(after, self.history.revision, may_lack_records))

    def map_complete(self) -> None:
        """Note that the map lacks no record any more."""
        self._may_lack_records = self._awaits_header = False

    def map_lost(self) -> None:
        """Forget everything, and end all watches."""
        self._garbage.add([self.history.restart(Revision(0))])
        self.past_views.clear()
        self.history.hidden_by_foreign.clear()
        self.watches.map_lost()
        self.map_complete()
        self._store_id = None
