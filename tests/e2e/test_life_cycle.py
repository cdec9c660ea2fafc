"""Node drains, leader transfers, suspension and changes of the write mode, on real nodes."""

import contextlib
import http.client
import json
from collections.abc import Callable, Iterator

import pytest

from tests.support.cluster.kubectl import Cluster, condition_of
from tests.support.cluster.load import Load
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until


@pytest.fixture
def nodes(cluster: Cluster) -> Iterator[list[str]]:
    """The names of the nodes. All nodes are uncordoned afterwards."""
    found = [node["metadata"]["name"] for node in json.loads(cluster.kubectl("get", "nodes", "--output=json"))["items"]]
    yield found
    for node in found:
        cluster.kubectl("uncordon", node)


def leader_of(store: Store) -> str:
    return str(store.get()["status"].get("leader", {}).get("name"))


def assert_nothing_lost(store: Store, load: Load) -> None:
    """Assert that every replica has every acknowledged write."""
    with store.clients(store.await_pods(3)) as clients:
        for client in clients:
            for record in load.records:
                for key, value in record.acknowledged.items():
                    assert client.get(key, consistency="linearizable").body == value


@pytest.mark.faults
@pytest.mark.timeout(600)
@pytest.mark.slow
def test_draining_each_node_in_turn_under_load_fails_no_read_twice_and_loses_no_write(
    store: Store, cluster: Cluster, nodes: list[str]
) -> None:
    before = {pod.uid for pod in store.await_pods(3)}
    with Load(store.through_service(), clients=4) as load:
        wait_until(lambda: load.requests > 400 or load.violations, what="the load runs", timeout_seconds=60)
        for node in nodes:
            # Evict only this store's pods.
            words = (f"--pod-selector=sharedlog.dev/store={store.name}", "--timeout=150s")
            cluster.kubectl("drain", node, *words, namespace=store.namespace, seconds=170)
            store.await_ready()
            cluster.kubectl("uncordon", node)
        reached = load.requests
        wait_until(lambda: load.requests > reached + 200 or load.violations, what="more requests", timeout_seconds=60)
    assert load.violations == []
    assert load.read_tries <= 2, load.retried
    assert not before & {pod.uid for pod in store.await_pods(3)}, "a pod was not drained"
    assert_nothing_lost(store, load)


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_a_requested_leader_transfer_loses_no_write(store: Store) -> None:
    former = leader_of(store)
    standby = next(pod.name for pod in store.await_pods(3) if pod.name != former)
    with Load(store.through_service(), clients=2) as load:
        wait_until(lambda: load.requests > 100 or load.violations, what="the load runs", timeout_seconds=60)
        store.cluster.kubectl(
            "annotate", "slkv", store.name, f"sharedlog.dev/transfer-leader={standby}", namespace=store.namespace
        )
        wait_until(lambda: leader_of(store) == standby, what=f"{standby} leads", timeout_seconds=60)
        reached = load.requests
        wait_until(lambda: load.requests > reached + 100 or load.violations, what="more requests", timeout_seconds=60)
    assert load.violations == []
    wait_until(
        lambda: (
            "annotations" not in store.get()["metadata"]
            or "sharedlog.dev/transfer-leader" not in store.get()["metadata"]["annotations"]
        ),
        what="the annotation is taken off",
        timeout_seconds=30,
    )
    assert_nothing_lost(store, load)


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_a_suspended_store_runs_no_pod_and_wakes_with_its_data(store: Store) -> None:
    topic_id = store.get()["status"]["topic"]["id"]
    with store.clients(store.await_pods(3)[:1]) as (client,):
        token = client.put(b"kept", b"value").token
    store.apply(replicas=3, suspend=True)
    wait_until(
        lambda: condition_of(store.get(), "Ready").get("reason") == "Suspended" and not store.pods(),
        what="no pod runs",
        timeout_seconds=120,
    )
    assert store.get()["status"]["topic"]["id"] == topic_id
    store.apply(replicas=3, suspend=False)
    store.await_ready()
    with store.clients(store.await_pods(3)) as clients:
        assert [client.get(b"kept", token=token).body for client in clients] == [b"value"] * 3
    assert store.warnings() == []


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_changing_the_write_mode_keeps_reads_working_and_loses_no_write(
    make_store: Callable[[str], Store],
) -> None:
    store = make_store("changing")
    store.apply(replicas=3, writeMode="Leaderless")
    store.await_ready()
    with store.clients(store.await_pods(3)[:1]) as (client,):
        tokens = [client.put(b"key-%d" % number, b"value-%d" % number).token for number in range(100)]
    connect = store.through_service()

    def is_read() -> bool:
        """Return True if a read succeeds. A failed connection is retried once."""
        for _ in range(2):
            with contextlib.suppress(OSError, http.client.HTTPException), connect() as client:
                return client.get(b"key-99", token=tokens[-1]).body == b"value-99"
        return False

    def is_changed() -> bool:
        reads.append(is_read())
        found = store.get()
        ready = condition_of(found, "Ready")
        reasons.add(str(ready.get("reason")))
        return ready.get("status") == "True" and ready["observedGeneration"] == found["metadata"]["generation"]

    reasons: set[str] = set()
    reads: list[bool] = []
    store.apply(replicas=3, writeMode="Leader")
    wait_until(is_changed, what="the store is Ready in its new mode", timeout_seconds=300)
    assert all(reads), f"{reads.count(False)} of {len(reads)} reads failed"
    assert "WriteModeChanging" in reasons
    assert leader_of(store) in {pod.name for pod in store.await_pods(3)}
    with store.clients(store.await_pods(3)) as clients:
        token = clients[0].put(b"after", b"value").token
        assert [len(client.items()) for client in clients if client.get(b"after", token=token).body] == [101] * 3
