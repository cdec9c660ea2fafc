"""The life of a store on a real API server: at rest, edited by others, suspended, paused, planned."""

from typing import Any

import pytest

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from tests.support.cluster.kubernetes import KubeApi, condition, until
from tests.support.cluster.live_store import CHILDREN, Store, applied_mark, is_absent
from tests.system.operator.gitops import compute_health

pytestmark = pytest.mark.asyncio

Manifest = dict[str, Any]

PAUSED, PLAN = "sharedlog.dev/paused", "sharedlog.dev/plan"


async def serve(store: Store) -> None:
    """Marks pods as Ready in place of a kubelet, until the Deployment is rolled out."""
    ready = {"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}

    async def is_crd_installed() -> bool:
        for pod in await store.api.list("Pod", store.namespace):
            status = {"status": {"phase": "Running", "conditions": [ready]}}
            await store.api.patch("Pod", store.namespace, pod["metadata"]["name"], status, part="/status")
        deployment = await store.read("Deployment")
        status, wanted = deployment["status"], deployment["spec"]["replicas"]
        counts = {status.get(name) for name in ("replicas", "updatedReplicas", "availableReplicas")}
        return status.get("observedGeneration") == deployment["metadata"]["generation"] and counts == {wanted}

    await until(is_crd_installed, what="a Deployment with all its replicas")


async def versions(store: Store) -> dict[str, str]:
    """Returns the resourceVersions of the store and of the children that no other controller writes."""
    kinds = ("SharedLogKV", *(kind for kind in CHILDREN if kind not in ("Deployment", "PodDisruptionBudget")))
    return {kind: (await store.read(kind))["metadata"]["resourceVersion"] for kind in kinds}


async def test_an_idle_store_and_its_children_are_not_written(store: Store) -> None:
    await store.create()
    await store.reconcile()
    await serve(store)

    async def is_stable() -> bool:
        before = await versions(store)
        await store.reconcile()
        return await versions(store) == before

    await until(is_stable, what="a store at rest", every_seconds=0.5, timeout_seconds=60)
    before, marks = await versions(store), [await applied_mark(store, kind) for kind in CHILDREN]
    for _ in range(5):
        await store.reconcile()
    assert await versions(store) == before
    assert [await applied_mark(store, kind) for kind in CHILDREN] == marks


@pytest.mark.parametrize("kind", CHILDREN)
async def test_a_deleted_child_is_recreated(store: Store, kind: str) -> None:
    await store.create()
    await store.reconcile()
    former = (await store.read(kind))["metadata"]["uid"]
    await store.api.delete(kind, store.namespace, store.name, propagationPolicy="Background")
    await store.reconcile()
    found = await store.read(kind)
    assert found["metadata"]["uid"] != former
    assert found["metadata"]["ownerReferences"][0]["uid"] == (await store.read())["metadata"]["uid"]


EDITS: dict[str, Manifest] = {
    "Deployment": {"spec": {"replicas": 9}},
    "Service": {"spec": {"selector": {"sharedlog.dev/store": "other"}}},
    "NetworkPolicy": {"spec": {"policyTypes": ["Egress"]}},
    "PodDisruptionBudget": {"spec": {"maxUnavailable": 2}},
}


@pytest.mark.parametrize("kind", CHILDREN)
async def test_an_edited_child_is_restored_and_keeps_foreign_metadata(store: Store, kind: str) -> None:
    await store.create()
    await store.reconcile()
    theirs = {"labels": {"argocd.argoproj.io/instance": "app"}, "annotations": {"sidecar.istio.io/inject": "true"}}
    edit = {"metadata": theirs, **EDITS[kind]}
    await store.api.patch(kind, store.namespace, store.name, edit)
    await store.reconcile()
    found = await store.read(kind)
    assert found["metadata"]["labels"].items() >= theirs["labels"].items()
    assert found["metadata"]["annotations"].items() >= theirs["annotations"].items()
    (field,) = EDITS[kind]["spec"]
    assert found["spec"][field] != EDITS[kind]["spec"][field]


HEALTHY, PROGRESSING = ("Current", "Healthy"), ("InProgress", "Progressing")


async def test_gitops_tools_show_the_documented_health_at_every_step(store: Store, admin: ConfluentAdmin) -> None:
    async def health() -> tuple[str, str]:
        return compute_health(await store.read())

    created = await store.create(writeMode="Leaderless", topic={"reclaimPolicy": "Delete", "allowDataLoss": True})
    assert await health() == PROGRESSING, "the operator has not seen the store yet"
    await store.reconcile()
    assert await health() == PROGRESSING
    await serve(store)
    await store.reconcile()
    assert await health() == HEALTHY
    await store.change(replicas=4)
    assert await health() == PROGRESSING, "this generation is not observed yet"
    await store.reconcile()
    assert await health() == PROGRESSING
    await serve(store)
    await store.reconcile()
    assert await health() == HEALTHY
    await store.annotate({PAUSED: "true"})
    await store.reconcile()
    assert await health() == ("Current", "Suspended")
    await store.change(replicas=3)
    await store.reconcile()
    assert await health() == ("InProgress", "Suspended"), "a change waits"
    await store.annotate({PAUSED: None})
    await store.change(kafka={"bootstrapServers": "127.0.0.1:1"})
    await store.reconcile()
    assert await health() == PROGRESSING, "Kafka is out of reach, which may pass"
    await store.change(kafka={"bootstrapServers": store.servers})
    await admin.delete_topic(store.topic)
    await until(lambda: is_absent(admin, store.topic), what="the topic's end")

    async def has_failed() -> bool:
        await store.reconcile()
        return await health() == ("Failed", "Degraded")

    await until(has_failed, what="the report of the lost topic", timeout_seconds=60, every_seconds=0.5)
    await store.delete()
    assert await health() == ("Terminating", "Progressing")
    await store.reconcile()
    assert not await store.exists()

    since = created["metadata"]["resourceVersion"]
    states = [created, *await store.api.versions_after("SharedLogKV", store.namespace, store.name, since)]
    assert len(states) > 15, "what was written between the steps is missing"
    for state in states:
        kstatus, argo_cd = compute_health(state)
        if kstatus == "Current" or argo_cd == "Healthy":
            ready = condition(state, "Ready")
            assert (ready["status"], ready["observedGeneration"]) == ("True", state["metadata"]["generation"])


async def test_a_suspended_store_keeps_its_topic_and_wakes_to_ready(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(writeMode="Leaderless")
    await store.reconcile()
    id_ = await store.bound_id()
    await store.change(suspend=True)
    await store.reconcile()
    assert (await store.read("Deployment"))["spec"]["replicas"] == 0
    assert "PodDisruptionBudget" not in await store.children()

    async def is_suspended() -> bool:
        await store.reconcile()
        return await store.condition("Ready") == ("True", "Suspended")

    await until(is_suspended, what="a suspended store")
    assert await store.condition("Available") == ("False", "Suspended")
    assert compute_health(await store.read()) == ("Current", "Suspended")
    assert await store.condition("Reconciling") == ("False", "Settled")
    assert await store.bound_id() == id_
    assert not await is_absent(admin, store.topic)
    await store.change(suspend=False)
    await store.reconcile()
    await serve(store)
    await store.reconcile()
    assert await store.condition("Ready") == ("True", "Serving")
    assert await store.bound_id() == id_


async def test_a_paused_store_is_left_alone_until_the_annotation_is_removed(store: Store) -> None:
    await store.create(replicas=2)
    await store.reconcile()
    await store.annotate({PAUSED: "true"})
    await store.change(replicas=5, topic={"reclaimPolicy": "Delete", "allowDataLoss": True})
    await store.api.delete("Service", store.namespace, "store")
    await store.reconcile()
    assert await store.condition("Paused") == ("True", "Paused")
    assert await store.condition("Ready") == ("False", "Paused")
    assert (await store.read("Deployment"))["spec"]["replicas"] == 2
    assert "Service" not in await store.children()
    assert "finalizers" not in (await store.read())["metadata"]
    await store.annotate({PAUSED: None})
    await store.reconcile()
    assert condition(await store.read(), "Paused") == {}
    assert (await store.read("Deployment"))["spec"]["replicas"] == 5
    assert await store.children() == set(CHILDREN)
    assert (await store.read())["metadata"]["finalizers"] == ["sharedlog.dev/topic"]


async def test_a_plan_changes_nothing_until_the_annotation_is_removed(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(metadata={"annotations": {PLAN: "true"}})
    await store.reconcile()
    plan = (await store.read())["status"]["plan"]
    assert plan[0].startswith(f"create topic {store.topic}: 1 partition")
    assert "create Deployment store" in plan
    assert await store.children() == set()
    assert await is_absent(admin, store.topic)
    await store.annotate({PLAN: None})
    await store.reconcile()
    assert "plan" not in (await store.read())["status"]
    assert await store.children() == set(CHILDREN)
    await store.annotate({PLAN: "true"})
    await store.change(image="other:2")
    await store.reconcile()
    (change,) = (await store.read())["status"]["plan"]
    assert 'image: "localhost/sharedlogkv-absent:0" -> "other:2"' in change


async def test_a_plan_that_is_too_long_for_the_status_is_truncated(store: Store) -> None:
    settings = {f"setting.{number}": "v" * 1024 for number in range(64)}
    await store.create(metadata={"annotations": {PLAN: "true"}}, topic={"config": settings})
    await store.reconcile()
    plan = (await store.read())["status"]["plan"]
    assert plan[0].startswith(f"create topic {store.topic}: 1 partition")
    assert plan[0].endswith("v...")
    assert "create Deployment store" in plan


async def test_a_deletion_does_not_wait_for_a_pause_to_end(store: Store, api: KubeApi, admin: ConfluentAdmin) -> None:
    await store.create(topic={"reclaimPolicy": "Delete", "allowDataLoss": True})
    await store.reconcile()
    await store.annotate({PAUSED: "true"})
    await store.delete()
    await store.reconcile()
    assert not await store.exists()
    await until(lambda: is_absent(admin, store.topic), what="the topic's end")
