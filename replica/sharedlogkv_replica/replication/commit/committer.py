"""A committer appends what this replica writes, one batch after the other.

While one batch is in flight, the next one collects writes. So all writes of a batch share the latency of one append,
and throughput rises with the load. Measurements showed no gain from more than one batch in flight.

| write mode | `LeaderCommitter` appends under a claim | `PlainCommitter` appends without a claim |
|---|---|---|
| `Leader` | writes, heartbeats, claims and resignations | barriers and reports, which so never wait for a claim |
| `Leaderless` | there is none | writes, barriers and reports |

This module has the loop that both share. It decides when to append, and waits for the log. The steps before and after
this wait need no coroutine, and are compiled: `batch_builder.py` decides what a batch contains, and `in_flight.py`
carries out the result of its append.

Caller's duties: run `run()` in one supervised task, and await `drain()` before cancelling it.
"""

import abc
import asyncio
import collections
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown, RecordTooLarge, ReplicaError
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.commit.batch_builder import BatchBuilder
from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from sharedlogkv_replica.replication.commit.in_doubt import InDoubtBatches, SentBatch
from sharedlogkv_replica.replication.commit.in_flight import InFlightBatch
from sharedlogkv_replica.replication.commit.write_queue import QueueLimits, WriteQueue
from sharedlogkv_replica.replication.resources.load import WRITES
from sharedlogkv_replica.replication.state.applied_state import AppliedState

APPEND_TIMEOUT_SECONDS: Final = 10.0
"""Timeout of one append or claim. It is longer than Kafka needs to elect another leader of the partition. The term may
end earlier (`LeaderLease.append_deadline`). Then the waiting writes go to the next leader, and the batch in flight
still gets its result.

A leader's large batch also gets the time for its upload. A claim or a small batch needs no more: it takes six round
trips at most, and its end permits the next claim."""

LONGEST_APPEND_SECONDS: Final = 55.0
"""The liveness probe takes a longer append for a hang."""

RETRY_PAUSE_SECONDS: Final = 0.05
"""Pause after a failed batch."""

APPEND_ERRORS: Final = (Fenced, LogUnavailable, LogRefused, OutcomeUnknown, RecordTooLarge)


@dataclass(frozen=True, slots=True)
class CommitSettings:
    """The settings that the committers of a replica share.

    Attributes:
        batch_limit_bytes: size of the largest batch, until the log reports its own limit.
        limits: limits of each queue.
        write_timeout_seconds: longest time from the arrival of a write to its answer.
        records_users: False if the records name no user.
    """

    batch_limit_bytes: int
    limits: QueueLimits
    write_timeout_seconds: float
    records_users: bool = True


class Committer(abc.ABC):
    """The append loop. It writes nothing before `run`.

    Args:
        log: the log to append to.
        state: has the map against which conditions are checked.
        window: requests that were already carried out.
        settings: the limits and the write timeout.

    Attributes:
        queue: the accepted writes.
        in_doubt: sent batches whose outcome is not known yet.
        append_timeout_seconds: `APPEND_TIMEOUT_SECONDS`, or the write timeout if that is longer.
    """

    def __init__(
        self, log: SharedLog, state: AppliedState, window: IdempotencyWindow, settings: CommitSettings
    ) -> None:
        self._log = log
        self._state = state
        self._write_timeout_seconds = min(settings.write_timeout_seconds, LONGEST_APPEND_SECONDS)
        self.append_timeout_seconds = max(APPEND_TIMEOUT_SECONDS, self._write_timeout_seconds)
        self._wake = asyncio.Event()
        self._commit_delay = CommitDelay(self._wake)
        self.queue = WriteQueue(
            window,
            self._commit_delay,
            limits=settings.limits,
            batch_limit_bytes=settings.batch_limit_bytes,
            refusal=None,
        )
        self.in_doubt = InDoubtBatches(self.queue)
        self._builder = BatchBuilder(
            state, self.queue, window, leader_lease_holds=self._lease_holds, records_users=settings.records_users
        )
        self._in_flight = InFlightBatch(
            state,
            self.queue,
            in_doubt=self.in_doubt,
            builder=self._builder,
            window=window,
            commit_delay=self._commit_delay,
            own_batches=log.own_batches,
        )
        self._first_appends: collections.deque[Callable[[], Awaitable[None]]] = collections.deque()
        self._busy_since: float | None = None
        self._idle = asyncio.Event()
        self._idle.set()

    @property
    def in_flight(self) -> "asyncio.Future[None] | None":
        """Future that ends with the current batch; None while no batch is in flight.

        Other replicas may have applied the batch before this replica receives the acknowledgement.
        """
        return self._in_flight.ended

    @property
    def failure(self) -> ReplicaError | None:
        """The error of the last append; None if it has succeeded."""
        return self._in_flight.failure

    @property
    def append_age_seconds(self) -> float:
        """Seconds since the current append or claim began; 0 if there is none."""
        return 0.0 if self._busy_since is None else clock.monotonic() - self._busy_since

    @property
    def has_open_writes(self) -> bool:
        """True while an accepted write may still reach the log, or a leader's map."""
        return bool(self.queue) or self.in_doubt.has_writes or (self._builder.is_map_behind and self._lease_holds())

    async def run(self) -> None:
        """Append until cancelled. Then sent writes fail with `OutcomeUnknown`, and the other writes are not sent."""
        try:
            while True:
                if self._first_appends:
                    await self._first_appends.popleft()()
                elif self.queue or self._is_batch_due():
                    await asyncio.sleep(0)  # writes that arrive in this turn of the loop join the batch
                    if self._commit_delay.is_useful(len(self.queue), is_batch_due=self._is_batch_due()):
                        with self._commit_delay:
                            await self._wake.wait()
                    else:
                        await self._begin_commit()
                else:
                    self._idle.set()
                    self._wake.clear()
                    await self._wake.wait()
                    self._idle.clear()
                    if self._has_lone_write():  # waking took a turn of the loop, so other writes have had their chance
                        await self._begin_commit()
        finally:
            self._idle.set()
            self._first_appends.clear()
            self.in_doubt.fail_all("the replica stopped")
            await self._stop()

    def _begin_commit(self) -> Awaitable[None]:
        self._state.load.book_to(WRITES)
        return self._commit()

    def _has_lone_write(self) -> bool:
        """Return whether a single write waits, and neither other writes nor other records are expected to go first."""
        return len(self.queue) == 1 and not self._first_appends and not self._commit_delay.is_useful(1)

    async def drain(self) -> None:
        """Wait until nothing is queued or in flight. The caller sets the timeout."""
        while not self._idle.is_set() or self._first_appends or self.queue:
            self._idle.clear()
            await self._idle.wait()

    # --- for the subclasses ---

    def _append_first(self, append: Callable[[], Awaitable[None]]) -> None:
        """Let the loop call `append` before its next batch. It appends records that are not part of a batch."""
        self._first_appends.append(append)
        self._wake.set()

    def _refuse_writes(self, error: ReplicaError) -> None:
        """End the writes that were not sent yet, and all new ones, with `error`."""
        self.queue.refusal = error
        self.queue.fail_waiting(error)

    async def _send(self, batch: SentBatch, *, sent_at: float, is_leading: bool) -> Offset:
        """Append a batch, and end its writes. Return its last offset. Raises `APPEND_ERRORS`."""
        self._busy_since = sent_at
        self._in_flight.begin(batch, is_leading=is_leading)
        try:
            first = await self._append(batch)
            return self._in_flight.succeed(batch, first, sent_at, self._appended_ms())
        except APPEND_ERRORS as error:
            self._in_flight.fail(batch, error, sent_at)
            raise
        finally:
            self._state.load.book_to(WRITES)  # applying the batch has changed the account
            self._busy_since = None
            self._in_flight.end()

    async def _pause_after(self, batch: SentBatch, error: ReplicaError) -> None:
        """Pause after a failed batch. Writes that were too large together are sent again at once."""
        if not (isinstance(error, RecordTooLarge) and batch.writes):
            await asyncio.sleep(RETRY_PAUSE_SECONDS)

    def _appended_ms(self) -> int:
        """Return the timestamp of the batch that `_append` has just written; 0 if only the reader learns it."""
        return 0

    @abc.abstractmethod
    def _is_batch_due(self) -> bool:
        """Return whether a batch is needed now, even without writes."""

    @abc.abstractmethod
    def _lease_holds(self) -> bool:
        """Return whether this replica leads, and no other replica can lead now."""

    @abc.abstractmethod
    async def _commit(self) -> None:
        """Build the next batch, and `_send` it."""

    @abc.abstractmethod
    def _append(self, batch: SentBatch) -> Awaitable[Offset]:
        """Pass a batch to the log. The result is the offset of its first record."""

    @abc.abstractmethod
    async def _stop(self) -> None:
        """End everything that still waits, because `run` ends."""
