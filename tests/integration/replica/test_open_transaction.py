"""Another program leaves a transaction open on the topic of a store with a leader."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from sharedlogkv_replica.core.records import Entry
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.client import Reply
from tests.support.replica.led_store import LEASE_SECONDS, LedReplica, LedStore, running_store
from tests.support.waiting import wait_until

LONG_SECONDS = 4 * LEASE_SECONDS
"""A leader without heartbeats would lose its term earlier."""

OPTIONS = {"write-timeout-seconds": 10}
"""The leader's refusal has only the last tenth of this time to reach the follower."""


def test_a_store_names_the_open_transaction_and_continues_after_it_with_the_same_leader(
    kafka_cluster: KafkaCluster, tmp_path: Path
) -> None:
    with (
        kafka_cluster.new_topic("transaction") as topic,
        running_store(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path, OPTIONS) as store,
    ):
        leader = store.leader()
        term = leader.status()["leader"]["term"]
        producer = kafka_cluster.begin_transaction(topic, [Entry(b"foreign", b"1")])
        wait_until(lambda: min(held_up_seconds(store)) > LONG_SECONDS, what="the metric", timeout_seconds=30)
        with ThreadPoolExecutor() as clients:
            replies = list(clients.map(write_and_read, store.replicas))
        for write, read in replies:
            assert (write.status, read.status) == (503, 504)
            for reply in (write, read):
                assert "another program has an open transaction" in reply.json()["detail"]
        kafka_cluster.end_transaction(producer, commit=False)
        wait_until(lambda: max(held_up_seconds(store)) == 0, what="the end of the transaction", timeout_seconds=30)
        with leader.client() as client:
            assert client.put(b"key", b"2").status == 204
            assert client.get(b"foreign").status == 404
        assert store.leader() is leader
        assert leader.status()["leader"]["term"] == term
        for replica in store.replicas:
            assert len(replica.logged("an open transaction holds up the log")) == 1
            assert len(replica.logged("the open transaction has ended")) == 1


def write_and_read(replica: LedReplica) -> tuple[Reply, Reply]:
    with replica.client() as client:
        return client.put(b"key", b"1"), client.get(b"key", consistency="linearizable")


def held_up_seconds(store: LedStore) -> list[float]:
    """Return the metric of each replica."""
    return [replica.metric("slkv_replica_open_transaction_seconds") for replica in store.replicas]
