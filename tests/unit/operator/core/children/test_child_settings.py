"""The fields of the spec that shape the children: rollout, disruption budget and inherited metadata."""

import copy

import pytest

from sharedlogkv_operator.core.children.manifests import PodMonitorSettings
from sharedlogkv_operator.core.errors import KafkaUnavailable, KubeRefused
from tests.support.operator.world import World, failing, never, set_interference, settled

pytestmark = pytest.mark.asyncio

IN_PLACE = {"maxSurge": 0, "maxUnavailable": 1}
METADATA = {"labels": {"team": "a", "tier": "b"}, "annotations": {"note": "c"}}
APP = {"name": "app", "secretName": "app", "rules": [{"prefix": "", "actions": ["read"]}]}


def list_metadata(world):
    return [child["metadata"] for child in (*world.kube.children.values(), *world.kube.secrets.values())]


async def test_the_rollout_s_settings_reach_the_deployment_and_change_no_pod():
    world = await settled()
    template = copy.deepcopy(world.deployment["spec"]["template"])
    world.kube.change_spec("demo", "store", rollout={**IN_PLACE, "progressDeadlineSeconds": "2m"})
    await world.reconcile()
    spec = world.deployment["spec"]
    assert (spec["strategy"]["rollingUpdate"], spec["progressDeadlineSeconds"]) == (IN_PLACE, 120)
    assert spec["template"] == template


@pytest.mark.parametrize("change", [{"image": "other"}, {"writeMode": "Leaderless"}])
async def test_no_replica_stops_for_a_successor_that_could_not_read_the_topic(change):
    world = await settled(spec={"rollout": IN_PLACE})
    template = copy.deepcopy(world.deployment["spec"]["template"])
    set_interference(world, failing("borrow", KafkaUnavailable("down")))
    world.kube.change_spec("demo", "store", **change)
    await world.reconcile()
    assert world.deployment["spec"]["template"] == template
    assert world.condition("Reconciling").status.value == "True"
    set_interference(world, never)
    await world.reconcile()
    assert world.deployment["spec"]["template"] != template


@pytest.mark.parametrize(
    ("replicas", "budget", "expected"),
    [
        (3, {"maxUnavailable": "50%"}, "50%"),
        (3, {"enabled": False}, None),
        (1, {}, None),
        (1, {"maxUnavailable": 0}, 0),
    ],
)
async def test_the_disruption_budget_follows_the_spec(replicas, budget, expected):
    world = await settled()
    world.kube.change_spec("demo", "store", replicas=replicas, disruptionBudget=budget)
    await world.reconcile()
    found = world.kube.children.get(("PodDisruptionBudget", "demo", "store"))
    assert (found and found["spec"]["maxUnavailable"]) == expected


async def test_all_children_are_created_with_the_inherited_metadata():
    world = World()
    world.restart_operator(pod_monitor=PodMonitorSettings())
    world.create(spec={"inheritedMetadata": METADATA, "access": {"users": [APP]}})
    await world.reconcile()
    assert "merge_patch" not in world.take_writes()
    assert len(list_metadata(world)) == 9
    for metadata in list_metadata(world):
        assert (metadata["labels"]["team"], metadata["annotations"]["note"]) == ("a", "c")


async def test_inherited_metadata_is_added_and_removed_and_changes_no_pod():
    world = await settled()
    world.kube.secrets["demo", "store-admin"]["metadata"]["labels"]["mine"] = "stays"
    spec = copy.deepcopy(world.deployment["spec"])
    world.kube.change_spec("demo", "store", inheritedMetadata=METADATA)
    await world.reconcile()
    assert {metadata["labels"]["tier"] for metadata in list_metadata(world)} == {"b"}
    world.kube.change_spec("demo", "store", inheritedMetadata={"labels": {"team": "z"}})
    await world.reconcile()
    for metadata in list_metadata(world):
        assert (metadata["labels"]["team"], metadata["labels"].get("tier")) == ("z", None)
        assert "note" not in metadata.get("annotations", {})
    assert world.kube.secrets["demo", "store-admin"]["metadata"]["labels"]["mine"] == "stays"
    assert world.deployment["spec"] == spec
    world.take_writes()
    await world.reconcile()
    assert world.take_writes() == []


async def test_the_service_s_own_annotations_win():
    service = {"type": "ClusterIP", "trafficDistribution": "None", "annotations": {"note": "own"}}
    world = await settled(spec={"inheritedMetadata": METADATA, "service": service})
    assert world.kube.children["Service", "demo", "store"]["metadata"]["annotations"] == {"note": "own"}


async def test_a_refused_label_does_not_delay_a_revocation():
    world = await settled(spec={"access": {"users": [APP]}})
    set_interference(world, failing("merge_patch", KubeRefused("no such team")))
    world.kube.change_spec("demo", "store", inheritedMetadata=METADATA, access={"mode": "Authenticated"})
    await world.reconcile()
    assert b'"app"' not in world.read_secret("store-replica")["access.json"]
    assert "no such team" in world.condition("Stalled").message
