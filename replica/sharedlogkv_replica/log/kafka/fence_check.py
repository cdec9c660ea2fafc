"""Tests the fence of `writer.py` with a producer id that writes nothing else.

It fences this id with a barrier, and then sends a barrier with the id's first epoch, which the broker must refuse. So
the test leaves one record, which changes no key. A repeated test leaves none, because its barrier is a duplicate.
"""

import asyncio
from contextlib import suppress

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import BARRIER
from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown, RecordTooLarge
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.fenced_writer import FENCE_EPOCH, NoFence, OutOfSequence, require_refusal
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery


class FenceCheck:
    """Runs the test. Only one `run` can be in progress at a time.

    Args:
        delivery: a connection to the partition that no writer uses.
        counters: counters to update.
    """

    def __init__(self, delivery: BatchDelivery, *, counters: LogCounters) -> None:
        self._delivery = delivery
        self._counters = counters
        self._producer: ProducerIdentity | None = None  # kept, because a broker remembers each id for a long time

    async def run(self, deadline: float) -> None:
        """See `SharedLog.check_fence`. The deadline is a time of the event loop's clock."""
        while True:
            try:
                return await self._attempt(deadline)
            except RecordTooLarge as error:
                raise LogRefused(f"the topic takes no record at all: {error}") from error
            except OutcomeUnknown as error:  # a refusal after a lost answer proves nothing
                if asyncio.get_running_loop().time() >= deadline:
                    raise LogUnavailable(f"the log's fence could not be tested: {error}") from error

    def forget_producer(self) -> None:
        """Make the next test append a new record."""
        self._producer = None

    async def _attempt(self, deadline: float) -> None:
        delivery = self._delivery
        delivery.restart_sequence()
        try:
            producer = self._producer = self._producer or await delivery.new_producer(deadline)
            with suppress(OutOfSequence):  # The log has this epoch already.
                await delivery.append([BARRIER], ProducerIdentity(producer.producer_id, FENCE_EPOCH), deadline)
        except Fenced as error:
            self._producer = None
            raise NoFence("refuses the batch that raises a producer's epoch") from error
        await require_refusal(delivery.append, producer, deadline, counters=self._counters)
