"""Replicas of a release and of today serve one store together, as during a rollout or a rollback."""

import itertools
import json
from functools import partial

import pytest

from tests.support.cluster.load import Load
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import HTTP_PORT, LedStore
from tests.support.waiting import wait_until
from tests.upgrade.leadership import transfer_leadership
from tests.upgrade.releases import each_release_that_joins_a_store

REQUESTS_PER_LEADER = 600


@pytest.fixture
def store(release, kafka_cluster, tmp_path):
    """A replica of the release, which leads, and one of today."""
    with kafka_cluster.new_topic("mixed") as topic:
        store = LedStore(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path)
        old, new, _ = store.replicas
        old.program = release.replica_program()
        try:
            for replica in (old, new):
                replica.start(lease_seconds=10, write_seconds=10)  # so that a busy machine causes no election
                replica.await_ready()
                assert store.leader() is old
            yield store
        finally:
            store.stop()


def use_each_kind_of_request(follower, prefix):
    """Send the requests that the load lacks through a follower, which passes them to a leader of the other version."""
    with follower.client() as client:
        put = partial(client.request, "PUT", f"/v1/kv/{prefix}-lock?ttl=60", body=b"ada")
        once = {"If-None-Match": "*", "Idempotency-Key": prefix}
        first, repeated, refused = put(headers=once), put(headers=once), put(headers={"If-None-Match": "*"})
        assert (first.status, repeated.status, refused.status) == (204, 204, 412)
        assert repeated.headers["idempotency-replayed"] == "true"
        lease = first.headers["slkv-lease"]
        transaction = {
            "if": [{"key": f"{prefix}-lock", "lease": lease}],
            "then": [{"put": f"{prefix}-report", "value": "done"}, {"get": f"{prefix}-lock"}],
        }
        result = client.request("POST", "/v1/txn", body=json.dumps(transaction).encode())
        assert (result.status, result.json()["succeeded"]) == (200, True)
        assert b'"ada"' in result.body
        assert client.request("POST", f"/v1/leases/{lease}/keepalive").json()["ttl"] == 60
        assert client.request("DELETE", f"/v1/leases/{lease}").status == 204
        assert client.request("POST", f"/v1/leases/{lease}/keepalive").status == 404
        assert client.get(f"{prefix}-lock".encode(), consistency="linearizable").status == 404


def repeat_at_the_other_version(first, second, key):
    """Send a write to one replica, and its repetition to the other."""
    replies = []
    for replica in (first, second):
        with replica.client() as client:
            replies.append(client.request("PUT", f"/v1/kv/{key}?ttl=600", body=b"1", headers={"Idempotency-Key": key}))
    assert [(reply.status, reply.headers.get("idempotency-replayed")) for reply in replies] == [
        (204, None),
        (204, "true"),
    ]


def await_matching_digest(follower):
    wait_until(lambda: follower.status()["digest"]["state"] == "matches", what="a matching digest", timeout_seconds=30)


@each_release_that_joins_a_store
def test_no_request_fails_and_no_write_is_lost_under_a_leader_of_either_version(release, store):
    old, new, _ = store.replicas
    hosts = itertools.cycle([old.host, new.host])  # each client changes between the replicas
    with Load(lambda: ReplicaClient(next(hosts), HTTP_PORT), clients=4) as load:
        for term, (leader, follower) in enumerate([(old, new), (new, old), (old, new)]):
            if term:
                transfer_leadership(store, to=leader)
            goal = load.requests + REQUESTS_PER_LEADER
            wait_until(lambda goal=goal: load.violations or load.requests > goal, what="load", timeout_seconds=30)
            assert (load.violations, load.retried) == ([], {})
            use_each_kind_of_request(follower, f"term{term}")
            repeat_at_the_other_version(follower, leader, f"term{term}-repeated")
            if release.has_digests:
                await_matching_digest(follower)
            assert store.leader() is leader
    assert (load.violations, load.retried) == ([], {})
    acknowledged = {key: value for record in load.records for key, value in record.acknowledged.items()}
    for replica in (old, new):
        with replica.client() as client:
            assert {key: client.get(key, consistency="linearizable").body for key in acknowledged} == acknowledged
    assert old.items() == new.items()
    assert [replica.metric("slkv_replica_foreign_records_total") for replica in (old, new)] == [0, 0]
