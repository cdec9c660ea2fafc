"""Administers topics with `sharedlogkv.kafka.admin`, and raises the operator's own errors.

No call blocks the event loop, and each call has a deadline. Errors quote Kafka's message, because users read them in
the store's conditions.
"""

import asyncio
import contextlib
import functools
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from confluent_kafka import KafkaError

from sharedlogkv.api.reasons import Reason
from sharedlogkv.inputs.addresses import parse_brokers
from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv.kafka.admin.client import Admin, list_acls
from sharedlogkv.kafka.admin.errors import AdminError, ConnectionRejected, NoCredentials, RequestFailed
from sharedlogkv.kafka.admin.overview import OVERVIEW_LIMIT, find_offsets
from sharedlogkv.kafka.admin.queries import Boundary, Config
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.confirmation import Unconfirmed
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.cluster.metadata import Metadata
from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv.kafka.login import OAuthBearer
from sharedlogkv.kafka.topic_creation import REFUSAL_CODES, select_topic_defaults
from sharedlogkv.kafka.trust import load_context
from sharedlogkv_operator.clients.access_tokens import AccessTokens
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.errors import (
    KafkaRefused,
    KafkaSettingsRefused,
    KafkaTimeout,
    KafkaUnavailable,
    OperatorError,
    TokenUnavailable,
)
from sharedlogkv_operator.core.model.kafka_login import NO_LOGIN, StoreLogin, describe_missing_acls
from sharedlogkv_operator.core.topic.topic import NO_TOPIC_ID, CreateTopic, ObservedTopic
from sharedlogkv_operator.metrics import Metrics

REQUEST_SECONDS: Final = 5.0
"""The silence of the brokers after which a request fails. The time that a slow connection needs is added."""

OFFSET_SECONDS: Final = 2.0
"""Only the leader of a partition knows its offsets. A pass does not wait long for a leader that has failed."""

TOKEN_WAITS: Final = 3
"""A token service may need the time of this many requests. After a failure, it holds up a pass only for one."""

POLL_SECONDS: Final = 0.05

PARTITIONS_LIMIT: Final = 4096
"""A client remembers the answers about this many topics."""

REQUIRED_ACLS: Final[Mapping[str, str]] = {
    "describe_topics": "Describe",
    "describe_configs": "DescribeConfigs",
    "create_topics": "Create",
    "alter_configs": "AlterConfigs",
    "delete_topics": "Delete",
}
"""The topic ACL that each request needs. Source: the Kafka documentation, "Operations and Resources"."""

TRANSIENT_ERRORS: Final = frozenset(
    {
        KafkaError.REQUEST_TIMED_OUT,
        KafkaError.NOT_CONTROLLER,
        KafkaError.BROKER_NOT_AVAILABLE,
        KafkaError.LEADER_NOT_AVAILABLE,
        KafkaError.NETWORK_EXCEPTION,
        KafkaError.KAFKA_STORAGE_ERROR,
        KafkaError.UNKNOWN,
    }
)
"""Broker errors that a retry can cure. All other broker errors are refusals."""


class ListedTopic(NamedTuple):
    """A topic, and the offsets of its partition 0. They are None if the partition's leader has not answered."""

    topic: ObservedTopic
    first_offset: int | None = None
    end_offset: int | None = None


class KafkaAdmin(Protocol):
    """The topic operations of a Kafka cluster. A failed call raises `KafkaUnavailable` or `KafkaRefused`."""

    async def describe_topic(self, name: str, bound_id: str | None = None) -> ObservedTopic | None:
        """Returns the topic, or None if it does not exist. Refuses a broker without topic ids.

        The topic with `bound_id` counts as missing or replaced only once the brokers have agreed on that for seconds.
        Later calls for offsets and settings apply only to the topic that this call has returned.
        """
        ...

    async def list_topics(self, names: Sequence[str]) -> dict[str, ListedTopic]:
        """Returns the readable topics among `names`, with few requests. A lagging broker may give outdated answers."""
        ...

    async def read_first_offset(self, name: str) -> int | None:
        """Returns the offset at which partition 0 begins, or None if no leader of the partition tells it."""
        ...

    async def read_end_offset(self, name: str) -> int | None:
        """Returns the high watermark of partition 0, or None if no leader of the partition tells it."""
        ...

    async def read_cluster_id(self) -> str | None:
        """Returns the cluster's id in the latest metadata, without a request. Call `describe_topic` first.

        The id is None if the brokers name none. Some services name another id in each answer.
        """
        ...

    async def count_brokers(self) -> int:
        """Returns the number of live brokers."""
        ...

    async def describe_topic_defaults(self) -> Mapping[str, str]:
        """Returns a broker's defaults for topic settings. The result is empty if the broker does not reveal them."""
        ...

    async def create_topic(self, wanted: CreateTopic) -> bool:
        """Creates the topic, and waits briefly until a broker shows it. Returns False if it existed already."""
        ...

    async def alter_topic(self, name: str, settings: Mapping[str, str]) -> None:
        """Changes the given settings of the topic and keeps the others."""
        ...

    async def delete_topic(self, name: str, topic_id: str | None = None) -> None:
        """Deletes the topic, unless it has another id than `topic_id`. A missing topic is not an error."""
        ...

    def build_acl_error(self, acls: Sequence[str], topic: str) -> KafkaRefused:
        """Returns the error to raise when the Kafka user lacks these ACLs on the topic."""
        ...


class ConfluentAdmin:
    """A `KafkaAdmin` with one client, which connects on first use."""

    def __init__(
        self,
        bootstrap_servers: str,
        *,
        metrics: Metrics,
        login: StoreLogin = NO_LOGIN,
        request_seconds: float = REQUEST_SECONDS,
    ) -> None:
        """Creates the admin without connecting.

        Args:
            bootstrap_servers: `host:port[,host:port...]`.
            metrics: counts the requests.
            login: the credentials.
            request_seconds: the timeout of each request.
        """
        self._bootstrap_servers = bootstrap_servers
        self._metrics = metrics
        self._login = login.login
        self._request_seconds = request_seconds
        self._admin = Admin(
            [Address(broker.host, broker.port) for broker in parse_brokers(bootstrap_servers)],
            read_credentials=self._supply_credentials,
            client_id=constants.FIELD_MANAGER,
            timeout_seconds=request_seconds,
        )
        self._recall_partition = functools.lru_cache(PARTITIONS_LIMIT)(
            functools.partial(Partition, self._admin.brokers)
        )
        self._described_ids: dict[str, str] = {}  # by the topic's name
        self._is_counted = False  # in the gauge of open clients
        self._context: ssl.SSLContext | None = None
        self._token_waits = TOKEN_WAITS
        self._tokens: AccessTokens | None = None
        if isinstance(sasl := self._login.sasl, OAuthBearer):
            self._tokens = AccessTokens(
                sasl.origin,
                identity_token=login.identity_token,
                bootstrap_servers=bootstrap_servers,
                request_seconds=request_seconds,
            )

    async def describe_topic(self, name: str, bound_id: str | None = None) -> ObservedTopic | None:
        """See `KafkaAdmin`."""
        partition = self._recall_partition(name, bound_id)
        description: Metadata | None = None
        with contextlib.suppress(_TopicUnknown):
            async with self._request("describe_topics", name):
                description = await self._admin.describe_topic(partition)
        if description is None:
            self._described_ids.pop(name, None)
        # Also check DescribeConfigs when the topic is missing. Without that ACL we could create a topic and not
        # recognize it afterwards.
        try:
            async with self._request("describe_configs", name):
                config = await self._admin.describe_config(partition)
        except _TopicUnknown:
            return None
        if description is None:  # the topic was created between the two requests
            return None
        if description.topic_id == NO_TOPIC_ID:
            raise KafkaRefused(
                f"{self._bootstrap_servers} has no topic ids, so a store could not notice that topic {name} was "
                "replaced. Use Apache Kafka, or a service that has topic ids (KIP-516).",
                reason=Reason.KAFKA_UNSUPPORTED,
            )
        self._described_ids[name] = description.topic_id
        return _build_topic(description, config)

    async def list_topics(self, names: Sequence[str]) -> dict[str, ListedTopic]:
        """See `KafkaAdmin`."""
        described: dict[str, tuple[Metadata, Config]] = {}
        for start in range(0, len(names), OVERVIEW_LIMIT):
            async with self._request("list_topics"):
                described |= await self._admin.describe_topics(names[start : start + OVERVIEW_LIMIT])
        async with self._request("list_offsets"):
            descriptions = {name: description for name, (description, _) in described.items()}
            offsets = await find_offsets(self._admin.brokers, descriptions, timeout_seconds=OFFSET_SECONDS)
        return {name: ListedTopic(_build_topic(*each), *offsets.get(name, ())) for name, each in described.items()}

    async def read_first_offset(self, name: str) -> int | None:
        """See `KafkaAdmin`."""
        return await self._read_offset(name, Boundary.BEGINNING)

    async def read_end_offset(self, name: str) -> int | None:
        """See `KafkaAdmin`."""
        return await self._read_offset(name, Boundary.HIGH_WATERMARK)

    def _find_described(self, name: str) -> Partition:
        return self._recall_partition(name, self._described_ids.get(name))

    async def _read_offset(self, name: str, boundary: Boundary) -> int | None:
        partition = self._find_described(name)
        with contextlib.suppress(KafkaRefused, KafkaUnavailable):
            async with self._request("find_leader", name):
                await self._admin.refresh(partition, timeout_seconds=OFFSET_SECONDS)
            if partition.leader is not None:
                async with self._request("list_offsets", name):
                    return await self._admin.find_offset(partition, boundary, timeout_seconds=OFFSET_SECONDS)
        return None

    async def read_cluster_id(self) -> str | None:
        """See `KafkaAdmin`."""
        return self._admin.brokers.cluster_id

    async def count_brokers(self) -> int:
        """See `KafkaAdmin`."""
        return len(await self._list_brokers())

    async def describe_topic_defaults(self) -> Mapping[str, str]:
        """See `KafkaAdmin`."""
        brokers = await self._list_brokers()
        async with self._request("describe_configs"):
            return select_topic_defaults(await self._admin.describe_broker_config(brokers))

    async def create_topic(self, wanted: CreateTopic) -> bool:
        """See `KafkaAdmin`."""
        try:
            async with self._request("create_topics", wanted.name):
                await self._admin.create_topic(wanted.name, wanted.replication_factor, wanted.config)
        except _TopicExists:
            return False
        # Other brokers learn of the topic a moment later. The topic is created even if this wait fails.
        with contextlib.suppress(TimeoutError, KafkaUnavailable):
            async with asyncio.timeout(self._request_seconds):
                while await self.describe_topic(wanted.name) is None:  # noqa: ASYNC110 -- a broker sends no event
                    await asyncio.sleep(POLL_SECONDS)
        return True

    async def alter_topic(self, name: str, settings: Mapping[str, str]) -> None:
        """See `KafkaAdmin`."""
        async with self._request("alter_configs", name):
            await self._admin.alter_topic(self._find_described(name), settings)

    async def delete_topic(self, name: str, topic_id: str | None = None) -> None:
        """See `KafkaAdmin`."""
        async with self._request("delete_topics", name):
            await self._admin.delete_topic(self._recall_partition(name, topic_id))
        self._described_ids.pop(name, None)

    async def close(self) -> None:
        """Closes the client. Pending queries fail."""
        if self._is_counted:
            self._is_counted = False
            self._metrics.kafka_clients.dec()
        await self._admin.close()

    def build_acl_error(self, acls: Sequence[str], topic: str) -> KafkaRefused:
        """See `KafkaAdmin`."""
        advice = describe_missing_acls(self._login, acls, topic=topic, servers=self._bootstrap_servers)
        return KafkaRefused(advice, reason=Reason.KAFKA_ACCESS_DENIED)

    async def _list_brokers(self) -> Mapping[int, Address]:
        async with self._request("describe_cluster"):
            return await self._admin.list_brokers()

    @contextlib.asynccontextmanager
    async def _request(self, operation: str, topic: str = "") -> AsyncIterator[None]:
        """Counts one request, and translates its errors. `topic` is used in error messages.

        Raises:
            KafkaTimeout: the request timed out.
            KafkaUnavailable: the broker reported a transient error.
            KafkaRefused: the client or the broker rejected the request.
        """
        await self._read_credentials()  # This renews a token, and a slow token service is no timeout of the cluster.
        if not self._is_counted:
            self._is_counted = True
            self._metrics.kafka_clients.inc()
        self._metrics.kafka_requests.labels(operation).inc()
        try:
            yield
        except AdminError as error:
            failure = self._translate(error, operation, topic)
            if not isinstance(failure, _TopicUnknown | _TopicExists):
                self._metrics.kafka_failures.labels(operation).inc()
            raise failure from error

    async def _read_credentials(self) -> Credentials:
        if self._login.tls is not None and self._context is None:
            try:
                self._context = await asyncio.to_thread(load_context, self._login.tls)
            except UnusableFile as error:
                raise _build_secret_error(error) from error
        return Credentials(self._login, self._context, await self._get_token(self._tokens) if self._tokens else "")

    async def _get_token(self, tokens: AccessTokens) -> str:
        waits = self._token_waits
        while True:
            try:
                token = await tokens.get()
            except TokenUnavailable:
                if (waits := waits - 1) == 0:
                    self._token_waits = 1
                    raise
            else:
                self._token_waits = TOKEN_WAITS
                return token

    async def _supply_credentials(self) -> Credentials:
        try:
            return await self._read_credentials()
        except OperatorError as error:
            raise _CredentialsFailed(error) from None

    def _translate(self, error: AdminError, operation: str, topic: str) -> OperatorError:
        servers = self._bootstrap_servers
        match error, error.__cause__:
            case RequestFailed() as answer, _:
                return self._translate_answer(answer, operation, topic)
            case ConnectionRejected(), _:
                return KafkaRefused(f"{servers} refuses the connection: {error}", reason=Reason.KAFKA_LOGIN_FAILED)
            case NoCredentials(), _CredentialsFailed(failure=failure):
                return failure
            case NoCredentials(), TimeoutError():
                return TokenUnavailable(str(error))
            case NoCredentials(), _:
                return _build_secret_error(error)
            case _, Unconfirmed():  # The brokers answer, so the other stores of this cluster need no pause.
                return KafkaUnavailable(str(error))
            case _:
                return KafkaTimeout(f"no answer from {servers} within {self._request_seconds:g} s: {error}")

    def _translate_answer(self, error: RequestFailed, operation: str, topic: str) -> OperatorError:
        if error.is_missing:
            return _TopicUnknown(error.detail)
        if error.code == KafkaError.TOPIC_ALREADY_EXISTS:
            return _TopicExists(error.detail)
        message = f"{self._bootstrap_servers} says {error}"
        if error.is_denied and operation in REQUIRED_ACLS:
            advice = self.build_acl_error([REQUIRED_ACLS[operation]], topic)
            return KafkaRefused(f"{message} {advice}", reason=Reason.KAFKA_ACCESS_DENIED)
        if error.code in REFUSAL_CODES:
            return KafkaSettingsRefused(message)
        if error.code == KafkaError._INVALID_ARG or (error.code > 0 and error.code not in TRANSIENT_ERRORS):
            return KafkaRefused(message)
        return KafkaUnavailable(message)


def _build_topic(description: Metadata, config: Config) -> ObservedTopic:
    return ObservedTopic(
        id=description.topic_id,
        partitions=len(description.partitions),
        replication_factor=len(description.partitions[0].replicas) if 0 in description.partitions else 0,
        config={key: value or "" for key, value in config.items()},
        acls=list_acls(description) or None,
    )


def _build_secret_error(error: Exception) -> KafkaRefused:
    return KafkaRefused(f"the Kafka client can't use what the Secrets hold: {error}", reason=Reason.SECRET_INVALID)


class _CredentialsFailed(OSError):
    """Carries the operator's error through the admin client, which expects an `OSError`."""

    def __init__(self, failure: OperatorError) -> None:
        super().__init__(str(failure))
        self.failure = failure


class _TopicUnknown(KafkaRefused):
    """The topic does not exist."""


class _TopicExists(KafkaRefused):
    """The topic already exists."""
