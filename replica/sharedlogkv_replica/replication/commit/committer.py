"""The committer appends what this replica writes: one batch after the other, in every write mode.

While one batch is in flight, the next one collects writes. So all writes of a batch share the latency of one append,
and throughput rises with the load. Measurements showed no gain from more than one batch in flight.

This module decides when to append, and waits for the log. The steps before and after this wait need no coroutine, and
are compiled: `batch_builder.py` decides what a batch contains, and `in_flight.py` carries out the result of its append.

In the write mode `Leader`, a batch is appended under the leader's claim (`FencedWriter`). Claims and resignations are
appended between two batches.

In the write mode `Leader`, a replica has two committers. One appends writes, heartbeats, claims and resignations. The
other one appends only barriers, so that linearizable reads never wait for a claim. In the write mode `Leaderless`, one
committer does both.

Caller's duties: run `run()` in one supervised task, and await `drain()` before cancelling it. In the write mode
`Leader`, call `record_applied` for each control record that the map applies, and `map_lost` when the map is dropped.
"""

import asyncio
import collections
import contextlib
import secrets
from collections.abc import Callable, Collection, Coroutine, Sequence
from typing import Any, Final, Protocol, TypeAlias

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.core.control_records import (
    ControlRecord,
    LossReport,
    ProducerIdentity,
    Resignation,
    Term,
    UnreachableReport,
    encode_control_record,
)
from sharedlogkv_replica.core.leadership.election import Election
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import (
    Fenced,
    LogRefused,
    LogUnavailable,
    NoLeader,
    OutcomeUnknown,
    RecordTooLarge,
    ReplicaError,
)
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.log.fenced_writer import AcknowledgedClaim
from sharedlogkv_replica.replication.commit.batch_builder import BatchBuilder
from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from sharedlogkv_replica.replication.commit.in_doubt import InDoubtBatches, SentBatch
from sharedlogkv_replica.replication.commit.in_flight import InFlightBatch
from sharedlogkv_replica.replication.commit.write_queue import QueueLimits, WriteQueue
from sharedlogkv_replica.replication.state.applied_state import AppliedState

MAX_STANDBYS: Final = 8
"""Maximum number of standbys in a batch header. A name has up to 63 bytes."""

APPEND_TIMEOUT_SECONDS: Final = 10.0
"""Timeout of one append or claim. It is longer than Kafka needs to elect another leader of the partition. The term may
end earlier (`LeaderLease.append_deadline`). Then the waiting writes go to the next leader, and the batch in flight
still gets its result."""

BARRIER_TIMEOUT_SECONDS: Final = 5.0
"""Timeout of a batch that contains only a barrier. The reads that wait for it have ended by then, and later reads need
the next barrier."""

APPEND_TIMEOUT_SHARE: Final = 0.9
"""Without a leader, an append may take this share of the time that is left for the first write. Then the log reports
before the deadline whether anything was written."""

READ_BACK_TIMEOUT_SECONDS: Final = 5.0
"""Time for which a replica without a leader waits until it has read its own owner or skip. Then it tries again."""

RETRY_PAUSE_SECONDS: Final = 0.05
"""Pause after a failed batch."""

TERM_CHECK_SECONDS: Final = 0.25
"""Interval at which the committer checks whether the term has ended, while it waits for the map."""

_APPEND_ERRORS: Final = (Fenced, LogUnavailable, LogRefused, OutcomeUnknown, RecordTooLarge)
_NOT_LEADING: Final = NoLeader("this replica does not lead; nothing was written")


class CommitterCallbacks(Protocol):
    """The part of the `ElectionDriver` that the committer uses."""

    def read_lease_holds(self) -> bool:
        """Return whether this replica leads, and no other replica can lead now."""
        ...

    def on_append_deadline(self) -> None:
        """The log has not acknowledged a batch for so long that this leader may append no more."""
        ...

    def on_claimed(self, claimed: AcknowledgedClaim, *, sent_at: float) -> None:
        """A claim was acknowledged. `sent_at` is the time before it was sent (monotonic clock, seconds)."""
        ...

    def on_claim_failed(self, error: ReplicaError) -> None:
        """A claim failed with one of the errors of `FencedWriter.claim`."""
        ...

    def on_claim_lost(self, *, fenced: bool) -> None:
        """The claim no longer holds: another replica has claimed (`fenced`), or the outcome of a batch is unknown."""
        ...

    def on_resigned(self, error: ReplicaError | None) -> None:
        """The resignation is in the log, or it failed with `error`."""
        ...


_ElectionRequest: TypeAlias = Callable[[CommitterCallbacks], Coroutine[Any, Any, None]]
"""Appends a claim or a resignation, and reports the result to the callbacks."""


class Committer:
    """Appends writes and barriers, and in the write mode `Leader` also heartbeats, claims and resignations.

    Attributes:
        queue: the accepted writes.
        in_doubt: sent batches whose outcome is not known yet.
        term: the term in which this replica accepts writes as the leader; None while it does not lead.
        barriers: number of requested barriers, for the metrics.
        heartbeats: number of acknowledged heartbeats, for the metrics.
        resignations: number of acknowledged resignations, for the metrics.
    """

    def __init__(
        self,
        log: SharedLog,
        state: AppliedState,
        window: IdempotencyWindow,
        *,
        batch_limit_bytes: int,
        needs_term: bool,
        only_barriers: bool = False,
        limits: QueueLimits | None = None,
    ) -> None:
        """Create the committer, which writes nothing before `run`.

        Args:
            log: the log to append to.
            state: has the map against which conditions are checked.
            window: requests that were already carried out.
            batch_limit_bytes: size of the largest batch, until the log reports its own limit.
            needs_term: True in the write mode `Leader`: writes are accepted only between `start_term` and `end_term`,
                and `attach_election` is required before `run`.
            only_barriers: True for the second committer in the write mode `Leader`.
            limits: limits of the queue.
        """
        self._log = log
        self._fenced_writer = log.fenced_writer() if needs_term else None
        self._writes_without_term = not needs_term and not only_barriers
        self._state = state
        self._election: Election | None = None
        self._callbacks: CommitterCallbacks | None = None
        self._wake = asyncio.Event()
        self._commit_delay = CommitDelay(self._wake)
        self.queue = WriteQueue(
            window,
            self._commit_delay,
            limits=limits or QueueLimits(),
            batch_limit_bytes=batch_limit_bytes,
            refusal=_NOT_LEADING if needs_term else None,
        )
        self.in_doubt = InDoubtBatches(self.queue)
        self._builder = BatchBuilder(state, self.queue, leader_lease_holds=self._lease_holds)
        self._in_flight = InFlightBatch(
            state,
            self.queue,
            in_doubt=self.in_doubt,
            builder=self._builder,
            window=window,
            commit_delay=self._commit_delay,
            own_batches=log.own_batches,
        )
        self.term: Term | None = None
        self.barriers = self.heartbeats = self.resignations = 0
        self._election_requests: collections.deque[_ElectionRequest] = collections.deque()
        self._loss_report: tuple[LossReport, asyncio.Future[None]] | None = None  # until it is sent
        self._heartbeat_term: Term | None = None  # None unless a heartbeat is due
        self._open_barriers: list[asyncio.Future[Offset]] = []  # in order of arrival, including the batch in flight
        self._busy_since: float | None = None
        self._idle = asyncio.Event()
        self._idle.set()

    def attach_election(self, election: Election, callbacks: CommitterCallbacks) -> None:
        """Connect the committer to the election; required before `run` if the committer needs a term."""
        self._election, self._callbacks = election, callbacks

    @property
    def in_flight(self) -> "asyncio.Future[None] | None":
        """Future that ends with the current batch; None while no batch is in flight.

        Other replicas may have applied the batch before this replica receives the acknowledgement.
        """
        return self._in_flight.ended

    @property
    def committed_offset(self) -> Offset:
        """Offset of the last record acknowledged in this term. A read index is never below it."""
        return self._builder.committed_offset

    @property
    def standbys(self) -> tuple[str, ...]:
        """Names of the standbys for the next batch header; empty if there is nothing new."""
        return self._builder.standbys

    @standbys.setter
    def standbys(self, names: tuple[str, ...]) -> None:
        self._builder.standbys = names

    @property
    def append_age_seconds(self) -> float:
        """Seconds since the current append or claim began; 0 if there is none."""
        return 0.0 if self._busy_since is None else clock.monotonic() - self._busy_since

    def barrier(self) -> "asyncio.Future[Offset]":
        """Return a future that ends with the offset of the last record of the next batch.

        Only a committer with `needs_term=False` has barriers.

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

    def report_loss(self, report: LossReport) -> "asyncio.Future[None]":
        """Append `report` before the next batch, even without a map. The future has the errors of a barrier.

        Only a committer with `needs_term=False` does this. Make one call at a time.
        """
        appended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._loss_report = report, appended
        self._wake.set()
        return appended

    # --- requests of the election driver ---

    def send_report(self, report: UnreachableReport) -> None:
        """Append `report` as a barrier. A failure is ignored, because reports are repeated."""
        if self.queue.outage is None:
            self._builder.barrier_entry = encode_control_record(report)
            self.barrier().cancel()

    def claim(
        self, build_batch: Callable[[ProducerIdentity], Sequence[Entry]], *, open_producer_ids: Collection[int]
    ) -> None:
        """Queue a claim. The callbacks report its result."""
        self._election_requests.append(lambda callbacks: self._claim(build_batch, open_producer_ids, callbacks))
        self._wake.set()

    def resign(self, record: Resignation) -> None:
        """Queue a resignation, after `end_term`. The callbacks report its result."""
        self._election_requests.append(lambda callbacks: self._resign(encode_control_record(record), callbacks))
        self._wake.set()

    def start_term(self, term: Term) -> None:
        """Accept writes from now on, in the term of the last claim."""
        self.term = term
        state = self._state
        epoch = state.checkpoint_epoch.find(
            intact_from=state.completeness.intact_from, is_take_over=state.ownership.missing_record() is not None
        )
        if state.has_skipped_records or state.lost.pending:  # a missing record may have removed a checkpoint
            epoch = 0
        state.store.leases.start_timers(epoch or 1 + secrets.randbits(48))  # a term may recur in a copy of the log
        self.queue.refusal = None
        self._wake.set()

    def end_term(self, reason: str) -> None:
        """Accept no more writes. Writes that were not sent yet fail with `NoLeader`."""
        self.term = self._heartbeat_term = None
        self._log.own_batches.withdraw()
        self._state.store.leases.stop_timers()
        self.queue.refusal = _NOT_LEADING
        self.queue.fail_waiting(NoLeader(f"{reason}; nothing was written"))

    def send_heartbeat(self, term: Term) -> None:
        """Send a heartbeat, even if writes are not accepted yet. A batch with writes serves as a heartbeat too."""
        self._heartbeat_term = term
        self._wake.set()

    # --- events of the log ---

    def record_applied(self, offset: Offset, record: ControlRecord) -> None:
        """Process a control record that the map has applied. It may show the outcome of a batch."""
        self.in_doubt.record_applied(offset, record, gapless_from=self._state.completeness.gapless_from)

    def map_lost(self) -> None:
        """Fail all batches in doubt, because the log that could show their outcome is gone."""
        self.in_doubt.fail_all("the log was replaced or lost records")

    # --- the append loop ---

    async def run(self) -> None:
        """Append until cancelled. Then sent writes fail with `OutcomeUnknown`, and the other writes are not sent."""
        try:
            while True:
                if self._election_requests:
                    assert self._callbacks is not None, "claims and resignations need callbacks"
                    await self._election_requests.popleft()(self._callbacks)
                elif self._loss_report is not None:
                    await self._send_loss_report(*self._loss_report)
                elif self._heartbeat_term is not None or self._open_barriers or self.queue:
                    await asyncio.sleep(0)  # writes that arrive in this turn of the loop join the batch
                    is_urgent = self._heartbeat_term is not None or self._open_barriers
                    if not is_urgent and self._commit_delay.is_useful(len(self.queue)):
                        with self._commit_delay:
                            await self._wake.wait()
                    else:
                        await self._commit()
                else:
                    self._idle.set()
                    self._wake.clear()
                    await self._wake.wait()
                    self._idle.clear()
                    if self._has_lone_write():  # waking took a turn of the loop, so other writes have had their chance
                        await self._commit()
        finally:
            self._idle.set()
            self._election_requests.clear()
            self.term = self._heartbeat_term = None
            stopped = LogUnavailable("the replica stops; nothing was written")
            self.queue.refusal = stopped if self._fenced_writer is None else _NOT_LEADING
            self.queue.fail_waiting(self.queue.refusal)
            self.in_doubt.fail_all("the replica stopped")
            self._end_barriers(len(self._open_barriers), stopped)
            if self._fenced_writer is not None:
                await self._fenced_writer.close()

    def _has_lone_write(self) -> bool:
        """Return whether a single write waits, and neither other writes nor the election are expected to go first."""
        return len(self.queue) == 1 and not self._election_requests and not self._commit_delay.is_useful(1)

    async def drain(self) -> None:
        """Wait until nothing is queued or in flight. The caller sets the timeout."""
        while not self._idle.is_set() or self._election_requests or self.queue:
            self._idle.clear()
            await self._idle.wait()

    async def _claim(
        self,
        build_batch: Callable[[ProducerIdentity], Sequence[Entry]],
        open_producer_ids: Collection[int],
        callbacks: CommitterCallbacks,
    ) -> None:
        assert self._fenced_writer is not None
        sent_at = self._busy_since = clock.monotonic()
        try:
            claimed = await self._fenced_writer.claim(
                build_batch, open_producer_ids=open_producer_ids, timeout_seconds=APPEND_TIMEOUT_SECONDS
            )
        except _APPEND_ERRORS as error:
            callbacks.on_claim_failed(error)
        else:
            self._in_flight.failure = None
            self._builder.note_claim(claimed.offset, claimed.producer.producer_id)
            callbacks.on_claimed(claimed, sent_at=sent_at)
        finally:
            self._busy_since = None

    async def _resign(self, entry: Entry, callbacks: CommitterCallbacks) -> None:
        assert self._fenced_writer is not None
        self._busy_since = clock.monotonic()
        try:
            await self._fenced_writer.append([entry], timeout_seconds=APPEND_TIMEOUT_SECONDS)
        except _APPEND_ERRORS as error:
            callbacks.on_resigned(error)
        else:
            self.resignations += 1
            callbacks.on_resigned(None)
        finally:
            self._busy_since = None

    async def _send_loss_report(self, report: LossReport, appended: "asyncio.Future[None]") -> None:
        self._loss_report = None
        try:
            await self._log.append([encode_control_record(report)], timeout_seconds=BARRIER_TIMEOUT_SECONDS)
        except _APPEND_ERRORS as error:
            fail(appended, error)
        else:
            if not appended.done():
                appended.set_result(None)

    async def _commit(self) -> None:
        """Append one batch: the owner of the log, the waiting writes, a heartbeat that is due, or a barrier."""
        if self._builder.is_map_behind:
            await self._wait_applied()
        if self._end_overdue_term():
            return
        # A new leader sends heartbeats before `start_term`. The term is None if this committer needs none.
        term = self._heartbeat_term if self.term is None else self.term
        barrier_count = len(self._open_barriers)  # barriers that are requested later need a later batch
        is_writer = self.term is not None or self._writes_without_term
        is_due = barrier_count > 0 or self._heartbeat_term is not None
        batch = self._builder.build(term, is_writer=is_writer, is_due=is_due)
        if batch is None:
            return
        self._heartbeat_term = None
        try:
            last = await self._send(batch)
        except _APPEND_ERRORS as error:
            is_too_large = isinstance(error, RecordTooLarge)
            if not is_too_large:  # otherwise the barriers go with the next, smaller batch
                self._end_barriers(barrier_count, error)
            if term is not None and self._callbacks is not None and isinstance(error, (Fenced, OutcomeUnknown)):
                self._callbacks.on_claim_lost(fenced=isinstance(error, Fenced))
            elif not is_too_large or not batch.writes:
                await asyncio.sleep(RETRY_PAUSE_SECONDS)
            return
        if barrier_count:
            self._end_barriers(barrier_count, last)
        if batch.needs_read_back:  # another replica may have appended at the same time
            with contextlib.suppress(ReplicaError):
                await self._state.offset_waiters.wait(last, timeout_seconds=READ_BACK_TIMEOUT_SECONDS)

    def _end_overdue_term(self) -> bool:
        """End the term if the log has acknowledged no batch of it for too long. Return whether it was ended."""
        if self.term is None or self._election is None or self._callbacks is None:
            return False
        if self._election.may_append(clock.monotonic()):
            return False
        self._callbacks.on_append_deadline()
        return True

    def _lease_holds(self) -> bool:
        return self._callbacks is not None and self._callbacks.read_lease_holds()

    def _end_barriers(self, count: int, result: Offset | ReplicaError) -> None:
        """End the first `count` barriers."""
        ended, self._open_barriers = self._open_barriers[:count], self._open_barriers[count:]
        for barrier in ended:
            if isinstance(result, ReplicaError):
                fail(barrier, result)
            elif not barrier.done():
                barrier.set_result(result)

    async def _send(self, batch: SentBatch) -> Offset:
        """Append a batch, and end its writes. Return its last offset. Raises the errors of the log's writers."""
        sent_at = self._busy_since = clock.monotonic()
        self._in_flight.begin(batch, is_leading=self.term is not None)
        try:
            if self._fenced_writer is None:
                self._check_append_without_claim(batch)
                first = await self._log.append(batch.entries, timeout_seconds=self._timeout_without_claim(batch))
            else:
                assert batch.header is not None, "a leader appends nothing without a term"
                first = await self._fenced_writer.append(batch.entries, timeout_seconds=APPEND_TIMEOUT_SECONDS)
            last = self._in_flight.succeed(batch, first, sent_at)
        except _APPEND_ERRORS as error:
            self._in_flight.fail(batch, error)
            raise
        finally:
            self._busy_since = None
            self._in_flight.end()
        if self._election is not None:
            self.heartbeats += not batch.writes
            self._election.renew_lease(sent_at)
        return last

    def _check_append_without_claim(self, batch: SentBatch) -> None:
        """Check that this replica may append a batch without a claim. For a leader, the election checks this.

        Raises:
            LogUnavailable: the replica has no map at the moment.
            LogRefused: the log has another owner, or it is a copy whose revisions can't continue as offsets.
        """
        state = self._state
        if not state.has_map:
            raise LogUnavailable("the replica does not follow the log at the moment; nothing was written")
        if not state.ownership.may_write:
            raise LogRefused(f"{state.ownership.refusal}")
        revisions = state.revisions
        if batch.writes and revisions.is_numbered_by_leader and revisions.revision > state.position:
            raise LogRefused("after a copy, take-over or import, revisions are above the offsets; use writeMode Leader")

    def _timeout_without_claim(self, batch: SentBatch) -> float:
        """Return the timeout in seconds. The constants at the top of this module explain the two cases."""
        if not batch.writes:
            return BARRIER_TIMEOUT_SECONDS
        left_seconds = batch.writes[0][0].deadline - asyncio.get_running_loop().time()
        return min(APPEND_TIMEOUT_SECONDS, max(0.001, APPEND_TIMEOUT_SHARE * left_seconds))

    async def _wait_applied(self) -> None:
        """Wait until the map has applied the last batch, because the next plan depends on it.

        The wait also ends with the term, or when a heartbeat is due. An open transaction of another program may hold up
        the map for minutes, and heartbeats keep the term meanwhile.
        """
        while self.term is not None and self._heartbeat_term is None and self._builder.is_map_behind:
            with contextlib.suppress(ReplicaError):
                await self._state.offset_waiters.wait(self.committed_offset, timeout_seconds=TERM_CHECK_SECONDS)
