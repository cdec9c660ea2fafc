"""A follower only shows states that the log went through, in order, and reaches the newest one.

Each run draws what happens to a led log and to one replica: batches, transaction markers, compaction, outages of the
replica, and errors of its reader.
"""

import asyncio
from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.control_records import BatchHeader, Term, encode_control_record
from sharedlogkv_replica.core.records import START, Entry, Position, Revision
from sharedlogkv_replica.core.storage.store import Versioned
from tests.support import virtual_time
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import BreakingLog
from tests.support.replica.app import build_replica

KEYS = (b"a", b"b", b"c", b"d")
COMPACTION_LAG_SECONDS = 10.0


class World:
    """A log, what it should contain, and one follower."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.broker = MemoryBroker(compaction_lag_seconds=COMPACTION_LAG_SECONDS)
        self.log = BreakingLog(self.broker, random)
        self.replica = build_replica(self.log)
        self.follower = self.replica.follower
        self.states: dict[Position, dict[bytes, Versioned]] = {START: {}}
        self.revisions: dict[Position, Revision] = {}
        self.shown = START
        self._batches = 0
        self._revision = Revision(1)

    def write(self) -> None:
        """Append a leader's batch with up to three records."""
        self._batches += 1
        state = dict(self.states[max(self.states)])
        entries = []
        for key in self.random.sample(KEYS, self.random.randrange(4)):
            value = None if self.random.random() < 0.25 else b"%d" % self._batches
            self._revision = Revision(self._revision + 1)
            entries.append(Entry(key, value, b"%d" % self._revision))
            if value is None:
                state.pop(key, None)
            else:
                state[key] = (b"%d" % self._revision, value)
        header = BatchHeader(Term(0), self._batches, len(entries), self._revision)
        self.broker.append([encode_control_record(header), *entries])
        self.states[self.broker.end] = state
        self.revisions[self.broker.end] = self._revision

    def check(self) -> None:
        """Check that map and revision are those after a whole batch, and not after an earlier one than before."""
        if not self.follower.state.readiness.ready:
            return
        position = next(end for end in reversed(self.states) if end <= self.follower.state.position)
        shown = dict(self.follower.state.store.scan(b"", None))
        assert shown == self.states[position], f"at position {self.follower.state.position}"
        if position in self.revisions:
            assert self.follower.state.parts.revisions.revision == self.revisions[position]
        assert position >= self.shown
        self.shown = position

    async def step(self) -> None:
        """Let one thing happen."""
        match self.random.choices(("write", "marker", "compact", "away", "error", "wait"), (35, 5, 10, 4, 3, 43))[0]:
            case "write":
                self.write()
            case "marker":
                self.broker.skip(1)
            case "compact":
                self.broker.compact()
            case "away":
                self.log.is_connected.clear()
                for _ in range(self.random.randrange(1, 20)):
                    await asyncio.sleep(self.random.choice((0.1, 1.0, 5.0)))
                    self.write()
                    self.broker.compact()
                self.log.is_connected.set()
            case "error":
                self.log.breaks = True
            case _:
                await asyncio.sleep(self.random.choice((0.0, 0.05, 0.2, 1.0, 3.0)))


async def run(seed: int) -> None:
    world = World(Random(seed))
    for _ in range(world.random.choice((0, 50))):  # the replica may start late, on a compacted log
        await world.step()
    task = asyncio.create_task(world.replica.keep_map())
    try:
        for _ in range(150):
            await world.step()
            world.check()
        for _ in range(400):
            await asyncio.sleep(0.1)
            world.check()
        assert world.shown == max(world.states), "the follower arrives"
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@given(st.integers(min_value=0, max_value=1 << 32))
@settings(max_examples=60, deadline=None)
def test_a_follower_only_shows_states_that_the_log_went_through(seed: int) -> None:
    virtual_time.run(run(seed))
