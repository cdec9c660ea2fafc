"""One log that a test can change from outside, and helpers for the handles on it."""

import asyncio
from collections.abc import Sequence
from contextlib import aclosing
from typing import Final, Protocol

from sharedlogkv_replica.core.keys import PREAMBLE_PREFIX
from sharedlogkv_replica.core.records import START, Batch, Entry, LogRecord, Offset, Origin, Position
from sharedlogkv_replica.log.base import SharedLog

DEADLINE_SECONDS: Final = 30.0
"""Time limit of a test for a state that it waits for. Every implementation needs much less."""


class LogSite(Protocol):
    """One log, empty at first, and the operations of other programs on it."""

    def handle(self, *, expected_id: str | None = None) -> SharedLog:
        """Return a new handle on the log, not opened yet. The site closes it at the end."""
        ...

    async def produce(self, entries: Sequence[Entry]) -> None:
        """Append the entries as another program, and wait for the acknowledgement."""
        ...

    async def transact(self, entries: Sequence[Entry], *, commit: bool) -> None:
        """Write the entries in a transaction of another program, and end it."""
        ...

    async def delete_before(self, position: Position) -> None:
        """Delete the records below `position`."""
        ...

    async def delete(self) -> None:
        """Delete the log."""
        ...

    async def recreate(self, *, batch_limit_bytes: int | None = None) -> None:
        """Delete the log if it exists, and create an empty one with the same name."""
        ...


class TransactionSite(LogSite, Protocol):
    """A log on which another program can leave a transaction open."""

    async def begin_transaction(self, entries: Sequence[Entry]) -> None:
        """Write the entries in a transaction of another program, and leave it open."""
        ...

    async def end_transaction(self, *, commit: bool) -> None:
        """Commit or abort the open transaction."""
        ...


async def opened(site: LogSite) -> SharedLog:
    """Return an open handle."""
    log = site.handle()
    await log.open()
    return log


async def read_to(log: SharedLog, end: Position, *, start: Position = START) -> list[LogRecord]:
    """Return all records from `start` until the position has reached `end`. Check that they come in order.

    The preamble of an encrypted log is left out.
    """
    batches = await batches_to(log, end, start=start)
    return [record for batch in batches for record in batch.records if record[1] != PREAMBLE_PREFIX]


async def read_origins(log: SharedLog, start: Position, end: Position) -> list[Origin]:
    """Return the origins of the records that `read_to` returns."""
    return [origin for batch in await batches_to(log, end, start=start) for origin in batch.origins]


async def batches_to(log: SharedLog, end: Position, *, start: Position = START) -> list[Batch]:
    """Return all batches from `start` until the position has reached `end`. Check that they come in order."""
    batches: list[Batch] = []
    position = start
    if position >= end:
        return batches
    async with asyncio.timeout(DEADLINE_SECONDS), aclosing(log.read(start)) as reading:
        async for batch in reading:
            assert batch.position >= position
            for offset, *_ in batch.records:
                assert position <= offset < batch.position
                position = Position(offset + 1)
            assert (batch.timestamp_ms > 0) == bool(batch.records)
            position = batch.position
            batches.append(batch)
            if position >= end:
                break
    return batches


async def append(log: SharedLog, *entries: Entry) -> Offset:
    """Append a batch, with a long timeout."""
    return await log.append(entries, timeout_seconds=DEADLINE_SECONDS)


def numbered(count: int, prefix: str = "key") -> list[Entry]:
    """Return entries with distinct keys and values."""
    return [Entry(f"{prefix}-{number}".encode(), f"value-{number}".encode()) for number in range(count)]


def as_records(first: Offset, entries: Sequence[Entry]) -> list[LogRecord]:
    """Return the records that a reader must see after an append at `first`."""
    return [(Offset(first + index), entry.key, entry.value, entry.rev) for index, entry in enumerate(entries)]
