"""A store gets etcd's API during a rollout, and loses it in a rollback."""

import base64
import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.log.kafka import COMPACTED
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import LedStore
from tests.support.waiting import wait_until
from tests.upgrade.leadership import transfer_leadership
from tests.upgrade.releases import each_release_without_etcd_api

ETCD_PORT = 2379
LARGE = bytes(1500 << 10)
"""A value above the limit of the HTTP API."""
LONG_SECONDS = 30
RAISED_REVISION = 10**9


@pytest.fixture
def store(release, kafka_cluster, tmp_path):
    """A replica of the release, which leads, and two of today. Writes wait long at the first of these."""
    with kafka_cluster.new_topic("rollout", config={**COMPACTED, "max.message.bytes": str(2 << 20)}) as topic:
        store = LedStore(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path)
        old, patient, impatient = store.replicas
        old.program = release.replica_program()
        patient.options["etcd-port"] = impatient.options["etcd-port"] = ETCD_PORT
        patient.options["read-timeout-seconds"] = LONG_SECONDS
        try:
            start(old)
            assert store.leader() is old
            impatient.start(lease_seconds=30, write_seconds=0.5)
            start(patient)
            impatient.await_ready()
            yield store
        finally:
            store.stop()


def start(replica):
    replica.start(lease_seconds=30, write_seconds=LONG_SECONDS)  # so that a busy machine causes no election
    replica.await_ready()


def encode(data):
    return base64.b64encode(data).decode()


def call(replica, method, **fields):
    """Call a method of etcd's JSON gateway, and return the response or the error."""
    with ReplicaClient(replica.host, ETCD_PORT, timeout_seconds=2 * LONG_SECONDS) as client:
        return client.request("POST", f"/v3/{method}", body=json.dumps(fields).encode()).json()


def create(replica, key):
    """Create a key by a transaction, which an earlier release does not know."""
    absent = {"key": encode(key), "target": "CREATE", "create_revision": 0}
    return call(replica, "kv/txn", compare=[absent], success=[{"request_put": {"key": encode(key)}}])


def read_all(replica):
    with replica.client() as client:
        assert client.get(b"none", consistency="linearizable").status == 404
    return replica.items()


def check_old_leader_gets_only_what_it_knows(store):
    old, patient, impatient = store.replicas
    assert "header" in call(patient, "kv/put", key=encode(b"plain"), value=encode(b"1"))
    assert call(patient, "kv/range", key=encode(b"plain"))["count"] == "1"
    refusals = [
        create(impatient, b"refused"),
        call(impatient, "sharedlogkv/raise-revision", revision=2 * RAISED_REVISION),
        call(impatient, "kv/put", key=encode(b"refused"), value=encode(LARGE)),
        call(impatient, "kv/compaction", revision=call(patient, "kv/range", key=encode(b"a"))["header"]["revision"]),
    ]
    assert {refusal["message"] for refusal in refusals} == {"etcdserver: no leader"}
    assert "refused" not in read_all(old)
    assert old.logged("refused a peer") == []


def use_the_new_operations(follower):
    """Send large requests and get a large result through a follower. Return the revision of the `Compact`."""
    assert "header" in call(follower, "sharedlogkv/raise-revision", revision=RAISED_REVISION)
    assert call(follower, "lease/grant", ID=-5, TTL=9_000_000_000)["ID"] == "-5"
    assert call(follower, "lease/timetolive", ID=-5)["grantedTTL"] == "9000000000"
    for number in range(5):
        assert "header" in call(follower, "kv/put", key=encode(b"large%d" % number), value=encode(LARGE), lease=-5)
    read = {"request_range": {"key": encode(b"large"), "range_end": encode(b"largf")}}
    delete = {"request_delete_range": {"key": encode(b"large1"), "range_end": encode(b"largf")}}
    result = call(follower, "kv/txn", success=[read, delete])
    assert [item["value"] for item in result["responses"][0]["response_range"]["kvs"]] == [encode(LARGE)] * 5
    revision = int(result["header"]["revision"])
    assert "header" in call(follower, "kv/compaction", revision=revision)
    return revision


def check_compacted(replica, revision):
    assert call(replica, "kv/range", key=encode(b"large0"), revision=revision)["count"] == "1"
    assert "compacted" in call(replica, "kv/range", key=encode(b"large0"), revision=revision - 1)["message"]


@pytest.mark.timeout(600)
@each_release_without_etcd_api
def test_the_new_operations_wait_for_a_new_leader_and_their_data_survives_a_rollback(release, store):
    old, patient, impatient = store.replicas
    check_old_leader_gets_only_what_it_knows(store)

    with ThreadPoolExecutor() as threads:
        created = threads.submit(create, patient, b"waited")
        wait_until(
            lambda: patient.metric("slkv_replica_forward_waiting_writes"), what="a held write", timeout_seconds=30
        )
        transfer_leadership(store, to=impatient)
        assert created.result()["succeeded"]
    compacted = use_the_new_operations(patient)
    check_compacted(patient, compacted)
    items = read_all(patient)
    assert (read_all(old), sorted(items)) == (items, ["large0", "plain", "waited"])

    # The rollback: the release replays the topic, and leads again.
    old.kill()
    start(old)
    transfer_leadership(store, to=old)
    assert read_all(old) == items
    status = old.status()
    assert (status["warnings"], status["foreignRecords"], status["store"]["leases"]) == ([], 0, 1)
    check_old_leader_gets_only_what_it_knows(store)

    patient.kill()
    start(patient)
    check_compacted(patient, compacted)
    assert int(call(patient, "kv/put", key=encode(b"last"))["header"]["revision"]) > compacted > RAISED_REVISION
