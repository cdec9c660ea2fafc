"""The health that whole passes report over time: outages, failures of the operator's requests, and idle stores."""

from typing import Any

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.errors import KafkaUnavailable, KubeRefused, KubeUnavailable
from tests.support.operator.fakes import never
from tests.support.operator.statuses import build_replica_status, follows, view_election
from tests.support.operator.world import World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio

SERVING = ("True/Serving", "True/Serving")
KAFKA_FAILS = failing("describe_topic", KafkaUnavailable("NOT_CONTROLLER"))
API_FAILS = failing("list_pods", KubeUnavailable("too many requests"))
NO_LEADER = follows(None)


async def serving(write_mode: str = "Leader") -> World:
    """Return a store with three ready replicas. With the write mode Leader, the first replica leads."""
    world = await settled(spec={"writeMode": "Leaderless" if write_mode == "ReadOnly" else write_mode})
    if write_mode == "ReadOnly":  # such a store creates no topic
        world.body["spec"]["writeMode"] = write_mode
        world.body["metadata"]["generation"] += 1
        await world.reconcile()
        world.serve()
    for number in range(3):
        world.add_pod(f"store-1-{number}", ip=f"10.0.0.{number}", is_ready=True)
    report(world)
    await world.reconcile()
    return world


def report(world: World, *, only: int | None = None, **changes: Any) -> None:
    """Let all replicas, or only one, report a healthy status with these changes."""
    for number in range(3) if only is None else [only]:
        healthy = {"leader": view_election(f"store-1-{number}", "store-1-0")}
        world.replicas.statuses[f"10.0.0.{number}"] = build_replica_status(**(healthy | changes))


async def health(world: World, *, after_seconds: float = 0) -> tuple[str, ...]:
    """Run a pass. Return `status/reason` of Ready and of Available."""
    world.wait(after_seconds)
    await world.reconcile()
    return tuple(f"{found.status.value}/{found.reason}" for found in map(world.condition, ("Ready", "Available")))


async def test_a_store_stays_ready_while_only_the_operator_cannot_reach_kafka() -> None:
    world = await serving()
    set_interference(world, KAFKA_FAILS)
    assert (await world.reconcile()).backs_off
    assert world.condition("Ready").reason == "Serving"
    assert await health(world, after_seconds=3600) == SERVING
    assert world.condition("TopicReady").status.value == "Unknown"
    assert world.condition("Reconciling").reason == "Settled"


async def test_health_is_not_false_when_the_operator_may_not_list_the_pods() -> None:
    world = await serving()
    set_interference(world, failing("list_pods", KubeRefused("forbidden")))
    assert await health(world) == SERVING
    assert await health(world, after_seconds=60) == ("Unknown/KubeUnavailable",) * 2


async def test_a_failing_api_server_changes_nothing_for_a_minute_and_then_health_is_unknown() -> None:
    world = await serving()
    events = world.event_reasons
    set_interference(world, API_FAILS)
    assert (await world.reconcile()).backs_off
    assert world.condition("Ready").reason == "Serving"
    assert await health(world, after_seconds=59) == SERVING
    assert world.event_reasons == events
    assert await health(world, after_seconds=1) == ("Unknown/KubeUnavailable",) * 2
    set_interference(world, never)
    assert await health(world) == SERVING


@pytest.mark.parametrize("reason", ["KafkaUnavailable", "KubeUnavailable"])
async def test_a_new_spec_is_not_ready_until_the_operator_has_checked_it(reason: str) -> None:
    world = await serving()
    world.body["metadata"]["generation"] += 1
    set_interference(world, KAFKA_FAILS if reason == "KafkaUnavailable" else API_FAILS)
    for _ in range(2):
        assert await health(world) == (f"Unknown/{reason}", "True/Serving")


async def test_lost_replicas_are_reported_while_the_operator_cannot_reach_kafka() -> None:
    world = await serving()
    assert world.deployment is not None
    set_interference(world, KAFKA_FAILS)
    world.deployment["status"] |= {"readyReplicas": 1, "availableReplicas": 1}
    assert await health(world) == ("False/ReplicasNotReady", "True/Serving")
    world.deployment["status"] |= {"readyReplicas": 0, "availableReplicas": 0}
    assert await health(world) == ("False/ReplicasNotReady",) * 2


async def test_an_election_is_an_outage_only_after_ten_seconds() -> None:
    world = await serving()
    world.wait(3600)
    report(world, leader=NO_LEADER)
    assert (await world.reconcile()).after_seconds == 5
    assert world.condition("LeaderElected").reason == "NoLeader"
    assert await health(world, after_seconds=9) == SERVING
    assert await health(world, after_seconds=1) == ("False/NoLeader",) * 2
    report(world)
    assert await health(world) == SERVING


async def test_availability_is_unknown_if_no_replica_answers_for_ten_seconds() -> None:
    world = await serving()
    world.replicas.statuses.clear()
    assert await health(world) == SERVING
    assert await health(world, after_seconds=10) == ("True/Serving", "Unknown/LeaderUnknown")


@pytest.mark.parametrize("write_mode", ["Leader", "Leaderless"])
async def test_a_store_is_unavailable_if_no_replica_has_reached_kafka_for_ten_seconds(write_mode: str) -> None:
    world = await serving(write_mode)
    report(world, leader=NO_LEADER, log_unavailable_seconds=9)
    report(world, only=1, leader=NO_LEADER, log_unavailable_seconds=99)
    assert await health(world) == SERVING
    report(world, leader=NO_LEADER, log_unavailable_seconds=10)
    assert await health(world) == ("False/LogUnavailable",) * 2


async def test_a_ready_replica_that_cannot_reach_the_leader_is_named_with_the_cause() -> None:
    world = await serving()
    warnings = {Reason.LEADER_UNREACHABLE: "check the NetworkPolicies"}
    report(world, only=2, warnings=warnings, ready=False)
    assert await health(world) == SERVING, "this replica has no clients"
    report(world, only=2, warnings=warnings)
    assert await health(world) == ("False/LeaderUnreachable",) * 2
    message = "store-1-0 leads, term 7; pod store-1-2 reports LeaderUnreachable: check the NetworkPolicies"
    assert world.condition("Available").message == world.condition("LeaderElected").message == message
    assert (world.last_event["type"], world.last_event["message"]) == ("Warning", message)
    assert world.condition("TopicReady").reason == "TopicBound"
    report(world)
    assert await health(world) == SERVING


async def test_conditions_of_other_programs_are_kept() -> None:
    world = await serving()
    foreign = {**world.status["conditions"][0], "type": "example.com/Audited"}
    world.status["conditions"].append(foreign)
    world.body["metadata"]["generation"] += 1
    await world.reconcile()
    assert foreign in world.status["conditions"]


async def test_an_idle_store_is_not_written() -> None:
    world = await serving()
    world.take_writes()
    for lag_seconds in (0.1, 3.0, 0.0):
        report(world, lag_seconds=lag_seconds, size_ratio=lag_seconds / 10)
        assert await health(world, after_seconds=3600) == SERVING
    assert world.take_writes() == []
