"""The autoscaling loop moves clients, finds the zones, and changes the routing."""

import pytest

from sharedlogkv_operator.core.errors import KubeRefused
from tests.support.operator.objects import build_autoscaling
from tests.unit.operator.scaled_world import ScaledWorld

pytestmark = pytest.mark.asyncio


class HotWorld(ScaledWorld):
    """All reads reach the first replica. Each pod has its own node."""

    def _work(self, name, ip, share):
        super()._work(name, ip, self.offered if name.endswith("-1") else 0.0)

    def _build_pod(self, name, ip):
        return {**super()._build_pod(name, ip), "spec": {"nodeName": f"node-{self.made}"}}

    @property
    def routing(self):
        """The Service's `trafficDistribution`."""
        return self.kube.children["Service", "demo", "store"]["spec"].get("trafficDistribution")


async def begin(zones, *, mode="BuiltIn", **service):
    world = HotWorld(mode=mode)
    world.offered, world.appended = 4_850.0, 10.0
    world.kube.change_spec("demo", "store", service={"type": "ClusterIP", **service})
    endpoints = [{"nodeName": f"node-{number}", "zone": zone} for number, zone in enumerate(zones, start=1)]
    metadata = {"namespace": "demo", "labels": {"kubernetes.io/service-name": "store"}}
    world.kube.endpoint_slices = [{"metadata": metadata, "endpoints": endpoints}]
    await world.reconcile()
    world.serve()
    await world.reconcile()
    return world


async def test_a_hot_zone_changes_the_routing_and_then_its_clients_move():
    world = await begin("ab")
    await world.sync(3)
    assert (world.routing, world.replicas.moves) == ("PreferClose", [])
    await world.sync(2)
    assert (world.routing, [ip for ip, _ in world.replicas.moves]) == (None, ["10.0.0.1"])
    assert (world.event_reasons.count("CrossZone"), world.kube.calls.count("list_endpoint_slices")) == (1, 1)


@pytest.mark.parametrize(
    "change",
    [{"autoscaling": build_autoscaling()}, {"service": {"type": "ClusterIP", "trafficDistribution": "PreferClose"}}],
)
async def test_the_routing_survives_a_restart_but_not_the_users_choice(change):
    world = await begin("ab")
    await world.sync(5)
    world.restart()
    await world.reconcile()
    for _ in range(10):
        assert world.routing is None
        await world.sync()
    world.kube.change_spec("demo", "store", **change)
    await world.reconcile()
    assert world.routing == "PreferClose"


@pytest.mark.parametrize(
    "service",
    [
        {"trafficDistribution": "PreferClose"},
        {"trafficDistribution": "PreferSameZone"},
        {"annotations": {"service.kubernetes.io/topology-mode": "Auto"}},
    ],
)
async def test_a_chosen_routing_stays(service):
    world = await begin("abab", **service)
    await world.sync(4)
    assert (world.routing, world.count) == (service.get("trafficDistribution", "PreferClose"), 4)


@pytest.mark.parametrize("mode", ["BuiltIn", "None"])
@pytest.mark.parametrize("is_on", [True, False])
async def test_clients_move_in_every_mode_unless_it_is_turned_off(mode, is_on):
    world = await begin("aa", mode=mode, moveClients=is_on)
    assert bool(world.scaling_registry.keys) == (is_on or mode == "BuiltIn")
    await world.sync(12)
    assert (bool(world.replicas.moves), world.count) == (is_on, 2)


@pytest.mark.parametrize("has_etcd", [True, False])
async def test_a_replica_that_would_end_the_watches_of_etcd_gets_no_move(has_etcd):
    world = await begin("aa")
    world.kube.change_spec("demo", "store", etcd={"enabled": has_etcd}, writeMode="Leader")
    world.unresumable_streams = None
    await world.sync(20)
    assert bool(world.replicas.moves) != has_etcd
    assert "upgrade the replicas" in world.condition("ScalingEffective").message


async def test_without_the_right_to_read_zones_a_hot_replica_is_reported():
    def refuse(moment):
        if moment == "before list_endpoint_slices":
            refusals.append(moment)
            raise KubeRefused("forbidden")

    world, refusals = await begin("ab"), []
    world.kube.interfere = refuse
    await world.sync(20)
    effective = world.condition("ScalingEffective")
    assert (effective.reason, len(refusals)) == ("Ineffective", 1)
    assert "The zones are unknown" in effective.message


async def test_a_node_that_is_in_no_endpoint_slice_is_looked_up_ever_more_rarely():
    world = await begin("a")
    await world.sync(60)
    assert world.kube.calls.count("list_endpoint_slices") == 6
