"""Reads on a compacted log: the map only shows states that the log went through, however late a replica reads."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace

import pytest

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import BatchHeader, Term, encode_control_record
from sharedlogkv_replica.core.records import START, Batch, Entry, Offset, Position, Revision
from sharedlogkv_replica.errors import LogUnavailable
from sharedlogkv_replica.log.base import LogDescription
from sharedlogkv_replica.replication.follow.follower import Follower
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import SlowLog
from tests.support.replica.app import build_replica
from tests.support.virtual_time import EPOCH_SECONDS

pytestmark = pytest.mark.asyncio

COMPACTION_LAG_SECONDS = 600.0
HOUR = 3_600.0


class FailingLog(SlowLog):
    """Delivers one record at a time after its first failure.

    Attributes:
        may_read: cleared while the reader gets no records.
        fails_after: offset of the last record before the reader fails once.
    """

    def __init__(self, broker: MemoryBroker) -> None:
        super().__init__(broker)
        self.may_read = asyncio.Event()
        self.may_read.set()
        self.fails_after: Offset | None = None
        self._has_failed = False

    async def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        position = start
        while True:
            await self.may_read.wait()
            batch = self._partition.fetch(position)
            if batch is None:
                await self._partition.changed()
                continue
            last = batch.records[0][0] if self._has_failed else batch.records[-1][0]
            if self.fails_after is not None and not self._has_failed:
                last = self.fails_after
            records = [record for record in batch.records if record[0] <= last]
            position = Position(last + 1)
            yield Batch(records, position, batch.timestamp_ms)
            await asyncio.sleep(0.1)
            if last == self.fails_after and not self._has_failed:
                self._has_failed = True
                raise LogUnavailable("the reader failed")


class SilentLog(SlowLog):
    """Delivers records, and tells its end only while `answers` is set."""

    def __init__(self, broker: MemoryBroker, *, batch_seconds: float = 0.0) -> None:
        super().__init__(broker, batch_seconds=batch_seconds)
        self.answers = asyncio.Event()
        self.answers.set()

    async def _find_end(self) -> Position:
        await self.answers.wait()
        return await super()._find_end()


class SlowlyClosingLog(SlowLog):
    """Delivers the batches that are put into `batches`. Its reader takes a second to close, as Kafka's may."""

    def __init__(self, broker: MemoryBroker) -> None:
        super().__init__(broker)
        self.batches: asyncio.Queue[Batch] = asyncio.Queue()

    async def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        try:
            while True:
                yield await self.batches.get()
        finally:
            await asyncio.sleep(1)


class LogWithoutClock(SlowLog):
    """Its writers set the timestamps of the records."""

    async def _describe(self) -> LogDescription:
        return replace(await super()._describe(), has_clock=False)


def now_ms() -> int:
    """Return the time of the broker, which is the event loop's."""
    return int((EPOCH_SECONDS + asyncio.get_running_loop().time()) * 1000) + 1


@asynccontextmanager
async def following(log: SlowLog, *, stopped_clock: bool = False) -> AsyncIterator[Follower]:
    """Run a follower. `stopped_clock` stops its own clocks, as the suspension of a virtual machine does."""
    stopped = clock.Source(monotonic=lambda: 0.0, unix_seconds=lambda: float(EPOCH_SECONDS), slice_time=lambda: 0.0)
    with clock.use(stopped) if stopped_clock else nullcontext():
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
    await eventually(lambda: follower.state.readiness.ready, timeout_seconds=1e6)


def value_of(follower: Follower, key: bytes) -> bytes | None:
    found = follower.state.store.get(key)
    return None if found is None else found[1]


def filler(name: str, count: int) -> list[Entry]:
    return [Entry(f"{name}-{number}".encode(), b"x") for number in range(count)]


def led_batch(name: str, count: int) -> list[Entry]:
    """Return a leader's batch of `count` writes."""
    return [encode_control_record(BatchHeader(Term(0), 1, count, Revision(count + 1))), *filler(name, count)]


async def test_a_read_with_a_token_never_shows_an_older_value_than_the_token_names() -> None:
    """Compaction has removed the write that the token names, and the replica reads late."""
    broker = MemoryBroker(compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    log = SlowLog(broker)
    broker.append([Entry(b"colour", b"red")])
    async with following(log) as follower:
        await ready(follower)
        log.is_connected.clear()
        await asyncio.sleep(60)
        broker.append(filler("before", 600))
        token = broker.append([Entry(b"colour", b"green")])
        broker.append(filler("after", 600))
        broker.append([Entry(b"colour", b"blue")])
        await asyncio.sleep(COMPACTION_LAG_SECONDS + 60)
        broker.append(filler("young", 1))
        broker.compact()
        waiting = follower.state.offset_waiters.wait(token, timeout_seconds=60)
        log.is_connected.set()
        broker.wake()
        await waiting
        assert value_of(follower, b"colour") == b"blue"


async def test_a_replica_whose_replay_is_slow_has_every_key_when_it_is_ready() -> None:
    """A key was overwritten during the replay, and compaction has removed its first value."""
    broker = MemoryBroker(compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    broker.append([*filler("large", 3000), Entry(b"config", b"v1"), *filler("small", 10)])
    await asyncio.sleep(COMPACTION_LAG_SECONDS)
    log = SlowLog(broker, batch_seconds=150)

    async def write() -> None:
        await asyncio.sleep(120)
        broker.append(filler("between", 1000))  # the reader passes the first end of the log before it reads `v2`
        broker.append([Entry(b"config", b"v2")])
        for number in range(10):
            broker.append(filler(f"written-{number}", 400))
            await asyncio.sleep(120)
            broker.compact()
        log.batch_seconds = 0.0

    writing = asyncio.create_task(write())
    async with following(log) as follower:
        await eventually(lambda: follower.state.readiness.ready, timeout_seconds=HOUR, every_seconds=1)
        assert value_of(follower, b"config") == b"v2"
    await writing


async def test_a_batch_of_a_leader_becomes_visible_as_a_whole() -> None:
    broker = MemoryBroker(compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    log = SlowLog(broker)
    async with following(log) as follower:
        await ready(follower)
        log.batch_seconds = 1.0  # the reader delivers 500 records at a time
        broker.append([Entry(b"term", b""), *led_batch("whole", 700)])
        await asyncio.sleep(0.5)
        assert len(follower.state.store) == 0
        await eventually(lambda: follower.state.position == 702)
        assert len(follower.state.store) == 701


@pytest.mark.parametrize("is_ready", [False, True], ids=["during the replay", "after the replay"])
async def test_a_copied_log_that_ends_inside_a_batch_can_be_served(*, is_ready: bool) -> None:
    """The program that copies the log has stopped in the middle of a leader's batch."""
    broker = MemoryBroker(compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    copied = led_batch("copied", 5)[:4]
    if not is_ready:
        broker.append(copied)
    async with following(SlowLog(broker)) as follower:
        await eventually(lambda: follower.state.readiness.ready)
        if is_ready:
            broker.append(copied)
        await eventually(lambda: len(follower.state.store) == 3)


async def test_a_log_that_loses_a_batch_in_the_middle_of_its_replay_is_replayed_again() -> None:
    broker = MemoryBroker(now_ms=now_ms)
    log = SilentLog(broker, batch_seconds=10)
    broker.append(filler("kept", 500))
    broker.skip(1)
    broker.append(filler("last", 1))
    kept = broker.end
    async with following(log) as follower:
        await eventually(lambda: follower.state.position > 0, timeout_seconds=100)
        broker.append(led_batch("lost", 700))
        log.answers.clear()
        await eventually(lambda: follower.state.position > kept, timeout_seconds=100)
        broker.lose_from(kept)
        log.answers.set()
        await eventually(lambda: follower.state.readiness.ready, timeout_seconds=100)
        assert follower.starts == 2
        assert len(follower.state.store) == 501


async def test_a_replay_continues_after_an_unanswered_question_for_the_end() -> None:
    broker = MemoryBroker(now_ms=now_ms)
    log = SilentLog(broker, batch_seconds=10)
    broker.append(filler("key", 1000))
    broker.skip(1)
    broker.append(filler("last", 1))
    async with following(log) as follower:
        await eventually(lambda: follower.state.position > 0, timeout_seconds=100)
        log.answers.clear()
        await eventually(lambda: follower.state.position == broker.end, timeout_seconds=100)
        await asyncio.sleep(8)
        log.answers.set()
        await eventually(lambda: follower.state.readiness.ready, timeout_seconds=100)
        assert follower.starts == 1


async def test_records_that_were_held_back_are_dropped_with_the_map() -> None:
    """The log loses one of them, and the answer that would have shown them arrives after that."""
    broker = MemoryBroker(compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    log = SilentLog(broker)
    broker.append(filler("key", 2))
    async with following(log) as follower:
        await ready(follower)
        log.is_connected.clear()
        for _ in range(2):
            broker.append(filler("key", 2))
        await asyncio.sleep(COMPACTION_LAG_SECONDS + 60)
        lost = broker.append([Entry(b"lost", b"")])
        broker.compact()
        log.answers.clear()
        log.is_connected.set()
        question = asyncio.create_task(follower.ask_end())
        await asyncio.sleep(1)
        assert follower.state.position < lost, "the new records are held back"
        broker.lose_from(Position(lost))
        await eventually(lambda: not follower.state.follows_log)
        log.answers.set()
        with pytest.raises(LogUnavailable):
            await question
        assert follower.state.store.get(b"lost") is None
        await eventually(lambda: follower.state.follows_log)
        assert follower.state.store.get(b"lost") is None


async def test_half_of_a_batch_stays_hidden_while_the_follower_gives_up_its_map() -> None:
    """The other half arrives after a long outage, together with a gap that may hide a deletion."""
    broker = MemoryBroker(tombstone_seconds=HOUR, compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    log = SlowlyClosingLog(broker)
    async with following(log) as follower:
        await ready(follower)
        broker.append(led_batch("batch", 2))
        broker.skip(1)
        whole = broker.fetch(START)
        assert whole is not None
        log.batches.put_nowait(Batch(whole.records[:2], Position(2), now_ms()))
        log.is_connected.clear()
        await asyncio.sleep(2 * HOUR)
        log.is_connected.set()
        log.batches.put_nowait(Batch(whole.records[2:], broker.end, now_ms()))
        await eventually(lambda: not follower.state.readiness.ready)
        assert follower.state.records == 0


async def test_records_that_are_read_again_after_an_error_are_held_back_until_the_map_is_complete() -> None:
    """The reader fails in the middle of a leader's batch, just after the follower has caught up."""
    broker = MemoryBroker(compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    log = FailingLog(broker)
    broker.append([Entry(b"colour", b"red")])
    async with following(log) as follower:
        await ready(follower)
        log.is_connected.clear()
        log.may_read.clear()
        await asyncio.sleep(60)
        token = broker.append([Entry(b"colour", b"green")])
        broker.append([Entry(b"size", b"large")])
        broker.append([Entry(b"colour", b"blue")])
        await asyncio.sleep(COMPACTION_LAG_SECONDS + 60)
        broker.append([Entry(b"young", b"")])
        broker.compact()
        log.is_connected.set()
        await asyncio.sleep(2)  # the follower learns where the log ends
        log.fails_after = broker.append(led_batch("batch", 2))
        log.may_read.set()
        await follower.state.offset_waiters.wait(token, timeout_seconds=60)
        assert value_of(follower, b"colour") == b"blue"


async def test_a_long_outage_of_the_log_leaves_the_map() -> None:
    """Nothing was written meanwhile, so nothing was missed."""
    broker = MemoryBroker(tombstone_seconds=HOUR, compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    broker.append(filler("key", 10))
    log = SlowLog(broker)
    async with following(log) as follower:
        await ready(follower)
        log.is_connected.clear()
        for _ in range(5):
            await asyncio.sleep(HOUR / 2)
            assert follower.state.readiness.ready
            assert len(follower.state.store) == 10
        log.is_connected.set()
        broker.append([Entry(b"late", b"")])
        await eventually(lambda: value_of(follower, b"late") == b"")
        assert follower.starts == 1


@pytest.mark.parametrize("stopped_clock", [False, True], ids=["outage", "suspension"])
async def test_a_deletion_that_expired_unseen_does_not_leave_its_key(*, stopped_clock: bool) -> None:
    """Also if the clocks of this machine stood still."""
    broker = MemoryBroker(tombstone_seconds=HOUR, compaction_lag_seconds=COMPACTION_LAG_SECONDS, now_ms=now_ms)
    broker.append([Entry(b"secret", b"1"), Entry(b"other", b"1")])
    log = SlowLog(broker)
    async with following(log, stopped_clock=stopped_clock) as follower:
        await ready(follower)
        log.is_connected.clear()
        broker.append([Entry(b"secret", None)])
        await asyncio.sleep(1.5 * HOUR)
        broker.append([Entry(b"other", b"2")])
        broker.compact()
        log.is_connected.set()
        broker.wake()
        await eventually(lambda: follower.state.readiness.ready and value_of(follower, b"other") == b"2")
        assert value_of(follower, b"secret") is None


async def test_transactions_of_another_producer_never_stop_reads() -> None:
    for lag_seconds in (0.0, COMPACTION_LAG_SECONDS):
        broker = MemoryBroker(compaction_lag_seconds=lag_seconds, now_ms=now_ms)
        log = SlowLog(broker)
        async with following(log) as follower:
            await ready(follower)
            for number in range(100):
                offset = broker.append([Entry(b"key", b"%d" % number)])
                broker.skip(1)
                await follower.state.offset_waiters.wait(Offset(offset), timeout_seconds=1)
                assert follower.state.readiness.ready
                assert value_of(follower, b"key") == b"%d" % number
            assert follower.starts == 1


async def test_timestamps_of_other_writers_never_make_the_replica_drop_its_map() -> None:
    """They are further in the future than the log keeps deletions."""
    broker = MemoryBroker(tombstone_seconds=HOUR, now_ms=lambda: now_ms() + int(2 * HOUR * 1000))
    async with following(LogWithoutClock(broker)) as follower:
        await ready(follower)
        for number in range(3):
            offset = broker.append([Entry(b"key", b"%d" % number)])
            broker.skip(1)  # the marker of a transaction
            await follower.state.offset_waiters.wait(Offset(offset + 1), timeout_seconds=10)
        assert follower.starts == 1


async def test_a_log_that_keeps_no_deletions_can_be_served() -> None:
    broker = MemoryBroker(tombstone_seconds=0.0, now_ms=now_ms)
    broker.append(filler("key", 2000))
    async with following(SlowLog(broker)) as follower:
        await ready(follower)
        assert follower.starts == 1


async def test_a_second_replay_that_takes_too_long_is_accepted() -> None:
    broker = MemoryBroker(tombstone_seconds=60.0, now_ms=now_ms)
    broker.append(filler("key", 2000))
    async with following(SlowLog(broker, batch_seconds=30)) as follower:
        await ready(follower)
        assert follower.starts == 2
        assert len(follower.state.store) == 2000
        assert list(follower.warnings()) == ["DeletionsMayBeMissing"]
