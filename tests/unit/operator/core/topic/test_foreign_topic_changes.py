"""Other programs change a bound topic, and other brokers than Apache Kafka describe it differently."""

from dataclasses import replace

import pytest

from sharedlogkv_operator.core.model.conditions import ConditionStatus
from sharedlogkv_operator.core.topic.topic import NO_TOPIC_ID, decide_topic
from tests.support.operator.objects import build_resource, build_topic
from tests.support.operator.world import settled

LAG = "min.compaction.lag.ms"


def change_topic(world, **changes):
    world.kafka.topics["demo.store"] = replace(world.kafka.topics["demo.store"], **changes)


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("spec", "words"),
    [({}, "only partition 0"), ({"writeMode": "ReadOnly"}, "misses all records"), ({"image": "old"}, "spec.image")],
)
async def test_a_store_goes_on_after_its_topic_got_more_partitions(spec, words):
    world = await settled()
    change_topic(world, partitions=3)
    world.kube.change_spec("demo", "store", **spec)
    await world.reconcile()
    topic = world.condition("TopicReady")
    assert (topic.status, topic.reason) == (ConditionStatus.TRUE, "PartitionsAdded")
    assert words in topic.message


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        *((name, "KafkaUnsupported") for name in (LAG, "min.insync.replicas", "unclean.leader.election.enable")),
        ("segment.ms", "KafkaRefused"),
    ],
)
async def test_a_setting_that_kafka_does_not_report_is_named_and_not_set(setting, reason):
    world = await settled(spec={"topic": {"config": {"segment.ms": "60000"}}})
    world.report_owner()
    config = world.kafka.topics["demo.store"].config
    change_topic(world, config={name: value for name, value in config.items() if name != setting})
    await world.reconcile()
    assert world.condition("Stalled").reason == reason
    assert f"does not report {setting} of topic" in world.condition("Stalled").message
    assert "alter_topic" not in world.take_writes()


@pytest.mark.asyncio
async def test_a_setting_that_is_reverted_again_and_again_is_reported_without_further_events():
    world = await settled()
    world.report_owner()
    for _ in range(10):
        await world.kafka.alter_topic("demo.store", {LAG: "0"})
        await world.reconcile()
        assert world.kafka.topics["demo.store"].config[LAG] == "600000"
        world.wait(120)
        await world.reconcile()
    topic = world.condition("TopicReady")
    assert (topic.status, topic.reason) == (ConditionStatus.TRUE, "SettingsReverted")
    assert LAG in topic.message
    assert "KafkaTopic" in topic.message
    counts = {event["reason"]: event["count"] for event in world.kube.events.values()}
    assert (counts["TopicReconfigured"], counts["SettingsReverted"]) == (2, 1)
    world.wait(900)
    await world.reconcile()
    assert world.condition("TopicReady").reason == "TopicBound"


@pytest.mark.asyncio
async def test_changes_of_the_spec_do_not_count_as_reverted_settings():
    world = await settled()
    world.report_owner()
    for minutes in range(1, 5):
        world.kube.change_spec(
            "demo", "store", topic=world.body["spec"]["topic"] | {"config": {"segment.ms": f"{minutes}0000"}}
        )
        world.wait(60)
        await world.reconcile()
    assert world.kafka.topics["demo.store"].config["segment.ms"] == "40000"
    assert world.condition("TopicReady").reason == "TopicBound"


def test_a_store_that_was_bound_without_topic_ids_is_told_to_take_its_topic_over():
    store = build_resource()
    decision = decide_topic(store.spec, build_topic(store), bound_id=NO_TOPIC_ID, broker_count=3, store_id="s1")
    assert "may be the same topic" in decision.message
    assert "take-over=s1" in decision.message


def test_a_kafka_that_keeps_one_copy_gets_advice_without_a_reassignment():
    store = build_resource()
    decision = decide_topic(store.spec, build_topic(store, replication_factor=1), bound_id="topic-1", broker_count=3)
    assert "lower topic.replicationFactor and topic.minInSyncReplicas to 1" in decision.message
