"""Reads at each consistency level, without a protocol around them."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ProducerIdentity,
    Term,
    encode_control_record,
)
from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.reads.token import Token
from sharedlogkv_replica.core.records import Entry, Revision
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import ConsistencyUnavailable, LogTruncated, TokenOfAnotherLog, WaitTimeout
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.read_waits import ReadOptions, ReadWaits
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, FaultyLog, MemoryBroker
from tests.support.replica.app import build_replica

pytestmark = pytest.mark.asyncio

EVENTUAL = ReadOptions(timeout_seconds=5)
LINEARIZABLE = ReadOptions(timeout_seconds=5, level=ConsistencyLevel.LINEARIZABLE)


@contextlib.asynccontextmanager
async def running(
    write_mode: WriteMode = WriteMode.LEADERLESS, *, write_timeout_seconds: float = 5.0
) -> AsyncIterator[tuple[MemoryBroker, Replica, ReadWaits]]:
    """A replica whose map has one record."""
    broker = MemoryBroker()
    broker.append([Entry(b"key", b"0")])
    log = FaultyLog(broker)
    replica = build_replica(
        log, name="r", write_mode=write_mode, write_timeout_seconds=write_timeout_seconds, value_limit_bytes=1024
    )
    task = asyncio.create_task(replica.run())
    try:
        await eventually(lambda: replica.readiness.ready)
        yield broker, replica, ReadWaits(replica, timeout_seconds=5)
    finally:
        task.cancel()
        await asyncio.wait([task])
        await log.close()


async def test_a_read_is_answered_now_if_the_map_contains_its_token() -> None:
    async with running() as (_, replica, reads):
        assert reads.begin(None, EVENTUAL) is None
        assert reads.begin(Token(replica.log_id, Revision(1)), EVENTUAL) is None


@pytest.mark.parametrize("level", ConsistencyLevel)
async def test_a_read_waits_at_every_level_until_the_map_has_the_revision_of_its_token(level: ConsistencyLevel) -> None:
    async with running() as (broker, replica, reads):
        options = ReadOptions(timeout_seconds=5, level=level, max_lag_ms=0)
        wait = reads.begin(Token(replica.log_id, Revision(4)), options)
        assert wait is not None
        await asyncio.sleep(1)
        assert not wait.done()
        broker.append([Entry(b"key", b"%d" % number) for number in range(3)])
        await wait
        assert replica.revision >= 4
        assert replica.store.get(b"key") == (b"%d" % broker.end, b"2")


async def test_heartbeats_do_not_end_the_wait_for_a_token() -> None:
    """They add offsets to the log, but they change nothing."""
    async with running(WriteMode.READ_ONLY) as (broker, replica, reads):
        wait = reads.begin(Token(replica.log_id, Revision(2)), EVENTUAL)
        assert wait is not None
        claim = Claim(ProducerIdentity(1, 0), "leader", "", 3000)
        heartbeats = [BatchHeader(Term(1), number, 0, Revision(1)) for number in range(1, 10)]
        broker.append([encode_control_record(claim), *map(encode_control_record, heartbeats)])
        await asyncio.sleep(1)
        assert (replica.position, replica.revision, wait.done()) == (11, 1, False)
        header = BatchHeader(Term(1), 10, 1, Revision(2))
        broker.append([encode_control_record(header), Entry(b"key", b"1", b"2 1 2")])
        await wait
        assert replica.store.get(b"key") == (b"2 1 2", b"1")


async def test_a_read_that_waits_for_the_log_and_for_its_token_has_one_timeout() -> None:
    async with running() as (broker, replica, reads):
        began = asyncio.get_running_loop().time()
        broker.fault = Fault.UNREACHABLE
        wait = reads.begin(Token(replica.log_id, Revision(9)), LINEARIZABLE)
        assert wait is not None
        await asyncio.sleep(4)
        broker.fault = None
        with pytest.raises(WaitTimeout):
            await wait
        assert asyncio.get_running_loop().time() - began == pytest.approx(5)


@pytest.mark.parametrize("is_cancelled", [True, False])
async def test_a_read_that_waits_for_the_log_and_for_its_token_leaves_no_wait_behind(is_cancelled: bool) -> None:
    async with running() as (broker, replica, reads):
        broker.fault = Fault.UNREACHABLE
        wait = reads.begin(Token(replica.log_id, Revision(9)), LINEARIZABLE)
        assert wait is not None
        if is_cancelled:
            wait.cancel()
        else:
            replica.state.revision_waiters.fail_all(LogTruncated("the log lost records"))
        await asyncio.sleep(0.1)
        assert (wait.done(), wait.cancelled()) == (True, is_cancelled)
        assert len(replica.state.offset_waiters) == len(replica.state.revision_waiters) == 0


async def test_a_read_whose_token_is_not_reached_in_time_fails() -> None:
    async with running() as (_, replica, reads):
        wait = reads.begin(Token(replica.log_id, Revision(9)), ReadOptions(timeout_seconds=0.01))
        assert wait is not None
        with pytest.raises(WaitTimeout):
            await wait


async def test_a_waiting_read_fails_when_the_map_is_dropped() -> None:
    async with running() as (_, replica, reads):
        wait = reads.begin(Token(replica.log_id, Revision(9)), EVENTUAL)
        assert wait is not None
        replica.state.revision_waiters.fail_all(LogTruncated("the log lost records"))
        with pytest.raises(LogTruncated):
            await wait


@pytest.mark.parametrize("level", ConsistencyLevel)
async def test_the_token_of_another_log_is_refused_at_every_level(level: ConsistencyLevel) -> None:
    async with running() as (_, _, reads):
        with pytest.raises(TokenOfAnotherLog, match="log other"):
            reads.begin(Token("other", Revision(1)), ReadOptions(timeout_seconds=5, level=level))


async def test_linearizable_reads_share_one_barrier_and_wait_for_it() -> None:
    async with running() as (broker, replica, reads):
        waits = [reads.begin(None, LINEARIZABLE) for _ in range(10)]
        for wait in waits:
            assert wait is not None
            await wait
        assert replica.position == broker.end == 2


async def test_a_linearizable_read_needs_a_replica_that_may_append() -> None:
    async with running(WriteMode.READ_ONLY) as (_, _, reads):
        with pytest.raises(ConsistencyUnavailable):
            reads.begin(None, LINEARIZABLE)


async def test_a_read_may_be_repeated_if_the_outcome_of_its_barrier_is_unknown() -> None:
    async with running(write_timeout_seconds=0.1) as (broker, _, reads):
        broker.fault = Fault.RESPONSE_LOST
        wait = reads.begin(None, LINEARIZABLE)
        assert wait is not None
        with pytest.raises(WaitTimeout):
            await wait


async def test_a_bounded_read_waits_for_the_end_that_the_log_reports() -> None:
    async with running(WriteMode.READ_ONLY) as (broker, replica, reads):
        broker.append([Entry(b"key", b"1")])
        wait = reads.begin(None, ReadOptions(timeout_seconds=5, level=ConsistencyLevel.BOUNDED, max_lag_ms=0))
        assert wait is not None
        await wait
        assert replica.position == 2
