"""Knows the broker that leads a partition.

No timeout tells a dead leader from a slow one, but the cluster does. So while the leader is slow, another broker is
asked who leads. The wait ends as soon as it names another leader.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Final, NamedTuple

from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.metadata import Metadata
from sharedlogkv.kafka.cluster.produce import PARTITION
from sharedlogkv.kafka.cluster.retry_pause import RetryPause

SLOW_CONNECT_SECONDS: Final = 0.05
SLOW_ANSWER_SECONDS: Final = 1.0
"""Time after which another broker is asked who leads, while a connection is opened and while an answer is due. Kafka
needs longer than a second to notice a lost broker."""

SECOND_OPINION_SECONDS: Final = 3.0
"""While the search for a leader goes on, another broker is asked after each such time."""

_LASTING_ERRORS: Final = frozenset(
    {
        KafkaError.UNKNOWN_TOPIC_OR_PART,
        KafkaError.TOPIC_EXCEPTION,
        KafkaError.TOPIC_AUTHORIZATION_FAILED,
        KafkaError.CLUSTER_AUTHORIZATION_FAILED,
    }
)


class TopicError(Exception):
    """The broker does not know the topic, or refuses it. `code` is Kafka's error code."""

    def __init__(self, topic: str, code: int) -> None:
        self.code = code
        self.is_missing = code == KafkaError.UNKNOWN_TOPIC_OR_PART
        state = "does not exist" if self.is_missing else f"can't be used: {KafkaError(code).name()} ({code})"
        super().__init__(f"the topic {topic} {state}")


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
        metadata: the last answer about the topic.
    """

    def __init__(self, brokers: Brokers, topic: str, number: int = PARTITION) -> None:
        self.brokers = brokers
        self.topic = topic
        self.number = number
        self.leader: Leader | None = None
        self.metadata = Metadata({}, {})
        self._last_leader: Address | None = None  # asked last, because it learns late of its successor
        self._described_at = self._search_began = self._searched_at = -math.inf  # by the event loop's clock

    async def describe(self) -> Metadata:
        """Ask a broker for the topic, and note the leader. The caller limits the time.

        Raises:
            ConnectionError: no broker has answered.
            TopicError: the broker does not know the topic, or refuses it.
        """
        metadata = await self.brokers.describe(self.topic, avoid=self._last_leader)
        if metadata.error_code in _LASTING_ERRORS:
            self.leader = None
            raise TopicError(self.topic, metadata.error_code)
        if metadata.error_code != 0:
            raise ConnectionError(f"the broker answers {KafkaError(metadata.error_code).name()} for {self.topic}")
        if self._is_behind(metadata):
            self.brokers.prefer_another()
            return metadata
        self.metadata, self.leader, self._described_at = metadata, None, asyncio.get_running_loop().time()
        found = metadata.partitions.get(self.number)
        if found and (address := metadata.brokers.get(found.leader_id)):
            self.leader, self._last_leader = Leader(address, found.leader_epoch), address
        return metadata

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
                if (await self._search()).address != former:
                    return
            await pause.wait()

    def while_led_by(self, leader: Address, *, after_seconds: float) -> AbstractAsyncContextManager[None]:
        """End the block with `ConnectionError` once another broker leads. Asking begins after `after_seconds`."""
        return unless_replaced(leader, self.wait_for_other_leader, after_seconds=after_seconds)

    def _is_behind(self, metadata: Metadata) -> bool:
        """Return whether an answer is older than the last one.

        An epoch really falls if Kafka is restored from a backup. So a lower epoch counts once the known leader has
        failed, and no broker has named the higher epoch for `SECOND_OPINION_SECONDS`.
        """
        found, known = metadata.partitions.get(self.number), self.metadata.partitions.get(self.number)
        if found is None or known is None or metadata.topic_id != self.metadata.topic_id:
            return False
        is_recent = asyncio.get_running_loop().time() < self._described_at + SECOND_OPINION_SECONDS
        return found.leader_epoch < known.leader_epoch and (is_recent or self.leader is not None)

    async def _search(self) -> Leader:
        """Ask for the leader once. Calls in close succession are one search, which changes its broker regularly."""
        now = asyncio.get_running_loop().time()
        if now > self._searched_at + SECOND_OPINION_SECONDS:
            self._search_began = now
        elif now > self._search_began + SECOND_OPINION_SECONDS:
            self._search_began = now
            self.brokers.prefer_another()
        self._searched_at = now
        await self.describe()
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
