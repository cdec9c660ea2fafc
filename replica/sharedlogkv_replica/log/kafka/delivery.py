"""Sends a batch to the partition's leader until its outcome is known. All writers to Kafka use this module.

A batch carries a producer id, an epoch, and the sequence of its first record. The partition's leader accepts each
sequence once and in order. It answers a resent batch with the offset that the batch got the first time. So a batch is
resent, with the same bytes, until the answer is final (KIP-98, "Idempotent Producer").

| outcome | error |
|---|---|
| acknowledged | none |
| no attempt was sent, or the broker refused each one before writing it | `LogUnavailable` or a refusal |
| an attempt may have been written, and then the time is up or the broker refuses the next one | `OutcomeUnknown` |

A batch with an unknown outcome may still be in transit, for example in a socket of a suspended broker. Its sequence
can't be used again: the broker recognizes duplicates by the sequence alone, so it would acknowledge a different batch
without writing it. So after `OutcomeUnknown` or a cancellation, the caller must use another producer identity.

Under a quota, batches are sent without waiting for the broker's pause, so that heartbeats and claims arrive in time.
`replication/commit/write_queue.py` holds back the writes of clients.

Invariants:

1. Each sequence of a producer identity belongs to one batch only.
2. Two different batches are never in flight together.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeVar

from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.partition import TopicError
from sharedlogkv.kafka.cluster.retry_pause import RetryPause
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.alarm import ReusableTimeout
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown, ReplicaError
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.fenced_writer import Appended
from sharedlogkv_replica.log.kafka.coordinator import Coordinator
from sharedlogkv_replica.log.kafka.encode import NO_PRODUCER, build_batch
from sharedlogkv_replica.log.kafka.errors import (
    LEADER_MOVED,
    ErrorKind,
    explain_error,
    final_error,
    kind_of_error,
    missing_acl,
    name_of_error,
)
from sharedlogkv_replica.log.kafka.partition_leader import SHORT_PAUSE_SECONDS, PartitionLeader
from sharedlogkv_replica.log.throttle import Throttle

logger = logging.getLogger(__name__)

SEQUENCES: Final = 1 << 31
"""Number of sequences. After the last one, they begin again at 0."""

RENEWAL_SECONDS: Final = 12 * 3600.0
"""Interval at which a leader renews its transactional id. Kafka forgets the id after a week without a new epoch
(`transactional.id.expiration.ms`), so most attempts may fail."""

T = TypeVar("T")


class BatchDelivery:
    """One writer's connection to the partition. Make one call at a time.

    Args:
        partition_leader: connection to the partition's leader. `close` closes it.
        counters: counters to update.
        throttle: the pause that the connections of `partition_leader` report.
        on_replaced: gets the id of a topic that has replaced the log, and may raise `LogUnavailable`.
    """

    def __init__(
        self,
        partition_leader: PartitionLeader,
        *,
        counters: LogCounters,
        throttle: Throttle | None = None,
        on_replaced: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._on_replaced = on_replaced
        self._throttle = throttle or Throttle()
        self._partition_leader = partition_leader
        self._retry_pause = RetryPause()
        self._counters = counters
        self._producer = NO_PRODUCER  # producer identity of the last acknowledged batch
        self._next_sequence = 0  # for the next batch of `_producer`
        self._in_doubt = False  # an attempt may have been written, and no attempt was acknowledged
        self._timeout = ReusableTimeout()  # of the current request
        self._failing = False
        self._closed = False
        self._coordinator: Coordinator | None = None  # of the last raised epoch
        self._renewal: asyncio.Task[None] | None = None
        self._renewal_at = math.inf  # by the event loop's clock

    async def append(self, entries: Sequence[Entry], producer: ProducerIdentity, deadline: float) -> Appended:
        """Append one batch under a producer identity. See `AppendBatch`."""
        loop = asyncio.get_running_loop()
        if loop.time() > self._renewal_at:
            self._start_renewal()
        sequence = self._next_sequence if producer == self._producer else 0
        now_ms = clock.unix_ms()
        batch = build_batch(entries, producer=producer, sequence=sequence, now_ms=now_ms)
        attempts = 0

        async def send() -> tuple[int, Appended]:
            nonlocal attempts
            if self._throttle.until > self._throttle.since + SHORT_PAUSE_SECONDS:
                # Each batch needs a new connection now, and the broker keeps the old ones until their pause ends.
                await asyncio.sleep(self._throttle.since + SHORT_PAUSE_SECONDS - loop.time())
            connection = await self._partition_leader.connection()
            was_in_doubt, self._in_doubt = self._in_doubt, True
            self._counters.resends += attempts > 0
            attempts += 1
            code, offset, append_time_ms, _ = await self._partition_leader.produce(connection, batch)
            if code == 0 or kind_of_error(code) is not ErrorKind.UNKNOWN:
                self._in_doubt = was_in_doubt and code != 0
            return code, (Offset(offset), now_ms if append_time_ms < 0 else append_time_ms)

        try:
            appended = await self.request(send, deadline)
        finally:
            if self._in_doubt:  # also after a cancellation
                self._in_doubt = False
                self._counters.abandoned_batches += 1
                self._partition_leader.drop()  # bytes that were not sent yet are dropped
        self._producer, self._next_sequence = producer, (sequence + len(entries)) % SEQUENCES
        self._counters.appended_bytes += len(batch)
        self._retry_pause.end_outage()
        if self._failing:
            self._failing = False
            logger.info("the log can be written again")
        return appended

    async def new_producer(self, deadline: float) -> ProducerIdentity:
        """Return a producer identity that no other writer has. Raises the errors of `request`."""

        async def ask() -> tuple[int, ProducerIdentity]:
            code, producer_id, epoch = await (await self._partition_leader.connection()).init_producer_id(None)
            return code, ProducerIdentity(producer_id, epoch)

        return await self.request(ask, deadline)

    async def raise_epoch(self, coordinator: Coordinator, deadline: float) -> ProducerIdentity:
        """Raise the epoch of a transactional id; return the new identity. Its epoch is at least 1.

        Raises:
            LogUnavailable: the time is up, or the log was closed.
            LogRefused: the coordinator refuses this replica, or a broker is unsuitable.
        """

        async def ask() -> tuple[int, ProducerIdentity]:
            code, producer = await coordinator.raise_epoch()
            if code == KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED:
                advice = missing_acl("Write", f"transactional id {coordinator.transactional_id}")
                raise LogRefused(f"the transaction coordinator refuses this replica: {name_of_error(code)}; {advice}")
            return code, producer

        producer = NO_PRODUCER
        try:
            # A claim needs a previous epoch to test the fence, so a new producer id raises its epoch twice.
            while producer.epoch < 1:
                producer = await self.request(ask, deadline, coordinator)
        except Fenced as error:
            raise LogRefused(f"the transaction coordinator refuses this replica: {error}") from error
        self._coordinator = coordinator
        self._renewal_at = asyncio.get_running_loop().time() + RENEWAL_SECONDS
        return producer

    def _start_renewal(self) -> None:
        assert self._coordinator is not None, "an epoch was raised"
        self._renewal_at += RENEWAL_SECONDS
        self._end_renewal()
        self._renewal = asyncio.create_task(self._coordinator.renew(), name="renew transactional id")

    def _end_renewal(self) -> None:
        if self._renewal is not None:
            self._renewal.cancel()

    def restart_sequence(self) -> None:
        """Give the next batch the sequence 0. Under the same producer identity, it must equal the first batch."""
        self._producer = NO_PRODUCER

    async def request(
        self, attempt: Callable[[], Awaitable[tuple[int, T]]], deadline: float, coordinator: Coordinator | None = None
    ) -> T:
        """Repeat a request until the answer is final; return the answer.

        Args:
            attempt: makes one attempt, and returns Kafka's error code and the answer.
            deadline: time limit by the event loop's clock.
            coordinator: the receiver, if it is not the partition's leader. Losing it keeps the leader's connection.

        Raises:
            LogUnavailable: the time is up, or the log was closed. Nothing was written, and nothing will be.
            OutcomeUnknown: a batch may have been written, and was not acknowledged.
            ReplicaError: the broker refuses the request for good. See `final_error` for the classes.
        """
        if self._closed:
            raise LogUnavailable("the log was closed")
        last_error: Exception | None = None
        try:
            with self._timeout.until(deadline):
                while True:
                    try:
                        code, answer = await attempt()
                        if code == 0:
                            return answer
                        if kind_of_error(code) is ErrorKind.REFUSED or code in LEADER_MOVED:
                            self._partition_leader.distrust()
                        if refusal := final_error(code):
                            raise refusal
                        last_error = ConnectionError(f"the broker answers {explain_error(code)}")
                    except (ConnectionError, TopicError) as error:
                        if isinstance(error, TopicError) and not error.is_missing:
                            raise LogRefused(str(error)) from error
                        if isinstance(error, TopicError) and error.other_id:
                            self._on_replaced(error.other_id)
                        last_error = error
                        if coordinator is None:
                            self._partition_leader.forget()
                    await self.pause()
        except TimeoutError:
            raise self._note_outage(self._explain_timeout(last_error, coordinator)) from last_error
        except ReplicaError as error:
            if not self._in_doubt:
                raise
            unknown = OutcomeUnknown(f"a batch was sent and not acknowledged, and it can't be sent again: {error}")
            raise self._note_outage(unknown) from error

    async def preconnect(self) -> None:
        """See `PartitionLeader.preconnect`. It may run beside another call."""
        await self._partition_leader.preconnect()

    async def pause(self) -> None:
        """Wait between two attempts."""
        await self._retry_pause.wait()

    def _explain_timeout(self, last_error: Exception | None, coordinator: Coordinator | None) -> ReplicaError:
        """Return the error for a request whose time is up."""
        when = "when the log was closed" if self._closed else "in time"
        cause = last_error or (coordinator or self._partition_leader).problem
        if self._in_doubt:
            return OutcomeUnknown(f"a batch was sent and not acknowledged {when}: {cause}")
        if isinstance(last_error, TopicError):
            return LogRefused(f"{last_error}")
        return LogUnavailable(f"a batch could not be sent {when}: {cause}")

    def _note_outage(self, error: ReplicaError) -> ReplicaError:
        if not self._failing and not self._closed:
            self._failing = True
            self._counters.write_outages += 1
            logger.warning("the log can't be written", extra={"detail": str(error)})
        return error

    async def close(self) -> None:
        """End the request in progress as if its time were up, and close the connection. A second call does nothing."""
        self._closed = True
        self._timeout.expire()
        self._end_renewal()
        self._partition_leader.close()
