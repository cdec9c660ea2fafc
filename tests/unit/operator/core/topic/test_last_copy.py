"""The operator ends no pod that may have the last copy, backs it up once, and says what to do."""

import copy

import pytest
from msgspec import structs

from sharedlogkv.api.status import MapStatus
from sharedlogkv_operator.core.errors import KafkaUnavailable, KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus, parse_conditions
from tests.support.operator.fakes import never
from tests.support.operator.jobs import BACKUP, end_job, find_child, run_pod, succeeded
from tests.support.operator.statuses import parse_replica_status
from tests.support.operator.world import failing, set_interference, settled
from tests.unit.operator.scaled_world import KEY, SECONDS, begin

pytestmark = pytest.mark.asyncio

ACCEPT = "sharedlog.dev/accept-topic-loss"
MAY_LOSE = {"topic": {"allowDataLoss": True}}
FIRST, SECOND = "10.0.0.1", "10.0.0.2"


def report(world, *warnings, ips=(FIRST, SECOND), **fields):
    document = {"ready": True, "reason": "Serving", "message": "", "log": {"lagSeconds": 0}}
    document |= {"map": {"lastCopy": bool(warnings)}, "warnings": [{"reason": w, "message": ""} for w in warnings]}
    world.replicas.statuses |= dict.fromkeys(ips, parse_replica_status(document | fields))


async def running(**spec):
    world = await settled(spec=spec)
    world.add_pod("store-1-a", ip=FIRST, is_ready=True)
    world.add_pod("store-1-b", ip=SECOND, is_ready=True)
    report(world)
    await world.reconcile()
    return world


def is_held(world):
    is_paused = bool(world.deployment["spec"].get("paused"))
    assert is_paused == (find_child(world, "PodDisruptionBudget")["spec"]["maxUnavailable"] == 0)
    assert is_paused == ("LastCopy" in parse_conditions(world.body))
    return is_paused


def list_jobs(world):
    return [child for key, child in world.kube.children.items() if key[0] == "Job"]


LOSSES = {
    "deleted": lambda world: world.kafka.topics.clear(),
    "replaced": lambda world: world.kafka.add_topic("demo.store"),
    "beginning": lambda world: world.kafka.first_offsets.update({"id-1": 40}),
    "middle": lambda world: report(world, "LogDamaged"),
    "unknown cause at one pod": lambda world: report(world, "OfALaterRelease", ips=[SECOND]),
}


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("change", [{"image": "other"}, {"replicas": 1}, {"suspend": True}], ids=str)
async def test_the_pods_stay_from_the_first_pass_on_and_under_a_new_operator_that_reaches_nothing(loss, change):
    world = await running()
    held = {**copy.deepcopy(world.deployment["spec"]), "paused": True}
    LOSSES[loss](world)
    world.kube.change_spec("demo", "store", **change)
    await world.reconcile()
    assert world.deployment["spec"] == held
    assert world.condition("LastCopy").message.endswith("kubectl slkv rescue store -n demo")
    assert world.condition("Ready").status is not ConditionStatus.TRUE
    world.restart_operator(replica_image="image:2")
    world.replicas.statuses.clear()
    set_interference(world, failing("borrow", KafkaUnavailable("down")))
    await world.reconcile()
    assert (world.deployment["spec"], is_held(world)) == (held, True)
    del world.body["status"]
    await world.reconcile()
    assert (world.deployment["spec"], is_held(world)) == (held, True)
    world.wait(5)
    await world.reconcile()  # The Secrets have got their keeper, so the pods' annotation changes a second time.
    world.take_writes()
    world.wait(5)
    await world.reconcile()
    assert world.take_writes() == []


async def test_the_pods_stay_while_they_cannot_be_listed():
    world = await running()
    report(world, "LogDamaged")
    await world.reconcile()
    set_interference(world, failing("list_pods", KubeUnavailable("down")))
    await world.reconcile()
    assert is_held(world)


async def test_the_hold_ends_when_each_pod_has_withdrawn_its_report_or_is_gone():
    world = await running()
    report(world, "LogDamaged")
    await world.reconcile()
    report(world)
    del world.replicas.statuses[SECOND]
    await world.reconcile()
    assert is_held(world)
    world.kube.pods.pop()
    await world.reconcile()
    assert not is_held(world)


async def test_the_hold_ends_when_the_topic_shows_again_although_no_pod_answers():
    world = await running()
    world.replicas.statuses.clear()
    for shows_topics in (False, True):
        world.kafka.shows_topics = shows_topics
        await world.reconcile()
        assert is_held(world) is not shows_topics


async def test_pods_without_a_map_are_not_held():
    world = await running()
    world.kafka.topics.clear()
    report(world, ready=False, map=None)
    await world.confirm_loss()
    assert not is_held(world)


async def test_a_paused_store_reports_the_last_copy_and_changes_nothing():
    world = await running(backup=BACKUP)
    world.annotate({"sharedlog.dev/paused": "true"})
    report(world, "LogDamaged")
    world.take_writes()
    await world.reconcile()
    assert "does not guard" in world.condition("LastCopy").message
    assert set(world.take_writes()) == {"write_status", "post_event"}


@pytest.mark.parametrize(
    ("warnings", "writes", "reason"), [(["TopicLost"], "Accepted", "TopicLost"), ([], "Stopped", "WritesStopped")]
)
async def test_ready_pods_that_refuse_writes_are_not_available(warnings, writes, reason):
    world = await running()
    report(world, *warnings, writes=writes)
    await world.reconcile()
    assert (world.condition("Available").status, world.condition("Available").reason) == (ConditionStatus.FALSE, reason)


@pytest.mark.parametrize(("is_last_copy", "count"), [(False, 2), (True, 3)])
async def test_the_autoscaler_removes_no_pod_even_before_a_pass_has_noticed_the_loss(is_last_copy, count):
    world = await begin()
    world.offered = 7_200.0
    await world.sync(12)
    world.offered = 100.0
    for _ in range(100):
        world.wait(SECONDS)
        world.advance_pods()
        statuses = world.replicas.statuses
        statuses |= {ip: structs.replace(status, map=MapStatus(is_last_copy)) for ip, status in statuses.items()}
        await world.loop.sync(KEY)
    assert world.count == count


async def test_each_loss_gets_one_backup_that_deletes_no_other():
    world = await running(backup={**BACKUP, "retention": {"count": 1}})
    report(world, "LogDamaged")
    await world.reconcile()
    [job] = list_jobs(world)
    assert job["spec"]["template"]["spec"]["containers"][0]["command"][4:] == ["--consistency=eventual"]
    run_pod(world, job, succeeded(7))
    end_job(world, job)
    await world.reconcile()
    assert world.status["backup"]["lastSuccess"]["revision"] == 7
    world.kube.remove(job, orphan=False)
    world.restart_operator()
    world.wait(60)
    await world.reconcile()
    assert list_jobs(world) == []
    world.kafka.topics.clear()
    await world.confirm_loss()
    world.kafka.add_topic("demo.store")
    await world.reconcile()
    assert len(list_jobs(world)) == 1


async def test_a_lost_response_starts_no_second_backup():
    def lose_response(moment):
        if moment == "after apply_child" and list_jobs(world):
            raise KubeRefused("lost")

    world = await running(backup=BACKUP)
    report(world, "LogDamaged")
    set_interference(world, lose_response)
    await world.reconcile()
    assert "has not started" in world.condition("BackedUp").message
    set_interference(world, never)
    world.wait(5)
    await world.reconcile()
    [job] = list_jobs(world)
    assert job["metadata"]["name"] in world.condition("LastCopy").message


async def test_a_backup_that_is_configured_after_the_loss_starts_at_once():
    world = await running()
    world.kafka.topics.clear()
    await world.reconcile()
    world.kube.change_spec("demo", "store", backup=BACKUP)
    await world.reconcile()
    assert len(list_jobs(world)) == 1


async def accept_damage(**spec):
    world = await running(**spec)
    report(world, "LogDamaged")
    await world.reconcile()
    world.annotate({ACCEPT: world.condition("Stalled").message.rpartition(f"{ACCEPT}=")[2]})
    return world


async def test_an_accepted_damage_reaches_each_replica_and_accepts_no_later_damage():
    world = await accept_damage(**MAY_LOSE)
    annotations = world.requests
    world.replicas.acceptance_error = "no answer"
    await world.reconcile()
    world.replicas.acceptance_error = ""
    await world.reconcile()
    assert (world.replicas.acceptances, world.requests) == ([FIRST, SECOND], {})
    report(world)
    await world.reconcile()
    assert not is_held(world)
    world.wait(60)
    report(world, "LogDamaged")
    world.annotate(annotations)
    await world.reconcile()
    assert (len(world.replicas.acceptances), is_held(world)) == (2, True)


async def test_a_damage_is_accepted_only_with_allow_data_loss():
    world = await accept_damage()
    await world.reconcile()
    assert (world.replicas.acceptances, is_held(world)) == ([], True)


async def test_after_an_accepted_loss_of_the_topic_all_old_pods_stop_before_a_new_pod_starts():
    world = await running(**MAY_LOSE)
    world.kafka.topics.clear()
    report(world, "TopicLost")
    await world.confirm_loss()
    world.annotate({ACCEPT: "id-1"})
    await world.reconcile()
    assert not is_held(world)
    world.deployment["status"] = {"observedGeneration": world.deployment["metadata"]["generation"]}  # pods terminate
    await world.reconcile()
    assert world.deployment["spec"]["strategy"] == {"type": "Recreate"}
    world.serve()
    await world.reconcile()
    assert world.deployment["spec"]["strategy"]["type"] == "RollingUpdate"


async def test_incomplete_pods_do_not_block_the_rollout_of_an_accepted_loss():
    world = await running(**MAY_LOSE)
    LOSSES["beginning"](world)
    report(world, "BeginningLost")
    report(world, "BeginningLost", ips=[SECOND], ready=False, reason="MapIncomplete")
    await world.reconcile()
    world.annotate({ACCEPT: "id-1@40"})
    await world.reconcile()
    assert (is_held(world), world.deployment["spec"]["strategy"]["type"]) == (False, "RollingUpdate")
    world.add_pod("store-2-a", ip="10.0.0.3", is_ready=False)
    report(world, "LogDamaged", ips=["10.0.0.3"], ready=False, reason="MapIncomplete")
    await world.reconcile()
    assert (is_held(world), world.deployment["spec"]["strategy"]["type"]) == (False, "Recreate")


async def test_a_further_loss_during_the_rollout_of_an_accepted_one_holds_the_pods():
    world = await running(**MAY_LOSE)
    LOSSES["beginning"](world)
    await world.reconcile()
    world.annotate({ACCEPT: "id-1@40"})
    await world.reconcile()
    world.add_pod("store-2-a", ip="10.0.0.3", is_ready=True)
    report(world, "LogDamaged", ips=["10.0.0.3"])
    await world.reconcile()
    assert is_held(world)
