"""The writes that this replica has accepted for the log, from their arrival at the committer to their answer.

They wait in a queue for the next batch. The queue is limited in number and size, and every write has a deadline, so
writes do not pile up during overload and outages. A write that does not fit is refused at once. Each tenant has a
share of the queue, and tenants take turns in a batch. So one tenant's backlog delays the others by one batch at most.

The planner knows the result of a write before the batch is appended, but the answer must not leave too early:

| the write | is answered |
|---|---|
| repeats a request that is in the log, or exceeds a limit | at once |
| adds nothing to a batch that is still empty | at once if the leader's lease holds, otherwise with the batch |
| any other | when the batch is acknowledged |

Without the leader's lease, another leader may have changed the map. The acknowledgement of the batch rules this out.

**Throttling.** A Kafka quota makes the log demand a pause after a batch with writes (`log/throttle.py`). The next
writes are held until it ends. A write is refused at once if it can't wait so long, or if too many are held. Reads,
keepalives, and the expiries and checkpoints of leases pass, and so do heartbeats: a pause must end neither a client's
lease nor the leader's term. A pause that Kafka names in the answer to these batches is ignored. The quotas of prefixes
are another matter: the planner checks them (`core/writes/quota_ledger.py`).

This module handles single writes. `committer.py`, `batch_builder.py` and `in_flight.py` handle batches.
"""

import asyncio
import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

import msgspec

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.deadlines import Deadlines
from sharedlogkv_replica.aio.turns import Turns
from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.core.writes.batch_planner import REQUEST_OVERHEAD_BYTES, BatchPlanner
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.request_shares import RequestShares
from sharedlogkv_replica.core.writes.transactions import (
    REQUEST_ID_LIMIT_BYTES,
    CheckpointLease,
    ExpireLease,
    Transaction,
    TransactionResult,
    WriteResult,
    is_read_only,
)
from sharedlogkv_replica.errors import (
    InvalidTransaction,
    LogUnavailable,
    NoLeader,
    OutcomeUnknown,
    QuotaExceeded,
    RecordTooLarge,
    ReplicaError,
    StateConflict,
    StoreFull,
    TransactionTooLarge,
)
from sharedlogkv_replica.log.base import BATCH_OVERHEAD_BYTES
from sharedlogkv_replica.log.throttle import Throttle
from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.upload_rate import UploadRate
from sharedlogkv_replica.replication.commit.write_room import WriteRoom

REQUEST_LIMIT_BYTES: Final = REQUEST_OVERHEAD_BYTES + 2 * REQUEST_ID_LIMIT_BYTES
"""Maximum size of one request in a batch header. JSON may double the length of an id."""

BATCH_HEADER_BYTES: Final = 1024
"""Maximum size of a batch header without its requests: its numbers, and the names of a few standbys. It includes
`ORIGIN_LIMIT_BYTES` for the user and the time of one record."""

HELD_BYTES: Final = 2 << 20
HELD_WRITES: Final = 5000
"""Limits of the writes that a pause holds. They leave room for keepalives in the queue, and on a peer's connection."""

SINGLE_RECORD_OVERHEAD_BYTES: Final = BATCH_OVERHEAD_BYTES + BATCH_HEADER_BYTES + REQUEST_LIMIT_BYTES
"""Maximum size of a batch of one record, without this record."""

BATCH_RECORDS: Final = 500
"""A batch takes no further write once it has this many records or writes. So reads do not wait long while it is
processed. A single transaction may have more records."""

RECORDS_PER_APPEND_SECOND: Final = 10_000
MAX_BATCH_RECORDS: Final = 5000
"""On a slow log, `BATCH_RECORDS` would limit the throughput. So the limit rises with the duration of the appends."""

HOLD_SHARE: Final = 0.8
"""A write waits for the end of Kafka's pause if that takes at most this share of its time. The append needs the
rest."""

THROTTLE_WARNING_SECONDS: Final = 60.0
"""Time after the end of Kafka's pause for which the replica warns."""

_Answer: TypeAlias = WriteResult | StateConflict | StoreFull
"""These errors state a fact about the store, as a read does. They may depend on earlier writes of their batch."""

PlannedWrite: TypeAlias = tuple[PendingWrite, _Answer]


@dataclass(slots=True)
class WriteCounters:
    """Number of writes by result, since the start. Barriers, claims and heartbeats do not count.

    Attributes:
        batches: acknowledged batches that contain a write.
        written: writes that the log has acknowledged.
        repeated: repetitions of an earlier request, which were answered with its result.
        condition_failures: writes without a record whose condition did not hold.
        unchanged: other writes without a record, such as keepalives and deletions of missing keys.
        mismatches: writes whose idempotency key belongs to another write.
        unavailable: failed with `LogUnavailable`.
        too_large: failed with `RecordTooLarge` or `TransactionTooLarge`.
        invalid: failed with `InvalidTransaction` or `StateConflict`.
        store_full: failed with `StoreFull`, because of the size limit.
        over_quota: failed with `QuotaExceeded`, because of the quota of a prefix.
        refused: failed with `LogRefused`.
        unknown: failed with `OutcomeUnknown`.
        throttle_delayed: were held until the end of Kafka's pause.
        throttle_refused: could not wait for the end of Kafka's pause; they also count as `unavailable`.
    """

    batches: int = 0
    written: int = 0
    repeated: int = 0
    condition_failures: int = 0
    unchanged: int = 0
    mismatches: int = 0
    unavailable: int = 0
    too_large: int = 0
    invalid: int = 0
    store_full: int = 0
    over_quota: int = 0
    refused: int = 0
    unknown: int = 0
    throttle_delayed: int = 0
    throttle_refused: int = 0

    def count_failure(self, error: ReplicaError) -> None:
        """Count a write that failed with `error`.

        `NoLeader` is not counted, because the write router then sends the write to the next leader.
        """
        if isinstance(error, OutcomeUnknown):
            self.unknown += 1
        elif isinstance(error, LogUnavailable):
            self.unavailable += 1
        elif isinstance(error, (RecordTooLarge, TransactionTooLarge)):
            self.too_large += 1
        elif isinstance(error, (InvalidTransaction, StateConflict)):
            self.invalid += 1
        elif isinstance(error, QuotaExceeded):
            self.over_quota += 1
        elif isinstance(error, StoreFull):
            self.store_full += 1
        elif not isinstance(error, NoLeader):
            self.refused += 1


@dataclass(frozen=True, slots=True)
class QueueLimits:
    """Maximum number and total size of the waiting writes. A single write may be larger."""

    writes: int = 20_000
    size_bytes: int = 64 << 20


class WriteQueue:
    """The accepted writes of one committer. Each tenant's writes keep their order.

    Attributes:
        limits: limits of the queue.
        throttle: the pause that the log demands.
        refusal: error with which new writes are refused until further notice; None while they are accepted.
        outage: error of the last batch, while the next one is in flight; new writes are refused meanwhile.
        batch_limit_bytes: size of the largest batch, including all overhead.
        record_growth_bytes: see `LogDescription`.
        batch_records: number of records or writes at which the next batch is full.
        upload_rate: limits the size of a batch on a thin link.
        taken_bytes: size of the writes that the last `take_batch` has returned.
        counters: results of the writes, for the metrics.
    """

    def __init__(
        self,
        window: IdempotencyWindow,
        commit_delay: CommitDelay,
        *,
        limits: QueueLimits,
        batch_limit_bytes: int,
        refusal: ReplicaError | None,
    ) -> None:
        """Create an empty queue.

        Args:
            window: requests that were already carried out.
            commit_delay: is notified of each arrival.
            limits: limits of the queue.
            batch_limit_bytes: size of the largest batch, until the log reports its own limit.
            refusal: error with which new writes are refused at first; None to accept them.
        """
        self._window = window
        self._request_shares = RequestShares(window)
        self._commit_delay = commit_delay
        self.limits = limits
        self.throttle = Throttle()
        self._unanswered: Deadlines[PendingWrite] = Deadlines(self._expire)
        self._waiting: Turns[PendingWrite] = Turns()
        self._held: dict[PendingWrite, None] = {}  # until the end of the pause, in order of arrival
        self._held_room = WriteRoom(HELD_WRITES, HELD_BYTES)  # also counts writes that have ended during this pause
        self._room = WriteRoom(limits.writes, limits.size_bytes)  # of the waiting and the held writes
        self._has_sent_writes = False  # the last batch had writes that a pause would have held
        self._is_paused = False
        self._pause_end = -math.inf  # of the last pause, by the event loop's clock
        self.refusal = refusal
        self.outage: ReplicaError | None = None
        self.batch_limit_bytes = batch_limit_bytes
        self.record_growth_bytes = 0
        self.batch_records = BATCH_RECORDS
        self.upload_rate = UploadRate()
        self.taken_bytes = 0
        self.counters = WriteCounters()

    def __len__(self) -> int:
        """Return the number of writes that the next batch may take."""
        return len(self._waiting)

    @property
    def held_writes(self) -> int:
        """Number of writes that wait for the end of Kafka's pause."""
        return len(self._held)

    @property
    def throttle_warning(self) -> str:
        """The problem and its remedy if Kafka has paused the writes recently; otherwise empty."""
        if (
            self._pause_end == -math.inf
            or asyncio.get_running_loop().time() > self._pause_end + THROTTLE_WARNING_SECONDS
        ):
            return ""
        return (
            "a Kafka quota has paused the writes within the last minute; write less, raise producer_byte_rate "
            "or request_percentage for the store's Kafka user and client id, or give the store its own client id"
        )

    @property
    def batch_room_bytes(self) -> int:
        """Room for the records and requests of one batch."""
        return self.batch_limit_bytes - BATCH_OVERHEAD_BYTES - BATCH_HEADER_BYTES - self.record_growth_bytes

    def bound_bytes(self, key: bytes, value: bytes | None) -> int:
        """Return an upper bound of the room that a record takes in a batch."""
        return record_bound_bytes(key, value) + self.record_growth_bytes

    def submit(self, pending: PendingWrite) -> None:
        """Queue a write for the next batch, or refuse it."""
        problem = self._find_problem(pending)
        if problem is not None:
            self.counters.count_failure(problem)
            pending.fail_attempt(problem)
            return
        pending.is_in_batch = False
        self._unanswered.add(pending)
        self._room.add(pending)
        if self._is_paused and not _passes_throttle(pending.transaction):
            self._hold(pending)
            return
        self._waiting.add(pending, pending.tenant)
        self._commit_delay.write_queued(self._room.writes)

    def _find_problem(self, pending: PendingWrite) -> ReplicaError | None:
        """Return why the write can't be accepted; None if it can."""
        request, room = pending.transaction.request, self._room
        if self.refusal is not None:
            return type(self.refusal)(*self.refusal.args)
        if self.outage is not None:
            return LogUnavailable(f"the log can't be written at the moment: {self.outage}")
        if request is not None and self._window.is_full and self._window.find(request) is None:
            return LogUnavailable(
                f"{len(self._window)} requests with an Idempotency-Key are remembered, which is the limit; retry later"
            )
        if not room.fits(pending):
            cause = ", whose Kafka quota is exceeded" if self._is_paused else ""
            text = f"{room.writes} writes ({room.size_bytes} bytes) already wait for the log{cause}"
            return LogUnavailable(text) if self._is_paused else room.build_refusal(pending, text)
        return None

    def take_batch(self, planner: BatchPlanner, *, leader_lease_holds: Callable[[], bool]) -> list[PlannedWrite]:
        """Take the writes of the next batch from the queue, and plan them. Return those that wait for the batch."""
        if self._has_sent_writes and self.throttle.until > -math.inf:
            self._pause()
        planned: list[PlannedWrite] = []
        self.taken_bytes, full_bytes = 0, self.upload_rate.batch_bytes
        for taken in range(self.batch_records):
            if not self._waiting or len(planner.entries) >= self.batch_records or self.taken_bytes >= full_bytes:
                break
            pending = self._waiting.first()
            if pending.done():  # the caller has cancelled it
                self._unanswered.discard(pending)
            elif not self._plan(pending, planner, planned, leader_lease_holds):
                if not taken:  # it waits for a past view, which may take many batches
                    self._waiting.end_turn()
                break
            self._waiting.discard(pending)
            self._room.remove(pending)
        self._has_sent_writes = bool(planned) and not self._is_paused
        self._assert_counts(len(planned))
        return planned

    def _assert_counts(self, planned_writes: int) -> None:
        writes, held = self._room.writes, len(self._held)
        assert writes == len(self._waiting) + held, "each waiting write is queued or held"
        assert (writes == 0) == (self._room.size_bytes == 0), "only waiting writes take room"
        assert writes + planned_writes <= len(self._unanswered), "each write is planned once, and has a deadline"

    def _pause(self) -> None:
        """Hold the waiting writes and all new ones until the log's pause ends."""
        loop = asyncio.get_running_loop()
        if self.throttle.until <= loop.time():
            return
        self._is_paused, self._pause_end = True, self.throttle.until
        loop.call_at(self._pause_end, self._resume)
        for pending in self._waiting.take_all():
            if _passes_throttle(pending.transaction):
                self._waiting.add(pending, pending.tenant)
            else:
                self._hold(pending)

    def _hold(self, pending: PendingWrite) -> None:
        """Hold a write that counts as waiting, or refuse it if the pause is too long or too many are held."""
        now = asyncio.get_running_loop().time()
        pause_seconds = self._pause_end - now
        has_room = self._held_room.fits(pending)
        if (has_room or not self._held) and pause_seconds <= HOLD_SHARE * (pending.deadline - now):
            self._held_room.add(pending)
            self.counters.throttle_delayed += 1
            self._held[pending] = None
            return
        self.counters.throttle_refused += 1
        self._room.remove(pending)
        text = f"the store has exceeded its Kafka quota, and must pause its writes for {pause_seconds:.1f} s more"
        self._fail(pending, LogUnavailable(f"{text}; nothing was written; retry then, or have the quota raised"))

    def _resume(self) -> None:
        self._is_paused = False
        for pending in self._held:
            self._waiting.add(pending, pending.tenant)
        self._held.clear()
        self._held_room.clear()
        self._commit_delay.write_queued(self._room.writes)

    def _plan(
        self,
        pending: PendingWrite,
        planner: BatchPlanner,
        planned: list[PlannedWrite],
        leader_lease_holds: Callable[[], bool],
    ) -> bool:
        """Plan a write, and answer it or add it to `planned`. Return False if it must wait for a later batch."""
        request = pending.transaction.request
        earlier = None if request is None else self._window.find(request)
        if earlier is not None:
            self._answer(pending, earlier)
            return True
        result: _Answer | None
        try:
            if request is not None:
                self._request_shares.require_room(pending.transaction, now=clock.monotonic())
            result = planner.add(pending.transaction)
        except ReplicaError as error:
            if not planner.has_leader or not isinstance(error, (StateConflict, StoreFull)):
                self._fail(pending, error)
                return True
            result = error
        if result is None:
            return False
        if request is not None and isinstance(result, TransactionResult) and not result.repeated:
            self._request_shares.add(pending.transaction.user)
        if planner.is_empty and leader_lease_holds():
            self._answer(pending, result)
        else:
            pending.is_in_batch = True
            self.taken_bytes += pending.size_bytes
            planned.append((pending, result))
        return True

    def put_back(self, planned: Sequence[PlannedWrite]) -> None:
        """Put the writes of a batch back to the head of the queue, because the batch was not written."""
        if self.refusal is not None:  # the term has ended meanwhile
            self.fail_batch(planned, self.refusal)
            return
        for pending, _ in reversed(planned):
            if pending in self._unanswered:
                pending.is_in_batch = False
                self._waiting.add(pending, pending.tenant)
                self._waiting.move_to_front(pending)
                self._room.add(pending)

    def end_batch(self, planned: Iterable[PlannedWrite], revision_base: int = 0) -> None:
        """Answer the writes of a batch that is in the log.

        `revision_base` is added to the planned revisions. For a leader it is 0. In the write mode `Leaderless` it is
        the offset of the first user record.
        """
        written_before = self.counters.written
        for pending, result in planned:
            if revision_base and isinstance(result, TransactionResult):
                self._answer(pending, msgspec.structs.replace(result, revision=revision_base + result.revision))
            else:
                self._answer(pending, result)
        self.counters.batches += self.counters.written > written_before

    def fail_batch(self, planned: Iterable[PlannedWrite], error: ReplicaError) -> None:
        """End the writes of a batch with `error`."""
        for pending, _ in planned:
            self._fail(pending, type(error)(*error.args))

    def fail_waiting(self, error: ReplicaError) -> None:
        """End all writes that were not sent yet, with `error`."""
        waiting = [*self._waiting.take_all(), *self._held]
        self._held.clear()
        self._room.clear()
        for pending in waiting:
            self._fail(pending, type(error)(*error.args))

    def _answer(self, pending: PendingWrite, result: _Answer) -> None:
        if isinstance(result, (StateConflict, StoreFull)):
            self._fail(pending, result)
            return
        if not self._unanswered.discard(pending) or pending.done():
            return
        if not isinstance(result, TransactionResult):
            self.counters.mismatches += 1
        elif result.has_records:
            self.counters.written += 1
        elif result.repeated:
            self.counters.repeated += 1
        elif result.succeeded:
            self.counters.unchanged += 1
        else:
            self.counters.condition_failures += 1
        pending.set_result(result)

    def _fail(self, pending: PendingWrite, error: ReplicaError) -> None:
        if self._unanswered.discard(pending) and not pending.done():
            self.counters.count_failure(error)
            pending.fail_attempt(error)

    def _expire(self, pending: PendingWrite) -> None:
        """End a write whose deadline has come. If it is in a batch, it stays there."""
        error: ReplicaError
        if pending.is_in_batch:
            error = OutcomeUnknown("sent, and not acknowledged before the deadline of the write")
        else:
            error = LogUnavailable("the write waited for the log until its deadline; nothing was written")
            self._held.pop(pending, None)
            self._waiting.discard(pending)
            self._room.remove(pending)
        if not pending.done():
            self.counters.count_failure(error)
            pending.fail_attempt(error)


def _passes_throttle(transaction: Transaction) -> bool:
    """Return whether `transaction` is carried out during Kafka's pause."""
    return is_read_only(transaction) or any(
        isinstance(each, (ExpireLease, CheckpointLease)) for each in transaction.then
    )
