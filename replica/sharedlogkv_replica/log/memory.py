"""A shared log in this process's memory, for a first try (`--log memory:`). All data is lost when the process ends.

Several `MemoryLog` handles on one `MemoryPartition` act as several replicas on one log. tests/support/log/memory.py
adds the faults of a real broker.
"""

import asyncio
import secrets
from bisect import bisect_left
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import (
    START,
    Batch,
    Entry,
    LogRecord,
    Offset,
    Origin,
    Position,
    origins_of,
    records_from,
)
from sharedlogkv_replica.errors import Fenced
from sharedlogkv_replica.log.base import LogDescription, SharedLog, check_batch_size
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.fenced_writer import Appended, FencedWriter

BATCH_RECORDS: Final = 500
COMPACT_FROM_RECORDS: Final = 100_000
COMPACTION_STEP_RECORDS: Final = 4_000
"""Records that a compaction examines at each append. More would stall the event loop."""


class MemoryPartition:
    """One compacted log. It belongs to one event loop.

    The log compacts itself in small steps when it has doubled in size. So a few keys take a bounded amount of memory,
    however often they are overwritten.

    Args:
        batch_limit_bytes: the largest batch to accept. The default is Kafka's.
        tombstone_seconds: time for which a deletion stays readable.
        compaction_lag_seconds: time for which every record stays readable.
        now_ms: returns the time in ms since the epoch.

    Attributes:
        log_id: id of the log.
        end: offset of the next record.
        appended_ms: timestamp of the last batch.
    """

    def __init__(
        self,
        *,
        batch_limit_bytes: int = 1_048_588,
        tombstone_seconds: float = 7 * 86_400.0,
        compaction_lag_seconds: float = 0.0,
        now_ms: Callable[[], int] = clock.unix_ms,
    ) -> None:
        self.batch_limit_bytes = batch_limit_bytes
        self.tombstone_seconds = tombstone_seconds
        self.compaction_lag_seconds = compaction_lag_seconds
        self.log_id = f"memory-{secrets.token_hex(8)}"
        self.end = START
        self.appended_ms = 0
        self._now_ms = now_ms
        self._records: list[LogRecord] = []
        self._origins: list[Origin] = []
        self._compact_from = COMPACT_FROM_RECORDS
        self._compaction: Iterator[bool] | None = None  # the steps that remain
        self._newest_producer = ProducerIdentity(producer_id=1, epoch=0)
        self._epochs: dict[int, int] = {}  # the highest epoch that has written, by producer id
        self._changed = asyncio.Event()

    def next_epoch(self) -> ProducerIdentity:
        """Return the producer identity for the next claim. Its epoch is above all earlier ones of this producer id."""
        self._newest_producer = ProducerIdentity(self._newest_producer.producer_id, self._newest_producer.epoch + 1)
        return self._newest_producer

    def append(self, entries: Iterable[Entry], producer: ProducerIdentity | None = None) -> Offset:
        """Append the entries; return the offset of the first.

        From now on, the log refuses all earlier epochs of `producer`. None appends without a claim.

        Raises:
            Fenced: a later epoch has written already.
        """
        if producer is not None:
            epoch = self._epochs.get(producer.producer_id, 0)
            if producer.epoch < epoch:
                raise Fenced(f"the log was claimed with epoch {epoch}, and refuses epoch {producer.epoch}")
            self._epochs[producer.producer_id] = producer.epoch
        first = Offset(self.end)
        batch, self.appended_ms = list(entries), self._now_ms()
        records = records_from(first, batch)
        self._records += records
        self._origins += origins_of(batch, self.appended_ms)
        self.end = Position(first + len(records))
        if self._compaction is None and len(self._records) >= self._compact_from:
            self._compaction = self._compact_in_steps()
        if self._compaction is not None and not next(self._compaction, False):
            self._compaction = None
        self.wake()
        return first

    def compact(self) -> None:
        """Compact the whole log at once."""
        self._compaction = None
        for _ in self._compact_in_steps():
            pass

    def _compact_in_steps(self) -> Iterator[bool]:
        """Compact the records that the log has now, and yield True after each step. Appends may run in between.

        The newest record of each key stays, and all records of the last `compaction_lag_seconds`. A deletion older than
        `tombstone_seconds` is dropped even if it is the newest record of its key.
        """
        count, now_ms = len(self._records), self._now_ms()
        dead_ms = now_ms - self.tombstone_seconds * 1000
        young_ms = now_ms - self.compaction_lag_seconds * 1000
        later_keys: set[bytes | None] = set()
        records: list[LogRecord] = []  # the kept ones, the newest first
        origins: list[Origin] = []
        for index in reversed(range(count)):
            record, origin = self._records[index], self._origins[index]
            (_, key, value, _), timestamp_ms = record, origin.logged_ms
            if timestamp_ms > young_ms or (key not in later_keys and (value is not None or timestamp_ms > dead_ms)):
                records.append(record)
                origins.append(origin)
            later_keys.add(key)
            if index % COMPACTION_STEP_RECORDS == 0 and index > 0:
                yield True
        self._records[:count] = reversed(records)
        self._origins[:count] = reversed(origins)
        self._compact_from = max(COMPACT_FROM_RECORDS, 2 * len(self._records))

    def fetch(self, position: Position) -> Batch | None:
        """Return the next batch from `position` on, or None if there is none yet."""
        if position == self.end:
            return None
        first = bisect_left(self._records, int(position), key=itemgetter(0))
        records = self._records[first : first + BATCH_RECORDS]
        last = first + len(records)
        origins = self._origins[first:last]
        after = self.end if last == len(self._records) else Position(records[-1][0] + 1)
        return Batch(records, after, origins[-1].logged_ms if records else 0, origins)

    def wake(self) -> None:
        """Wake all callers of `changed`."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def changed(self) -> None:
        """Wait for the next change of any kind."""
        await self._changed.wait()


class MemoryLog(SharedLog):
    """One replica's handle on a `MemoryPartition`.

    Args:
        partition: the log, shared with other handles.
        expected_id: see `SharedLog`.
        query_timeout_seconds: see `SharedLog`.
    """

    def __init__(
        self, partition: MemoryPartition, *, expected_id: str | None = None, query_timeout_seconds: float = 5.0
    ) -> None:
        super().__init__("the log", expected_id=expected_id, query_timeout_seconds=query_timeout_seconds)
        self._partition = partition

    async def _describe(self) -> LogDescription:
        return LogDescription(
            self._partition.log_id,
            self._partition.batch_limit_bytes,
            tombstone_seconds=self._partition.tombstone_seconds,
            compaction_lag_seconds=self._partition.compaction_lag_seconds,
        )

    async def _find_end(self) -> Position:
        return self._partition.end

    async def _find_id(self) -> str | None:
        return self._partition.log_id

    def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.read`."""
        return self._read(start, self.counters)

    def scan(self, start: Position = START) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.scan`."""
        return self._read(start, LogCounters())

    async def _read(self, start: Position, counters: LogCounters) -> AsyncGenerator[Batch, None]:
        position = start
        while not self._closed:
            batch = self._partition.fetch(position)
            if batch is None:
                await self._partition.changed()
                continue
            position = batch.position
            counters.read_batches += 1
            counters.read_records += len(batch.records)
            yield batch
            await asyncio.sleep(0)  # lets other tasks run during a replay, even if the consumer never awaits

    async def _append_unfenced(self, entries: Sequence[Entry], deadline: float) -> Offset:
        first, _ = await self._append_batch(entries, None, deadline)
        return first

    def fenced_writer(self) -> FencedWriter:
        """See `SharedLog.fenced_writer`."""
        return FencedWriter(self._append_batch, self._next_epoch, continuity=self._continuity, counters=self.counters)

    async def _append_batch(
        self, entries: Sequence[Entry], producer: ProducerIdentity | None, deadline: float
    ) -> Appended:
        """Append one batch, under a producer identity or without a claim. See `AppendBatch`. It never has to wait."""
        self._check_open()
        self.counters.appended_bytes += check_batch_size(entries, self._partition.batch_limit_bytes)
        return self._partition.append(entries, producer), self._partition.appended_ms

    async def _next_epoch(self, deadline: float) -> ProducerIdentity:
        self._check_open()
        self._continuity.check_writable(self._partition.log_id)
        return self._partition.next_epoch()

    async def close(self) -> None:
        """See `SharedLog.close`."""
        self._closed = True
        self._partition.wake()
