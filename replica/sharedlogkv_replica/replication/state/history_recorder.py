"""Keeps the history in step with the map, and tells the watches. `core/changes/history.py` has the rules.

`AppliedState` makes these calls for each batch:

1. `note_gap_and_find_restart`. If it returns a position, the follower applies the records before it, and calls
   `restart`. Their events only count as deletions.
2. `record`, after it has applied the other records.
3. `map_complete`, unless it still replays the log.
4. `record_merged`, if the batch has crossed a gap on a topic with a short compaction lag.

A history from a snapshot is served as soon as the replica is Ready. Then it is checked in the background
(`core/changes/history_check.py`), and begins again if it is wrong.
"""

import asyncio
import logging
from collections.abc import Sequence
from typing import Final

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.aio.long_work import WorkQueue
from sharedlogkv_replica.core.changes.deletions import Deletions
from sharedlogkv_replica.core.changes.freed_room import FreedRoom
from sharedlogkv_replica.core.changes.history import History, MergedRevisions
from sharedlogkv_replica.core.changes.history_check import HistoryCheck
from sharedlogkv_replica.core.changes.log_clock import LogClock
from sharedlogkv_replica.core.changes.past_view import PastViews
from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    BatchHeader,
    ControlRecord,
    DeletionSummary,
    LeaderNumbering,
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
from sharedlogkv_replica.core.store_ids import is_take_over
from sharedlogkv_replica.replication.resources.load import BACKGROUND, LoadMeter
from sharedlogkv_replica.replication.state.watches import Watches

logger = logging.getLogger(__name__)

CHECK_PAUSE_SECONDS: Final = 0.01
"""Pause between two steps of a check, which leaves most of the processor to the clients."""

TRIM_SECONDS: Final = 1.0
"""Longest time for which a history above its limit overlooks a shortage of memory, if no record arrives."""


class HistoryRecorder:
    """Records the events of one map.

    Attributes:
        history: the events.
        past_views: the store at past revisions.
        watches: the open watches.
    """

    def __init__(self, store: Store, plan: MemoryPlan, budget: MemoryBudget, load: LoadMeter) -> None:
        self._store = store
        self._load = load
        self._budget = budget
        self._garbage = store.garbage
        self.history = History(plan.history_bytes)
        self.past_views = PastViews(store, self.history)
        self.watches = Watches(store, self.history, budget, max_ranges=plan.watched_ranges)
        self.watches.on_round_end = self._trim
        self._may_lack_records = False  # the map has crossed a gap, and is not complete yet
        self._awaits_header = False  # no batch header has followed this gap yet
        self._store_id: str | None = None
        self._is_repeating = False  # by the last batch header
        self._needs_check = False
        self._check: HistoryCheck | None = None
        self._work = WorkQueue()
        self._freed: FreedRoom | None = None  # None until the map is complete
        self._is_trim_scheduled = False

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
        self.history.deletions.note_gap(revision)
        self.past_views.clear()
        self.watches.history_restarted()

    def record(
        self,
        events: list[Event],
        control: Sequence[tuple[Offset, ControlRecord]],
        revisions: RevisionTracker,
        *,
        before_restart: list[Event],
    ) -> None:
        """Add the events of records that the map has applied. `control` has all control records of the batch."""
        history, earlier_revision = self.history, self.history.revision
        if revisions.revision < history.revision:  # the log has lost its end, and a new leader continues it
            self.restart(revisions.revision)
            history.deletions.restart(revisions.revision)
            self.watches.map_lost()
            before_restart, events = before_restart + events, []
        history.add(events, revisions.revision)
        if self._may_lack_records and revisions.is_numbered_by_leader:
            history.verify_previous(events)
        elif self._may_lack_records:  # records without a header do not tell what they replace
            history.previous_unreliable_through = revisions.revision
        self.watches.add(events)
        if control:
            self._apply_control(control, revisions, earlier_revision)
        history.deletions.add(before_restart + events if before_restart else events)
        self._trim()

    def _trim(self) -> None:
        """Trim the history. In a shortage it gets no freed room, because a deletion may be meant to end it."""
        history, freed, now = self.history, self._freed, clock.monotonic()
        freed_bytes = 0 if freed is None else freed.measure(self._store.size_bytes, now)
        extra_bytes = 0 if self._budget.shortage else freed_bytes
        if history.size_bytes > history.limit_bytes + extra_bytes:
            history.trim(self.watches.find_kept_after(), extra_bytes=extra_bytes)
            self.past_views.forget_unreachable()
            self.watches.history_trimmed()
        if freed is not None and extra_bytes and history.size_bytes > history.limit_bytes:
            self._schedule_trim(min(freed.shrinks_at - now, TRIM_SECONDS))

    def _schedule_trim(self, delay_seconds: float) -> None:
        if not self._is_trim_scheduled:
            self._is_trim_scheduled = True
            asyncio.get_running_loop().call_later(delay_seconds, self._run_scheduled_trim)

    def _run_scheduled_trim(self) -> None:
        self._is_trim_scheduled = False
        idle.note_activity()  # an idle replica would give all freed memory back to the kernel in one long step
        self._trim()

    def _apply_control(
        self, control: Sequence[tuple[Offset, ControlRecord]], revisions: RevisionTracker, header_revision: Revision
    ) -> None:
        """Drop the events before a take-over, a skip, the end of a restore, or the change to numbering by offsets.

        After a take-over or a skip, a client may know revisions that the log lacks. The events of a restore have the
        old versions of their keys, in no order. After a change of the numbering, foreign records will never get their
        events. `header_revision` is the revision before `control`.

        The deletions learn of the same records, and of a leader's summary.
        """
        deletions, new_oldest_revision = self.history.deletions, None
        for offset, record in control:
            if isinstance(record, BatchHeader):
                header_revision, self._is_repeating = record.revision, record.repeats
            elif isinstance(record, OffsetNumbering):
                header_revision = new_oldest_revision = Revision(offset + 1)
                deletions.begin_at(new_oldest_revision)
            elif isinstance(record, Restore):
                deletions.begin_at(Revision(record.revision))
                if not self._is_repeating:
                    new_oldest_revision = header_revision
                    self.watches.map_lost()
            elif isinstance(record, RevisionSkip):
                new_oldest_revision = record.revision if revisions.is_numbered_by_leader else Revision(offset + 1)
                deletions.begin_at(new_oldest_revision)
            elif isinstance(record, Ownership):
                had_owner = self._store_id is not None or self._may_lack_records  # compaction may have removed it
                if had_owner and record.store_id != self._store_id:
                    is_numbered_by_leader = revisions.leader_offset is not None and offset > revisions.leader_offset
                    new_oldest_revision = header_revision if is_numbered_by_leader else Revision(offset + 1)
                    if not self._may_lack_records:
                        deletions.begin_at(new_oldest_revision)
                    elif self._store_id is not None or is_take_over(record):
                        deletions.note_take_over()
                self._store_id = record.store_id
            elif isinstance(record, LeaderNumbering):
                deletions.note_first_leader()
            elif isinstance(record, DeletionSummary):
                deletions.apply_summary(record)
        if new_oldest_revision is not None:
            self.history.forget_through(min(new_oldest_revision, revisions.revision))
            self.past_views.forget_unreachable()
            self.watches.history_restarted()

    def record_merged(self, after: Revision, *, may_lack_records: bool) -> None:
        """Note that the map has applied everything since the revision `after` at once, across a gap."""
        if after < self.history.revision:
            self.history.add_merged(MergedRevisions(after, self.history.revision, may_lack_records))

    def map_complete(self, completeness: Completeness, *, has_skipped_records: bool) -> None:
        """Note that the map lacks no record any more, except for skipped ones."""
        self._may_lack_records = self._awaits_header = False
        if self._freed is None:
            self._freed = FreedRoom(self._store.size_bytes)
        self.history.deletions.map_complete(
            self.history.revision,
            intact_from=completeness.intact_from,
            has_lost_records=has_skipped_records or completeness.may_lack_deletions,
            now_ms=clock.unix_ms(),
        )
        if self._needs_check:
            self._needs_check, self._check = False, HistoryCheck(self._store, self.history)
            self._work.add(self._continue_check)

    def snapshot_loaded(self, owner: Ownership | None, *, is_restoring: bool) -> None:
        """Note that the history comes from a snapshot. The events of a restore have no order, and no reader."""
        self._store_id = None if owner is None else owner.store_id
        self._may_lack_records = self._awaits_header = False
        self._needs_check = not is_restoring

    def _continue_check(self) -> None:
        check, history = self._check, self.history
        if check is None:
            return
        self._load.book_to(BACKGROUND)
        if check.step():
            asyncio.get_running_loop().call_later(CHECK_PAUSE_SECONDS, self._work.add, self._continue_check)
            return
        self._check = None
        if check.problem:
            logger.error("the history from the donor is wrong, so it begins again", extra={"detail": check.problem})
            history.deletions.restart(history.revision)
            self.restart(history.revision)

    def map_lost(self) -> None:
        """Forget everything, and end all watches."""
        self._garbage.add([self.history.restart(Revision(0))])
        self.past_views.clear()
        self.history.hidden_by_foreign.clear()
        self.history.deletions, self.history.clock = Deletions(), LogClock()
        self.watches.map_lost()
        self._may_lack_records = self._awaits_header = self._needs_check = False
        self._store_id = self._check = self._freed = None
