"""Gets the answer to a fetch from the right broker, through any outage, and notices a log that has lost records.

| event | reaction |
|---|---|
| the leader fails, or says that it does not lead | find the leader again |
| the leader is silent, or has no records for long | ask another broker who leads, and keep fetching |
| the leader is silent, but has told of new records over another connection | connect again |
| the partition has a new leader epoch | ask the leader whether it has the last batch that was read (KIP-320) |
| the position is out of range | believe it only if the leader's offsets and another broker's metadata agree |
| the topic is unknown, or its epoch has fallen | ask other brokers for a while, since one may be behind |
"""

import asyncio
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress
from typing import Final, NamedTuple

from confluent_kafka import KafkaError

from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv.kafka.admin.errors import RequestFailed
from sharedlogkv.kafka.admin.progress import is_rejection
from sharedlogkv.kafka.admin.queries import Boundary, read_offset
from sharedlogkv.kafka.cluster.connection import BrokerConnection, RequestUnsupported
from sharedlogkv.kafka.cluster.link import Link
from sharedlogkv.kafka.cluster.metadata import NO_EPOCH, NO_TOPIC_ID
from sharedlogkv.kafka.cluster.partition import (
    SLOW_ANSWER_SECONDS,
    SLOW_CONNECT_SECONDS,
    Leader,
    Partition,
    TopicError,
)
from sharedlogkv.kafka.cluster.retry_pause import RetryPause
from sharedlogkv.network.steps import StepFailed
from sharedlogkv_replica.errors import LogRefused, LogTruncated, LogUnavailable
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.errors import DENIED, LEADER_MOVED, missing_acl
from sharedlogkv_replica.log.kafka.leader_watch import LeaderWatch
from sharedlogkv_replica.log.kafka.read import fetch_requests
from sharedlogkv_replica.log.kafka.read.fetch_codec import NO_BROKER, Fetch, Fetched
from sharedlogkv_replica.log.kafka.read.fetch_requests import BrokerError
from sharedlogkv_replica.log.kafka.read.fetch_stall import StallWatch
from sharedlogkv_replica.log.kafka.read.nearest_broker import NearestBroker
from sharedlogkv_replica.log.kafka.read.read_outage import ReadOutage

MISSING_TOPIC_SECONDS: Final = 2.0
FALLEN_EPOCH_SECONDS: Final = 30.0
"""Times for which the brokers must repeat these answers. An epoch really falls if Kafka is restored from a backup."""

QUIET_SECONDS: Final = 5.0
"""Time without records and without new metadata, after which another broker is asked who leads."""

LOGIN_PAUSE_SECONDS: Final = 1.0
"""A wrong password or certificate must not flood the brokers."""

_MOVED: Final = LEADER_MOVED | {KafkaError.FENCED_LEADER_EPOCH, KafkaError.UNKNOWN_LEADER_EPOCH}


class LastBatch(NamedTuple):
    """The position after the last batch that was read, and the leader epoch in which it was written."""

    end: int = 0
    epoch: int = NO_EPOCH


class RecordsDeleted(LogTruncated):
    """The log begins after the position, at `beginning`."""

    def __init__(self, position: int, beginning: int) -> None:
        super().__init__(f"the log does not have the position {position}: it begins at offset {beginning}")
        self.beginning = beginning


class FetchSource:
    """The brokers of one reader. See `KafkaReader` for the arguments.

    Attributes:
        last_batch: every new leader must have it.
        asked_at: the time of the last request Fetch, by the event loop's clock.
    """

    def __init__(self, partition: Partition, *, counters: LogCounters, zone: str, known_end: Callable[[], int]) -> None:
        self.last_batch = LastBatch()
        self._loop = asyncio.get_running_loop()
        self.asked_at = self._loop.time()
        self._partition = partition
        self._topic = partition.topic
        self._counters = counters
        self._known_end = known_end
        self._nearest = NearestBroker(partition, counters=counters, zone=zone, known_end=known_end)
        self._outage = ReadOutage(partition.topic, counters, self._describe_wait)
        self._leader_watch = LeaderWatch(partition)
        self._stall_watch = StallWatch(lambda: known_end() > self._end_when_asked)
        self._end_when_asked = 0
        self._pause = RetryPause()
        self._link: Link | None = None
        self._checked: Leader | None = None  # the last leader that had `last_batch`
        self._topic_id = NO_TOPIC_ID  # of the batches that were read
        self._doubted_since: dict[str, float] = {}
        self._lookup: asyncio.Task[None] | None = None
        self._quiet_since = self._loop.time()
        self._quiet_metadata = partition.metadata

    async def fetch(self, fetch: Fetch) -> Fetched:
        """Return an answer whose error code is 0, or tells of damage. Raises the errors of `SharedLog.read`."""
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
                self._raise_if_final(error)
                await self._wait_after(error, has_leader=leader is not None)
            else:
                self._outage.end()
                self._pause.end_outage()
                self._doubted_since.clear()
                self._watch_quiet(fetched)
                return fetched

    def note_batch(self, end: int, epoch: int) -> None:
        """Note the last batch of an answer. No checksum covers its epoch, so an impossible one is ignored."""
        assert self._checked is not None, "there was an answer"
        if self._topic_id == NO_TOPIC_ID:
            self._topic_id = self._partition.metadata.topic_id
        if self.last_batch.epoch <= epoch <= self._checked.epoch:
            self.last_batch = LastBatch(end, epoch)

    def reconnect(self) -> None:
        """Send the next fetch to the partition's leader, over a new connection."""
        self._nearest.leave()
        if self._link is not None:
            self._link.drop()

    def close(self) -> None:
        """End all work."""
        self._nearest.close()
        self._outage.close()
        self._leader_watch.close()
        self._stall_watch.close()
        if self._link is not None:
            self._link.close()
        if self._lookup is not None:
            self._lookup.cancel()

    async def _fetch_once(self, leader: Leader, fetch: Fetch) -> Fetched:
        topic_id = self._partition.metadata.topic_id
        if NO_TOPIC_ID not in (topic_id, self._topic_id) and topic_id != self._topic_id:
            raise LogTruncated(f"the log does not have the position {fetch.position}: its topic was created again")
        self.asked_at = self._loop.time()
        if leader != self._checked:
            self._nearest.close()
            connection = await self._connect(leader)
            async with self._while_leading(connection):
                await self._check_last_batch(connection, leader)
            self._checked = leader
        elif self._nearest.is_chosen and (fetched := await self._nearest.fetch(fetch, leader.epoch)):
            return fetched
        return await self._fetch_from_leader(await self._connect(leader), leader, fetch)

    async def _fetch_from_leader(self, connection: BrokerConnection, leader: Leader, fetch: Fetch) -> Fetched:
        zone = self._nearest.wanted_zone
        self.asked_at, self._end_when_asked = self._loop.time(), max(fetch.position, self._known_end())
        self._leader_watch.begin(connection, after_seconds=connection.channel.latency.scale(SLOW_ANSWER_SECONDS))
        self._stall_watch.begin(connection, fetch)
        try:
            fetched = await fetch_requests.send_fetch(connection, self._topic, fetch, epoch=leader.epoch, zone=zone)
        finally:
            self._leader_watch.end()
            self._stall_watch.end()
        if fetched.error_code == KafkaError.OFFSET_OUT_OF_RANGE:
            connection = await self._connect(leader)
            async with self._while_leading(connection):
                await self._check_range(connection, leader, fetch.position)
        if fetched.error_code not in (0, KafkaError.INVALID_MSG):
            raise BrokerError(connection, fetched.error_code)
        if fetched.nearest_id != NO_BROKER:
            self._nearest.choose(fetched.nearest_id)
        return fetched

    def _while_leading(self, connection: BrokerConnection) -> AbstractAsyncContextManager[None]:
        seconds = connection.channel.latency.scale(SLOW_ANSWER_SECONDS)
        return self._partition.while_led_by(connection.address, after_seconds=seconds)

    async def _connect(self, leader: Leader) -> BrokerConnection:
        if self._link is None or self._link.address != leader.address:
            if self._link is not None:
                self._link.close()
            self._link = self._partition.brokers.create_link(leader.address)
        if (connection := self._link.take_open()) is None:
            self._outage.note_wait()
            async with self._partition.while_led_by(leader.address, after_seconds=SLOW_CONNECT_SECONDS):
                connection = await self._link.connection()
        self._outage.note_connection()
        return connection

    async def _check_last_batch(self, connection: BrokerConnection, leader: Leader) -> None:
        """Raise `LogTruncated` if the leader has lost `last_batch`. A broker without leader epochs can't tell."""
        end, epoch = self.last_batch
        if NO_EPOCH in (epoch, leader.epoch) or epoch == leader.epoch:
            return
        if leader.epoch < epoch and self._doubts("epoch", FALLEN_EPOCH_SECONDS):
            raise ConnectionError(f"the broker {connection} leads in the epoch {leader.epoch}, which has ended")
        with suppress(RequestUnsupported):
            kept_end = await fetch_requests.find_epoch_end(connection, self._topic, epoch, current_epoch=leader.epoch)
            if kept_end < end:
                lost = f"the records from offset {kept_end} on" if kept_end >= 0 else f"the leader epoch {epoch}"
                raise LogTruncated(f"the log does not have the position {end}: the broker {connection} has lost {lost}")

    async def _check_range(self, connection: BrokerConnection, leader: Leader, position: int) -> None:
        """Raise `LogTruncated` if the log really lacks the position. A new leader names no end at first (KIP-207)."""

        async def find(boundary: Boundary) -> int:
            try:
                return await read_offset(connection, self._topic, self._partition.number, boundary, epoch=leader.epoch)
            except RequestFailed as error:
                raise BrokerError(connection, error.code) from error

        if (beginning := await find(Boundary.BEGINNING)) > position:
            raise RecordsDeleted(position, beginning)
        if 0 <= (end := await find(Boundary.HIGH_WATERMARK)) < position:
            await self._partition.describe()
            if self._partition.leader == leader:
                raise LogTruncated(f"the log does not have the position {position}: it ends at offset {end}")

    def _doubts(self, subject: str, seconds: float) -> bool:
        """Return True for `seconds` from the first call on, and have another broker asked."""
        self._partition.brokers.prefer_another()
        now = self._loop.time()
        return now < self._doubted_since.setdefault(subject, now) + seconds

    def _raise_if_final(self, error: ConnectionError | TopicError) -> None:
        if isinstance(error, BrokerError | TopicError) and error.code in DENIED:
            raise LogRefused(f"the log can't be read: {error}; {missing_acl('Read', 'the topic')}") from error
        is_missing = isinstance(error, TopicError) and not self._doubts("topic", MISSING_TOPIC_SECONDS)
        if is_missing or isinstance(error, RequestUnsupported):
            raise LogRefused(f"the log can't be read: {error}") from error
        if isinstance(error.__cause__, UnusableFile) and self._checked is None:
            raise LogUnavailable(f"the Kafka credentials can't be used: {error.__cause__}") from error

    async def _wait_after(self, error: ConnectionError | TopicError, *, has_leader: bool) -> None:
        if isinstance(error, BrokerError) and error.code == KafkaError.FENCED_LEADER_EPOCH:
            self._partition.brokers.prefer_another()
        self._counters.read_errors += not (isinstance(error, BrokerError) and error.code in _MOVED)
        self._outage.note_failure(str(error), is_total=isinstance(error, StepFailed) and not has_leader)
        await self._pause.wait()
        if is_rejection(error):
            await asyncio.sleep(LOGIN_PAUSE_SECONDS)

    def _describe_wait(self) -> str:
        return self._link.problem if self._link and self._partition.leader else self._partition.brokers.problem

    def _watch_quiet(self, fetched: Fetched) -> None:
        """Ask who leads if records are overdue. A leader that is cut off from its cluster still answers fetches."""
        now = self._loop.time()
        seconds = SLOW_ANSWER_SECONDS if 0 <= fetched.end < self._known_end() else QUIET_SECONDS
        if fetched.data or self._quiet_metadata is not self._partition.metadata:
            self._quiet_since, self._quiet_metadata = now, self._partition.metadata
        elif now >= self._quiet_since + seconds and (self._lookup is None or self._lookup.done()):
            self._quiet_since = now
            self._lookup = asyncio.create_task(self._look_up_leader(), name="leader-lookup")

    async def _look_up_leader(self) -> None:
        with suppress(ConnectionError, TopicError):
            await self._partition.describe()
