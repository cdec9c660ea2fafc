"""The part of Kafka's protocol that the writer needs: encoding a batch, and a connection to one broker.

We use aiokafka's connection (framing, API versions, TLS, SASL) and its record builder, through `aiokafka_parts.py`.
Only the request Produce has an encoding of our own (`produce.py`). We do not use two other parts:

- Its producer manages sequences and transactions itself, but the writer must do that.
- Its client runs a background task and keeps its own list of brokers. Its metadata requests let brokers create missing
  topics. It never returns to the bootstrap addresses.

The parts that we use are not documented as public. So pyproject.toml pins the version, and the integration tests check
everything that is used here.

Every fault of a connection is raised as `ConnectionError`, whatever aiokafka's own error is.
"""

import asyncio
import functools
import math
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.kafka.produce import PARTITION, ProduceProtocol, add_records
from sharedlogkv_replica.log.kafka.versions import PRODUCE, OfferedVersions, describe_missing

if TYPE_CHECKING:
    from sharedlogkv_replica.log.kafka.aiokafka_parts import Connection

NO_PRODUCER: Final = ProducerIdentity(-1, -1)
"""Kafka's answer instead of a producer identity."""

CONNECT_TIMEOUT_SECONDS: Final = 1.5
"""Time for opening a connection. It is short because a suspended broker accepts connections, and never answers."""

DEFAULT_CLIENT_ID: Final = "sharedlogkv"
"""Quotas and the brokers' logs name a client by its id."""

SHORT_PAUSE_SECONDS: Final = 0.1
"""A connection is given up if the broker pauses it for longer, because of a quota. A new connection is not paused."""

COORDINATOR_OF_TRANSACTIONS: Final = 1
TRANSACTION_TIMEOUT_MS: Final = 10_000
"""Kafka requires a valid value, although we never begin a transaction."""

UNLIMITED_BATCH_BYTES: Final = 1 << 30
"""Limit for aiokafka's record builder, which silently drops records above it. The broker checks the size."""


class Address(NamedTuple):
    """Host and port of a broker."""

    host: str
    port: int


@dataclass(frozen=True, slots=True)
class PartitionMetadata:
    """A broker's answer about the partition.

    Attributes:
        error_code: Kafka's error code for the topic, or else for the partition; 0 if there is a leader.
        leader: address of the leader; None if there is no leader, or if its broker is not known.
        brokers: addresses of the cluster's live brokers.
    """

    error_code: int
    leader: Address | None
    brokers: Sequence[Address]


@functools.cache
def import_aiokafka() -> ModuleType:
    """Return the module `aiokafka_parts`. Only a writer needs it, so the replica's start does not wait for it."""
    from sharedlogkv_replica.log.kafka import aiokafka_parts  # noqa: PLC0415 # see above

    return aiokafka_parts


def build_batch(entries: Sequence[Entry], *, producer: ProducerIdentity, sequence: int, now_ms: int) -> bytes:
    """Return the entries as one record batch of format version 2, uncompressed and without the transactional flag."""
    builder = import_aiokafka().DefaultRecordBatchBuilder(
        magic=2,
        compression_type=0,
        is_transactional=False,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        base_sequence=sequence,
        batch_size=UNLIMITED_BATCH_BYTES,
    )
    add_records(builder.append, entries, now_ms)
    return bytes(builder.build())


class BrokerConnection:
    """One connection to one broker. After any fault it can't be used any more: call `abort`. Create it with `connect`.

    All requests raise `ConnectionError` if the connection is lost, or if no answer comes in time.
    """

    def __init__(self, connection: "Connection", on_pause: Callable[[float], None]) -> None:
        self._connection = connection
        self._on_pause = on_pause
        self.on_written: Callable[[int, int], object] = lambda *_: None  # see `ProduceProtocol`; set before any batch
        self._batches: ProduceProtocol | None = None  # from the first batch on

    @property
    def alive(self) -> bool:
        """True while the connection is open, as far as we know, not paused for long, and its login has time left."""
        return bool(self._connection.connected()) and time.monotonic() < self._connection.usable_until

    @property
    def versions(self) -> OfferedVersions:
        """The versions of the requests that the broker offers."""
        offered: OfferedVersions = self._connection._versions  # aiokafka has no public way
        return offered

    async def find_leader(self, topic: str) -> PartitionMetadata:
        """Ask the broker for the partition's leader. This never creates a missing topic."""
        response = await self._send(import_aiokafka().MetadataRequest([topic], allow_auto_topic_creation=False))
        brokers = {node_id: Address(host, port) for node_id, host, port, *_ in response.brokers}
        code, leader_id = _leader_in(response.topics, topic)
        return PartitionMetadata(code, brokers.get(leader_id), tuple(brokers.values()))

    async def find_coordinator(self, transactional_id: str) -> tuple[int, Address]:
        """Ask for the coordinator of the transactional id.

        Return Kafka's error code, and the address if the code is 0.
        """
        response = await self._send(
            import_aiokafka().FindCoordinatorRequest(transactional_id, COORDINATOR_OF_TRANSACTIONS)
        )
        return response.error_code, Address(response.host, response.port)

    async def init_producer_id(self, transactional_id: str | None) -> tuple[int, ProducerIdentity]:
        """Ask for a producer id. Return Kafka's error code, and the producer identity if the code is 0.

        The broker raises the epoch of the transactional id. Only its coordinator does that. None requests a new
        producer id without a transactional id.
        """
        response = await self._send(import_aiokafka().InitProducerIdRequest(transactional_id, TRANSACTION_TIMEOUT_MS))
        return response.error_code, ProducerIdentity(response.producer_id, response.producer_epoch)

    def produce(self, topic: str, batch: bytes, *, timeout_ms: int) -> Awaitable[tuple[int, int, int]]:
        """Send one batch. The result is Kafka's error code, the batch's first offset, and the broker's time in ms.

        The last two are valid if the code is 0. The time is -1 if the records keep the writer's timestamps.
        No other request may be in flight on this connection at the same time.

        Args:
            topic: name of the topic. This broker should lead its partition.
            batch: result of `build_batch`.
            timeout_ms: time for which the broker may wait for its in-sync replicas.
        """
        if self._batches is None:
            self._batches = self._begin_batches()
        return self._batches.send(topic, batch, timeout_ms)

    def _begin_batches(self) -> ProduceProtocol:
        connection = self._connection
        if not connection.connected():
            raise ConnectionError(f"lost {self}: the connection is closed")
        if missing := describe_missing([PRODUCE], self.versions):
            raise ConnectionError(f"{self} {missing}")
        return ProduceProtocol(
            connection._writer.transport,
            name=str(self),
            version=min(self.versions[PRODUCE.key][1], PRODUCE.newest),
            client_id=connection._client_id,
            timeout_seconds=connection._request_timeout,
            on_pause=self._note_pause,
            on_written=self.on_written,
        )

    def _note_pause(self, seconds: float) -> None:
        if seconds > SHORT_PAUSE_SECONDS:
            self._connection.usable_until = -math.inf
        self._on_pause(seconds)

    def abort(self) -> "asyncio.Future[None]":
        """Close the connection at once. Data that the kernel does not have yet is never sent.

        The future ends when all resources are released.
        """
        closed: asyncio.Future[None] = self._connection.close()
        return closed

    async def _send(self, request: object) -> Any:
        try:
            return await self._connection.send(request)
        except TimeoutError as error:
            raise ConnectionError(f"no answer from {self} in time") from error
        except (import_aiokafka().KafkaError, NotImplementedError, OSError) as error:
            raise ConnectionError(f"lost {self}: {str(error) or type(error).__name__}") from error

    def __str__(self) -> str:
        return f"{self._connection.host}:{self._connection.port}"


async def connect(
    address: Address,
    *,
    timeout_seconds: float,
    options: Mapping[str, object],
    client_id: str = DEFAULT_CLIENT_ID,
    on_pause: Callable[[float], None] = lambda _: None,
) -> BrokerConnection:
    """Return a new connection to the broker at `address`.

    Args:
        address: address of the broker.
        timeout_seconds: limit for each request on the connection.
        options: further keyword arguments of aiokafka's connection (`security_protocol`, `ssl_context`, ...).
        client_id: name of this client.
        on_pause: called after each answer to a batch, with the seconds that a quota demands to wait; usually 0.

    Raises:
        ConnectionError: no Kafka broker answers at the address.
    """
    connection = import_aiokafka().Connection(
        address.host, address.port, client_id=client_id, request_timeout_ms=int(timeout_seconds * 1000), **options
    )
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_SECONDS):
            await connection.connect()
    except TimeoutError as error:
        raise ConnectionError(f"no answer from {address.host}:{address.port} in time") from error
    except (import_aiokafka().KafkaError, NotImplementedError, OSError) as error:
        cause = str(error) or type(error).__name__
        raise ConnectionError(f"can't connect to {address.host}:{address.port}: {cause}") from error
    return BrokerConnection(connection, on_pause)


def _leader_in(topics: Sequence[Any], topic: str) -> tuple[int, int]:
    """Return the partition's error code and the leader's id, from a metadata response of version 1 to 5."""
    for code, name, _, partitions in topics:
        if name == topic and code != 0:
            return code, -1
        for partition_code, index, leader_id, *_ in partitions:
            if name == topic and index == PARTITION:
                return partition_code, leader_id
    raise ConnectionError(f"the broker left the partition of {topic} out of its answer")
