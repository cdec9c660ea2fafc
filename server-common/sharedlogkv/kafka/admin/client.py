"""Queries and changes the topics of one cluster."""

import asyncio
import functools
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, TypeVar

from confluent_kafka import KafkaError
from confluent_kafka.admin import AclOperation, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

from sharedlogkv.kafka.admin.changes import Change, ChangeSender, choose_timeouts
from sharedlogkv.kafka.admin.errors import ConnectionRejected, NoAnswer, NoCredentials, RequestFailed
from sharedlogkv.kafka.admin.overview import describe_topics
from sharedlogkv.kafka.admin.progress import ConnectionProgress
from sharedlogkv.kafka.admin.queries import Boundary, Config, read_config, read_offset
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.connection import BrokerConnection, RequestUnsupported
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.cluster.handshake import connect
from sharedlogkv.kafka.cluster.link import Link
from sharedlogkv.kafka.cluster.metadata import Metadata
from sharedlogkv.kafka.cluster.partition import SLOW_ANSWER_SECONDS, Leader, Partition, TopicError
from sharedlogkv.kafka.cluster.retry_pause import FAILOVER_PAUSE_SECONDS
from sharedlogkv.network.steps import STEP_SECONDS, Step, StepFailed

T = TypeVar("T")

FIRST_PAUSE_SECONDS: Final = 0.02
LONGEST_PAUSE_SECONDS: Final = 0.2
"""Pauses before a query is repeated. A rejection may pass too: brokers learn of a new password one after the other."""


class Admin:
    """One client, which connects on demand. Use it within one event loop. All operations raise `AdminError`.

    A query is repeated until a broker answers. A change is sent once.

    Args:
        bootstrap: addresses of one or more brokers.
        read_credentials: returns the credentials for each new connection, or raises `OSError`.
        client_id: name of the client.
        timeout_seconds: time for each operation, without the time that slow connections need.

    Attributes:
        brokers: the connections, which other users of the cluster may share.
        progress: the attempts to open them.
    """

    def __init__(
        self,
        bootstrap: Sequence[Address],
        *,
        read_credentials: Callable[[], Awaitable[Credentials]],
        client_id: str,
        timeout_seconds: float,
    ) -> None:
        open_connection = functools.partial(connect, read_credentials=read_credentials, client_id=client_id)
        self.progress = ConnectionProgress(open_connection)
        self.brokers = Brokers(bootstrap, self.progress.connect)
        self._read_credentials = read_credentials
        self._timeout_seconds = timeout_seconds
        self._changes = ChangeSender(client_id)
        self._is_closed = False
        self._turn = 0

    async def list_brokers(self) -> Mapping[int, Address]:
        """Return the live brokers by id."""
        return (await self._repeat(self.brokers.describe)).brokers

    async def describe_topic(self, partition: Partition) -> Metadata:
        """Return the partition's topic with our rights on it."""
        return await self._repeat(lambda: partition.describe(with_operations=True))

    async def describe_topics(self, names: Sequence[str]) -> dict[str, tuple[Metadata, Config]]:
        """Return `overview.describe_topics`. The brokers take turns, because one of them may be behind."""
        self.brokers.preconnect()
        self._turn += 1
        request = functools.partial(describe_topics, self.brokers, names=names)
        return await self._repeat(lambda: self.brokers.ask(request, turn=self._turn))

    async def refresh(self, partition: Partition, *, timeout_seconds: float | None = None) -> Metadata:
        """Return the partition's topic. All users of `partition` learn of a new leader."""
        return await self._repeat(partition.describe, timeout_seconds=timeout_seconds)

    async def describe_config(self, partition: Partition) -> Mapping[str, str | None]:
        """Return the settings of the partition's topic; after its loss, those of any topic with its name."""

        async def request(connection: BrokerConnection) -> Mapping[str, str | None]:
            if must_exist := partition.topic_id is not None and partition.loss is None:
                await partition.check(connection)
            try:
                return await read_config(connection, ResourceType.TOPIC, partition.topic)
            except RequestFailed as error:
                if not (error.is_missing and must_exist):
                    raise
                connection.distrust()
                raise ConnectionError(f"{connection} answers {error}") from error

        return await self._repeat(lambda: self.brokers.ask(request))

    async def describe_broker_config(self, brokers: Mapping[int, Address]) -> Mapping[str, str | None]:
        """Return the settings of one of these brokers, or no settings after any failure.

        The request needs an optional right, and managed services may not answer it at all. So it is sent once.
        """
        links = {broker_id: self.brokers.shared_link(address) for broker_id, address in brokers.items()}
        if links:
            broker_id = max(links, key=lambda each: links[each].alive)  # prefers an open connection
            with suppress(ConnectionError, RequestFailed, TimeoutError):
                async with self.progress.timeout(self._timeout_seconds):
                    return await read_config(await links[broker_id].connection(), ResourceType.BROKER, str(broker_id))
        return {}

    async def find_offset(
        self, partition: Partition, boundary: Boundary, *, timeout_seconds: float | None = None
    ) -> int:
        """Return an offset from the partition's current leader.

        A new leader tells no end until it has reached the end of the former leader (KIP-207). This waits for it.
        """

        async def attempt() -> int:
            leader = await partition.find_leader()
            try:
                offset = await self._ask_leader(partition, leader, boundary)
            except ConnectionError:
                partition.forget_leader(leader.address)
                raise
            if offset < 0 or partition.leader not in (leader, None):
                raise ConnectionError(f"the leader of {partition.topic} has changed, and tells no offset yet")
            if boundary is Boundary.BEGINNING:
                partition.check_beginning(offset)
            elif boundary is Boundary.HIGH_WATERMARK:
                partition.check_end(offset)
            return offset

        return await self._repeat(attempt, timeout_seconds=timeout_seconds, led_by=partition)

    async def create_topic(self, topic: str, replication_factor: int, config: Mapping[str, str]) -> None:
        """Create a topic with one partition."""
        partition = Partition(self.brokers, topic)
        wanted = NewTopic(topic, 1, replication_factor, config=dict(config))
        await self._change(partition, lambda client, seconds: client.create_topics([wanted], request_timeout=seconds))

    async def alter_topic(self, partition: Partition, config: Mapping[str, str]) -> None:
        """Change these settings, and keep the others."""
        entries = [ConfigEntry(*entry, incremental_operation=AlterConfigOpType.SET) for entry in config.items()]
        wanted = ConfigResource(ResourceType.TOPIC, partition.topic, incremental_configs=entries)
        await self._change(
            partition, lambda client, seconds: client.incremental_alter_configs([wanted], request_timeout=seconds)
        )

    async def delete_topic(self, partition: Partition) -> None:
        """Delete the partition's topic. A missing topic is no error, and a topic with another id stays."""
        names = [partition.topic]
        try:
            await self._change(partition, lambda client, seconds: client.delete_topics(names, request_timeout=seconds))
        except RequestFailed as error:
            if not error.is_missing:
                raise

    async def close(self) -> None:
        """Close all connections of `brokers`. Running and later queries raise `NoAnswer`."""
        self._is_closed = True
        await self.brokers.close()
        await self._changes.close()

    async def _ask_leader(self, partition: Partition, leader: Leader, boundary: Boundary) -> int:
        """Return the offset, or -1 if the leader does not know it yet. Raise `ConnectionError` if it may not lead."""
        link = self.brokers.shared_link(leader.address)
        connection = partition.take_open(link) or await partition.connect(link)
        try:
            async with partition.while_led_by(leader.address, after_seconds=SLOW_ANSWER_SECONDS):
                return await read_offset(connection, partition.topic, partition.number, boundary, epoch=leader.epoch)
        except RequestFailed as error:
            if error.is_denied:
                raise
            if error.code == KafkaError.OFFSET_NOT_AVAILABLE:
                return -1
            partition.note_error(connection, error.code)
            raise ConnectionError(f"{leader.address} answers {error}") from error

    async def _change(self, partition: Partition, change: Change) -> None:
        """Send a change, once our own connections have proved the login, the cluster and the topic.

        librdkafka sends only the topic's name, and may choose any broker. So each reachable address must show the id.
        """

        async def probe(connection: BrokerConnection) -> Link:
            link = self.brokers.shared_link(connection.address)
            await partition.describe_on(connection)
            partition.check_exists()
            return link

        link = await self._repeat(lambda: self.brokers.ask(probe))
        try:
            async with asyncio.timeout(STEP_SECONDS):
                credentials = await self._read_credentials()
        except OSError as error:
            raise NoCredentials(str(error) or f"{Step.CREDENTIALS.value} gets no answer") from error
        timeouts = choose_timeouts(link.opened_by.seconds if link.opened_by else {}, self._timeout_seconds)
        try:
            if partition.topic_id is not None:
                addresses = {link.address, *partition.metadata.brokers.values()}
                await partition.check_addresses(addresses, timeout_seconds=timeouts.connection_seconds)
        except ConnectionError as error:
            raise NoAnswer(f"the change was not sent: {error}") from error
        await self._changes.send(change, link.address, credentials, timeouts)

    async def _repeat(
        self,
        attempt: Callable[[], Awaitable[T]],
        *,
        timeout_seconds: float | None = None,
        led_by: Partition | None = None,
    ) -> T:
        """Repeat a query after each `ConnectionError`. `led_by` is given if only the partition's leader can answer."""
        began, pause_seconds = asyncio.get_running_loop().time(), FIRST_PAUSE_SECONDS
        longest_seconds = LONGEST_PAUSE_SECONDS if led_by is None else FAILOVER_PAUSE_SECONDS  # a claim waits for it
        failure: ConnectionError | None = None
        with suppress(TimeoutError):
            async with self.progress.timeout(timeout_seconds or self._timeout_seconds):
                while not self._is_closed:
                    try:
                        return await attempt()
                    except TopicError as error:
                        raise RequestFailed(error.code) from error
                    except ConnectionError as error:
                        _raise_if_lasting(error)
                        failure = error
                    await asyncio.sleep(pause_seconds)
                    pause_seconds = min(2 * pause_seconds, longest_seconds)
                raise NoAnswer("the client was closed")
        if rejection := self.progress.find_rejection(since=began):
            raise ConnectionRejected(str(rejection)) from rejection
        awaited = self.brokers.shared_link(led_by.leader.address) if led_by and led_by.leader else self.brokers
        raise NoAnswer(str(failure or awaited.problem)) from failure


def list_acls(topic: Metadata) -> frozenset[str]:
    """Return our operations as Kafka's tools spell them (`DescribeConfigs`); none if the broker does not tell them."""
    return frozenset(each.name.title().replace("_", "") for each in AclOperation if topic.operations >> each.value & 1)


def _raise_if_lasting(error: ConnectionError) -> None:
    if isinstance(error, RequestUnsupported):
        raise RequestFailed(KafkaError.UNSUPPORTED_VERSION, str(error)) from error
    if isinstance(error, StepFailed) and error.step is Step.CREDENTIALS:
        raise NoCredentials(str(error.__cause__) or str(error)) from error.__cause__
