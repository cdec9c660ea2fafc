"""The topics that a namespace may use."""

import re

import pytest

from sharedlogkv_operator.config import parse_config
from sharedlogkv_operator.core.errors import ConfigError
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from sharedlogkv_operator.core.topic.topic_prefixes import TopicPrefixes
from tests.support.operator.world import World, settled

DELETE = {"reclaimPolicy": "Delete", "allowDataLoss": True}
ONLY_OTHER = {"topic_prefixes": (), "extra_topic_prefixes": {"other": ["demo."]}}


def parse(common: str = "", extra: str = "") -> TopicPrefixes:
    flags = ["--replica-image", "i", "--topic-prefixes", common, "--extra-topic-prefixes", extra]
    return parse_config(flags, {}).allowed_topics


@pytest.mark.parametrize(
    ("common", "extra", "allowed"),
    [
        ("", "", ["shop.a"]),
        ("[]", "", []),
        ('[""]', "", ["shop.a", "shop-eu.a", "kv.shop.a"]),
        ('["kv.{namespace}."]', "", ["kv.shop.a"]),
        ("", '{"shop": ["kv."], "other": [""]}', ["shop.a", "kv.shop.a"]),
    ],
)
def test_a_namespace_has_the_common_prefixes_and_its_own(common: str, extra: str, allowed: list[str]) -> None:
    prefixes = parse(common, extra)
    assert [topic for topic in ("shop.a", "shop-eu.a", "kv.shop.a") if prefixes.allows("shop", topic)] == allowed


@pytest.mark.parametrize(
    ("common", "extra"),
    [("shop.", ""), ('["{namespace}-"]', ""), ('["{namespace}"]', ""), ("", '{"a": ["*"]}'), ("", '{"*": ["a"]}')],
)
def test_invalid_or_ambiguous_prefixes_are_refused(common: str, extra: str) -> None:
    with pytest.raises(ConfigError, match="TOPIC_PREFIXES"):
        parse(common, extra)


@pytest.mark.asyncio
@pytest.mark.parametrize("write_mode", ["Leader", "ReadOnly"])
@pytest.mark.parametrize("status", [{}, {"topic": {"name": "shop.a", "id": "forged"}}])
@pytest.mark.parametrize("annotations", [{}, {"sharedlog.dev/plan": "true"}])
async def test_a_refused_store_gets_only_a_status(
    write_mode: str, status: dict[str, object], annotations: dict[str, str]
) -> None:
    world = World()
    world.create(spec={"topic": {"name": "shop.a", **DELETE}, "writeMode": write_mode}, status=status)
    world.annotate(annotations)
    await world.reconcile()
    assert world.condition("Stalled").reason == "TopicNotAllowed"
    assert "describe_topic" not in world.kafka.calls
    assert set(world.take_writes()) == {"write_status", "post_event"}


@pytest.mark.asyncio
async def test_the_setting_in_the_message_allows_the_topic() -> None:
    world = World()
    world.create(spec={"topic": {"name": "shop.a"}})
    await world.reconcile()
    (setting,) = re.findall(r"\{.*\}", world.condition("Ready").message)
    world.restart_operator(extra_topic_prefixes=parse(extra=setting).extra)
    await world.reconcile()
    assert world.condition("TopicReady").reason == "TopicBound"


@pytest.mark.asyncio
async def test_an_older_refused_store_does_not_block_the_topic() -> None:
    world = World()
    world.create(metadata={"namespace": "other", "uid": "0"}, spec={"topic": {"name": "demo.store"}})
    world.create()
    await world.reconcile()
    assert world.condition("TopicReady").reason == "TopicBound"


@pytest.mark.asyncio
async def test_the_binding_and_the_pods_of_a_refused_store_do_not_block_the_topic() -> None:
    world = await settled()
    world.report_owner()
    world.restart_operator(**ONLY_OTHER)
    world.create(metadata={"namespace": "other", "uid": "z"}, spec={"topic": {"name": "demo.store"}})
    await world.reconciler.reconcile("other", "store")
    assert ("Deployment", "other", "store") in world.kube.children


@pytest.mark.asyncio
async def test_a_store_whose_prefix_is_withdrawn_serves_and_leaves_its_topic_alone() -> None:
    world = await settled(spec={"topic": DELETE})
    world.report_owner()
    topics = dict(world.kafka.topics)
    world.restart_operator(**ONLY_OTHER)
    topic = {**world.body["spec"]["topic"], "config": {"segment.ms": "1"}}
    world.kube.change_spec("demo", "store", topic=topic, replicas=2)
    await world.reconcile()
    assert world.condition("Stalled").reason == "TopicNotAllowed"
    assert world.condition("Available").status is ConditionStatus.TRUE
    assert world.deployment is not None
    assert world.deployment["spec"]["replicas"] == 2
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.is_gone()
    assert world.kafka.topics == topics


@pytest.mark.asyncio
async def test_a_token_can_be_revoked_after_the_prefix_is_withdrawn() -> None:
    world = await settled()
    world.restart_operator(**ONLY_OTHER)
    revoked = world.kube.secrets.pop(("demo", "store-admin"))
    await world.reconcile()
    assert world.kube.secrets["demo", "store-admin"]["data"] != revoked["data"]
