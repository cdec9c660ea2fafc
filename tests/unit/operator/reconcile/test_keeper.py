"""Pods with the last copy outlive their resource for a day, and the next resource of its name adopts them."""

import pytest

from sharedlogkv_operator.core.children.adoption import build_adoption_patch, is_kept, is_owned
from sharedlogkv_operator.core.children.manifests import build_object, build_owner_reference
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.resource import parse_resource
from sharedlogkv_operator.core.topic.keeper import was_kept
from sharedlogkv_operator.reconcile.keeper import Keeper
from sharedlogkv_operator.reconcile.report import Reporter
from tests.support.operator.world import failing, set_interference, settled

pytestmark = pytest.mark.asyncio

DAY_SECONDS = 86400
KEEPER = ("demo", "store-last-copy")
SPEC = {
    "access": {
        "users": [{"name": "shop", "rules": [{"prefix": "shop/", "permissions": ["read"]}], "secretName": "shop-login"}]
    }
}
NOTHING = Outcome(None, None)


def build_step(world):
    """Return a new step each time, as after a restart of the operator."""
    reporter = Reporter(world.kube, world.scaling_registry, "operator-1", lambda: world.now)
    return Keeper(world.kube, reporter, now=lambda: world.now)


async def reconcile(world, *, is_needed, second=None):
    step, resource = build_step(world), parse_resource(world.body)
    return await step.reconcile(resource, NOTHING, is_needed=is_needed, second_deployment=second)


async def expire(world):
    return await build_step(world).expire("demo", "store")


def list_objects(world):
    return [*world.kube.children.values(), *world.kube.secrets.values()]


def list_uids(world):
    return {each["metadata"]["uid"] for each in list_objects(world)}


def get_identity(world):
    return parse_resource(world.body).identity


async def with_last_copy():
    world = await settled(spec=SPEC)
    world.add_pod("store-1-silent", ip="10.0.0.1", is_ready=True)
    world.kafka.topics.clear()
    await world.confirm_loss()
    assert world.condition("LastCopy").reason == "TopicLost"
    return world


async def deleted():
    world = await with_last_copy()
    world.kube.delete("demo", "store")
    assert world.is_gone()
    return world


async def create_again(world, uid="second", **spec):
    world.create(metadata={"uid": uid}, spec=SPEC | spec)
    await world.reconcile()


async def test_a_store_without_a_keeper_reads_only_the_cache_and_takes_its_children_along():
    world = await settled(spec=SPEC)
    world.kube.fresh_reads.clear()
    assert await reconcile(world, is_needed=False) == NOTHING
    world.kube.delete("demo", "store")
    assert await expire(world) is None
    assert (set(world.kube.calls), world.kube.fresh_reads, list_objects(world)) == ({"get_child"}, [], [])


async def test_all_children_outlive_the_resource():
    world = await with_last_copy()
    second = build_object(get_identity(world), api_version="apps/v1", kind="Deployment", name="b", content={"spec": {}})
    await world.kube.apply_child(second)
    await reconcile(world, is_needed=True, second="b")
    before = list_uids(world)
    world.kube.delete("demo", "store")
    assert list_uids(world) == before
    assert ("demo", "shop-login") in world.kube.secrets


async def test_later_writes_keep_the_owner_and_come_to_an_end():
    world = await with_last_copy()
    world.kube.change_spec("demo", "store", tls={"dnsNames": ["a.example"]}, networkPolicy={"clients": []})
    world.take_writes()
    await world.reconcile()
    assert {"write_secret", "apply_child"} <= set(world.take_writes())
    assert [each["metadata"]["name"] for each in list_objects(world) if not is_kept(each, "store")] == [KEEPER[1]]
    await world.reconcile()
    assert set(world.take_writes()) <= {"annotate_pod", "write_status"}


async def test_a_released_store_takes_its_children_along_again():
    world = await with_last_copy()
    before = list_uids(world) - {world.kube.secrets[KEEPER]["metadata"]["uid"]}
    await reconcile(world, is_needed=False)
    assert list_uids(world) == before
    world.kube.delete("demo", "store")
    assert list_objects(world) == []


async def test_a_keeper_that_was_deleted_comes_back_while_it_is_needed():
    world = await with_last_copy()
    del world.kube.secrets[KEEPER]  # The garbage collector has not removed the references yet.
    await reconcile(world, is_needed=True)
    owners = [owner["uid"] for owner in world.deployment["metadata"]["ownerReferences"]]
    assert owners == [get_identity(world).uid, world.kube.secrets[KEEPER]["metadata"]["uid"]]


@pytest.mark.parametrize("call", ["write_secret", "merge_patch"])
async def test_a_refusal_is_a_warning_and_an_outage_is_retried(call):
    world = await settled()
    set_interference(world, failing(call, KubeRefused("denied by a policy")))
    outcome = await reconcile(world, is_needed=True)
    [event] = outcome.events
    assert (outcome.problem, event.is_warning) == (None, True)
    assert event.message == "a deletion of this resource may end its pods: denied by a policy"
    set_interference(world, failing(call, KubeUnavailable("down")))
    outcome = await reconcile(world, is_needed=True)
    assert (outcome.problem, outcome.events, bool(outcome.requeue_seconds)) == (None, (), True)


async def test_the_secret_of_a_user_is_no_keeper():
    world = await settled()
    world.change_secret(KEEPER[1], {"mine": b"1"})
    [event] = (await reconcile(world, is_needed=True)).events
    assert "rename that Secret" in event.message
    assert not is_kept(world.deployment, "store")


async def test_the_children_go_a_day_after_the_deletion_which_has_one_event():
    world = await deleted()
    assert await expire(world) == DAY_SECONDS
    world.wait(DAY_SECONDS - 1)
    assert await expire(world) == 1
    assert (world.event_reasons.count("LastCopyKept"), world.last_event["count"]) == (1, 1)
    assert "apply its manifest again" in world.last_event["message"]
    assert world.last_event["message"].endswith("kubectl delete secret store-last-copy -n demo")
    world.wait(1)
    assert (await expire(world), list_objects(world)) == (None, [])


@pytest.mark.parametrize("kind", ["Secret", "Deployment"])
async def test_nothing_stays_once_a_user_has_deleted_the_keeper_or_the_pods(kind):
    world = await deleted()
    world.kube.remove(world.kube.secrets[KEEPER] if kind == "Secret" else world.deployment, orphan=False)
    assert (await expire(world), list_objects(world)) == (None, [])


async def test_nothing_expires_under_a_resource_that_the_cache_does_not_show_yet():
    world = await deleted()
    await expire(world)
    world.wait(DAY_SECONDS)
    world.create(metadata={"uid": "second"}, spec=SPEC)
    await expire(world)
    assert KEEPER in world.kube.secrets


@pytest.mark.parametrize("is_collected", [True, False])
async def test_the_same_manifest_adopts_the_children_with_their_topic_and_tokens(is_collected):
    world = await with_last_copy()
    before = list_uids(world), world.status["topic"]["id"], world.read_secret("shop-login"), world.operator_token
    former = get_identity(world)
    assert not was_kept(world.deployment, former)
    world.kube.delete("demo", "store")
    for child in filter(lambda each: is_kept(each, "store") and not is_collected, list_objects(world)):
        child["metadata"]["ownerReferences"].insert(0, build_owner_reference(former))
        child["metadata"]["managedFields"] = [{"manager": "sharedlogkv-operator", "operation": "Apply"}]
    world.create(metadata={"uid": "second"}, spec=SPEC)
    identity = get_identity(world)
    assert was_kept(world.deployment, identity)
    await world.reconcile()
    after = list_uids(world), world.status["topic"]["id"], world.read_secret("shop-login"), world.operator_token
    assert after == before
    children = [each for each in list_objects(world) if each["metadata"]["name"] != KEEPER[1]]
    assert all(is_owned(child, identity) and is_kept(child, "store") for child in children)
    assert was_kept(world.deployment, identity)
    await reconcile(world, is_needed=False)
    await reconcile(world, is_needed=True)
    assert not was_kept(world.deployment, identity), "a later loss is not the loss of the deleted resource"


async def test_the_keeper_stays_until_every_child_is_adopted():
    world = await deleted()
    before = list_uids(world)
    world.create(metadata={"uid": "second"}, spec=SPEC)
    await reconcile(world, is_needed=False)
    patch = build_adoption_patch("Deployment", world.deployment, get_identity(world))
    await world.kube.merge_patch("Deployment", "demo", "store", patch)
    await reconcile(world, is_needed=False)
    assert list_uids(world) == before


@pytest.mark.parametrize("topic", [{}, {"name": "demo.other"}], ids=str)
async def test_each_deletion_gets_a_whole_day(topic):
    world = await deleted()
    await expire(world)
    await create_again(world, topic=topic)
    world.wait(2 * DAY_SECONDS)
    world.kube.delete("demo", "store")
    assert await expire(world) == DAY_SECONDS


async def test_a_manifest_with_another_topic_gets_the_topic_of_the_pods_and_creates_none():
    world = await deleted()
    template = world.deployment["spec"]["template"]
    await create_again(world, topic={"name": "demo.other"})
    assert (world.status["topic"]["id"], world.deployment["spec"]["template"]) == ("id-1", template)
    assert "demo.other" not in world.kafka.topics


async def test_a_manifest_with_move_from_adopts_the_pods_and_binds_their_topic():
    world = await deleted()
    template = world.deployment["spec"]["template"]
    await create_again(world, topic={"name": "demo.other", "moveFrom": "id-1"})
    assert (world.status["topic"]["name"], world.status["topic"]["id"]) == ("demo.store", "id-1")
    assert is_owned(world.deployment, get_identity(world))
    assert was_kept(world.deployment, get_identity(world))
    assert world.deployment["spec"]["template"] == template


async def test_a_reclaimed_store_takes_its_pods_along():
    world = await with_last_copy()
    topic = {**world.body["spec"]["topic"], "reclaimPolicy": "Delete", "allowDataLoss": True}
    world.kube.change_spec("demo", "store", topic=topic)
    await world.reconcile()
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert (world.is_gone(), list_objects(world)) == (True, [])
