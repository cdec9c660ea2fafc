"""`read_remaining`, when the query for the beginning fails once after `LogTruncated`."""

from contextlib import aclosing

import pytest

from sharedlogkv_replica.core.records import Entry, Position
from sharedlogkv_replica.errors import LogRefused, LogTruncated, LogUnavailable
from tests.support.log.memory import FaultyLog, MemoryBroker

pytestmark = [pytest.mark.asyncio, pytest.mark.parametrize("error", [LogUnavailable, LogRefused])]

TEN_ENTRIES = [Entry(b"key", b"value")] * 10


class LogWithOutage(FaultyLog):
    """Fails the first query for its beginning. The log grows meanwhile."""

    def __init__(self, broker, error):
        super().__init__(broker)
        self.pending_errors = [error("no answer")]

    async def _find_beginning(self):
        if self.pending_errors:
            self._broker.append(TEN_ENTRIES)
            raise self.pending_errors.pop()
        return await super()._find_beginning()


async def read_first_batch(log, start, *, may_skip=True):
    async with aclosing(log.read_remaining(Position(start), may_skip=lambda: may_skip)) as batches:
        return await anext(batches)


async def fail_to_read(lose, error, *, start):
    """Return a log that has lost half of its ten records, after one failed attempt to read it."""
    broker = MemoryBroker()
    broker.append(TEN_ENTRIES)
    lose(broker, Position(5))
    log = LogWithOutage(broker, error)
    await log.open()
    with pytest.raises(error):
        await read_first_batch(log, start)
    return log


async def test_a_lost_tail_is_reported_although_the_log_has_grown_past_it_again(error):
    log = await fail_to_read(MemoryBroker.lose_from, error, start=10)
    with pytest.raises(LogTruncated):
        await read_first_batch(log, start=10)


async def test_a_lost_beginning_is_still_skipped(error):
    log = await fail_to_read(MemoryBroker.delete_before, error, start=2)
    assert (await read_first_batch(log, start=2)).position == 5


async def test_a_new_replay_forgets_the_lost_tail(error):
    log = await fail_to_read(MemoryBroker.lose_from, error, start=10)
    assert (await read_first_batch(log, start=0, may_skip=False)).position == 15
