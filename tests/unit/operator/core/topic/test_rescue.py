"""A rescue holds the pods, moves the store to a new topic, and ends when the data is restored."""

import asyncio
import contextlib
import itertools
import json

import pytest
from msgspec import structs

from sharedlogkv_operator.core.errors import KafkaUnavailable, KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.pods import read_template_variables
from tests.support.operator.fakes import never
from tests.support.operator.jobs import BACKUP, BOOTSTRAP, find_child, report_restore
from tests.support.operator.world import WRITES, World, failing, set_interference

pytestmark = pytest.mark.asyncio

RESCUE = "sharedlog.dev/rescue"
HOLDING = {"topicId": "id-1", "state": "Holding"}


async def serving(**spec):
    world = World()
    world.create(spec={"writeMode": "Leader", **spec})
    await world.reconcile()
    report_restore(world, "Finished", 5)  # of an earlier restore, which must not end the rescue
    await world.reconcile()
    return world


async def held(**spec):
    world = await serving(**spec)
    world.annotate({RESCUE: '{"topicId": "id-1", "file": "of the plugin"}'})
    await world.reconcile()
    assert (world.status["rescue"], world.deployment["spec"]["paused"]) == (HOLDING, True)
    return world


def move(world, name="demo.store-2", *, topic_id="id-1", **spec):
    world.kube.change_spec("demo", "store", topic={**world.body["spec"]["topic"], "name": name}, **spec)
    target = f"{world.body['spec']['kafka']['bootstrapServers']}/{name}"
    world.annotate({RESCUE: json.dumps({"topicId": topic_id, "to": target})})


def cancel(world):
    del world.body["metadata"]["annotations"][RESCUE]
    world.kube.change_spec("demo", "store", topic={**world.body["spec"]["topic"], "name": "demo.store"})


def read_variable(world, name):
    return read_template_variables(world.deployment).get(f"SLKV_REPLICA_{name}")


def assert_moved(world):
    assert world.status["rescue"] == {"topicId": "id-1", "state": "Restoring"}
    variables = [read_variable(world, name) for name in ("TOPIC_ID", "AWAIT_RESTORE", "WRITE_MODE")]
    assert variables == ["id-2", "true", "Leader"]
    assert (world.deployment["spec"]["strategy"], world.deployment["spec"].get("paused")) == (
        {"type": "Recreate"},
        None,
    )
    assert find_child(world, "Job", "store-restore") is None


async def replace_pods(world):
    world.kube.pods.clear()
    world.replicas.statuses.clear()
    report_restore(world, "Awaited")
    await world.reconcile()


async def test_a_store_moves_with_its_secrets_and_without_its_bootstrap_and_keeps_the_old_topic():
    world = await held(**BOOTSTRAP, backup=BACKUP, topic={"reclaimPolicy": "Delete", "allowDataLoss": True})
    secret = world.read_secret("store-admin")
    move(world, kafka={"bootstrapServers": "new:9092"})
    await world.reconcile()
    assert_moved(world)
    assert read_variable(world, "LOG") == "kafka://new:9092/demo.store-2"
    template = world.deployment["spec"]["template"]
    await replace_pods(world)
    assert (find_child(world, "Job", "store-restore"), find_child(world, "CronJob")["spec"]["suspend"]) == (None, True)
    assert world.condition("Ready").reason == "Rescuing"
    report_restore(world, "Finished", 9)
    await world.reconcile()
    assert (world.requests, "rescue" in world.status, world.condition("Ready").reason) == ({}, False, "Serving")
    await world.reconcile()
    assert not find_child(world, "CronJob")["spec"]["suspend"]
    assert (world.deployment["spec"]["template"], world.read_secret("store-admin")) == (template, secret)
    assert set(world.kafka.topics) == {"demo.store", "demo.store-2"}


async def test_a_move_to_the_name_of_a_deleted_topic_survives_a_crash_after_each_write():
    for turn in itertools.count():
        world, writes = await held(), itertools.count()

        def crash(moment, turn=turn, writes=writes):
            if moment.removeprefix("after ") in WRITES and next(writes) == turn:
                raise asyncio.CancelledError

        world.kafka.topics.clear()
        move(world, "demo.store")
        set_interference(world, crash)
        with contextlib.suppress(asyncio.CancelledError):
            await world.reconcile()
            break
        world.restart_operator()
        await world.reconcile()
        assert_moved(world)
    assert turn > 4


@pytest.mark.parametrize("passes", [0, 1])
async def test_a_lost_status_does_not_let_the_new_topic_serve_empty(passes):
    world = await held()
    move(world)
    for _ in range(passes):
        await world.reconcile()
    del world.body["status"]
    for _ in range(2 - passes):  # Before the switch, the first pass only finds the held pods again.
        await world.reconcile()
    assert_moved(world)


async def test_the_new_pods_wait_for_the_data_whatever_happens_to_the_write_mode_and_the_request():
    world = await held(writeMode="Leaderless")
    move(world, writeMode="Leader")
    await world.reconcile()
    assert_moved(world)
    world.kube.change_spec("demo", "store", writeMode="Leaderless")
    del world.body["metadata"]["annotations"][RESCUE]
    await world.reconcile()
    assert_moved(world)


async def test_a_store_does_not_move_while_a_replica_accepts_writes():
    world = await held()
    statuses = world.replicas.statuses
    statuses["10.0.2.1"] = structs.replace(statuses["10.0.2.1"], features=("rescue",))
    move(world)
    await world.reconcile()
    assert "accepts writes again" in world.status["rescue"]["problem"]
    statuses["10.0.2.1"] = structs.replace(statuses["10.0.2.1"], writes="Stopped")
    await world.reconcile()
    assert_moved(world)


OBSTACLES = {
    "down": lambda world: set_interference(world, failing("borrow", KafkaUnavailable("down"))),
    "is not new": lambda world: world.kafka.end_offsets.update({world.kafka.add_topic("demo.store-2"): 1}),
    "is empty": lambda world: world.kafka.end_offsets.update({world.kafka.add_topic("demo.store-2"): None}),
    "can't be used": lambda world: world.kafka.add_topic("demo.store-2"),
    "may not use": lambda world: move(world, "other.store"),
    "needs writeMode Leader": lambda world: move(world, writeMode="ReadOnly"),
    "spec.suspend": lambda world: move(world, suspend=True),
    "reverted": lambda world: world.kube.change_spec("demo", "store", kafka={"bootstrapServers": "git:9092"}),
}


@pytest.mark.parametrize("problem", OBSTACLES)
async def test_the_old_pods_stay_while_the_store_cannot_move(problem):
    world = await held()
    world.status["topic"]["exemptFromPrefixes"] = True  # only for the old name
    before = dict(world.deployment["spec"])
    move(world)
    OBSTACLES[problem](world)
    await world.reconcile()
    assert problem in world.status["rescue"]["problem"]
    assert (world.status["topic"]["id"], world.deployment["spec"]) == ("id-1", before)


async def test_a_cancellation_during_the_move_wins():
    world = await held()
    move(world)
    set_interference(world, lambda moment: moment == "after create_topic" and cancel(world))
    with pytest.raises(KubeUnavailable):
        await world.reconcile()
    await world.reconcile()
    assert (read_variable(world, "TOPIC_ID"), world.deployment["spec"].get("paused")) == ("id-1", None)
    assert ("rescue" in world.status, world.condition("Ready").reason) == (False, "Serving")


async def test_another_name_without_a_rescue_reaches_neither_kafka_nor_the_pods():
    world = await held()
    move(world)
    del world.body["metadata"]["annotations"][RESCUE]
    await world.reconcile()
    assert read_variable(world, "LOG").endswith("/demo.store")
    assert (list(world.kafka.topics), world.condition("Stalled").reason) == (["demo.store"], "SpecInvalid")


async def test_the_hold_is_confirmed_only_after_the_deployment_is_paused():
    world = await serving()
    world.annotate({RESCUE: '{"topicId": "id-1"}'})
    set_interference(world, failing("merge_patch", KubeRefused("no")))
    await world.reconcile()
    assert "rescue" not in world.status
    set_interference(world, never)
    await world.reconcile()
    assert world.status["rescue"] == HOLDING


@pytest.mark.parametrize("value", ["", "[]", '{"topicId": 1}', '{"topicId": "id-0", "to": "kafka:9092/demo.store"}'])
async def test_an_invalid_or_outdated_request_accepts_no_loss(value):
    world = await serving()
    world.kafka.topics.clear()
    world.annotate({RESCUE: value})
    await world.confirm_loss()
    assert (world.requests, world.kafka.topics) == ({}, {})


async def test_a_move_to_the_store_s_own_topic_does_not_wait_for_a_later_loss():
    world = await held()
    move(world, "demo.store")
    await world.reconcile()
    assert (world.requests, "RescueFailed" in world.event_reasons) == ({}, True)


async def test_no_loss_is_accepted_while_the_data_is_saved():
    world = await held(topic={"allowDataLoss": True})
    world.kafka.topics.clear()
    world.annotate({"sharedlog.dev/accept-topic-loss": "id-1"})
    await world.confirm_loss()
    assert (world.kafka.topics, world.status["rescue"]) == ({}, HOLDING)


async def test_a_store_moves_again_if_its_new_topic_is_lost_before_the_restore():
    world = await held()
    move(world)
    await world.reconcile()
    await replace_pods(world)
    world.kafka.topics.clear()
    move(world, topic_id="id-2")
    await world.confirm_loss()
    assert (read_variable(world, "TOPIC_ID"), read_variable(world, "AWAIT_RESTORE")) == ("id-3", "true")


async def test_a_store_does_not_move_to_a_plain_topic_if_the_user_has_confirmed_an_encrypted_one():
    world = await held()
    move(world)
    world.annotate({RESCUE: json.dumps(json.loads(world.body["metadata"]["annotations"][RESCUE]) | {"key": "keys/a"})})
    await world.reconcile()
    assert "spec.encryption has changed from keys/a to none" in world.status["rescue"]["problem"]
    assert world.status["topic"]["id"] == "id-1"


@pytest.mark.parametrize(("members", "expected"), [({}, None), ({"fileSecret": "store-rescue-key"}, HOLDING)])
async def test_a_store_with_encryption_is_held_only_for_a_plugin_that_encrypts_its_file(members, expected):
    world = await serving()
    world.kube.change_spec("demo", "store", encryption={"secretName": "keys", "key": "a"})
    world.annotate({RESCUE: json.dumps({"topicId": "id-1", "run": "1", **members})})
    await world.reconcile()
    assert world.status.get("rescue") == expected
    assert (RESCUE in world.body["metadata"].get("annotations", {})) is (expected is not None)
