"""A restored store adopts its restored children, and no child keeps it from revoking access."""

import copy
import hashlib

import pytest

from sharedlogkv_operator.core.children.adoption import build_adoption_patch
from sharedlogkv_operator.core.constants import FIELD_MANAGER
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from tests.support.operator.objects import build_resource
from tests.support.operator.world import World, settled

RULES = [{"prefix": "", "actions": ["read"]}]
APP = {"name": "app", "secretName": "app", "rules": RULES}
NO_USERS = {"mode": "Authenticated", "users": []}


def list_children(world):
    return [*world.kube.children.values(), *world.kube.secrets.values()]


def restore(world, *, keeps_references=False):
    """Give the store a new uid and no status, as a restore does."""
    if not keeps_references:
        for child in list_children(world):
            del child["metadata"]["ownerReferences"]
    del world.body["status"]
    world.body["metadata"]["uid"] = "restored"
    world.restart_operator()


@pytest.mark.asyncio
async def test_the_leftovers_of_a_deleted_store_are_not_adopted():
    world = await settled()
    for child in list_children(world):
        child["metadata"]["managedFields"] = [{"manager": FIELD_MANAGER}]
    former = world.body["metadata"]["uid"]
    restore(world, keeps_references=True)
    await world.reconcile()
    assert {child["metadata"]["ownerReferences"][0]["uid"] for child in list_children(world)} == {former}
    assert world.condition("Ready").reason == "ChildTerminating"


def admits(world, token):
    return hashlib.sha256(token).hexdigest().encode() in world.read_secret("store-replica")["access.json"]


@pytest.mark.asyncio
@pytest.mark.parametrize("keeps_references", [False, True])
async def test_restored_children_are_adopted_with_their_tokens_and_pods(keeps_references):
    world = await settled(spec={"access": {"users": [APP]}})
    secrets = {key: secret["data"] for key, secret in world.kube.secrets.items()}
    generation = world.deployment["metadata"]["generation"]
    restore(world, keeps_references=keeps_references)
    await world.reconcile()
    assert world.condition("Ready").reason == "Serving"
    assert {key: secret["data"] for key, secret in world.kube.secrets.items()} == secrets
    assert world.deployment["metadata"]["generation"] == generation
    for child in list_children(world):
        assert [owner["uid"] for owner in child["metadata"]["ownerReferences"]] == ["restored"]
    world.take_writes()
    await world.reconcile()
    assert world.take_writes() == []


@pytest.mark.asyncio
async def test_a_user_that_was_removed_since_the_back_up_loses_access():
    world = await settled(spec={"access": {"users": [APP]}})
    token = world.read_secret("app")["SLKV_TOKEN"]
    assert admits(world, token)
    restore(world)
    world.kube.change_spec("demo", "store", access=NO_USERS)
    await world.reconcile()
    assert not admits(world, token)
    assert ("demo", "app") not in world.kube.secrets


@pytest.mark.asyncio
async def test_secrets_that_are_restored_after_the_store_replace_its_new_ones():
    world = await settled()
    token = world.read_secret("store-admin")["SLKV_TOKEN"]
    restore(world)
    back_up, world.kube.secrets = world.kube.secrets, {}
    await world.reconcile()
    assert not admits(world, token)
    for secret in back_up.values():
        world.kube.put_secret(secret)
        await world.reconcile()
    assert admits(world, token)
    assert world.condition("Ready").reason == "Serving"


@pytest.mark.asyncio
@pytest.mark.parametrize("keeps_references", [False, True])
async def test_a_restored_store_does_not_replace_its_lost_topic(keeps_references):
    world = await settled()
    restore(world, keeps_references=keeps_references)
    world.kafka.topics.clear()
    await world.confirm_loss()
    assert world.condition("Stalled").reason == "TopicLost"


@pytest.mark.asyncio
async def test_a_store_that_follows_a_store_with_a_deleted_topic_starts_empty():
    spec = {"topic": {"reclaimPolicy": "Delete", "allowDataLoss": True}}
    world = await settled(spec=spec)
    world.report_owner()
    world.body["metadata"]["finalizers"].append("keeps-the-children")
    world.kube.delete("demo", "store")
    await world.reconcile()
    world.create(spec=spec, metadata={"uid": "next"})
    await world.reconcile()
    assert world.status["topic"]["id"] == "id-2"


@pytest.mark.asyncio
async def test_a_deployment_with_another_topic_is_not_adopted():
    world = await settled()
    restore(world)
    world.body["spec"]["topic"]["name"] = "demo.other"
    before = copy.deepcopy(world.deployment)
    await world.reconcile()
    assert world.condition("Stalled").reason == "ChildConflict"
    assert world.deployment == before


@pytest.mark.asyncio
async def test_a_child_with_another_controller_is_not_adopted():
    world = await settled()
    restore(world)
    owner = {"kind": "Application", "name": "shop", "uid": "x", "controller": True}
    world.kube.children["Service", "demo", "store"]["metadata"]["ownerReferences"] = [owner]
    await world.reconcile()
    assert "belongs to Application shop" in world.condition("Stalled").message


@pytest.mark.asyncio
async def test_a_copy_of_a_generated_secret_is_neither_adopted_nor_deleted():
    world = await settled(spec={"access": {"users": [APP]}})
    mine = copy.deepcopy(world.kube.secrets["demo", "app"])
    mine["metadata"] |= {"name": "mine", "ownerReferences": []}
    world.kube.put_secret(mine)
    user = {"name": "app", "tokenSecretRefs": [{"name": "mine", "key": "SLKV_TOKEN"}], "rules": RULES}
    world.kube.change_spec("demo", "store", access={"mode": "Authenticated", "users": [user]})
    await world.reconcile()
    assert world.kube.secrets["demo", "mine"]["metadata"]["ownerReferences"] == []
    assert admits(world, world.read_secret("mine")["SLKV_TOKEN"])


@pytest.mark.asyncio
async def test_the_plan_lists_the_adoptions_and_makes_none():
    world = await settled()
    restore(world)
    world.annotate({"sharedlog.dev/plan": "true"})
    await world.reconcile()
    assert {"adopt Secret store-admin", "adopt Deployment store"} <= set(world.status["plan"])
    assert "merge_patch" not in world.take_writes()


@pytest.mark.asyncio
@pytest.mark.parametrize("error", [KubeRefused("denied"), KubeUnavailable("the webhook does not answer")])
async def test_a_secret_that_cannot_be_written_does_not_delay_a_revocation(error):
    world = await settled(spec={"access": {"users": [APP]}})
    token, write_secret = world.read_secret("app")["SLKV_TOKEN"], world.kube.write_secret

    async def write_only_for_replicas(manifest, *, replaces):
        if manifest["metadata"]["name"] != "store-replica":
            raise error
        return await write_secret(manifest, replaces=replaces)

    world.kube.write_secret = write_only_for_replicas
    successor = {**APP, "name": "next", "secretName": "next"}
    world.kube.change_spec("demo", "store", access={"mode": "Authenticated", "users": [successor]})
    await world.reconcile()
    assert not admits(world, token)
    assert str(error) in world.condition("Ready").message


@pytest.mark.asyncio
@pytest.mark.parametrize("key", [("Service", "demo", "store"), ("demo", "store-admin")])
async def test_a_foreign_child_does_not_keep_a_removed_client_in_the_network_policy(key):
    world: World = await settled()
    foreign = {**world.kube.children, **world.kube.secrets}[key]
    foreign["metadata"] |= {"ownerReferences": [], "labels": {}}
    world.kube.change_spec("demo", "store", networkPolicy={"enabled": True, "clients": []})
    await world.reconcile()
    assert world.condition("Stalled").reason == "ChildConflict"
    rules = world.kube.children["NetworkPolicy", "demo", "store"]["spec"]["ingress"]
    assert 8080 not in [port["port"] for rule in rules for port in rule["ports"]]


def test_an_adoption_takes_the_pod_s_fields_from_the_restore_tool():
    pod = {"f:spec": {"f:containers": {'k:{"name":"sidecar"}': {}}}}
    restarted = {"f:metadata": {"f:annotations": {"f:kubectl.kubernetes.io/restartedAt": {}}}}
    tool = {"manager": "tool", "operation": "Update", "fieldsV1": {"f:spec": {"f:template": pod | restarted}}}
    status = {"manager": "controller", "operation": "Update", "subresource": "status"}
    live = {"metadata": {"resourceVersion": "1", "managedFields": [tool, status]}}
    ours, other = build_adoption_patch("Deployment", live, build_resource().identity)["metadata"]["managedFields"]
    assert (ours["manager"], ours["operation"]) == ("sharedlogkv-operator", "Apply")
    assert ours["fieldsV1"]["f:spec"] == {"f:template": pod}
    assert other == status
