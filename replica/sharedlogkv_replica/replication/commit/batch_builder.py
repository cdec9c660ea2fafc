"""Decides what the committer's next batch contains, and builds its records. `committer.py` appends them.

A batch contains the waiting writes. In the write mode `Leader`, it begins with a batch header, which carries the term.
A batch header without writes is a heartbeat.

If only barriers were requested, the batch contains one record that changes nothing. An `UnreachableReport`
changes nothing either, so it is appended as a barrier.

In the write mode `Leaderless`, offsets number the changes. If a leader has counted them before, the first batch begins
with a record that says so (`core/revisions.py`).

| situation | planned records |
|---|---|
| The map has not applied the leader's last batch. | none: writes can't be planned, and heartbeats continue |
| The log does not name its owner yet (`core/leadership/ownership.py`). | the owner; writes wait until the map has it |
| The store leaves the log (`switch.py`). | the owner with the successor |
| The log has lost records (`core/lost_revisions.py`). | a skip; writes wait until the map has it |
| The log lacks accounts or leases, or has displaced records (`recovery_writer.py`). | their records |
| The log's summary of the deletions is getting old (`core/changes/deletions.py`). | a new summary |
| The last batch had no room for its digest or a snapshot's record. | none: a heartbeat carries it |
| Foreign records wait for a revision. | their rewrites, once in `REWRITE_INTERVAL_SECONDS` |
| otherwise | the effects of the waiting writes |
"""

import math
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import (
    Compaction,
    LeaderNumbering,
    OffsetNumbering,
    Ownership,
    Restore,
    RestorePhase,
    Term,
    WriteStopEnd,
    encode_control_record,
)
from sharedlogkv_replica.core.leadership.ownership import first_revision_after_take_over
from sharedlogkv_replica.core.lost_revisions import FILL_LIMIT_OFFSETS
from sharedlogkv_replica.core.records import BARRIER, Entry, Offset, Revision, entry_bound_bytes
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.plan_locks import PlanLocks
from sharedlogkv_replica.replication.commit.digest_writer import DigestWriter
from sharedlogkv_replica.replication.commit.in_doubt import SentBatch
from sharedlogkv_replica.replication.commit.recovery_writer import RecoveryWriter
from sharedlogkv_replica.replication.commit.write_queue import BATCH_HEADER_BYTES, PlannedWrite, WriteQueue
from sharedlogkv_replica.replication.state.applied_state import AppliedState

REWRITE_INTERVAL_SECONDS: Final = 1.0
"""Shortest time between two batches that rewrite foreign records, so that writes of clients are not held up."""

FIRST_SUMMARY_SECONDS: Final = 3.0
"""Time from a claim to the leader's first summary. The writes that have waited for a leader go first."""


class BatchBuilder:
    """Builds the batches of one committer.

    Args:
        state: has the map against which conditions are checked.
        queue: the accepted writes.
        window: the completed requests, for the digests.
        leader_lease_holds: see `WriteQueue.take_batch`.
        records_users: False if the records name no user.

    Attributes:
        committed_offset: offset of the last record acknowledged in this term.
        committed_revision: revision of the store after the last acknowledged batch.
        standbys: names of the standbys for the next batch header; empty if there is nothing new.
        barrier_entry: record of the next batch that has neither a term nor writes.
        digest_writer: adds digests to the batch headers.
        snapshot_record: ends the next batch of a leader that has room for it (`snapshot_publisher.py`).
    """

    def __init__(
        self,
        state: AppliedState,
        queue: WriteQueue,
        window: IdempotencyWindow,
        *,
        leader_lease_holds: Callable[[], bool],
        records_users: bool,
    ) -> None:
        self._state = state
        self._queue = queue
        self._leader_lease_holds = leader_lease_holds
        self._records_users = records_users
        self.committed_offset = Offset(-1)
        self.committed_revision = Revision(0)
        self.standbys: tuple[str, ...] = ()
        self.barrier_entry = BARRIER
        self.digest_writer = DigestWriter(state, window)
        self.snapshot_record: Entry | None = None
        self._had_no_room = False  # for `snapshot_record`
        self._recovery_writer = RecoveryWriter(state, queue)
        self._plan_locks: PlanLocks | None = None
        self._batch_number = 0
        self._producer_id = -1  # of the last claim
        self._next_rewrite_at = clock.monotonic()
        self._next_summary_at = math.inf
        self._is_clients_turn = False  # True after a rewrite, so that slow rewrites do not starve clients

    @property
    def is_map_behind(self) -> bool:
        """True if the map has not applied the last batch of this leader yet."""
        return self._state.position <= self.committed_offset

    def note_claim(self, offset: Offset, producer_id: int) -> None:
        """Note that a claim was acknowledged at `offset`. The following batches belong to its term."""
        self.committed_offset, self._producer_id, self._batch_number = offset, producer_id, 0
        self._plan_locks = None
        self._next_summary_at = clock.monotonic() + FIRST_SUMMARY_SECONDS
        self._recovery_writer = RecoveryWriter(self._state, self._queue)

    def build(
        self, term: Term | None, *, is_writer: bool, is_due: bool, switch: Ownership | None = None
    ) -> SentBatch | None:
        """Return the next batch, with its writes taken from the queue. Return None if there is nothing to append.

        Args:
            term: term of the batch header; None for a batch without a header.
            is_writer: False if the batch may only be a heartbeat or a barrier.
            is_due: True if a heartbeat or a barrier needs a batch, even if there is nothing to write.
            switch: the only record of the batch, if the store leaves the log.
        """
        is_map_behind = self.is_map_behind
        ownership = self._state.ownership.missing_record() if is_writer and not is_map_behind else None
        planner = self._create_planner(term, ownership)
        writes: list[PlannedWrite] = []
        skips = is_writer and not is_map_behind and self._state.lost.pending > 0
        if switch is not None:
            planner.entries.append(encode_control_record(switch))
        elif ownership is not None:
            planner.entries.append(encode_control_record(ownership))
            if self._state.ownership.successor is not None:  # a take-over reopens the log
                planner.entries.append(encode_control_record(WriteStopEnd()))
        elif skips:
            planner.entries.extend(self._fill_lost_offsets() if term is None else self._skip_lost_revisions(planner))
        elif is_writer and term is not None and not is_map_behind and (own := self._plan_own_records()):
            planner.add_own_records(own, repeats=bool(self._state.displacements.by_name))
        elif term is not None and (self.digest_writer.needs_heartbeat or self._had_no_room):
            is_due = True
        elif not is_map_behind:
            self._is_clients_turn = is_writer and term is not None and self._is_rewrite_due()
            if self._is_clients_turn:
                self._plan_rewrites(planner)
            else:
                writes = self._queue.take_batch(planner, leader_lease_holds=self._leader_lease_holds)
        assert is_writer or not writes, "a leader writes only in its term"
        if not writes and not planner.entries and not is_due:
            return None
        if term is not None:
            return self._build_with_header(term, planner, writes)
        # Without a leader, the service (`writes.py`, `backups.py`) lets only a plain put or deletion through.
        assert not writes or len(writes) == len(planner.entries), "without a leader, each write takes one offset"
        entries = planner.entries or [self.barrier_entry]
        self.barrier_entry = BARRIER
        if writes and self._state.parts.revisions.is_numbered_by_leader:
            entries = [encode_control_record(OffsetNumbering()), *entries]
        needs_read_back = ownership is not None or skips
        return SentBatch(writes, position=self._state.position, entries=entries, needs_read_back=needs_read_back)

    def _skip_lost_revisions(self, planner: BatchPlanner) -> list[Entry]:
        """Raise the revision of a leader's batch, and return its records. etcd's API reports the past as compacted."""
        accounts, is_recovered = self._recovery_writer.plan_skip()
        if not is_recovered:
            return accounts
        now_us = clock.unix_us()
        revision = first_revision_after_take_over(max(planner.revision, self._state.lost.pending), now_us=now_us)
        skip = self._state.lost.build_skip(revision, gap=(planner.revision, revision), now_ms=now_us // 1000)
        planner.revision = revision
        return [*accounts, encode_control_record(Compaction(revision)), encode_control_record(skip)]

    def _fill_lost_offsets(self) -> list[Entry]:
        """Return the next empty records for the lost offsets. Return the skip once there are enough, or too many."""
        lost, position = self._state.lost.pending, self._state.position
        if position < lost <= position + FILL_LIMIT_OFFSETS:
            fitting = max(1, self._queue.batch_room_bytes // self._queue.bound_bytes(BARRIER.key, b""))
            return [BARRIER] * min(lost - position, self._queue.batch_records, fitting)
        revision, gap = Revision(max(lost, position) + 1), (position, min(lost, position) + 1)
        return [encode_control_record(self._state.lost.build_skip(revision, gap=gap, now_ms=clock.unix_ms()))]

    def _create_planner(self, term: Term | None, ownership: Ownership | None) -> BatchPlanner:
        state = self._state
        revision: Revision | None = None  # without a leader, offsets number the changes
        if term is not None:
            revision = self.committed_revision if self.is_map_behind else state.parts.revisions.revision
            if ownership is not None and state.ownership.current is not None:
                revision = first_revision_after_take_over(revision, now_us=clock.unix_us())
            if self._plan_locks is None and not self.is_map_behind:
                self._plan_locks = PlanLocks(revision)
        return BatchPlanner(
            state.store,
            revision=revision,
            room_bytes=self._queue.batch_room_bytes,
            now=clock.monotonic(),
            past_views=state.recorder.past_views,
            compact_revision=state.parts.compact_revision,
            restore=state.parts.restore,
            accounts=state.accounts,
            plan_locks=self._plan_locks,
            records_users=self._records_users,
            record_growth_bytes=self._queue.record_growth_bytes,
        )

    def _plan_own_records(self) -> list[Entry]:
        summary = self._take_due_summary()
        return self._recovery_writer.plan() if summary is None else [summary]

    def _take_due_summary(self) -> Entry | None:
        state, now = self._state, clock.monotonic()
        if now < self._next_summary_at or not state.has_map:
            return None
        deletions = state.recorder.history.deletions
        room_bytes = self._queue.batch_room_bytes - self._queue.record_growth_bytes
        self._next_summary_at = now + deletions.summary_seconds
        return deletions.summarize(state.parts.revisions.revision, now_ms=clock.unix_ms(), room_bytes=room_bytes)

    def _is_rewrite_due(self) -> bool:
        if not self._state.store.foreign.pending or clock.monotonic() < self._next_rewrite_at:
            return False
        return not (self._is_clients_turn and len(self._queue) > 0)

    def _plan_rewrites(self, planner: BatchPlanner) -> None:
        """Fill a batch with foreign records. A record that is too large for any batch keeps its weak ETag."""
        self._next_rewrite_at = clock.monotonic() + REWRITE_INTERVAL_SECONDS
        room_bytes = self._queue.batch_room_bytes
        for key, (_, value) in self._state.store.foreign.pending.items():
            size_bytes = self._queue.bound_bytes(key, value)
            if size_bytes > self._queue.batch_room_bytes:
                continue
            room_bytes -= size_bytes
            if room_bytes < 0 or len(planner.entries) >= self._queue.batch_records:
                return
            planner.add_rewrite(key, value, position=self._state.position)

    def _build_with_header(self, term: Term, planner: BatchPlanner, writes: list[PlannedWrite]) -> SentBatch:
        if not self._state.parts.revisions.has_batch:
            planner.entries.insert(0, encode_control_record(LeaderNumbering()))
            if (
                self._state.is_restoring and self._state.parts.restore is None
            ):  # from now on, the log says that it waits
                planner.entries.insert(1, encode_control_record(Restore(RestorePhase.AWAITED)))
        self._batch_number += 1
        header = planner.batch_header(term, batch=self._batch_number, standbys=self.standbys)
        self.standbys = ()
        growth_bytes = self._queue.record_growth_bytes * len(planner.entries)
        room_bytes = self._queue.batch_room_bytes + BATCH_HEADER_BYTES - growth_bytes
        self._had_no_room = False
        if self.snapshot_record is not None and (writes or not planner.entries):
            room_bytes -= self._queue.record_growth_bytes
            batch = [encode_control_record(header), *planner.entries, self.snapshot_record]
            self._had_no_room = bool(writes) and sum([entry_bound_bytes(each) for each in batch]) > room_bytes
            if not self._had_no_room:
                planner.entries.append(self.snapshot_record)
                header = replace(header, records=header.records + 1)
        header = self.digest_writer.add_to(header, planner.entries, room_bytes=room_bytes)
        entries = [encode_control_record(header), *planner.entries]
        return SentBatch(
            writes, header, self._producer_id, self._state.position, entries=entries, store_bytes=planner.size_bytes
        )
