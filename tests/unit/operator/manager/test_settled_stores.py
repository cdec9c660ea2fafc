"""Settled stores get checks instead of passes, and still notice each change. All tests run in virtual time."""

import asyncio
import contextlib
import copy
import random
from dataclasses import replace
from datetime import timedelta

import pytest
from msgspec import structs

from sharedlogkv.api.status import MapStatus, ReportedProblem, StoreStatus
from sharedlogkv_operator.core.access.access_file import Issuer
from sharedlogkv_operator.core.errors import KafkaRefused, KafkaTimeout, KubeRefused
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from sharedlogkv_operator.manager import workers
from sharedlogkv_operator.manager.autoscaling import AutoscalingLoop
from sharedlogkv_operator.manager.workers import Controller
from sharedlogkv_operator.metrics import Metrics
from tests.support.operator.fakes import FakeKafka, never
from tests.support.operator.jobs import BACKUP
from tests.support.operator.world import LEADER_IP, START, World, failing, settled
from tests.support.virtual_time import run
from tests.unit.operator.access_file import build_user

KEY, TOPIC, INTERVAL = "demo/store", "demo.store", 15


class TimedWorld(World):
    """A world whose clock is the event loop's, with running workers. No watch reports a change."""

    def __init__(self):
        self.began = asyncio.get_running_loop().time()
        super().__init__()
        self.metrics, self.is_watched = Metrics(), True
        self.controller = Controller(
            self.reconciler,
            metrics=self.metrics,
            workers=8,
            resync_seconds=INTERVAL,
            chance=lambda: 0.5,
            find_cluster=lambda key: self.kube.resources[tuple(key.split("/"))]["spec"]["kafka"]["bootstrapServers"],
            is_watched=lambda namespace: self.is_watched,
        )

    @property
    def now(self):
        return START + timedelta(seconds=asyncio.get_running_loop().time() - self.began)

    @now.setter
    def now(self, value):
        assert value == START

    @property
    def passes(self):
        return self.metrics.registry.get_sample_value("slkv_operator_reconcile_duration_seconds_count")

    def report(self, **fields):
        self.replicas.statuses[LEADER_IP] = structs.replace(self.replicas.statuses[LEADER_IP], **fields)

    def write(self, *, revision, size_bytes=0):
        log = structs.replace(self.replicas.statuses[LEADER_IP].log, id=self.topic_id, position=revision, end=revision)
        self.kafka.end_offsets[self.topic_id] = revision
        self.report(
            log=log, store=StoreStatus(revision=revision, skipped_to=0, size_bytes=size_bytes, max_bytes=1 << 30)
        )

    @property
    def topic_id(self):
        return self.status["topic"]["id"]

    async def add_suspended(self, names, **spec):
        for name in names:
            self.create(metadata={"name": name, "uid": f"uid-{name}"}, spec={"suspend": True, **spec})
            self.controller.queue.add(f"demo/{name}")
        await asyncio.sleep(1)
        for name in names:
            self.kube.children["Deployment", "demo", name]["status"] = {"observedGeneration": 1}
        await asyncio.sleep(4 * INTERVAL)


@contextlib.asynccontextmanager
async def running(**spec):
    """Yield a world with a settled store that serves."""
    world = TimedWorld()
    working = asyncio.create_task(world.controller.run())
    world.create(spec=spec)
    world.controller.queue.add(KEY)
    await asyncio.sleep(1)
    world.serve()
    world.write(revision=10)
    await asyncio.sleep(8 * INTERVAL)
    assert world.condition("Ready").status is ConditionStatus.TRUE
    try:
        yield world
    finally:
        world.controller.stop()
        await working


def test_a_store_at_rest_gets_only_the_safeguard_passes():
    async def scenario():
        async with running() as world:
            before = world.passes
            world.take_writes()
            await asyncio.sleep(3 * (workers.SAFEGUARD_CHECKS + 1) * INTERVAL)
            assert world.passes - before == 3
            assert world.take_writes() == []

    run(scenario())


def test_the_writes_of_clients_reach_the_status_without_a_pass():
    async def scenario():
        async with running() as world:
            before = world.passes
            for revision in range(11, 20):
                world.write(revision=revision, size_bytes=revision)
                await asyncio.sleep(INTERVAL)
                assert world.status["progress"]["revision"] == revision
            assert world.passes == before

    run(scenario())


def test_the_topics_of_all_stores_take_one_question_in_each_interval():
    async def scenario():
        async with running() as world:
            await world.add_suspended([f"s{number}" for number in range(20)])
            world.take_writes()
            await asyncio.sleep(4 * INTERVAL)
            assert [call for call in world.kafka.calls if "topic" in call or "offset" in call] == ["list_topics"] * 4

    run(scenario())


def test_a_lost_topic_is_noticed_within_one_interval_and_wakes_no_other_store():
    async def scenario():
        async with running() as world:
            await world.add_suspended(["other"])
            del world.kafka.topics["demo.other"]
            world.take_writes()
            await asyncio.sleep(INTERVAL + 0.1)
            conditions = world.kube.resources["demo", "other"]["status"]["conditions"]
            assert {each["reason"] for each in conditions if each["type"] == "TopicReady"} <= {
                "TopicAbsent",
                "TopicLost",
            }
            assert "read_first_offset" not in world.kafka.calls, "only the pass of the healthy store would ask for it"

    run(scenario())


def test_a_suspended_store_notices_that_its_log_has_lost_its_end():
    async def scenario():
        async with running() as world:
            world.kube.change_spec("demo", "store", suspend=True)
            world.controller.queue.add(KEY)
            await asyncio.sleep(1)
            world.serve()
            await asyncio.sleep(4 * INTERVAL)
            before = world.passes
            await asyncio.sleep(4 * INTERVAL)
            assert world.passes == before
            world.kafka.end_offsets[world.topic_id] = 3
            await asyncio.sleep(2 * INTERVAL)
            assert world.status["topic"]["pendingSkip"] == 10

    run(scenario())


def test_a_broken_watch_counts_as_a_change():
    async def scenario():
        async with running() as world:
            del world.kube.children["NetworkPolicy", "demo", "store"]
            await asyncio.sleep(2 * INTERVAL)
            assert ("NetworkPolicy", "demo", "store") not in world.kube.children
            world.is_watched = False
            await asyncio.sleep(INTERVAL)
            assert ("NetworkPolicy", "demo", "store") in world.kube.children

    run(scenario())


@pytest.mark.parametrize("name", ["store", "suspended"])
def test_a_status_that_another_program_has_removed_returns_within_one_interval(name):
    async def scenario():
        async with running() as world:
            await world.add_suspended(["suspended"])
            body = world.kube.resources["demo", name]
            topic_id = body.pop("status")["topic"]["id"]
            await asyncio.sleep(INTERVAL + 0.1)
            assert body["status"]["topic"]["id"] == topic_id

    run(scenario())


def test_an_event_starts_a_pass_at_once():
    async def scenario():
        async with running() as world:
            world.kube.change_spec("demo", "store", replicas=5)
            world.controller.queue.add(KEY)
            await asyncio.sleep(0.1)
            assert world.deployment["spec"]["replicas"] == 5

    run(scenario())


def test_new_keys_of_service_accounts_reach_a_settled_store_within_a_minute_and_a_check():
    async def scenario():
        user = build_user("app", serviceAccounts=[{"name": "app"}])
        async with running(access={"users": [user]}) as world:
            world.kube.issuer = Issuer(
                "https://issuer.example", ({"kty": "RSA", "kid": "rotated", "n": "AQ", "e": "AQ"},)
            )
            await asyncio.sleep(60 + INTERVAL)
            assert b"rotated" in world.read_secret("store-replica")["access.json"]

    run(scenario())


def test_stores_rest_while_their_kafka_is_down_and_notice_its_return():
    async def scenario():
        async with running() as world:
            world.kafka.interfere = failing("borrow", KafkaTimeout("no answer"))
            await asyncio.sleep(2 * INTERVAL)
            assert world.condition("TopicReady").reason == "KafkaUnavailable"
            before = world.passes
            await asyncio.sleep(10 * INTERVAL)
            assert world.passes == before
            world.kafka.interfere = never
            await asyncio.sleep(5.1)
            assert world.condition("TopicReady").status is ConditionStatus.TRUE

    run(scenario())


def test_a_silent_kafka_delays_neither_an_edit_nor_a_lost_topic_of_another(monkeypatch):
    borrow = FakeKafka.borrow

    @contextlib.asynccontextmanager
    async def hang(kafka, servers, login):
        if servers == "dead:9092":
            await asyncio.sleep(1000)
        async with borrow(kafka, servers, login) as admin:
            yield admin

    async def scenario():
        async with running() as world:
            await world.add_suspended([f"s{number}" for number in range(20)], kafka={"bootstrapServers": "dead:9092"})
            monkeypatch.setattr(FakeKafka, "borrow", hang)
            await asyncio.sleep(60)
            assert world.controller.queue.depth > 8
            world.kube.change_spec("demo", "store", replicas=5)
            world.controller.queue.add(KEY)
            await asyncio.sleep(0.1)
            assert world.deployment["spec"]["replicas"] == 5
            world.serve()
            await asyncio.sleep(3 * INTERVAL)
            del world.kafka.topics[TOPIC]
            await asyncio.sleep(INTERVAL + 0.1)
            assert world.condition("TopicReady").status is not ConditionStatus.TRUE

    run(scenario())


@pytest.mark.asyncio
async def test_a_store_is_settled_only_by_a_pass_that_leaves_its_status_as_it_is():
    world = await settled()
    world.wait(60)
    await world.reconcile()
    assert (await world.reconcile()).settled is not None
    del world.status["endpoint"]
    assert (await world.reconcile()).settled is None
    assert (await world.reconcile()).settled is not None


@pytest.mark.asyncio
async def test_a_store_with_a_failed_write_is_not_settled_although_its_status_stays():
    world = await settled(spec={"backup": BACKUP})
    del world.kube.children["CronJob", "demo", "store"]
    world.kube.interfere = failing("apply_child", KubeRefused("forbidden"))
    for _ in range(3):
        world.wait(60)
        world.take_writes()
        result = await world.reconcile()
    assert (world.condition("Ready").status, world.take_writes()) == (ConditionStatus.TRUE, ["apply_child"])
    assert result.settled is None


@pytest.mark.asyncio
async def test_a_check_asks_for_a_pass_once_the_report_on_the_certificates_is_outdated():
    world = await settled()
    world.wait(60)
    await world.reconcile()
    last = await world.reconcile()
    world.now = last.settled.access.valid_until - timedelta(seconds=1)
    assert await world.reconciler.check(last) is not None
    world.wait(1)
    assert await world.reconciler.check(last) is None


def test_the_load_of_a_quiet_store_is_read_from_its_checks(monkeypatch):
    async def scenario():
        async with running() as world:
            read_status, asked = world.replicas.read_status, []
            monkeypatch.setattr(world.replicas, "read_status", lambda *where: asked.append(1) or read_status(*where))
            loop = AutoscalingLoop(
                world.kube,
                world.replicas,
                registry=world.scaling_registry,
                reporter=None,
                metrics=world.metrics,
                enqueue=world.controller.queue.add,
                now=lambda: world.now,
                find_recent_statuses=world.controller.find_recent_statuses,
            )
            for _ in range(8):
                await asyncio.sleep(INTERVAL)
                await loop.sync_all()
            assert world.metrics.registry.get_sample_value("slkv_operator_scaling_syncs_total") == 8
            assert len(asked) == 8

    run(scenario())


def change_topic(world, **fields):
    if TOPIC in world.kafka.topics:
        world.kafka.topics[TOPIC] = replace(world.kafka.topics[TOPIC], **fields)


def change_setting(world):
    if TOPIC in world.kafka.topics:
        change_topic(world, config={**world.kafka.topics[TOPIC].config, "cleanup.policy": "delete"})


CHANGES = {
    "a write": lambda world: world.write(revision=world.replicas.statuses[LEADER_IP].store.revision + 5),
    "a lost end": lambda world: world.write(revision=2),
    "a nearly full store": lambda world: world.write(revision=50, size_bytes=900 << 20),
    "a half full store": lambda world: world.write(revision=50, size_bytes=500 << 20),
    "a lost topic": lambda world: world.kafka.topics.pop(TOPIC, None),
    "a replaced topic": lambda world: change_topic(world, id="another"),
    "a changed setting": change_setting,
    "more partitions": lambda world: change_topic(world, partitions=2),
    "a lost right": lambda world: change_topic(world, acls=frozenset({"Describe"})),
    "a lost beginning": lambda world: world.kafka.first_offsets.update({world.topic_id: 5}),
    "a silent Kafka": lambda world: setattr(world.kafka, "interfere", failing("borrow", KafkaTimeout("no answer"))),
    "a refusing Kafka": lambda world: setattr(world.kafka, "interfere", failing("borrow", KafkaRefused("no"))),
    "an answering Kafka": lambda world: setattr(world.kafka, "interfere", never),
    "a last copy": lambda world: world.report(map=MapStatus(last_copy=True)),
    "a warning": lambda world: world.report(warnings=(ReportedProblem("IdempotencyWindowFull", "full"),)),
    "no warning": lambda world: world.report(warnings=()),
    "short memory": lambda world: world.report(memory_short=True),
    "a lapsed lease": lambda world: world.report(
        leader=structs.replace(world.replicas.statuses[LEADER_IP].leader, lease_holds=False)
    ),
    "a lag": lambda world: world.report(log=structs.replace(world.replicas.statuses[LEADER_IP].log, lag_seconds=30)),
}
SEQUENCES = [[name] for name in CHANGES] + [random.Random(seed).sample(sorted(CHANGES), 3) for seed in range(15)]


@pytest.mark.parametrize("names", SEQUENCES, ids=", ".join)
def test_checks_lead_to_the_same_store_as_regular_passes(names):
    async def scenario(is_watched):
        seen = []
        async with running(autoscaling={"maxMemory": "4Gi"}, resources={"limits": {"memory": "1Gi"}}) as world:
            world.is_watched = is_watched
            for name in names:
                CHANGES[name](world)
                await asyncio.sleep(5 * INTERVAL)
                status = copy.deepcopy(world.status)
                status["conditions"] = {each["type"]: (each["status"], each["reason"]) for each in status["conditions"]}
                status["topic"].get("lastCopy", {}).pop("since", None)
                status.pop("tls")  # Each world has its own CA.
                spec = world.deployment["spec"]
                resources = spec["template"]["spec"]["containers"][0]["resources"]
                seen.append((status, spec.get("paused"), resources, dict(world.kafka.topics)))
        return seen

    assert run(scenario(is_watched=True)) == run(scenario(is_watched=False))
