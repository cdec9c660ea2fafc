"""Watches of a Kafka topic that another program writes."""

import asyncio
from collections.abc import Mapping

import pytest

from sharedlogkv_replica.core.records import Entry
from tests.integration.http.watch_stream import Line, changes_of, open_watch
from tests.support.log.kafka import COMPACTED, KafkaCluster
from tests.support.replica.http import LOOPBACK, Client
from tests.support.replica.process import running


async def watch_while_writing(cluster: KafkaCluster, topic: str, port: int) -> list[Line]:
    """Return the first line of a watch, and the lines of the records that are written after it."""

    def write() -> None:
        cluster.transact(topic, [Entry(b"a", b"1"), Entry(b"old", None)], commit=True)
        cluster.transact(topic, [Entry(b"aborted", b"1")], commit=False)
        cluster.produce(topic, [Entry(b"a", b"2"), Entry(b"a", b"3")])

    client = Client(*await asyncio.open_connection(LOOPBACK, port))
    try:
        watch = await open_watch(client)
        await asyncio.to_thread(write)
        return [watch.first, *await watch.transactions(until=8)]
    finally:
        await client.close()


@pytest.mark.parametrize(
    ("config", "is_complete"), [({"cleanup.policy": "compact"}, False), (COMPACTED, True)], ids=["no lag", "lag"]
)
def test_a_watch_passes_transaction_markers_and_shows_only_committed_records(
    kafka_cluster: KafkaCluster, config: Mapping[str, str], is_complete: bool
) -> None:
    with kafka_cluster.new_topic("watched", config=config) as topic:
        kafka_cluster.produce(topic, [Entry(b"old", b"1")])
        with running("--write-mode", "ReadOnly", log=f"kafka://{kafka_cluster.bootstrap_servers}/{topic}") as replica:
            first, *lines = asyncio.run(watch_while_writing(kafka_cluster, topic, replica.http_port))
    assert (first["revision"], first["complete"]) == (1, is_complete)
    assert {key: value for _, key, value in changes_of(lines)} == {"a": "3", "old": None}
    if is_complete:
        assert changes_of(lines) == [(2, "a", "1"), (3, "old", None), (7, "a", "2"), (8, "a", "3")]
