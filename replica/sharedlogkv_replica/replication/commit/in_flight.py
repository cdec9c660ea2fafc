"""The batch in flight: everything that happens when it is sent, and when its append ends.

The result of the append decides about the writes, and about the claim:

| result of the append | writes | claim |
|---|---|---|
| acknowledged | are answered; a leader applies the batch to its map at once | holds |
| `LogUnavailable`, `LogRefused`, `RecordTooLarge` | fail: nothing was written | holds |
| `Fenced` | fail with `NoLeader`: nothing was written, and another replica leads | lost |
| `OutcomeUnknown` with a term | wait until the log shows the outcome (`replication/commit/in_doubt.py`) | lost |
| `OutcomeUnknown` without a term | fail with this error | there is none |

The responses leave before the map applies the batch, so clients do not wait for that work. Both happen in one step of
the event loop, so every later request finds the batch in the map. A write's callback does not, as at a follower.

After a failure, the next batch tests the log, and new writes are refused until it ends (a half-open circuit breaker).
If a batch of several writes is too large for the log, its writes are sent again in smaller batches.

For each batch, `committer.py` calls `begin`, then `succeed` or `fail` unless it is cancelled, then `end`.
"""

import asyncio

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.same_turn import SameTurn
from sharedlogkv_replica.core.control_records import BatchHeader, decode_control_record
from sharedlogkv_replica.core.keys import is_own_record, is_reserved, is_user_key
from sharedlogkv_replica.core.records import Offset, Position
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import Fenced, NoLeader, OutcomeUnknown, RecordTooLarge, ReplicaError
from sharedlogkv_replica.log.own_batches import OwnBatches
from sharedlogkv_replica.replication.commit.batch_builder import BatchBuilder
from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from sharedlogkv_replica.replication.commit.in_doubt import InDoubtBatches, SentBatch
from sharedlogkv_replica.replication.commit.write_queue import (
    BATCH_RECORDS,
    MAX_BATCH_RECORDS,
    RECORDS_PER_APPEND_SECOND,
    WriteQueue,
)
from sharedlogkv_replica.replication.state.applied_state import AppliedState


class InFlightBatch:
    """Carries out the effects of one committer's batches, one batch at a time.

    Args:
        state: has the map, which applies the batches of a leader.
        queue: has the writes.
        in_doubt: answers the writes of a batch.
        builder: needs the last acknowledged batch for the next one.
        window: gets the requests that were carried out.
        commit_delay: learns the size and the duration of each batch.
        own_batches: tells the reader which records it need not read at once.

    Attributes:
        failure: why the log could not be written last time; None if it could.
    """

    def __init__(
        self,
        state: AppliedState,
        queue: WriteQueue,
        *,
        in_doubt: InDoubtBatches,
        builder: BatchBuilder,
        window: IdempotencyWindow,
        commit_delay: CommitDelay,
        own_batches: OwnBatches,
    ) -> None:
        self._state = state
        self._queue = queue
        self._in_doubt = in_doubt
        self._builder = builder
        self._window = window
        self._commit_delay = commit_delay
        self._own_batches = own_batches
        self._announced_end: Position | None = None  # of the current batch
        self._is_sent = False
        self._ended: asyncio.Future[None] | None = None  # made on demand
        self.failure: ReplicaError | None = None

    @property
    def ended(self) -> "asyncio.Future[None] | None":
        """Future that ends with the current batch; None while no batch is in flight."""
        if self._is_sent and self._ended is None:
            self._ended = asyncio.get_running_loop().create_future()
        return self._ended

    def begin(self, batch: SentBatch, *, is_leading: bool) -> None:
        """Note that `batch` is sent now. `is_leading` is True if this replica accepts writes as the leader."""
        assert not self._is_sent, "one batch is in flight at a time"
        self._is_sent = True
        self._in_doubt.add(batch)
        self._queue.outage = self.failure
        if is_leading and not self._builder.is_map_behind:
            self._announced_end = end = Position(batch.position + len(batch.entries))
            self._own_batches.announce(end)

    def succeed(self, batch: SentBatch, first: Offset, sent_at: float, timestamp_ms: int) -> Offset:
        """Answer the writes of a batch that was acknowledged at the offset `first`. Return its last offset.

        `timestamp_ms` is the time that the log has given to the records. Only a leader's batch needs it.

        Raises:
            OutcomeUnknown: another log has taken the batch.
        """
        state, queue, header = self._state, self._queue, batch.header
        if first < batch.position or not state.follows_log:  # an offset below the map's position belongs to another log
            self._in_doubt.fail_all("the log was replaced")
            raise OutcomeUnknown("the log was replaced while the batch was on its way")
        end = first + len(batch.entries)
        self.failure = queue.outage = None
        seconds = clock.monotonic() - sent_at
        queue.upload_rate.note_acknowledged(queue.taken_bytes if batch.writes else 0, seconds)
        most_records = max(BATCH_RECORDS, min(int(seconds * RECORDS_PER_APPEND_SECOND), MAX_BATCH_RECORDS))
        queue.batch_records = min(queue.batch_records * 9 // 8 + 1, most_records)  # a single stall changes little
        self._commit_delay.batch_committed(
            len(batch.writes), queued=len(queue), batch_writes=queue.batch_records, duration_seconds=seconds
        )
        revision_base = end - len(batch.writes) if header is None else 0  # a leader's writes have their revisions
        is_map_as_planned = Position(first) == batch.position and batch in self._in_doubt  # not advanced, not dropped
        with SameTurn():  # the responses leave at its end
            self._in_doubt.batch_written(batch, revision_base)
        if header is not None:
            self._builder.committed_offset = Offset(end - 1)
            self._builder.committed_revision = header.revision
            if state.apply_own_batch(first, batch.entries, timestamp_ms):
                if is_map_as_planned:
                    self._assert_planned_effect(batch, header)
                if header.requests or header.digest is not None:
                    self._window.add(header, timestamp_ms=state.parts.lag.applied_ms, now=clock.monotonic())
        return Offset(end - 1)

    def _assert_planned_effect(self, batch: SentBatch, header: BatchHeader) -> None:
        """Assert that the map, which has just applied the batch, has the revision and the size of the plan."""
        state = self._state
        assert state.parts.revisions.revision == header.revision or _has_unusable_record(batch), (
            "the revision is as planned"
        )
        assert state.store.size_bytes == batch.store_bytes or header.rewrites_below or _has_unusable_record(batch), (
            "the size is as planned"
        )

    def fail(self, batch: SentBatch, error: ReplicaError, sent_at: float) -> None:
        """End the writes of a batch that was not acknowledged."""
        if batch.writes and isinstance(error, OutcomeUnknown):
            self._queue.upload_rate.note_unanswered(self._queue.taken_bytes, clock.monotonic() - sent_at)
        # A transaction can't be split, and control records do not count.
        parts = len(batch.writes) or sum(not is_reserved(entry.key) for entry in batch.entries)
        if isinstance(error, RecordTooLarge) and parts > 1:  # the log accepts less than it has reported
            self._queue.batch_records = parts // 2
            self._in_doubt.take_back(batch)
            return
        if not isinstance(error, (Fenced, RecordTooLarge)):  # these two are not outages of the log
            self.failure = error
        if isinstance(error, Fenced):
            error = NoLeader("another replica leads by now; nothing was written")
        if batch.header is None or not isinstance(error, OutcomeUnknown):
            self._in_doubt.batch_failed(batch, error)

    def end(self) -> None:
        """Note that no batch is in flight any more."""
        if self._announced_end is not None and self._announced_end != self._state.position:
            self._own_batches.withdraw()
        assert self._is_sent, "`begin` comes first"
        self._is_sent = False
        self._queue.outage = None
        self._announced_end = None
        if self._ended is not None:
            self._ended.set_result(None)
            self._ended = None


def _has_unusable_record(batch: SentBatch) -> bool:
    """Return whether the map treats a record of a leader's batch otherwise than the planner assumes.

    The leader does not check the keys and lease ids of its peers. And after a forged batch header, the revision may be
    too high for the next header.
    """
    header = batch.entries[0]
    return decode_control_record(header.key, header.value) is None or not all(
        is_own_record(entry.key, entry.value) if entry.rev is None else is_user_key(entry.key)
        for entry in batch.entries
    )
