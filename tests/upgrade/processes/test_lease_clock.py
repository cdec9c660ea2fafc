"""A release without the lease clock follows, leads and donates beside today's, and no lease ends early."""

import json
import time

import pytest

from tests.support.replica.led_store import LedStore
from tests.support.waiting import wait_until
from tests.upgrade.leadership import transfer_leadership
from tests.upgrade.processes.test_mixed_replicas import await_matching_digest
from tests.upgrade.releases import RELEASE_0_4, for_each

LEASES = 1000  # a shorter log would be replayed
TTL_SECONDS = 3600


@pytest.fixture
def store(release, kafka_cluster, tmp_path):
    """A replica of today, which leads, and one of the release."""
    with kafka_cluster.new_topic("lease-clock") as topic:
        store = LedStore(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path)
        store.replicas[1].program = release.replica_program()
        try:
            for replica in store.replicas[:2]:
                replica.start(lease_seconds=10)  # so that a busy machine causes no election
                replica.await_ready()
                assert store.leader() is store.replicas[0]
            yield store
        finally:
            store.stop()


def ask(replica, method, target, body=None):
    with replica.client() as client:
        reply = client.request(method, target, **({} if body is None else {"body": json.dumps(body).encode()}))
    assert reply.status < 300, reply.body
    return reply


def elapsed_seconds(replica, lease):
    return TTL_SECONDS - ask(replica, "GET", f"/v1/leases/{lease}").json()["remainingSeconds"]


def keep_alive(replica, lease):
    """Return a check that a leader still gives the lease its promised time."""
    sent_at = time.monotonic()
    ask(replica, "POST", f"/v1/leases/{lease}/keepalive")
    return lambda leader: elapsed_seconds(leader, lease) <= time.monotonic() - sent_at + 0.1  # the answer is rounded


@for_each([RELEASE_0_4])
def test_digests_match_and_keepalives_hold_with_the_release_as_follower_leader_and_donor(release, store):
    new, old, third = store.replicas
    for first in range(0, LEASES, 125):
        puts = [{"put": f"k{number}", "value": "", "ttl": TTL_SECONDS} for number in range(first, first + 125)]
        ask(new, "POST", "/v1/txn", {"then": puts})
    idle, kept, kept_later = (ask(new, "POST", f"/v1/leases?ttl={TTL_SECONDS}").json()["id"] for _ in range(3))
    position = new.status()["log"]["position"]
    wait_until(lambda: elapsed_seconds(new, idle) > 20, what="some records of the clock", timeout_seconds=60)
    assert new.status()["log"]["position"] - position < LEASES / 2
    await_matching_digest(old)

    transfer_leadership(store, to=old)
    is_kept = keep_alive(old, kept)
    transfer_leadership(store, to=new)
    assert is_kept(new)
    await_matching_digest(old)

    new.kill()
    assert store.leader() is old
    third.start(lease_seconds=10)
    third.await_ready()
    assert third.status()["start"]["donor"] == old.name
    transfer_leadership(store, to=third)
    is_kept_later = keep_alive(third, kept_later)
    new.options["start-from"] = "log"
    new.start(lease_seconds=10)
    new.await_ready()
    transfer_leadership(store, to=new)
    assert (is_kept(new), is_kept_later(new)) == (True, True)
    for follower in (old, third):
        await_matching_digest(follower)
        assert len(follower.items()) == LEASES
