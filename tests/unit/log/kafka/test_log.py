"""A Kafka topic's id and settings become the description of the log."""

import itertools
from collections.abc import AsyncIterator, Mapping
from types import SimpleNamespace

import pytest
import pytest_asyncio

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.metadata import NO_TOPIC_ID, PartitionMetadata
from sharedlogkv.kafka.topic_settings import parse_declared
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.base import LogDescription
from sharedlogkv_replica.log.kafka.log import KafkaLocation, KafkaLog
from sharedlogkv_replica.log.kafka.topic_queries import TopicQueries

pytestmark = pytest.mark.asyncio

LOCATION = KafkaLocation([Address("127.0.0.1", 1)], "t")
CONFIG = {
    "cleanup.policy": "compact",
    "delete.retention.ms": "86400000",
    "max.message.bytes": "1048588",
    "message.timestamp.type": "LogAppendTime",
    "min.compaction.lag.ms": "600000",
}
COPIES = {"min.insync.replicas": "2", "unclean.leader.election.enable": "false"}


@pytest.fixture
def topic(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Return the topic as the broker reports it."""
    topic = SimpleNamespace(topic_id="id", partitions={0: PartitionMetadata(1)}, config=CONFIG | COPIES)

    async def describe(_: TopicQueries) -> SimpleNamespace:
        return topic

    async def describe_config(_: TopicQueries) -> Mapping[str, str]:
        return topic.config

    monkeypatch.setattr(TopicQueries, "describe", describe)
    monkeypatch.setattr(TopicQueries, "describe_config", describe_config)
    return topic


@pytest_asyncio.fixture
async def log() -> AsyncIterator[KafkaLog]:
    log = KafkaLog(LOCATION)
    yield log
    await log.close()


async def claim(log: KafkaLog) -> None:
    await log.fenced_writer().claim(lambda _: [], open_producer_ids=(), timeout_seconds=5)


@pytest.mark.parametrize(("timestamp_type", "has_clock"), [("LogAppendTime", True), ("CreateTime", False)])
async def test_the_timestamps_of_the_log_are_a_clock_only_if_the_brokers_set_them(
    topic: SimpleNamespace, log: KafkaLog, timestamp_type: str, has_clock: bool
) -> None:
    topic.config["message.timestamp.type"] = timestamp_type
    assert (await log.open()).has_clock == has_clock


async def test_a_broker_without_topic_ids_is_refused(topic: SimpleNamespace, log: KafkaLog) -> None:
    topic.topic_id = NO_TOPIC_ID
    for call in (log.open, log.identify, lambda: claim(log)):
        with pytest.raises(LogRefused, match="reports no topic id for t"):
            await call()


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *itertools.product(CONFIG, ["-1", "1.5", "ten", "\u00b2"]),
        *itertools.product(sorted({*CONFIG} - {"max.message.bytes"}), ["missing", None, ""]),
    ],
)
async def test_a_setting_that_is_missing_or_unreadable_is_refused_by_name(
    topic: SimpleNamespace, log: KafkaLog, name: str, value: str | None
) -> None:
    await log.open()
    topic.config[name] = value
    if value == "missing":
        del topic.config[name]
    with pytest.raises(LogRefused, match=name):
        await log.open()
    if name != "cleanup.policy":  # a running store keeps its leader
        with pytest.raises(LogRefused, match=name):
            await claim(log)


async def open_topic(**options: object) -> LogDescription:
    log = KafkaLog(LOCATION, **options)
    try:
        return await log.open()
    finally:
        await log.close()


async def test_a_reader_assumes_the_worst_of_hidden_settings(topic: SimpleNamespace, caplog) -> None:
    topic.config = {"cleanup.policy": "compact"}
    found = await open_topic(writes=False)
    assert (found.compaction_lag_seconds, found.tombstone_seconds, found.has_clock) == (0, 0, False)
    assert "delete.retention.ms is not reported, so replicas work with 0" in caplog.records[0].detail


@pytest.mark.parametrize("name", COPIES)
async def test_a_writer_warns_of_a_hidden_setting_that_only_brokers_use(topic: SimpleNamespace, name, caplog) -> None:
    del topic.config[name]
    await open_topic()
    assert f"{name} is neither reported nor declared" in caplog.records[0].detail


async def test_a_hidden_size_limit_is_the_declared_one_or_else_the_default(topic: SimpleNamespace) -> None:
    del topic.config["max.message.bytes"]
    assert (await open_topic()).batch_limit_bytes == 1_048_588
    assert (await open_topic(declared_config={"max.message.bytes": "500000"})).batch_limit_bytes == 500_000


async def test_the_option_in_the_refusal_opens_the_log_and_loses_against_a_reported_value(
    topic: SimpleNamespace,
) -> None:
    topic.config = {}
    with pytest.raises(LogRefused) as refusal:
        await open_topic()
    declared = parse_declared(str(refusal.value).rpartition("--kafka-declared-config ")[2])
    assert (await open_topic(declared_config=declared)).tombstone_seconds == 3600
    topic.config = {"cleanup.policy": "delete"}
    with pytest.raises(LogRefused, match="policy=delete"):
        await open_topic(declared_config=declared)


async def test_a_writer_refuses_an_unsafe_declaration(topic: SimpleNamespace) -> None:
    del topic.config["unclean.leader.election.enable"]
    with pytest.raises(LogRefused, match="enable is declared as true, but must be false"):
        await open_topic(declared_config={"unclean.leader.election.enable": "true"})


async def test_an_empty_partition_beside_the_log_is_not_in_use(
    monkeypatch: pytest.MonkeyPatch, topic: SimpleNamespace, log: KafkaLog
) -> None:
    async def find_offset(*_: object) -> int:
        return 7  # both the beginning and the end

    monkeypatch.setattr(TopicQueries, "_find_offset", find_offset)
    await log.open()
    topic.partitions[1] = PartitionMetadata(1)
    await log.describe()
    assert await log.count_other_partitions_in_use() == 0
