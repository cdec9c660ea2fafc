"""Requests that any broker can answer, in virtual time."""

import asyncio

import pytest

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.network.steps import StepFailed
from tests.support.log.virtual_cluster import FIRST, SECOND, THIRD, VirtualCluster, now
from tests.support.virtual_time import in_virtual_time


@in_virtual_time
async def test_concurrent_requests_to_a_far_cluster_share_one_connection():
    cluster = VirtualCluster(round_trip_seconds=0.15)
    brokers = cluster.build_brokers()
    for _ in range(10):
        await asyncio.gather(*(brokers.describe() for _ in range(24)))
    assert cluster.attempts == [SECOND]


@pytest.mark.parametrize("is_frozen", [False, True], ids=["killed", "frozen"])
@in_virtual_time
async def test_a_lost_bootstrap_broker_delays_one_request_by_a_tenth_of_a_second(is_frozen):
    brokers = VirtualCluster(is_frozen=is_frozen, lost_at=1).build_brokers(FIRST)
    await brokers.describe()
    await asyncio.sleep(1)
    for _ in range(10):
        await brokers.describe()
    assert now() < 1.11


@in_virtual_time
async def test_a_wrong_password_is_tried_on_three_brokers():
    cluster = VirtualCluster()
    cluster.has_password = False
    with pytest.raises(StepFailed, match=r"broker:1: the login has failed"):
        await cluster.build_brokers(*(Address("broker", port) for port in range(1, 30))).describe()
    assert len(cluster.attempts) == 3


@in_virtual_time
async def test_a_broker_that_has_failed_is_asked_again_while_another_is_silent():
    cluster = VirtualCluster(is_frozen=True, lost_at=0)
    cluster.has_password = False
    asyncio.get_running_loop().call_later(5, setattr, cluster, "has_password", True)
    await cluster.build_brokers(FIRST, SECOND).describe()
    assert now() < 6.1
    assert cluster.attempts.count(SECOND) <= 6


@pytest.mark.parametrize("closed_at", [0, 0.2, 0.65])
@in_virtual_time
async def test_closing_fails_requests_and_leaves_nothing_behind(closed_at):
    cluster = VirtualCluster(round_trip_seconds=0.1)
    brokers = cluster.build_brokers(FIRST, SECOND)
    request = asyncio.create_task(brokers.describe())
    await asyncio.sleep(closed_at)
    await brokers.close()
    with pytest.raises(ConnectionError, match="closed"):
        await request
    assert (cluster.count_open(), len(asyncio.all_tasks()), now()) == (0, 1, closed_at)


@in_virtual_time
async def test_a_broker_with_old_metadata_hides_a_new_leader_only_for_seconds():
    cluster = VirtualCluster(lost_at=0, elected_at=0)
    cluster.stale = {THIRD}
    partition = cluster.build_partition(THIRD)
    assert (await partition.find_leader()).address == FIRST
    await asyncio.wait_for(partition.wait_for_other_leader(FIRST), 7)
    for _ in range(5):
        await partition.describe()
        assert partition.leader.address == SECOND


@in_virtual_time
async def test_a_dead_bootstrap_address_gets_no_turn():
    brokers = VirtualCluster(is_frozen=True, lost_at=0).build_brokers(FIRST, SECOND)
    for turn in range(10):
        await brokers.ask(lambda connection: connection.read_versions(), turn=turn)
    assert now() == pytest.approx(1, abs=0.01)


@in_virtual_time
async def test_a_fallen_epoch_counts_only_after_seconds():
    cluster = VirtualCluster(elected_at=0)
    partition = cluster.build_partition()
    partition.forget_leader((await partition.find_leader()).address)
    cluster.elected_at = 3600
    await partition.wait_for_other_leader(SECOND)
    assert (partition.leader, round(now())) == ((FIRST, 0), 8)


@in_virtual_time
async def test_a_cancelled_request_does_not_count_against_a_healthy_broker():
    cluster = VirtualCluster(round_trip_seconds=0.15)
    brokers = cluster.build_brokers()
    await brokers.describe()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(brokers.describe(), 0.1)
    began = now()
    await brokers.describe()
    assert (now() - began, cluster.attempts) == (pytest.approx(0.15), [SECOND])
