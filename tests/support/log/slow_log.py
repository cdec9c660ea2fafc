"""A log in memory that a single replica reads late, while the others go on."""

import asyncio
from collections.abc import AsyncGenerator
from random import Random

from sharedlogkv_replica.core.records import Batch, Position
from sharedlogkv_replica.errors import LogUnavailable
from tests.support.log.memory import FaultyLog, MemoryBroker


class SlowLog(FaultyLog):
    """One replica's handle on a log in memory.

    Attributes:
        is_connected: cleared while the brokers can't be reached.
        batch_seconds: time that the reader needs for each batch.
    """

    def __init__(self, broker: MemoryBroker, *, batch_seconds: float = 0.0) -> None:
        super().__init__(broker)
        self.is_connected = asyncio.Event()
        self.is_connected.set()
        self.batch_seconds = batch_seconds

    async def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        """Yield batches, but only while the brokers can be reached."""
        position = start
        while not self._closed:
            await self.is_connected.wait()
            batch = self._partition.fetch(position)
            if batch is None:
                await self._partition.changed()
                continue
            position = batch.position
            yield batch
            await asyncio.sleep(self.batch_seconds)

    async def end(self) -> Position:
        """See `SharedLog.end`."""
        self._check_connected()
        return await super().end()

    async def identify(self) -> str | None:
        """See `SharedLog.identify`."""
        self._check_connected()
        return await super().identify()

    def _check_connected(self) -> None:
        if not self.is_connected.is_set():
            raise LogUnavailable("the brokers can't be reached")


class BreakingLog(SlowLog):
    """Delivers records in small parts of random size, and fails on request.

    Attributes:
        breaks: set it to make the reader fail once.
    """

    def __init__(self, broker: MemoryBroker, random: Random) -> None:
        super().__init__(broker)
        self._random = random
        self.breaks = False

    async def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        async for batch in super().read(start):
            rest = batch
            while True:
                if self.breaks:
                    self.breaks = False
                    raise LogUnavailable("the reader broke")
                count = self._random.choice((1, 2, 5, 50))
                if count >= len(rest.records):
                    yield rest
                    break
                part, rest = rest.split(Position(rest.records[count - 1][0] + 1))
                yield part
                await asyncio.sleep(0)
