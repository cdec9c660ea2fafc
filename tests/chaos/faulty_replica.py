"""Replicas that break one promise on purpose. They show that the checks find such a fault.

    python -m tests.chaos.faulty_replica FAULT [OPTIONS OF A REPLICA]

A fault is a subclass that replaces a class of the program. The program itself has no option for it.
"""

import asyncio
import sys
import uuid
from collections.abc import AsyncGenerator, Callable, Collection, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final, cast

from sharedlogkv_replica import __main__ as program
from sharedlogkv_replica import app
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.reads.completeness import Completeness, Moment
from sharedlogkv_replica.core.records import Batch, Entry, Offset, Position
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.log.fenced_writer import AcknowledgedClaim, FencedWriter
from sharedlogkv_replica.log.kafka import log as kafka_log
from sharedlogkv_replica.log.kafka.coordinator import Coordinator
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from sharedlogkv_replica.replication.follow import record_gate
from sharedlogkv_replica.replication.replica import Replica

LATE_SECONDS: Final = 0.05
PART_RECORDS: Final = 50
OWN_ID: Final = uuid.uuid4()


class LateLog:
    """A log that delivers its records in small parts, and each part a little late, as if the replica was busy."""

    def __init__(self, log: SharedLog) -> None:
        self._log = log

    def __getattr__(self, name: str) -> Any:
        return getattr(self._log, name)

    async def read_remaining(self, start: Position, *, may_skip: Callable[[], bool]) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.read_remaining`."""
        async with aclosing(self._log.read_remaining(start, may_skip=may_skip)) as batches:
            async for batch in batches:
                for begin in range(0, max(len(batch.records), 1), PART_RECORDS):
                    await asyncio.sleep(LATE_SECONDS)
                    records = batch.records[begin : begin + PART_RECORDS]
                    is_last = begin + PART_RECORDS >= len(batch.records)
                    position = batch.position if is_last else Position(records[-1][0] + 1)
                    yield batch.part(begin, begin + PART_RECORDS, position)


class LateReplica(Replica):
    """Applies the log a little late, so that reads can see what happens in between."""

    def __init__(self, log: SharedLog, *others: Any) -> None:
        super().__init__(cast(SharedLog, LateLog(log)), *others)


class StaleReads(LateReplica):
    """Answers linearizable reads at once, although its map is a little behind the log."""

    async def read_index(self, *, timeout_seconds: float) -> Offset:
        """Return the last offset that the map has applied, instead of a read index."""
        del timeout_seconds
        return Offset(self.position - 1)

    def is_latest(self) -> bool:
        """Return False, so that `read_index` is called."""
        return False


class SelfishDelivery(BatchDelivery):
    """Uses a producer id of its own, so that its claims fence no other replica."""

    async def raise_epoch(self, coordinator: Coordinator, deadline: float) -> ProducerIdentity:
        """Raise the epoch of a transactional id that no other replica uses."""
        own = Coordinator(self._partition_leader.partition, f"{coordinator.transactional_id}-{OWN_ID}")
        return await super().raise_epoch(own, deadline)


class SelfishWriter(FencedWriter):
    """Does not fence the producer ids of earlier claims."""

    async def claim(
        self,
        build_batch: Callable[[ProducerIdentity], Sequence[Entry]],
        *,
        open_producer_ids: Collection[int],
        timeout_seconds: float,
    ) -> AcknowledgedClaim:
        """Write a claim as if all other producer ids were fenced, without fencing them."""
        del open_producer_ids
        return await super().claim(build_batch, open_producer_ids=(), timeout_seconds=timeout_seconds)


class GapsIgnored(Completeness):
    """Shows records at once, although compaction may have removed others before them."""

    def _add_gap(self, now: Moment, log_ms: int) -> bool:
        del now, log_ms
        return True


def _read_stale() -> None:
    vars(app).update(Replica=StaleReads)


def _do_not_fence() -> None:
    vars(kafka_log).update(BatchDelivery=SelfishDelivery, FencedWriter=SelfishWriter)


def _ignore_gaps() -> None:
    vars(app).update(Replica=LateReplica)
    vars(record_gate).update(Completeness=GapsIgnored)


FAULTS: Final[Mapping[str, Callable[[], None]]] = {
    "gaps-ignored": _ignore_gaps,
    "stale-reads": _read_stale,
    "unfenced": _do_not_fence,
}


def command(fault: str) -> list[str]:
    """Return the command that starts a replica with this fault. The replica's options follow it."""
    assert fault in FAULTS, fault
    return [sys.executable, "-m", "tests.chaos.faulty_replica", fault]


if __name__ == "__main__":
    FAULTS[sys.argv.pop(1)]()
    program.main()
