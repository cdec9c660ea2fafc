"""Raising an epoch while the coordinator is lost or refuses, in virtual time."""

import asyncio

import pytest
from confluent_kafka import KafkaError

from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.coordinator import Coordinator
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from sharedlogkv_replica.log.kafka.partition_leader import PartitionLeader
from tests.support.log.virtual_cluster import SECOND, VirtualCluster, now
from tests.support.virtual_time import in_virtual_time


async def raise_epoch(partition):
    delivery = BatchDelivery(PartitionLeader(partition), counters=LogCounters())
    await delivery.raise_epoch(Coordinator(partition, "sharedlogkv-t"), now() + 20)


@pytest.mark.parametrize(
    ("code", "error", "words"),
    [
        (KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, LogRefused, r"ACL Write on transactional id sharedlogkv-t$"),
        (KafkaError.COORDINATOR_NOT_AVAILABLE, LogUnavailable, r"transaction\.state\.log\.replication\.factor"),
    ],
)
@in_virtual_time
async def test_an_error_names_its_usual_remedy(code, error, words):
    cluster = VirtualCluster()
    cluster.coordinator_code = code
    with pytest.raises(error, match=words):
        await raise_epoch(cluster.build_partition())


@in_virtual_time
async def test_an_unsuitable_broker_is_not_blamed_on_the_coordinator_or_on_a_right():
    partition = VirtualCluster().build_partition()
    del (await partition.brokers.shared_link(SECOND).connection()).versions[10]
    with pytest.raises(LogRefused, match=r"^the broker second:9092 does not offer the request FindCoordinator"):
        await raise_epoch(partition)


@pytest.mark.parametrize("is_frozen", [False, True], ids=["killed", "frozen"])
@pytest.mark.parametrize("elected_at", [2, 9])
@in_virtual_time
async def test_the_successor_of_a_lost_coordinator_is_found_at_once(is_frozen, elected_at):
    partition = VirtualCluster(is_frozen=is_frozen, lost_at=1, elected_at=elected_at).build_partition()
    await raise_epoch(partition)
    await asyncio.sleep(1)
    await raise_epoch(partition)
    assert 0 <= now() - elected_at <= 0.1
