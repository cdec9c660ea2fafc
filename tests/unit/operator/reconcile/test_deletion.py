"""The finalizer, the deletion of the topic, and its deadline."""

import pytest
from msgspec import structs

from sharedlogkv.api.status import LogStatus
from sharedlogkv_operator.core.errors import KafkaBusy, KafkaUnavailable, KubeRefused
from tests.support.operator.objects import build_resource_body
from tests.support.operator.world import World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio

DELETE = {"topic": {"reclaimPolicy": "Delete", "allowDataLoss": True}}
FINALIZER = "sharedlog.dev/topic"


async def test_deletion_never_deletes_a_topic_that_another_store_uses() -> None:
    world = await settled(spec=DELETE)
    reader = build_resource_body(
        spec={"topic": {"name": "demo.store"}, "writeMode": "ReadOnly"},
        metadata={"name": "reader", "uid": "reader"},
        status={"topic": {"name": "demo.store", "id": "id-1", "origin": "Adopted"}},
    )
    world.kube.put(reader)
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    assert "demo.store" in world.kafka.topics
    assert "demo/reader uses it too" in world.last_event["message"]


async def test_the_finalizer_is_set_before_the_topic_is_created() -> None:
    world = World()
    world.create(spec=DELETE)
    await world.reconcile()
    writes = world.take_writes()
    assert writes.index("write_finalizers") < writes.index("create_topic")
    assert world.body["metadata"]["finalizers"] == [FINALIZER]


async def test_the_finalizer_goes_when_the_policy_goes_back_and_others_stay() -> None:
    world = await settled(spec=DELETE, metadata={"finalizers": ["other"]})
    assert world.body["metadata"]["finalizers"] == ["other", FINALIZER]
    topic = world.body["spec"]["topic"]
    world.kube.change_spec("demo", "store", topic={**topic, "reclaimPolicy": "Retain"})
    await world.reconcile()
    assert world.body["metadata"]["finalizers"] == ["other"]


async def test_deletion_keeps_the_topic_by_default() -> None:
    world = await settled()
    world.kube.delete("demo", "store")
    assert world.is_gone()
    result = await world.reconcile()
    assert result.conditions is None
    assert world.take_writes() == []
    assert "demo.store" in world.kafka.topics


async def test_deletion_never_deletes_a_topic_that_was_there_before_the_resource() -> None:
    world = await settled()
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    world.create(spec=DELETE)
    await world.reconcile()
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    assert "demo.store" in world.kafka.topics
    assert "TopicKept" in world.event_reasons


async def test_deletion_deletes_the_topic_under_reclaim_policy_delete() -> None:
    world = await settled(spec=DELETE)
    world.report_owner()
    world.kube.delete("demo", "store")
    assert not world.is_gone()
    await world.reconcile()
    assert world.is_gone()
    assert world.kafka.topics == {}
    assert "TopicDeleted" in world.event_reasons


async def test_deletion_never_deletes_a_topic_with_another_id() -> None:
    world = await settled(spec=DELETE)
    await world.kafka.delete_topic("demo.store")
    world.kafka.add_topic("demo.store")
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    assert "demo.store" in world.kafka.topics
    assert "TopicKept" in world.event_reasons


async def test_deletion_of_a_resource_whose_topic_is_gone_already_just_ends() -> None:
    world = await settled(spec=DELETE)
    await world.kafka.delete_topic("demo.store")
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    assert world.last_event["reason"] == "TopicDeleted"


@pytest.mark.parametrize("has_deployment", [True, False])
async def test_a_topic_that_other_brokers_lack_is_reported_as_kept(has_deployment: bool) -> None:
    world = await settled(spec=DELETE)
    world.kube.change_spec("demo", "store", kafka={"bootstrapServers": "wrong:9092"})
    world.kafka.shows_topics = False
    await world.reconcile()
    if not has_deployment:
        del world.kube.children["Deployment", "demo", "store"]
    world.kube.delete("demo", "store")
    assert (await world.reconcile()).has_kept_topic
    assert "wrong:9092" in world.last_event["message"]


async def test_a_topic_that_an_earlier_pass_has_deleted_is_not_reported_as_kept() -> None:
    world = await settled(spec=DELETE)
    world.report_owner()
    world.kube.delete("demo", "store")
    set_interference(world, failing("write_finalizers", KubeRefused("denied by the policy")))
    await world.reconcile()
    assert (world.kafka.topics, world.deployment) == ({}, None)
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert world.is_gone()
    assert "TopicKept" not in world.event_reasons


async def test_deletion_of_a_resource_that_never_had_a_topic_asks_no_kafka() -> None:
    world = World(interfere=failing("borrow", KafkaUnavailable("down")))
    world.create(spec=DELETE)
    await world.reconcile()
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()


async def test_a_policy_taken_back_during_deletion_keeps_the_topic() -> None:
    world = await settled(spec=DELETE)
    world.kube.delete("demo", "store")
    topic = world.body["spec"]["topic"]
    world.kube.change_spec("demo", "store", topic={**topic, "reclaimPolicy": "Retain"})
    await world.reconcile()
    assert world.is_gone()
    assert "demo.store" in world.kafka.topics


async def test_a_dead_kafka_holds_a_deletion_up_for_two_minutes_and_no_longer() -> None:
    world = await settled(spec=DELETE)
    set_interference(world, failing("borrow", KafkaUnavailable("no answer")))
    world.kube.delete("demo", "store")
    result = await world.reconcile()
    assert result.after_seconds == 5
    assert world.condition("Ready").reason == "Deleting"
    assert "no answer" in world.condition("Ready").message
    world.wait(119)
    await world.reconcile()
    assert not world.is_gone()
    world.wait(2)
    await world.reconcile()
    assert world.is_gone()
    assert "TopicKept" in world.event_reasons


async def test_a_deletion_that_comes_late_to_kafka_still_gets_its_two_minutes() -> None:
    world = await settled(spec=DELETE)
    world.report_owner()
    world.kube.delete("demo", "store")
    world.wait(600)  # the operator was away
    set_interference(world, failing("borrow", KafkaBusy("others are busy with it")))
    await world.reconcile()
    assert not world.is_gone()
    set_interference(world, failing("borrow", KafkaUnavailable("no answer")))
    await world.reconcile()
    assert not world.is_gone()
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert world.is_gone()
    assert world.kafka.topics == {}


async def test_a_deletion_is_not_given_up_because_others_are_busy_with_kafka() -> None:
    world = await settled(spec=DELETE)
    world.report_owner()
    set_interference(world, failing("borrow", KafkaBusy("others are busy with it")))
    world.kube.delete("demo", "store")
    for _ in range(3):
        result = await world.reconcile()
        assert (result.after_seconds, result.was_tried) == (1, False)
        world.wait(600)
    assert not world.is_gone()
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert world.kafka.topics == {}


async def test_a_namespace_that_refuses_holds_a_deletion_up_for_two_minutes_and_then_the_topic_stays() -> None:
    world = await settled(spec=DELETE)
    world.kube.refusing_namespaces = {"others"}  # whose resource may use the topic
    world.kube.delete("demo", "store")
    result = await world.reconcile()
    assert result.after_seconds == 5
    assert "forbidden in the namespace others" in world.condition("Ready").message
    world.wait(121)
    await world.reconcile()
    assert world.is_gone()
    assert "TopicKept" in world.event_reasons
    assert "demo.store" in world.kafka.topics


async def test_a_resource_that_cannot_be_read_does_not_hold_its_deletion_up_for_ever() -> None:
    world = await settled(spec=DELETE)
    world.body["spec"]["writeMode"] = "OfALaterVersion"
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert not world.is_gone()
    world.wait(121)
    await world.reconcile()
    assert world.is_gone()
    assert "TopicKept" in world.event_reasons


async def test_a_bug_does_not_hold_a_deletion_up_for_ever() -> None:
    world = await settled(spec=DELETE)
    world.kube.delete("demo", "store")
    world.wait(600)  # the operator was away
    bug = ZeroDivisionError("division by zero")
    await world.reconciler.report_bug("demo", "store", bug)
    assert world.condition("Stalled").reason == "InternalError"
    world.wait(119)
    await world.reconciler.report_bug("demo", "store", bug)
    assert not world.is_gone()
    world.wait(2)
    await world.reconciler.report_bug("demo", "store", bug)
    assert world.is_gone()
    assert "given up after 120 s, the topic stays: a bug" in world.last_event["message"]
    assert "demo.store" in world.kafka.topics


async def test_a_finalizer_that_may_not_be_set_is_reported_and_no_topic_is_made_without_it() -> None:
    world = World(interfere=failing("write_finalizers", KubeRefused("denied by the policy")))
    world.create(spec=DELETE)
    result = await world.reconcile()
    assert result.backs_off
    assert (world.condition("Stalled").reason, world.condition("Stalled").message) == (
        "ChildRefused",
        "the finalizer sharedlog.dev/topic can't be changed: denied by the policy",
    )
    assert world.kafka.topics == {}
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert world.body["metadata"]["finalizers"] == [FINALIZER]
    assert "demo.store" in world.kafka.topics


async def test_a_finalizer_that_may_not_be_taken_off_is_reported() -> None:
    world = await settled(spec=DELETE)
    world.report_owner()
    set_interference(world, failing("write_finalizers", KubeRefused("denied by the policy")))
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.condition("Stalled").reason == "ChildRefused"
    assert "denied by the policy" in world.condition("Ready").message
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert world.is_gone()


async def test_a_resource_held_by_a_foreign_finalizer_says_so() -> None:
    world = await settled(metadata={"finalizers": ["other"]})
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.condition("Ready").message == "waiting for other finalizers"
    assert world.body["metadata"]["finalizers"] == ["other"]


async def test_deletion_keeps_a_topic_that_another_store_has_taken_over() -> None:
    world = await settled(spec=DELETE)
    world.report_owner("other/demo/store")
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    assert "demo.store" in world.kafka.topics
    assert "the log names another owner" in world.last_event["message"]


async def test_deletion_of_a_suspended_store_keeps_the_topic_as_its_condition_has_announced() -> None:
    """Another store may have taken the topic over since the last replica has stopped."""
    world = await settled(spec=DELETE)
    world.report_owner()
    await world.reconcile()
    world.kube.change_spec("demo", "store", suspend=True)
    world.kube.pods.clear()
    await world.reconcile()
    world.serve()
    await world.reconcile()
    assert "The topic stays, even if this resource is deleted now" in world.condition("Ready").message
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    assert "demo.store" in world.kafka.topics
    assert world.last_event["reason"] == "TopicKept"
    assert "no replica runs that could read the owner in the log" in world.last_event["message"]


async def test_deletion_keeps_the_topic_after_two_minutes_in_which_the_pods_may_not_be_listed() -> None:
    """A namespace that is being deleted may lose the operator's Role first."""
    world = await settled(spec=DELETE)
    world.report_owner()
    set_interference(world, failing("list_pods", KubeRefused("pods is forbidden")))
    world.kube.delete("demo", "store")
    assert (await world.reconcile()).after_seconds == 5
    assert not world.is_gone()
    world.wait(121)
    await world.reconcile()
    assert world.is_gone()
    assert "demo.store" in world.kafka.topics
    assert "pods is forbidden" in world.last_event["message"]


async def test_deletion_waits_for_a_replica_that_still_reads_the_log() -> None:
    world = await settled(spec=DELETE)
    world.report_owner(None)
    world.kube.delete("demo", "store")
    assert (await world.reconcile()).after_seconds == 5
    assert "names no owner yet" in world.condition("Ready").message
    world.report_owner()
    await world.reconcile()
    assert world.is_gone()
    assert world.kafka.topics == {}


async def test_deletion_does_not_trust_a_replica_that_may_have_missed_a_take_over() -> None:
    world = await settled(spec=DELETE)
    world.report_owner()
    world.replicas.statuses = {
        ip: structs.replace(status, log=LogStatus(lag_seconds=60)) for ip, status in world.replicas.statuses.items()
    }
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert "demo.store" in world.kafka.topics
    world.report_owner()
    await world.reconcile()
    assert world.kafka.topics == {}


async def test_a_kept_topic_is_counted_and_reported_in_the_operator_s_namespace():
    world = await settled(spec={"topic": {"reclaimPolicy": "Delete", "allowDataLoss": True}})
    world.stop_leader()
    world.restart_operator(lease=("ops", "operator"))
    world.kube.delete("demo", "store")
    assert (await world.reconcile()).has_kept_topic
    event = world.last_event
    assert (event["metadata"]["namespace"], event["involvedObject"]["namespace"]) == ("ops", "ops")
    assert event["message"].startswith("SharedLogKV demo/store: topic demo.store stays")


async def test_a_topic_that_a_broker_briefly_lacks_is_not_reported_as_gone() -> None:
    world = await settled(spec=DELETE)
    world.kafka.shows_topics, world.kafka.is_absence_brief = False, True
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert "not confirmed" in world.condition("Ready").message
