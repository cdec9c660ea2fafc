"""Creates autoscaled stores, and reads the autoscaler's decisions."""

import json
from typing import Any

from tests.support.cluster.kubectl import Cluster, Manifest, condition_of
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until


def create_scaled(
    store: Store,
    *,
    replicas: int,
    cpu: str = "150m",
    down_seconds: int = 10,
    spec: Manifest | None = None,
    **autoscaling: Any,
) -> Store:
    """Create an autoscaled store, and wait until its Service answers. `replicas` is also the default minimum.

    Only the CPU limit and the waits before a scale-down differ from the defaults, unless the caller sets more.
    """
    behavior = {"scaleDown": {"stabilizationWindowSeconds": down_seconds, "periodSeconds": 5}}
    store.apply(
        replicas=replicas,
        resources={"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"cpu": cpu}},
        autoscaling={"mode": "BuiltIn", "minReplicas": replicas, "behavior": behavior, **autoscaling},
        **(spec or {}),
    )
    store.await_ready()
    store.await_pods(replicas)
    store.await_service()
    return store


def set_autoscaling(store: Store, **fields: Any) -> None:
    """Change fields of `spec.autoscaling`."""
    patch = json.dumps({"spec": {"autoscaling": fields}})
    store.cluster.kubectl("patch", "slkv", store.name, "--type=merge", "--patch", patch, namespace=store.namespace)


def annotate(store: Store, *annotations: str) -> None:
    """Set annotations of the store's resource, or remove those that end in `-`."""
    store.cluster.kubectl("annotate", "slkv", store.name, *annotations, namespace=store.namespace)


def count_of(store: Store) -> int:
    """Return the replica count of the store's Deployment."""
    deployment = store.cluster.request("GET", f"/apis/apps/v1/namespaces/{store.namespace}/deployments/{store.name}")
    count: int = deployment["spec"]["replicas"]
    return count


def condition(store: Store, kind: str) -> Manifest:
    """Return a condition of the store's scaling."""
    return condition_of(store.get(), kind)


def changes_of(store: Store) -> list[tuple[int, int, str]]:
    """Return the reported changes of the count as (from, to, reason), newest first. They trail the Deployment."""
    changes = store.get()["status"].get("scaling", {}).get("changes", [])
    return [(change["from"], change["to"], change["reason"]) for change in changes]


def leader_of(store: Store) -> Manifest:
    """Return `status.leader`, or an empty object without a leader."""
    leader: Manifest = store.get()["status"].get("leader", {})
    return leader


def await_reason(store: Store, kind: str, reason: str, *, containing: str = "") -> Manifest:
    """Wait until a condition has this reason and this text in its message. Return the condition."""

    def reported() -> Manifest:
        found = condition(store, kind)
        assert found.get("reason") == reason, found
        assert containing in found["message"], found
        return found

    return wait_until(reported, what=f"{kind} has the reason {reason}", timeout_seconds=150, every_seconds=0.5)


def list_node_zones(cluster: Cluster) -> dict[str, str]:
    """Return the zone of each node."""
    nodes = [node["metadata"] for node in cluster.request("GET", "/api/v1/nodes")["items"]]
    return {node["name"]: node["labels"].get("topology.kubernetes.io/zone", "") for node in nodes}


def zones_of(store: Store) -> dict[str, str]:
    """Return the zone of each scheduled pod of the store."""
    zones = list_node_zones(store.cluster)
    path = f"/api/v1/namespaces/{store.namespace}/pods?labelSelector=sharedlog.dev/store={store.name}"
    pods = store.cluster.request("GET", path)["items"]
    return {pod["metadata"]["name"]: zones[pod["spec"]["nodeName"]] for pod in pods if "nodeName" in pod["spec"]}
