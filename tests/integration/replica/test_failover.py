"""Standbys act on the hints of their connections to the leader, between real processes on Kafka.

The leases are so long that only a hint explains the result. So no test depends on the speed of the machine.
"""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.log.kafka import KafkaCluster
from tests.support.replica.client import key_path
from tests.support.replica.led_store import LedReplica, LedStore, running_store
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(180)

HEARTBEATS = "slkv_replica_leader_heartbeats_total"


@contextmanager
def store_with_lease(kafka_cluster: KafkaCluster, folder: Path, *, lease_seconds: int) -> Iterator[LedStore]:
    options = {"lease-seconds": lease_seconds, "write-timeout-seconds": 25, "read-timeout-seconds": 10}
    with (
        kafka_cluster.new_topic("failover") as topic,
        running_store(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", folder, options) as store,
    ):
        yield store


def put(replica: LedReplica, value: bytes) -> int:
    with replica.client(timeout_seconds=30) as client:
        return client.request("PUT", key_path(b"key"), body=value, headers={"Idempotency-Key": value.decode()}).status


def read(replica: LedReplica) -> bytes:
    with replica.client() as client:
        return client.get(b"key", consistency="linearizable").body


def test_idle_standbys_replace_a_killed_leader_long_before_its_long_lease_ends(
    kafka_cluster: KafkaCluster, tmp_path: Path
) -> None:
    with store_with_lease(kafka_cluster, tmp_path, lease_seconds=60) as store:
        leader, followers = store.leader(), store.followers()
        assert put(leader, b"before") == 204
        leader.kill()
        assert put(followers[0], b"after") == 204  # without the refusal, a standby would wait for 30 s at least
        assert [read(follower) for follower in followers] == [b"after", b"after"]


def test_a_leader_that_loses_a_peer_sends_quick_heartbeats(kafka_cluster: KafkaCluster, tmp_path: Path) -> None:
    with store_with_lease(kafka_cluster, tmp_path, lease_seconds=60) as store:
        leader, (follower, _) = store.leader(), store.followers()
        goal = leader.metric(HEARTBEATS) + 3  # the usual interval is 20 s
        follower.kill()
        wait_until(lambda: leader.metric(HEARTBEATS) >= goal, what="quick heartbeats", timeout_seconds=30)
        assert store.leader() is leader


def test_a_frozen_leader_is_replaced_and_then_reads_nothing_stale(kafka_cluster: KafkaCluster, tmp_path: Path) -> None:
    with store_with_lease(kafka_cluster, tmp_path, lease_seconds=26) as store:
        leader, (follower, _) = store.leader(), store.followers()
        assert put(follower, b"before") == 204
        leader.signal(signal.SIGSTOP)
        assert put(follower, b"after") == 204  # the hint takes 13 s; the election timeout is beyond the deadline
        leader.signal(signal.SIGCONT)
        assert read(leader) == b"after"
        assert store.leader() is not leader
