"""The CRD on a real API server: defaults, immutable fields, subresources and printer columns."""

import pytest

from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import MERGE, RESOURCES, KubeApi, build_store, connect
from tests.support.operator.objects import build_autoscaling
from tests.system.operator.crd_specs import FULL_TEMPLATE, Manifest, try_create, with_topic
from tools.environment import Environment

pytestmark = pytest.mark.asyncio


@pytest.mark.parametrize(
    "autoscaling", [{}, {"mode": "BuiltIn"}, {"behavior": {}}, {"behavior": {"scaleUp": {}}}], ids=str
)
async def test_partial_autoscaling_settings_get_defaults(
    cluster: Cluster, environment: Environment, autoscaling: Manifest
) -> None:
    manifest = build_store("default")
    manifest["spec"]["autoscaling"] = autoscaling
    _, answer = await try_create(environment, manifest)
    assert answer["spec"]["autoscaling"] == build_autoscaling(mode=autoscaling.get("mode", "None"))


async def test_defaults_are_filled_in(cluster: Cluster, environment: Environment) -> None:
    manifest = build_store("default")
    del manifest["spec"]["topic"]
    _, answer = await try_create(environment, manifest)
    assert answer["spec"] == {
        "kafka": {"bootstrapServers": "kafka:9092"},
        "topic": {
            "replicationFactor": 3,
            "minInSyncReplicas": 2,
            "adoptionPolicy": "IfCompatible",
            "driftPolicy": "Enforce",
            "reclaimPolicy": "Retain",
            "allowDataLoss": False,
        },
        "writeMode": "Leader",
        "leader": {"leaseSeconds": 3},
        "reads": {"defaultConsistency": "Eventual", "maxLagSeconds": 1, "shedAtLagSeconds": 30},
        "suspend": False,
        "replicas": 3,
        "autoscaling": build_autoscaling(),
        "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}},
        "access": {"mode": "Authenticated"},
        "tls": {"mode": "Enabled", "caOverlapSeconds": 86400},
        "networkPolicy": {"enabled": True},
        "service": {"type": "ClusterIP"},
    }


async def change(api: KubeApi, namespace: str, spec: Manifest) -> tuple[int, Manifest]:
    path = f"{RESOURCES.format(namespace=namespace)}/store"
    return await api.request("PATCH", path, body={"spec": spec}, content_type=MERGE)


@pytest.mark.parametrize(
    ("before", "after"), [("one", "two"), ("one", None), (None, "one")], ids=["changed", "removed", "added"]
)
async def test_the_topic_name_is_immutable(
    environment: Environment, namespace: str, before: str | None, after: str | None
) -> None:
    async with connect(environment.kubeconfig) as api:
        name = {} if before is None else {"name": before}
        await api.create("SharedLogKV", build_store(namespace, **with_topic(**name)))
        status, answer = await change(api, namespace, {"topic": {"name": after}})
        assert status == 422
        assert "topic.name is immutable" in answer["message"]


async def test_the_topic_name_changes_with_move_from_and_back(environment: Environment, namespace: str) -> None:
    async with connect(environment.kubeconfig) as api:
        await api.create("SharedLogKV", build_store(namespace))
        assert (await change(api, namespace, {"topic": {"name": "new", "moveFrom": "id"}}))[0] == 200
        assert (await change(api, namespace, {"topic": {"name": None, "moveFrom": None}}))[0] == 200
        assert (await change(api, namespace, {"topic": {"name": "new"}}))[0] == 422


@pytest.mark.parametrize(
    ("state", "name", "answer"), [("Holding", "new", 200), ("Restoring", "new", 422), (None, "bound", 200)]
)
async def test_the_topic_name_changes_during_a_rescue_or_back_to_the_bound_topic(
    environment: Environment, namespace: str, state: str | None, name: str, answer: int
) -> None:
    async with connect(environment.kubeconfig) as api:
        await api.create("SharedLogKV", build_store(namespace, **with_topic(name="one")))
        status = {"topic": {"name": "bound", "id": "1"}, "rescue": state and {"topicId": "1", "state": state}}
        path = f"{RESOURCES.format(namespace=namespace)}/store/status"
        assert (await api.request("PATCH", path, body={"status": status}, content_type=MERGE))[0] == 200
        assert (await change(api, namespace, {"topic": {"name": name}}))[0] == answer


async def test_everything_else_can_be_changed(environment: Environment, namespace: str) -> None:
    async with connect(environment.kubeconfig) as api:
        await api.create("SharedLogKV", build_store(namespace, **with_topic(name="fixed")))
        changes: list[Manifest] = [
            {"topic": {"name": "fixed", "config": {"segment.ms": "60000"}}},
            {"topic": {"reclaimPolicy": "Delete", "allowDataLoss": True}},
            {"topic": {"adoptionPolicy": "Always", "driftPolicy": "Warn"}},
            {"topic": {"replicationFactor": 3, "minInSyncReplicas": 2}},
            {"kafka": {"bootstrapServers": "other:9092"}},
            {"topic": {"reclaimPolicy": "Retain"}, "writeMode": "ReadOnly"},
            {"leader": {"leaseSeconds": 5}, "reads": {"defaultConsistency": "Bounded"}},
            {"replicas": 5, "image": "x", "resources": {"limits": {"cpu": 1}}, "podTemplate": FULL_TEMPLATE},
        ]
        for spec in changes:
            status, answer = await change(api, namespace, spec)
            assert status == 200, answer["message"]


async def test_the_write_mode_can_change_between_leader_and_leaderless(
    environment: Environment, namespace: str
) -> None:
    async with connect(environment.kubeconfig) as api:
        await api.create("SharedLogKV", build_store(namespace))
        for mode in ("Leaderless", "Leader"):
            status, answer = await change(api, namespace, {"writeMode": mode})
            assert status == 200, answer["message"]


async def test_a_read_only_store_cannot_become_writable(environment: Environment, namespace: str) -> None:
    async with connect(environment.kubeconfig) as api:
        await api.create("SharedLogKV", build_store(namespace, writeMode="ReadOnly"))
        for mode in ("Leaderless", "Leader"):
            status, answer = await change(api, namespace, {"writeMode": mode})
            assert status == 422
            assert "writeMode cannot be changed from ReadOnly" in answer["message"]


async def test_status_and_scale_are_subresources(environment: Environment, namespace: str) -> None:
    async with connect(environment.kubeconfig) as api:
        created = await api.create("SharedLogKV", {**build_store(namespace), "status": {"replicas": 7}})
        assert created["status"] == {"observedGeneration": -1}
        status = {"replicas": 2, "selector": "a=b", "lagSeconds": 0}
        await api.patch("SharedLogKV", namespace, "store", {"status": status}, part="/status")
        scale = await api.patch("SharedLogKV", namespace, "store", {"spec": {"replicas": 4}}, part="/scale")
        assert scale["status"] == {"replicas": 2, "selector": "a=b"}
        body = await api.get("SharedLogKV", namespace, "store")
        assert body is not None
        assert (body["spec"]["replicas"], body["metadata"]["generation"]) == (4, 2)


async def test_kubectl_get_shows_the_health(cluster: Cluster, environment: Environment, namespace: str) -> None:
    async with connect(environment.kubeconfig) as api:
        await api.create("SharedLogKV", build_store(namespace))
        moment = "2026-01-01T00:00:00Z"
        ready = {"type": "Ready", "status": "True", "reason": "Serving", "message": "", "lastTransitionTime": moment}
        status = {
            "replicaSummary": "3/3",
            "lagSeconds": 0,
            "topic": {"name": "t", "id": "i"},
            "leader": {"name": "store-1", "term": 7},
            "backup": {"lastSuccess": {"job": "j", "completionTime": "2001-01-01T00:00:00Z"}},
            "conditions": [ready, {**ready, "type": "Available"}, {**ready, "type": "BackedUp", "status": "False"}],
        }
        await api.patch("SharedLogKV", namespace, "store", {"status": status}, part="/status")
    header, row = cluster.kubectl("get", "slkv", namespace=namespace).splitlines()
    assert header.split() == ["NAME", "READY", "STATUS", "LEADER", "LAG", "BACKUP", "AGE"]
    assert row.split()[:5] == ["store", "3/3", "Serving", "store-1", "0"]
    assert row.split()[5].endswith("y")
    header, row = cluster.kubectl("get", "slkv", "--output", "wide", namespace=namespace).splitlines()
    assert header.split()[7:] == ["AVAILABLE", "BACKEDUP", "MODE", "TOPIC", "SCALING"]
    assert row.split()[7:] == ["True", "False", "Leader", "t"]
    assert "sharedlogkv" not in cluster.kubectl("get", "all", "--output", "name", namespace=namespace)
    assert "store" in cluster.kubectl("get", "sharedlog", namespace=namespace)
