"""The log of a simulation: the log in memory, behind the simulated network.

It adds what Kafka does after a loss of records: readers notice the loss, and producers are out of sequence.
"""

import asyncio
import enum
import math
import random
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from typing import Any, Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import START, Batch, Entry, LogRecord, Offset, Position
from sharedlogkv_replica.errors import (
    LogRefused,
    LogReplaced,
    LogTruncated,
    LogUnavailable,
    OutcomeUnknown,
    ReplicaError,
)
from sharedlogkv_replica.log.base import batch_bound_bytes
from sharedlogkv_replica.log.fenced_writer import Appended, FencedWriter, OutOfSequence
from sharedlogkv_replica.log.own_batches import REST_SECONDS
from tests.simulation.world.network import Network
from tests.simulation.world.scheduler import Process
from tests.support.log.memory import FaultyLog, MemoryBroker

BROKER_HOST: Final = "kafka"

_SPLIT_SHARE: Final = 0.1
_PART_RECORDS: Final = 60  # at most
_RECONNECT_SECONDS: Final = 0.1


class Lie(enum.StrEnum):
    """Wrong answers about a whole log, which last long enough for Kafka's client to pass them on."""

    UNKNOWN_TOPIC = "unknown topic"
    OTHER_TOPIC = "another topic has the name"
    OUT_OF_RANGE = "the reader's offset is out of range"


class Broker(MemoryBroker):
    """A broker that all processes of a simulation share. Other arguments are those of `MemoryPartition`.

    Attributes:
        process: carries out the appends.
        decrypt: returns the plain form of a stored batch, for `records`.
        select_changes: returns the records of a stored append that the listeners get.
        forged: the records that `forge` has appended.
        listeners: called for each appended record.
        batch_listeners: called with the records of each append, before `listeners`.
        losses: the log's end after each `lose_from`.
        lies: the wrong answers that some hosts get now.
        epochs: number of the epochs that claims have asked for.
        draw_write_seconds: returns the time from the arrival of a batch until readers see it, as on object storage.
        draw_answer_seconds: returns the time from then until the answer leaves.
        upload_bytes_per_second: the rate at which a batch travels to the broker.
        connect_seconds: time from a replica's start until the connections for a claim are open.
        epoch_seconds: time that the coordinator needs for an epoch.
        fences_at_once: True if raising an epoch already fences the earlier ones, unlike on Apache Kafka.
        zone: rack of the broker that leads the partition.
    """

    def __init__(self, network: Network, **settings: Any) -> None:
        super().__init__(**settings)
        self.decrypt: Callable[[Batch], Batch] = lambda batch: batch
        self.select_changes: Callable[[Batch], Sequence[LogRecord]] = lambda batch: batch.records
        self.forged: set[Entry] = set()
        self.listeners: list[Callable[[LogRecord], None]] = []
        self.batch_listeners: list[Callable[[Sequence[LogRecord]], None]] = []
        self.losses: list[Position] = []
        self.lies: dict[str, Lie] = {}
        self.epochs = 0
        self.fences_at_once = False
        self.zone = ""
        self.draw_write_seconds: Callable[[], float] = lambda: 0.0
        self.draw_answer_seconds: Callable[[], float] = lambda: 0.0
        self.upload_bytes_per_second = math.inf
        self.connect_seconds = self.epoch_seconds = 0.0
        self.process = Process(network.scheduler, BROKER_HOST)
        self._network = network
        self._waiters: list[asyncio.Future[None]] = []
        self._batches: list[tuple[Position, ProducerIdentity]] = []  # the end of each batch under a claim
        self._uncleanable: list[Offset] = []
        self._out_of_sequence: set[ProducerIdentity] = set()
        self._gaps: list[tuple[range, Sequence[str]]] = []  # of each bad copy, with its readers
        now = self.process.unix_seconds
        self._clock = clock.Source(monotonic=now, unix_seconds=now, slice_time=now)

    @property
    def stored(self) -> Batch:
        """The whole log, as the broker stores it."""
        return Batch(self._records, self.end, self.appended_ms, self._origins)

    @property
    def records(self) -> Sequence[LogRecord]:
        """The records that the log has now, after `decrypt`."""
        return self.decrypt(self.stored).records

    @property
    def batch_ends(self) -> list[Position]:
        """The position after each batch under a claim."""
        return [end for end, _ in self._batches]

    @property
    def last_producer(self) -> ProducerIdentity | None:
        """The producer of the last batch under a claim; None if there is none."""
        return self._batches[-1][1] if self._batches else None

    def next_epoch(self) -> ProducerIdentity:
        """See `MemoryPartition.next_epoch`."""
        self.epochs += 1
        producer = super().next_epoch()
        if self.fences_at_once:
            self._epochs[producer.producer_id] = max(producer.epoch, self._epochs.get(producer.producer_id, 0))
        return producer

    def append(self, entries: Iterable[Entry], producer: ProducerIdentity | None = None) -> Offset:
        """See `MemoryPartition.append`. Raises `OutOfSequence` if the log has lost the producer's previous batch."""
        if producer in self._out_of_sequence and producer.epoch >= self._epochs.get(producer.producer_id, 0):
            raise OutOfSequence("the log has lost the previous batch of this claim")
        with clock.use(self._clock):
            first = super().append(entries, producer)
        if producer is not None:
            self._batches.append((self.end, producer))
        stored = self.stored.part(len(self._records) - (self.end - first), len(self._records), self.end)
        self._network.trace.update(repr(stored.records).encode())
        if appended := self.select_changes(stored):
            for batch_listener in self.batch_listeners:
                batch_listener(appended)
        for record in appended:
            for listener in self.listeners:
                listener(record)
        return first

    def compact_below(self, end: Position) -> None:
        """See `MemoryBroker.compact_below`."""
        with clock.use(self._clock):
            super().compact_below(min([end, *self._uncleanable]))

    @contextmanager
    def compacting_only_below(self, offset: Offset) -> Iterator[None]:
        """Keep the cleaner from the records from `offset` on during the block."""
        self._uncleanable.append(offset)
        yield
        self._uncleanable.remove(offset)

    def forge(self, entries: Sequence[Entry]) -> Offset:
        """Append records as a program that has no valid key. Return the first offset."""
        self.forged.update(entries)
        return self.append(entries)

    def lose_from(self, end: Position) -> None:
        """See `MemoryBroker.lose_from`. As Kafka does, the broker takes what it knows of producers from the rest."""
        lost = {producer for batch_end, producer in self._batches if batch_end > end}
        self._batches = [batch for batch in self._batches if batch[0] <= end]
        self._epochs = {producer.producer_id: producer.epoch for _, producer in self._batches}
        self._out_of_sequence |= {producer for producer in lost if producer.producer_id in self._epochs}
        self.losses.append(end)
        super().lose_from(end)

    def recreate(self) -> None:
        """See `MemoryBroker.recreate`. The new log knows no producer."""
        self._batches, self._out_of_sequence, self._late = [], set(), []
        super().recreate()

    @contextmanager
    def lying(self, lie: Lie, *hosts: str) -> Iterator[None]:
        """Give these hosts wrong answers during the block."""
        self.lies |= dict.fromkeys(hosts, lie)
        yield
        for host in hosts:
            del self.lies[host]

    def copy_disk(self) -> Callable[[], None]:
        """Return a function that starts the broker from a copy of its present disk."""
        records, origins, batches, end = list(self._records), list(self._origins), list(self._batches), self.end

        def start_from_copy() -> None:
            shared = set(records)
            self.lose_from(next((each[0] for each in self._records if each not in shared), self.end))
            self._records, self._origins, self._batches, self.end = list(records), list(origins), list(batches), end

        return start_from_copy

    @contextmanager
    def without_beginning(self) -> Iterator[None]:
        """Lack all present records during the block, as if they were deleted."""
        records, origins, begin = list(self._records), list(self._origins), self.begin
        self.delete_before(self.end)
        yield
        self._records, self._origins, self.begin = records + self._records, origins + self._origins, begin

    @contextmanager
    def bad_copy(self, start: Position, end: Position, *hosts: str) -> Iterator[None]:
        """Let the hosts, or else all, read from a broker that lacks the offsets from `start` up to `end`."""
        gap = range(start, end), hosts
        self._gaps.append(gap)
        try:
            yield
        finally:
            self._gaps.remove(gap)

    def copy_for(self, host: str, batch: Batch) -> Batch:
        """Return the batch as the broker of this host has it."""
        gaps = [offsets for offsets, hosts in self._gaps if not hosts or host in hosts]
        if not gaps:
            return batch
        kept = [at for at, record in enumerate(batch.records) if not any(record[0] in gap for gap in gaps)]
        origins = [batch.origins[at] for at in kept]
        return Batch([batch.records[at] for at in kept], batch.position, origins[-1].logged_ms if kept else 0, origins)

    def wake(self) -> None:
        """See `MemoryPartition.wake`."""
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)

    async def changed(self) -> None:
        """See `MemoryPartition.changed`. Any process may call it."""
        self._waiters.append(asyncio.get_running_loop().create_future())
        await self._waiters[-1]


class RemoteLog(FaultyLog):
    """One replica's handle. Requests and answers travel through the network, so each of them can be late or lost."""

    def __init__(self, broker: Broker, network: Network, host: str, *, expected_id: str | None = None) -> None:
        super().__init__(broker, expected_id=expected_id)
        self._broker: Broker = broker
        self._network = network
        self._host = host
        self._there, self._back = (host, BROKER_HOST), (BROKER_HOST, host)
        self._is_connected = True  # False after an append without an answer, until both links work
        self._known_losses = len(broker.losses)
        self._connected_at = network.scheduler.now + broker.connect_seconds

    @property
    def broker_zone(self) -> str:
        """See `SharedLog`."""
        return self._broker.zone

    async def open(self):
        """See `SharedLog.open`. As Kafka's handle does, this forgets what earlier readers have seen."""
        description = await super().open()
        self._known_losses = len(self._broker.losses)
        return description

    def fenced_writer(self) -> FencedWriter:
        """See `SharedLog.fenced_writer`."""
        writer = super().fenced_writer()
        writer.wait_until_connected = self._wait_until_connected
        return writer

    async def _wait_until_connected(self) -> None:
        await _pause(max(0.0, self._connected_at - self._network.scheduler.now))

    async def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.read`."""
        chance = self._network.scheduler.chance
        self._check_losses(start)
        async with aclosing(super().read(start)) as batches:
            while True:
                await self._network.travel(self._there)
                batch = await anext(batches, None)
                if batch is None:
                    return
                self._check_losses(start)
                for part in _split(self._broker.copy_for(self._host, batch), chance):
                    await self._network.travel(self._back)
                    yield part
                start = batch.position
                if self.own_batches.end >= start:
                    await asyncio.gather(asyncio.sleep(REST_SECONDS), self.own_batches.rest(start))

    async def scan(self, start: Position = START) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.scan`."""
        known_losses = len(self._broker.losses)
        async with aclosing(super().scan(start)) as batches:
            while True:
                async with self._exchange():
                    batch = await anext(batches, None)
                    if batch is None:
                        return
                    if any(end < start for end in self._broker.losses[known_losses:]):
                        raise LogTruncated(f"the log has lost records before offset {start}")
                    known_losses, batch = len(self._broker.losses), self._broker.copy_for(self._host, batch)
                for part in _split(batch, self._network.scheduler.chance):
                    yield part
                start = batch.position

    def _check_losses(self, position: Position) -> None:
        """Raise `LogTruncated` if the log has lost records that the reader has read, as Kafka's does (KIP-320)."""
        losses, self._known_losses = self._broker.losses[self._known_losses :], len(self._broker.losses)
        if any(end < position for end in losses) or self._broker.lies.get(self._host) is Lie.OUT_OF_RANGE:
            raise LogTruncated(f"the log has lost records before offset {position}")

    async def _find_id(self) -> str | None:
        async with self._exchange():
            wrong_ids = {Lie.UNKNOWN_TOPIC: None, Lie.OTHER_TOPIC: "other"}
            return wrong_ids.get(self._broker.lies.get(self._host), await super()._find_id())

    async def _describe(self):
        async with self._exchange():
            lie = self._broker.lies.get(self._host)
            if error := {Lie.UNKNOWN_TOPIC: LogRefused, Lie.OTHER_TOPIC: LogReplaced}.get(lie):
                raise error(lie.value)
            return await super()._describe()

    async def _find_end(self) -> Position:
        async with self._exchange():
            return await super()._find_end()

    async def _find_beginning(self) -> Position:
        async with self._exchange():
            return await super()._find_beginning()

    async def _find_stable_end(self) -> Position:
        async with self._exchange():
            return await super()._find_stable_end()

    async def _next_epoch(self, deadline: float) -> ProducerIdentity:
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline), self._exchange():
                await self._wait_until_connected()
                await _pause(self._broker.epoch_seconds)
                return await super()._next_epoch(deadline)
        raise LogUnavailable("the log could not be reached in time")

    async def _append_batch(
        self, entries: Sequence[Entry], producer: ProducerIdentity | None, deadline: float
    ) -> Appended:
        await self._connect(deadline)
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[Appended | ReplicaError] = loop.create_future()
        request = self._broker.process.create_task(self._deliver(entries, producer, deadline - loop.time(), answer))
        try:
            async with asyncio.timeout_at(deadline):
                result = await answer
        except TimeoutError:
            self._is_connected = False
            raise OutcomeUnknown("the batch was sent, and no answer came in time") from None
        finally:
            request.cancel()
        if isinstance(result, ReplicaError):
            raise result
        return result

    async def _deliver(
        self,
        entries: Sequence[Entry],
        producer: ProducerIdentity | None,
        timeout_seconds: float,
        answer: asyncio.Future[Appended | ReplicaError],
    ) -> None:
        """Take a batch to the broker, and its answer back. This goes on if the sender is paused or killed."""
        has_arrived, deadline = False, asyncio.get_running_loop().time() + timeout_seconds
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(deadline), self._exchange():
                    await _pause(batch_bound_bytes(entries) / self._broker.upload_bytes_per_second)
                    await _pause(self._broker.draw_write_seconds())
                    has_arrived = True
                    try:
                        result = await super()._append_batch(entries, producer, deadline)
                    except ReplicaError as error:
                        result = error
                    await _pause(self._broker.draw_answer_seconds())
                if not answer.done():
                    answer.set_result(result)
        finally:
            if not has_arrived and producer is not None:
                self._broker.hold_back(entries, producer)

    async def _connect(self, deadline: float) -> None:
        is_cut = self._network.is_cut
        while not self._is_reachable() or (not self._is_connected and (is_cut(self._there) or is_cut(self._back))):
            if asyncio.get_running_loop().time() + _RECONNECT_SECONDS >= deadline:
                raise LogUnavailable("the log could not be reached in time")
            await asyncio.sleep(_RECONNECT_SECONDS)
        self._is_connected = True

    @asynccontextmanager
    async def _exchange(self) -> AsyncIterator[None]:
        """Run the block when a request has reached the broker. End when its result or error has come back."""
        await self._network.travel(self._there)
        try:
            yield
        except ReplicaError:
            await self._network.travel(self._back)
            raise
        await self._network.travel(self._back)


async def _pause(seconds: float) -> None:
    if seconds:
        await asyncio.sleep(seconds)


def _split(batch: Batch, chance: random.Random) -> Iterator[Batch]:
    """Yield a long batch, and some short ones, in parts. A part may end within a transaction."""
    while len(batch.records) > _PART_RECORDS or (len(batch.records) > 1 and chance.random() < _SPLIT_SHARE):
        part, batch = batch.split(Position(chance.choice(batch.records[1 : _PART_RECORDS + 1])[0]))
        yield part
    yield batch
