"""A store gets users and quotas during a rollout, and keeps them through a rollback."""

import base64
import json

import pytest

from tests.support.credentials import Credentials
from tests.support.replica.access import ADMIN, build_user
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import HTTP_PORT, LONG_TIMEOUTS, LedStore
from tests.support.waiting import wait_until
from tests.upgrade.leadership import transfer_leadership
from tests.upgrade.releases import each_release_without_tenants

ETCD_PORT = 2379
QUOTA_BYTES = 2000


@pytest.fixture
def store(release, kafka_cluster, tmp_path):
    """A replica of the release, which leads, and one of today. Both have the same access file."""
    access_file = tmp_path / "access.json"
    access_file.write_text(json.dumps({"users": [build_user("admin", "admin")], "defaultQuotaBytes": QUOTA_BYTES}))
    with kafka_cluster.new_topic("tenants") as topic:
        store = LedStore(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path)
        old, new, _ = store.replicas
        old.program = release.replica_program()
        new.options["etcd-user-management"] = "true"
        try:
            for replica in (old, new):
                replica.options |= {"etcd-port": ETCD_PORT, "access-file": access_file, **LONG_TIMEOUTS}
                start(replica)
                assert store.leader() is old
            yield store
        finally:
            store.stop()


def start(replica):
    replica.start(lease_seconds=30)  # so that a busy machine causes no election
    replica.await_ready()


def call(replica, method, **fields):
    """Call a method of etcd's JSON gateway as the admin, and return the response or the error."""
    with ReplicaClient(replica.host, ETCD_PORT, ADMIN, timeout_seconds=30) as client:
        return client.request("POST", f"/v3/{method}", body=json.dumps(fields).encode()).json()


def put(replica, credentials, key, size=1):
    """Return the status of a write."""
    with ReplicaClient(replica.host, HTTP_PORT, credentials, timeout_seconds=30) as client:
        return client.request("PUT", f"/v1/kv/{key}", body=bytes(size)).status


def add_tenant(replica):
    """Add a user who may use `a/`, and return its credentials."""
    keys = {"key": base64.b64encode(b"a/").decode(), "range_end": base64.b64encode(b"a0").decode()}
    assert "header" in call(replica, "auth/user/add", name="ada", password="secret")
    assert "header" in call(replica, "auth/role/add", name="a")
    assert "header" in call(replica, "auth/role/grant", name="a", perm={"permType": "READWRITE", **keys})
    assert "header" in call(replica, "auth/user/grant", user="ada", role="a")
    return Credentials(token=call(replica, "auth/authenticate", name="ada", password="secret")["token"])


def await_warnings(replica, reasons):
    def has_them():
        return [warning["reason"] for warning in replica.status()["warnings"]] == reasons

    wait_until(has_them, what=f"the warnings {reasons}", timeout_seconds=30)


@pytest.mark.timeout(600)
@each_release_without_tenants
def test_users_and_quotas_hold_under_a_new_leader_and_survive_a_rollback(release, store):
    old, new, _ = store.replicas

    # Today's leader enforces the quota for both replicas. The release does not know the user.
    transfer_leadership(store, to=new)
    ada = add_tenant(new)
    assert [put(new, ada, "a/1"), put(new, ada, "b/1"), put(old, ada, "a/1")] == [204, 403, 401]
    assert [put(new, ada, "a/2", QUOTA_BYTES), put(old, ADMIN, "a/2", QUOTA_BYTES)] == [507, 507]

    # The rollback: the release replays the topic, and leads. It ignores the quota, but the user's rights hold.
    old.kill()
    start(old)
    transfer_leadership(store, to=old)
    status = old.status()
    assert (status["warnings"], status["foreignRecords"], status["store"]["keys"]) == ([], 0, 1)
    await_warnings(new, ["QuotasNotEnforced"])
    assert [put(new, ada, "a/2", QUOTA_BYTES), put(new, ada, "b/1")] == [204, 403]
    assert old.logged("refused a peer") == []

    # The second upgrade: the user is still there, and the prefix is above its quota until `a/2` shrinks.
    new.kill()
    start(new)
    transfer_leadership(store, to=new)
    await_warnings(new, [])
    assert call(new, "auth/user/list")["users"] == ["ada"]
    assert [put(new, ada, "a/3"), put(new, ada, "a/2"), put(new, ada, "a/3")] == [507, 204, 204]


@each_release_without_tenants
@pytest.mark.slow
def test_the_release_forwards_the_user_of_a_write_and_follows_records_with_users(release, store):
    old, new, _ = store.replicas
    transfer_leadership(store, to=new)
    for replica in (old, new):
        with ReplicaClient(replica.host, HTTP_PORT, ADMIN, timeout_seconds=30) as client:
            path, once = f"/v1/kv/{replica.name}", {"Idempotency-Key": replica.name}
            assert client.request("PUT", path, body=b"1", headers=once).status == 204
    lists = []
    for replica in (old, new):
        with ReplicaClient(replica.host, HTTP_PORT, ADMIN, timeout_seconds=30) as client:
            lists.append(client.request("GET", "/v1/kv?consistency=linearizable").json()["items"])
    assert [item.pop("user") for item in lists[1] if item.pop("time")] == ["admin", "admin"]
    assert lists[0] == lists[1]
