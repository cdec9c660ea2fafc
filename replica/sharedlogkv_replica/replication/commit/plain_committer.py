"""The committer that needs no claim: appends barriers and reports, and the writes of the write mode `Leaderless`."""

import asyncio
import contextlib
from collections.abc import Awaitable, Sequence
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.core.control_records import ControlRecord, UnreachableReport, encode_control_record
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import LogRefused, LogUnavailable, RecordTooLarge, ReplicaError
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.commit.committer import APPEND_ERRORS, CommitSettings, Committer
from sharedlogkv_replica.replication.commit.fence_gate import FenceGate
from sharedlogkv_replica.replication.commit.in_doubt import SentBatch
from sharedlogkv_replica.replication.state.applied_state import AppliedState

BARRIER_TIMEOUT_SECONDS: Final = 5.0
"""Timeout of a batch that contains only a barrier. The reads that wait for it have ended by then, and later reads need
the next barrier. A longer write timeout replaces it. A connection that takes longer to open serves the next batch."""

APPEND_TIMEOUT_SHARE: Final = 0.9
"""Without a leader, an append may take this share of the time that is left for the first write. Then the log reports
before the deadline whether anything was written."""

READ_BACK_TIMEOUT_SECONDS: Final = 5.0
"""Time for which a replica without a leader waits until it has read its own owner or skip. Then it tries again."""


class PlainCommitter(Committer):
    """Appends without a claim.

    Args:
        is_writer: True in the write mode `Leaderless`. Otherwise the leader names the log's owner, and skips lost
            revisions. `Committer` describes the other arguments.

    Attributes:
        barriers: number of requested barriers, for the metrics.
        barrier_timeout_seconds: see `BARRIER_TIMEOUT_SECONDS`. It also limits a test of the fence.
        fence_gate: must be open for all but barriers and reports.
    """

    def __init__(
        self,
        log: SharedLog,
        state: AppliedState,
        window: IdempotencyWindow,
        settings: CommitSettings,
        *,
        is_writer: bool,
    ) -> None:
        super().__init__(log, state, window, settings)
        self.barriers = 0
        self.barrier_timeout_seconds = max(BARRIER_TIMEOUT_SECONDS, self._write_timeout_seconds)
        self.fence_gate = FenceGate(log, timeout_seconds=self.barrier_timeout_seconds)
        self._is_writer = is_writer
        self._open_barriers: list[asyncio.Future[Offset]] = []  # in order of arrival, including the batch in flight

    def barrier(self) -> "asyncio.Future[Offset]":
        """Return a future that ends with the offset of the last record of the next batch.

        Every record that was acknowledged before the call has a lower offset. If there is nothing else to append, the
        batch contains a record that changes nothing. A caller that gives up may cancel the future.

        The future's errors:
            LogUnavailable, LogRefused: the log can't be written.
            OutcomeUnknown: the batch was sent, and there was no answer in time.
        """
        barrier: asyncio.Future[Offset] = asyncio.get_running_loop().create_future()
        self.barriers += 1
        if self.queue.outage is not None:
            fail(barrier, LogUnavailable(f"the log can't be written at the moment: {self.queue.outage}"))
        else:
            self._open_barriers.append(barrier)
            self._wake.set()
        return barrier

    def send_report(self, report: UnreachableReport) -> None:
        """Append `report` as a barrier. A failure is ignored, because reports are repeated."""
        if self.queue.outage is None:
            self._builder.barrier_entry = encode_control_record(report)
            self.barrier().cancel()

    def append_records(self, records: Sequence[ControlRecord]) -> "asyncio.Future[Offset]":
        """Append `records` before the next batch, even without a map. The future ends as for a barrier."""
        appended: asyncio.Future[Offset] = asyncio.get_running_loop().create_future()
        self._append_first(lambda: self._send_records(records, appended))
        return appended

    async def _send_records(self, records: Sequence[ControlRecord], appended: "asyncio.Future[Offset]") -> None:
        entries = [encode_control_record(record) for record in records]
        try:
            first = await self._log.append(entries, timeout_seconds=self.barrier_timeout_seconds)
        except APPEND_ERRORS as error:
            fail(appended, error)
        else:
            if not appended.done():
                appended.set_result(Offset(first + len(entries) - 1))

    def _is_batch_due(self) -> bool:
        return bool(self._open_barriers)

    def _lease_holds(self) -> bool:
        return False

    async def _commit(self) -> None:
        if self._is_writer and not self.fence_gate.is_open:
            await self._open_fence_gate()
        is_writer = self._is_writer and self.fence_gate.is_open
        barrier_count = len(self._open_barriers)  # barriers that are requested later need a later batch
        batch = self._builder.build(None, is_writer=is_writer, is_due=barrier_count > 0)
        if batch is None:
            return
        try:
            last = await self._send(batch, sent_at=clock.monotonic(), is_leading=False)
        except APPEND_ERRORS as error:
            if not isinstance(error, RecordTooLarge):  # otherwise the barriers go with the next, smaller batch
                self._end_barriers(barrier_count, error)
            await self._pause_after(batch, error)
            return
        if barrier_count:
            self._end_barriers(barrier_count, last)
        if batch.needs_read_back:  # another replica may have appended at the same time
            with contextlib.suppress(ReplicaError):
                await self._state.offset_waiters.wait(last, timeout_seconds=READ_BACK_TIMEOUT_SECONDS)

    async def _open_fence_gate(self) -> None:
        """Test the log's fence, unless only barriers wait. If the gate stays closed, the waiting writes fail."""
        if not self.queue and self._state.ownership.missing_record() is None and not self._state.lost.pending:
            return
        try:
            self._require_right_to_append()
            await self._test_fence()
        except (LogUnavailable, LogRefused) as error:
            self.queue.fail_waiting(error)

    async def _test_fence(self) -> None:
        """Run the gate's test. After a failure of the log, new writes are refused meanwhile, as during a batch."""
        self.queue.outage = self._in_flight.failure
        try:
            await self.fence_gate.check(for_write=bool(self.queue))
        except LogUnavailable as error:
            self._in_flight.failure = error
            raise
        else:
            self._in_flight.failure = None
        finally:
            self.queue.outage = None

    def _end_barriers(self, count: int, result: Offset | ReplicaError) -> None:
        """End the first `count` barriers."""
        ended, self._open_barriers = self._open_barriers[:count], self._open_barriers[count:]
        for barrier in ended:
            if isinstance(result, ReplicaError):
                fail(barrier, result)
            elif not barrier.done():
                barrier.set_result(result)

    def _append(self, batch: SentBatch) -> Awaitable[Offset]:
        self._require_right_to_append()
        revisions = self._state.parts.revisions
        if batch.writes and revisions.is_numbered_by_leader and revisions.revision > self._state.position:
            raise LogRefused("after a copy, take-over or import, revisions are above the offsets; use writeMode Leader")
        return self._log.append(batch.entries, timeout_seconds=self._find_timeout_seconds(batch))

    def _find_timeout_seconds(self, batch: SentBatch) -> float:
        """Return the timeout of an append. On a thin link, an old first write must not fail all the others."""
        if not batch.writes:
            return self.barrier_timeout_seconds
        left_seconds = batch.writes[0][0].deadline - asyncio.get_running_loop().time()
        upload_seconds = self.queue.upload_rate.estimate_seconds(self.queue.taken_bytes)
        return min(self.append_timeout_seconds, max(0.001, APPEND_TIMEOUT_SHARE * left_seconds, 2 * upload_seconds))

    def _require_right_to_append(self) -> None:
        """Check that this replica may append a batch without a claim. For a leader, the election checks this.

        Raises:
            LogUnavailable: the replica has no map at the moment.
            LogRefused: the log has another owner.
        """
        state = self._state
        if not state.follows_log:
            raise LogUnavailable("the replica does not follow the log at the moment; nothing was written")
        if not state.ownership.may_write:
            raise LogRefused(f"{state.ownership.refusal}")

    async def _stop(self) -> None:
        stopped = LogUnavailable("the replica stops; nothing was written")
        self._refuse_writes(stopped)
        self._end_barriers(len(self._open_barriers), stopped)
