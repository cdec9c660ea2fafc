"""The warnings in a replica's /status reach the conditions and the events of the resource."""

import pytest

from sharedlogkv.api.reasons import WARNING_REASONS
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from tests.support.operator.statuses import parse_replica_status
from tests.support.operator.world import World

pytestmark = pytest.mark.asyncio

SERVING = {"ready": True, "reason": "Serving", "message": "serving", "log": {"lagSeconds": 0}}


def warn(*reasons: str) -> dict[str, object]:
    """Return the part of a /status document that has these warnings."""
    return {"warnings": [{"reason": reason, "message": "the remedy"} for reason in reasons]}


async def store(*documents: dict[str, object], serves: bool = True) -> World:
    """Return a store whose replicas have these fields in their /status."""
    world = World()
    world.create(spec={"writeMode": "Leader"})
    await world.reconcile()
    if serves:
        world.serve()
    for number, document in enumerate(documents):
        world.add_pod(f"store-1-{number}", ip=f"10.0.0.{number}", is_ready=serves)
        world.replicas.statuses[f"10.0.0.{number}"] = parse_replica_status({**SERVING, **document})
    await world.reconcile()
    return world


@pytest.mark.parametrize(
    "reason",
    ["RecordLost", "DeletionsMayBeMissing", "MapDiffers", "ForeignTransaction", "CopyIncomplete", "WritesLost"],
)
async def test_a_warning_is_shown_with_its_pod_and_one_event_until_it_ends(reason: str) -> None:
    world = await store({}, {})
    world.replicas.statuses["10.0.0.1"] = parse_replica_status({**SERVING, **warn(reason)})
    await world.reconcile()
    await world.reconcile()
    condition = world.condition("TopicReady")
    assert (condition.status, condition.reason) == (ConditionStatus.TRUE, reason)
    assert condition.message.startswith(f"pod store-1-1 reports {reason}: the remedy; ")
    assert world.condition("Ready").status is ConditionStatus.TRUE
    assert (world.last_event["type"], world.last_event["message"]) == ("Warning", condition.message)
    assert world.event_reasons.count(reason) == 1

    world.replicas.statuses["10.0.0.1"] = parse_replica_status({**SERVING, **warn()})
    await world.reconcile()
    assert world.condition("TopicReady").reason == "TopicBound"


async def test_the_gravest_warning_is_the_reason_and_the_message_has_each_problem_once() -> None:
    world = await store({**warn("ForeignTransaction"), "foreignRecords": 2}, warn("RecordLost", "ForeignTransaction"))
    condition = world.condition("TopicReady")
    assert condition.reason == "RecordLost"
    assert condition.message.startswith(
        "pod store-1-1 reports RecordLost: the remedy; pod store-1-0 reports ForeignTransaction: the remedy; bound to"
    )
    assert "2 records" in condition.message


@pytest.mark.parametrize("reason", [reason.value for reason in WARNING_REASONS])
async def test_each_warning_of_a_replica_becomes_the_reason_of_a_condition(reason: str) -> None:
    world = await store({}, warn(reason))
    assert reason in [each["reason"] for each in world.status["conditions"]]


async def test_a_reason_without_a_rank_is_shown_after_those_with_one() -> None:
    world = await store(warn("StoreNearlyFull", "QuotasNotEnforced"))
    assert world.condition("ReplicaWarning").message == (
        "pod store-1-0 reports QuotasNotEnforced: the remedy; pod store-1-0 reports StoreNearlyFull: the remedy"
    )


async def test_no_warning_hides_another() -> None:
    reasons = [reason.value for reason in WARNING_REASONS]
    world = await store(warn(*reasons))
    assert [reason for reason in reasons if reason not in str(world.status["conditions"])] == []


async def test_the_warnings_of_newer_replicas_are_shown_with_one_event_until_they_end() -> None:
    world = await store(warn("DiskSlow"), warn("ClockWrong"), warn("DiskSlow"))
    await world.reconcile()
    assert world.condition("ReplicaWarning").message == (
        "pod store-1-0 reports UnknownWarning: DiskSlow: the remedy; "
        "pod store-1-1 reports UnknownWarning: ClockWrong: the remedy"
    )
    assert world.event_reasons.count("UnknownWarning") == 1
    world.replicas.statuses |= dict.fromkeys(world.replicas.statuses, parse_replica_status(SERVING))
    await world.reconcile()
    assert "ReplicaWarning" not in [each["type"] for each in world.status["conditions"]]


async def test_only_problems_of_the_log_become_the_reason_of_the_topic() -> None:
    world = await store(warn("OfALaterVersion", "TopicLost", "ForeignTransaction"))
    assert world.condition("TopicReady").reason == "ForeignTransaction"


async def test_a_warning_does_not_hide_a_lost_topic() -> None:
    world = await store(warn("RecordLost"))
    await world.kafka.delete_topic("demo.store")
    await world.confirm_loss()
    assert world.condition("TopicReady").reason == "TopicLost"


async def test_a_replica_that_waits_for_the_rest_of_a_copy_explains_why_it_is_not_ready() -> None:
    waiting = {"ready": False, "reason": "CopyIncomplete", "message": "repeats from offset 7 on"}
    world = await store({**waiting, **warn("CopyIncomplete")}, serves=False)
    ready = world.condition("Ready")
    assert (ready.status, ready.reason) == (ConditionStatus.FALSE, "ReplicasNotReady")
    assert "CopyIncomplete: repeats from offset 7 on" in ready.message
    assert world.condition("TopicReady").reason == "CopyIncomplete"


async def test_a_warning_stands_before_the_command_for_a_take_over() -> None:
    ownership = {"owner": "cluster/demo/store", "topicId": "id-0", "storeId": "s1"}
    world = await store({**warn("CopyIncomplete"), "ownership": ownership})
    condition = world.condition("TopicReady")
    assert (condition.status, condition.reason) == (ConditionStatus.FALSE, "TopicOwnedElsewhere")
    assert condition.message.startswith("pod store-1-0 reports CopyIncomplete")
    assert condition.message.endswith("sharedlog.dev/take-over=s1")
