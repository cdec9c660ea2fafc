"""The loss of the partition's broker: the pause of writes, and how much of it comes after Kafka's own recovery.

Kafka has recovered when a surviving broker names another leader of the partition. The benchmark ends with an error if a
replica lacks an acknowledged write, or if a read was refused.
"""

import os
import statistics
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from confluent_kafka.admin import AdminClient

from tests.bench.failover import CONNECTIONS, SIZE, read_keys, require_unharmed
from tests.bench.figures import Figure, Target
from tests.bench.group import Group
from tests.bench.load import Observer
from tests.bench.site import Site
from tests.support.log.kafka import KafkaCluster
from tests.support.waiting import wait_until
from tools.commands import run

TIMES: Final = 5
TARGET: Final = Target("value", "at most", 0.1)
_BEFORE_SECONDS: Final = 1.5
_AFTER_SECONDS: Final = 4.0
_RECOVERY_SECONDS: Final = 60.0


@dataclass(frozen=True, slots=True)
class Loss:
    """One loss: the pause of writes, and the time from Kafka's recovery to the next acknowledged write."""

    pause_seconds: float
    added_seconds: float


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of killed brokers. This needs a testbed."""
    topic = site.create_topic(copies=SIZE)
    cluster = KafkaCluster(site.bootstrap_servers)
    with Group(site, topic, name="broker-loss", size=SIZE) as group:
        group.await_ready()
        site.say(f"{TIMES} times: the partition's broker is killed")
        losses = [_observe(group, cluster, topic, prefix=f"broker-loss-{number}-") for number in range(TIMES)]
    for name, title, seconds, target in (
        ("broker-loss", "no write acknowledged", [loss.pause_seconds for loss in losses], None),
        ("broker-loss-added", "from Kafka's new leader to a write", [loss.added_seconds for loss in losses], TARGET),
    ):
        yield Figure(
            name=name,
            title=f"broker killed: {title}, median of {TIMES}",
            unit="s",
            ours=statistics.median(seconds),
            our_note=f"longest {max(seconds):.3g}",
            target=target,
            details={"all": seconds},
        )


def _observe(group: Group, cluster: KafkaCluster, topic: str, *, prefix: str) -> Loss:
    group.await_leader()
    broker = cluster.leader(topic)
    survivors = _connect_to_others(cluster.bootstrap_servers, broker)

    def has_recovered() -> bool:
        leaders = (
            each.list_topics(topic, timeout=_RECOVERY_SECONDS).topics[topic].partitions[0].leader for each in survivors
        )
        return any(leader not in (broker, -1) for leader in leaders)

    with Observer([replica.url for replica in group.replicas], connections=CONNECTIONS, prefix=prefix) as observer:
        time.sleep(_BEFORE_SECONDS)
        killed_at = time.time()
        _fault("broker-kill", broker)
        wait_until(
            has_recovered, what="another leader of the partition", timeout_seconds=_RECOVERY_SECONDS, every_seconds=0.01
        )
        recovered_at = time.time()
        time.sleep(_AFTER_SECONDS)
        until = time.time()
        observation = observer.finish()
    require_unharmed(observation, [(replica.name, read_keys(replica, prefix)) for replica in group.replicas])
    _fault("broker-start", broker)
    wait_until(
        lambda: cluster.in_sync(topic) == SIZE, what="all copies to be in sync", timeout_seconds=_RECOVERY_SECONDS
    )
    resumed_at = min((at for at in observation.acknowledged.values() if at > recovered_at), default=until)
    return Loss(observation.write_silence(since=killed_at, until=until), resumed_at - recovered_at)


def _connect_to_others(bootstrap_servers: str, broker: int) -> list[AdminClient]:
    """Return a client for each broker except `broker`."""
    brokers = AdminClient({"bootstrap.servers": bootstrap_servers, "log_level": 0}).list_topics(timeout=10).brokers
    addresses = [f"{each.host}:{each.port}" for each in brokers.values() if each.id != broker]
    return [AdminClient({"bootstrap.servers": address, "log_level": 0}) for address in addresses]


def _fault(name: str, broker: int) -> None:
    run(os.environ["TESTBED"], "fault", name, str(broker), timeout_seconds=120)
