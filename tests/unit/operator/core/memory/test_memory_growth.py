"""The replicas' memory grows up to `maxMemory`, and shrinks only if a person asks and the data fits."""

import asyncio
import copy

import pytest

from sharedlogkv.api.status import StoreStatus
from sharedlogkv_operator.core.errors import KubeUnavailable
from sharedlogkv_operator.core.model.conditions import parse_conditions
from tests.support.operator.objects import build_autoscaling
from tests.support.operator.statuses import build_replica_status
from tests.support.operator.world import failing, never, set_interference, settled
from tests.unit.operator.core.topic.test_topic_prefixes import ONLY_OTHER

pytestmark = pytest.mark.asyncio

MIB = 1 << 20
IP = "10.0.0.1"
SMALL = {"requests": {"cpu": "1", "memory": "256Mi"}, "limits": {"memory": "256Mi"}}
IN_PLACE = {"maxSurge": 0, "maxUnavailable": 1}
NO_QUOTA = {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "exceeded quota"}


def finish_rollout(world):
    world.kube.pods.clear()
    world.add_pod("store-1-a", ip=IP, is_ready=True)
    world.serve()


async def running(**spec):
    world = await settled(spec={"resources": SMALL, "autoscaling": {"maxMemory": "1Gi"}, **spec})
    finish_rollout(world)
    return world


def read_resources(world):
    return world.deployment["spec"]["template"]["spec"]["containers"][0]["resources"]


async def fill(world, mebibytes, *, of=128, is_short=False):
    """Report this size in a pass, and return the memory limit of the pod template."""
    size = StoreStatus(size_bytes=mebibytes * MIB, max_bytes=of * MIB)
    world.replicas.statuses[IP] = build_replica_status(store=size, memory_short=is_short)
    return await read_limit(world)


async def read_limit(world):
    await world.reconcile()
    return read_resources(world).get("limits", {}).get("memory")


async def grown(**spec):
    """Return a store with 512Mi. It is empty again, so only the operator's records explain its memory."""
    world = await running(**spec)
    await fill(world, 100)
    finish_rollout(world)
    assert await fill(world, 0) == "512Mi"
    return world


def set_ceiling(world, amount):
    world.kube.change_spec("demo", "store", autoscaling=build_autoscaling(**({"maxMemory": amount} if amount else {})))


def is_limited(world):
    return "MemoryLimited" in parse_conditions(world.body)


@pytest.mark.parametrize("mode", ["None", "BuiltIn", "External"])
async def test_memory_doubles_up_to_the_ceiling_and_the_spec_stays(mode):
    world = await running(autoscaling={"mode": mode, "maxMemory": "1G"})
    spec = copy.deepcopy(world.body["spec"])
    assert [await fill(world, size) for size in (89, 90, 128)] == ["256Mi", "512Mi", "512Mi"]
    assert read_resources(world)["requests"] == {"cpu": "1", "memory": "512Mi"}
    finish_rollout(world)
    assert (await fill(world, 220, of=256), is_limited(world)) == ("1G", False)
    assert (world.event_reasons.count("MemoryChanged"), world.event_reasons.count("StoreNearlyFull")) == (2, 0)
    finish_rollout(world)
    assert await fill(world, 400, of=476) == "1G"
    assert [world.condition(each).reason for each in ("Ready", "MemoryLimited")] == ["StoreNearlyFull", "AtMaxMemory"]
    assert (world.body["spec"], world.status["memory"]) == (spec, {"request": "1G", "limit": "1G"})
    world.take_writes()
    await fill(world, 401, of=476)
    assert world.take_writes() == []


async def test_nothing_changes_without_the_field():
    world = await running(autoscaling={})
    assert (await fill(world, 128), is_limited(world), "memory" in world.status) == ("256Mi", False, False)


async def test_a_ceiling_below_the_limit_takes_no_memory_away():
    world = await running(autoscaling={"maxMemory": "128Mi"})
    assert (await fill(world, 0), is_limited(world)) == ("256Mi", False)
    assert (await fill(world, 100), is_limited(world)) == ("256Mi", True)


@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        ({"requests": {"memory": "64Mi"}, "limits": {"memory": 256 * MIB}}, "128Mi"),
        ({"limits": {"memory": "256Mi"}}, "512Mi"),
        ({"requests": {"memory": "256Mi"}}, "512Mi"),
        ({"requests": {"cpu": "1"}}, "512Mi"),
    ],
)
async def test_the_request_keeps_its_share_of_the_limit(resources, expected):
    world = await running(resources=resources)
    await fill(world, 10)
    assert read_resources(world) == resources
    assert (await fill(world, 100), read_resources(world)["requests"]["memory"]) == ("512Mi", expected)


async def test_growth_starts_from_the_limit_of_a_limit_range():
    world = await running(resources={"requests": {"memory": "64Mi"}})
    world.kube.pods[0]["spec"]["containers"][0]["resources"]["limits"] = {"memory": "400Mi"}
    assert [await fill(world, size, of=200) for size in (130, 150, 150)] == [None, "800Mi", "800Mi"]


async def test_a_store_without_a_limit_gets_none_that_is_too_small():
    world = await running(resources={"requests": {"memory": "256Mi"}})
    assert (await fill(world, 2000, of=8000), is_limited(world)) == (None, True)


@pytest.mark.parametrize(("mebibytes", "limit"), [(100, "256Mi"), (200, "400Mi")])
async def test_memory_grows_no_further_than_an_explicit_size_limit_needs(mebibytes, limit):
    world = await running(maxBytes=mebibytes * MIB)
    for _ in range(2):
        assert await fill(world, mebibytes - 5, of=mebibytes) == limit
        finish_rollout(world)
    assert (world.condition("Ready").reason, is_limited(world)) == ("StoreNearlyFull", False)
    assert "MaxBytesAboveMemory" not in world.event_reasons


async def test_a_nearly_full_store_takes_one_step_for_each_rollout():
    world = await running()
    assert [await fill(world, 115), await fill(world, 115)] == ["512Mi", "512Mi"]
    finish_rollout(world)
    assert await fill(world, 230, of=256) == "1Gi"


async def test_a_replica_that_refuses_clients_for_lack_of_memory_causes_one_step():
    world = await running()
    assert [await fill(world, 10, is_short=True) for _ in range(2)] == ["512Mi", "512Mi"]


@pytest.mark.parametrize(("sizes", "limit"), [((40, 55, 70), "512Mi"), ((0, 0, 80, 80), "256Mi")])
async def test_a_steady_fill_causes_an_early_step_and_a_burst_does_not(sizes, limit):
    world = await running()
    for size in sizes:
        world.wait(15)
        await fill(world, size)
    assert await read_limit(world) == limit


async def test_a_store_that_fills_fast_is_observed_more_often():
    world = await running()
    await fill(world, 0)
    assert (await world.reconcile()).after_seconds is None
    world.wait(15)
    await fill(world, 30)
    assert (await world.reconcile()).after_seconds == 5


@pytest.mark.parametrize(("ceiling", "limit"), [("8Gi", "2Gi"), ("512Mi", "512Mi")])
async def test_a_start_that_lacks_memory_gets_room_for_the_whole_store_in_one_step(ceiling, limit):
    world = await running(autoscaling={"maxMemory": ceiling})
    message = "the start needs about 771 MiB of memory for a store of 600 MiB, but the limit is 256 MiB"
    world.replicas.statuses[IP] = build_replica_status("MemoryTooLow", message)
    assert [await read_limit(world), await read_limit(world), is_limited(world)] == [limit, limit, limit == ceiling]


@pytest.mark.parametrize(
    ("container", "reason", "limit"),
    [("replica", "OOMKilled", "1Gi"), ("replica", "Error", "512Mi"), ("sidecar", "OOMKilled", "512Mi")],
)
async def test_a_larger_replica_that_is_killed_for_its_memory_causes_one_more_step(container, reason, limit):
    world = await running(autoscaling={"maxMemory": "8Gi"})
    await fill(world, 100)
    world.add_pod("store-2-a", ip="10.0.0.2", is_ready=False)
    ended = {"name": container, "lastState": {"terminated": {"reason": reason, "exitCode": 137}}}
    world.kube.pods[-1]["status"]["containerStatuses"] = [ended]
    assert [await read_limit(world), await read_limit(world)] == [limit, limit]


@pytest.mark.parametrize("obstacle", ["exceeded quota", "Insufficient memory"])
async def test_the_old_pods_serve_while_a_larger_pod_cannot_start(obstacle):
    world = await running(rollout=IN_PLACE)
    await fill(world, 110)
    assert world.deployment["spec"]["strategy"]["rollingUpdate"] == {"maxSurge": 1, "maxUnavailable": 0}
    if obstacle == "exceeded quota":
        world.deployment["status"]["conditions"] = [NO_QUOTA]
    else:
        world.add_pod("store-2-a", ip="10.0.0.2", is_ready=False)
        scheduled = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": obstacle}
        world.kube.pods[-1]["status"] = {"conditions": [scheduled]}
    world.restart_operator()
    assert await read_limit(world) == "512Mi"
    assert world.deployment["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"] == 0
    assert obstacle in world.condition("MemoryLimited").message
    assert "MemoryUnavailable" in world.event_reasons
    set_ceiling(world, "300Mi")
    assert await read_limit(world) == "300Mi"
    finish_rollout(world)
    await fill(world, 0)
    assert (world.deployment["spec"]["strategy"]["rollingUpdate"], is_limited(world)) == (IN_PLACE, False)


@pytest.mark.parametrize(("ceiling", "limit"), [("300Mi", "300Mi"), (None, "256Mi")])
async def test_a_lower_ceiling_applies_when_the_data_is_known_to_fit(ceiling, limit):
    world = await grown()
    set_ceiling(world, ceiling)
    world.replicas.statuses[IP] = build_replica_status("Replaying", "", store=StoreStatus(max_bytes=256 * MIB))
    assert await read_limit(world) == "512Mi"
    assert await fill(world, 150, of=256) == "512Mi"
    assert "keep 512Mi until it fits" in world.condition("MemoryLimited").message
    assert (await fill(world, 50, of=256), is_limited(world)) == (limit, False)
    assert world.status.get("memory", {}).get("limit") == ceiling


@pytest.mark.parametrize(("raised", "limit"), [("300Mi", "512Mi"), ("2Gi", "2Gi")])
async def test_the_larger_of_the_spec_s_limit_and_the_grown_limit_counts(raised, limit):
    world = await grown()
    world.kube.change_spec("demo", "store", resources={"limits": {"memory": raised}})
    assert (await read_limit(world), "memory" in world.status) == (limit, raised != limit)


@pytest.mark.parametrize(
    "mishap",
    [
        lambda world: world.body.pop("status"),
        lambda world: world.kube.remove(world.deployment, orphan=False),
        lambda world: world.restart_operator(**ONLY_OTHER),
        lambda world: set_interference(world, failing("list_pods", KubeUnavailable("down"))),
    ],
    ids=["lost status", "deleted Deployment", "disallowed topic", "unreadable pods"],
)
async def test_a_new_operator_keeps_the_memory(mishap):
    world = await grown()
    mishap(world)
    world.restart_operator()
    world.kube.change_spec("demo", "store", replicas=2)
    assert (await read_limit(world), world.status["memory"]["limit"]) == ("512Mi", "512Mi")


@pytest.mark.parametrize("call", ["dry_run_child", "apply_child", "write_status", "post_event"])
async def test_an_interrupted_step_is_taken_once(call):
    world = await running()
    set_interference(world, failing(call, asyncio.CancelledError()))
    with pytest.raises(asyncio.CancelledError):
        await fill(world, 100)
    set_interference(world, never)
    world.restart_operator()
    assert (await read_limit(world), world.status["memory"]["limit"]) == ("512Mi", "512Mi")


async def test_a_suspension_keeps_the_memory():
    world = await grown()
    for is_suspended in (True, False):
        world.kube.change_spec("demo", "store", suspend=is_suspended)
        assert await read_limit(world) == "512Mi"
        world.kube.pods.clear()
        world.serve()


async def test_a_plan_shows_the_next_step_and_no_return_to_the_spec():
    world = await grown(rollout=IN_PLACE)
    world.annotate({"sharedlog.dev/plan": "true"})
    del world.body["status"]["memory"]
    assert (await read_limit(world), world.status["plan"]) == ("512Mi", [])
    assert (await fill(world, 200, of=256), world.status["memory"]["limit"]) == ("512Mi", "512Mi")
    assert '"512Mi" -> "1Gi"' in world.status["plan"][0]


async def test_pods_with_the_last_copy_get_no_step():
    world = await running()
    world.kafka.topics.clear()
    assert (await fill(world, 110), "memory" in world.status) == ("256Mi", False)


async def test_fields_that_a_rollback_has_pruned_return():
    world = await running(service={"type": "ClusterIP", "ipFamilies": ["IPv6"]}, podTemplate={"dnsPolicy": "Default"})
    spec = copy.deepcopy(world.body["spec"])
    fields = {"autoscaling": "maxMemory", "service": "ipFamilies", "podTemplate": "dnsPolicy"}
    world.kube.install_crd(lambda stored: [stored[section].pop(name, None) for section, name in fields.items()])
    await world.reconcile()
    assert "spec.autoscaling.maxMemory" in world.condition("FieldsIgnored").message
    world.kube.install_crd()
    assert (await fill(world, 100), world.body["spec"]) == ("512Mi", spec)


async def test_a_step_from_a_small_limit_range_is_not_taken_back():
    world = await running(resources={"requests": {"cpu": "1"}})
    world.kube.pods[0]["spec"]["containers"][0]["resources"]["limits"] = {"memory": "128Mi"}
    assert [await fill(world, 50, of=64) for _ in range(3)] == ["256Mi"] * 3


async def test_a_request_above_the_grown_limit_replaces_it():
    world = await grown(resources={"requests": {"memory": "256Mi"}})
    world.kube.change_spec("demo", "store", resources={"requests": {"memory": "2Gi"}})
    assert [await fill(world, 200, of=256) for _ in range(3)] == [None] * 3


async def test_a_small_request_leads_to_no_limit_that_starves_a_replica():
    world = await running(resources={"requests": {"memory": "32Mi"}})
    assert [await fill(world, size, of=8000) for size in (12, 30, 50)] == [None, None, "256Mi"]


async def test_growth_ends_the_warning_about_a_small_limit():
    world = await running(resources={"limits": {"memory": "200Mi"}})
    await fill(world, 80, of=100)
    assert "Oversized" in parse_conditions(world.body)
    finish_rollout(world)
    await fill(world, 80, of=200)
    assert "Oversized" not in parse_conditions(world.body)


async def test_a_store_without_pods_shrinks_only_after_a_change_of_its_spec():
    world = await grown()
    set_ceiling(world, "300Mi")
    await fill(world, 200, of=256)
    world.kube.pods.clear()
    world.deployment["status"]["conditions"] = [NO_QUOTA]
    assert [await read_limit(world), await read_limit(world)] == ["512Mi", "512Mi"]
    set_ceiling(world, "450Mi")
    assert await read_limit(world) == "450Mi"
