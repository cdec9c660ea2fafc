"""The fenced writer of all logs. It fences earlier claims by the epoch of a producer id.

A log remembers the highest epoch of each producer id that has written, and refuses every batch of a lower epoch. So the
append of a claim also fences all earlier claims, even if their writers were suspended, slow or cut off.

A claim takes these steps:

1. Raise the epoch. `prepare` takes this step in advance.
2. Fence the other producer ids of earlier claims. The log may assign another id than before. Each old id gets a batch
   with the highest epoch, which no log assigns.
3. Append the claim, in one batch with the records about producer ids.
4. Send a batch of the previous epoch. The log must refuse it. If the log accepts it, no replica can lead.

Outcomes of a batch:

| outcome | error | the claim |
|---|---|---|
| acknowledged | none | stays valid |
| certainly not written | `LogUnavailable`, `LogRefused` or `RecordTooLarge` | stays valid |
| refused, because a later claim has written or the log lost our sequence | `Fenced` | is invalid |
| it may have been written, and there is no final answer | `OutcomeUnknown`, or a cancellation | is invalid |

A claim is also invalid after the log was replaced or opened again, because the log may have lost it.

To learn the outcome of a batch that may have been written, a replica reads the log up to the next claim. The batch is
before this claim, or it will never be in the log.

On Kafka, five cases could open the fence:

1. **The producer id changes.** This happens when its epochs are used up, when there was no new epoch for
   `transactional.id.expiration.ms`, or when the coordinator has lost its state. Step 2 fences the old ids, and the log
   lists the ids that are still open (`core/control_records.py`). A candidate may not have read all of them in time.
   No replica leads under its claim, and it claims again. This costs an election, but no write.
2. **The broker forgets the producer id** after `producer.id.expiration.ms` without a batch, by default a day. A
   leader's heartbeats prevent this. A leader that was suspended for long steps down before it appends, and timeouts
   end a batch in flight within seconds. Replicas do not check the setting, because that needs a right on the cluster.
   If it is below a few minutes, a time without a leader can open the fence.
3. **Batches have old timestamps**, on which this expiry depends. So the topic needs `LogAppendTime`
   (`log/kafka/clock_check.py`).
4. **The broker does not fence**, because it is another implementation. Step 4 finds this.
5. **A sequence is used twice.** Kafka acknowledges a different batch with a used sequence, and does not write it. So a
   claim is invalid after an unknown outcome.

ADR 4 says why epochs are used, and not transactions.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import BARRIER, Entry, Offset
from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown, RecordTooLarge
from sharedlogkv_replica.log.continuity import Continuity
from sharedlogkv_replica.log.counters import FAILURES, LogCounters, outcome_of

FENCE_EPOCH: Final = 32_767
"""Highest epoch of a producer id. Kafka assigns only lower ones, so a batch with this epoch fences every holder of the
id."""

PREPARED_SECONDS: Final = 3.0
"""Time for which a prepared epoch can be used. It limits the age of the checks that come with an epoch."""

Appended: TypeAlias = tuple[Offset, int]
"""Offset of the first record of a batch, and the timestamp of its records in ms since the epoch."""

AppendBatch: TypeAlias = Callable[[Sequence[Entry], ProducerIdentity, float], Awaitable[Appended]]
"""Function that appends one batch under a producer identity, until a deadline by the event loop's clock. It raises the
errors of `FencedWriter.append`."""


class ProducerLost(Fenced):
    """The log does not know our producer id any more, so only a new claim can write. This batch was not written."""


class OutOfSequence(ProducerLost):
    """The log expects another sequence from this producer identity. This batch was not written."""


class NoFence(LogRefused):
    """The log does not fence producers by their epoch. `behavior` says what it does instead."""

    def __init__(self, behavior: str) -> None:
        super().__init__(
            f"the broker does not fence producers: it {behavior}; a late batch could overwrite acknowledged writes, so "
            "no replica may lead, and Leaderless is unsafe; use a Kafka whose producer epochs fence, or ReadOnly"
        )


class NoClock(LogRefused):
    """The broker does not set timestamps, although the user has declared it. The fence depends on them."""


@dataclass(frozen=True, slots=True)
class AcknowledgedClaim:
    """Result of a successful claim.

    Attributes:
        offset: offset of the claim's record.
        producer: producer id and epoch of all batches that are appended under this claim.
    """

    offset: Offset
    producer: ProducerIdentity


class FencedWriter:
    """Appends under a claim. Once a later claim is in the log, no batch of an earlier claim can follow it.

    This holds even if the earlier writer was suspended or slow. Call one method at a time.

    After `Fenced`, `OutcomeUnknown` or a cancellation, the claim is invalid: `append` raises `Fenced` until the next
    successful `claim`. Only the log can then tell whether a batch with an unknown outcome was written. The batch is
    before the next claim, or it will never be in the log.

    Args:
        append_batch: appends a batch.
        next_epoch: returns the producer identity for the next claim. Its epoch is at least 1. The argument is a
            deadline by the event loop's clock. Raises the errors of `FencedWriter.claim`.
        check_clock: tests that the log's own clock ends a claim. Takes a deadline, and raises like `require_refusal`.
        wait_until_connected: see the method; None if the log needs no connection.
        close: ends a batch in progress; None if the log does this itself.
        continuity: knows whether the opened log was replaced.
        counters: counters to update.

    Attributes:
        appended_ms: the timestamp that readers see on the records of the last successful `append`.
    """

    def __init__(
        self,
        append_batch: AppendBatch,
        next_epoch: Callable[[float], Awaitable[ProducerIdentity]],
        *,
        check_clock: Callable[[float], Awaitable[None]] | None = None,
        wait_until_connected: Callable[[], Awaitable[None]] | None = None,
        close: Callable[[], Awaitable[None]] | None = None,
        continuity: Continuity,
        counters: LogCounters,
    ) -> None:
        self._append_batch = append_batch
        self._next_epoch = next_epoch
        self._check_clock = check_clock
        self._wait_until_connected = wait_until_connected
        self._close = close
        self._continuity = continuity
        self._counters = counters
        self._producer: ProducerIdentity | None = None  # identity of the valid claim
        self._generation = 0  # of the log, at the time of the claim
        self._prepared: tuple[ProducerIdentity, int, float] | None = None  # with the generation, and its expiry
        self._closed = False
        self.appended_ms = 0

    def wrap_appends(self, wrap: Callable[[AppendBatch], AppendBatch]) -> None:
        """Pass all batches through the function that `wrap` returns. Call it before the first claim."""
        self._append_batch = wrap(self._append_batch)

    async def wait_until_connected(self) -> None:
        """Return once the connections for a claim were opened, or have failed to open. It does not wait again later."""
        if self._wait_until_connected is not None:
            await self._wait_until_connected()

    async def prepare(self, *, timeout_seconds: float) -> None:
        """Raise the epoch for the next `claim`. Call `discard_prepared` if another claim reaches the log before it.

        On Apache Kafka, the current leader can still append. Raises `LogUnavailable` or `LogRefused`, as `claim` does.
        """
        loop, generation = asyncio.get_running_loop(), self._continuity.generation
        self.discard_prepared()
        producer = await self._take_epoch(loop.time() + timeout_seconds)
        self._prepared = producer, generation, loop.time() + PREPARED_SECONDS

    def discard_prepared(self) -> None:
        """Make the next claim raise the epoch by itself."""
        self._prepared = None

    async def _take_epoch(self, deadline: float) -> ProducerIdentity:
        """Return the prepared producer identity if it is still valid, and otherwise a new one."""
        if self._closed:
            raise LogUnavailable("the writer was closed")
        self._continuity.check_writable()
        if self._prepared is not None:
            (producer, generation, expires_at), self._prepared = self._prepared, None
            if generation == self._continuity.generation and asyncio.get_running_loop().time() < expires_at:
                return producer
        return await self._next_epoch(deadline)

    async def claim(
        self,
        build_batch: Callable[[ProducerIdentity], Sequence[Entry]],
        *,
        open_producer_ids: Collection[int],
        timeout_seconds: float,
    ) -> AcknowledgedClaim:
        """Raise the epoch, append the claim under it, and verify that the log refuses the previous epoch.

        Args:
            build_batch: returns the batch for a producer identity, with the claim as its last record. May be called
                more than once.
            open_producer_ids: producer ids of earlier claims that may still be able to write. Before the batch is sent,
                the writer fences all of them except its own.
            timeout_seconds: limit for the whole call.

        Raises:
            LogUnavailable: nothing was written, and nothing will be. Also raised while the log must be opened again.
            OutcomeUnknown: the claim was sent, and no answer came in time. If the claim is in the log, it is in force.
            Fenced: another replica claimed the log at the same time, and its claim is the later one.
            NoFence: the log does not fence earlier claims. The claim is in the log.
            LogRefused: we may not claim this log. The message says what to change.
        """
        self._producer = None
        self._counters.claims += 1
        try:
            claimed = await self._claim(
                build_batch, open_producer_ids, asyncio.get_running_loop().time() + timeout_seconds
            )
        except FAILURES as failure:
            self._counters.failed_claims[outcome_of(failure)] += 1
            raise
        self._producer, self._generation = claimed.producer, self._continuity.generation
        return claimed

    async def _claim(
        self,
        build_batch: Callable[[ProducerIdentity], Sequence[Entry]],
        open_producer_ids: Collection[int],
        deadline: float,
    ) -> AcknowledgedClaim:
        producer = await self._take_epoch(deadline)
        for other in sorted({*open_producer_ids} - {producer.producer_id}):
            await fence(self._append_batch, other, deadline, counters=self._counters)
        entries = build_batch(producer)
        first, _ = await self._append_batch(entries, producer, deadline)
        self._continuity.acknowledge(self, first, records=len(entries))
        await self._test_fence(producer, deadline)
        return AcknowledgedClaim(Offset(first + len(entries) - 1), producer)

    async def _test_fence(self, producer: ProducerIdentity, deadline: float) -> None:
        """Check that the log refuses the epoch before ours. Raises the errors of `claim`."""
        previous = ProducerIdentity(producer.producer_id, producer.epoch - 1)
        try:
            await require_refusal(self._append_batch, previous, deadline, counters=self._counters)
            if self._check_clock is not None:
                await self._check_clock(deadline)
        except (LogUnavailable, OutcomeUnknown) as error:
            raise OutcomeUnknown("the log was claimed, but did not show that it refuses earlier claims") from error

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        """Append one or more entries as one atomic batch under our claim; return the offset of the first.

        Raises:
            Fenced: another replica has claimed the log, or our claim is invalid. This call wrote nothing.
            LogUnavailable: nothing was written, and nothing will be. Our claim is still valid.
            OutcomeUnknown: the batch was sent, and no answer came in time; or the log was replaced. Our claim is
                invalid.
            RecordTooLarge: the batch is larger than the log accepts. Nothing was written, and our claim is still valid.
            LogRefused: we may not write to this log. Nothing was written, and our claim is still valid.
        """
        assert entries, "an empty batch has no offset"
        self._counters.appends += 1
        producer, self._producer = self._producer, None  # the claim is valid again once the outcome is known
        try:
            if self._closed:
                raise LogUnavailable("the writer was closed")
            if producer is None:
                raise Fenced("this replica has no valid claim of the log; it must claim the log again before it writes")
            if self._generation != self._continuity.generation:
                raise Fenced("this replica's claim is no longer valid: the log was replaced or opened again since then")
            deadline = asyncio.get_running_loop().time() + timeout_seconds
            first, self.appended_ms = await self._append_batch(entries, producer, deadline)
            self._continuity.acknowledge(self, first, records=len(entries))
        except FAILURES as failure:
            self._counters.failed_appends[outcome_of(failure)] += 1
            if isinstance(failure, (LogUnavailable, LogRefused, RecordTooLarge)):  # nothing was and will be written
                self._producer = producer
            raise
        self._producer = producer
        return first

    async def close(self) -> None:
        """End all work; a second call does nothing."""
        self._closed = True
        if self._close is not None:
            await self._close()


async def require_refusal(
    append_batch: AppendBatch, fenced: ProducerIdentity, deadline: float, *, counters: LogCounters
) -> None:
    """Send a barrier as a producer that a higher epoch has fenced, and return if the log refuses it for its epoch.

    No other answer passes. Redpanda compares only the sequence: it takes the barrier for a duplicate and acknowledges
    it, or refuses it as out of sequence, and would write a batch with the next sequence.

    Raises:
        NoFence: the log has given another final answer.
        LogUnavailable, OutcomeUnknown, LogRefused: the test has no result.
    """
    counters.fence_tests += 1
    try:
        await append_batch([BARRIER], fenced, deadline)
        behavior = "accepts a batch of an earlier epoch"
    except ProducerLost as error:
        behavior = f"does not compare the epoch of a batch ({error})"
    except Fenced:
        return
    except (LogUnavailable, OutcomeUnknown):
        counters.failed_fence_tests += 1
        raise
    counters.failed_fence_tests += 1
    raise NoFence(behavior)


async def fence(append_batch: AppendBatch, producer_id: int, deadline: float, *, counters: LogCounters) -> None:
    """Make the log refuse every later batch of a producer id. A second call does no harm.

    Raises:
        LogUnavailable: the producer id could not be fenced.
    """
    try:
        await append_batch([BARRIER], ProducerIdentity(producer_id, FENCE_EPOCH), deadline)
    except OutOfSequence:
        pass  # The log has this epoch already. After any lower epoch, it would have accepted the batch.
    except (Fenced, LogRefused, OutcomeUnknown) as error:
        raise LogUnavailable(f"producer id {producer_id} can't be fenced: {error}") from error
    counters.fenced_producers += 1
