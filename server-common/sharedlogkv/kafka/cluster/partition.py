"""Decides which answers about a partition to believe, and knows the broker that leads it (ADR 57).

An address may lead to any broker of any cluster, and a broker may be behind. So once the topic's id is known, the
brokers are asked in turn, and a connection must show this id before it is used.

| answer | it is believed |
|---|---|
| the known topic id, with the highest leader epoch so far | at once, under any cluster id, also after a loss |
| a lower leader epoch, as from an old disk | if it lasts (`confirmation`), and then each live in-sync broker agrees |
| no such topic, or another topic id | if it lasts. Another cluster must be confirmed first, so the times add up. |
| a changed first offset, or a lower high watermark | if it lasts |

No timeout tells a dead leader from a slow one, but the cluster does. So while the leader is slow, another broker is
asked who leads. The wait ends as soon as it names another leader.
"""

import asyncio
import functools
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Final, NamedTuple, TypeVar

from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.confirmation import ConfirmationTimer, Unconfirmed
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.link import Link
from sharedlogkv.kafka.cluster.metadata import NO_EPOCH, NO_TOPIC_ID, Metadata, PartitionMetadata
from sharedlogkv.kafka.cluster.produce import PARTITION
from sharedlogkv.kafka.cluster.retry_pause import RetryPause
from sharedlogkv.network.steps import StepFailed

T = TypeVar("T")

SLOW_CONNECT_SECONDS: Final = 0.05
SLOW_ANSWER_SECONDS: Final = 1.0
"""Time after which another broker is asked who leads, while a connection is opened and while an answer is due. Kafka
needs longer than a second to notice a lost broker."""

_UNKNOWN: Final = PartitionMetadata(leader_id=-1)

_OWN_ERRORS: Final = (KafkaError.FENCED_LEADER_EPOCH, KafkaError.OFFSET_NOT_AVAILABLE)
"""We are behind, or too early. These errors say nothing against the broker."""

_LASTING_ERRORS: Final = frozenset(
    {
        KafkaError.UNKNOWN_TOPIC_OR_PART,
        KafkaError.TOPIC_EXCEPTION,
        KafkaError.TOPIC_AUTHORIZATION_FAILED,
        KafkaError.CLUSTER_AUTHORIZATION_FAILED,
    }
)


class TopicError(Exception):
    """The broker does not know the topic, or refuses it. `code` is Kafka's error code.

    A replaced topic is missing too. `other_id` is then the id of the topic that has its name.
    """

    def __init__(self, topic: str, code: int, *, other_id: str | None = None) -> None:
        self.other_id = other_id
        self.code = code
        self.is_missing = code == KafkaError.UNKNOWN_TOPIC_OR_PART
        state = "does not exist" if self.is_missing else f"can't be used: {KafkaError(code).name()} ({code})"
        super().__init__(f"the topic {topic} {'was deleted and created again' if other_id else state}")


class Leader(NamedTuple):
    """The broker that leads a partition, and its leader epoch (KIP-320)."""

    address: Address
    epoch: int


class Partition:
    """One partition. All users of a log share it, so that each learns of a new leader from the others.

    Attributes:
        brokers: the cluster.
        topic: name of the topic.
        number: number of the partition.
        leader: the leader, as far as we know; None if it must be looked up.
        metadata: the last believed answer that has shown the topic.
        topic_id: the id that the topic must have. None accepts any id, and believes a missing topic at once.
        loss: not None while the topic with this id is believed to be gone.
    """

    def __init__(self, brokers: Brokers, topic: str, topic_id: str | None = None, *, number: int = PARTITION) -> None:
        self.brokers = brokers
        self.topic = topic
        self.topic_id = topic_id
        self.number = number
        self.leader: Leader | None = None
        self.metadata = Metadata({}, {})
        self.loss: TopicError | None = None
        self._epoch = NO_EPOCH
        self._beginning = self._end = self._turn = 0
        self._checked: weakref.WeakSet[BrokerConnection] = weakref.WeakSet()
        self._lost_topic = ConfirmationTimer()
        self._lower_epoch = ConfirmationTimer(ratio=2)  # Brokers that have just started may all be behind.
        # Only the leader can tell the offsets, and a replica's start waits for them.
        self._other_beginning = ConfirmationTimer(ratio=0.25)
        self._earlier_end = ConfirmationTimer(ratio=0.25)

    async def ask(self, request: Callable[[BrokerConnection], Awaitable[T]], *, silent: Address | None = None) -> T:
        """Send a request to the brokers in turn. See `Brokers.ask`."""
        self._turn += self.topic_id is not None
        return await self.brokers.ask(request, turn=self._turn, silent=silent)

    async def describe(self, *, with_operations: bool = False, silent: Address | None = None) -> Metadata:
        """Return the topic that has the name now, and note the leader. The caller limits the time.

        Raises:
            ConnectionError: no broker has given an answer that is believed.
            TopicError: there is no such topic, or the broker refuses it.
        """
        metadata = await self.ask(functools.partial(self.describe_on, with_operations=with_operations), silent=silent)
        if self.topic_id is not None and self.loss is None:
            self.brokers.preconnect()
        self._raise_error(metadata.error_code)
        return metadata

    async def describe_on(self, connection: BrokerConnection, *, with_operations: bool = False) -> Metadata:
        """Return this broker's answer, which may have an error code. Raise `Unconfirmed` unless it is believed."""
        metadata = await connection.describe(self.topic, with_operations=with_operations)
        if self._shows_topic(metadata):
            if self.topic_id is None:
                self.brokers.check_cluster(connection, metadata)
            if self._has_lower_epoch(metadata):
                await self._confirm_lower_epoch(connection, metadata)
            self._note_topic(connection, metadata)
        else:
            self._note_absence(connection, metadata)
        self.brokers.believe(metadata)
        return metadata

    async def check(self, connection: BrokerConnection) -> None:
        """Return once the connection has shown the topic's id. That takes one round trip for each connection.

        Raises:
            ConnectionError: it does not show the id. Only `describe` tells whether the topic is gone.
            TopicError: the broker refuses the topic.
        """
        if not self._is_checked(connection):
            metadata = await self.describe_on(connection)
            if self.loss is not None:
                raise ConnectionError(str(self.loss))
            self._raise_error(metadata.error_code)

    async def check_addresses(self, addresses: Iterable[Address], *, timeout_seconds: float) -> None:
        """Run `check` on a new connection to each address. Ignore addresses that are unreachable or too slow.

        Raises:
            Unconfirmed: an address does not show the topic's id.
        """

        async def check(address: Address) -> None:
            self.brokers.backoff.resume(address)
            link = self.brokers.create_link(address)
            try:
                async with asyncio.timeout(timeout_seconds):
                    await self.check(await link.connection())
            except (StepFailed, TimeoutError):
                pass
            except (ConnectionError, TopicError) as error:
                raise Unconfirmed(f"{address} does not show the topic's id: {error}") from error
            finally:
                link.close()

        for result in await asyncio.gather(*map(check, addresses), return_exceptions=True):
            if result is not None:
                raise result

    async def connect(self, link: Link) -> BrokerConnection:
        """Return a checked connection of a link to the leader. Raises as `check`, also once another broker leads."""
        async with self.while_led_by(link.address, after_seconds=SLOW_CONNECT_SECONDS):
            connection = await link.connection()
            seconds = link.latency.seconds
            await self.check(connection)
            link.latency.note_answer(seconds)  # A quick check must not shorten the time for slow batches.
        return connection

    def take_open(self, link: Link) -> BrokerConnection | None:
        """Return the result of `connect` if it needs no wait; otherwise None."""
        connection = link.take_open()
        return connection if connection is not None and self._is_checked(connection) else None

    def check_exists(self) -> None:
        """Raise `TopicError` if the topic is believed to be gone."""
        if self.loss is not None:
            raise self.loss.with_traceback(None)

    def check_beginning(self, offset: int) -> None:
        """Raise `Unconfirmed` for a first offset that has changed, until such answers have lasted."""
        if offset != self._beginning:
            self._other_beginning.check(f"the leader of {self.topic} says that the log begins at offset {offset}")
        self._beginning = offset
        self._other_beginning.reset()

    def check_end(self, offset: int) -> None:
        """Raise `Unconfirmed` for a high watermark that has fallen, until such answers have lasted."""
        if offset < self._end:
            self._earlier_end.check(f"the leader of {self.topic} says that the log ends at offset {offset}")
        self._end = offset
        self._earlier_end.reset()

    def note_error(self, connection: BrokerConnection, code: int) -> None:
        """Note that the supposed leader has answered with an error. Its address may have led to another broker."""
        self.forget_leader(connection.address)
        if code not in _OWN_ERRORS:
            connection.distrust()

    async def find_leader(self) -> Leader:
        """Return the known leader, or else ask for it once. Raises as `describe`, also if no broker leads."""
        return self.leader or await self._search()

    def forget_leader(self, failed: Address) -> None:
        """Make the next `find_leader` ask, unless it knows another leader than the broker that has `failed`."""
        if self.leader is not None and self.leader.address == failed:
            self.leader = None

    async def wait_for_other_leader(self, former: Address) -> None:
        """Ask for the leader until it is another broker than `former`."""
        pause = RetryPause()
        while True:
            with suppress(ConnectionError, TopicError):
                if (await self._search(silent=former)).address != former:
                    return
            await pause.wait()

    def while_led_by(self, leader: Address, *, after_seconds: float) -> AbstractAsyncContextManager[None]:
        """End the block with `ConnectionError` once another broker leads. Asking begins after `after_seconds`."""
        return unless_replaced(leader, self.wait_for_other_leader, after_seconds=after_seconds)

    def _is_checked(self, connection: BrokerConnection) -> bool:
        return self.topic_id is None or (connection in self._checked and not connection.is_distrusted)

    def _shows_topic(self, metadata: Metadata) -> bool:
        if metadata.error_code != 0:
            return False
        if self.topic_id is not None and metadata.topic_id == NO_TOPIC_ID:  # an old broker during an upgrade
            return metadata.cluster_id == self.metadata.cluster_id
        return self.topic_id in (None, metadata.topic_id)

    def _has_lower_epoch(self, metadata: Metadata) -> bool:
        is_lower = metadata.partitions.get(self.number, _UNKNOWN).leader_epoch < self._epoch
        return is_lower and metadata.topic_id == self.metadata.topic_id

    async def _confirm_lower_epoch(self, connection: BrokerConnection, metadata: Metadata) -> None:
        """Raise `ConnectionError` until the answer has lasted, and all in-sync brokers that it names agree.

        A cut-off former leader repeats its old epoch indefinitely. Its successor is in its in-sync list, and denies it.
        """
        found = metadata.partitions.get(self.number, _UNKNOWN)
        message = f"{connection} says that the leader epoch has fallen to {found.leader_epoch}"
        self._lost_topic.reset()
        connection.distrust()
        self._lower_epoch.check(message)
        for address in (metadata.brokers[each] for each in found.in_sync if each in metadata.brokers):
            witness = await self.brokers.shared_link(address).connection()
            if not self._has_lower_epoch(await witness.describe(self.topic)):
                raise Unconfirmed(f"{message}, which {address} denies")
        self._lower_epoch.check(message)  # Another answer may have contradicted it meanwhile.

    def _note_topic(self, connection: BrokerConnection, metadata: Metadata) -> None:
        """Believe an answer that shows the topic."""
        self.loss = None
        self._lost_topic.reset()
        self._lower_epoch.reset()
        found = metadata.partitions.get(self.number, _UNKNOWN)
        address = metadata.brokers.get(found.leader_id)
        if address and found.leader_epoch != self._epoch:
            self.brokers.backoff.resume(address)
        if metadata.topic_id != self.metadata.topic_id:
            self._checked.clear()
        self.metadata, self._epoch = metadata, found.leader_epoch
        self.leader = Leader(address, found.leader_epoch) if address else None
        self._checked.add(connection)
        connection.identity_check = self.describe_on

    def _note_absence(self, connection: BrokerConnection, metadata: Metadata) -> None:
        """Note an answer with an error or another topic, or raise `Unconfirmed`."""
        code, unknown = metadata.error_code, KafkaError.UNKNOWN_TOPIC_OR_PART
        self._checked.clear()  # Requests have only the topic's name, so open connections would reach a new topic.
        self.brokers.check_cluster(connection, metadata)
        if code == KafkaError.TOPIC_AUTHORIZATION_FAILED:
            connection.distrust()
            self.brokers.renew_logins()
        elif code in (0, unknown) and self.topic_id is not None:
            connection.distrust()
            loss = TopicError(self.topic, unknown, other_id=None if code else metadata.topic_id)
            self._lost_topic.check(f"{connection} says that {loss}")
            self.loss = loss
        self.leader = None

    def _raise_error(self, code: int) -> None:
        if code in _LASTING_ERRORS:
            raise TopicError(self.topic, code)
        if code != 0:
            raise ConnectionError(f"the broker answers {KafkaError(code).name()} for {self.topic}")

    async def _search(self, *, silent: Address | None = None) -> Leader:
        await self.describe(silent=silent)
        self.check_exists()
        if self.leader is None:
            raise ConnectionError(f"the partition of {self.topic} has no leader at the moment")
        return self.leader


@asynccontextmanager
async def unless_replaced(
    broker: Address, wait_for_other: Callable[[Address], Awaitable[None]], *, after_seconds: float
) -> AsyncIterator[None]:
    """Start `wait_for_other` if the block takes `after_seconds`. Once it returns, raise `ConnectionError`."""
    watch: asyncio.Handle | asyncio.Task[None]

    async def expire_when_replaced() -> None:
        await wait_for_other(broker)
        timeout.reschedule(0)

    def start_watch() -> None:
        nonlocal watch
        watch = asyncio.create_task(expire_when_replaced(), name="broker-watch")

    timeout = asyncio.timeout(None)
    watch = asyncio.get_running_loop().call_later(after_seconds, start_watch)
    try:
        async with timeout:
            yield
    except TimeoutError:
        if not timeout.expired():
            raise
        raise ConnectionError(f"no answer from {broker}, and another broker has replaced it") from None
    finally:
        watch.cancel()
