"""When a leader's reader rests, and what wakes it."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from sharedlogkv_replica.core.records import BARRIER, START, Position
from sharedlogkv_replica.log import own_batches
from sharedlogkv_replica.log.memory import MemoryLog, MemoryPartition
from sharedlogkv_replica.log.own_batches import UNREAD_LIMIT_RECORDS, OwnBatches

pytestmark = pytest.mark.asyncio

DEADLINE_SECONDS = 15.0


@pytest.fixture(autouse=True)
def _long_rest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_batches, "REST_SECONDS", 2 * DEADLINE_SECONDS)


@asynccontextmanager
async def resting(batches: OwnBatches, position: int) -> AsyncIterator["asyncio.Task[None]"]:
    """Let a task rest at `position`. The rest must end by the end of the block."""
    rest = asyncio.create_task(batches.rest(Position(position)))
    yield rest
    await asyncio.wait_for(rest, DEADLINE_SECONDS)


@pytest.mark.parametrize("end", [START, 9, 10 + UNREAD_LIMIT_RECORDS], ids=["no leader", "foreign record", "backlog"])
async def test_the_reader_does_not_rest(end: int) -> None:
    batches = OwnBatches()
    batches.announce(Position(end))
    async with resting(batches, 10):
        pass


@pytest.mark.parametrize(
    "wake",
    [OwnBatches.withdraw, lambda batches: batches.announce(Position(10 + UNREAD_LIMIT_RECORDS))],
    ids=["withdrawal", "backlog"],
)
async def test_the_reader_rests_through_own_batches_until_it_is_woken(wake: Callable[[OwnBatches], None]) -> None:
    batches = OwnBatches()
    batches.announce(Position(10))
    async with resting(batches, 10) as rest:
        for end in (12, 14):
            batches.announce(Position(end))
            await asyncio.wait([rest], timeout=0.02)
        assert not rest.done()
        wake(batches)


async def test_a_barrier_and_an_unexpected_end_withdraw_the_announcement() -> None:
    partition = MemoryPartition()
    log = MemoryLog(partition)
    await log.open()
    log.own_batches.announce(Position(1))
    partition.append([BARRIER])
    assert await log.end() == log.own_batches.end == 1
    partition.append([BARRIER])
    await log.end()
    assert log.own_batches.end == START
    log.own_batches.announce(Position(9))
    await log.append([BARRIER], timeout_seconds=DEADLINE_SECONDS)
    assert log.own_batches.end == START
