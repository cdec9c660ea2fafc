"""The follower: replay, readiness, outages, and replaced or truncated logs."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager

import pytest

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.records import Batch, Entry, Offset, Position
from sharedlogkv_replica.errors import LogRefused, LogReplaced, LogTruncated
from sharedlogkv_replica.replication.follow import follower
from sharedlogkv_replica.replication.follow.follower import Follower
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, FaultyLog, MemoryBroker
from tests.support.replica.app import build_replica


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the interval of the poll and the pauses between attempts."""
    monkeypatch.setattr(follower, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(follower, "FIRST_BACKOFF_SECONDS", 0.01)
    monkeypatch.setattr(follower, "LAST_BACKOFF_SECONDS", 0.02)


@asynccontextmanager
async def following(broker: MemoryBroker, log: FaultyLog | None = None) -> AsyncIterator[Follower]:
    log = log or FaultyLog(broker, query_timeout_seconds=0.05)
    replica = build_replica(log)
    follower = replica.follower
    task = asyncio.create_task(replica.keep_map())
    try:
        yield follower
    finally:
        task.cancel()
        await asyncio.wait([task])
        await log.close()


async def ready(follower: Follower) -> None:
    await eventually(lambda: follower.state.readiness.ready, what=f"Ready; is {follower.state.readiness}")


def numbered(count: int) -> list[Entry]:
    return [Entry(b"key-%06d" % n, b"value-%d" % n) for n in range(count)]


@pytest.mark.asyncio
async def test_the_follower_is_ready_once_the_map_has_reached_the_first_end() -> None:
    broker = MemoryBroker()
    broker.append(numbered(2_000))
    async with following(broker) as follower:
        while not follower.state.readiness.ready:
            assert follower.state.readiness.reason in (Reason.STARTING, Reason.REPLAYING)
            await asyncio.sleep(0)
        assert follower.state.position == 2_000
        assert len(follower.state.store) == 2_000
        assert follower.replay is not None
        assert (follower.replay.records, follower.replay.target) == (2_000, 2_000)


@pytest.mark.asyncio
async def test_the_replay_ends_even_if_the_last_offsets_have_no_records() -> None:
    broker = MemoryBroker()
    broker.append(numbered(3))
    broker.skip(5)
    async with following(broker) as follower:
        await ready(follower)
        assert follower.state.position == 8


@pytest.mark.asyncio
async def test_new_records_are_applied_and_release_waiting_reads() -> None:
    broker = MemoryBroker()
    async with following(broker) as follower:
        await ready(follower)
        waiting = follower.state.offset_waiters.wait(Offset(1), timeout_seconds=5)
        broker.append(numbered(2))
        await waiting
        assert follower.state.store.get(b"key-000001") == (b"2", b"value-1")


@pytest.mark.asyncio
async def test_during_an_outage_the_map_is_served_and_the_lag_grows() -> None:
    broker = MemoryBroker()
    broker.append(numbered(10))
    async with following(broker) as follower:
        await ready(follower)
        broker.fault = Fault.UNREACHABLE
        await eventually(lambda: follower.log_unavailable_seconds > 0)
        assert follower.state.readiness.ready
        assert "out of reach" in follower.state.readiness.message
        assert len(follower.state.store) == 10
        assert follower.lag_seconds(follower.state.parts.lag.caught_up_ms + 30_000) == 30
        broker.append([Entry(b"late", b"")])
        broker.fault = None
        await eventually(lambda: follower.state.store.get(b"late") == (b"11", b""))
        await eventually(lambda: follower.state.readiness.message == "serving")
        assert follower.starts == 1


class UnreadableLog(FaultyLog):
    """A log that refuses to be read after the first batch, and still answers questions about its end."""

    refuses = False

    async def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        if self.refuses:
            raise LogRefused("no permission to read")
        async for batch in super().read(start):
            yield batch
            if self.refuses:
                raise LogRefused("no permission to read")


@pytest.mark.asyncio
async def test_a_log_that_can_not_be_read_is_reported_until_it_can_be_read(caplog: pytest.LogCaptureFixture) -> None:
    broker = MemoryBroker()
    broker.append(numbered(1))
    log = UnreadableLog(broker)
    async with following(broker, log) as follower:
        await ready(follower)
        log.refuses = True
        broker.append([Entry(b"seen", b"")])
        await eventually(lambda: follower.log_unavailable_seconds > 0.1)
        broker.append([Entry(b"late", b"")])
        assert [record.message for record in caplog.records if "reachable" in record.message] == [
            "the log is unreachable"
        ]
        log.refuses = False
        await eventually(lambda: follower.state.store.get(b"late") is not None)
        assert follower.log_unavailable_seconds == 0


@pytest.mark.asyncio
async def test_a_replaced_log_is_never_served_even_if_it_is_longer() -> None:
    broker = MemoryBroker()
    broker.append(numbered(10))
    async with following(broker) as follower:
        await ready(follower)
        waiting = follower.state.offset_waiters.wait(Offset(10_000), timeout_seconds=5)
        await asyncio.sleep(0)
        broker.recreate()
        with pytest.raises((LogReplaced, LogTruncated)):
            await waiting
        broker.append(numbered(200))
        await eventually(lambda: follower.state.verdict.warnings == ("TopicLost",))
        await asyncio.sleep(0.1)
        assert (follower.state.readiness.ready, follower.starts, len(follower.state.store)) == (True, 1, 10)


@pytest.mark.asyncio
async def test_the_map_outlives_a_deleted_log_and_its_replacement() -> None:
    broker = MemoryBroker()
    broker.append(numbered(10))
    async with following(broker) as follower:
        await ready(follower)
        broker.delete()
        await eventually(lambda: follower.state.verdict.is_last_copy)
        broker.recreate()
        await eventually(lambda: "created again" in follower.state.detached_by)
        assert (follower.state.readiness.ready, len(follower.state.store)) == (True, 10)


@pytest.mark.asyncio
async def test_the_map_is_kept_if_the_next_records_are_deleted_with_the_beginning() -> None:
    broker = MemoryBroker(compaction_lag_seconds=600)
    broker.append(numbered(10))
    async with following(broker) as follower:
        await ready(follower)
        broker.fault = Fault.UNREACHABLE
        broker.append([Entry(b"lost", b""), Entry(b"kept", b"")])
        broker.delete_before(Position(11))
        broker.fault = None
        await eventually(lambda: follower.state.store.get(b"kept"))
        assert (follower.starts, len(follower.state.store)) == (1, 11)
        assert follower.state.recorder.history.oldest_revision == 11  # watches learn that they have missed a change


@pytest.mark.asyncio
async def test_the_follower_waits_for_a_log_that_is_unreachable_at_the_start() -> None:
    broker = MemoryBroker()
    broker.append(numbered(1))
    broker.fault = Fault.UNREACHABLE
    async with following(broker) as follower:
        await eventually(lambda: follower.state.readiness.reason is Reason.LOG_UNAVAILABLE)
        broker.fault = None
        await ready(follower)


@pytest.mark.asyncio
async def test_the_map_is_detached_from_a_replaced_log_before_its_reader_closes() -> None:
    broker = MemoryBroker()
    broker.append(numbered(3))
    closing, closed = asyncio.Event(), asyncio.Event()

    class SlowToClose(FaultyLog):
        async def read(self, start: Position) -> AsyncGenerator[Batch, None]:
            try:
                async for batch in super().read(start):
                    yield batch
            finally:
                closing.set()
                await closed.wait()

    log = SlowToClose(broker)
    replica = build_replica(log)
    follower = replica.follower
    task = asyncio.create_task(replica.keep_map())
    await ready(follower)
    broker.log_id = "another"
    await asyncio.wait_for(closing.wait(), 10)
    assert (follower.state.follows_log, len(follower.state.store)) == (False, 3)
    closed.set()
    task.cancel()
    await asyncio.wait([task])
