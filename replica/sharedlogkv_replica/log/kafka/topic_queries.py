"""Asks the admin client about one topic, and raises the replica's own errors."""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from confluent_kafka import IsolationLevel, KafkaError

from sharedlogkv.inputs.addresses import parse_brokers
from sharedlogkv.kafka.admin.client import Admin
from sharedlogkv.kafka.admin.errors import AdminError, ConnectionRejected, NoCredentials, RequestFailed
from sharedlogkv.kafka.admin.queries import Boundary
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.cluster.metadata import Metadata
from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv.kafka.login import DEFAULT_CLIENT_ID
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.kafka.errors import missing_acl
from sharedlogkv_replica.log.kafka.security import KafkaSecurity

TOKEN_CHECK_SECONDS: Final = 1.0
"""A token source renews its token only when it is asked, and connections ask too rarely."""


def is_topic_missing(error: LogRefused) -> bool:
    """Return whether a query has failed because the topic does not exist."""
    return isinstance(error.__cause__, RequestFailed) and error.__cause__.is_missing


class TopicQueries:
    """Answers questions about one topic. It owns the connections of a log, and keeps their access token valid.

    All queries raise `LogUnavailable` if there is no answer in time, or the credentials can't be read. They raise
    `LogRefused` if the login is rejected, we lack the rights, or the topic does not exist.

    Args:
        bootstrap_servers: `host:port[,host:port...]`.
        topic: name of the topic.
        security: how to connect.
        timeout_seconds: see `Admin`.
        client_id: name of the client.

    Attributes:
        admin: the client.
        partition: the log's partition. The readers and writers share it, and its brokers.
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
        self._bootstrap_servers = bootstrap_servers
        self._topic = topic
        self._security = security
        self._other_partitions: dict[int, Partition] = {}
        self._token_check: asyncio.TimerHandle | None = None
        self.admin = Admin(
            [Address(broker.host, broker.port) for broker in parse_brokers(bootstrap_servers)],
            read_credentials=self._read_credentials,
            client_id=client_id,
            timeout_seconds=timeout_seconds,
        )
        self.partition = Partition(self.admin.brokers, topic)

    async def describe(self) -> Metadata:
        """Return the topic's id and partitions."""
        with self._translate_errors("Describe"):
            return await self.admin.refresh(self.partition)

    async def describe_config(self) -> Mapping[str, str | None]:
        """Return the topic's configuration."""
        with self._translate_errors("DescribeConfigs"):
            return await self.admin.describe_config(self.partition)

    async def describe_with_config(self) -> tuple[Metadata, Mapping[str, str | None]]:
        """Return the results of `describe` and `describe_config` after one round trip. An error of the first wins."""
        if self.partition.loss is not None:  # If the topic is back, only its own brokers may tell the settings.
            await self.describe()
        config = asyncio.create_task(self.describe_config())
        config.add_done_callback(lambda _: config.cancelled() or config.exception())  # asyncio would log a second error
        try:
            return await self.describe(), await config
        finally:
            config.cancel()

    async def find_end(self, isolation_level: IsolationLevel) -> Position:
        """Return the end of the partition for consumers with this isolation level.

        With READ_UNCOMMITTED it is the high watermark, which is above every acknowledged record. With READ_COMMITTED it
        is the last stable offset.
        """
        is_stable = isolation_level is IsolationLevel.READ_COMMITTED
        return await self._find_offset(self.partition, Boundary.LAST_STABLE if is_stable else Boundary.HIGH_WATERMARK)

    async def find_beginning(self) -> Position:
        """Return the first offset of the partition."""
        return await self._find_offset(self.partition, Boundary.BEGINNING)

    async def has_records(self, number: int) -> bool:
        """Return whether another partition of the topic has records."""
        partition = Partition(self.admin.brokers, self._topic, self.partition.topic_id, number=number)
        partition = self._other_partitions.setdefault(number, partition)  # it remembers the confirmed beginning
        end = await self._find_offset(partition, Boundary.HIGH_WATERMARK)
        return end > 0 and end > await self._find_offset(partition, Boundary.BEGINNING)

    def explain_timeout(self) -> LogUnavailable:
        """Return the error for a caller whose own time is up."""
        return LogUnavailable(f"{self}: {self._security.tokens.problem or self.admin.brokers.problem}")

    async def close(self) -> None:
        """Close all connections of the log. Running and later queries raise `LogUnavailable`."""
        self._stop_token_checks()
        await self.admin.close()

    async def _find_offset(self, partition: Partition, boundary: Boundary) -> Position:
        with self._translate_errors("Describe"):
            return Position(await self.admin.find_offset(partition, boundary))

    @contextmanager
    def _translate_errors(self, right: str) -> Iterator[None]:
        """Translate the errors of an operation that needs the ACL `right` on the topic."""
        try:
            yield
        except RequestFailed as error:
            raise self._explain_answer(error, right) from error
        except NoCredentials as error:
            raise LogUnavailable(f"the Kafka credentials can't be used: {error}") from error
        except AdminError as error:
            token_problem = self._security.tokens.problem
            if isinstance(error, ConnectionRejected) and not token_problem:
                raise LogRefused(f"{self}: the connection is refused: {error}") from error
            raise LogUnavailable(f"{self}: {token_problem or error}") from error

    def _explain_answer(self, error: RequestFailed, right: str) -> LogRefused | LogUnavailable:
        topic = f"topic {self._topic}"
        if error.is_missing:
            return LogRefused(f"there is no {topic} at {self._bootstrap_servers}")
        if error.is_denied:
            return LogRefused(f"the {topic} is denied: {error.detail}; {missing_acl(right, topic)}")
        if error.code == KafkaError.UNSUPPORTED_VERSION:
            return LogRefused(f"{self}: {error.detail}")
        return LogUnavailable(f"{self}: {error}")

    async def _read_credentials(self) -> Credentials:
        credentials = await self._security.read_credentials()
        self._stop_token_checks()  # A `client.properties` may have changed to a login without tokens.
        if credentials.token:
            self._check_token()
        return credentials

    def _check_token(self) -> None:
        self._security.tokens.peek()
        self._token_check = asyncio.get_running_loop().call_later(TOKEN_CHECK_SECONDS, self._check_token)

    def _stop_token_checks(self) -> None:
        if self._token_check is not None:
            self._token_check.cancel()

    def __str__(self) -> str:
        return f"Kafka at {self._bootstrap_servers}, topic {self._topic}"
