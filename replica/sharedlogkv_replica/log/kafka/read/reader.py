"""Yields the records of a partition in small batches.

With a backlog or a heavy flow of records, a task fetches the next part while the caller applies the last one. Otherwise
the caller's own task fetches, when it asks for the next batch. That saves two turns of the event loop, and clients get
their events before the next fetch is sent.
"""

import asyncio
import logging
import math
from collections.abc import AsyncGenerator, Callable
from typing import Final

from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv_replica.aio.alarm import ReusableTimeout
from sharedlogkv_replica.core.records import START, Batch, Position
from sharedlogkv_replica.errors import LogUnavailable, ReplicaError
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.read.decode import Decoder
from sharedlogkv_replica.log.kafka.read.fetch_source import FetchSource
from sharedlogkv_replica.log.kafka.read.fetcher import Fetcher, Skip
from sharedlogkv_replica.log.kafka.read.last_batch import LastBatch
from sharedlogkv_replica.log.kafka.read.split import Split
from sharedlogkv_replica.log.own_batches import OwnBatches
from sharedlogkv_replica.log.standby_pace import StandbyPace

logger = logging.getLogger(__name__)

BATCH_RECORDS: Final = 500
REPLAY_BATCH_RECORDS: Final = 2000
"""Most records in a batch during a replay, when the replica serves no client."""

HEAVY_FLOW_BYTES: Final = 16 << 10
"""A fetch of this size takes longer to apply than a task takes to start."""

TURN_BATCHES: Final = 8
"""Most batches in one turn of the event loop, if the caller never waits."""


class KafkaReader:
    """One pass through one partition. Create a new reader for each pass.

    Args:
        partition: the partition.
        start: the first position to read. `START` stands for the beginning of the log, at whatever offset that is.
        counters: counters to update.
        zone: `broker.rack` of the brokers to prefer; empty to read from the partition's leader.
        known_end: returns a position that the log is known to have reached.
        own_batches: the batches that need not be read at once. By default there are none.
        standby_pace: lets the reader rest while the replica has no clients. By default it does not.

    Attributes:
        is_first_record_stamped: True if the broker has set the time of the first record.
    """

    def __init__(
        self,
        partition: Partition,
        *,
        start: Position,
        counters: LogCounters,
        zone: str = "",
        known_end: Callable[[], Position] = lambda: START,
        own_batches: OwnBatches | None = None,
        standby_pace: StandbyPace | None = None,
    ) -> None:
        self.is_first_record_stamped: bool | None = None
        self._topic = partition.topic
        self._position = start
        self._counters = counters
        self._replay_end = known_end() if start == START else START
        self._source = FetchSource(partition, start, counters=counters, zone=zone, known_end=known_end)
        self._fetcher = Fetcher(
            self._source,
            start,
            counters=counters,
            own_batches=own_batches or OwnBatches(),
            standby_pace=standby_pace or StandbyPace(),
            is_awaited=lambda: self._decoder is None,
        )
        self._ahead: asyncio.Task[Split | Skip] | None = None  # fetches the next part
        self._wait = ReusableTimeout()  # for the next part; only `stop` ends it
        self._decoder: Decoder | None = None
        self._turn_batches = 0
        self._is_stopped = False

    @property
    def problem(self) -> str:
        """See `SharedLog.read_problem`."""
        return self._fetcher.problem

    async def batches(self) -> AsyncGenerator[Batch, None]:
        """Yield batches until `stop`.

        Raises:
            LogTruncated: the log does not have the next position.
            LogRefused: the topic is gone, or we lack the rights.
            LogUnavailable: reading has failed for another reason than an outage. A new reader may succeed.
        """
        try:
            while not self._is_stopped and (batch := await self._take_batch()) is not None:
                assert batch.position >= self._position, "positions never fall"
                if batch.position > self._position:
                    self._position = batch.position
                    self._counters.read_batches += 1
                    self._counters.read_records += len(batch.records)
                    yield batch
        except ReplicaError:
            raise
        except Exception as error:  # a bug or a lack of memory; the replica keeps serving its map
            logger.warning("reading failed", extra={"topic": self._topic, "detail": str(error)}, exc_info=error)
            raise LogUnavailable(f"reading the log failed: {error!r}") from error
        finally:
            self.stop()
            ahead, self._ahead, self._decoder = self._ahead, None, None  # frees their data
            if ahead is not None:
                await asyncio.gather(ahead, return_exceptions=True)

    def continue_after(self, earlier: "KafkaReader") -> None:
        """Take the last batch of a reader that has read at least up to this reader's start. Call it before `batches`.

        A later start may belong to a later epoch. The earlier epoch would then look like a loss.
        """
        last = earlier._source.last_batch
        if START < self._position <= last.end:
            self._source.last_batch = last if self._position == last.end else LastBatch(self._position, last.epoch)

    def stop(self) -> None:
        """End the reading soon, without an error."""
        self._is_stopped = True
        self._wait.expire()
        if self._ahead is not None:
            self._ahead.cancel()
        self._source.close()

    async def _take_part(self) -> Split | Skip | None:
        """Return the next part of the log; None after `stop`."""
        ahead, self._ahead = self._ahead, None
        if ahead is None or not ahead.done():
            self._turn_batches = 0
        try:
            with self._wait.until(math.inf):
                part = await (ahead or self._fetcher.advance())
        except TimeoutError:
            if self._is_stopped:
                return None
            raise
        if isinstance(part, Split) and (len(part.data) >= HEAVY_FLOW_BYTES or not self._fetcher.is_at_end):
            self._ahead = asyncio.create_task(self._fetcher.advance(), name=f"read {self._topic}")
        return part

    async def _take_batch(self) -> Batch | None:
        """Return the next batch, which may be at the same position; None after `stop`."""
        if self._decoder is None:
            part = await self._take_part()
            if part is None:
                return None
            if isinstance(part, Skip):
                self._count_skip(part)
                return Batch([], Position(part.end), 0, ends_with_damage=True)
            self._decoder = Decoder(part)
        if self._turn_batches == TURN_BATCHES:
            self._turn_batches = 0
            await asyncio.sleep(0)
        self._turn_batches += 1
        if self._decoder.needs_unpacking:
            await asyncio.to_thread(self._decoder.unpack_large)
        return self._decode(self._decoder)

    def _decode(self, decoder: Decoder) -> Batch:
        batch = decoder.take(REPLAY_BATCH_RECORDS if self._position < self._replay_end else BATCH_RECORDS)
        if batch.ends_with_damage:
            self._count_skip(Skip(decoder.damage_start, batch.position, decoder.damage))
        if self.is_first_record_stamped is None:
            self.is_first_record_stamped = decoder.is_first_record_stamped
        if decoder.is_done:
            self._decoder = None
        return batch

    def _count_skip(self, skip: Skip) -> None:
        count = skip.end - skip.start
        self._counters.undecodable_records += count
        extra = {"topic": self._topic, "record": f"{skip.start}: {skip.reason}", "offsets": count}
        logger.error("a record can't be decoded and is left out", extra=extra)
