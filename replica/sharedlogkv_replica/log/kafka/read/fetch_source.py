"""Gets the answer to a fetch from the right broker, through any outage, and notices a log that has lost records.

| event | reaction |
|---|---|
| the leader fails, or answers with an error | keep the position, and find the leader again |
| the leader is silent | ask other brokers who leads, and keep fetching |
| the leader is silent or has no records, but the log is known to be longer | connect again |
| the leader, its epoch or the connection is new | ask the leader whether it has the last batch that was read |
| the position is out of range | believe it only if the leader's offsets and the metadata agree |

`Partition` decides whom to believe. A leader that is cut off from its cluster still answers fetches. The reader learns
of its successor through the regular calls of `SharedLog.identify`.
"""

import asyncio
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress
from typing import Final

from confluent_kafka import KafkaError

from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv.kafka.admin.errors import RequestFailed
from sharedlogkv.kafka.admin.queries import Boundary, read_offset
from sharedlogkv.kafka.cluster.connection import BrokerConnection, RequestUnsupported
from sharedlogkv.kafka.cluster.metadata import NO_EPOCH
from sharedlogkv.kafka.cluster.partition import SLOW_ANSWER_SECONDS, Leader, Partition, TopicError
from sharedlogkv.kafka.cluster.retry_pause import RetryPause
from sharedlogkv.network.steps import StepFailed
from sharedlogkv_replica.errors import LogRefused, LogTruncated, LogUnavailable
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.errors import DENIED, LEADER_MOVED, missing_acl
from sharedlogkv_replica.log.kafka.partition_leader import PartitionLeader
from sharedlogkv_replica.log.kafka.read import fetch_requests
from sharedlogkv_replica.log.kafka.read.fetch_codec import NO_BROKER, Fetch, Fetched
from sharedlogkv_replica.log.kafka.read.fetch_requests import BrokerError
from sharedlogkv_replica.log.kafka.read.fetch_stall import StallWatch
from sharedlogkv_replica.log.kafka.read.last_batch import LastBatch, parse_last_batch
from sharedlogkv_replica.log.kafka.read.nearest_broker import NearestBroker
from sharedlogkv_replica.log.kafka.read.read_outage import ReadOutage
from sharedlogkv_replica.log.kafka.read.split import Split

_MOVED: Final = LEADER_MOVED | {KafkaError.FENCED_LEADER_EPOCH, KafkaError.UNKNOWN_LEADER_EPOCH}


class RecordsDeleted(LogTruncated):
    """The log begins after the position, at `beginning`."""

    def __init__(self, position: int, beginning: int) -> None:
        super().__init__(f"the log does not have the position {position}: it begins at offset {beginning}")
        self.beginning = beginning


class FetchSource:
    """The brokers of one reader. See `KafkaReader` for the arguments.

    Attributes:
        last_batch: the last batch that was read. After each interruption, the leader must still have it.
        asked_at: the time of the last request Fetch, by the event loop's clock.
    """

    def __init__(
        self, partition: Partition, start: int, *, counters: LogCounters, zone: str, known_end: Callable[[], int]
    ) -> None:
        self.last_batch = LastBatch(start)
        self._loop = asyncio.get_running_loop()
        self.asked_at = self._loop.time()
        self._partition = partition
        self._topic = partition.topic
        self._counters = counters
        self._known_end = known_end
        self._nearest = NearestBroker(partition, counters=counters, zone=zone, known_end=known_end)
        self._leader = PartitionLeader(partition)
        self._outage = ReadOutage(partition.topic, counters, lambda: self._leader.problem)
        self._stall_watch = StallWatch(lambda: known_end() > self._end_when_asked)
        self._end_when_asked = 0
        self._pause = RetryPause()
        self._checked: Leader | None = None  # the last leader that had `last_batch`
        self._is_interrupted = True  # since that check, so the broker may have restarted

    async def fetch(self, fetch: Fetch) -> Fetched:
        """Return an answer without an error. Raises the errors of `SharedLog.read`."""
        while True:
            leader = self._partition.leader
            try:
                if leader is None:
                    self._outage.note_wait()
                    leader = await self._partition.find_leader()
                fetched = await self._fetch_once(leader, fetch)
            except (ConnectionError, TopicError) as error:
                if leader is not None and self._partition.leader == leader:
                    self._partition.forget_leader(leader.address)
                self._is_interrupted = True
                self._raise_if_final(error)
                await self._wait_after(error, has_leader=leader is not None)
            else:
                self._outage.end()
                self._pause.end_outage()
                return fetched

    def note_batch(self, batch: LastBatch) -> None:
        """Note the last batch of an answer. No checksum covers its epoch, so an impossible one is ignored."""
        assert self._checked is not None, "there was an answer"
        if self.last_batch.epoch <= batch.epoch <= self._checked.epoch:
            self.last_batch = batch

    def reconnect(self) -> None:
        """Send the next fetch to the partition's leader, over a new connection."""
        self._nearest.leave()
        self._leader.drop()

    def close(self) -> None:
        """End all work."""
        self._nearest.close()
        self._outage.close()
        self._stall_watch.close()
        self._leader.close()

    async def _fetch_once(self, leader: Leader, fetch: Fetch) -> Fetched:
        self.asked_at = self._loop.time()
        if leader != self._checked or self._is_interrupted:
            self._nearest.close()
        elif self._nearest.is_chosen and (fetched := await self._nearest.fetch(fetch, leader.epoch)):
            return fetched
        connection = await self._connect(leader)
        try:
            if leader != self._checked or self._is_interrupted:
                async with self._while_leading(connection):
                    await self._check_last_batch(connection, leader, fetch.position)
                self._checked, self._is_interrupted = leader, False
            return await self._fetch_from_leader(connection, leader, fetch)
        except BrokerError as error:
            self._partition.note_error(connection, error.code)
            raise

    async def _fetch_from_leader(self, connection: BrokerConnection, leader: Leader, fetch: Fetch) -> Fetched:
        zone = self._nearest.wanted_zone
        self.asked_at, self._end_when_asked = self._loop.time(), max(fetch.position, self._known_end())
        self._leader.watch.begin(connection, after_seconds=connection.channel.latency.scale(SLOW_ANSWER_SECONDS))
        self._stall_watch.begin(connection, fetch)
        try:
            fetched = await fetch_requests.send_fetch(connection, self._topic, fetch, epoch=leader.epoch, zone=zone)
        finally:
            self._leader.watch.end()
            self._stall_watch.end()
        if fetched.error_code == KafkaError.OFFSET_OUT_OF_RANGE:
            async with self._while_leading(connection):
                await self._check_range(connection, leader, fetch.position)
        if fetched.error_code:
            raise BrokerError(connection, fetched.error_code)
        if fetched.nearest_id != NO_BROKER:
            self._nearest.choose(fetched.nearest_id)
        elif not fetched.data and 0 <= fetched.end < self._end_when_asked:
            self._partition.note_error(connection, KafkaError.NOT_LEADER_FOR_PARTITION)
        return fetched

    def _while_leading(self, connection: BrokerConnection) -> AbstractAsyncContextManager[None]:
        seconds = connection.channel.latency.scale(SLOW_ANSWER_SECONDS)
        return self._partition.while_led_by(connection.address, after_seconds=seconds)

    async def _connect(self, leader: Leader) -> BrokerConnection:
        link = self._leader.link_to(leader.address)
        if (connection := self._partition.take_open(link)) is None:
            self._is_interrupted = True
            self._outage.note_wait()
            connection = await self._partition.connect(link)
        self._outage.note_connection()
        return connection

    async def _check_last_batch(self, connection: BrokerConnection, leader: Leader, position: int) -> None:
        """Raise `LogTruncated` if the leader has lost `last_batch`. A reader that has read nothing yet learns it."""
        last = self.last_batch
        if last.end == 0:
            return
        found = await self._fetch_last_batch(connection, leader, position)
        if last.is_overwritten_by(found):
            raise LogTruncated(f"the log does not have the position {last.end}: {connection} has other records there")
        if found.epoch != last.epoch:
            await self._check_epoch(connection, leader)
        if not last.producer and NO_EPOCH < found.epoch <= leader.epoch:
            self.last_batch = found

    async def _fetch_last_batch(self, connection: BrokerConnection, leader: Leader, position: int) -> LastBatch:
        """Return the leader's batch in the place of `last_batch`. It has no header if it is removed or damaged."""
        end = self.last_batch.end
        fetch = Fetch(end - 1, size_bytes=1, wait_seconds=0.0)  # The broker sends one whole batch (KIP-74).
        fetched = await fetch_requests.send_fetch(connection, self._topic, fetch, epoch=leader.epoch, zone=None)
        if fetched.error_code not in (0, KafkaError.OFFSET_OUT_OF_RANGE):
            raise BrokerError(connection, fetched.error_code)
        if (fetched.error_code or fetched.end < end) and await self._check_range(connection, leader, position) < end:
            raise BrokerError(connection, KafkaError.OFFSET_NOT_AVAILABLE)
        split = Split(fetched.data, fetch.position, fetched.end, ())
        split.step()
        is_found = split.last_at >= 0 and split.first_offset < end <= split.first_offset + split.read_header(0)[-1] + 1
        return parse_last_batch(split.data, 0, end=end) if is_found else LastBatch(end)

    async def _check_epoch(self, connection: BrokerConnection, leader: Leader) -> None:
        """Raise `LogTruncated` if the epoch of `last_batch` ends too early (KIP-320), as far as the broker can tell."""
        end, epoch = self.last_batch.end, self.last_batch.epoch
        if NO_EPOCH in (epoch, leader.epoch):
            return
        with suppress(RequestUnsupported):
            kept_end = await fetch_requests.find_epoch_end(connection, self._topic, epoch, current_epoch=leader.epoch)
            if kept_end < end:
                lost = f"the records from offset {kept_end} on" if kept_end >= 0 else f"the leader epoch {epoch}"
                raise LogTruncated(f"the log does not have the position {end}: the broker {connection} has lost {lost}")

    async def _check_range(self, connection: BrokerConnection, leader: Leader, position: int) -> int:
        """Return the log's beginning. Raise `LogTruncated` if the log really lacks the position."""

        async def find(boundary: Boundary) -> int:
            try:
                return await read_offset(connection, self._topic, self._partition.number, boundary, epoch=leader.epoch)
            except RequestFailed as error:
                raise BrokerError(connection, error.code) from error

        self._partition.check_beginning(beginning := await find(Boundary.BEGINNING))
        if beginning > position:
            raise RecordsDeleted(position, beginning)
        if 0 <= (end := await find(Boundary.HIGH_WATERMARK)) < position:  # A new leader names none at first (KIP-207).
            await self._partition.describe()
            if self._partition.leader == leader:
                raise LogTruncated(f"the log does not have the position {position}: it ends at offset {end}")
        return beginning

    def _raise_if_final(self, error: ConnectionError | TopicError) -> None:
        if isinstance(error, BrokerError | TopicError) and error.code in DENIED:
            raise LogRefused(f"the log can't be read: {error}; {missing_acl('Read', 'the topic')}") from error
        if isinstance(error, TopicError) and error.other_id:
            raise LogTruncated(f"the log does not have the position {self.last_batch.end}: {error}") from error
        if isinstance(error, TopicError | RequestUnsupported):
            raise LogRefused(f"the log can't be read: {error}") from error
        if isinstance(error.__cause__, UnusableFile) and self._checked is None:
            raise LogUnavailable(f"the Kafka credentials can't be used: {error.__cause__}") from error

    async def _wait_after(self, error: ConnectionError | TopicError, *, has_leader: bool) -> None:
        self._counters.read_errors += not (isinstance(error, BrokerError) and error.code in _MOVED)
        self._outage.note_failure(str(error), is_total=isinstance(error, StepFailed) and not has_leader)
        await self._pause.wait()
