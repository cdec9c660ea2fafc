"""A map that would exceed the memory limit. The used memory is taken from the size of the map, and time is virtual."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.reads.completeness import YOUNG_SECONDS
from sharedlogkv_replica.core.records import Entry, Position
from sharedlogkv_replica.replication.follow.held_batches import HELD_LIMIT_RECORDS
from sharedlogkv_replica.replication.follow.map_size_guard import FIRST_RETRY_SECONDS
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, FaultyLog, MemoryBroker
from tests.support.replica.app import build_replica
from tests.support.replica.meter import FixedMeter

MIB = 1 << 20
VALUE = bytes(20_000)  # a batch of the log has 10 MB
FULL = 15_000  # this many values have 290 MiB


class Pod(FixedMeter):
    """A follower with a memory limit of 256 MiB, and its meter."""

    def __init__(self, broker: MemoryBroker) -> None:
        self.limit_bytes, self.other_bytes, self.peak_bytes = 256 * MIB, 50 * MIB, 0
        self.replica = build_replica(FaultyLog(broker), meter=self, history_bytes=8 * MIB)
        self.follower = self.replica.follower

    def read_used_bytes(self) -> int:
        self.peak_bytes = max(self.peak_bytes, self.other_bytes + self.follower.state.store.size_bytes)
        return self.other_bytes + self.follower.state.store.size_bytes

    async def reach(self, reason: Reason) -> None:
        await eventually(lambda: self.follower.state.readiness.reason is reason, every_seconds=0.1)


@asynccontextmanager
async def running(broker: MemoryBroker) -> AsyncIterator[Pod]:
    pod = Pod(broker)
    task = asyncio.create_task(pod.replica.keep_map())
    try:
        yield pod
    finally:
        task.cancel()
        await asyncio.wait([task])


def write(broker: MemoryBroker, count: int, value: bytes | None) -> MemoryBroker:
    broker.append([Entry(b"%d" % number, value) for number in range(count)])
    return broker


def test_a_replay_fits_if_the_final_map_fits_and_its_history_begins_after_the_values_left_out() -> None:
    async def main() -> None:
        broker = write(write(MemoryBroker(), FULL, VALUE), FULL - 1, None)
        broker.append([Entry(b"last", b"1")])
        async with running(broker) as pod:
            await pod.reach(Reason.SERVING)
            assert list(pod.follower.state.store.scan_keys(b"", None)) == [b"%d" % (FULL - 1), b"last"]
            assert pod.peak_bytes < pod.limit_bytes
            assert (
                FULL - 1
                <= pod.follower.state.recorder.history.oldest_revision
                < pod.follower.state.parts.revisions.revision
            )

    virtual_time.run(main())


def test_a_store_that_does_not_fit_names_a_limit_with_which_it_starts() -> None:
    async def main() -> None:
        async with running(write(MemoryBroker(), 11_000, VALUE)) as pod:
            await pod.reach(Reason.MEMORY_TOO_LOW)
            follower, starts = pod.follower, pod.follower.starts
            await asyncio.sleep(FIRST_RETRY_SECONDS / 2)
            assert (follower.starts, len(follower.state.store), len(follower.state.store.garbage)) == (starts, 0, 0)
            pod.limit_bytes = int(re.findall(r"needs about (\d+) MiB", follower.state.readiness.message)[0]) * MIB
            await asyncio.sleep(5)
            assert (follower.state.readiness.ready, len(follower.state.store)) == (True, 11_000)
            assert pod.replica.budget.limit_bytes == pod.limit_bytes

    virtual_time.run(main())


def test_a_running_replica_drops_a_map_that_outgrows_the_memory_and_returns_after_deletions() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        async with running(broker) as pod:
            await pod.reach(Reason.SERVING)
            write(broker, FULL, VALUE)
            await pod.reach(Reason.MEMORY_TOO_LOW)
            write(broker, FULL - 1, None)
            await asyncio.sleep(FIRST_RETRY_SECONDS + 5)
            assert (pod.follower.state.readiness.ready, len(pod.follower.state.store)) == (True, 1)

    virtual_time.run(main())


def test_a_map_of_the_usual_size_is_kept_if_clients_use_up_the_memory() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        async with running(broker) as pod:
            await pod.reach(Reason.SERVING)
            pod.other_bytes = pod.limit_bytes
            write(broker, 6000, VALUE)
            await eventually(lambda: len(pod.follower.state.store) == 6000)
            assert pod.follower.starts == 1

    virtual_time.run(main())


@pytest.mark.parametrize(("count", "value"), [(3000, VALUE), (HELD_LIMIT_RECORDS + 1000, b"")], ids=["large", "many"])
def test_too_many_held_records_are_applied_to_the_same_map_while_it_is_not_served(count: int, value: bytes) -> None:
    async def main() -> None:
        broker = write(MemoryBroker(tombstone_seconds=3600), 1, b"")
        async with running(broker) as pod:
            await pod.reach(Reason.SERVING)
            follower, seen = pod.follower, set()
            follower.state.subscribe(
                on_applied=lambda _: seen.add(follower.state.readiness.ready), on_lost=lambda: seen.add("dropped")
            )
            broker.fault = Fault.UNREACHABLE
            await asyncio.sleep(2 * YOUNG_SECONDS)
            broker.skip(1)
            write(broker, count, value).fault = None
            await eventually(lambda: follower.state.readiness.ready and len(follower.state.store) == count)
            assert seen == {False}
            assert follower.state.recorder.history.oldest_revision == follower.state.parts.revisions.revision

    virtual_time.run(main())


def test_a_map_that_catches_up_is_kept_in_a_shortage_that_clients_have_caused() -> None:
    async def main() -> None:
        broker = write(MemoryBroker(tombstone_seconds=3600), 10, b"x")
        async with running(broker) as pod:
            await pod.reach(Reason.SERVING)
            broker.fault = Fault.UNREACHABLE
            await asyncio.sleep(10)
            broker.append([Entry(b"lost", b"1")])
            broker.delete_before(Position(11))
            broker.append([Entry(b"new%d" % number, VALUE) for number in range(3000)])
            broker.fault, pod.other_bytes = None, 200 * MIB
            await eventually(lambda: len(pod.follower.state.store) == 3010, every_seconds=0.1)
            assert pod.follower.starts == 1

    virtual_time.run(main())
