"""A pass applies the children of a store and reports the state of its replicas."""

import pytest

from sharedlogkv_operator.core.children.manifests import PodMonitorSettings
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from sharedlogkv_operator.core.model.pods import DELETION_COST
from tests.support.operator.statuses import build_replica_status, view_election
from tests.support.operator.world import World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio

LEADER = {"writeMode": "Leader"}


def tell_leader(world: World, leader: str | None) -> None:
    """Let every replica report this leader."""
    for pod in world.kube.pods:
        report = view_election(pod["metadata"]["name"], leader)
        world.replicas.statuses[pod["status"]["podIP"]] = build_replica_status(leader=report)


async def test_a_foreign_child_is_not_taken_over() -> None:
    world = World()
    foreign = {
        "kind": "Service",
        "metadata": {"namespace": "demo", "name": "store", "uid": "x", "generation": 1, "resourceVersion": "1"},
        "spec": {},
    }
    world.kube.children["Service", "demo", "store"] = foreign
    world.create()
    await world.reconcile()
    assert world.condition("Stalled").reason == "ChildConflict"
    assert "Service store exists and belongs to somebody else" in world.condition("Ready").message
    assert list(world.kube.children) == [("Service", "demo", "store")]
    assert world.kube.children["Service", "demo", "store"] == foreign


async def test_a_recreated_store_waits_until_the_old_children_are_deleted() -> None:
    world = await settled()
    world.kube.resources.clear()
    for child in (*world.kube.children.values(), *world.kube.secrets.values()):
        child["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    world.create(metadata={"uid": "the-next"})
    result = await world.reconcile()
    assert world.condition("Ready").reason == "ChildTerminating"
    assert world.condition("Stalled").status is ConditionStatus.FALSE
    assert result.after_seconds == 5
    world.kube.children.clear()
    world.kube.secrets.clear()
    await world.reconcile()
    assert world.deployment is not None
    assert world.kafka.created == 1


async def test_the_status_quotes_the_refusal_of_a_child() -> None:
    world = World(interfere=failing("apply_child", KubeRefused("exceeded quota: small")))
    world.create()
    assert (await world.reconcile()).backs_off
    stalled = world.condition("Stalled")
    assert (stalled.reason, stalled.message) == ("ChildRefused", "exceeded quota: small")
    assert world.status["topic"]["id"] == "id-1"


async def test_a_temporary_api_error_is_retried() -> None:
    world = World(interfere=failing("apply_child", KubeUnavailable("try later")))
    world.create()
    assert (await world.reconcile()).backs_off
    assert world.condition("Ready").reason == "KubeUnavailable"


async def test_the_largest_lag_of_the_ready_replicas_is_shown() -> None:
    world = await settled()
    for index, (is_ready, lag) in enumerate([(True, 0.4), (True, 7.9), (False, 99.0)]):
        world.add_pod(f"store-7d9f-{index}", ip=f"10.0.0.{index}", is_ready=is_ready)
        world.replicas.statuses[f"10.0.0.{index}"] = build_replica_status(ready=is_ready, lag_seconds=lag)
    await world.reconcile()
    assert world.status["lagSeconds"] == 7


async def test_the_status_quotes_why_a_replica_is_not_ready() -> None:
    world = await settled()
    assert world.deployment is not None
    world.deployment["status"]["availableReplicas"] = 2
    world.add_pod("store-7d9f-1", ip="10.0.0.1", is_ready=False)
    world.add_pod("store-7d9f-2", ip="10.0.0.2", is_ready=False)
    world.replicas.statuses["10.0.0.1"] = build_replica_status("LogUnavailable", "no broker answers")
    result = await world.reconcile()
    message = world.condition("Ready").message
    assert message.startswith("2 of 3 replicas serve; LogUnavailable: no broker answers; ")
    assert "nobody is there" in message
    assert result.after_seconds == 5


async def test_a_ready_replica_that_does_not_tell_its_status_is_no_trouble() -> None:
    world = await settled()
    world.add_pod("store-7d9f-1", ip="10.0.0.1", is_ready=True)
    await world.reconcile()
    assert world.condition("Ready").status is ConditionStatus.TRUE
    assert "lagSeconds" not in world.status


async def test_the_leader_is_shown_and_gets_the_highest_deletion_cost() -> None:
    world = await settled(spec=LEADER)
    for index in range(3):
        world.add_pod(f"store-7d9f-{index}", ip=f"10.0.0.{index}", is_ready=True)
    tell_leader(world, None)
    await world.reconcile()
    assert world.condition("LeaderElected").reason == "NoLeader"
    tell_leader(world, "store-7d9f-1")
    await world.reconcile()
    assert world.status["leader"] == {"name": "store-7d9f-1", "term": 7}
    assert world.condition("Ready").status is ConditionStatus.TRUE
    costs = [pod["metadata"].get("annotations", {}).get(DELETION_COST) for pod in world.kube.pods]
    assert costs == [None, "1000", None]
    world.take_writes()
    await world.reconcile()
    assert world.take_writes() == []
    tell_leader(world, "store-7d9f-2")
    await world.reconcile()
    costs = [pod["metadata"].get("annotations", {}).get(DELETION_COST) for pod in world.kube.pods]
    assert costs == [None, None, "1000"]


async def test_a_refused_deletion_cost_does_not_fail_the_pass() -> None:
    world = await settled(spec=LEADER)
    world.add_pod("store-7d9f-1", ip="10.0.0.1", is_ready=True)
    tell_leader(world, "store-7d9f-1")
    set_interference(world, failing("annotate_pod", KubeRefused("forbidden")))
    await world.reconcile()
    assert world.condition("LeaderElected").status is ConditionStatus.TRUE


async def test_the_write_mode_changes_after_the_last_old_writer_has_ended() -> None:
    world = await settled()
    world.add_pod("store-7d9f-1", ip="10.0.0.1", is_ready=True)
    world.kube.change_spec("demo", "store", writeMode="Leaderless")
    await world.reconcile()
    assert world.write_mode == "ReadOnly"
    assert world.condition("Reconciling").reason == "WriteModeChanging"
    world.serve()
    await world.reconcile()
    assert world.write_mode == "ReadOnly", "a pod of the former mode is there still"
    world.kube.pods.clear()
    await world.reconcile()
    assert world.write_mode == "Leaderless"
    assert world.condition("Ready").reason == "RollingOut"


async def test_an_idle_pass_makes_no_dry_run() -> None:
    world = await settled(spec=LEADER)
    await world.reconcile()
    assert "dry_run_child" not in world.kube.calls


@pytest.mark.parametrize("for_all_stores", [False, True])
async def test_a_network_policy_that_is_switched_off_is_deleted(for_all_stores: bool) -> None:
    world = await settled()
    assert ("NetworkPolicy", "demo", "store") in world.kube.children
    if for_all_stores:
        world.restart_operator(network_policies=False)
    else:
        world.kube.change_spec("demo", "store", networkPolicy={"enabled": False})
    await world.reconcile()
    assert ("NetworkPolicy", "demo", "store") not in world.kube.children


async def test_a_store_with_a_refused_pod_template_stays_available() -> None:
    world = await settled()
    world.kube.change_spec("demo", "store", podTemplate={"containers": [{"name": "proxy"}]})
    set_interference(world, failing("dry_run_child", KubeRefused("image: Required value")))
    await world.reconcile()
    assert world.condition("Stalled").reason == "ChildRefused"
    assert world.condition("Available").status is ConditionStatus.TRUE


async def test_the_plan_shows_a_refused_pod_template() -> None:
    world = await settled()
    world.annotate({"sharedlog.dev/plan": "true"})
    world.kube.change_spec("demo", "store", podTemplate={"containers": [{"name": "proxy"}]})
    set_interference(world, failing("dry_run_child", KubeRefused("image: Required value")))
    await world.reconcile()
    assert "image: Required value" in world.status["plan"][0]


async def test_the_pod_monitor_has_the_ca_and_the_monitor_token_of_its_store() -> None:
    world = await settled()
    world.restart_operator(pod_monitor=PodMonitorSettings("5s", {"release": "prometheus"}))
    await world.reconcile()
    monitor = world.kube.children["PodMonitor", "demo", "store"]
    assert monitor["metadata"]["labels"]["release"] == "prometheus"
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    assert (endpoint["interval"], endpoint["scheme"]) == ("5s", "https")
    assert endpoint["authorization"] == {"credentials": {"name": "store-operator", "key": "monitor-token"}}
    bundle = {"secret": {"name": "store-replica", "key": "ca.crt"}}
    assert endpoint["tlsConfig"] == {"serverName": "store.demo.svc", "ca": bundle}
