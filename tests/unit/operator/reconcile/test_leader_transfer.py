"""Transfers of the leadership to a pod that a user names."""

import pytest

from sharedlogkv_operator.core.errors import KubeRefused
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from tests.support.operator.statuses import build_replica_status, view_election
from tests.support.operator.world import World

pytestmark = pytest.mark.asyncio

ANNOTATION = "sharedlog.dev/transfer-leader"
LEADING = {"spec": {"writeMode": "Leader", "replicas": 2}}


async def led(*, by: str = "store-1-a", others: tuple[str, ...] = ("store-1-b",)) -> World:
    """A Ready store in which `by` leads, at 10.0.0.1, and the others follow."""
    world = World()
    world.create(**LEADING)
    await world.reconcile()
    world.serve()
    for number, name in enumerate((by, *others), start=1):
        world.add_pod(name, ip=f"10.0.0.{number}", is_ready=True)
    elect(world, by, term=7)
    await world.reconcile()
    assert world.condition("Ready").status is ConditionStatus.TRUE
    return world


def elect(world: World, name: str, *, term: int, has_zone: bool = False) -> None:
    """Has every replica say that this one leads."""
    for pod in world.kube.pods:
        report = view_election(pod["metadata"]["name"], name, term, zone="a" if has_zone else "")
        world.replicas.statuses[pod["status"]["podIP"]] = build_replica_status(leader=report)


async def test_the_leader_is_asked_with_the_secret_until_the_pod_leads_and_then_the_request_goes() -> None:
    world = await led()
    world.annotate({ANNOTATION: "store-1-b"})
    result = await world.reconcile()
    assert world.replicas.transfers == [("10.0.0.1", "store-1-b", world.operator_token)]
    assert ANNOTATION in world.body["metadata"]["annotations"]
    assert result.after_seconds == 1
    elect(world, "store-1-b", term=9)
    await world.reconcile()
    assert world.requests == {}
    assert world.status["leader"] == {"name": "store-1-b", "term": 9}
    assert "LeaderTransferred" in world.event_reasons
    assert len(world.replicas.transfers) == 1


async def test_a_pod_that_leads_already_is_reported() -> None:
    world = await led()
    world.annotate({ANNOTATION: "store-1-a"})
    await world.reconcile()
    assert world.event_reasons[-1] == "LeaderTransferred"
    assert world.replicas.transfers == []
    assert world.requests == {}


async def test_a_leader_with_a_zone_must_learn_that_it_was_chosen() -> None:
    world = await led()
    elect(world, "store-1-a", term=7, has_zone=True)
    world.replicas.transfer_error = "no answer"
    world.annotate({ANNOTATION: "store-1-a"})
    await world.reconcile()
    assert ANNOTATION in world.requests
    world.replicas.transfer_error = None
    await world.reconcile()
    assert world.replicas.transfers == [("10.0.0.1", "store-1-a", world.operator_token)] * 2
    assert (world.event_reasons[-1], world.requests) == ("LeaderTransferred", {})


async def test_an_unknown_pod_is_reported_with_the_existing_pods() -> None:
    world = await led()
    world.annotate({ANNOTATION: "store-1-x"})
    await world.reconcile()
    assert "there is no such pod; the pods are: store-1-a, store-1-b" in world.last_event["message"]
    assert world.last_event["type"] == "Warning"
    assert world.requests == {}


async def test_a_store_without_a_leader_cannot_hand_over() -> None:
    world = World()
    world.create()
    world.annotate({ANNOTATION: "store-1-a"})
    await world.reconcile()
    assert "LeaderTransferFailed" in world.event_reasons
    assert world.requests == {}


async def test_a_failed_transfer_is_retried_for_a_minute_and_then_reported() -> None:
    world = await led()
    world.replicas.transfer_error = "the leader says 409: I do not lead"
    world.annotate({ANNOTATION: "store-1-b"})
    await world.reconcile()
    world.wait(59)
    await world.reconcile()
    assert len(world.replicas.transfers) == 2
    assert "LeaderTransferFailed" not in world.event_reasons
    world.wait(2)
    await world.reconcile()
    assert "given up after 60 s: the leader says 409: I do not lead" in world.last_event["message"]
    assert world.requests == {}


async def test_a_failed_request_that_is_repeated_at_once_has_its_own_minute() -> None:
    world = await led()
    for _ in range(2):
        world.annotate({ANNOTATION: "store-1-b"})
        await world.reconcile()
        assert ANNOTATION in world.requests
        world.wait(61)
        await world.reconcile()
        assert world.requests == {}


async def test_a_pod_that_is_not_ready_yet_is_waited_for() -> None:
    world = await led()
    world.kube.pods[1]["status"]["conditions"][0]["status"] = "False"
    world.annotate({ANNOTATION: "store-1-b"})
    assert (await world.reconcile()).after_seconds == 1
    assert world.replicas.transfers == []


async def test_a_request_that_changed_meanwhile_is_left_and_has_its_own_minute() -> None:
    world = await led()
    world.annotate({ANNOTATION: "store-1-a"})

    def change(moment: str) -> None:
        if moment == "before remove_annotation":
            world.body["metadata"]["annotations"][ANNOTATION] = "store-1-b"

    world.kube.interfere = change
    with pytest.raises(KubeRefused):
        await world.reconcile()
    world.kube.interfere = lambda _: None
    await world.reconcile()
    assert world.replicas.transfers == [("10.0.0.1", "store-1-b", world.operator_token)]


async def test_a_secret_that_cannot_be_read_does_not_block_the_status() -> None:
    world = await led()
    world.annotate({ANNOTATION: "store-1-b"})
    world.kube.secret_errors["store-operator"] = KubeRefused("forbidden")
    world.kube.calls.clear()
    result = await world.reconcile()
    assert result.conditions is not None
    assert world.replicas.transfers == []
