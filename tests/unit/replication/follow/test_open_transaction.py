"""An open transaction of another program holds up the log, and the follower tells people about it."""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.records import Entry, Position
from sharedlogkv_replica.replication.follow.follower import Follower
from tests.support.eventually import eventually
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.app import build_follower

pytestmark = pytest.mark.asyncio


class CountingLog(FaultyLog):
    """Counts the questions for the stable end."""

    stable_end_queries = 0

    async def stable_end(self) -> Position:
        self.stable_end_queries += 1
        return await super().stable_end()


@asynccontextmanager
async def following(log: FaultyLog) -> AsyncIterator[Follower]:
    follower = build_follower(log)
    task = asyncio.create_task(follower.run())
    try:
        yield follower
    finally:
        task.cancel()
        await asyncio.wait([task])
        await log.close()


async def test_each_open_transaction_is_reported_once_and_its_end_too(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    broker = MemoryBroker()
    async with following(FaultyLog(broker)) as follower:
        await eventually(lambda: follower.state.readiness.ready)
        for commit in (True, False):
            caplog.clear()
            broker.begin_transaction([Entry(b"foreign", b"1")])
            await asyncio.sleep(60)
            assert 50 < follower.open_transaction.seconds < 70
            broker.end_transaction(commit=commit)
            await asyncio.sleep(5)
            assert follower.open_transaction.seconds == 0
            assert [(record.levelname, record.message) for record in caplog.records] == [
                ("WARNING", "an open transaction holds up the log"),
                ("INFO", "the open transaction has ended"),
            ]


async def test_a_replay_says_that_it_waits_for_a_transaction() -> None:
    broker = MemoryBroker()
    broker.begin_transaction([Entry(b"foreign", b"1")])
    async with following(FaultyLog(broker)) as follower:
        await asyncio.sleep(10)
        assert follower.state.readiness.reason is Reason.REPLAYING
        assert "open transaction" in follower.open_transaction.reason


async def test_the_log_is_asked_for_its_stable_end_only_after_a_stall() -> None:
    broker = MemoryBroker()
    log = CountingLog(broker)
    async with following(log) as follower:
        await eventually(lambda: follower.state.readiness.ready)
        for _ in range(30):
            broker.append([Entry(b"key", b"1")])
            await asyncio.sleep(1)
        await asyncio.sleep(30)
        assert log.stable_end_queries == 0
        broker.begin_transaction([Entry(b"foreign", b"1")])
        await asyncio.sleep(30)
        assert log.stable_end_queries == 1
