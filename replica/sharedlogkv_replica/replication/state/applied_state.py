"""The applied state: the map, and everything else that the records up to the map's position determine.

The follower (`follower.py`) reads the log, and passes the records here once they may become visible. A leader's
committer passes its own batches. All other parts of the replica read the state, or wait until it has advanced.

A batch is applied within one step of the event loop, so readers never see a part of it.

**Assertions.** The data path checks its invariants once for each batch, and a failed check ends the replica. So a check
must hold for every content of the log, and for every request of a client or peer. Otherwise one record would end all
replicas at each start. For example, a forged batch header can lower the revision, so no check forbids this.

**Snapshots.** A new replica may take this state from a peer, with the peer's mistakes. So a fix of how records are
applied needs a higher `LAYOUT_VERSION` (`core/snapshot/layout.py`), which makes the next rollout replay the log.
"""

import logging
from collections.abc import Callable, Sequence
from itertools import compress
from typing import Final, Protocol

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.access.accounts import ACCOUNTS_PREFIX, AccountChanges, Accounts
from sharedlogkv_replica.core.announced_urls import AnnouncedUrls
from sharedlogkv_replica.core.control_records import (
    BOOKKEEPING_KEYS,
    LEADER_VERSION,
    UNKNOWN_REVISION,
    BatchHeader,
    Claim,
    Compaction,
    ControlRecord,
    LossReport,
    OffsetNumbering,
    Ownership,
    Resignation,
    Restore,
    RevisionSkip,
    Term,
    UrlAnnouncement,
    UrlExpiry,
    WriteStop,
    WriteStopEnd,
    decode_control_record,
    term_of,
)
from sharedlogkv_replica.core.digests import SnapshotNote
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget, MemoryPlan
from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.keys import is_user_key
from sharedlogkv_replica.core.leadership.ownership import OwnershipTracker
from sharedlogkv_replica.core.lease.checkpoint_epoch import CheckpointEpoch
from sharedlogkv_replica.core.lost_revisions import LostRevisions, ReadMark
from sharedlogkv_replica.core.reads.completeness import Completeness, Moment
from sharedlogkv_replica.core.records import (
    START,
    Batch,
    Entry,
    LogRecord,
    Offset,
    Position,
    Revision,
    origins_of,
    records_from,
)
from sharedlogkv_replica.core.repair.common_prefix import CommonPrefix
from sharedlogkv_replica.core.repair.evidence import Detachment, Evidence
from sharedlogkv_replica.core.repair.rules import Fact, Verdict
from sharedlogkv_replica.core.revisions import list_offsets
from sharedlogkv_replica.core.storage.foreign_records import find_foreign
from sharedlogkv_replica.core.storage.store import Event, Store
from sharedlogkv_replica.core.writes.stop_errors import StoreLeft
from sharedlogkv_replica.errors import (
    LogUnavailable,
    NotReady,
    ReplicaError,
)
from sharedlogkv_replica.log.displacements import Displacements
from sharedlogkv_replica.replication.resources.load import LoadMeter
from sharedlogkv_replica.replication.resources.meter import Meter
from sharedlogkv_replica.replication.state.history_recorder import HistoryRecorder
from sharedlogkv_replica.replication.state.map_checks import MapChecks
from sharedlogkv_replica.replication.state.map_parts import MapParts
from sharedlogkv_replica.replication.state.waiters import Waiters

logger = logging.getLogger(__name__)

_INCOMPLETE: Final = Readiness(
    False, Reason.MAP_INCOMPLETE, "the map may lack data, so it is served only if no complete replica runs"
)
_OUTDATED: Final = Readiness(
    False, Reason.MAP_INCOMPLETE, "the log has gone back, so the map is served only once a person accepts the loss"
)


def read_moment() -> Moment:
    """Return the time of both clocks."""
    return Moment(clock.monotonic(), clock.unix_ms())


class OpenSnapshot(Protocol):
    """A snapshot that is being sent while the state advances."""

    def preserve(self, records: Sequence[LogRecord]) -> None:
        """Keep the unsent data that `records` are about to replace."""

    def close(self) -> None:
        """Leave `AppliedState.open_snapshots`."""


class AppliedState:
    """The result of applying the log up to `position`.

    Each run of the follower replaces `parts` and `completeness`. So keep no reference to these across an `await`.

    Attributes:
        store: the map.
        recorder: keeps the history of the map, and serves watches.
        parts: its revision, its lag, and other small parts.
        checks: decides what the replica may do with the map.
        digest_check, difference_reports: parts of `checks`.
        accounts: the users and roles from etcd's API.
        account_listeners: called after the accounts have changed, and when the map becomes complete or is dropped.
        lost: the revisions that the log has lost.
        displacements: the names that forged records displace. The log keeps them up to date.
        is_restoring: True while a restore is awaited or runs. Then clients may not use the map, although it is ready.
        term: the newest term, even if its leader is gone; 0 if no replica has ever led.
        leader_version: version in the claim of this term.
        ownership: owner of the log, and whether this replica may write to it.
        completeness: decides whether the records that were read may be shown.
        first_offset: the offset at which the log is known to begin.
        detached_by: the error that has detached the map, for people.
        is_log_open: False from the detachment until the log was opened again with its id.
        is_stop_requested: True if this replica was told to stop the writes, until the log says so.
        is_leaving: True while a record of a switch (`commit/switch.py`) is in flight or in doubt.
        are_writes_stopped: True if the store takes no writes, and ends no leases (`commit/write_stopper.py`).
        left_listeners: called with True when the store has left the log, and with False after a take-over.
        open_snapshots: the snapshots that this replica sends or appends, and the revisions that backups keep.
        is_unverified: True from the beginning of a snapshot's load until `complete_map`. The state may be wrong.
        log_id: id of the log that is followed; None before it is known.
        has_map: True from the end of a replay until the map is dropped.
        readiness: whether clients may read the map, with the reason.
        offset_waiters: reads that wait for an offset.
        revision_waiters: reads that wait for a revision.
        compaction_waiters: requests that wait for a `compact_revision`.
        records: number of records applied since the start of the process.
        foreign_records: number of records that another program has written since this replica is ready, although a
            leader counts the changes.
        load: counters of the work, for autoscaling.
        budget: the memory of the replica.
        meter: measures the process.
        on_dropped: called when the map is dropped.
        on_failure: ends the follower's run with an exception. One from applying a batch is a bug, and ends the replica.
    """

    def __init__(
        self,
        ownership: OwnershipTracker,
        meter: Meter,
        plan: MemoryPlan,
        budget: MemoryBudget,
        first_offset: Position = START,
    ) -> None:
        """Create the state of an empty log that is not open yet."""
        self._on_applied: Callable[[Sequence[tuple[Offset, ControlRecord]]], None] = lambda _: None
        self._on_lost: Callable[[], None] = lambda: None
        self.on_dropped: Callable[[], None] = lambda: None
        self.on_failure: Callable[[Exception], None] = lambda _: None
        self.budget = budget
        self.meter = meter
        self.load = LoadMeter(meter)
        self.store = Store(plan.store_bytes)
        self.recorder = HistoryRecorder(self.store, plan, budget, self.load)
        self.parts = MapParts()
        self.accounts = Accounts()
        self.account_listeners: list[Callable[[AccountChanges], None]] = []
        self.lost = LostRevisions()
        self.displacements = Displacements()
        self._could_write_before_drop = False  # when the last complete map was dropped
        self.is_restoring = self._awaits_restore = False
        self.term = Term(0)
        self.leader_version = LEADER_VERSION
        self.ownership = ownership
        self.completeness = Completeness(compaction_lag_seconds=0, tombstone_seconds=0)
        self.first_offset = first_offset
        self.checks = MapChecks(self.store, first_offset)
        self.digest_check, self.difference_reports = self.checks.digest_check, self.checks.reports
        self.detached_by = ""
        self.is_log_open = True
        self.is_stop_requested = self.is_leaving = self.are_writes_stopped = self._has_left = False
        self.left_listeners: list[Callable[[bool], None]] = []
        self.open_snapshots: list[OpenSnapshot] = []
        self.is_unverified = False
        self.log_id: str | None = None
        self.has_map = False
        self.readiness = Readiness(False, Reason.STARTING, "the log is not open yet")
        self.offset_waiters = Waiters("offset", lambda: self.parts.lag.position - 1)
        self.revision_waiters = Waiters("revision", lambda: self.parts.revisions.revision)
        self.compaction_waiters = Waiters("compact revision", lambda: self.parts.compact_revision)
        self._all_waiters = (self.offset_waiters, self.revision_waiters, self.compaction_waiters)
        self.records = 0
        self.foreign_records = 0

    def subscribe(
        self,
        *,
        on_applied: Callable[[Sequence[tuple[Offset, ControlRecord]]], None],
        on_lost: Callable[[], None],
    ) -> None:
        """Set the callbacks; to be called before the first record is applied.

        Args:
            on_applied: called after the map has applied records, with the control records among them.
            on_lost: called when the map stops following the log.
        """
        self._on_applied = on_applied
        self._on_lost = on_lost

    def await_restore(self) -> None:
        """Refuse clients until a restore has finished, if the log is new: it has neither keys nor a leader's batch."""
        self._awaits_restore = True
        self._update_is_restoring()

    def _update_is_restoring(self) -> None:
        if self.parts.restore is None:
            self.is_restoring = self._awaits_restore and not self.parts.revisions.has_batch and not len(self.store)
        else:
            self.is_restoring = not self.parts.restore.is_finished
        is_switched = self.is_leaving or self.ownership.successor is not None
        self.are_writes_stopped = self.is_stop_requested or self.parts.is_stop_recorded or is_switched
        self.store.leases.is_paused = self.is_restoring or self.are_writes_stopped

    def set_leaving(self, *, is_leaving: bool) -> None:
        """Set `is_leaving`."""
        self.is_leaving = is_leaving
        self._update_is_restoring()

    def require_not_left(self) -> None:
        """Raise `StoreLeft` if the store has left the log. Then the map may lack acknowledged writes."""
        if self.ownership.successor is not None:
            raise StoreLeft(f"{self.ownership.refusal}")

    def request_stop(self, *, stops: bool) -> None:
        """Set `is_stop_requested`."""
        self.is_stop_requested = stops
        self._update_is_restoring()

    @property
    def position(self) -> Position:
        """Position of the map, which has applied everything below it.

        The reader may be ahead, if records are held back, or behind, after `apply_own_batch`.
        """
        return self.parts.lag.position

    @property
    def follows_log(self) -> bool:
        """True if there is a map, and it takes the log's new records."""
        return self.has_map and self.evidence.detachment is None

    def is_watched(self) -> bool:
        """Return whether a start, a watch or a read waits for the next records."""
        return not self.has_map or len(self.recorder.watches) > 0 or any(len(each) > 0 for each in self._all_waiters)

    def require_attached(self) -> None:
        """Raise `LogUnavailable` if the map is detached. Then no offset of the log says anything about it."""
        if self.evidence.detachment is not None:
            raise LogUnavailable(f"the replica answers only eventual reads: {self.detached_by}; do not restart it")

    @property
    def has_skipped_records(self) -> bool:
        """See `Evidence`."""
        return self.evidence.has_skipped_records

    @property
    def evidence(self) -> Evidence:
        """See `MapChecks`."""
        return self.checks.evidence

    @property
    def verdict(self) -> Verdict:
        """See `MapChecks`."""
        return self.checks.verdict

    @property
    def lacks_records(self) -> bool:
        """True if the map is known to lack records that the store once had, and no person has accepted this."""
        return Fact.INCOMPLETE in self.verdict.facts

    def staleness_ms(self) -> int | None:
        """Return the maximum age in milliseconds of an acknowledged write that the map may lack. None if unknown."""
        return self.parts.freshness.staleness_ms(read_moment())

    @property
    def may_report_loss(self) -> bool:
        """True if the log belongs to this replica's store. During a replay, the dropped map tells this."""
        return self.is_log_open and (self.ownership.may_write if self.has_map else self._could_write_before_drop)

    def detach(self, detachment: Detachment, error: ReplicaError, *, acknowledged_end: Position) -> None:
        """Keep the map as it is, because `error` keeps it from following the log. See `drop_map` for the arguments."""
        if self.evidence.detachment is None:
            self._leave_log(error, acknowledged_end)
        self.evidence.detachment, self.detached_by, self.is_log_open = detachment, str(error), False
        self.judge()

    def rewind(self, prefix: CommonPrefix) -> None:
        """Move a detached map back to the end of a prefix that lacks only bookkeeping."""
        parts = self.parts
        self.store.own_records, parts.superseded_records = prefix.own_records, prefix.superseded_records
        parts.last_record, parts.last_record_ms = prefix.last_record, prefix.last_record_ms
        parts.lag.position, parts.urls, parts.checkpoint_epoch = prefix.position, AnnouncedUrls(), CheckpointEpoch()
        parts.snapshot_note = SnapshotNote(*[each if each < prefix.position else 0 for each in parts.snapshot_note])
        parts.revisions.apply([], prefix.position)  # the revision falls if offsets number the changes
        self.recorder.record([], [], parts.revisions, before_restart=[])
        self.digest_check.forget_marks()
        self.difference_reports.clear()

    def attach(self) -> None:
        """Let a detached map follow the log again. The election gets the records that it has forgotten."""
        parts = self.parts
        parts.lag.end, parts.lag.awaited, parts.freshness.awaited = self.position, None, None
        self.completeness.rewind(self.position)
        control_records: list[tuple[Offset, ControlRecord]] = []
        for offset, key, value, _ in sorted(
            {*self.store.own_records.newest.values(), *parts.superseded_records.list_all()}
        ):
            if key and key.startswith(BOOKKEEPING_KEYS) and (record := decode_control_record(key, value)):
                control_records.append((offset, _keep_leadership(record)))
        self.term = Term(0)
        self._apply_control_records(control_records)
        self._on_applied(control_records)
        self.lost.map_attached()
        if self.lost.pending:
            self.accounts.keep_copy()  # without a copy, the skip could close the store in doubt
        self.evidence.attach()
        self.judge()

    def _leave_log(self, error: ReplicaError, acknowledged_end: Position) -> None:
        """End everything that relies on the map's place in the log, and remember this place."""
        position = max(self.position, acknowledged_end)
        revision = self.parts.revisions.revision if self.parts.revisions.is_numbered_by_leader else Revision(position)
        mark = ReadMark(position, revision, self.parts.last_record, self.has_map, self.lost.skipped_to)
        if self.is_unverified:  # a wrong snapshot must not look like a loss of the log
            mark = ReadMark(START, Revision(0), None, False, Revision(0))
            self.term, self.leader_version, self.is_unverified = Term(0), LEADER_VERSION, False
        self.lost.map_dropped(mark)
        self._could_write_before_drop = self.may_report_loss
        for snapshot in list(self.open_snapshots):
            snapshot.close()
        self._on_lost()
        self._fail_waiters(error)

    def _fail_waiters(self, error: ReplicaError) -> None:
        for waiters in self._all_waiters:
            waiters.fail_all((NotReady if isinstance(error, NotReady) else type(error))(*error.args))

    def drop_map(self, readiness: Readiness, error: ReplicaError, *, acknowledged_end: Position = START) -> None:
        """Forget all applied records, and take the given `readiness`. Waiting reads fail with `error`.

        `acknowledged_end` is the position after this replica's own last batch, which the map may not have yet.
        """
        if self.evidence.detachment is None:
            self._leave_log(error, acknowledged_end)
        self.has_map, self.is_log_open, self.readiness = False, True, readiness
        self.on_dropped()
        self.store.clear()
        self.checks.clear()
        self.recorder.map_lost()
        self.parts = MapParts()
        self._update_is_restoring()
        self._announce_accounts(self.accounts.clear())
        self._fail_waiters(error)

    def complete_map(self) -> None:
        """Note that a replay has ended, and become Ready if the log's owner and the verdict allow it."""
        self.has_map, self.is_unverified = True, False
        self.checks.end_replay()
        self.recorder.map_complete(self.completeness, has_skipped_records=self.has_skipped_records)
        self.judge()
        self._announce_accounts(AccountChanges(set(), set()))
        self.check_owner()

    def _announce_accounts(self, changes: AccountChanges) -> None:
        for listener in self.account_listeners:
            listener(changes)

    def judge(self) -> None:
        """Decide the verdict from the evidence, and serve or stop serving. `repair/repairer.py` does the rest."""
        evidence = self.evidence
        if not self.has_map:
            if evidence.detachment is None:
                return
            if evidence.decide().is_last_copy:  # detached while it caught up, and no better map will come
                self.has_map = evidence.has_skipped_records = True
        if self.checks.decide(self.completeness, self.position) and self.has_map:
            self._announce_accounts(AccountChanges(set(), set()))
            self._update_readiness()

    def check_owner(self) -> None:
        """Become Ready, unless the log has another owner. A replica that is Ready already stays Ready."""
        if self.has_map:
            self._update_readiness()
        if self._has_left != (self.ownership.successor is not None):
            self._has_left, self.is_stop_requested = not self._has_left, False
            self.set_leaving(is_leaving=False)
            for waiters in self._all_waiters if self._has_left else ():
                waiters.fail_all(StoreLeft(f"{self.ownership.refusal}"))
            for listener in self.left_listeners:
                listener(self._has_left)
        self._update_is_restoring()
        if self.ownership.refusal is not None:
            logger.warning("the log has another owner", extra={"detail": self.ownership.refusal})

    def _update_readiness(self) -> None:
        refusal, is_ready = self.ownership.refusal, self.readiness.ready
        if refusal is not None and not is_ready:
            self.readiness = Readiness(False, Reason.LOG_OWNED_ELSEWHERE, refusal)
        elif not self.verdict.serve.allows(does_already=is_ready):
            self.readiness = _OUTDATED if Fact.OUTDATED in self.verdict.facts else _INCOMPLETE
            self.recorder.watches.map_lost()
        elif self.evidence.detachment is not None:
            self.readiness = Readiness(True, Reason.SERVING, f"serving what the map has; {self.detached_by}")
        else:
            self.readiness = Readiness(True, Reason.SERVING, "serving")

    def load_reserved(self, records: Sequence[LogRecord], position: Position) -> None:
        """Apply some records with reserved keys from a snapshot at `position`. The history does not learn of them."""
        control_records, _ = self._apply_to_store(Batch(records, position, 0))
        self._apply_control_records(control_records)
        self._on_applied([(offset, _keep_leadership(record)) for offset, record in control_records])

    def end_snapshot(self, position: Position) -> None:
        """Take the position of the snapshot that was loaded."""
        self._update_is_restoring()
        self.parts.lag.observe_applied(position, 0)
        self.parts.last_lease_revision = self.parts.revisions.revision
        self.evidence.is_replay = False

    def apply_own_batch(self, first: Offset, entries: Sequence[Entry], timestamp_ms: int) -> bool:
        """Apply a batch of this replica as the leader, before the reader delivers it.

        `on_applied` is not called, because the committer already knows the outcome.

        Args:
            first: offset of the batch's first record, from the acknowledgement.
            entries: the records of the batch.
            timestamp_ms: their timestamp, from the acknowledgement.

        Returns:
            False if the map can't apply the batch now, because it lacks earlier records or was dropped. If the map
                lacks earlier records, the reader delivers the batch after them.
        """
        if not self.follows_log or self.position != Position(first):
            return False
        records = records_from(first, entries)
        self._apply_to_map(Batch(records, Position(first + len(records)), 0, origins_of(entries, timestamp_ms)))
        return True

    def apply_new_records(self, batch: Batch) -> None:
        """Apply those records of the batch that the map does not have yet.

        Records below the map's position are skipped, because they could replace a newer value.
        """
        if batch.position <= self.position:
            self.parts.lag.observe_applied(self.position, batch.timestamp_ms)  # tells the time of the log
            return
        if batch.records and batch.records[0][0] < self.position:
            _, batch = batch.split(self.position)
        position, revision, completeness = self.position, self.parts.revisions.revision, self.completeness
        self.apply(batch)
        self.recorder.map_complete(completeness, has_skipped_records=self.has_skipped_records)
        if not self.recorder.history.has_every_change and completeness.gapless_from > position:
            self.recorder.record_merged(revision, may_lack_records=completeness.intact_from > position)

    def apply(self, batch: Batch) -> None:
        """Apply a batch that begins at the map's position."""
        self._on_applied(self._apply_to_map(batch))

    def _apply_to_map(self, batch: Batch) -> Sequence[tuple[Offset, ControlRecord]]:
        """Apply the batch, and return its control records. After an exception, the map is no longer served."""
        position, revision, history = self.position, self.parts.revisions.revision, self.recorder.history
        restarts = history.restarts
        try:
            assert batch.position >= position, "the position never falls"
            assert not batch.records or batch.records[0][0] >= position, "no record is applied twice"
            assert history.revision == revision, "the history is in step with the map"
            control_records = self._advance(batch)
            assert self.parts.revisions.revision >= revision or history.restarts > restarts, (
                "the revision falls only with a restart of the history"
            )
        except Exception as error:
            self.has_map = False
            self.readiness = Readiness(False, Reason.STOPPING, "a batch could not be applied, so the replica ends")
            self.on_failure(error)
            raise
        return control_records

    def _advance(self, batch: Batch) -> Sequence[tuple[Offset, ControlRecord]]:
        self.load.begin_batch(batch)
        control_records: list[tuple[Offset, ControlRecord]] = []
        before_restart: list[Event] = []
        rest, may_merge = batch, self.has_map and not self.parts.revisions.is_numbered_by_leader
        restart = self.recorder.note_gap_and_find_restart(batch, self.position, self.completeness, may_merge=may_merge)
        if restart is not None:
            before, rest = batch.split(restart)
            control_records, before_restart = self._apply_to_store(before)
            self._check_digests(control_records)
            self.recorder.restart(self.parts.revisions.revision)
        later_control_records, events = self._apply_to_store(rest)
        self._check_digests(later_control_records)
        control_records += later_control_records
        if self.has_skipped_records and self.parts.revisions.is_numbered_by_leader:
            self.recorder.history.verify_previous(events)
        self.recorder.record(events, control_records, self.parts.revisions, before_restart=before_restart)
        self._apply_control_records(control_records)
        if self.is_restoring:
            self._update_is_restoring()
        if batch.records:
            self.parts.last_record, self.parts.last_record_ms = batch.records[-1], batch.origins[-1].logged_ms
        self.records += len(batch.records)
        self.parts.lag.observe_applied(batch.position, batch.timestamp_ms)
        self.parts.freshness.observe_applied(batch.position)
        if self.checks.is_due or self.has_skipped_records:
            self.judge()
        for waiters in self._all_waiters:
            if waiters.has_targets:
                waiters.release()
        return control_records

    def _apply_control_records(self, control_records: Sequence[tuple[Offset, ControlRecord]]) -> None:
        for offset, record in control_records:
            self.parts.checkpoint_epoch.apply(offset, record)
            if not isinstance(record, BatchHeader):
                self._apply_control_record(offset, record)
            elif record.digest is not None and record.digest.describes(self.log_id, offset):
                self.parts.snapshot_note = self.parts.snapshot_note.merge(record.digest.snapshot_note)

    def _apply_control_record(self, offset: Offset, record: ControlRecord) -> None:
        match record:
            case Ownership():
                self.ownership.apply(record)
                if self.has_map:
                    self.check_owner()
            case Claim():
                self.term, self.leader_version = term_of(offset), record.version
                self.parts.last_leader = record.replica
            case Resignation():  # compaction may have removed its claim
                self.parts.last_leader = self.parts.last_leader or record.claim.replica
                self.term = max(self.term, min(record.term, term_of(offset)))  # a copied log may have lower offsets
            case Compaction():
                self.parts.previous_compact_revision, self.parts.compact_revision = (
                    self.parts.compact_revision,
                    record.revision,
                )
            case Restore():
                self.parts.restore = record
                self._update_is_restoring()
            case LossReport() | RevisionSkip():
                has_leader = self.parts.revisions.is_numbered_by_leader
                self.lost.apply(record, kept_revision=UNKNOWN_REVISION if has_leader else offset)
            case UrlAnnouncement() | UrlExpiry():
                self.parts.urls.apply(record)
            case WriteStop() | WriteStopEnd():
                self.parts.is_stop_recorded = record == WriteStop(self.log_id or "")
                self._update_is_restoring()
            case _:
                self.checks.apply(offset, record, self.log_id or "")

    def _check_digests(self, control_records: Sequence[tuple[Offset, ControlRecord]]) -> None:
        """Compare the digests in the part of a batch that the store has just applied."""
        completeness = self.completeness
        # Between the old position and a gap's end, the map may lack records that compaction has removed.
        is_complete = self.has_map and max(completeness.gapless_from, completeness.intact_from) <= self.position
        self.checks.compare(control_records, self.log_id, is_complete=is_complete)

    def _apply_to_store(self, batch: Batch) -> tuple[list[tuple[Offset, ControlRecord]], list[Event]]:
        """Apply the batch to the store and its revision. Return its control records and its events."""
        store, revisions = self.store, self.parts.revisions
        records_without_rev, repeated, lease_changes = (
            store.records_without_rev,
            revisions.repeated,
            store.leases.changes,
        )
        events: list[Event] = []
        for snapshot in self.open_snapshots:
            snapshot.preserve(batch.records)
        own_records = store.apply(batch.records, events, batch.origins)
        self.recorder.history.clock.observe(batch.origins)
        control_records = revisions.apply(own_records, batch.position, self.completeness.last_headers)
        self.parts.superseded_records.apply(own_records, control_records)
        if store.leases.changes > lease_changes:
            self.parts.last_lease_revision = revisions.revision
        changes = batch.records
        if events and revisions.repeated.stop > changes[0][0]:  # the batch has repeats
            changes, events = _drop_repeats(changes, events, control_records, repeated)
        for record in own_records:
            key = record[1]
            if key is not None and key.startswith(ACCOUNTS_PREFIX):
                self._announce_accounts(self.accounts.apply(own_records))
                break
        if store.records_without_rev > records_without_rev or store.foreign.pending:
            leader_offset = revisions.leader_offset
            if any(isinstance(each, OffsetNumbering) for _, each in control_records):
                self.recorder.history.hidden_by_foreign.clear()  # the foreign records are ordinary keys now
            count = store.foreign.apply(batch.records, dict(control_records), leader_offset=leader_offset)
            if self.has_map:
                self.foreign_records += count
            if count:
                self.recorder.history.deletions.note_foreign_record()
            if leader_offset is not None:
                is_foreign = find_foreign(changes, leader_offset=leader_offset)
                events = self.recorder.history.convert_foreign(events, is_foreign)
        return control_records, events


def _drop_repeats(
    records: Sequence[LogRecord], events: list[Event], control: Sequence[tuple[Offset, ControlRecord]], earlier: range
) -> tuple[list[LogRecord], list[Event]]:
    """Return the records that change a key, and their events. `earlier` is `RevisionTracker.repeated` before them."""
    repeats = [
        earlier,
        *(list_offsets(at, each) for at, each in control if isinstance(each, BatchHeader) and each.repeats),
    ]
    user_records = [record for record in records if record[1] is not None and is_user_key(record[1])]
    is_change = [not any(record[0] in offsets for offsets in repeats) for record in user_records]
    return list(compress(user_records, is_change)), list(compress(events, is_change))


def _keep_leadership(record: ControlRecord) -> ControlRecord:
    """Reduce a batch header to the fields for the election. Its digest and its requests count only from the log."""
    if not isinstance(record, BatchHeader):
        return record
    return BatchHeader(record.term, record.batch, record.records, record.revision, standbys=record.standbys)
