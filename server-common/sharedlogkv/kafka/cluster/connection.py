"""The requests on one connection to one broker."""

import asyncio
import functools
import math
import struct
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any, Final, TypeAlias, TypeVar

from aiokafka.errors import IncompatibleBrokerVersion
from aiokafka.protocol.admin import ApiVersionRequest
from aiokafka.protocol.coordination import FindCoordinatorRequest
from aiokafka.protocol.transaction import InitProducerIdRequest

from sharedlogkv.kafka.cluster import produce
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.channel import Channel
from sharedlogkv.kafka.cluster.metadata import METADATA_KEY, METADATA_VERSIONS, Metadata, build_metadata, parse_metadata

T = TypeVar("T")

OfferedVersions: TypeAlias = Mapping[int, tuple[int, int]]
"""The oldest and the newest version of each request that a broker offers, by API key."""

COORDINATOR_OF_TRANSACTIONS: Final = 1
TRANSACTION_TIMEOUT_MS: Final = 10_000
"""Kafka requires a valid value, although we never begin a transaction."""

BROKER_TIMEOUT_RATIO: Final = 0.75
"""The share of our timeout for which a broker may wait for its in-sync replicas. So it answers before we hang up."""

_PRODUCE_VERSIONS: Final = range(produce.NEWEST_VERSION, produce.OLDEST_VERSION - 1, -1)


class RequestUnsupported(ConnectionError):
    """The broker offers no version of a request that we can send."""


class BrokerConnection:
    """One connection to one broker. `handshake.connect` opens it. Several requests may be in flight.

    All requests raise `ConnectionError` if the connection is lost, or silent for too long. It is closed then.

    Attributes:
        address: address of the broker.
        channel: carries the requests.
        versions: the versions of the requests that the broker offers.
        usable_until: the time of the last request that the SASL session allows, by the event loop's clock.
        kept_until: `distrust` does not close the connection before this time.
        is_distrusted: True after `distrust`.
        identity_check: the last check of the broker's identity. A renewal repeats it on the next connection.
    """

    def __init__(self, address: Address, channel: Channel) -> None:
        self._loop = asyncio.get_running_loop()
        self.address = address
        self.channel = channel
        self.versions: OfferedVersions = {}
        self.usable_until = math.inf
        self.kept_until = -math.inf
        self.is_distrusted = False
        self.identity_check: Callable[[BrokerConnection], Awaitable[object]] | None = None

    @property
    def alive(self) -> bool:
        """True while the connection takes requests, as far as we know."""
        return self.channel.is_open and self._loop.time() < self.usable_until

    def retire(self) -> None:
        """Take no further request, and close the connection after the last answer."""
        self.usable_until = -math.inf
        self.channel.close_when_idle()

    def distrust(self) -> None:
        """Have the connection replaced, because its broker denies a topic, a role or a right that we expect.

        The next connection may reach another broker at this address, or have new credentials.
        """
        self.is_distrusted = True
        self.usable_until = min(self.usable_until, self.kept_until)
        if not self.alive:
            self.retire()

    def abort(self) -> "asyncio.Future[None]":
        """Close the connection at once. The future ends when the socket is released."""
        self.channel.abort()
        return self.channel.closed

    async def ask(self, request: Any, *, wait_seconds: float = 0.0) -> Any:
        """Send a request of aiokafka in the best common version; return aiokafka's response. See `Channel.send`."""
        try:
            message = request.prepare(self.versions)
        except (IncompatibleBrokerVersion, NotImplementedError) as error:
            raise self._refuse(type(request).__name__.removesuffix("Request")) from error
        assert not message.FLEXIBLE_VERSION, "its headers would need tagged fields"
        sent = self.channel.send(message.API_KEY, message.API_VERSION, message.encode(), wait_seconds=wait_seconds)
        response = self.parse(message.RESPONSE_TYPE.decode, await sent)
        self.note_pause(getattr(response, "throttle_time_ms", 0) / 1000)
        return response

    async def read_versions(self, *, wait_seconds: float = 0.0) -> None:
        """Fill `versions`. This request needs no right, so it also serves to test a connection."""
        response = await self.ask(ApiVersionRequest(), wait_seconds=wait_seconds)
        self.versions = {key: (oldest, newest) for key, oldest, newest in response.api_versions or ()}

    async def describe(self, topic: str | None, *, with_operations: bool = False) -> Metadata:
        """Return the brokers and a topic. This never creates a missing topic."""
        [metadata] = await self.describe_all([] if topic is None else [topic], with_operations=with_operations)
        return metadata

    async def describe_all(self, topics: Sequence[str], *, with_operations: bool) -> list[Metadata]:
        """Return `describe` of each topic, with one request."""
        version = self.choose_version("Metadata", METADATA_KEY, METADATA_VERSIONS)
        body = build_metadata(version, *topics, with_operations=with_operations)
        answer = await self.channel.send(METADATA_KEY, version, body)
        metadata, pause_ms = self.parse(functools.partial(parse_metadata, version, topics), answer)
        self.note_pause(pause_ms / 1000)
        return metadata

    async def find_coordinator(self, transactional_id: str) -> tuple[int, Address]:
        """Return Kafka's error code, and the coordinator of the transactional id if the code is 0."""
        response = await self.ask(FindCoordinatorRequest(transactional_id, COORDINATOR_OF_TRANSACTIONS))
        return response.error_code, Address(response.host, response.port)

    async def init_producer_id(self, transactional_id: str | None) -> tuple[int, int, int]:
        """Return Kafka's error code, and a producer id and its epoch if the code is 0.

        The broker raises the epoch of the transactional id. Only its coordinator does that. None requests a new
        producer id without a transactional id.
        """
        response = await self.ask(InitProducerIdRequest(transactional_id, TRANSACTION_TIMEOUT_MS))
        return response.error_code, response.producer_id, response.producer_epoch

    async def produce(self, topic: str, batch: bytes) -> produce.Produced:
        """Send one record batch to the log's partition, which this broker should lead."""
        version = self.choose_version("Produce", produce.PRODUCE_KEY, _PRODUCE_VERSIONS)
        body = produce.build_produce(topic, batch, int(self.channel.timeout_seconds * BROKER_TIMEOUT_RATIO * 1000))
        produced = self.parse(produce.parse_produced, await self.channel.send(produce.PRODUCE_KEY, version, body))
        self.note_pause(produced.pause_seconds)
        return produced

    def choose_version(self, name: str, key: int, known: Iterable[int]) -> int:
        """Return the first of the `known` versions that the broker offers, or raise `RequestUnsupported`."""
        oldest, newest = self.versions.get(key, (0, -1))
        for version in known:
            if oldest <= version <= newest:
                return version
        raise self._refuse(name)

    def parse(self, parse: Callable[[bytes], T], answer: bytes) -> T:
        """Return `parse(answer)`. A malformed answer closes the connection, and raises `ConnectionError`."""
        try:
            return parse(answer)
        except (TypeError, ValueError, struct.error):
            self.abort()
            raise ConnectionError(f"lost {self}: its answer is malformed") from None  # the error may quote a record

    def note_pause(self, seconds: float) -> None:
        """Note the throttle time of an answer. The broker reads no request for this time."""
        if seconds > 0:
            self.channel.paused_until = self._loop.time() + seconds

    def _refuse(self, name: str) -> RequestUnsupported:
        return RequestUnsupported(f"the broker {self} offers no version of the request {name} that a store can send")

    def __str__(self) -> str:
        return str(self.address)
