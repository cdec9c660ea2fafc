"""The autoscaling loop applies decisions and reports them in the status."""

import pytest
from msgspec import structs

from sharedlogkv.api.status import DigestStatus, StartStatus
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from sharedlogkv_operator.core.model.pods import DELETION_COST
from tests.support.operator.objects import build_autoscaling
from tests.unit.operator.scaled_world import KEY, SECONDS, Manifest, ScaledWorld, begin

pytestmark = pytest.mark.asyncio


async def test_a_new_store_begins_with_its_replicas_within_the_bounds() -> None:
    world = ScaledWorld(minReplicas=4)
    await world.reconcile()
    assert world.count == 4
    world.serve()
    await world.reconcile()
    assert world.condition("Ready").status is ConditionStatus.TRUE


@pytest.mark.parametrize(
    ("start_from", "restarts", "seconds"), [(None, 0, 4 + 2), ("Log", 0, 4 + 30), ("Peer", 1, 2)], ids=str
)
async def test_the_expected_start_counts_from_the_creation_of_a_pod_that_started_alike(start_from, restarts, seconds):
    world = await begin()
    world.kube.change_spec("demo", "store", writeMode="Leader", startFrom=start_from)
    for pod, source, took in zip(world.kube.pods, ("log", "peer"), (30, 2), strict=True):
        start = StartStatus(source=source, phase="done", seconds=took)
        running = {"running": {"startedAt": "2025-12-31T00:00:04Z"}}
        pod["status"]["containerStatuses"] = [{"name": "replica", "state": running, "restartCount": restarts}]
        ip = pod["status"]["podIP"]
        world.replicas.statuses[ip] = structs.replace(
            world.replicas.statuses[ip], start=start, digest=DigestStatus("matches")
        )
    world.kube.pods[0]["status"]["conditions"] = world.kube.pods[1]["status"]["conditions"] = []
    await world.loop.sync(KEY)
    await world.reconcile()
    assert world.condition("ScalingActive").message.endswith(f"a start takes about {seconds} s")


async def test_the_work_of_loading_a_snapshot_does_not_count_as_the_cost_of_requests():
    world = await begin()
    ip = world.kube.pods[1]["status"]["podIP"]
    for phase, loading_cpu_seconds in (("receiving", 0), ("done", 1000)):
        world.wait(SECONDS)
        world.advance_pods()
        status = world.replicas.statuses[ip]
        load = structs.replace(status.load, serve_cpu_seconds=status.load.serve_cpu_seconds + loading_cpu_seconds)
        if phase == "receiving":  # a new pod, of which the autoscaler has no sample yet
            world.kube.pods[1]["metadata"]["name"] = "store-abc-new"
            load = structs.replace(load, uptime_seconds=0, served_requests=0, serve_cpu_seconds=0, applied_records=0)
        world.replicas.statuses[ip] = structs.replace(
            status, load=load, start=StartStatus(source="peer", phase=phase, seconds=2)
        )
        await world.loop.sync(KEY)
    await world.sync(8)
    assert "changes" not in world.status["scaling"]


async def test_a_steady_store_causes_no_writes() -> None:
    world = await begin()
    assert (world.condition("ScalingActive").reason, world.condition("ScalingActive").status) == (
        "Steady",
        ConditionStatus.TRUE,
    )
    assert world.condition("ScalingLimited").status is ConditionStatus.FALSE
    assert world.condition("ScalingEffective").status is ConditionStatus.TRUE
    assert world.status["scaling"] == {"desiredReplicas": 2, "specReplicas": 2}
    world.take_writes()
    await world.sync(30)
    await world.reconcile()
    assert world.take_writes() == []


async def test_the_count_follows_the_reads_and_each_change_is_reported() -> None:
    world = await begin()
    world.offered = 7_200.0
    await world.sync(12)
    # 7,200 requests take 1.44 CPU, and each replica has 0.55 for them.
    assert world.count == 3
    assert world.status["scaling"]["desiredReplicas"] == 3
    first = world.status["scaling"]["changes"][-1]
    assert (first["from"], first["to"], first["reason"]) == (2, 3, "ReadSteal")
    assert "Scaled" in world.event_reasons
    assert world.metrics.scalings.labels("ReadSteal")._value.get() == 1
    world.offered = 100.0
    counts = []
    for _ in range(100):
        await world.sync()
        counts.append(world.count)
    assert sorted(set(counts), reverse=True) == [3, 2]
    assert counts[-1] == 2


async def test_the_count_survives_other_changes_of_the_deployment() -> None:
    world = await begin()
    world.offered = 7_200.0
    await world.sync(12)
    world.kube.change_spec("demo", "store", image="image:2")
    await world.reconcile()
    assert world.count == 3


async def test_enabling_autoscaling_keeps_the_count_and_disabling_it_restores_the_spec() -> None:
    world = ScaledWorld(mode="None")
    world.kube.change_spec("demo", "store", replicas=5)
    await world.reconcile()
    world.kube.change_spec("demo", "store", autoscaling=build_autoscaling(mode="BuiltIn"))
    await world.reconcile()
    assert world.count == 5
    world.kube.change_spec("demo", "store", image="image:2")
    await world.reconcile()
    assert world.count == 5
    await world.sync(6)
    assert world.condition("ScalingActive").status is ConditionStatus.TRUE
    world.kube.change_spec("demo", "store", autoscaling=build_autoscaling(mode="None"), replicas=4)
    await world.reconcile()
    assert world.count == 4
    assert "scaling" not in world.status
    assert not any(condition["type"].startswith("Scaling") for condition in world.status["conditions"])
    await world.sync(20)
    assert world.count == 4


async def test_a_follower_gets_a_low_deletion_cost_before_a_scale_down() -> None:
    world = await begin(minReplicas=1)
    world.leader = world.kube.pods[0]["metadata"]["name"]
    world.offered = 1.0
    await world.sync(30)
    assert world.count == 1
    await world.sync()
    assert [pod["metadata"]["name"] for pod in world.kube.pods] == [world.leader]
    calls = world.kube.calls
    assert calls.index("annotate_pod") < calls.index("scale_deployment", calls.index("annotate_pod"))


async def test_an_unreachable_leader_stays_if_its_followers_name_it() -> None:
    world = await begin(minReplicas=1)
    world.offered = 7_200.0
    await world.sync(12)
    assert world.count == 3
    world.leader = world.kube.pods[0]["metadata"]["name"]
    world.unreachable = {world.leader}  # two of three samples are enough to decide
    world.offered = 1.0
    await world.sync(20)
    assert world.count == 2
    world.advance_pods()
    assert world.leader in {pod["metadata"]["name"] for pod in world.kube.pods}


async def test_a_leftover_deletion_cost_is_removed() -> None:
    world = await begin(minReplicas=1)
    world.leader = world.kube.pods[1]["metadata"]["name"]
    world.kube.pods[0]["metadata"]["annotations"] = {"controller.kubernetes.io/pod-deletion-cost": "-1000"}
    world.offered = 7_200.0
    await world.sync(12)
    assert DELETION_COST not in world.kube.pods[0]["metadata"]["annotations"]


async def test_the_pause_annotation_freezes_the_count() -> None:
    world = await begin()
    world.body["metadata"]["annotations"] = {"sharedlog.dev/pause-scaling": "true"}
    world.offered = 7_200.0
    await world.sync(20)
    assert world.count == 2
    assert (world.condition("ScalingActive").status, world.condition("ScalingActive").reason) == (
        ConditionStatus.FALSE,
        "ScalingPaused",
    )
    world.body["metadata"]["annotations"] = {"sharedlog.dev/pause-scaling": "false"}
    await world.sync()
    assert world.condition("ScalingActive").reason == "MetricsUnavailable"
    await world.sync(20)
    assert world.count == 3


async def test_unreachable_replicas_freeze_the_count() -> None:
    world = await begin()
    world.unreachable = {pod["metadata"]["name"] for pod in world.kube.pods}
    world.offered = 1.0
    await world.sync(30)
    assert world.count == 2
    assert (world.condition("ScalingActive").status, world.condition("ScalingActive").reason) == (
        ConditionStatus.FALSE,
        "MetricsUnavailable",
    )


async def test_a_problem_that_scaling_cannot_solve_posts_one_event() -> None:
    world = await begin()
    world.appended = 9_800.0
    await world.sync(20)
    assert world.count == 2
    assert (world.condition("ScalingEffective").status, world.condition("ScalingEffective").reason) == (
        ConditionStatus.FALSE,
        "WriteBound",
    )
    assert world.event_reasons.count("WriteBound") == 1


async def test_reaching_the_maximum_is_reported() -> None:
    world = await begin(maxReplicas=2)
    world.offered = 7_200.0
    await world.sync(10)
    assert world.count == 2
    assert (world.condition("ScalingLimited").status, world.condition("ScalingLimited").reason) == (
        ConditionStatus.TRUE,
        "AtMaximum",
    )


async def test_a_restarted_operator_keeps_the_status_and_the_count() -> None:
    world = await begin()
    world.offered = 7_200.0
    await world.sync(12)
    assert world.count == 3
    before = world.status
    world.restart()
    world.take_writes()
    await world.reconcile()
    await world.sync(2)
    assert world.status == before
    assert world.take_writes() == []
    await world.sync(20)
    assert world.count == 3


async def test_a_failed_write_of_the_count_is_retried() -> None:
    world = await begin()
    world.offered = 7_200.0

    def refuse(moment: str) -> None:
        if moment == "before scale_deployment":
            raise KubeUnavailable("away")

    world.kube.interfere = refuse
    with pytest.raises(KubeUnavailable):
        await world.sync(12)
    assert world.count == 2
    world.kube.interfere = lambda _: None
    await world.sync(12)
    assert world.count == 3


async def test_a_refused_count_is_reported_until_it_is_accepted() -> None:
    world = await begin()
    world.offered = 7_200.0

    def refuse(moment: str) -> None:
        if moment == "before scale_deployment":
            raise KubeRefused("at most 2 replicas, says the policy")

    world.kube.interfere = refuse
    with pytest.raises(KubeRefused):
        await world.sync(12)
    assert world.enqueued == [KEY]
    world.serve()
    await world.reconcile()
    active = world.condition("ScalingActive")
    assert (active.status, active.reason) == (ConditionStatus.FALSE, "ScalingRefused")
    assert active.message == "the API server refuses the replica count 3: at most 2 replicas, says the policy"
    world.kube.interfere = lambda _: None
    await world.sync(12)
    assert world.count == 3
    assert world.condition("ScalingActive").status is ConditionStatus.TRUE


async def test_a_suspended_store_has_no_replicas_and_resumes_with_the_count_of_its_spec() -> None:
    world = await begin()
    world.offered = 7_200.0
    await world.sync(12)
    assert world.count == 3
    world.kube.change_spec("demo", "store", suspend=True)
    await world.reconcile()
    assert world.count == 0
    await world.loop.sync(KEY)
    assert (world.count, world.scaling_registry.keys) == (0, ())
    world.kube.change_spec("demo", "store", suspend=False)
    await world.reconcile()
    assert world.count == 2
    world.kube.change_spec("demo", "store", image="image:2")
    await world.reconcile()
    assert world.count == 2
    assert world.scaling_registry.keys == (KEY,)


def scaling_conditions(world: ScaledWorld) -> dict[str, tuple[str, str]]:
    found = world.status["conditions"]
    return {item["type"]: (item["status"], item["reason"]) for item in found if item["type"].startswith("Scaling")}


@pytest.mark.parametrize(
    ("reason", "annotations", "suspend"),
    [
        ("Suspended", {}, True),
        ("Paused", {"sharedlog.dev/paused": "true"}, False),
        ("Planning", {"sharedlog.dev/plan": "true"}, False),
    ],
)
async def test_a_suspended_or_paused_store_reports_the_reason_and_keeps_its_scaling_status(
    reason: str, annotations: dict[str, str], *, suspend: bool
) -> None:
    world = await begin()
    world.offered = 7_200.0
    await world.sync(12)
    assert scaling_conditions(world).keys() == {"ScalingActive", "ScalingLimited", "ScalingEffective"}
    learned = world.status["scaling"]
    world.kube.change_spec("demo", "store", suspend=suspend)
    world.body["metadata"]["annotations"] = annotations
    await world.reconcile()
    assert scaling_conditions(world) == {"ScalingActive": ("False", reason)}
    await world.loop.sync(KEY)
    await world.reconcile()
    assert scaling_conditions(world) == {"ScalingActive": ("False", reason)}
    assert world.status["scaling"] == learned
    world.kube.change_spec("demo", "store", suspend=False)
    world.body["metadata"]["annotations"] = {}
    await world.reconcile()
    assert scaling_conditions(world) == {}, "nothing is decided yet"
    assert world.status["scaling"] == learned
    await world.sync(12)
    assert scaling_conditions(world)["ScalingActive"][0] == "True"


async def test_a_deployment_scaled_to_zero_by_hand_is_scaled_back() -> None:
    world = await begin()
    assert world.deployment is not None
    world.deployment["spec"]["replicas"] = 0
    await world.loop.sync(KEY)
    assert world.count == 2


async def test_a_deleted_store_is_unregistered() -> None:
    world = await begin()
    world.kube.delete("demo", "store")
    await world.loop.sync(KEY)
    assert world.scaling_registry.keys == ()


@pytest.mark.parametrize("annotation", ["sharedlog.dev/paused", "sharedlog.dev/plan"])
async def test_a_paused_store_is_not_scaled(annotation: str) -> None:
    world = await begin()
    world.body["metadata"]["annotations"] = {annotation: "true"}
    world.offered = 7_200.0
    await world.sync(20)
    assert world.count == 2


async def test_a_failing_sync_does_not_stop_the_loop() -> None:
    world = await begin()
    world.scaling_registry.register("demo/other")

    def fail(moment: str) -> None:
        if moment == "before get_resource":
            raise ZeroDivisionError

    world.kube.interfere = fail
    await world.loop.sync_all()
    assert world.metrics.scaling_failures._value.get() == 2
    world.kube.interfere = lambda _: None
    await world.loop.sync_all()
    assert world.metrics.scaling_syncs._value.get() == 2


@pytest.mark.parametrize("change", ["suspend", "paused", "plan", "pause-scaling", "count"])
async def test_a_change_during_a_sync_discards_its_decision(change: str) -> None:
    world = await begin()
    world.kube.change_spec("demo", "store", autoscaling=build_autoscaling(mode="BuiltIn", minReplicas=4))

    def change_while_observing(moment: str) -> None:
        if moment != "after list_pods":
            return
        if change == "suspend":
            world.kube.change_spec("demo", "store", suspend=True)
        elif change == "count":
            assert world.deployment is not None
            world.deployment["spec"]["replicas"] = 6
        else:
            world.body["metadata"]["annotations"] = {f"sharedlog.dev/{change}": "true"}

    world.kube.interfere = change_while_observing
    world.take_writes()
    world.kube.fresh_reads.clear()
    await world.loop.sync(KEY)
    assert (world.take_writes(), world.enqueued) == ([], [])
    assert world.kube.fresh_reads == ["get_child", "get_resource"]


async def test_a_late_write_of_the_count_does_not_wake_a_suspended_store(monkeypatch: pytest.MonkeyPatch) -> None:
    world = await begin()
    world.offered = 7_200.0
    scale = world.kube.scale_deployment

    async def suspend_and_scale(deployment: Manifest, replicas: int) -> None:
        world.kube.change_spec("demo", "store", suspend=True)
        await world.reconcile()
        await scale(deployment, replicas)
        pytest.fail(f"the suspended store has {world.count} replicas")

    monkeypatch.setattr(world.kube, "scale_deployment", suspend_and_scale)
    with pytest.raises(KubeUnavailable):
        await world.sync(12)
    assert world.count == 0


async def test_a_steady_store_costs_no_requests_despite_load_changes_and_operator_restarts() -> None:
    world = await begin()
    world.take_writes()
    world.offered = 100.0
    world.restart()
    await world.reconcile()
    await world.sync(6)
    world.kube.fresh_reads.clear()
    world.offered = 700.0
    await world.sync(30)
    assert (world.take_writes(), world.kube.fresh_reads) == ([], [])


async def test_the_conditions_return_after_a_pause_between_two_syncs() -> None:
    world = await begin()
    before = scaling_conditions(world)
    for annotations in ({"sharedlog.dev/paused": "true"}, {}):
        world.body["metadata"]["annotations"] = annotations
        await world.reconcile()
    await world.sync()
    assert scaling_conditions(world) == before


async def test_pausing_keeps_a_change_that_is_not_in_the_status_yet() -> None:
    world = await begin()
    world.kube.change_spec("demo", "store", autoscaling=build_autoscaling(mode="BuiltIn", minReplicas=4))
    await world.loop.sync(KEY)
    world.body["metadata"]["annotations"] = {"sharedlog.dev/pause-scaling": "true"}
    await world.sync()
    assert world.status["scaling"]["desiredReplicas"] == world.count == 4


async def test_a_foreign_deployment_with_the_name_of_the_store_is_not_scaled() -> None:
    world = await begin()
    assert world.deployment is not None
    del world.deployment["metadata"]["ownerReferences"]
    world.deployment["spec"]["replicas"] = 20
    await world.sync(6)
    assert world.count == 20
