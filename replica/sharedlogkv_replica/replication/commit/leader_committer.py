"""The committer of a leader: appends each batch under the leader's claim (`FencedWriter`).

Claims and resignations are appended between two batches. Writes are accepted only from `start_term` to `end_term`.

Caller's duties, beside those of `committer.py`: call `attach_election` before `run`, `record_applied` for each control
record that the map applies, and `map_lost` when the map is dropped.
"""

import asyncio
import contextlib
import math
import secrets
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final, Protocol

from sharedlogkv.kafka.cluster.channel import SLOWEST_UPLOAD_BYTES_PER_SECOND
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    ControlRecord,
    Ownership,
    ProducerIdentity,
    Resignation,
    Term,
    encode_control_record,
)
from sharedlogkv_replica.core.lease.lease_records import LEASE_CLOCK_KEY, decode_lease_clock
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import Fenced, LogUnavailable, NoLeader, OutcomeUnknown, ReplicaError
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.log.fenced_writer import PREPARED_SECONDS, AcknowledgedClaim, NoClock, NoFence
from sharedlogkv_replica.replication.commit.committer import (
    APPEND_ERRORS,
    APPEND_TIMEOUT_SECONDS,
    LONGEST_APPEND_SECONDS,
    CommitSettings,
    Committer,
)
from sharedlogkv_replica.replication.commit.digest_writer import DigestWriter
from sharedlogkv_replica.replication.commit.in_doubt import SentBatch
from sharedlogkv_replica.replication.state.applied_state import AppliedState

MAX_STANDBYS: Final = 8
"""Maximum number of standbys in a batch header. A name has up to 63 bytes."""

TERM_CHECK_SECONDS: Final = 0.25
"""Interval at which the committer checks whether the term has ended, while it waits for the map."""

PREPARATION_SECONDS: Final = 1.0
"""At most this much of the wait for an epoch counts towards `LeaderLease.append_deadline`. The wait may be much longer
on a new cluster, which must first create its coordinator. Reads do not depend on this, because a claim is no lease."""

_NOT_LEADING: Final = NoLeader("this replica does not lead; nothing was written")


class CommitterCallbacks(Protocol):
    """The part of the `ElectionDriver` that the committer uses."""

    def read_lease_holds(self) -> bool:
        """Return whether this replica leads, and no other replica can lead now."""
        ...

    def may_append(self) -> bool:
        """Return False if the log has acknowledged no batch of this term for too long."""
        ...

    def on_upload(self, *, until: float) -> None:
        """A large batch is on its way until this time at most (monotonic clock, seconds).

        A second call follows: with the time of the acknowledgement, or with -inf if the batch was not written.
        """
        ...

    def on_batch_acknowledged(self, *, sent_at: float) -> None:
        """A batch was acknowledged. `sent_at` is the time before it was sent (monotonic clock, seconds)."""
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


class LeaderCommitter(Committer):
    """Appends writes, heartbeats, claims and resignations. `Committer` describes the arguments.

    Attributes:
        term: the term in which this replica accepts writes as the leader; None while it does not lead.
        heartbeats: number of acknowledged heartbeats, for the metrics.
        resignations: number of acknowledged resignations, for the metrics.
    """

    _election: CommitterCallbacks

    def __init__(
        self, log: SharedLog, state: AppliedState, window: IdempotencyWindow, settings: CommitSettings
    ) -> None:
        super().__init__(log, state, window, settings)
        self.queue.refusal = _NOT_LEADING
        self.term: Term | None = None
        self.heartbeats = self.resignations = 0
        self._fenced_writer = log.fenced_writer()
        self._has_seen_no_fence = False
        self._heartbeat_term: Term | None = None  # None unless a heartbeat is due
        self._switch_term: Term | None = None  # None unless a switch is in flight or in doubt
        self._snapshot_offset: asyncio.Future[Offset] | None = None  # of `BatchBuilder.snapshot_record`

    def attach_election(self, election: CommitterCallbacks) -> None:
        """Connect the committer to the election."""
        self._election = election

    @property
    def committed_offset(self) -> Offset:
        """Offset of the last record acknowledged in this term. A read index is never below it."""
        return self._builder.committed_offset

    @property
    def digest_writer(self) -> DigestWriter:
        """Adds digests to this leader's batch headers."""
        return self._builder.digest_writer

    @property
    def standbys(self) -> tuple[str, ...]:
        """Names of the standbys for the next batch header; empty if there is nothing new."""
        return self._builder.standbys

    @standbys.setter
    def standbys(self, names: tuple[str, ...]) -> None:
        self._builder.standbys = names

    # --- requests of the election driver ---

    def prepare_claim(self, on_prepared: Callable[[], None]) -> None:
        """Queue the preparation of a claim. A failure is ignored, because the claim tries again and reports it."""

        async def prepare() -> None:
            with contextlib.suppress(*APPEND_ERRORS):
                await self._fenced_writer.prepare(timeout_seconds=PREPARED_SECONDS)
                on_prepared()

        self._append_first(prepare)

    def claim(
        self,
        build_batch: Callable[[ProducerIdentity], Sequence[Entry]],
        *,
        open_producer_ids: Collection[int],
        is_prepared: bool = False,
    ) -> None:
        """Queue a claim. The callbacks report its result."""
        self._append_first(lambda: self._claim(build_batch, open_producer_ids, is_prepared=is_prepared))

    def resign(self, record: Resignation) -> None:
        """Queue a resignation, after `end_term`. The callbacks report its result."""
        self._append_first(lambda: self._resign(encode_control_record(record)))

    def append_switch(self, build_record: Callable[[], Ownership]) -> "asyncio.Future[None]":
        """Queue a batch with the record of a switch. `build_record` sees the effect of all earlier batches.

        The future is done when the log has the batch. It fails if `build_record` raises, or with:
            NoLeader, LogUnavailable: nothing was written.
            OutcomeUnknown: the term has ended, and the next one shows the outcome.
        """
        appended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        async def append() -> None:
            await self._wait_applied()
            try:
                if not appended.done():  # otherwise the caller has given up
                    await self._send_switch(build_record)
            except ReplicaError as error:
                fail(appended, error)
            if not appended.done():
                appended.set_result(None)

        self._append_first(append)
        return appended

    async def _send_switch(self, build_record: Callable[[], Ownership]) -> None:
        if self._state.ownership.successor is not None:
            return
        if self.term is None or not self._election.may_append():
            raise NoLeader(*_NOT_LEADING.args)
        if self._builder.is_map_behind or self._state.is_leaving or self.in_doubt.has_writes:
            raise LogUnavailable("the leader has not applied its last batch; nothing was written")
        record, offset = build_record(), self.committed_offset
        self._set_switch_term(self.term)
        await self._commit(record)
        if self.committed_offset > offset:
            return
        if self.term is None:
            raise OutcomeUnknown("the term has ended during the switch; ask the next leader")
        self._set_switch_term(None)
        raise LogUnavailable(f"the log has not taken the switch: {self.failure}")

    async def append_snapshot_record(self, record: Entry) -> Offset:
        """Append `record` with the next writes, or else with a heartbeat, and return its offset. One call at a time.

        Raises:
            NoLeader: the term has ended, or a batch with the record has failed.
        """
        if self.term is None:
            raise NoLeader(*_NOT_LEADING.args)
        self._builder.snapshot_record, self._snapshot_offset = record, asyncio.get_running_loop().create_future()
        self._wake.set()
        return await self._snapshot_offset

    def _end_snapshot_record(self, offset: Offset | None) -> None:
        appended, self._snapshot_offset, self._builder.snapshot_record = self._snapshot_offset, None, None
        if appended is not None and offset is None:
            fail(appended, NoLeader("the term has ended, or the log has not taken a batch"))
        elif appended is not None and offset is not None and not appended.done():
            appended.set_result(offset)

    def _set_switch_term(self, term: Term | None) -> None:
        self._switch_term = term
        self._state.set_leaving(is_leaving=term is not None)

    def start_term(self, term: Term) -> None:
        """Accept writes from now on, in the term of the last claim."""
        self.term = term
        self._set_switch_term(None)
        self.in_doubt.term_began(term)
        state = self._state
        epoch = state.parts.checkpoint_epoch.find(
            intact_from=state.completeness.intact_from, is_take_over=state.ownership.missing_record() is not None
        )
        if state.has_skipped_records or state.lost.pending:  # a missing record may have removed a checkpoint
            epoch = 0
        epoch = epoch or 1 + secrets.randbits(48)  # a term may recur in a copy of the log
        clock_seconds = decode_lease_clock(state.store.own_records.newest.get(LEASE_CLOCK_KEY), epoch)
        state.store.leases.start_timers(epoch, clock_seconds)
        self.queue.refusal = None
        self._wake.set()

    def end_term(self, reason: str) -> None:
        """Accept no more writes. Writes that were not sent yet fail with `NoLeader`."""
        self.term = self._heartbeat_term = None
        self._end_snapshot_record(None)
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
        if self._switch_term is not None and isinstance(record, BatchHeader) and record.term > self._switch_term:
            self._set_switch_term(None)
        self.in_doubt.record_applied(
            offset,
            record,
            gapless_from=self._state.completeness.gapless_from,
            is_durable=self._log.shows_only_durable_records,
        )

    def map_lost(self) -> None:
        """Fail all batches in doubt, because the log that could show their outcome is gone."""
        self.in_doubt.fail_all("the log was replaced or lost records")

    # --- appending ---

    async def _claim(
        self,
        build_batch: Callable[[ProducerIdentity], Sequence[Entry]],
        open_producer_ids: Collection[int],
        *,
        is_prepared: bool,
    ) -> None:
        if not is_prepared:
            self._fenced_writer.discard_prepared()
        await self._fenced_writer.wait_until_connected()
        sent_at = self._busy_since = clock.monotonic()

        def build(producer: ProducerIdentity) -> Sequence[Entry]:
            nonlocal sent_at
            sent_at = max(sent_at, clock.monotonic() - PREPARATION_SECONDS)
            return build_batch(producer)

        try:
            if self._has_seen_no_fence:  # the peers would take each further claim in the log for a leader
                await self._log.check_fence(timeout_seconds=APPEND_TIMEOUT_SECONDS)
                self._has_seen_no_fence, self._busy_since = False, clock.monotonic()
            claimed = await self._fenced_writer.claim(
                build, open_producer_ids=open_producer_ids, timeout_seconds=APPEND_TIMEOUT_SECONDS
            )
        except APPEND_ERRORS as error:
            self._has_seen_no_fence |= isinstance(error, (NoFence, NoClock))
            self._election.on_claim_failed(error)
        else:
            self._in_flight.failure = None
            self._builder.note_claim(claimed.offset, claimed.producer.producer_id)
            self._election.on_claimed(claimed, sent_at=sent_at)
        finally:
            self._busy_since = None

    async def _resign(self, entry: Entry) -> None:
        self._busy_since = clock.monotonic()
        try:
            await self._fenced_writer.append([entry], timeout_seconds=APPEND_TIMEOUT_SECONDS)
        except APPEND_ERRORS as error:
            self._election.on_resigned(error)
        else:
            self.resignations += 1
            self._election.on_resigned(None)
        finally:
            self._busy_since = None

    def _is_batch_due(self) -> bool:
        return self._heartbeat_term is not None or self._snapshot_offset is not None

    def _lease_holds(self) -> bool:
        return self._election.read_lease_holds()

    async def _commit(self, switch: Ownership | None = None) -> None:
        if self._builder.is_map_behind:
            await self._wait_applied()
        is_leading = self.term is not None
        if is_leading and not self._election.may_append():
            self._election.on_append_deadline()
            return
        term = self.term if is_leading else self._heartbeat_term  # a new leader sends heartbeats before `start_term`
        batch = self._builder.build(term, is_writer=is_leading, is_due=self._is_batch_due(), switch=switch)
        if batch is None:
            return
        self._heartbeat_term = None
        sent_at, upload_seconds = clock.monotonic(), self._find_upload_seconds(batch)
        if upload_seconds:
            self._election.on_upload(until=sent_at + min(upload_seconds, self._write_timeout_seconds))
        last: Offset | None = None
        try:
            last = await self._send(batch, sent_at=sent_at, is_leading=is_leading)
        except (Fenced, OutcomeUnknown) as error:
            self._election.on_claim_lost(fenced=isinstance(error, Fenced))
        except APPEND_ERRORS as error:
            if upload_seconds:  # otherwise a series of refused batches would keep the term forever
                self._election.on_upload(until=-math.inf)
            await self._pause_after(batch, error)
        else:
            if upload_seconds:
                self._election.on_upload(until=clock.monotonic())
            self.heartbeats += not batch.writes
            self._election.on_batch_acknowledged(sent_at=sent_at)
        if batch.entries[-1] is self._builder.snapshot_record:
            self._end_snapshot_record(last)

    async def _wait_applied(self) -> None:
        """Wait until the map has applied the last batch, because the next plan depends on it.

        The wait also ends with the term, or when a heartbeat is due. An open transaction of another program may hold up
        the map for minutes, and heartbeats keep the term meanwhile.
        """
        while self.term is not None and self._heartbeat_term is None and self._builder.is_map_behind:
            with contextlib.suppress(ReplicaError):
                await self._state.offset_waiters.wait(self.committed_offset, timeout_seconds=TERM_CHECK_SECONDS)

    def _append(self, batch: SentBatch) -> Awaitable[Offset]:
        assert batch.header is not None, "a leader appends nothing without a term"
        timeout_seconds = APPEND_TIMEOUT_SECONDS
        if upload_seconds := self._find_upload_seconds(batch):
            timeout_seconds = min(self.append_timeout_seconds + upload_seconds, LONGEST_APPEND_SECONDS)
        return self._fenced_writer.append(batch.entries, timeout_seconds=timeout_seconds)

    def _find_upload_seconds(self, batch: SentBatch) -> int:
        """Return the whole seconds that the batch takes on the thinnest link; 0 unless it is large."""
        return self.queue.taken_bytes // SLOWEST_UPLOAD_BYTES_PER_SECOND if batch.writes else 0

    def _appended_ms(self) -> int:
        return self._fenced_writer.appended_ms

    async def _stop(self) -> None:
        self.term = self._heartbeat_term = None
        self._refuse_writes(_NOT_LEADING)
        await self._fenced_writer.close()
