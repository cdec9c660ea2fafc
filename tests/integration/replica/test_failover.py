"""A kill and a graceful stop of the leader, with real processes on Kafka. `tests/simulation/` has the other scenarios.

The lease is so long that only the right mechanism explains the results. So no test depends on the machine's speed.
"""

import signal

import pytest

from tests.support.replica.client import key_path
from tests.support.replica.led_store import running_store

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def store(kafka_cluster, tmp_path_factory):
    options = {"lease-seconds": 60, "write-timeout-seconds": 25, "read-timeout-seconds": 10}
    with kafka_cluster.new_topic("failover") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        with running_store(log, tmp_path_factory.mktemp("store"), options) as store:
            yield store


def put(replica, value):
    with replica.client(timeout_seconds=30) as client:
        return client.request("PUT", key_path(b"key"), body=value, headers={"Idempotency-Key": value.decode()}).status


def read(replica):
    with replica.client() as client:
        return client.get(b"key", consistency="linearizable").body


def test_idle_standbys_replace_a_killed_leader_long_before_its_long_lease_ends(store):
    store.start()
    leader, followers = store.leader(), store.followers()
    assert put(leader, b"before") == 204
    leader.kill()
    assert put(followers[0], b"after") == 204  # without the refusal, a standby would wait for 30 s at least
    assert [read(follower) for follower in followers] == [b"after", b"after"]


def test_a_leader_that_is_told_to_stop_hands_over_and_no_write_fails(store):
    store.start()
    leader, (follower, _) = store.leader(), store.followers()
    changes = follower.metric("slkv_replica_leader_changes_total")
    leader.signal(signal.SIGTERM)
    with follower.client(timeout_seconds=30) as client:
        replies = [client.put(b"handed over", str(number).encode()) for number in range(200)]
    assert {reply.status for reply in replies} == {204}
    leader.kill()
    store.leader()
    assert follower.metric("slkv_replica_leader_changes_total") == changes + 1
