"""A replica in the write mode `ReadOnly` serves a Kafka topic that another program writes."""

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from sharedlogkv_replica.core.records import Entry
from tests.support.log.kafka import COMPACTED, KafkaCluster
from tests.support.replica.client import ReplicaClient
from tests.support.replica.process import running
from tests.support.waiting import wait_until

KAFKA_DEFAULTS = {"cleanup.policy": "compact"}
TRANSACTIONS = 4


@contextmanager
def read_only_replica(cluster: KafkaCluster, topic: str) -> Iterator[ReplicaClient]:
    """Start a replica of the topic, and yield a client once the replica is Ready."""
    with (
        running("--write-mode", "ReadOnly", log=f"kafka://{cluster.bootstrap_servers}/{topic}") as replica,
        ReplicaClient("127.0.0.1", replica.http_port) as client,
    ):
        assert replica.get("/readyz", admin=True)[0] == 200
        yield client


def await_value(client: ReplicaClient, key: bytes, value: bytes) -> None:
    wait_until(lambda: client.get(key).body == value, what=f"the value {value!r}", timeout_seconds=30)


@pytest.mark.parametrize("config", [KAFKA_DEFAULTS, COMPACTED], ids=["default settings", "compaction lag"])
def test_every_read_succeeds_and_shows_a_committed_value_while_an_exactly_once_producer_writes(
    kafka_cluster: KafkaCluster, config: Mapping[str, str]
) -> None:
    committed = [b"committed-%d" % number for number in range(TRANSACTIONS)]

    def produce(topic: str, values: list[bytes]) -> None:
        for value in values:
            kafka_cluster.transact(topic, [Entry(b"key", value)], commit=True)
            kafka_cluster.transact(topic, [Entry(b"key", b"aborted"), Entry(b"aborted", b"1")], commit=False)

    with kafka_cluster.new_topic("exactly-once", config=config) as topic:
        produce(topic, committed[:1])
        with read_only_replica(kafka_cluster, topic) as client, ThreadPoolExecutor(1) as pool:
            replies = [client.get(b"key")]
            producing = pool.submit(produce, topic, committed[1:])

            def has_read_the_last_value() -> bool:
                replies.append(client.get(b"key"))
                return producing.done() and replies[-1].body == committed[-1]

            wait_until(has_read_the_last_value, what="the last value", timeout_seconds=60, every_seconds=0.002)
            producing.result()
            assert client.get(b"aborted").status == 404
    assert {reply.status for reply in replies} == {200}
    values = [reply.body for reply in replies]
    assert set(values) <= set(committed)
    assert values == sorted(values, key=committed.index)


def test_a_topic_that_keeps_no_deletions_is_served(kafka_cluster: KafkaCluster) -> None:
    with kafka_cluster.new_topic("no-retention", config={**KAFKA_DEFAULTS, "delete.retention.ms": "0"}) as topic:
        kafka_cluster.produce(topic, [Entry(b"first", b"1"), Entry(b"second", b"1"), Entry(b"first", None)])
        with read_only_replica(kafka_cluster, topic) as client:
            assert set(client.map()) == {"second"}
            kafka_cluster.produce(topic, [Entry(b"second", None), Entry(b"third", b"1")])
            await_value(client, b"third", b"1")
            assert set(client.map()) == {"third"}


def test_a_replica_starts_while_a_transaction_is_open(kafka_cluster: KafkaCluster) -> None:
    with kafka_cluster.new_topic("open-transaction", config=KAFKA_DEFAULTS) as topic:
        kafka_cluster.transact(topic, [Entry(b"key", b"1")], commit=True)
        producer = kafka_cluster.begin_transaction(topic, [Entry(b"key", b"2")])
        with read_only_replica(kafka_cluster, topic) as client:
            assert client.get(b"key").body == b"1"
            kafka_cluster.end_transaction(producer, commit=True)
            await_value(client, b"key", b"2")
