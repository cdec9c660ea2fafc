"""A pass uses the cache while there is nothing to do, and does not trust it for a write."""

import pytest

from tests.support.operator.world import World, settled

pytestmark = pytest.mark.asyncio


@pytest.mark.parametrize(
    "spec",
    [{"writeMode": "Leader"}, {"writeMode": "Leaderless"}, {"replicas": 1}, {"autoscaling": {"mode": "BuiltIn"}}],
    ids=str,
)
async def test_a_pass_of_an_idle_store_only_reads_the_cache(spec: dict[str, object]) -> None:
    world = World()
    world.create(spec=spec)
    await world.reconcile()
    world.serve()
    world.report_owner()
    for _ in range(2):
        await world.reconcile()
    world.kube.calls.clear()
    world.kube.fresh_reads.clear()
    world.wait(15)
    await world.reconcile()
    assert world.kube.fresh_reads == []
    assert "dry_run_child" not in world.kube.calls
    assert world.take_writes() == []


async def test_a_foreign_child_that_the_cache_lacks_is_not_overwritten() -> None:
    world = World()
    world.create()
    world.kube.freeze_cache()
    world.kube.children["Service", "demo", "store"] = {"metadata": {"name": "store", "uid": "foreign"}}
    await world.reconcile()
    assert world.condition("Ready").reason == "ChildConflict"
    assert "apply_child" not in world.take_writes()


async def test_a_writer_that_the_cache_lacks_delays_the_new_write_mode() -> None:
    world = await settled(spec={"writeMode": "Leaderless"})
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    writer = world.kube.pods.pop()
    world.kube.change_spec("demo", "store", writeMode="Leader")
    await world.reconcile()
    world.kube.freeze_cache()
    world.kube.pods.append(writer)
    await world.reconcile()
    assert world.write_mode == "ReadOnly"
