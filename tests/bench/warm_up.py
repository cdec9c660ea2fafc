"""Brings new brokers into the state of a cluster that has run for a long time.

A broker's JVM compiles its code during the first 30,000 batches, and again for another kind of request. Until then, a
batch takes several times as long. So real stores send these batches. etcd needs no such warm-up.
"""

from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Final

from confluent_kafka import Consumer, KafkaException, TopicPartition

from tests.bench import load
from tests.bench.group import Group
from tests.bench.rounds import run_together
from tests.bench.site import Site
from tests.support.log.kafka import ANSWER_SECONDS, KafkaCluster
from tests.support.waiting import wait_until

BATCHES: Final = 30_000
_RUN_SECONDS: Final = 3.0


def warm_up_brokers(site: Site) -> None:
    """Send `BATCHES` to the broker that leads all topics. Two stores share them, to use both processors."""
    batches = site.scaled(BATCHES)
    site.say(f"warming up the brokers with {batches:,} batches")
    _create_offsets_topic(site)
    programs = {"warm-up-1": site.program, "warm-up-2": site.baseline or site.program}
    run_together({name: name for name in programs}, lambda name: _write(site, name, programs[name], batches // 2))


def _create_offsets_topic(site: Site) -> None:
    """Let Kafka create `__consumer_offsets`. Real clusters have it, and its idle partitions slow down each append."""
    topic = site.create_topic()
    consumer = Consumer({"bootstrap.servers": site.bootstrap_servers, "group.id": topic, "log_level": 0})
    with closing(consumer), suppress(KafkaException):  # A new coordinator may refuse its first request.
        consumer.committed([TopicPartition(topic, 0)], timeout=ANSWER_SECONDS)
    cluster = KafkaCluster(site.bootstrap_servers)
    wait_until(lambda: cluster.topic_id("__consumer_offsets"), what="the offsets topic", timeout_seconds=ANSWER_SECONDS)


def _write(site: Site, name: str, program: Sequence[str], batches: int) -> None:
    with (
        site.new_topic(copies=min(3, len(site.brokers))) as topic,
        Group(site, topic, name=name, size=2, program=program) as store,
    ):
        url = store.await_ready().url
        load.drive(url, "put", connections=64, seconds=_RUN_SECONDS, warm_up_seconds=0)  # for the code of large batches
        while batches > 0:  # Each put of a lone client is one batch.
            batches -= load.drive(url, "put", connections=1, seconds=_RUN_SECONDS, warm_up_seconds=0).requests
