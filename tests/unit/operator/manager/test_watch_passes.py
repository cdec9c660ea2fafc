"""The changes that cause a pass, with the real watches."""

import pytest

from sharedlogkv_operator.core.constants import KIND
from tests.support.cluster.kubernetes import until
from tests.support.operator.objects import build_resource_body
from tests.support.operator.watched_api import WatchedApi

pytestmark = pytest.mark.asyncio

READY = {"type": "Ready", "status": "True"}


def build_child(store="store", status=None, **metadata):
    own = {"namespace": "demo", "name": store, "uid": store, "labels": {"sharedlog.dev/store": store}}
    return {"metadata": {**own, **metadata}, "status": status or {}}


async def list_passes(api, kind, body):
    """Return the passes that a change causes. The change of another store's object marks their end."""
    api.enqueued.clear()
    api.put(kind, body)
    api.put(kind, build_child("end", generation=int(body["metadata"]["resourceVersion"])))

    async def has_ended():
        return "demo/end" in api.enqueued

    await until(has_ended, what="the last event", every_seconds=0.01)
    return [key for key in api.enqueued if key != "demo/end"]


@pytest.mark.parametrize(
    ("kind", "change", "causes_pass"),
    [
        ("Pod", {"annotations": {"k8s.v1.cni.cncf.io/network-status": "[]"}}, False),
        ("Pod", {"status": {"conditions": [{**READY, "type": "Initialized"}]}}, False),
        ("Pod", {"status": {"conditions": [READY]}}, True),
        ("Pod", {"annotations": {"controller.kubernetes.io/pod-deletion-cost": "1"}}, True),
        ("PodDisruptionBudget", {"status": {"currentHealthy": 2}, "managedFields": [{"subresource": "status"}]}, False),
        ("PodDisruptionBudget", {"generation": 2}, True),
        ("Deployment", {"status": {"readyReplicas": 2}}, True),
    ],
)
async def test_only_a_change_that_a_pass_reads_causes_a_pass(kind, change, causes_pass):
    api = WatchedApi()
    api.put(kind, build_child())
    async with api.connect():
        assert await list_passes(api, kind, build_child(**change)) == ["demo/store"] * causes_pass


async def test_a_secret_causes_passes_of_the_stores_that_use_it():
    api = WatchedApi()
    for name in ("a", "b", "end"):
        api.put(KIND, build_resource_body(metadata={"name": name, "uid": name}))
    async with api.connect():
        api.enqueued.clear()
        for name in ("unused", "a-operator", "end-operator"):
            api.put("Secret", build_child(name))

        async def has_ended():
            return "demo/end" in api.enqueued

        await until(has_ended, what="the last event", every_seconds=0.01)
        assert api.enqueued == ["demo/a", "demo/end"]


@pytest.mark.parametrize("kind", [KIND, "Deployment", "Secret"])
async def test_a_gap_in_a_watch_causes_a_pass_because_no_event_reports_a_deletion_in_it(kind):
    api = WatchedApi()
    api.put(KIND, build_resource_body())
    async with api.connect():
        api.enqueued.clear()
        api.objects.clear()
        api.expire(kind)

        async def is_enqueued():
            return api.enqueued == ["demo/store"]

        await until(is_enqueued, what="a pass", every_seconds=0.01)
