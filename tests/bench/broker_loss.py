"""The loss of the partition's broker: the pause of writes, for a store and for a plain Kafka producer.

The clients use the HTTP API of all three replicas, at the pace of `failover`. `make bench` leaves the brokers at
Kafka's default timeouts, which decide the pause.

The producer shows Kafka's own time. It writes to another topic on the same broker, and retries after a few
milliseconds. The benchmark ends with an error if a replica lacks an acknowledged write, or if a read was refused.

Kafka's time varies by seconds. So the baseline's store runs at the same time as ours, and loses the same broker.
"""

import os
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Final

from confluent_kafka import KafkaError, Message, Producer

from tests.bench.failover import CONNECTIONS, SIZE, read_keys, require_unharmed
from tests.bench.figures import Figure, compare_sides, longest_note
from tests.bench.group import Group
from tests.bench.load import Observer
from tests.bench.rounds import OURS, run_together
from tests.bench.silence import longest_silence
from tests.bench.site import Site
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tools.commands import run

TIMES: Final = 3
_BEFORE_SECONDS: Final = 1.5
_AFTER_SECONDS: Final = 1.0
_RECOVERY_SECONDS: Final = 120.0
_PRODUCER: Final = "producer"
_EAGER_PRODUCER: Final = {
    "acks": "all",
    "linger.ms": 0,
    "retry.backoff.ms": 10,
    "retry.backoff.max.ms": 10,
    "topic.metadata.refresh.interval.ms": 20,
    "metadata.max.age.ms": 60_000,
    "log_level": 0,
}


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of killed brokers. This needs a testbed."""
    topics = {name: site.create_topic(copies=SIZE) for name in (*site.builds, _PRODUCER)}
    with ExitStack() as stack:
        stores = {
            build: stack.enter_context(Group(site, topics[build], name=f"loss-{build}", size=SIZE, program=program))
            for build, program in site.builds.items()
        }
        run_together(stores, Group.await_ready)
        site.say(f"{TIMES} times: the partition's broker is killed")
        losses = [_observe(site, stores, topics, prefix=f"broker-loss-{number}-") for number in range(TIMES)]
    pauses = {build: [loss[build] for loss in losses] for build in stores}
    beyond = {build: [loss[build] - loss[_PRODUCER] for loss in losses] for build in stores}
    for name, title, runs in (
        ("broker-loss", "no write acknowledged", pauses),
        ("broker-loss-producer", "pause of a plain producer", {OURS: [loss[_PRODUCER] for loss in losses]}),
        ("broker-loss-beyond", "pause beyond the producer's", beyond),
    ):
        yield compare_sides(
            runs, name=name, title=f"broker killed: {title}", unit="s", our_note=longest_note(runs[OURS])
        )


def _observe(site: Site, stores: Mapping[str, Group], topics: Mapping[str, str], *, prefix: str) -> dict[str, float]:
    """Return the seconds of the pause of each store, and of the plain producer."""
    run_together(stores, Group.await_leader)
    cluster, topic = KafkaCluster(site.bootstrap_servers), topics[OURS]
    broker = _await_common_leader(cluster, topics)
    with _producing(site, topics[_PRODUCER]) as produced_at, ExitStack() as stack:
        observers = {
            build: stack.enter_context(Observer([store.url], connections=CONNECTIONS, prefix=prefix))
            for build, store in stores.items()
        }
        time.sleep(_BEFORE_SECONDS)
        killed_at = time.time()
        _fault("broker-kill", broker)
        wait_until(
            lambda: cluster.leader(topic) not in (broker, -1),
            what="another leader of the partition",
            timeout_seconds=_RECOVERY_SECONDS,
        )
        moved_at = time.time()
        wait_until(lambda: produced_at[-1] > moved_at, what="the plain producer", timeout_seconds=_RECOVERY_SECONDS)
        wait_until(lambda: all(map(_accepts_write, stores.values())), what="a write", timeout_seconds=_RECOVERY_SECONDS)
        time.sleep(_AFTER_SECONDS)
        until = time.time()
        observations = run_together(observers, Observer.finish)
    for build, store in stores.items():
        require_unharmed(
            observations[build], [(replica.name, read_keys(replica, prefix)) for replica in store.replicas]
        )
    _fault("broker-start", broker)
    _await_common_leader(cluster, topics)
    pauses = {build: seen.write_silence(since=killed_at, until=until) for build, seen in observations.items()}
    return pauses | {_PRODUCER: longest_silence(produced_at, since=killed_at, until=until)}


def _await_common_leader(cluster: KafkaCluster, topics: Mapping[str, str]) -> int:
    """Wait until all copies are in sync and one broker leads all topics. Return that broker."""

    def is_settled() -> bool:
        states = {(cluster.leader(topic), cluster.in_sync(topic)) for topic in topics.values()}
        return [in_sync for _, in_sync in states] == [SIZE]

    wait_until(is_settled, what="all copies in sync, with one leader", timeout_seconds=_RECOVERY_SECONDS)
    return cluster.leader(topics[OURS])


def _accepts_write(group: Group) -> bool:
    with ReplicaClient("127.0.0.1", group.replicas[0].port) as client:
        return client.request("PUT", "/v1/kv/probe", body=b"x").status < 300


@contextmanager
def _producing(site: Site, topic: str) -> Iterator[list[float]]:
    """Write every 10 ms. Yield a growing list of the acknowledgements' times."""
    producer = Producer({"bootstrap.servers": site.bootstrap_servers, **_EAGER_PRODUCER})
    times: list[float] = []
    is_over = threading.Event()

    def note(error: KafkaError | None, _: Message) -> None:
        if error is None:
            times.append(time.time())

    def write() -> None:
        while not is_over.wait(0.01):
            if len(producer) == 0:
                producer.produce(topic, value=b"", key=b"key", partition=0, on_delivery=note)
            producer.poll(0.01)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        wait_until(lambda: times, what="the first write of the plain producer", timeout_seconds=_RECOVERY_SECONDS)
        yield times
    finally:
        is_over.set()
        thread.join()


def _fault(name: str, broker: int) -> None:
    run(os.environ["TESTBED"], "fault", name, str(broker), timeout_seconds=120)
