"""After an operator upgrade, the stores take turns."""

import asyncio

import pytest
import pytest_asyncio

from sharedlogkv_operator.core.errors import KafkaUnavailable, KubeRefused
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from sharedlogkv_operator.core.topic.topic_check import WAITING_FOR_TURN
from tests.support.operator.fakes import never
from tests.support.operator.world import Manifest, World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio

NAMES = ("first", "second", "store")
PAUSE_SECONDS = 30


@pytest_asyncio.fixture
async def world() -> World:
    """Return three stores under an operator that has just started with a new default image."""
    world = await settled()
    for name in NAMES[:2]:
        world.create(metadata={"name": name, "uid": name})
    await reconcile(world)
    for name in NAMES:
        finish_rollout(world, name)
    world.wait(3600)
    world.restart_operator(replica_image="image:2")
    return world


def get_deployment(world: World, name: str) -> Manifest:
    return world.kube.children["Deployment", "demo", name]


def finish_rollout(world: World, name: str) -> None:
    deployment = get_deployment(world, name)
    deployment["status"] = {
        "observedGeneration": deployment["metadata"]["generation"],
        **dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"), 3),
        "conditions": [{"reason": "NewReplicaSetAvailable", "lastUpdateTime": world.now.isoformat()}],
    }


def list_upgraded(world: World) -> list[str]:
    return [name for name in NAMES if world.config.replica_image in str(get_deployment(world, name)["spec"])]


async def reconcile(world: World) -> list[str]:
    """Run a pass over each store, and return the stores that have the operator's image."""
    for name in NAMES:
        await world.reconciler.reconcile("demo", name)
    return list_upgraded(world)


@pytest.mark.parametrize("restarts", [False, True])
async def test_the_next_store_waits_for_the_rollout_and_the_pause(world: World, restarts: bool) -> None:
    world.restart_operator(upgrade_pause_seconds=PAUSE_SECONDS)
    for count, name in enumerate(NAMES, 1):
        assert len(await reconcile(world)) == count
        world.wait(100)
        assert len(await reconcile(world)) == count
        finish_rollout(world, name)
        world.wait(PAUSE_SECONDS - 1)
        if restarts:
            world.restart_operator()
        assert len(await reconcile(world)) == count
        world.wait(1)


async def test_no_upgrade_starts_while_kafka_is_unavailable(world: World) -> None:
    set_interference(world, failing("describe_topic", KafkaUnavailable("no broker")))
    assert await reconcile(world) == []
    set_interference(world, never)
    assert len(await reconcile(world)) == 1


async def test_concurrent_passes_start_only_one_rollout(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    async def dry_run_slowly(manifest: Manifest) -> Manifest:
        await asyncio.sleep(0)
        return manifest

    monkeypatch.setattr(world.kube, "dry_run_child", dry_run_slowly)
    await asyncio.gather(*(world.reconciler.reconcile("demo", name) for name in NAMES))
    assert len(list_upgraded(world)) == 1


async def test_a_turn_whose_write_has_lost_its_response_holds_its_place(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    apply_child = world.kube.apply_child

    async def apply_and_time_out(manifest: Manifest) -> Manifest:
        await apply_child(manifest)
        raise TimeoutError

    with monkeypatch.context() as patch, pytest.raises(TimeoutError):  # noqa: PT012 -- only the pass raises
        patch.setattr(world.kube, "apply_child", apply_and_time_out)
        await world.reconcile()
    assert await reconcile(world) == ["store"]


async def test_a_waiting_store_stays_ready_and_makes_no_request(world: World) -> None:
    await reconcile(world)
    assert (world.condition("Ready").status, world.condition("Ready").reason) == (
        ConditionStatus.TRUE,
        "UpgradePending",
    )
    world.take_writes()
    world.kube.fresh_reads.clear()
    await world.reconcile()
    assert "dry_run_child" not in world.kube.calls
    assert (world.take_writes(), world.kube.fresh_reads) == ([], [])


async def test_a_refused_deployment_does_not_block_the_next_store(world: World) -> None:
    set_interference(world, failing("dry_run_child", KubeRefused("denied")))
    await world.reconcile()
    set_interference(world, never)
    assert await reconcile(world) == ["first"]


async def test_a_rollback_repairs_a_stuck_store_at_once(world: World) -> None:
    await reconcile(world)
    world.restart_operator(replica_image="image:1")
    assert await reconcile(world) == list(NAMES)


async def test_without_pause_and_timeout_all_stores_roll_out_at_once(world: World) -> None:
    world.restart_operator(upgrade_pause_seconds=0, upgrade_timeout_seconds=0)
    assert await reconcile(world) == list(NAMES)


async def test_a_change_of_the_spec_does_not_wait(world: World) -> None:
    world.kube.change_spec("demo", "store", podTemplate={"labels": {"team": "a"}})
    assert await reconcile(world) == ["first"]
    assert get_deployment(world, "store")["spec"]["template"]["metadata"]["labels"]["team"] == "a"


async def test_an_earlier_change_outside_the_deployment_does_not_skip_the_wait(world: World) -> None:
    world.restart_operator(replica_image="image:1")
    world.kube.change_spec("demo", "store", networkPolicy={"enabled": False})
    await reconcile(world)
    world.restart_operator(replica_image="image:2")
    assert await reconcile(world) == ["first"]


async def test_the_second_step_of_a_write_mode_change_does_not_wait(world: World) -> None:
    world.kube.change_spec("demo", "store", writeMode="Leaderless")
    for mode in ("ReadOnly", "Leaderless"):
        await reconcile(world)
        assert world.write_mode == mode
        world.serve()


async def test_a_waiting_deployment_that_was_scaled_by_hand_is_repaired(world: World) -> None:
    get_deployment(world, "store")["spec"]["replicas"] = 0
    await reconcile(world)
    assert get_deployment(world, "store")["spec"]["replicas"] == 3


async def test_the_plan_shows_an_upgrade_and_its_wait_and_takes_no_turn(world: World) -> None:
    world.annotate({"sharedlog.dev/plan": "true"})
    await world.reconcile()
    (change,) = world.status["plan"]
    assert "image:2" in change
    assert await reconcile(world) == ["first"]
    assert world.status["plan"] == [WAITING_FOR_TURN.message, change]
    assert await reconcile(world) == ["first"]
