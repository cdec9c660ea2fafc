"""Pods that do not come up make the store Stalled, and a store that can't fit its memory is pointed out."""

import pytest

from sharedlogkv_operator.core.model.conditions import format_time
from tests.support.operator.statuses import build_replica_status, parse_replica_status
from tests.support.operator.world import settled

pytestmark = pytest.mark.asyncio

OVERDUE = {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}


def add_unready_pod(world, name, reason, *, restarts=0):
    ip = f"10.0.0.{len(world.kube.pods)}"
    world.add_pod(name, ip=ip, is_ready=False)
    pod = world.kube.pods[-1]
    pod["metadata"]["creationTimestamp"] = format_time(world.now)
    pod["status"]["containerStatuses"][0]["restartCount"] = restarts
    world.replicas.statuses[ip] = build_replica_status(reason, "the start needs 700Mi")


async def read_stall(world):
    await world.reconcile()
    return world.condition("Stalled").reason


async def test_a_rollout_past_its_deadline_is_stalled_until_the_spec_changes():
    world = await settled()
    world.deployment["status"].update(replicas=4, updatedReplicas=1, conditions=[OVERDUE])
    assert await read_stall(world) == "RolloutStalled"
    assert "3 of 4 pods still have an earlier template" in world.condition("Stalled").message
    assert world.condition("Available").reason == "Serving"
    world.kube.change_spec("demo", "store", image="corrected")
    assert await read_stall(world) == "NotStalled"


@pytest.mark.parametrize(("restarts", "reason"), [(0, "NotStalled"), (1, "RolloutStalled")])
async def test_a_long_replay_is_progress_unless_it_repeats(restarts, reason):
    world = await settled()
    world.deployment["status"].update(replicas=4, updatedReplicas=1, conditions=[OVERDUE])
    add_unready_pod(world, "store-2-a", "Replaying", restarts=restarts)
    assert await read_stall(world) == reason


@pytest.mark.parametrize("is_created", [False, True])
async def test_a_replica_that_stays_missing_without_a_rollout_is_stalled_after_the_deadline(is_created):
    world = await settled(spec={"rollout": {"progressDeadlineSeconds": 60}})
    world.deployment["status"].update(availableReplicas=2)
    if is_created:
        add_unready_pod(world, "store-1-a", "LogRefused")
    else:
        failure = {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "exceeded quota"}
        world.deployment["status"]["conditions"] = [{**failure, "lastTransitionTime": format_time(world.now)}]
    world.wait(59)
    assert await read_stall(world) == "NotStalled"
    world.wait(1)
    assert await read_stall(world) == "RolloutStalled"
    assert ("LogRefused" if is_created else "exceeded quota") in world.condition("Stalled").message


async def test_a_paused_deployment_with_old_pods_is_stalled():
    world = await settled()
    world.deployment["spec"]["paused"] = True
    assert await read_stall(world) == "NotStalled"
    world.deployment["status"].update(updatedReplicas=0)
    assert await read_stall(world) == "RolloutStalled"
    assert "kubectl rollout resume" in world.condition("Stalled").message


async def test_the_memory_that_a_start_needs_is_shown_until_a_newer_pod_starts():
    world = await settled()
    world.deployment["status"].update(replicas=4, updatedReplicas=1)
    add_unready_pod(world, "store-2-a", "MemoryTooLow")
    assert await read_stall(world) == "MemoryTooLow"
    assert "700Mi" in world.condition("Ready").message
    assert world.condition("Available").reason == "Serving"
    world.wait(1)
    add_unready_pod(world, "store-3-a", "Replaying")
    assert await read_stall(world) == "NotStalled"


@pytest.mark.parametrize(
    ("max_bytes", "limit", "is_oversized"),
    [
        ("136Mi", "256Mi", False),
        ("137Mi", "256Mi", True),
        ("900MB", "1e9", True),
        ("900MB", 1_000_000_000, True),
        ("1Gi", "1073741824000m", True),
        ("1Ti", "1Pi", False),
        (None, "128Mi", True),
        (None, "256Mi", False),
    ],
)
async def test_a_size_limit_needs_room_for_the_program(max_bytes, limit, is_oversized):
    world = await settled(spec={"maxBytes": max_bytes, "resources": {"limits": {"memory": limit}}})
    assert ("MaxBytesAboveMemory" in world.event_reasons) is is_oversized


async def test_the_memory_limit_of_a_limit_range_counts():
    world = await settled(spec={"maxBytes": "1Gi"})
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    world.kube.pods[0]["spec"]["containers"][0]["resources"]["limits"] = {"memory": "512Mi"}
    await world.reconcile()
    assert "give them 2048Mi" in world.condition("Oversized").message


async def test_the_last_failed_claim_is_shown_while_there_is_no_leader():
    world = await settled(spec={"writeMode": "Leader"})
    leader = {"role": "follower", "leaseHolds": False, "name": None, "term": None, "refusal": None}
    document = {"ready": True, "reason": "Serving", "message": "", "log": {"lagSeconds": 0}}
    document["leader"] = {**leader, "claimFailure": "COORDINATOR_NOT_AVAILABLE"}
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    world.replicas.statuses["10.0.0.1"] = parse_replica_status(document)
    await world.reconcile()
    assert "COORDINATOR_NOT_AVAILABLE" in world.condition("LeaderElected").message


@pytest.mark.parametrize("reason", ["WritesThrottled", "WritesUnfenced", "RecordsLeftOut"])
async def test_a_replica_s_warning_leaves_the_store_ready(reason):
    world = await settled()
    document = {"ready": True, "reason": "Serving", "message": "", "log": {"lagSeconds": 0}}
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    world.replicas.statuses["10.0.0.1"] = parse_replica_status(
        {**document, "warnings": [{"reason": reason, "message": "x"}]}
    )
    await world.reconcile()
    assert (world.condition("TopicReady").reason, world.condition("Ready").reason) == (reason, "Serving")


def list_reasons(world):
    return {*world.event_reasons, *(condition["reason"] for condition in world.status["conditions"])}


@pytest.mark.parametrize("restarts", [False, True])
async def test_no_change_of_the_number_of_replicas_is_a_rollout(restarts):
    world = await settled()
    for change in ({"replicas": 2}, {"replicas": 5}, {"suspend": True}, {"suspend": False}):
        world.kube.change_spec("demo", "store", **change)
        for _ in range(2):
            await world.reconcile()
            assert "RollingOut" not in list_reasons(world), change
            assert world.condition("Reconciling").status.value == "True"
            if restarts:
                world.restart_operator()
        world.serve()


@pytest.mark.parametrize(("count", "reason"), [(2, "Serving"), (4, "ReplicasNotReady")])
async def test_a_step_of_the_autoscaler_is_no_rollout(count, reason):
    world = await settled(spec={"autoscaling": {"mode": "BuiltIn"}})
    await world.kube.scale_deployment(world.deployment, count)
    await world.reconcile()
    assert (world.condition("Ready").reason, "RollingOut" in list_reasons(world)) == (reason, False)


@pytest.mark.parametrize("is_by_kubectl", [False, True])
async def test_neither_scaling_nor_a_new_operator_hides_a_new_template(is_by_kubectl):
    world = await settled()
    if is_by_kubectl:
        world.deployment["spec"]["template"]["metadata"]["annotations"] = {"kubectl.kubernetes.io/restartedAt": "now"}
        world.deployment["metadata"]["generation"] += 1
    else:
        world.kube.change_spec("demo", "store", image="other")
    for count in (3, 2):
        world.kube.change_spec("demo", "store", replicas=count)
        await world.reconcile()
        assert world.condition("Ready").reason == "RollingOut"
    world.restart_operator()
    await world.reconcile()
    assert world.condition("Ready").status.value == "False"
