"""Appending while the partition's leader is lost, far or slow, in virtual time."""

import asyncio
import math

import pytest

from sharedlogkv.kafka.cluster.retry_pause import FAILOVER_SECONDS, LONG_PAUSE_SECONDS
from sharedlogkv.network.steps import Step
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.coordinator import Coordinator
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from sharedlogkv_replica.log.kafka.partition_leader import PartitionLeader
from sharedlogkv_replica.log.kafka.preconnector import Preconnector
from tests.support.log.virtual_cluster import FIRST, SECOND, THIRD, VirtualCluster, now
from tests.support.virtual_time import in_virtual_time

LOST_AT = 1.0


def build_delivery(partition):
    return BatchDelivery(PartitionLeader(partition), counters=LogCounters())


async def append(delivery, timeout_seconds=20.0, size_bytes=1):
    """Append a batch, and return the time of its acknowledgement."""
    await delivery.append([Entry(b"k", bytes(size_bytes))], ProducerIdentity(1, 1), now() + timeout_seconds)
    return now()


@pytest.mark.parametrize("bootstrap", [FIRST, SECOND], ids=str)
@pytest.mark.parametrize("is_frozen", [False, True], ids=["killed", "frozen"])
@pytest.mark.parametrize("election_seconds", [1.01, 2.5, 2.99, 3.01, 3.13, 4.51, 9.0, 12.34])
@in_virtual_time
async def test_an_append_ends_within_a_tenth_of_a_second_after_the_election(bootstrap, is_frozen, election_seconds):
    cluster = VirtualCluster(is_frozen=is_frozen, lost_at=LOST_AT, elected_at=LOST_AT + election_seconds)
    delivery = build_delivery(cluster.build_partition(bootstrap))
    await append(delivery)
    await asyncio.sleep(LOST_AT)
    assert 0 <= await append(delivery) - cluster.elected_at <= 0.1


@pytest.mark.parametrize("late", [SECOND, THIRD], ids=str)
@pytest.mark.parametrize("bootstrap", [(FIRST, SECOND, THIRD), (THIRD, FIRST, SECOND)], ids=["first", "third"])
@pytest.mark.parametrize("elected_at", [3.5, 3.55, 6, 6.05])
@in_virtual_time
async def test_a_broker_that_learns_late_of_the_election_adds_no_long_wait(late, bootstrap, elected_at):
    cluster = VirtualCluster(is_frozen=True, lost_at=LOST_AT, elected_at=elected_at, round_trip_seconds=0.001)
    cluster.stale = {late}
    asyncio.get_running_loop().call_at(elected_at + 0.15, cluster.stale.clear)
    delivery = build_delivery(cluster.build_partition(*bootstrap))
    await append(delivery)
    await asyncio.sleep(LOST_AT)
    assert await append(delivery) - elected_at <= 0.3


@in_virtual_time
async def test_a_long_outage_costs_each_broker_one_connection_and_few_lookups():
    cluster = VirtualCluster(lost_at=0)
    delivery = build_delivery(cluster.build_partition())
    for _ in range(6):
        with pytest.raises(LogUnavailable, match="first:9092: the TCP handshake has failed"):
            await append(delivery, 10.0)
    late_lookups = [time for time in cluster.lookup_times if time > FAILOVER_SECONDS]
    assert 0 < len(late_lookups) <= (60 - FAILOVER_SECONDS) / LONG_PAUSE_SECONDS + 6
    assert [connection.address for connection in cluster.connections] == [SECOND, THIRD]


@pytest.mark.parametrize(
    ("size_bytes", "upload_seconds", "resends"), [(1000, 2, 0), (1_000_000, 4, 0), (1_000_000, 25, 0), (1000, 5, 1)]
)
@in_virtual_time
async def test_slow_batches_get_the_time_that_they_need(size_bytes, upload_seconds, resends):
    cluster = VirtualCluster()
    cluster.bytes_per_second = size_bytes / upload_seconds
    delivery = build_delivery(cluster.build_partition())
    for _ in range(3):
        await append(delivery, 30, size_bytes)
    assert delivery._counters.resends == resends


@in_virtual_time
async def test_a_slow_look_up_is_named_and_serves_a_later_append():
    cluster = VirtualCluster()
    cluster.delays[Step.DNS] = 5
    delivery = build_delivery(cluster.build_partition())
    for broker in (SECOND, FIRST):
        with pytest.raises(LogUnavailable, match=f"{broker}: the DNS look-up gets no answer"):
            await append(delivery, 4)
    assert await append(delivery, 4) == pytest.approx(10, abs=0.01)


@pytest.mark.parametrize("knows_leader", [False, True])
@in_virtual_time
async def test_a_refused_request_is_repeated_on_a_new_connection_with_new_credentials(knows_leader):
    cluster = VirtualCluster()
    partition = cluster.build_partition()
    if knows_leader:
        await partition.describe()
    delivery, cluster.has_rights = build_delivery(partition), False
    with pytest.raises(LogRefused, match="TOPIC_AUTHORIZATION_FAILED"):
        await append(delivery)
    cluster.has_rights = True
    await append(delivery)


@pytest.mark.parametrize("event", ["nothing", "sessions end", "a broker is lost", "a NAT forgets"])
@in_virtual_time
async def test_a_standby_needs_one_round_trip_for_its_epoch_and_one_for_its_batch(event):
    cluster = VirtualCluster(is_frozen=True, round_trip_seconds=0.15)
    cluster.session_seconds = 30 if event == "sessions end" else math.inf
    partition = cluster.build_partition()
    delivery, coordinator = build_delivery(partition), Coordinator(partition, "id")
    await Preconnector([delivery.preconnect, coordinator.preconnect]).wait_for_first_round()
    await asyncio.sleep(600)
    if event == "a broker is lost":
        cluster.lost_at, cluster.elected_at = now(), now() + 9
    for connection in cluster.connections:
        connection.is_forgotten = event == "a NAT forgets"
    await asyncio.sleep(40)
    for _ in range(100):
        began = now()
        await delivery.raise_epoch(coordinator, began + 5)
        assert await append(delivery) - began == pytest.approx(0.3, abs=0.01)


@in_virtual_time
async def test_a_standby_connects_to_the_successor_of_a_broker_that_refuses_connections():
    cluster = VirtualCluster(lost_at=1, elected_at=9)
    leader = PartitionLeader(cluster.build_partition())
    Preconnector([leader.preconnect]).start()
    await asyncio.sleep(25)
    assert (leader.alive, leader.partition.leader.address) == (True, SECOND)


@in_virtual_time
async def test_a_lost_connection_to_the_coordinator_keeps_the_connection_to_the_leader():
    partition = VirtualCluster(round_trip_seconds=0.15).build_partition()
    delivery, coordinator = build_delivery(partition), Coordinator(partition, "id")
    await asyncio.gather(delivery.preconnect(), coordinator.preconnect())
    asyncio.get_running_loop().call_later(0.1, partition.brokers.shared_link(FIRST).drop)
    await delivery.raise_epoch(coordinator, now() + 5)
    began = now()
    assert await append(delivery) - began == pytest.approx(0.15, abs=0.01)


@in_virtual_time
async def test_a_slow_step_towards_the_coordinator_is_named():
    cluster = VirtualCluster()
    partition = cluster.build_partition()
    delivery = build_delivery(partition)
    await delivery.preconnect()
    await partition.brokers.shared_link(FIRST).take_open().abort()
    cluster.delays[Step.LOGIN] = 10
    with pytest.raises(LogUnavailable, match="first:9092: the login gets no answer"):
        await delivery.raise_epoch(Coordinator(partition, "id"), now() + 5)
