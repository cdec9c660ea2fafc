"""A reader finds its position gone, and the log fails to tell at once whether it has lost its beginning or its tail."""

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


async def read_first_batch(log, start):
    await log.open()
    async with aclosing(log.read_remaining(Position(start), may_skip=lambda: True)) as batches:
        return await anext(batches)


async def test_a_lost_tail_is_reported_although_the_log_has_grown_past_it_again(error):
    broker = MemoryBroker()
    broker.append(TEN_ENTRIES)
    broker.lose_from(Position(5))
    with pytest.raises(LogTruncated):
        await read_first_batch(LogWithOutage(broker, error), start=10)
    assert broker.end == 15


async def test_a_lost_beginning_is_still_skipped(error):
    broker = MemoryBroker()
    broker.append(TEN_ENTRIES)
    broker.delete_before(Position(5))
    assert (await read_first_batch(LogWithOutage(broker, error), start=2)).position == 5
