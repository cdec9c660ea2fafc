"""Questions about a topic, which librdkafka's admin client asks.

A query is repeated until there is an answer or the caller's time is up. The client is replaced after a failed query if
the credentials have changed since it was created.

Offsets are requested only while the client knows the partition's leader. Otherwise `list_offsets` of librdkafka 2.16
looks for the leader in two threads at once, and metadata that arrives at that moment crashes the process.
"""

import asyncio
import concurrent.futures
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, TypeVar

from confluent_kafka import IsolationLevel, KafkaError, KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, OffsetSpec, ResourceType, TopicDescription

from sharedlogkv.kafka.cluster.produce import PARTITION
from sharedlogkv.kafka.librdkafka import LOGIN_FAILURE
from sharedlogkv.kafka.login import DEFAULT_CLIENT_ID, Login, OAuthBearer
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.kafka.errors import ABSENT, DENIED, missing_acl
from sharedlogkv_replica.log.kafka.security import KafkaSecurity

ATTEMPTS: Final = 3
"""Number of attempts that fit into the time of one query. The first broker that is asked may be dead."""

ASK_AGAIN_SECONDS: Final = 0.1

T = TypeVar("T")


def is_topic_missing(error: LogRefused) -> bool:
    """Return whether a query has failed because the topic does not exist."""
    return isinstance(error.__cause__, KafkaException) and error.__cause__.args[0].code() in ABSENT


class TopicQueries:
    """Answers questions about one topic. The caller limits the time of each call.

    All queries raise `LogUnavailable` if the credentials can't be read, and `LogRefused` if we lack the rights or
    the topic does not exist.

    Args:
        bootstrap_servers: addresses of brokers in librdkafka's format.
        topic: name of the topic.
        security: how to connect.
        timeout_seconds: time that the caller gives to one query.
        client_id: name of the client.
    """

    def __init__(
        self,
        bootstrap_servers: str,
        topic: str,
        *,
        security: KafkaSecurity,
        timeout_seconds: float,
        client_id: str = DEFAULT_CLIENT_ID,
    ) -> None:
        self._client_id = client_id
        self._bootstrap_servers = bootstrap_servers
        self._topic = topic
        self._security = security
        self._attempt_seconds = timeout_seconds / ATTEMPTS
        self._client: AdminClient | None = None  # kept, because without a reference its futures end with _DESTROY
        self._credentials = Login()  # the credentials of `_client`
        self._partitions_with_leader: set[int] = set()  # `_client` knows the leaders of these partitions.
        self._last_error = ""  # last error of the current query
        self._refusal = ""  # reason why a broker refused the connection during the current query
        self._has_timed_out = False  # the credentials must be compared before the next query
        self._opening = asyncio.Lock()
        self._closed = False

    async def describe(self) -> TopicDescription:
        """Return the topic's id and partitions."""
        topics = TopicCollection([self._topic])

        async def attempt(client: AdminClient) -> TopicDescription:
            answers = client.describe_topics(topics, request_timeout=self._attempt_seconds)
            topic: TopicDescription = await _wait_for(answers[self._topic])
            # A missing or dead leader has no host.
            self._note_leaders(client, {each.id for each in topic.partitions if getattr(each.leader, "host", None)})
            return topic

        return await self._ask(attempt, right="Describe")

    async def describe_config(self) -> Mapping[str, str | None]:
        """Return the topic's configuration."""
        resource = ConfigResource(ResourceType.TOPIC, self._topic)
        config = await self._ask(
            lambda client: _wait_for(
                client.describe_configs([resource], request_timeout=self._attempt_seconds)[resource]
            ),
            right="DescribeConfigs",
        )
        return {name: entry.value for name, entry in config.items()}

    async def find_end(self, isolation_level: IsolationLevel) -> Position:
        """Return the end of the partition for consumers with this isolation level.

        With READ_UNCOMMITTED it is the high watermark, which is above every acknowledged record. With READ_COMMITTED it
        is the last stable offset.
        """
        return await self._find_offset(PARTITION, OffsetSpec.latest(), isolation_level)

    async def find_beginning(self) -> Position:
        """Return the first offset of the partition."""
        return await self._find_offset(PARTITION, OffsetSpec.earliest())

    async def has_records(self, partition: int) -> bool:
        """Return whether another partition of the topic has records."""
        end = await self._find_offset(partition, OffsetSpec.latest())
        return end > 0 and end > await self._find_offset(partition, OffsetSpec.earliest())

    async def _find_offset(
        self, number: int, spec: OffsetSpec, isolation_level: IsolationLevel = IsolationLevel.READ_UNCOMMITTED
    ) -> Position:
        partition = TopicPartition(self._topic, number)

        async def ask_leader(client: AdminClient) -> Position:
            if number not in self._partitions_with_leader:
                await self._refresh_metadata(client)
            if number not in self._partitions_with_leader:
                raise KafkaException(KafkaError(KafkaError.LEADER_NOT_AVAILABLE, "the partition has no leader"))
            try:
                answers = client.list_offsets(
                    {partition: spec}, isolation_level=isolation_level, request_timeout=self._attempt_seconds
                )
                offset = (await _wait_for(answers[partition])).offset
                if offset < 0:  # librdkafka returns OFFSET_INVALID instead of an error
                    raise KafkaException(KafkaError(KafkaError._TIMED_OUT, "the partition's leader does not answer"))
            except KafkaException:
                self._partitions_with_leader.discard(number)
                raise
            return Position(offset)

        return await self._ask(ask_leader, right="Describe")

    async def _ask(self, attempt: Callable[[AdminClient], Awaitable[T]], *, right: str) -> T:
        """Repeat a query until there is an answer; return it.

        Args:
            attempt: sends the query once. It returns the answer, or raises `KafkaException`.
            right: the ACL on the topic that the query needs.
        """
        self._last_error, self._refusal = "no answer in time", ""
        while True:
            client = await self._open_client()
            try:
                return await attempt(client)
            except KafkaException as exception:
                error = exception.args[0]
                if error.code() in ABSENT | DENIED:
                    self._partitions_with_leader.clear()  # the client keeps the error in place of the leaders
                if error.code() in ABSENT:
                    raise LogRefused(f"there is no topic {self._topic} at {self._bootstrap_servers}") from exception
                if error.code() in DENIED:
                    what = f"topic {self._topic}"
                    raise LogRefused(f"the {what} is denied: {error.str()}; {missing_acl(right, what)}") from exception
                self._last_error = error.str()
            await asyncio.sleep(ASK_AGAIN_SECONDS)
            # The client would use old metadata as long as a broker is dead, or for minutes: describe_* waits for the
            # broker that was the controller, list_offsets for the broker that led the partition.
            with contextlib.suppress(KafkaException):
                await self._refresh_metadata(client)

    async def _refresh_metadata(self, client: AdminClient) -> None:
        """Make the client ask any broker for the topic's leaders.

        Raises:
            KafkaException: no broker has answered, or the answer is an error for the topic.
        """
        try:
            cluster = await asyncio.to_thread(client.list_topics, self._topic, timeout=self._attempt_seconds / 2)
        except RuntimeError as error:  # the client was dropped
            raise KafkaException(KafkaError(KafkaError._DESTROY)) from error
        topic = cluster.topics[self._topic]
        self._note_leaders(client, {each.id for each in topic.partitions.values() if each.leader in cluster.brokers})
        if topic.error is not None:
            raise KafkaException(topic.error)

    def _note_leaders(self, client: AdminClient, partitions: set[int]) -> None:
        if client is self._client:  # a client that has replaced it knows nothing yet
            self._partitions_with_leader = partitions

    async def _open_client(self) -> AdminClient:
        async with self._opening:
            if self._has_timed_out:
                if await asyncio.to_thread(self._security.has_changed_since, self._credentials):
                    self._drop_client()
                self._has_timed_out = False
            if self._client is None and not self._closed:
                self._client = await self._build_client()
            if self._client is None or self._closed:
                self._drop_client()
                raise LogUnavailable("the log was closed")
            return self._client

    def _drop_client(self) -> None:
        """Destroy the client in another thread, because librdkafka waits for its own threads to end.

        The garbage collector must not do this: if it runs in a thread of the client, librdkafka aborts the process.
        """
        client, self._client = self._client, None
        self._partitions_with_leader = set()
        if client is not None:
            asyncio.get_running_loop().run_in_executor(None, client.__exit__, None, None, None)

    async def _build_client(self) -> AdminClient:
        try:
            self._credentials = await asyncio.to_thread(self._security.read)
            if isinstance(self._credentials.sasl, OAuthBearer):
                await self._security.tokens.get()
        except (OSError, ValueError) as error:
            raise LogUnavailable(f"the Kafka credentials can't be used: {error}") from error
        properties: dict[str, Any] = {
            "bootstrap.servers": self._bootstrap_servers,
            # An admin client is a producer. By default, its `list_topics` makes the broker create a missing topic.
            "allow.auto.create.topics": False,
            "client.id": self._client_id,
            "log_level": 0,
            # Close a connection without an answer in time. Otherwise a frozen broker would be asked forever.
            "socket.timeout.ms": int(self._attempt_seconds * 1000),
            "error_cb": self._note_error,
            **self._security.client_properties(self._credentials),
        }
        return await asyncio.to_thread(AdminClient, properties)  # with OAUTHBEARER, this blocks for a second

    def _note_error(self, error: KafkaError) -> None:
        if LOGIN_FAILURE.search(error.str()):
            self._refusal = error.str()

    def explain_timeout(self) -> LogRefused | LogUnavailable:
        """Return the error for a query whose time is up.

        The next query replaces the client if the credentials have changed since it was created.
        """
        if self._client is not None:
            self._client.poll(0)  # runs `_note_error` for errors that came meanwhile
            self._has_timed_out = True
        where = f"Kafka at {self._bootstrap_servers}, topic {self._topic}"
        if problem := self._security.tokens.problem:
            return LogUnavailable(f"{where}: {problem}")
        if self._refusal:
            return LogRefused(f"{where}: the connection is refused: {self._refusal}")
        return LogUnavailable(f"{where}: {self._last_error}")

    def close(self) -> None:
        """Make each query fail with `LogUnavailable`, no later than its timeout."""
        self._closed = True
        self._drop_client()


async def _wait_for(future: "concurrent.futures.Future[T]") -> T:
    """Wait for librdkafka's answer, and return it.

    This never cancels the future. librdkafka's thread would then fail to store the answer, and print an error on
    stderr.
    """
    loop = asyncio.get_running_loop()
    answered = asyncio.Event()

    def wake(_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed, so no caller waits
            loop.call_soon_threadsafe(answered.set)

    future.add_done_callback(wake)
    await answered.wait()
    return future.result()
