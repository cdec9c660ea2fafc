"""A store that fills gets more memory before it refuses a write, and says when it can't get more."""

import os
import time
from collections.abc import Callable

import pytest

from tests.support.cluster.kubectl import Manifest, condition_of
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

GROWING: Manifest = {
    "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"memory": "256Mi"}},
    "autoscaling": {"maxMemory": "1Gi"},
}
VALUES_PER_MEBIBYTE = 8
VALUE = os.urandom((1 << 20) // VALUES_PER_MEBIBYTE)


def start(store: Store, **spec: object) -> Store:
    store.apply(**GROWING, **spec)
    store.await_ready(timeout_seconds=400)
    store.await_service()
    return store


def write_mebibyte(store: Store, number: int) -> set[int]:
    """Write through the Service without retries, and return the statuses."""
    with store.through_service()() as client:
        return {client.put(b"%d/%d" % (number, part), VALUE).status for part in range(VALUES_PER_MEBIBYTE)}


def list_limits(store: Store) -> list[str]:
    """Return the memory limit of each replica, and check that none was killed."""
    path = f"/api/v1/namespaces/{store.namespace}/pods?labelSelector=app.kubernetes.io/component=replica"
    pods = store.cluster.request("GET", f"{path},sharedlog.dev/store={store.name}")["items"]
    for container in (each for pod in pods for each in pod["status"].get("containerStatuses", ())):
        assert container["restartCount"] == 0, container
        assert container["state"].get("terminated", {}).get("reason") != "OOMKilled", container
    return sorted(pod["spec"]["containers"][0]["resources"]["limits"]["memory"] for pod in pods)


def await_reason(store: Store, type_: str, reason: str) -> Manifest:
    def read() -> Manifest:
        condition = condition_of(store.get(), type_)
        assert condition.get("reason") == reason, condition
        return condition

    return wait_until(read, what=f"{type_} has the reason {reason}", timeout_seconds=120, every_seconds=1)


def test_a_store_that_fills_steadily_refuses_no_write_below_its_ceiling(make_store: Callable[[str], Store]) -> None:
    store = start(make_store("growing"))
    spec, began, shown = store.get()["spec"], time.monotonic(), None
    due = began
    for number in range(400):
        due = max(due + 1, time.monotonic() - 5)  # A long delay must not cause a burst.
        time.sleep(max(0, due - time.monotonic()))
        assert write_mebibyte(store, number) == {204}, f"at {number} MiB"
        reason = condition_of(store.get(), "Ready")["reason"]
        assert reason not in ("StoreNearlyFull", "StoreFull"), f"at {number} MiB"
        if (state := (reason, list_limits(store))) != shown or number == 399:
            print(f"{time.monotonic() - began:.0f} s, {number + 1} MiB: {state}")
            shown = state
    assert store.get()["status"]["memory"] == {"request": "1Gi", "limit": "1Gi"}
    refused_at = next(number for number in range(400, 520) if 507 in write_mebibyte(store, number))
    assert refused_at > 500
    assert await_reason(store, "Available", "StoreFull")["status"] == "False"
    await_reason(store, "MemoryLimited", "AtMaxMemory")
    assert (list_limits(store), store.get()["spec"]) == (["1Gi"] * spec["replicas"], spec)


def test_the_old_pod_serves_until_the_quota_allows_a_larger_one(make_store: Callable[[str], Store]) -> None:
    store = start(make_store("limited"), replicas=1, rollout={"maxSurge": 0, "maxUnavailable": 1})
    store.cluster.kubectl("create", "quota", "memory", "--hard=limits.memory=400Mi", namespace=store.namespace)
    pods = store.pods()
    assert all(write_mebibyte(store, number) == {204} for number in range(95))
    assert "exceeded quota" in await_reason(store, "MemoryLimited", "MemoryUnavailable")["message"]
    assert (write_mebibyte(store, 95), store.pods()) == ({204}, pods)
    assert condition_of(store.get(), "Available")["status"] == "True"
    store.cluster.kubectl("delete", "quota", "memory", namespace=store.namespace)
    assert not condition_of(store.await_ready(), "MemoryLimited")
    store.await_pods(1)
    assert list_limits(store) in (["512Mi"], ["1Gi"])  # a steady fill may take two steps at once


@pytest.mark.faults
def test_the_old_pod_serves_until_a_node_takes_a_larger_one(make_store: Callable[[str], Store]) -> None:
    store = start(make_store("crowded"), replicas=1)
    pods = store.pods()
    store.cluster.kubectl("cordon", "--selector=kubernetes.io/hostname")
    try:
        assert all(write_mebibyte(store, number) == {204} for number in range(95))
        assert "Unschedulable" in await_reason(store, "MemoryLimited", "MemoryUnavailable")["message"]
        assert (write_mebibyte(store, 95), [pod for pod in store.pods() if pod.is_ready]) == ({204}, pods)
    finally:
        store.cluster.kubectl("uncordon", "--selector=kubernetes.io/hostname")
    assert not condition_of(store.await_ready(), "MemoryLimited")


def test_a_small_store_grows_for_a_restore_and_for_a_start(make_store: Callable[[str], Store]) -> None:
    source = make_store("source")
    source.apply(replicas=1)
    source.await_ready()
    source.await_service()
    assert all(write_mebibyte(source, number) == {204} for number in range(200))
    clone = start(make_store("clone"), replicas=1, bootstrap={"store": {"name": source.name}})
    source.delete()
    start(source, replicas=1)  # Its topic has stayed, and does not fit into 256Mi.
    for store in (clone, source):
        assert store.get()["status"]["memory"]["limit"] in ("512Mi", "1Gi")
        with store.through_service()() as client:
            assert client.get(b"199/7").body == VALUE
