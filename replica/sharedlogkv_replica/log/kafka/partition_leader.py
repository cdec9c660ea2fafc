"""Keeps one connection to the broker that leads the partition, and finds the coordinator of a transactional id.

Each call makes one attempt, so the caller decides on retries and deadlines. No task outlives an attempt, so none can
get stuck. The bootstrap addresses always stay among the brokers to ask. So all brokers may disappear for any time, and
may return at any address that the bootstrap addresses lead to.

A lost node or a frozen broker refuses nothing. So while the leader does not accept a connection, or does not answer a
batch, another broker is asked who leads. The wait ends as soon as it names another leader. All look-ups of one outage
share a connection, so that each of them costs the broker one small request, and no handshake or login.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final

from sharedlogkv_replica.aio.alarm import Alarm
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.kafka.errors import ABSENT, ErrorKind, kind_of_error, name_of_error
from sharedlogkv_replica.log.kafka.protocol import (
    CONNECT_TIMEOUT_SECONDS,
    NO_PRODUCER,
    Address,
    BrokerConnection,
    PartitionMetadata,
)
from sharedlogkv_replica.log.kafka.retry_pause import RetryPause

CLOSE_SECONDS: Final = 1.0

SLOW_CONNECT_SECONDS: Final = 0.05
SLOW_ANSWER_SECONDS: Final = 1.0
"""Time after which another broker is asked who leads, while a connection is opened and while a batch is in flight.
Kafka needs longer than a second to notice a lost broker."""


class PartitionLeader:
    """The connection to the leader of a topic's only partition.

    Args:
        bootstrap: configured addresses of one or more brokers.
        topic: name of the topic.
        connect: opens a connection to an address. Tests inject faults here.
        known_brokers: returns brokers that other clients of this replica know. They help before the first answer,
            if the bootstrap addresses lead to a frozen broker.

    Attributes:
        topic: name of the topic.
        retry_pause: the pause between two attempts, and between two look-ups.
    """

    def __init__(
        self,
        bootstrap: Sequence[Address],
        topic: str,
        *,
        connect: Callable[[Address], Awaitable[BrokerConnection]],
        known_brokers: Callable[[], Sequence[Address]] = tuple,
    ) -> None:
        self.topic = topic
        self.retry_pause = RetryPause()
        self._bootstrap = tuple(bootstrap)
        self._connect = connect
        self._known_brokers = known_brokers
        self._addresses = list(bootstrap)  # addresses to ask for the leader, the most promising first
        self._connection: BrokerConnection | None = None
        self._leader: Address | None = None  # of `_connection`
        self._lookup: tuple[Address, BrokerConnection] | None = None  # kept from one look-up for the next
        self._slow_answer = Alarm(self._watch_leader)
        self._watch: asyncio.Task[None] | None = None  # runs while an answer is slow
        self._closing: set[asyncio.Future[None]] = set()

    @property
    def alive(self) -> bool:
        """True if there is a connection to the leader, and it is open as far as we know."""
        return self._connection is not None and self._connection.alive

    async def connection(self) -> BrokerConnection:
        """Return the connection to the leader. If there is none, make one attempt to connect.

        Raises:
            ConnectionError: no broker answered, or the partition has no leader at the moment.
            LookupError: the broker does not know the topic.
            LogRefused: we lack the rights.
        """
        if self._connection is not None and self._connection.alive:
            return self._connection
        self.drop()
        connection = None
        self._leader = await self._ask_for_leader()
        while connection is None:
            connection = await self._connect_unless_replaced(self._leader)
        self._end_lookups()
        self._connection = connection
        return connection

    async def _connect_unless_replaced(self, leader: Address) -> BrokerConnection | None:
        """Connect to `leader`. Return None as soon as another broker leads."""

        async def expire_when_replaced() -> None:
            await asyncio.sleep(SLOW_CONNECT_SECONDS)
            self._leader = await self._wait_for_other_leader()
            timer.reschedule(0)

        with suppress(TimeoutError):
            async with asyncio.timeout(None) as timer:
                watch = asyncio.create_task(expire_when_replaced())
                try:
                    connection = await self._connect(leader)
                finally:
                    watch.cancel()
                self._leader = leader
                return connection
        return None

    def begin_wait(self, now: float) -> None:
        """Note that a batch is sent at `now`, by the event loop's clock. Call `end_wait` when its attempt has ended.

        If another broker becomes the leader in between, the connection is closed, and so the attempt fails.
        """
        self._slow_answer.set(now + SLOW_ANSWER_SECONDS)

    def end_wait(self) -> None:
        """See `begin_wait`."""
        self._slow_answer.clear()
        if self._watch is not None:
            self._watch.cancel()
            self._watch = None
            self._end_lookups()

    def _watch_leader(self) -> None:
        async def drop_when_replaced() -> None:
            await self._wait_for_other_leader()
            self.drop()

        self._watch = asyncio.create_task(drop_when_replaced(), name="leader-watch")

    async def _wait_for_other_leader(self) -> Address:
        """Ask for the leader until it is another broker than the known one. Return its address."""
        while True:
            with suppress(ConnectionError, LookupError, LogRefused):
                current = await self._ask_for_leader()
                if current != self._leader:
                    return current
            await self.retry_pause.wait()

    async def _ask_for_leader(self) -> Address:
        asked = self._addresses[0]
        found = await self._look_up(asked)
        # A bootstrap address does not stay first, because it may be another name of the leader.
        first = [asked] if asked in found.brokers else []
        self._addresses = list(dict.fromkeys([*first, *found.brokers, *self._bootstrap]))
        is_refused = found.error_code != 0 and kind_of_error(found.error_code) is ErrorKind.REFUSED
        if is_refused or found.error_code in ABSENT:
            self._end_lookups()  # a new connection may have new credentials, or reach another broker
        if found.error_code in ABSENT:
            raise LookupError(f"the topic {self.topic} does not exist")
        if is_refused:
            raise LogRefused(f"the topic {self.topic} can't be used: {name_of_error(found.error_code)}")
        if found.leader is None:
            raise ConnectionError(f"the partition of {self.topic} has no leader at the moment")
        self._demote(found.leader)  # if this broker fails, another one is asked for the new leader
        return found.leader

    async def _look_up(self, address: Address) -> PartitionMetadata:
        """Ask the broker at `address` for the leader, and keep the connection for the next look-up."""
        self._demote(address)  # if this attempt fails, the next one asks another broker
        if self._lookup is not None and self._lookup[0] == address and self._lookup[1].alive:
            (_, broker), self._lookup = self._lookup, None
            timeout_seconds = CONNECT_TIMEOUT_SECONDS  # a frozen broker takes no longer than on a new connection
        else:
            self._end_lookups()
            broker, timeout_seconds = await self._connect(address), None
        try:
            async with asyncio.timeout(timeout_seconds):
                found = await broker.find_leader(self.topic)
        except BaseException as error:
            self._hang_up(broker)
            if isinstance(error, TimeoutError):
                raise ConnectionError(f"no answer from {address.host}:{address.port} in time") from error
            raise
        self._lookup = address, broker
        return found

    def _end_lookups(self) -> None:
        if self._lookup is not None:
            self._hang_up(self._lookup[1])
            self._lookup = None

    async def raise_epoch(self, transactional_id: str) -> tuple[int, ProducerIdentity]:
        """Make one attempt to raise the epoch of the transactional id.

        Return Kafka's error code, and the new producer identity if the code is 0.

        Raises:
            ConnectionError: no broker answered.
        """
        async with self._short_connection(self._addresses[0]) as broker:
            code, coordinator = await broker.find_coordinator(transactional_id)
        if code != 0:
            return code, NO_PRODUCER
        async with self._short_connection(coordinator) as broker:
            return await broker.init_producer_id(transactional_id)

    @asynccontextmanager
    async def _short_connection(self, address: Address) -> AsyncIterator[BrokerConnection]:
        """Connect for the requests of one block."""
        self._demote(address)  # if this attempt fails, the next one asks another broker
        connection = await self._connect(address)
        try:
            yield connection
        finally:
            self._hang_up(connection)

    def _demote(self, address: Address) -> None:
        addresses = dict.fromkeys([*self._addresses, *self._known_brokers()])
        self._addresses = [*(known for known in addresses if known != address), address]

    def drop(self) -> None:
        """Close the connection to the leader. The next `connection()` finds the leader again."""
        if self._connection is not None:
            self._hang_up(self._connection)
            self._connection = None

    def _hang_up(self, connection: BrokerConnection) -> None:
        closed = connection.abort()
        self._closing.add(closed)
        closed.add_done_callback(self._closing.discard)

    async def close(self) -> None:
        """Close all connections, and wait until the sockets are released."""
        self.end_wait()
        self._slow_answer.stop()
        self._end_lookups()
        self.drop()
        if self._closing:
            await asyncio.wait(set(self._closing), timeout=CLOSE_SECONDS)
