"""Reads while the log does not answer: those with a bound are refused beyond it, and the others tell their age."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.breakage import breaking
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.client import Reply
from tests.support.replica.led_store import LedReplica, LedStore, running_store
from tests.support.waiting import wait_until
from tools.environment import Environment

pytestmark = [pytest.mark.faults, pytest.mark.timeout(600)]

BOUND_MS = 200
RECOVERY_SECONDS = 60.0


@pytest.fixture
def topic(kafka_cluster: KafkaCluster) -> Iterator[str]:
    """An empty topic."""
    with kafka_cluster.new_topic("bounded") as topic:
        yield topic


@pytest.fixture
def store(kafka_cluster: KafkaCluster, topic: str, tmp_path: Path) -> Iterator[LedStore]:
    """A store on this topic."""
    log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
    with running_store(log, tmp_path, {"write-timeout-seconds": 10}) as store:
        yield store


def read(replica: LedReplica, query: str) -> Reply:
    """The answer to a read of the one key."""
    with replica.client() as client:
        return client.request("GET", f"/v1/kv/key?{query}")


def test_a_bounded_read_is_refused_once_the_map_may_be_older_than_its_bound(
    store: LedStore, kafka_cluster: KafkaCluster, topic: str, environment: Environment
) -> None:
    follower, other = store.followers()
    bounded = f"consistency=bounded&max_lag_ms={BOUND_MS}"
    with other.client() as client:
        written = client.put(b"key", b"1")
    wait_until(
        lambda: read(follower, bounded).headers.get("etag") == written.headers["etag"],
        what="the write at the follower",
        timeout_seconds=RECOVERY_SECONDS,
    )
    broker = str(kafka_cluster.leader(topic))
    with breaking(environment) as fault:
        fault("broker-pause", broker)

        def refused() -> Reply | None:
            reply = read(follower, bounded)
            return None if reply.status == 200 else reply

        reply = wait_until(refused, what="a refusal", timeout_seconds=RECOVERY_SECONDS)
        assert reply.status in (503, 504)
        assert reply.headers["retry-after"] == "1"
        wait_until(
            lambda: int(read(follower, "consistency=eventual").headers["slkv-lag-ms"]) > BOUND_MS,
            what="the lag to show",
            timeout_seconds=RECOVERY_SECONDS,
        )
        assert read(follower, "consistency=eventual").body == b"1"
    wait_until(lambda: read(follower, bounded).status == 200, what="a bounded read", timeout_seconds=RECOVERY_SECONDS)
