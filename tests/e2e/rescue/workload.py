"""The data and the clients of a store that is rescued."""

import base64
import http.client
import json
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from tests.e2e.filling import write_keys
from tests.support.cluster.kubectl import Manifest, Pod, condition_of
from tests.support.cluster.store import Store
from tests.support.replica.accounts import basic, password_of
from tests.support.replica.client import ReplicaClient
from tests.support.replica.client_threads import ClientThreads
from tests.support.waiting import wait_until

ETCD_PORT = 2379
LEASES = 20
AS_TENANT = {"Authorization": basic("tenant")}
_PAUSE_SECONDS = 0.02
_CONNECTION_ERRORS = (OSError, http.client.HTTPException)


def create_store(store: Store, *, keys: int, **spec: object) -> None:
    """Start three replicas with keys and leases, the user `shop` of the spec, and `tenant` from etcd's API."""
    store.cluster.apply_secret("shop", {"token": _name_token(store)}, namespace=store.namespace)
    rules = [{"prefix": "load/", "actions": ["read", "write"]}]
    store.apply(
        replicas=3,
        access={"users": [{"name": "shop", "rules": rules, "tokenSecretRefs": [{"name": "shop", "key": "token"}]}]},
        etcd={"enabled": True, "userManagement": True},
        topic={"config": {"segment.bytes": str(1 << 20)}},  # so that the log has a middle
        **spec,
    )
    store.await_ready(timeout_seconds=300)
    store.await_service()
    pods = store.await_pods(3)[:1]
    span = {"key": base64.b64encode(b"tenant/").decode(), "range_end": base64.b64encode(b"tenant0").decode()}
    with store.clients(pods, port=ETCD_PORT) as (etcd,), store.clients(pods) as (client,):
        for path, fields in {
            "user/add": {"name": "tenant", "password": password_of("tenant")},
            "role/add": {"name": "tenant"},
            "role/grant": {"name": "tenant", "perm": {"permType": "READWRITE", **span}},
            "user/grant": {"user": "tenant", "role": "tenant"},
        }.items():
            assert etcd.request("POST", f"/v3/auth/{path}", body=json.dumps(fields).encode()).status == 200
        assert client.put(b"load/first", b"first").status == 204
        for number in range(LEASES):
            lease = client.request("POST", "/v1/leases?ttl=3600", headers=AS_TENANT).json()["id"]
            written = client.request("PUT", f"/v1/kv/tenant/{number}?lease={lease}", body=b"x", headers=AS_TENANT)
            assert written.status == 204, written
    write_keys(store, keys)


def _name_token(store: Store) -> str:
    return f"the-token-of-the-shop-in-{store.namespace}"


def read_memory(store: Store, pod: Pod, *, consistency: str = "eventual") -> dict[tuple[str, str], Manifest]:
    """Return each key, lease, user and role of a replica, by its kind and name. Keys have their times and users."""
    with store.clients([pod]) as (client,):
        (summary,) = _read_pages(client, f"/v1/backup?accounts=all&format=3&consistency={consistency}")
        found = {(kind, each["name"]): each for kind in ("users", "roles") for each in summary["accounts"][kind]}
        for page in _read_pages(client, "/v1/backup/leases?limit=1000"):
            found |= {("leases", each["id"]): each for each in page["leases"]}
        for page in _read_pages(client, "/v1/backup/keys?limit=1000"):
            pairs = zip(page["items"], page["origins"], strict=True)
            found |= {("keys", item["key"]): item | origin for item, origin in pairs}
    return found


def _read_pages(client: ReplicaClient, target: str) -> Iterator[Manifest]:
    cursor = ""
    while cursor is not None:
        reply = client.request("GET", target + (cursor and f"&cursor={cursor}"))
        assert reply.status == 200, reply
        yield (page := reply.json())
        cursor = page.get("cursor")


class Workload(ClientThreads):
    """Two writers and a reader. They keep the Service's address, the CA and the token with which they began.

    Attributes:
        acknowledged: the version of each written key. No key is sent twice.
        reads: the number of right answers to eventual reads.
        failed_reads: all other outcomes.
    """

    def __init__(self, store: Store) -> None:
        self.acknowledged: dict[str, int] = {}
        self.reads = 0
        self.failed_reads: list[object] = []
        self._connect = store.through_service(replace(store.credentials(), token=_name_token(store)))
        super().__init__("workload", [partial(self._write, "a"), partial(self._write, "b"), self._read])

    def await_writes(self) -> None:
        """Wait for further acknowledged writes."""
        count = len(self.acknowledged) + 50
        wait_until(lambda: len(self.acknowledged) > count, what="the store takes writes", timeout_seconds=120)

    def check_reads(self) -> None:
        """Wait for further reads, and check that none has ever failed."""
        count = self.reads + 50
        wait_until(lambda: self.failed_reads or self.reads > count, what="the store answers", timeout_seconds=120)
        assert not self.failed_reads[:5]

    def _list_clients(self) -> Iterator[ReplicaClient]:
        """Yield a client for each request. A new connection may reach another replica."""
        while True:
            with self._connect() as client:
                for _ in range(25):
                    if self._stop.wait(_PAUSE_SECONDS):
                        return
                    yield client

    def _write(self, name: str) -> None:
        for number, client in enumerate(self._list_clients()):
            try:
                reply = client.put((key := f"load/{name}/{number}").encode(), b"value")
            except _CONNECTION_ERRORS:
                continue
            if reply.status == 204:
                self.acknowledged[key] = int(reply.headers["etag"].strip('"'))

    def _read(self) -> None:
        for client in self._list_clients():
            try:
                outcome: object = client.get(b"load/first", consistency="eventual").body
            except _CONNECTION_ERRORS as error:
                outcome = error
            if outcome == b"first":
                self.reads += 1
            else:
                self.failed_reads.append(outcome)


def read_applied(store: Store, pods: list[Pod]) -> dict:
    """Return all that any of these pods has. They must still run, and be Ready."""
    assert set(pods) <= set(store.pods())
    return {name: entry for pod in pods for name, entry in read_memory(store, pod).items()}


def check_rescued(store: Store, applied: dict, workload: Workload) -> None:
    """Check that the store is healthy, and has the `applied` entries, all acknowledged writes, and its users."""
    for pod in store.await_pods(3):
        found = read_memory(store, pod, consistency="linearizable")
        assert not [(entry, found.get(name)) for name, entry in applied.items() if found.get(name) != entry][:5]
        for key, version in workload.acknowledged.items():
            assert (found["keys", key]["version"], found["keys", key]["user"]) == (version, "shop")
    leased = applied["keys", "tenant/0"]
    assert (leased["user"], "time" in leased) == ("tenant", True)
    with store.through_service()() as client:
        assert client.request("POST", f"/v1/leases/{leased['lease']}/keepalive", headers=AS_TENANT).status == 200
        assert client.request("GET", "/v1/kv/load/first", headers=AS_TENANT).status == 403
    resource = store.await_ready()
    assert not condition_of(resource, "LastCopy")
    assert condition_of(resource, "TopicReady")["reason"] != "WritesLost"
