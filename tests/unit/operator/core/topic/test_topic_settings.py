"""Whole passes on a Kafka that refuses, ignores or hides settings of the topic."""

import re
from collections.abc import Mapping
from dataclasses import replace

import pytest

from sharedlogkv.kafka import topic_creation
from sharedlogkv.kafka.topic_settings import (
    DELETE_RETENTION,
    MAX_MESSAGE_BYTES,
    MIN_COMPACTION_LAG,
    MIN_ISR,
    SEGMENT_TIME,
    SETTINGS,
    UNCLEAN_ELECTION,
    build_config,
)
from sharedlogkv_operator.core.errors import KafkaUnavailable
from sharedlogkv_operator.core.model.conditions import parse_conditions
from sharedlogkv_operator.core.model.pods import read_template_variables
from tests.support.operator.fakes import BROKER_DEFAULTS
from tests.support.operator.world import World, set_interference, settled

pytestmark = pytest.mark.asyncio

DECLARED_VARIABLE = "SLKV_REPLICA_KAFKA_DECLARED_CONFIG"


@pytest.fixture(autouse=True)
def _changes_show_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(topic_creation, "SPREAD_SECONDS", 0)


def build_world(*, fixed=(), message="{}", ignored=(), hidden=(), defaults=None, **spec) -> World:
    """Return a world with a new resource. Kafka refuses the `fixed` settings with `message`, in which {} names one."""
    world = World()
    world.kafka.refuses = lambda sent: next((message.format(name) for name in sent if name in fixed), None)
    world.kafka.ignored, world.kafka.hidden = set(ignored), set(hidden)
    world.kafka.defaults = {**BROKER_DEFAULTS, **(defaults or {})}
    world.kafka.may_describe_brokers = False
    world.create(spec=spec)
    return world


def change_topic_spec(world: World, **fields: object) -> None:
    world.kube.change_spec("demo", "store", topic={**world.body["spec"]["topic"], **fields})


def read_config(world: World) -> Mapping[str, str]:
    return world.kafka.topics["demo.store"].config


async def assert_stays_quiet(world: World) -> None:
    """Check that later passes, also of a new operator, change nothing."""
    world.serve()
    world.report_owner()
    for _ in range(2):
        await world.reconcile()
    world.take_writes()
    for _ in range(4):
        world.wait(60)
        await world.reconcile()
        world.restart_operator()
    assert not {"create_topic", "alter_topic", "post_event"}.intersection(world.take_writes())
    assert world.condition("TopicReady").reason == "TopicBound"


@pytest.mark.parametrize("message", ["{} is protected", "no", f"allowed: {', '.join(SETTINGS)}"])
async def test_only_the_refused_settings_are_left_out_and_their_cost_is_stated_once(message: str) -> None:
    world = build_world(fixed={SEGMENT_TIME, MIN_ISR, DELETE_RETENTION}, message=message, defaults={MIN_ISR: "2"})
    await world.reconcile()
    assert read_config(world) == {**build_config(2), SEGMENT_TIME: "604800000", DELETE_RETENTION: "86400000"}
    costs = world.condition("TopicLimited").message
    assert "segment.ms is 604800000 instead of 3600000: Kafka compacts later" in costs
    assert "delete.retention.ms is 86400000" in costs
    await assert_stays_quiet(world)
    assert world.event_reasons.count("SettingsMissing") == 1


async def test_a_lower_limit_leads_to_the_next_choice() -> None:
    world = build_world()
    world.kafka.refuses = lambda sent: "too low" if int(sent.get(SEGMENT_TIME, 1 << 40)) < 14_400_000 else None
    await world.reconcile()
    assert read_config(world) == {**build_config(2), SEGMENT_TIME: "14400000"}


@pytest.mark.parametrize("how", ["ignored", "hidden"])
async def test_an_ignored_or_hidden_helpful_setting_is_no_drift(how: str) -> None:
    world = build_world(**{how: {SEGMENT_TIME, MAX_MESSAGE_BYTES}})
    await world.reconcile()
    assert re.search(r"max\.message\.bytes .*1048588.*413; segment\.ms", world.condition("TopicLimited").message)
    await assert_stays_quiet(world)


async def test_the_cost_stays_while_kafka_is_away_and_goes_when_the_user_accepts_the_value() -> None:
    world = build_world(fixed={SEGMENT_TIME})
    await world.reconcile()

    def cut_off(moment: str) -> None:
        if moment == "before describe_topic":
            raise KafkaUnavailable("away")

    set_interference(world, cut_off)
    await world.reconcile()
    assert world.condition("TopicLimited").reason == "SettingsMissing"
    set_interference(world, lambda _: None)
    change_topic_spec(world, config={SEGMENT_TIME: "604800000"})
    await world.reconcile()
    assert "TopicLimited" not in parse_conditions(world.body)


async def test_a_store_on_apache_kafka_has_neither_a_notice_nor_a_new_variable() -> None:
    world = await settled()
    assert not {"TopicLimited", "TopicUnverified"}.intersection(parse_conditions(world.body))
    assert DECLARED_VARIABLE not in read_template_variables(world.deployment)


@pytest.mark.parametrize("how", ["fixed", "ignored"])
@pytest.mark.parametrize(
    ("setting", "spec", "words"),
    [
        (MIN_COMPACTION_LAG, {}, "the store needs min.compaction.lag.ms=600000, or replicas could miss"),
        (MIN_ISR, {}, "topic.minInSyncReplicas asks for min.insync.replicas=2"),
        (SEGMENT_TIME, {"topic": {"config": {SEGMENT_TIME: "60000"}}}, "topic.config asks for segment.ms=60000"),
        (MIN_COMPACTION_LAG, {"history": {"retentionSeconds": 3600}}, "history.retentionSeconds asks for"),
    ],
)
async def test_no_store_starts_without_a_setting_that_it_needs_or_asks_for(how, setting, spec, words) -> None:
    world = build_world(**{how: {setting}}, **spec)
    for _ in range(2):
        await world.reconcile()
        assert world.condition("Stalled").reason == {"fixed": "KafkaRefused", "ignored": "KafkaUnsupported"}[how]
        assert words in world.condition("Stalled").message
    assert world.deployment is None


async def test_the_refusal_shows_the_declaration_that_starts_the_store() -> None:
    world = build_world(hidden={MIN_ISR, UNCLEAN_ELECTION}, topic={"adoptionPolicy": "Never"})
    await world.reconcile()
    assert world.deployment is None
    fields = world.condition("Stalled").message.partition("topic.declaredConfig: ")[2]
    assert fields == '{min.insync.replicas: "2", unclean.leader.election.enable: "false"}'
    world.wait(3600)
    world.take_writes()
    change_topic_spec(world, declaredConfig=dict(re.findall(r'([\w.]+): "(\w+)"', fields)))
    await world.reconcile()
    assert "alter_topic" not in world.take_writes()
    assert world.status["topic"]["origin"] == "Created"
    assert "min.insync.replicas=2, unclean" in world.condition("TopicUnverified").message
    variable = read_template_variables(world.deployment)[DECLARED_VARIABLE]
    assert variable == "min.insync.replicas=2,unclean.leader.election.enable=false"
    await assert_stays_quiet(world)
    assert world.event_reasons.count("SettingsDeclared") == 1


@pytest.mark.parametrize("drift_policy", ["Enforce", "Warn"])
@pytest.mark.parametrize(
    ("setting", "value", "spec", "words"),
    [
        (UNCLEAN_ELECTION, "true", {}, "is declared as true, but must be false"),
        (MIN_COMPACTION_LAG, "1000", {}, "is declared as 1000, but must be 600000 or more"),
        (MIN_ISR, "1", {}, "but topic.minInSyncReplicas is 2"),
        (MIN_COMPACTION_LAG, "600000", {"history": {"retentionSeconds": 3600}}, "history.retentionSeconds asks for"),
    ],
)
async def test_a_declaration_that_does_not_suffice_is_refused(setting, value, spec, words, drift_policy) -> None:
    world = build_world(
        hidden={setting}, topic={"declaredConfig": {setting: value}, "driftPolicy": drift_policy}, **spec
    )
    await world.reconcile()
    assert words in world.condition("Stalled").message
    assert world.deployment is None


async def test_a_reported_value_beats_a_declared_one() -> None:
    world = build_world(topic={"declaredConfig": {UNCLEAN_ELECTION: "false"}})
    world.kafka.add_topic("demo.store", replication_factor=3, config={**build_config(2), UNCLEAN_ELECTION: "true"})
    await world.reconcile()
    assert "unclean.leader.election.enable: is true" in world.condition("Stalled").message


@pytest.mark.parametrize(
    ("mode", "hidden"), [("Leader", MIN_ISR), ("ReadOnly", "cleanup.policy"), ("ReadOnly", DELETE_RETENTION)]
)
async def test_a_topic_is_adopted_by_a_declaration_and_keeps_its_helpful_settings(mode: str, hidden: str) -> None:
    config = {**build_config(2), SEGMENT_TIME: "604800000"}
    world = build_world(hidden={hidden}, writeMode=mode, topic={"declaredConfig": {hidden: config[hidden]}})
    world.kafka.add_topic("demo.store", replication_factor=3, config=config)
    world.annotate({"sharedlog.dev/plan": "true"})
    await world.reconcile()
    assert "adopt topic demo.store, id id-1" in world.status["plan"]
    del world.body["metadata"]["annotations"]["sharedlog.dev/plan"]
    await world.reconcile()
    assert world.status["topic"]["origin"] == "Adopted"
    assert hidden in world.condition("TopicUnverified").message
    assert "TopicLimited" not in parse_conditions(world.body)


async def test_a_default_that_shows_only_once_it_is_set_needs_no_declaration() -> None:
    world = build_world()
    del world.kafka.defaults[UNCLEAN_ELECTION]
    await world.reconcile()
    assert world.condition("TopicReady").reason == "TopicBound"


async def test_an_interrupted_creation_is_completed_by_the_next_pass() -> None:
    world = build_world(fixed={MIN_ISR}, message="no", defaults={MIN_ISR: "2"})

    def cut_off(moment: str) -> None:
        if moment == "before alter_topic":
            raise KafkaUnavailable("away")

    set_interference(world, cut_off)
    await world.reconcile()
    assert read_config(world)[MAX_MESSAGE_BYTES] == BROKER_DEFAULTS[MAX_MESSAGE_BYTES]
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert read_config(world) == build_config(2)


async def test_no_store_starts_on_a_topic_that_a_crash_has_left_without_a_needed_setting() -> None:
    defaults = {MIN_COMPACTION_LAG: "600000", MIN_ISR: "1"}
    world = build_world(fixed={MIN_COMPACTION_LAG}, message="no", defaults=defaults)

    def cut_off(moment: str) -> None:
        if moment == "before alter_topic":
            raise KafkaUnavailable("away")

    set_interference(world, cut_off)
    await world.reconcile()
    set_interference(world, lambda _: None)
    world.restart_operator()
    await world.reconcile()
    assert world.deployment is None
    assert "--add-config 'min.insync.replicas=2'" in world.condition("Stalled").message


async def test_a_topic_that_replaces_a_refused_new_topic_does_not_count_as_created() -> None:
    world = build_world(hidden={MIN_ISR})
    await world.reconcile()
    world.kafka.topics["demo.store"] = replace(world.kafka.topics["demo.store"], id="other")
    world.kafka.hidden = set()
    await world.reconcile()
    assert world.status["topic"]["origin"] == "Adopted"
