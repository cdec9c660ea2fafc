"""Topics of another owner, and take-overs."""

import pytest

from sharedlogkv.api.status import OwnershipStatus
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from sharedlogkv_operator.core.model.topic_owner import TopicOwner, find_topic_owner
from tests.support.operator.fakes import BROKER_DEFAULTS
from tests.support.operator.statuses import build_replica_status
from tests.support.operator.world import World

pytestmark = pytest.mark.asyncio

ANNOTATION = "sharedlog.dev/take-over"
OURS = OwnershipStatus("cluster/demo/store", "id-1", "s2")
FOREIGN = OwnershipStatus("other/demo/store", "id-1", "s1")
COPY = OwnershipStatus("cluster/demo/store", "id-0", "s1")
NOBODY = OwnershipStatus(None, None, None)


async def store(*reports: OwnershipStatus | None, write_mode: str = "Leaderless") -> World:
    """Return a store whose replicas report these owners."""
    world = World()
    world.create(spec={"writeMode": write_mode})
    await world.reconcile()
    world.serve()
    for number in range(len(reports)):
        world.add_pod(f"store-1-{number}", ip=f"10.0.0.{number}", is_ready=True)
    report(world, *reports)
    await world.reconcile()
    return world


def report(world: World, *reports: OwnershipStatus | None) -> None:
    """Set the owners that the replicas report."""
    for number, ownership in enumerate(reports):
        world.replicas.statuses[f"10.0.0.{number}"] = build_replica_status(ownership=ownership)


@pytest.mark.parametrize(
    ("reports", "owner"),
    [
        ([], None),
        ([OURS, OURS], TopicOwner("cluster/demo/store", "s2", "cluster/demo/store", is_ours=True)),
        ([FOREIGN], TopicOwner("other/demo/store", "s1", "cluster/demo/store", is_ours=False)),
        ([COPY], TopicOwner("cluster/demo/store", "s1", "cluster/demo/store", is_ours=False)),
        ([NOBODY], TopicOwner(None, None, "cluster/demo/store", is_ours=False)),
        ([OURS, FOREIGN], None),
    ],
)
async def test_the_owner_is_known_once_all_replicas_report_the_same(
    reports: list[OwnershipStatus], owner: TopicOwner | None
) -> None:
    assert (
        find_topic_owner(
            [build_replica_status(ownership=each) for each in reports], owner="cluster/demo/store", topic_id="id-1"
        )
        == owner
    )


@pytest.mark.parametrize("ownership", [OURS, NOBODY, None])
async def test_a_store_whose_topic_has_no_other_owner_is_ready(ownership: OwnershipStatus | None) -> None:
    world = await store(ownership)
    assert world.condition("Ready").status is ConditionStatus.TRUE


@pytest.mark.parametrize(("ownership", "problem"), [(FOREIGN, "belongs to other/demo/store"), (COPY, "is a copy")])
async def test_a_topic_of_another_owner_is_reported_with_the_whole_command(
    ownership: OwnershipStatus, problem: str
) -> None:
    world = await store(ownership)
    condition = world.condition("TopicReady")
    assert (condition.status, condition.reason) == (ConditionStatus.FALSE, "TopicOwnedElsewhere")
    assert problem in condition.message
    assert condition.message.endswith(
        "kubectl annotate slkv store --namespace demo --field-manager slkv sharedlog.dev/take-over=s1"
    )
    assert world.condition("Stalled").reason == "TopicOwnedElsewhere"


async def test_a_read_only_store_may_read_the_topic_of_another_owner() -> None:
    world = await store(FOREIGN)
    world.kube.change_spec("demo", "store", writeMode="ReadOnly")
    await world.reconcile()
    world.serve()
    await world.reconcile()
    assert world.condition("TopicReady").status is ConditionStatus.TRUE


async def test_one_replica_is_asked_until_the_topic_belongs_to_the_resource() -> None:
    world = await store(FOREIGN, FOREIGN)
    world.annotate({ANNOTATION: "s1"})
    assert (await world.reconcile()).after_seconds == 1
    await world.reconcile()
    assert world.replicas.take_overs == [("10.0.0.0", "s1", world.operator_token)] * 2
    report(world, OURS, FOREIGN)  # the second replica has not read the record yet
    await world.reconcile()
    assert ANNOTATION in world.body["metadata"]["annotations"]
    report(world, OURS, OURS)
    await world.reconcile()
    assert world.requests == {}
    assert world.condition("Ready").status is ConditionStatus.TRUE
    assert "TopicTakenOver" in world.event_reasons


async def test_a_take_over_ends_if_another_resource_was_faster() -> None:
    world = await store(FOREIGN)
    world.annotate({ANNOTATION: "s0"})
    await world.reconcile()
    assert world.replicas.take_overs == []
    assert "the topic has the store s1 by now" in world.last_event["message"]
    assert world.requests == {}


async def test_a_take_over_that_a_replica_refuses_is_given_up_after_ten_minutes() -> None:
    world = await store(FOREIGN)
    world.replicas.take_over_error = "the replica says 409: stop the other store"
    world.annotate({ANNOTATION: "s1"})
    await world.reconcile()
    world.wait(599)
    await world.reconcile()
    assert "TakeOverFailed" not in world.event_reasons
    world.wait(2)
    await world.reconcile()
    assert "given up after 600 s: the replica says 409: stop the other store" in world.last_event["message"]
    assert world.requests == {}


async def test_the_ten_minutes_of_a_take_over_also_run_while_the_store_is_suspended() -> None:
    world = await store()
    world.kube.change_spec("demo", "store", suspend=True)
    world.annotate({ANNOTATION: "s1"})
    await world.reconcile()
    world.wait(601)
    await world.reconcile()
    assert "given up after 600 s: no replica has read the owner" in world.last_event["message"]


async def test_a_read_only_store_needs_no_take_over() -> None:
    world = await store(FOREIGN)
    world.kube.change_spec("demo", "store", writeMode="ReadOnly")
    world.annotate({ANNOTATION: "s1"})
    await world.reconcile()
    assert "TakeOverFailed" in world.event_reasons


@pytest.mark.parametrize(
    ("ownership", "annotations", "is_changed"),
    [
        (OURS, {}, True),
        (NOBODY, {}, True),
        (FOREIGN, {}, False),
        (FOREIGN, {ANNOTATION: "s1"}, True),
        (None, {}, False),
    ],
)
async def test_settings_are_changed_only_after_a_replica_has_read_that_no_other_store_owns_the_topic(
    ownership: OwnershipStatus | None, annotations: dict[str, str], is_changed: bool
) -> None:
    world = await store(ownership)
    world.annotate(annotations)
    await world.kafka.alter_topic("demo.store", {"message.timestamp.type": "CreateTime", "cleanup.policy": "delete"})
    await world.reconcile()
    config = world.kafka.topics["demo.store"].config
    assert config["cleanup.policy"] == "compact", "replicas can't read the topic without it"
    assert (config["message.timestamp.type"] == "LogAppendTime") == is_changed
    if ownership is None:
        assert "it gets message.timestamp.type=LogAppendTime" in world.condition("TopicReady").message


async def test_settings_that_wait_for_a_replica_are_changed_soon_after_it_has_read_the_log() -> None:
    world = await store(None)
    await world.kafka.alter_topic("demo.store", {"message.timestamp.type": "CreateTime"})
    assert (await world.reconcile()).after_seconds == 5


async def test_a_copy_in_another_kafka_is_taken_over_with_one_annotation() -> None:
    world = await store(OwnershipStatus("cluster/demo/store", "id-1", "s1"))
    assert world.status["topic"]["storeId"] == "s1"
    config = world.kafka.topics["demo.store"].config
    await world.kafka.delete_topic("demo.store")
    world.kafka.add_topic("demo.store", replication_factor=3, config=config)
    await world.reconcile()
    assert world.condition("Stalled").reason == "TopicReplaced"
    assert "sharedlog.dev/take-over=s1" in world.condition("Stalled").message
    world.kube.change_spec("demo", "store", topic={**world.body["spec"]["topic"], "allowDataLoss": True})
    world.annotate({ANNOTATION: "s1"})
    await world.reconcile()
    assert world.status["topic"]["id"] == "id-2"
    assert "TopicLossAccepted" not in world.event_reasons
    assert world.deployment["spec"]["strategy"] == {"type": "Recreate"}
    world.kube.pods.clear()
    world.add_pod("store-2-0", ip="10.0.0.0", is_ready=False)
    await world.reconcile()
    assert world.replicas.take_overs[-1][1] == "s1"
    report(world, OwnershipStatus("cluster/demo/store", "id-2", "s2"))
    await world.reconcile()
    assert world.requests == {}
    assert world.status["topic"]["storeId"] == "s2"


async def test_a_take_over_of_another_store_does_not_accept_a_replaced_topic() -> None:
    world = await store(OwnershipStatus("cluster/demo/store", "id-1", "s1"))
    await world.kafka.delete_topic("demo.store")
    world.kafka.add_topic("demo.store", replication_factor=3)
    world.kube.change_spec("demo", "store", topic={**world.body["spec"]["topic"], "allowDataLoss": True})
    world.annotate({ANNOTATION: "s0"})
    await world.reconcile()
    assert world.condition("Stalled").reason == "TopicReplaced"


async def test_a_suspended_store_moves_to_a_copy_and_takes_it_over_when_it_starts_again() -> None:
    """The steps of "Continue from a copy" in docs/moving.md."""
    world = await store(OwnershipStatus("cluster/demo/store", "id-1", "s1"))
    world.kube.change_spec("demo", "store", suspend=True)
    world.kube.pods.clear()
    await world.reconcile()
    await world.kafka.delete_topic("demo.store")
    copied = {**BROKER_DEFAULTS, "cleanup.policy": "compact"}
    world.kafka.add_topic("demo.store", replication_factor=3, config=copied)
    topic = {**world.body["spec"]["topic"], "adoptionPolicy": "Always", "allowDataLoss": True}
    world.kube.change_spec("demo", "store", topic=topic)
    await world.reconcile()
    assert world.condition("Stalled").reason == "TopicReplaced"
    world.annotate({ANNOTATION: world.status["topic"]["storeId"]})
    await world.reconcile()
    assert world.status["topic"]["id"] == "id-2"
    assert world.kafka.topics["demo.store"].config["message.timestamp.type"] == "CreateTime", "it waits for a replica"

    world.kube.change_spec("demo", "store", suspend=False)
    await world.reconcile()
    world.serve()
    world.add_pod("store-2-0", ip="10.0.0.0", is_ready=False)
    await world.reconcile()
    assert world.replicas.take_overs == [("10.0.0.0", "s1", world.operator_token)]
    assert world.kafka.topics["demo.store"].config["message.timestamp.type"] == "LogAppendTime"
    report(world, OwnershipStatus("cluster/demo/store", "id-2", "s2"))
    world.serve()
    await world.reconcile()
    assert world.condition("Ready").status is ConditionStatus.TRUE
    assert world.requests == {}


async def test_a_take_over_of_a_replaced_topic_fails_without_allow_data_loss() -> None:
    """The new topic may be empty. The replicas still report the owner of the former topic."""
    world = await store(OURS)
    world.kafka.add_topic("demo.store", replication_factor=3, config=world.kafka.topics["demo.store"].config)
    world.annotate({ANNOTATION: "s2"})
    await world.reconcile()
    assert world.status["topic"]["id"] == "id-1"
    assert "TakeOverFailed" in world.event_reasons


async def test_a_take_over_of_an_incompatible_copy_is_not_reported_as_a_success() -> None:
    world = await store(OURS)
    world.kube.change_spec("demo", "store", topic={**world.body["spec"]["topic"], "allowDataLoss": True})
    world.kafka.add_topic("demo.store")
    world.annotate({ANNOTATION: "s2"})
    await world.reconcile()
    assert "TopicTakenOver" not in world.event_reasons
