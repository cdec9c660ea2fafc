"""The topic step against fakes: creation, adoption, binding and loss."""

import asyncio

import pytest

from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus, parse_conditions
from tests.support.operator.fakes import BROKER_DEFAULTS
from tests.support.operator.objects import build_resource_body
from tests.support.operator.world import World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio

FIT = {
    **BROKER_DEFAULTS,
    "cleanup.policy": "compact",
    "min.insync.replicas": "2",
    "message.timestamp.type": "LogAppendTime",
}
ALLOW_LOSS = {"topic": {"allowDataLoss": True}}
ACCEPT = "sharedlog.dev/accept-topic-loss"
UNCLEAN = "unclean.leader.election.enable"


async def overtaken(**spec: object) -> World:
    """Return a world in which another program created the topic just before the operator tried to."""
    world = World()
    world.create(spec=spec)

    def overtake(moment: str) -> None:
        if moment == "before create_topic":
            world.kafka.add_topic("demo.store", replication_factor=3, config=FIT)

    set_interference(world, overtake)
    await world.reconcile()
    return world


async def test_a_crash_between_topic_and_binding_ends_in_the_same_topic() -> None:
    world = World()
    world.create()
    statuses = 0

    def crash(moment: str) -> None:
        nonlocal statuses
        statuses += moment == "before write_status"
        if statuses == 2:
            raise KubeUnavailable("cut off")

    set_interference(world, crash)
    with pytest.raises(KubeUnavailable):
        await world.reconcile()
    assert "topic" not in world.status
    assert world.deployment is None
    set_interference(world, lambda _: None)
    world.reconciler = world.build_reconciler()
    await world.reconcile()
    assert world.status["topic"]["id"] == "id-1"
    assert world.kafka.created == 1
    assert "TopicAdopted" in world.event_reasons
    assert world.status["topic"]["origin"] == "Adopted"


async def test_a_topic_that_another_program_creates_just_before_us_is_adopted_and_never_deleted() -> None:
    world = await overtaken(topic={"reclaimPolicy": "Delete", "allowDataLoss": True})
    assert world.status["topic"]["origin"] == "Adopted"
    assert "TopicAdopted" in world.event_reasons
    assert "TopicCreated" not in world.event_reasons
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    assert "demo.store" in world.kafka.topics
    assert world.event_reasons[-1] == "TopicKept"


async def test_a_topic_that_another_program_creates_just_before_us_is_left_alone_under_never() -> None:
    world = await overtaken(topic={"adoptionPolicy": "Never"})
    assert world.condition("TopicReady").reason == "TopicNotAdopted"
    assert "topic" not in world.status
    assert world.deployment is None


async def test_too_few_brokers_is_a_clear_condition() -> None:
    world = World(brokers=1)
    world.create()
    assert (await world.reconcile()).backs_off
    assert world.condition("Ready").reason == "NotEnoughBrokers"
    assert world.kafka.topics == {}


async def test_a_foreign_topic_that_does_not_fit_is_left_as_it_is() -> None:
    world = World()
    world.kafka.add_topic("demo.store")
    world.create()
    await world.reconcile()
    assert world.condition("Stalled").reason == "TopicIncompatible"
    assert world.kafka.topics["demo.store"].config == BROKER_DEFAULTS
    assert world.kube.children == {}
    assert "topic" not in world.status


async def test_always_leaves_a_topic_with_another_cleanup_policy_untouched_without_allow_data_loss() -> None:
    world = World()
    world.kafka.add_topic("demo.orders", replication_factor=3)
    world.create(spec={"topic": {"name": "demo.orders", "adoptionPolicy": "Always"}})
    await world.reconcile()
    assert world.condition("Stalled").reason == "DataLossNotAllowed"
    assert world.kafka.topics["demo.orders"].config == BROKER_DEFAULTS
    assert world.kube.children == {}
    assert "topic" not in world.status


async def test_a_changed_cleanup_policy_of_an_adopted_topic_is_reported_and_left() -> None:
    world = World()
    world.kafka.add_topic("demo.store", replication_factor=3, config=FIT)
    world.create()
    await world.reconcile()
    await world.kafka.alter_topic("demo.store", {"cleanup.policy": "delete", "min.insync.replicas": "1"})
    before = world.kafka.topics["demo.store"]
    await world.reconcile()
    assert world.condition("Stalled").reason == "DataLossNotAllowed"
    assert world.kafka.topics["demo.store"] == before
    assert world.deployment is not None


async def test_a_lost_topic_is_not_created_again_and_the_replicas_stay() -> None:
    world = await settled()
    world.stop_leader()  # Otherwise it is held as the last copy.
    del world.kafka.topics["demo.store"]
    result = await world.confirm_loss()
    assert not result.backs_off
    assert world.kafka.topics == {}
    assert world.condition("Stalled").reason == "TopicLost"
    assert world.status["topic"]["id"] == "id-1"
    assert world.deployment is not None
    assert "apply_child" not in world.take_writes()


async def test_a_replaced_topic_is_not_followed() -> None:
    world = await settled()
    world.kafka.add_topic("demo.store")
    await world.reconcile()
    assert world.condition("Stalled").reason == "TopicReplaced"
    assert world.status["topic"]["id"] == "id-1"


async def test_a_lost_topic_is_recreated_once_a_user_accepts_the_loss() -> None:
    world = await settled(spec={**ALLOW_LOSS, "writeMode": "Leaderless"})
    del world.kafka.topics["demo.store"]
    world.annotate({ACCEPT: "id-0"})
    await world.confirm_loss()
    assert world.condition("Stalled").reason == "TopicLost", "that is the id of another topic"
    world.annotate({ACCEPT: "id-1"})
    await world.reconcile()
    assert world.status["topic"] == {
        "name": "demo.store",
        "id": "id-2",
        "origin": "Created",
        "firstOffset": 0,
        "clusterId": "cluster-at-kafka:9092",
        "lostRevision": 100_001,
    }
    assert "id-2" in str(world.deployment)
    assert world.requests == {}
    assert world.event_reasons[-3:] == ["TopicLossAccepted", "TopicCreated", "RollingOut"]


async def test_a_replaced_topic_is_adopted_once_a_user_accepts_the_loss_of_the_former() -> None:
    world = await settled(spec={**ALLOW_LOSS, "writeMode": "Leaderless"})
    config = world.kafka.topics["demo.store"].config
    world.kafka.add_topic("demo.store", replication_factor=3, config=config)
    world.annotate({ACCEPT: "id-1"})
    await world.reconcile()
    assert world.status["topic"] == {
        "name": "demo.store",
        "id": "id-2",
        "origin": "Adopted",
        "firstOffset": 0,
        "clusterId": "cluster-at-kafka:9092",
        "lostRevision": 100_001,
    }
    assert "TopicLossAccepted" in world.event_reasons


async def test_accepting_the_loss_of_an_intact_topic_has_no_effect_now_or_later() -> None:
    world = await settled(spec=ALLOW_LOSS)
    world.annotate({ACCEPT: "id-1"})
    await world.reconcile()
    assert world.status["topic"]["id"] == "id-1"
    assert world.requests == {}
    del world.kafka.topics["demo.store"]
    await world.confirm_loss()
    assert world.condition("Stalled").reason == "TopicLost"


async def test_a_replaced_topic_that_does_not_fit_is_not_followed_even_so() -> None:
    world = await settled(spec=ALLOW_LOSS)
    world.kafka.add_topic("demo.store")
    world.annotate({ACCEPT: "id-1"})
    await world.reconcile()
    assert world.condition("Stalled").reason == "TopicIncompatible"
    assert world.status["topic"]["id"] == "id-1"
    assert world.requests == {ACCEPT: "id-1"}


async def test_settings_that_drift_are_corrected_and_reported() -> None:
    world = await settled()
    await world.kafka.alter_topic("demo.store", {"cleanup.policy": "delete"})
    await world.reconcile()
    assert world.kafka.topics["demo.store"].config["cleanup.policy"] == "compact"
    assert "TopicReconfigured" in world.event_reasons


async def test_a_second_store_on_the_topic_of_another_is_stalled_and_changes_nothing_until_it_is_free() -> None:
    world = await settled()
    world.kube.put(build_resource_body(spec={"topic": {"name": "demo.store"}}, metadata={"name": "two", "uid": "two"}))
    world.take_writes()
    result = await world.reconciler.reconcile("demo", "two")
    assert result.backs_off
    second = world.kube.resources["demo", "two"]
    assert parse_conditions(second)["Stalled"].reason == "TopicClaimed"
    assert "belongs to SharedLogKV demo/store" in parse_conditions(second)["Ready"].message
    assert set(world.take_writes()) == {"write_secret", "write_status", "post_event"}
    world.kube.delete("demo", "store")
    world.stop_leader()
    await world.reconciler.reconcile("demo", "two")
    assert world.kube.resources["demo", "two"]["status"]["topic"]["id"] == "id-1"


@pytest.mark.parametrize("end", ["deleted", "made ReadOnly"])
async def test_a_topic_that_is_free_again_is_waited_for_while_a_pod_of_the_former_store_may_write(end: str) -> None:
    world = await settled()
    world.add_pod("store-7f-1", ip="10.0.0.1", is_ready=True)
    world.kube.put(build_resource_body(spec={"topic": {"name": "demo.store"}}, metadata={"name": "two", "uid": "two"}))
    if end == "deleted":
        world.kube.delete("demo", "store")
    else:
        world.kube.change_spec("demo", "store", writeMode="ReadOnly")
    result = await world.reconciler.reconcile("demo", "two")
    assert result.backs_off
    second = parse_conditions(world.kube.resources["demo", "two"])
    assert second["Stalled"].reason == "TopicClaimed"
    assert "pod demo/store-7f-1 of SharedLogKV demo/store" in second["Ready"].message
    assert ("Deployment", "demo", "two") not in world.kube.children
    world.kube.pods.clear()
    await world.reconciler.reconcile("demo", "two")
    assert world.kube.resources["demo", "two"]["status"]["topic"]["id"] == "id-1"


async def test_a_read_only_store_waits_for_no_pod_of_another_store() -> None:
    world = await settled()
    world.add_pod("store-7f-1", ip="10.0.0.1", is_ready=True)
    spec = {"topic": {"name": "demo.store"}, "writeMode": "ReadOnly"}
    world.kube.put(build_resource_body(spec=spec, metadata={"name": "two", "uid": "two"}))
    await world.reconciler.reconcile("demo", "two")
    assert world.kube.resources["demo", "two"]["status"]["topic"]["id"] == "id-1"


async def test_two_stores_that_are_reconciled_together_are_never_both_bound_to_one_topic() -> None:
    world = World()
    for name in ("a", "b"):
        world.kube.put(build_resource_body(spec={"topic": {"name": "demo.one"}}, metadata={"name": name, "uid": name}))
    for order in ("ab", "ba"):
        await asyncio.gather(*(world.reconciler.reconcile("demo", name) for name in order))
    await world.reconciler.reconcile("demo", "a")
    bound = [name for name in ("a", "b") if "topic" in world.kube.resources["demo", name]["status"]]
    assert len(bound) == 1
    assert world.kafka.created == 1


async def test_a_namespace_that_refuses_does_not_keep_a_new_resource_from_its_topic() -> None:
    world = World()
    world.kube.refusing_namespaces = {"others"}
    world.create()
    await world.reconcile()
    assert world.status["topic"]["name"] == "demo.store"


async def test_no_topic_is_adopted_while_a_namespace_cannot_be_listed() -> None:
    world = World()
    world.kafka.add_topic("demo.store", replication_factor=3, config=FIT)
    world.kube.refusing_namespaces = {"others"}
    world.create()
    result = await world.reconcile()
    assert result.backs_off
    topic = world.condition("TopicReady")
    assert (topic.status, topic.reason) == (ConditionStatus.UNKNOWN, "KubeUnavailable")
    assert "others" in topic.message
    world.kube.refusing_namespaces = set()
    await world.reconcile()
    assert world.status["topic"]["origin"] == "Adopted"


@pytest.mark.parametrize("error", [KubeRefused("sharedlogkvs is forbidden"), KubeUnavailable("try later")])
async def test_a_resource_that_is_not_bound_says_why_the_others_cannot_be_listed(error: Exception) -> None:
    world = World(interfere=failing("list_resources", error))
    world.create()
    result = await world.reconcile()
    assert result.backs_off
    topic = world.condition("TopicReady")
    assert (topic.status, topic.reason, topic.message) == (ConditionStatus.UNKNOWN, "KubeUnavailable", str(error))
    assert world.condition("Ready").reason == "KubeUnavailable"
    assert world.kafka.topics == {}


@pytest.mark.parametrize("reason", ["TopicLost", "TopicReplaced"])
async def test_accepting_a_loss_needs_allow_data_loss(reason: str) -> None:
    world = await settled()
    world.stop_leader()  # Otherwise it is held as the last copy.
    del world.kafka.topics["demo.store"]
    if reason == "TopicReplaced":
        world.kafka.add_topic("demo.store", replication_factor=3, config=FIT)
    world.annotate({ACCEPT: "id-1"})
    await world.confirm_loss()
    assert world.condition("Stalled").reason == reason
    assert "set topic.allowDataLoss to true" in world.condition("Stalled").message
    assert set(world.take_writes()) == {"write_status", "post_event"}
    world.kube.change_spec("demo", "store", topic={**world.body["spec"]["topic"], "allowDataLoss": True})
    await world.reconcile()
    assert world.status["topic"]["id"] == "id-2"


@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize("reason", ["TopicLost", "TopicReplaced"])
async def test_a_store_without_status_still_detects_a_lost_or_replaced_topic(reason: str, is_restored: bool) -> None:
    world = await settled()
    del world.kafka.topics["demo.store"]
    if reason == "TopicReplaced":
        world.kafka.add_topic("demo.store", replication_factor=3, config=FIT)
    del world.body["status"]
    if is_restored:
        assert world.deployment is not None
        del world.deployment["metadata"]["ownerReferences"]
        world.body["metadata"]["uid"] = "restored"
    await world.confirm_loss()
    assert world.condition("TopicReady").reason == reason
    assert world.status["topic"]["id"] == "id-1"
    assert {"create_topic", "alter_topic"}.isdisjoint(world.take_writes())
    assert world.deployment["metadata"]["generation"] == 1


async def test_a_store_without_status_keeps_its_topic_under_adoption_policy_never() -> None:
    world = await settled(spec={"topic": {"adoptionPolicy": "Never"}})
    del world.body["status"]
    await world.reconcile()
    assert world.condition("Ready").status is ConditionStatus.TRUE
    assert world.status["topic"] == {
        "name": "demo.store",
        "id": "id-1",
        "origin": "Adopted",
        "firstOffset": 0,
        "clusterId": "cluster-at-kafka:9092",
    }


async def test_a_store_without_status_yields_to_a_store_that_was_bound_meanwhile() -> None:
    world = await settled()
    world.create(metadata={"name": "two", "uid": "two"}, status=world.body.pop("status"))
    await world.reconcile()
    assert world.condition("TopicReady").reason == "TopicClaimed"
    assert "topic" not in world.status


async def test_a_new_store_ignores_the_deployment_of_its_deleted_predecessor() -> None:
    world = await settled()
    del world.kafka.topics["demo.store"]
    world.deployment["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    world.create(metadata={"uid": "successor"})
    await world.reconcile()
    assert world.status["topic"] == {
        "name": "demo.store",
        "id": "id-2",
        "origin": "Created",
        "firstOffset": 0,
        "clusterId": "cluster-at-kafka:9092",
    }


async def create_unseen(**topic: str) -> World:
    """Return a store after two passes in which no broker showed the topic that the operator created."""
    world = World()
    world.create(spec={"topic": topic})
    world.kafka.shows_topics = False
    for _ in range(2):
        assert (await world.reconcile()).backs_off
    world.kafka.shows_topics = True
    return world


@pytest.mark.parametrize("policy", ["IfCompatible", "Never"])
async def test_a_topic_that_a_broker_shows_late_counts_as_created(policy: str) -> None:
    world = await create_unseen(adoptionPolicy=policy)
    await world.reconcile()
    assert world.status["topic"] == {
        "name": "demo.store",
        "id": "id-1",
        "origin": "Created",
        "firstOffset": 0,
        "clusterId": "cluster-at-kafka:9092",
    }
    assert "TopicCreated" in world.event_reasons


@pytest.mark.parametrize(("seconds", "servers"), [(121, "kafka:9092"), (0, "other:9092")])
async def test_a_topic_seen_much_later_or_on_other_brokers_counts_as_adopted(seconds: int, servers: str) -> None:
    world = await create_unseen()
    world.wait(seconds)
    world.kube.change_spec("demo", "store", kafka={"bootstrapServers": servers})
    await world.reconcile()
    assert world.status["topic"]["origin"] == "Adopted"


@pytest.mark.parametrize(("may_describe", "omitted"), [(True, {UNCLEAN, "min.insync.replicas"}), (False, {UNCLEAN})])
async def test_creation_omits_the_defaults_of_the_broker(may_describe: bool, omitted: set[str]) -> None:
    world = World()
    world.kafka.defaults = {**BROKER_DEFAULTS, "min.insync.replicas": "2", "cleanup.policy": "compact"}
    world.kafka.may_describe_brokers = may_describe
    world.create()
    await world.reconcile()
    assert BROKER_DEFAULTS.keys() - world.kafka.creation_config.keys() == omitted
    assert world.condition("TopicReady").reason == "TopicBound"
    assert "alter_topic" not in world.take_writes()


@pytest.mark.parametrize("drift_policy", ["Enforce", "Warn"])
@pytest.mark.parametrize("may_describe", [True, False])
async def test_an_unsafe_default_is_overridden_before_replicas_start(may_describe: bool, drift_policy: str) -> None:
    world = World()
    world.kafka.defaults = {**BROKER_DEFAULTS, UNCLEAN: "true"}
    world.kafka.may_describe_brokers = may_describe
    world.create(spec={"topic": {"driftPolicy": drift_policy}})
    await world.reconcile()
    assert world.kafka.topics["demo.store"].config[UNCLEAN] == "false"
    assert world.status["topic"]["origin"] == "Created"
    writes = world.take_writes()
    assert ("alter_topic" in writes[: writes.index("apply_child")]) != may_describe


async def test_a_later_change_of_an_omitted_setting_is_corrected() -> None:
    world = await settled()
    world.report_owner()
    await world.kafka.alter_topic("demo.store", {UNCLEAN: "true"})
    await world.reconcile()
    assert world.kafka.topics["demo.store"].config[UNCLEAN] == "false"


async def test_a_broker_that_briefly_lacks_the_topic_does_not_stall_the_store() -> None:
    world = await settled()
    world.kafka.is_absence_brief = True
    for shows_topics in (False, True, False):
        world.wait(60)
        world.kafka.shows_topics = shows_topics
        await world.reconcile()
        assert world.condition("Ready").status is ConditionStatus.TRUE
    assert "TopicLost" not in world.event_reasons
