"""Under a quota, writes wait or are refused, while the leader and the leases of clients stay."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import pytest

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry, LeaseId
from sharedlogkv_replica.core.writes.transactions import GrantLease, KeepLeaseAlive, Put, Transaction
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import LogUnavailable, NoLeader
from sharedlogkv_replica.log.fenced_writer import Appended
from sharedlogkv_replica.log.throttle import MAX_PAUSE_SECONDS
from sharedlogkv_replica.peers.responses import response_of, result_of
from sharedlogkv_replica.replication.commit.write_queue import THROTTLE_WARNING_SECONDS, QueueLimits
from sharedlogkv_replica.replication.commit.write_room import WriteRoom
from sharedlogkv_replica.replication.replica import Replica
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import SlowLog
from tests.support.replica.owned_store import owned_replica
from tests.support.replica.transactions import is_written, put
from tests.unit.replication.committer_bench import bench

pytestmark = pytest.mark.asyncio

WRITING_MODES = pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
LEASE = LeaseId("a" * 16)


class ThrottledLog(SlowLog):
    """Names the same pause in each answer, also to heartbeats."""

    pause_seconds = 0.0

    async def _append_batch(
        self, entries: Sequence[Entry], producer: ProducerIdentity | None, deadline: float
    ) -> Appended:
        appended = await super()._append_batch(entries, producer, deadline)
        self.throttle.note_answer(self.pause_seconds)
        return appended


@asynccontextmanager
async def over_quota(write_mode: WriteMode, *, pause_seconds: float) -> AsyncIterator[Replica]:
    """Yield a replica whose last write has exceeded the quota. A leader has granted `LEASE` for 5 s before."""
    broker = MemoryBroker()
    log = ThrottledLog(broker)
    async with owned_replica(broker, "prod", write_mode=write_mode, log=log) as replica:
        await replica.write(put(b"first", b""))
        if write_mode is WriteMode.LEADER:
            await replica.write(Transaction((GrantLease(LEASE, 5), Put(b"leased", b"", LEASE))))
        assert replica.warnings() == {}
        log.pause_seconds = pause_seconds
        await replica.write(put(b"large", b""))
        yield replica


@WRITING_MODES
async def test_writes_wait_for_the_end_of_a_short_pause(write_mode: WriteMode) -> None:
    async with over_quota(write_mode, pause_seconds=3) as replica:
        early = replica.write(put(b"key", b"early"))
        await asyncio.sleep(2.5)
        late = replica.write(put(b"key", b"late"))
        assert not early.done()
        assert is_written(await early)
        assert is_written(await late)
        assert replica.committer.queue.counters.throttle_delayed == 2
        await asyncio.sleep(0.1)
        assert replica.store.get(b"key")[1] == b"late"
        assert list(replica.warnings()) == ["WritesThrottled"]
        await asyncio.sleep(THROTTLE_WARNING_SECONDS + 10)
        assert replica.warnings() == {}


@WRITING_MODES
async def test_a_write_that_cannot_wait_is_refused_and_a_long_pause_ends_early(write_mode: WriteMode) -> None:
    async with over_quota(write_mode, pause_seconds=1000) as replica:
        term = replica.leader_view.term
        for _ in range(2):
            with pytest.raises(LogUnavailable, match=r"Kafka quota.* 30\.0 s more; nothing was written") as refusal:
                await replica.write(put(b"refused", b""))
        assert repr(result_of(response_of(0, refusal.value))) == repr(refusal.value)  # as a follower gets it
        assert replica.committer.queue.counters.throttle_refused == 2
        await asyncio.sleep(MAX_PAUSE_SECONDS)
        assert is_written(await replica.write(put(b"key", b"")))
        assert (replica.leader_view.term, replica.store.get(b"refused")) == (term, None)


async def test_keepalives_and_expiries_go_on_during_a_pause() -> None:
    async with over_quota(WriteMode.LEADER, pause_seconds=30) as replica:
        for _ in range(5):
            await asyncio.sleep(2)
            await replica.write(Transaction((KeepLeaseAlive(LEASE),)))
        assert replica.store.get(b"leased") is not None
        await asyncio.sleep(10)
        assert replica.store.get(b"leased") is None


async def test_held_writes_count_against_the_limit_and_end_with_the_term() -> None:
    async with bench(limits=QueueLimits(size_bytes=1000)) as made:
        await made.take_over()
        await made.write(put(b"first", b""))
        made.committer.queue.throttle.note_answer(3)
        held = made.write(put(b"held", bytes(2000)))  # a single write may exceed the limit
        await asyncio.sleep(1)
        with pytest.raises(LogUnavailable, match="already wait for the log, whose Kafka quota is exceeded"):
            await made.write(put(b"more", b""))
        made.committer.end_term("the term has ended")
        with pytest.raises(NoLeader):
            await held
        assert len(made.committer.queue) == made.committer.queue.held_writes == 0


async def test_held_writes_leave_room_for_keepalives() -> None:
    async with over_quota(WriteMode.LEADER, pause_seconds=3) as replica:
        replica.committer.queue._room = WriteRoom(QueueLimits().writes, 4 << 20)
        first = replica.write(put(b"key", b""))
        await asyncio.sleep(0.1)
        sizes = [900_000] * 4 + [1000] * 700 + [0] * 100
        writes = [replica.write(put(b"key", bytes(size))) for size in sizes]
        assert (await replica.write(Transaction((KeepLeaseAlive(LEASE),)))).succeeded
        assert not writes[0].done()
        assert "Kafka quota" in str(writes[3].exception())
        await asyncio.gather(first, *writes, return_exceptions=True)
