"""Appending while the partition's leader is lost, in virtual time."""

import asyncio
import math
from collections.abc import Sequence
from typing import cast

import pytest
from confluent_kafka import KafkaError
from sharedlogkv_replica.log.kafka.protocol import CONNECT_TIMEOUT_SECONDS

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.metadata import PartitionMetadata
from sharedlogkv.kafka.cluster.retry_pause import FAILOVER_SECONDS, LONG_PAUSE_SECONDS
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import BARRIER
from sharedlogkv_replica.errors import LogRefused, LogUnavailable, OutcomeUnknown
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from sharedlogkv_replica.log.kafka.log import REQUEST_TIMEOUT_SECONDS
from sharedlogkv_replica.log.kafka.partition_leader import PartitionLeader
from tests.support import virtual_time

FIRST, HEALTHY, OTHER = (Address(host, 9092) for host in ("first", "healthy", "other"))
LOST_AT = 1.0


def now() -> float:
    return asyncio.get_running_loop().time()


class Cluster:
    """Three brokers. `FIRST` leads until it is killed or frozen at `lost_at`. From `elected_at` on, `HEALTHY` leads."""

    def __init__(self, *, is_frozen: bool, elected_at: float, lost_at: float = LOST_AT) -> None:
        self.is_frozen, self.elected_at, self.lost_at = is_frozen, elected_at, lost_at
        self.answer_seconds = 0.0
        self.has_rights = True  # for new connections
        self.connections: list[Connection] = []
        self.lookup_times: list[float] = []

    def is_lost(self, address: Address) -> bool:
        return address == FIRST and now() >= self.lost_at

    async def connect(self, address: Address) -> BrokerConnection:
        if self.is_lost(address):
            await asyncio.sleep(CONNECT_TIMEOUT_SECONDS if self.is_frozen else 0)
            raise ConnectionError("can't connect")
        self.connections.append(Connection(self, address))
        return cast(BrokerConnection, self.connections[-1])

    def build_delivery(self, bootstrap: Address = HEALTHY, known: Sequence[Address] = ()) -> BatchDelivery:
        leader = PartitionLeader([bootstrap], "topic", connect=self.connect, known_brokers=lambda: known)
        return BatchDelivery(leader, broker_timeout_ms=1000, counters=LogCounters())


class Connection:
    """A connection to one broker of the cluster."""

    def __init__(self, cluster: Cluster, address: Address) -> None:
        self._cluster, self._address, self._has_rights = cluster, address, cluster.has_rights
        self._closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    @property
    def alive(self) -> bool:
        return not self._closed.done()

    async def _answer(self, seconds: float) -> None:
        is_lost = self._cluster.is_lost(self._address)
        if is_lost:
            seconds = REQUEST_TIMEOUT_SECONDS if self._cluster.is_frozen else 0
        await asyncio.wait([self._closed], timeout=seconds)
        if is_lost or not self.alive:
            raise ConnectionError("no answer")

    async def find_leader(self, _topic: str) -> PartitionMetadata:
        await self._answer(0)
        self._cluster.lookup_times.append(now())
        if not self._has_rights:
            return PartitionMetadata(KafkaError.TOPIC_AUTHORIZATION_FAILED, None, [HEALTHY, OTHER])
        if now() < self._cluster.elected_at:
            return PartitionMetadata(0, FIRST, [FIRST, HEALTHY, OTHER])
        return PartitionMetadata(0, HEALTHY, [HEALTHY, OTHER])

    async def produce(self, _topic: str, _batch: bytes, *, timeout_ms: int) -> tuple[int, int, int]:
        del timeout_ms
        await self._answer(self._cluster.answer_seconds)
        return 0, 0, -1

    def abort(self) -> "asyncio.Future[None]":
        self._closed.set_result(None)
        return self._closed


async def append(delivery: BatchDelivery, timeout_seconds: float = 20.0) -> float:
    """Append a batch, and return the time of its acknowledgement."""
    await delivery.append([BARRIER], ProducerIdentity(1, 1), now() + timeout_seconds)
    return now()


@pytest.mark.parametrize("is_frozen", [False, True], ids=["killed", "frozen"])
@pytest.mark.parametrize("election_seconds", [1.01, 2.5, 2.99, 3.01, 3.13, 4.51, 9.0, 12.34])
def test_an_append_ends_within_a_tenth_of_a_second_after_the_election(is_frozen: bool, election_seconds: float) -> None:
    cluster = Cluster(is_frozen=is_frozen, elected_at=LOST_AT + election_seconds)

    async def main() -> float:
        delivery = cluster.build_delivery()
        await append(delivery)
        await asyncio.sleep(LOST_AT)
        return await append(delivery)

    assert 0 <= virtual_time.run(main()) - cluster.elected_at <= 0.1
    assert [connection.alive for connection in cluster.connections].count(True) == 1


def test_a_long_outage_costs_the_brokers_one_connection_and_few_lookups() -> None:
    cluster = Cluster(is_frozen=False, elected_at=math.inf, lost_at=0)

    async def main() -> None:
        delivery = cluster.build_delivery()
        for _ in range(6):
            with pytest.raises((LogUnavailable, OutcomeUnknown)):
                await append(delivery, 10.0)
        await delivery.close()

    virtual_time.run(main())
    late_lookups = [time for time in cluster.lookup_times if time > FAILOVER_SECONDS]
    assert 0 < len(late_lookups) <= (60 - FAILOVER_SECONDS) / LONG_PAUSE_SECONDS + 6
    assert [connection.alive for connection in cluster.connections] == [False]


def test_a_slow_leader_keeps_its_connection() -> None:
    cluster = Cluster(is_frozen=False, elected_at=math.inf, lost_at=math.inf)
    cluster.answer_seconds = 2.0
    assert virtual_time.run(append(cluster.build_delivery())) == pytest.approx(2.0)
    assert [connection.alive for connection in cluster.connections] == [False, True, False]


def test_known_brokers_are_asked_if_the_only_bootstrap_broker_is_frozen() -> None:
    cluster = Cluster(is_frozen=True, elected_at=0, lost_at=0)
    seconds = virtual_time.run(append(cluster.build_delivery(FIRST, known=[HEALTHY])))
    assert CONNECT_TIMEOUT_SECONDS <= seconds <= CONNECT_TIMEOUT_SECONDS + 0.1


def test_a_refused_lookup_is_repeated_on_a_new_connection_with_new_credentials() -> None:
    cluster = Cluster(is_frozen=False, elected_at=0)
    cluster.has_rights = False

    async def main() -> None:
        delivery = cluster.build_delivery()
        with pytest.raises(LogRefused, match="TOPIC_AUTHORIZATION_FAILED"):
            await append(delivery)
        cluster.has_rights = True
        await append(delivery)

    virtual_time.run(main())
