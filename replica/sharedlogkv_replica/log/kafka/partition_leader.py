"""The connection of one reader or writer to the broker that leads the partition.

Each call makes one attempt, so the caller decides on retries and deadlines. A wait for the leader ends as soon as
another broker leads (`sharedlogkv.kafka.cluster.partition`).
"""

from collections.abc import Callable
from typing import Final

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.link import Link
from sharedlogkv.kafka.cluster.partition import SLOW_ANSWER_SECONDS, Partition
from sharedlogkv.kafka.cluster.produce import Produced
from sharedlogkv_replica.log.kafka.leader_watch import LeaderWatch

SHORT_PAUSE_SECONDS: Final = 0.1
"""A connection is given up if a quota pauses it for longer, and a new one opens sooner. A new one is not paused."""


class PartitionLeader:
    """The connection to the leader of a topic's only partition.

    Args:
        partition: the partition.
        check_broker: gets each new connection, and raises `LogRefused` if its broker is unsuitable.
        on_answer: gets the answer to each batch.

    Attributes:
        watch: ends the wait for an answer once another broker leads.
    """

    def __init__(
        self,
        partition: Partition,
        *,
        check_broker: Callable[[BrokerConnection], None] = lambda _: None,
        on_answer: Callable[[Produced], None] = lambda _: None,
    ) -> None:
        self.partition = partition
        self._check_broker = check_broker
        self._on_answer = on_answer
        self._link: Link | None = None
        self._checked: BrokerConnection | None = None
        self.watch = LeaderWatch(partition)

    @property
    def alive(self) -> bool:
        """True if there is a connection to the leader, and it is open as far as we know."""
        return self._link is not None and self._link.alive

    @property
    def problem(self) -> str:
        """The message for a caller whose time is up."""
        return self._link.problem if self._link and self.partition.leader else self.partition.brokers.problem

    async def connection(self) -> BrokerConnection:
        """Return the connection to the leader. If there is none, make one attempt to connect.

        Raises:
            ConnectionError: no broker answered, or the partition has no leader at the moment.
            TopicError: the broker does not know the topic, or we lack the rights.
            LogRefused: the broker is unsuitable.
        """
        link = self.link_to((self.partition.leader or await self.partition.find_leader()).address)
        connection = self.partition.take_open(link) or await self.partition.connect(link)
        if connection is not self._checked:
            self._check_broker(connection)
            self._checked = connection
        return connection

    async def preconnect(self) -> None:
        """Open the connection, or test the open one. Raises the errors of `connection`."""
        was_open = self.alive
        try:
            connection = await self.connection()
            if was_open:
                await connection.read_versions()
        except ConnectionError:
            self.forget()  # `drop` could end a batch that is in flight on a newer connection.
            raise

    async def produce(self, connection: BrokerConnection, batch: bytes) -> Produced:
        """Send a batch on the result of `connection`. Raise `ConnectionError` as soon as another broker leads."""
        self.watch.begin(connection, after_seconds=SLOW_ANSWER_SECONDS)
        try:
            produced = await connection.produce(self.partition.topic, batch)
        finally:
            self.watch.end()
        if produced.pause_seconds > SHORT_PAUSE_SECONDS and produced.pause_seconds > self._measure_opening():
            connection.retire()
        self._on_answer(produced)
        return produced

    def forget(self) -> None:
        """Make the next `connection()` find the leader again."""
        if self._link is not None:
            self.partition.forget_leader(self._link.address)

    def distrust(self) -> None:
        """Note that the broker denies its role or our rights. See `BrokerConnection.distrust`."""
        self.forget()
        if self._checked is not None:
            self._checked.distrust()

    def drop(self) -> None:
        """Close the connection at once, and `forget` the leader."""
        self.forget()
        if self._link is not None:
            self._link.drop()

    def close(self) -> None:
        """Close the connection for good."""
        self.watch.close()
        if self._link is not None:
            self._link.close()

    def link_to(self, address: Address) -> Link:
        """Return the link to the leader at this address. The link to a former leader is closed."""
        if self._link is not None:
            if self._link.address == address:
                return self._link
            self._link.close()
        self._link = self.partition.brokers.create_link(address)
        return self._link

    def _measure_opening(self) -> float:
        attempt = self._link.opened_by if self._link else None
        return sum(attempt.seconds.values()) if attempt else 0.0
