"""A topic that has lost its oldest records is reported, and the operator ends no replica until a person accepts it."""

import copy

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.children.upgrade import STARTED_LABEL
from sharedlogkv_operator.core.errors import KafkaUnavailable, KubeRefused
from sharedlogkv_operator.core.model.pods import read_template_variables
from tests.support.operator.objects import build_resource, build_topic
from tests.support.operator.statuses import build_replica_status
from tests.support.operator.world import World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio

ACCEPT = "sharedlog.dev/accept-topic-loss"
MAY_LOSE = {"topic": {"allowDataLoss": True}}
WARNING = build_replica_status(warnings={Reason.BEGINNING_LOST: "the log begins at 40"})


async def lose_beginning(**spec):
    world = await settled(spec=spec)
    world.kafka.first_offsets["id-1"] = 40
    return world


def read_variable(world):
    return read_template_variables(world.deployment).get("SLKV_REPLICA_FIRST_OFFSET")


def read_budget(world):
    return world.kube.children.get(("PodDisruptionBudget", "demo", "store"), {}).get("spec", {}).get("maxUnavailable")


@pytest.mark.parametrize(
    "change", [{"image": "other"}, {"replicas": 1}, {"replicas": 5}, {"suspend": True}, {"writeMode": "Leader"}, {}]
)
async def test_neither_a_change_of_the_spec_nor_an_upgrade_reaches_the_replicas(change):
    world = await lose_beginning()
    before = copy.deepcopy(world.deployment["spec"])
    if change:
        world.kube.change_spec("demo", "store", **change)
    world.restart_operator(replica_image="image:2")
    await world.reconcile()
    assert world.deployment["spec"] == {**before, "paused": True}
    assert world.condition("Stalled").reason == "BeginningLost"
    assert world.condition("Stalled").message.endswith(f"{ACCEPT}=id-1@40")
    assert world.condition("Available").reason == "Serving"
    world.wait(5)
    await world.reconcile()  # The Secrets have got their keeper, so the pods' annotation changes a second time.
    world.take_writes()
    await world.reconcile()
    assert world.take_writes() == []


async def test_a_single_replica_is_not_evicted_until_the_loss_is_accepted():
    world = await lose_beginning(replicas=1, **MAY_LOSE)
    await world.reconcile()
    assert read_budget(world) == 0
    world.annotate({ACCEPT: "id-1@40"})
    await world.reconcile()
    assert read_budget(world) is None


async def test_the_autoscaler_stops():
    world = await lose_beginning(autoscaling={"mode": "BuiltIn"})
    assert world.scaling_registry.keys == ("demo/store",)
    await world.reconcile()
    assert world.scaling_registry.keys == ()
    assert world.condition("ScalingActive").reason == "BeginningLost"


async def test_access_is_still_revoked():
    world = await lose_beginning(access={"mode": "Open"})
    before = world.read_secret("store-replica")["access.json"]
    world.kube.change_spec(
        "demo", "store", access={"mode": "Authenticated"}, networkPolicy={"enabled": True, "clients": []}
    )
    await world.reconcile()
    assert world.read_secret("store-replica")["access.json"] != before
    assert "8080" not in str(world.kube.children["NetworkPolicy", "demo", "store"]["spec"])


async def test_an_accepted_loss_rolls_out_and_does_not_accept_the_next_loss():
    world = await lose_beginning(**MAY_LOSE)
    world.add_pod("store-1-old", ip="10.0.0.1", is_ready=True)
    world.replicas.statuses["10.0.0.1"] = WARNING
    await world.reconcile()
    world.annotate({ACCEPT: "id-1@40"})
    await world.reconcile()
    assert (read_variable(world), read_budget(world), world.deployment["spec"].get("paused")) == ("40", 1, None)
    assert world.condition("Ready").reason == "RollingOut"
    assert "TopicLossAccepted" in world.event_reasons
    assert ACCEPT not in world.body["metadata"]["annotations"]
    world.kafka.first_offsets["id-1"] = 50
    world.annotate({ACCEPT: "id-1@40"})
    await world.reconcile()
    assert world.condition("Stalled").reason == "BeginningLost"


@pytest.mark.parametrize(("spec", "value"), [({}, "id-1@40"), (MAY_LOSE, "id-1"), (MAY_LOSE, "id-2@40")])
async def test_only_the_exact_annotation_with_allow_data_loss_accepts_the_loss(spec, value):
    world = await lose_beginning(**spec)
    world.annotate({ACCEPT: value})
    await world.reconcile()
    assert world.condition("Stalled").reason == "BeginningLost"
    assert (ACCEPT in world.requests) == ("@" in value), "the bare id would accept a later loss of the topic"


async def test_a_deployment_that_a_user_has_paused_stays_paused():
    world = await lose_beginning(**MAY_LOSE)
    world.deployment["spec"]["paused"] = True
    await world.reconcile()
    world.annotate({ACCEPT: "id-1@40"})
    await world.reconcile()
    assert (read_variable(world), world.deployment["spec"]["paused"]) == ("40", True)


@pytest.mark.parametrize(
    "fault", [failing("borrow", KafkaUnavailable("down")), failing("merge_patch", KubeRefused("no"))]
)
async def test_the_replicas_stay_despite_a_restart_of_the_operator_and_another_fault(fault):
    world = await lose_beginning()
    await world.reconcile()
    del world.deployment["spec"]["paused"]
    world.restart_operator()
    set_interference(world, fault)
    world.kube.change_spec("demo", "store", suspend=True)
    await world.reconcile()
    assert (world.deployment["spec"]["replicas"], read_budget(world)) == (3, 0)
    assert world.condition("Stalled").reason == "BeginningLost"


async def test_the_loss_is_noticed_although_the_topic_cannot_be_corrected():
    world = await lose_beginning()
    await world.kafka.alter_topic("demo.store", {"cleanup.policy": "delete"})
    set_interference(world, failing("alter_topic", KafkaUnavailable("no controller")))
    await world.reconcile()
    assert world.condition("Stalled").reason == "BeginningLost"
    assert "no controller" in world.condition("Stalled").message


async def test_a_replica_s_warning_is_enough():
    world = await settled()
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    world.replicas.statuses["10.0.0.1"] = WARNING
    set_interference(world, failing("borrow", KafkaUnavailable("down")))
    await world.reconcile()
    assert world.condition("Stalled").reason == "BeginningLost"
    await world.reconcile()
    assert read_budget(world) == 0


async def test_a_suspended_store_can_be_started():
    world = await lose_beginning(suspend=True)
    world.kube.change_spec("demo", "store", suspend=False)
    await world.reconcile()
    assert world.deployment["spec"]["replicas"] == 3
    assert world.condition("Stalled").reason == "BeginningLost"


async def adopt(first_offset):
    world = World()
    world.kafka.topics["demo.store"] = build_topic(build_resource(), id="id-1")
    world.kafka.first_offsets["id-1"] = first_offset
    world.create()
    await world.reconcile()
    return world


async def test_an_adopted_topic_may_begin_anywhere():
    world = await adopt(7)
    assert (world.status["topic"]["firstOffset"], read_variable(world)) == (7, "7")
    assert world.condition("TopicReady").reason == "TopicBound"


async def test_a_topic_is_not_adopted_before_its_first_offset_is_known():
    world = await adopt(None)
    assert world.condition("TopicReady").reason == "KafkaUnavailable"
    assert world.deployment is None


@pytest.mark.parametrize(("now", "reason"), [(7, "TopicBound"), (8, "BeginningLost")])
async def test_a_store_without_status_takes_the_first_offset_from_its_deployment(now, reason):
    world = await adopt(7)
    del world.body["status"]
    world.kafka.first_offsets["id-1"] = now
    await world.reconcile()
    assert world.condition("TopicReady").reason == reason


@pytest.mark.parametrize(
    ("origin", "event", "recorded"), [("Created", "BeginningLost", 0), ("Adopted", "FirstOffsetRecorded", 40)]
)
async def test_a_binding_without_a_first_offset_gets_one(origin, event, recorded):
    world = await lose_beginning()
    world.status["topic"] = {"name": "demo.store", "id": "id-1", "origin": origin}
    await world.reconcile()
    assert event in world.event_reasons
    assert world.status["topic"]["firstOffset"] == recorded


async def test_a_lost_status_does_not_end_the_pause_while_kafka_is_down():
    world = await lose_beginning()
    await world.reconcile()
    del world.body["status"]
    set_interference(world, failing("borrow", KafkaUnavailable("down")))
    await world.reconcile()
    assert (world.deployment["spec"]["paused"], read_budget(world)) == (True, 0)


async def upgrade_without_first_offset(first_offset):
    """Return a store that an earlier release has adopted, after the first pass of a new operator."""
    world = await settled()
    del world.body["status"]["topic"]["firstOffset"]
    world.body["status"]["topic"]["origin"] = "Adopted"
    world.kafka.first_offsets["id-1"] = first_offset
    world.restart_operator(replica_image="image:2")
    await world.reconcile()
    return world


async def test_a_recorded_first_offset_rolls_out_as_an_upgrade_in_its_turn():
    world = await upgrade_without_first_offset(40)
    assert (read_variable(world), STARTED_LABEL in world.deployment["metadata"]["labels"]) == ("40", True)


async def test_no_upgrade_starts_before_the_first_offset_is_known():
    world = await upgrade_without_first_offset(None)
    assert world.deployment["spec"]["template"]["spec"]["containers"][0]["image"] != "image:2"


async def test_an_accepted_loss_is_no_upgrade_and_waits_for_no_other_store():
    world = await lose_beginning(**MAY_LOSE)
    await world.reconcile()
    world.create(metadata={"name": "other", "uid": "other"})
    await world.reconciler.reconcile("demo", "other")
    world.restart_operator(replica_image="image:2")
    await world.reconciler.reconcile("demo", "other")
    world.annotate({ACCEPT: "id-1@40"})
    await world.reconcile()
    assert (read_variable(world), world.deployment["spec"].get("paused")) == ("40", None)


async def upgrade_with_unreadable_first_offset(*, is_recorded):
    """Return a store under a new operator, before its first pass."""
    world = await settled()
    if not is_recorded:
        del world.status["topic"]["firstOffset"]
    world.kafka.first_offsets["id-1"] = None
    world.restart_operator(replica_image="image:2")
    return world


@pytest.mark.parametrize(
    ("is_recorded", "change"),
    [(True, {}), (False, {}), (False, {"replicas": 5}), (False, {"kafka": {"bootstrapServers": "new:9092"}})],
)
async def test_an_unchecked_rollout_waits_while_the_first_offset_is_unreadable(is_recorded, change):
    world = await upgrade_with_unreadable_first_offset(is_recorded=is_recorded)
    if change:
        world.kube.change_spec("demo", "store", **change)
    assert (await world.reconcile()).after_seconds
    assert "image:2" not in str(world.deployment)
    assert "until Kafka" in world.condition("Ready").message
    world.kafka.first_offsets["id-1"] = 0
    await world.reconcile()
    assert "image:2" in str(world.deployment)


async def test_a_store_with_a_recorded_first_offset_follows_its_spec_although_the_offset_is_unreadable():
    world = await upgrade_with_unreadable_first_offset(is_recorded=True)
    world.kube.change_spec("demo", "store", replicas=5)
    await world.reconcile()
    assert (world.deployment["spec"]["replicas"], "image:2" in str(world.deployment)) == (5, False)


async def test_a_store_without_a_first_offset_waits_for_kafka_and_is_mended_by_its_spec():
    world = await upgrade_with_unreadable_first_offset(is_recorded=False)
    world.kafka.first_offsets["id-1"] = 0
    world.kube.change_spec("demo", "store", replicas=5)
    set_interference(world, failing("borrow", KafkaUnavailable("down")))
    await world.reconcile()
    assert "image:2" not in str(world.deployment)
    assert "until Kafka" in world.condition("Ready").message
    set_interference(world, lambda _: None)
    world.kube.change_spec("demo", "store", kafka={"bootstrapServers": "right:9092"})
    await world.reconcile()
    assert "right:9092" in str(world.deployment)


async def test_a_store_without_ready_replicas_follows_its_spec_although_the_first_offset_is_unreadable():
    world = await upgrade_with_unreadable_first_offset(is_recorded=False)
    world.deployment["status"]["readyReplicas"] = 0
    world.kube.change_spec("demo", "store", kafka={"bootstrapServers": "right:9092"})
    await world.reconcile()
    assert "right:9092" in str(world.deployment)


@pytest.mark.parametrize("is_recorded", [False, True])
@pytest.mark.parametrize("first_offset", [None, 0, 40])
async def test_the_plan_lists_a_rollout_only_if_the_pass_starts_it(is_recorded, first_offset):
    world = await upgrade_with_unreadable_first_offset(is_recorded=is_recorded)
    world.kafka.first_offsets["id-1"] = first_offset
    world.annotate({"sharedlog.dev/plan": "true"})
    await world.reconcile()
    plan = " ".join(world.status["plan"])
    world.annotate({"sharedlog.dev/plan": "false"})
    await world.reconcile()
    assert ("image:2" in plan) == ("image:2" in str(world.deployment)) == (first_offset == 0)


async def read_plan(world):
    """Return the plan without the details of its changes, and then carry it out."""
    world.annotate({"sharedlog.dev/plan": "true"})
    await world.reconcile()
    plan = [line.partition(":")[0] for line in world.status["plan"]]
    world.annotate({"sharedlog.dev/plan": "false"})
    await world.reconcile()
    return plan


async def test_the_plan_lists_the_pause_and_the_eviction_ban_and_later_their_end():
    world = await lose_beginning(replicas=1, **MAY_LOSE)
    held = "hold back rollouts"
    assert await read_plan(world) == [held, "pause Deployment store", "create PodDisruptionBudget store"]
    assert (world.deployment["spec"]["paused"], read_budget(world)) == (True, 0)
    assert await read_plan(world) == [held]
    world.annotate({ACCEPT: "id-1@40"})
    assert await read_plan(world) == [
        "change Deployment store",
        "delete PodDisruptionBudget",
        "resume Deployment store",
    ]
    assert ("paused" in world.deployment["spec"], read_budget(world)) == (False, None)


async def test_the_plan_lists_no_deletion_of_the_network_policy_while_the_pass_holds_it_back():
    world = await lose_beginning()
    await world.reconcile()
    world.kube.change_spec("demo", "store", networkPolicy={"enabled": False})
    assert await read_plan(world) == ["hold back rollouts"]
    assert ("NetworkPolicy", "demo", "store") in world.kube.children
