"""Contract tests that both the real `KafkaAdmin` and its fake must pass."""

from dataclasses import replace

import pytest

from sharedlogkv_operator.clients.kafka import KafkaAdmin, ListedTopic
from sharedlogkv_operator.core.errors import KafkaRefused
from sharedlogkv_operator.core.topic.topic import CreateTopic
from tests.support.cluster.kubernetes import until
from tests.support.cluster.live_store import change_settings, is_absent

SETTINGS = {"cleanup.policy": "compact", "min.insync.replicas": "1", "segment.ms": "60000"}


class KafkaAdminContract:
    """A subclass provides the fixtures `admin` and `topic`, a unique name."""

    @pytest.mark.asyncio
    async def test_a_missing_topic_is_none_and_can_be_deleted(self, admin: KafkaAdmin, topic: str) -> None:
        assert await admin.read_first_offset(topic) is None
        assert await admin.read_end_offset(topic) is None
        assert await admin.describe_topic(topic) is None
        await admin.delete_topic(topic)

    @pytest.mark.asyncio
    async def test_a_created_topic_has_the_requested_settings(self, admin: KafkaAdmin, topic: str) -> None:
        assert await admin.create_topic(CreateTopic(topic, 1, SETTINGS))
        found = await admin.describe_topic(topic)
        assert found is not None
        assert found.id
        assert (found.partitions, found.replication_factor) == (1, 1)
        assert found.config.items() >= SETTINGS.items()
        assert found.config["message.timestamp.type"] == "CreateTime"

        async def begins_at_zero() -> bool:
            return await admin.read_first_offset(topic) == 0

        await until(begins_at_zero, what="the first offset")
        assert await admin.read_end_offset(topic) == 0

    @pytest.mark.asyncio
    async def test_a_list_has_each_topic_as_it_is_described_and_lacks_a_missing_one(
        self, admin: KafkaAdmin, topic: str
    ) -> None:
        other, missing = f"{topic}-other", [f"{topic}-missing-{number}" for number in range(150)]
        await admin.create_topic(CreateTopic(topic, 1, SETTINGS))
        await admin.create_topic(CreateTopic(other, 1, {}))
        expected = {name: ListedTopic(await admin.describe_topic(name), 0, 0) for name in (topic, other)}

        async def is_listed() -> bool:
            return await admin.list_topics([topic, *missing, other]) == expected

        try:
            await until(is_listed, what="both topics with their offsets")
            assert await admin.list_topics(missing[:1]) == {}, "a list creates no topic"
        finally:
            await admin.delete_topic(other)

    @pytest.mark.asyncio
    async def test_creating_an_existing_topic_returns_false_and_changes_nothing(
        self, admin: KafkaAdmin, topic: str
    ) -> None:
        await admin.create_topic(CreateTopic(topic, 1, SETTINGS))
        before = await admin.describe_topic(topic)
        assert not await admin.create_topic(CreateTopic(topic, 1, {}))
        assert await admin.describe_topic(topic) == before

    @pytest.mark.asyncio
    async def test_only_the_given_settings_are_altered(self, admin: KafkaAdmin, topic: str) -> None:
        await admin.create_topic(CreateTopic(topic, 1, SETTINGS))
        before = await admin.describe_topic(topic)
        assert before is not None
        await change_settings(admin, topic, {"segment.ms": "120000"})
        after = await admin.describe_topic(topic)
        assert after == replace(before, config={**before.config, "segment.ms": "120000"})

    @pytest.mark.asyncio
    async def test_a_recreated_topic_has_a_new_id(self, admin: KafkaAdmin, topic: str) -> None:
        ids = set()
        for _ in range(2):
            await admin.create_topic(CreateTopic(topic, 1, SETTINGS))
            found = await admin.describe_topic(topic)
            assert found is not None
            ids.add(found.id)
            await admin.delete_topic(topic)
            await until(lambda: is_absent(admin, topic), what="the end of the topic")
        assert len(ids) == 2

    @pytest.mark.asyncio
    async def test_a_refusal_quotes_kafka(self, admin: KafkaAdmin, topic: str) -> None:
        with pytest.raises(KafkaRefused, match="INVALID_REPLICATION_FACTOR"):
            await admin.create_topic(CreateTopic(topic, 30, SETTINGS))
        with pytest.raises(KafkaRefused, match=r"INVALID_CONFIG.*cleanup\.polcy"):
            await admin.create_topic(CreateTopic(topic, 1, {"cleanup.polcy": "compact"}))
        assert await admin.describe_topic(topic) is None

    @pytest.mark.asyncio
    async def test_the_cluster_has_the_same_id_with_and_without_the_topic(self, admin: KafkaAdmin, topic: str) -> None:
        assert await admin.describe_topic(topic) is None
        cluster_id = await admin.read_cluster_id()
        await admin.create_topic(CreateTopic(topic, 1, {}))
        assert cluster_id
        assert await admin.read_cluster_id() == cluster_id

    @pytest.mark.asyncio
    async def test_there_is_a_broker(self, admin: KafkaAdmin) -> None:
        assert await admin.count_brokers() >= 1

    @pytest.mark.asyncio
    async def test_a_topic_without_settings_gets_the_described_defaults(self, admin: KafkaAdmin, topic: str) -> None:
        defaults = await admin.describe_topic_defaults()
        assert defaults.keys() >= {"unclean.leader.election.enable", "min.insync.replicas", "message.timestamp.type"}
        await admin.create_topic(CreateTopic(topic, 1, {}))
        found = await admin.describe_topic(topic)
        assert found is not None
        assert found.config.items() >= defaults.items()
