"""`kubectl scale` on an autoscaled store takes effect, or is reported."""

import pytest

from tests.unit.operator.scaled_world import begin

pytestmark = pytest.mark.asyncio

PAUSE = {"sharedlog.dev/pause-scaling": "true"}


async def scale(world, replicas, *, restarts):
    world.kube.change_spec("demo", "store", replicas=replicas)
    if restarts:
        world.restart()
    await world.reconcile()
    await world.sync(12)


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_paused_store_follows_each_command_even_beyond_its_bounds(restarts):
    world = await begin()
    world.annotate(PAUSE)
    for replicas in (5, 1):
        await scale(world, replicas, restarts=restarts)
        assert (world.count, world.status["scaling"]["changes"][0]["reason"]) == (replicas, "Manual")
        assert f"stays at {replicas} until" in world.condition("ScalingActive").message
    assert (world.event_reasons.count("Scaled"), world.event_reasons.count("ScaleIgnored")) == (2, 0)


@pytest.mark.parametrize("restarts", [False, True])
async def test_an_active_autoscaler_reports_the_command_once_and_a_later_pause_keeps_the_count(restarts):
    world = await begin()
    await scale(world, 5, restarts=restarts)
    assert (world.count, world.event_reasons.count("ScaleIgnored")) == (2, 1)
    assert world.condition("ScalingActive").message.endswith("spec.replicas (5) is only the initial count")
    world.annotate(PAUSE)
    await world.sync(3)
    assert world.count == 2
    assert world.condition("ScalingActive").message.endswith("stays at 2 until spec.replicas changes from 5")


async def test_the_upgrade_of_a_paused_store_keeps_its_count():
    world = await begin(minReplicas=4)
    world.annotate(PAUSE)
    del world.status["scaling"]["specReplicas"]
    await scale(world, 2, restarts=True)
    assert world.count == 4
