"""Several clusters share one log, and take it over from each other: only the owner's leader writes.

Each run draws which clusters start and stop, which ones request a take-over, and when the log is out of reach.
"""

import asyncio
from contextlib import AsyncExitStack, suppress
from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.control_records import BatchHeader, Claim, Ownership, decode_control_record
from sharedlogkv_replica.core.records import START
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.errors import NotReady, ReplicaError, TakeOverRefused
from sharedlogkv_replica.replication.leadership.take_over import QUIET_SECONDS
from sharedlogkv_replica.replication.replica import Replica
from tests.support import virtual_time
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.log.slow_log import SlowLog
from tests.support.replica.owned_store import owned_replica
from tests.support.replica.transactions import is_written, put

CLUSTERS = ("a", "b", "c")


class World:
    """A log, and one replica for each cluster that runs at the moment."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.broker = MemoryBroker()
        self.running: dict[str, tuple[Replica, AsyncExitStack]] = {}
        self.writes: set[asyncio.Task[None]] = set()
        self.written = 0
        self.requests: set[tuple[str, str]] = set()  # requested take-overs: the new owner, and the store id

    async def start_or_stop(self) -> None:
        """Stop a cluster's replica if it runs, and start it otherwise."""
        name = self.random.choice(CLUSTERS)
        if name in self.running:
            await self.running.pop(name)[1].aclose()
            return
        stack, random = AsyncExitStack(), self.random
        self.broker.fault = None
        log = SlowLog(self.broker, batch_seconds=random.choice((0.0, 0.1, 0.4)))
        replica = await stack.enter_async_context(owned_replica(self.broker, name, jitter=random.random(), log=log))
        self.running[name] = replica, stack

    async def write(self) -> None:
        """Write through every replica. The value is the name of the cluster."""
        for name, (replica, _) in self.running.items():
            task = asyncio.create_task(self._write(name, replica))
            self.writes.add(task)
            task.add_done_callback(self.writes.discard)

    async def _write(self, name: str, replica: Replica) -> None:
        try:
            result = await replica.write(put(b"key", name.encode()))
        except ReplicaError:
            return
        self.written += is_written(result)

    async def take_over(self) -> None:
        """Suspend the owner. All other clusters request a take-over at once."""
        for name, (replica, stack) in list(self.running.items()):
            if replica.ownership.refusal is None:
                del self.running[name]
                await stack.aclose()
        await asyncio.sleep(QUIET_SECONDS + 1)
        for name, (replica, _) in self.running.items():
            if replica.ownership.current is not None:
                with suppress(TakeOverRefused, NotReady):
                    replica.take_over.request(replica.ownership.current.store_id)
                    self.requests.add((name, replica.ownership.current.store_id))
        if self.random.random() < 0.8:
            await asyncio.sleep(5)
            await self.write()

    async def break_log(self) -> None:
        """Break the log for some time."""
        self.broker.fault = self.random.choice((Fault.UNREACHABLE, Fault.RESPONSE_LOST, Fault.REQUEST_LATE))
        await asyncio.sleep(self.random.choice((0.1, 2.0, 15.0)))
        self.broker.fault = None

    async def wait(self) -> None:
        """Let time pass."""
        await asyncio.sleep(self.random.choice((0.1, 1.0, 5.0, 20.0)))
        self.broker.deliver_late()

    async def stop(self) -> None:
        """Stop all replicas."""
        await asyncio.gather(*self.writes)
        for _, stack in self.running.values():
            await stack.aclose()


def check_log(broker: MemoryBroker, requests: set[tuple[str, str]]) -> int:
    """Check that only the owner's leaders write, and those that take over the store. Return the number of writes."""
    ownership, revision, writes = Ownership("", "", ""), 0, 0
    claims: dict[int, str] = {}
    batch = broker.fetch(START)
    for offset, key, value, rev in () if batch is None else batch.records:
        match decode_control_record(key or b"", value):
            case Claim(replica=replica):
                claims[offset] = replica
            case BatchHeader(term=term):
                leader = claims[term]
                assert leader == ownership.owner or not ownership.owner or (leader, ownership.store_id) in requests
            case Ownership() as record:
                assert not ownership.owner or (record.owner, ownership.store_id) in requests
                ownership = record
            case _:
                pass
        if key == b"key":
            assert value == ownership.owner.encode()
            assert rev is not None
            assert revision_of(rev) > revision, "a revision was used twice"
            revision, writes = revision_of(rev), writes + 1
    return writes


@settings(max_examples=60, deadline=None)
@given(st.integers(0, 2**32))
def test_only_the_leader_of_the_owner_writes(seed: int) -> None:
    async def main() -> None:
        world = World(Random(seed))
        steps = (world.start_or_stop, world.start_or_stop, world.write, world.take_over, world.break_log, world.wait)
        for _ in range(40):
            await world.random.choice(steps)()
        await world.stop()
        assert check_log(world.broker, world.requests) >= world.written

    virtual_time.run(main())
