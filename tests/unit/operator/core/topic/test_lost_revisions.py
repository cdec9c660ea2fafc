"""The operator makes the replicas skip revisions after each loss that it can know of, and at no other time."""

import copy
import json
from datetime import timedelta

import pytest

from sharedlogkv_operator.core.errors import KafkaBusy, KafkaUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus, format_time
from sharedlogkv_operator.core.model.pods import read_template_variables
from tests.support.operator.objects import build_resource, build_topic
from tests.support.operator.statuses import parse_replica_status
from tests.support.operator.world import failing, set_interference, settled

pytestmark = pytest.mark.asyncio

ACCEPT, TAKE_OVER = "sharedlog.dev/accept-topic-loss", "sharedlog.dev/take-over"
SKIPPED = 2 * 10**15
A, B = "10.0.0.1", "10.0.0.2"


def run(world, ip, *, position, revision, term=None, skipped_to=0, mode="Leader", topic="id-1", **fields):
    """Let a replica answer at this address. With `term`, it leads. `skipped_to=None` stands for an earlier release."""
    if all(pod["status"]["podIP"] != ip for pod in world.kube.pods):
        world.add_pod(f"store-1-{ip[-1]}", ip=ip, is_ready=True)
    role = "follower" if term is None else "leader"
    document = {
        "ready": True,
        "reason": "Serving",
        "message": "serving",
        "writeMode": mode,
        "log": {"id": topic, "position": position, "end": position, "lagSeconds": 0},
        "leader": {"role": role, "leaseHolds": term is not None, "name": "a", "term": term, "refusal": None},
        "store": {"revision": revision} | ({} if skipped_to is None else {"skippedTo": skipped_to}),
    }
    world.replicas.statuses[ip] = parse_replica_status(document | fields)


def stop_replicas(world):
    world.kube.pods.clear()
    world.replicas.statuses.clear()


async def store(mode="Leader", **spec):
    """Return a store whose log was seen at position 100 and revision 50, with the term 10 if it has a leader."""
    world = await settled(spec={"writeMode": mode, "topic": {"allowDataLoss": True}, **spec})
    world.kafka.end_offsets["id-1"] = 100
    run(world, A, position=100, revision=50, term=10 if mode == "Leader" else None, mode=mode)
    await world.reconcile()
    world.take_writes()
    return world


async def suspend(world):
    world.kube.change_spec("demo", "store", suspend=True)
    stop_replicas(world)
    await world.reconcile()
    world.serve()


async def replace_topic(world, annotations, *, is_created_by_others=False):
    await world.kafka.delete_topic("demo.store")
    if is_created_by_others:
        world.kafka.topics["demo.store"] = build_topic(build_resource(), id="id-2")
    stop_replicas(world)
    await world.confirm_loss()
    world.annotate(annotations)
    await world.reconcile()
    assert world.status["topic"]["id"] == "id-2"


def read_variable(world):
    return read_template_variables(world.deployment).get("SLKV_REPLICA_LOST_REVISION")


def assert_no_loss(world):
    assert (world.replicas.loss_reports, world.status["topic"].get("pendingSkip")) == ([], None)
    assert "WritesLost" not in world.event_reasons


async def test_heartbeats_cause_no_write_and_no_request_for_the_end():
    world = await store()
    assert world.status["progress"] == {"topicId": "id-1", "position": 100, "revision": 50, "term": 10}
    run(world, A, position=115, revision=50, term=10)
    assert (await world.reconcile()).after_seconds is None
    assert "read_end_offset" not in world.kube.calls
    assert world.take_writes() == []
    run(world, A, position=130, revision=51, term=10)
    await world.reconcile()
    assert world.status["progress"]["revision"] == 51
    assert read_variable(world) is None


async def test_a_loss_is_reported_to_all_replicas_until_they_have_skipped():
    world = await store()
    template = copy.deepcopy(world.deployment["spec"]["template"])
    world.restart_operator()
    run(world, A, position=300, revision=200, term=80)  # The log has grown beyond its former end.
    run(world, B, position=300, revision=200)
    assert (await world.reconcile()).after_seconds
    assert world.replicas.loss_reports == [(A, 50), (B, 50)]
    assert (world.condition("TopicReady").reason, world.last_event["type"]) == ("WritesLost", "Warning")
    assert world.condition("Ready").status is ConditionStatus.TRUE

    world.restart_operator()
    run(world, A, position=310, revision=205, term=305)  # No sign of the loss is left.
    await world.reconcile()
    assert world.replicas.loss_reports == [(A, 50), (B, 50)] * 2

    warnings = [{"reason": "WritesLost", "message": "skipped"}]
    run(world, A, position=320, revision=SKIPPED, term=305, skipped_to=SKIPPED, warnings=warnings)
    await world.reconcile()
    await world.reconcile()
    assert (len(world.replicas.loss_reports), world.status["topic"].get("pendingSkip")) == (4, None)
    assert [event["count"] for event in world.kube.events.values() if event["reason"] == "WritesLost"] == [1]
    assert world.deployment["spec"]["template"] == template


async def test_a_loss_of_heartbeats_that_only_the_process_has_seen_counts():
    world = await store()
    run(world, A, position=200, revision=50, term=10)
    await world.reconcile()
    run(world, A, position=160, revision=50, term=150)
    await world.reconcile()
    assert world.replicas.loss_reports == [(A, 50)]


async def test_a_loss_that_the_replicas_have_handled_is_not_reported_but_the_loss_of_their_skip_is():
    world = await store()
    world.kafka.end_offsets["id-1"] = 85
    run(world, A, position=85, revision=SKIPPED, term=80, skipped_to=SKIPPED)
    await world.confirm_loss()
    assert_no_loss(world)
    run(world, A, position=84, revision=40, term=82)
    await world.reconcile()
    assert world.replicas.loss_reports == [(A, SKIPPED)]


@pytest.mark.parametrize(
    "replica",
    [
        pytest.param({"position": 20, "revision": 5}, id="lag"),
        pytest.param({"position": 8, "revision": 3, "term": 2}, id="deposed leader"),
        pytest.param({"position": 150, "revision": 5}, id="follower with the map of a lost log"),
        pytest.param({"position": 150, "revision": 5, "mode": "ReadOnly"}, id="change of the write mode"),
        pytest.param({"position": 150, "revision": 5, "term": 20, "topic": "id-0"}, id="former topic"),
        pytest.param({"position": 101, "revision": 50, "term": 100}, id="election"),
        pytest.param({"position": 150, "revision": 5, "term": 120, "store": {}}, id="release without revisions"),
    ],
)
async def test_no_loss_follows_from(replica):
    world = await store()
    run(world, A, **replica)
    await world.confirm_loss()
    assert_no_loss(world)


@pytest.mark.parametrize("answers", [True, False])
async def test_the_low_end_of_a_deposed_broker_is_no_loss_while_a_replica_may_have_the_records(answers):
    world = await store()
    world.kafka.end_offsets["id-1"] = 80
    run(world, A, position=100, revision=50)
    run(world, B, position=80, revision=40)
    if not answers:
        del world.replicas.statuses[A]
    await world.confirm_loss()
    assert_no_loss(world)


async def test_an_end_that_is_low_only_for_a_moment_is_no_loss():
    world = await store()
    await suspend(world)
    for end in (80, 100, 80, None, 80):
        world.kafka.end_offsets["id-1"] = end
        await world.reconcile()
        await world.reconcile()
        world.wait(10)
    assert_no_loss(world)


async def test_the_end_of_another_topic_is_no_loss():
    world = await store()
    await suspend(world)
    world.kafka.add_topic("demo.store")
    await world.confirm_loss()
    assert_no_loss(world)


@pytest.mark.parametrize("error", [KafkaBusy("busy"), KafkaUnavailable("down")])
async def test_a_failed_request_for_the_end_does_not_end_the_pass(error):
    world = await store()
    await suspend(world)
    set_interference(world, failing("read_end_offset", error))
    assert (await world.reconcile()).was_tried
    assert world.condition("Ready").reason == "Suspended"


async def test_a_leaderless_store_learns_of_a_loss_from_the_end():
    world = await store("Leaderless")
    world.kafka.end_offsets["id-1"] = 30
    run(world, A, position=30, revision=30, mode="Leaderless")
    assert (await world.reconcile()).after_seconds
    await world.confirm_loss()
    assert world.replicas.loss_reports == [(A, 100_050)]


async def test_a_leaderless_store_whose_last_gap_was_too_large_to_fill_is_told_of_the_next_loss():
    world = await store("Leaderless")
    run(world, A, position=120, revision=120, mode="Leaderless", skipped_to=SKIPPED)
    await world.reconcile()
    world.kafka.end_offsets["id-1"] = 110
    run(world, A, position=110, revision=110, mode="Leaderless", skipped_to=SKIPPED)
    await world.confirm_loss()
    assert world.replicas.loss_reports == [(A, SKIPPED + 100_000)]


async def test_a_suspended_store_starts_with_the_lost_revision_and_is_not_restarted_after_the_skip():
    world = await store()
    await suspend(world)
    world.kafka.end_offsets["id-1"] = 80
    await world.confirm_loss()
    assert world.condition("TopicReady").reason == "WritesLost"
    world.kube.change_spec("demo", "store", suspend=False)
    await world.reconcile()
    assert read_variable(world) == "50"
    run(world, A, position=85, revision=SKIPPED, term=80, skipped_to=SKIPPED)
    await world.confirm_loss()
    assert (read_variable(world), world.condition("TopicReady").reason) == ("50", "TopicBound")


async def test_a_paused_store_remembers_a_loss_and_reports_it_after_the_pause():
    world = await store()
    world.annotate({"sharedlog.dev/paused": "true"})
    run(world, A, position=90, revision=40, term=80)
    await world.reconcile()
    assert (world.replicas.loss_reports, world.condition("TopicReady").reason) == ([], "WritesLost")
    world.annotate({"sharedlog.dev/paused": "false"})
    await world.reconcile()
    assert world.replicas.loss_reports == [(A, 50)]


async def test_replicas_of_an_earlier_release_get_the_report_after_their_upgrade():
    world = await store(image="old")
    run(world, A, position=90, revision=40, term=80, skipped_to=None)
    await world.reconcile()
    assert world.replicas.loss_reports == []
    assert "too old" in world.condition("TopicReady").message
    world.kube.change_spec("demo", "store", image="new")
    run(world, A, position=500, revision=400, term=480)
    await world.reconcile()
    assert world.deployment["spec"]["template"]["spec"]["containers"][0]["image"] == "new"
    assert world.replicas.loss_reports == [(A, 50)]


async def test_a_refused_report_is_shown():
    world = await store()
    world.replicas.loss_report_error = "the replica says 503"
    run(world, A, position=90, revision=40, term=80)
    await world.reconcile()
    assert "the replica says 503" in world.condition("TopicReady").message


@pytest.mark.parametrize("mode", ["Leader", "Leaderless"])
@pytest.mark.parametrize("is_replaced", [False, True])
async def test_the_replicas_of_a_new_topic_know_the_lost_revision_for_good(mode, is_replaced):
    world = await store(mode)
    await replace_topic(world, {ACCEPT: "id-1"}, is_created_by_others=is_replaced)
    template = copy.deepcopy(world.deployment["spec"]["template"])
    assert read_variable(world) == ("50" if mode == "Leader" else "100050")
    term = 0 if mode == "Leader" else None
    run(world, A, position=60, revision=SKIPPED, term=term, skipped_to=SKIPPED, topic="id-2", mode=mode)
    await world.reconcile()
    del world.body["status"]
    await world.reconcile()
    assert world.deployment["spec"]["template"] == template
    assert world.replicas.loss_reports == []


async def test_a_new_topic_skips_revisions_although_the_status_was_lost():
    world = await store()
    stop_replicas(world)
    del world.body["status"]
    await replace_topic(world, {ACCEPT: "id-1"})
    assert read_variable(world) == "1"


async def test_a_second_new_topic_keeps_the_lost_revision_of_the_first():
    world = await store()
    await replace_topic(world, {ACCEPT: "id-1"})
    del world.body["status"]
    await world.kafka.delete_topic("demo.store")
    world.annotate({ACCEPT: "id-2"})
    await world.reconcile()
    assert (world.status["topic"]["id"], read_variable(world)) == ("id-3", "50")


async def test_a_new_topic_still_awaits_the_restore_of_its_bootstrap():
    world = await store()
    world.kube.change_spec(
        "demo", "store", bootstrap={"backup": {"url": "s3://bucket/folder/", "serviceAccountName": "backups"}}
    )
    await replace_topic(world, {ACCEPT: "id-1"})
    assert (read_variable(world), read_template_variables(world.deployment)["SLKV_REPLICA_AWAIT_RESTORE"]) == (
        "50",
        "true",
    )


async def take_over(mode):
    world = await store(mode)
    world.status["topic"]["storeId"] = "s1"
    await replace_topic(world, {TAKE_OVER: "s1"}, is_created_by_others=True)
    return world


async def test_the_take_over_of_a_shorter_copy_is_no_loss():
    world = await take_over("Leader")
    run(world, A, position=21, revision=40, term=20, topic="id-2", ready=False)
    await world.confirm_loss()
    run(world, A, position=23, revision=SKIPPED, term=20, topic="id-2")
    await world.confirm_loss()
    assert_no_loss(world)
    assert read_variable(world) is None


async def test_the_take_over_of_a_topic_that_is_no_copy_is_a_loss():
    world = await take_over("Leader")
    run(world, A, position=3, revision=1, term=0, topic="id-2")
    await world.reconcile()
    assert world.replicas.loss_reports == [(A, 50)]


async def test_a_leaderless_take_over_skips_the_revisions_of_the_original():
    assert read_variable(await take_over("Leaderless")) == "100050"


async def test_a_read_only_store_skips_nothing():
    world = await store()
    world.kube.change_spec("demo", "store", writeMode="ReadOnly")
    await replace_topic(world, {ACCEPT: "id-1"}, is_created_by_others=True)
    assert read_variable(world) is None


@pytest.mark.parametrize("is_node_lost", [False, True])
async def test_a_lost_beginning_is_reported_once_when_the_last_replica_with_the_old_keys_is_gone(is_node_lost):
    world = await store()
    world.kafka.first_offsets["id-1"] = 40
    await world.reconcile()
    world.annotate({ACCEPT: "id-1@40"})
    await world.reconcile()
    old_pod = world.kube.pods[0]
    old_pod["metadata"]["deletionTimestamp"] = format_time(world.now + timedelta(seconds=30))
    run(world, B, position=120, revision=55, term=110)
    world.restart_operator()
    await world.reconcile()
    assert_no_loss(world)

    if is_node_lost:
        world.wait(31)
    else:
        world.kube.pods.remove(old_pod)
    await world.reconcile()
    run(world, B, position=125, revision=SKIPPED, term=110, skipped_to=SKIPPED)
    await world.confirm_loss()
    assert world.replicas.loss_reports == [(B, 55)]


async def test_the_empty_topic_of_a_rescue_is_no_loss():
    world = await store()
    request = {"topicId": "id-1"}
    world.annotate({"sharedlog.dev/rescue": json.dumps(request)})
    await world.reconcile()
    world.kube.change_spec("demo", "store", topic=world.body["spec"]["topic"] | {"name": "demo.next"})
    request["to"] = f"{world.body['spec']['kafka']['bootstrapServers']}/demo.next"
    world.annotate({"sharedlog.dev/rescue": json.dumps(request)})
    await world.reconcile()
    stop_replicas(world)
    run(world, B, position=3, revision=0, term=1, topic="id-2")
    await world.reconcile()
    assert world.status["progress"]["topicId"] == "id-2"
    assert_no_loss(world)
