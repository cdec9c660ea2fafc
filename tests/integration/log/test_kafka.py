"""The log in a topic of a real Kafka: the contract of every log, and rules that only Kafka has."""

import asyncio
from contextlib import aclosing

import pytest

from sharedlogkv_replica.core.records import START, Position
from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from sharedlogkv_replica.log.kafka.security import PLAINTEXT
from sharedlogkv_replica.log.kafka.topic_queries import TopicQueries
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from tests.support.background import in_background
from tests.support.eventually import eventually
from tests.support.log.contract import LogContract, TransactionContract
from tests.support.log.fenced_contract import FencedContract
from tests.support.log.kafka import COMPACTED, KafkaCluster, KafkaSite
from tests.support.log.site import DEADLINE_SECONDS, append, numbered, opened, read_to


class TestKafkaLog(LogContract):
    """The contract, on Kafka."""


class TestKafkaTransactions(TransactionContract):
    """The contract of open transactions, on Kafka."""


class TestKafkaFencedWriter(FencedContract):
    """The contract of fenced writers, on Kafka."""


@pytest.mark.asyncio
async def test_open_returns_the_limits_of_the_topic(site: KafkaSite) -> None:
    await site.delete()
    topic_id = await site.create({**COMPACTED, "max.message.bytes": "54321", "delete.retention.ms": "90000"})
    description = await site.handle().open()
    assert (description.batch_limit_bytes, description.tombstone_seconds) == (54_321, 90.0)
    assert description.log_id == topic_id


@pytest.mark.parametrize("policy", ["delete", "compact,delete"])
@pytest.mark.asyncio
async def test_a_topic_that_drops_records_by_age_is_refused(site: KafkaSite, policy: str) -> None:
    await site.delete()
    await site.create({"cleanup.policy": policy})
    with pytest.raises(LogRefused, match=f"cleanup.policy={policy}"):
        await site.handle().open()


@pytest.mark.asyncio
async def test_a_topic_with_more_than_one_partition_is_refused(site: KafkaSite) -> None:
    await site.delete()
    await site.create(partitions=2)
    with pytest.raises(LogRefused, match=r"2 partitions.*--topic-id="):
        await site.handle().open()


@pytest.mark.asyncio
async def test_a_known_topic_that_gains_a_partition_stays_usable_and_its_records_are_reported(site: KafkaSite) -> None:
    running = site.handle()
    topic_id = (await running.open()).log_id
    await append(running, *numbered(1))
    await running.end()  # now its client remembers a topic with one partition
    await asyncio.to_thread(site.cluster.add_partition, site.topic)
    await running.open()
    log = site.handle(expected_id=topic_id)
    monitor = LogMonitor(running, first_offset=START, on_settings=lambda _: None)
    await log.open()
    assert await append(log, *numbered(1)) == 1
    await asyncio.to_thread(site.cluster.produce, site.topic, numbered(5), partition=1)
    monitor.log_opened()
    async with in_background(monitor.run):
        await eventually(monitor.warnings, timeout_seconds=DEADLINE_SECONDS)
    assert list(monitor.warnings()) == ["RecordsLeftOut"]
    assert len(await read_to(log, await log.end())) == 2


@pytest.mark.asyncio
async def test_an_unreachable_address_is_reported_with_the_error() -> None:
    log = KafkaLog(parse_location("kafka://127.0.0.1:1/topic"), query_timeout_seconds=0.3)
    with pytest.raises(LogUnavailable, match=r"127\.0\.0\.1:1"):
        await log.open()
    with pytest.raises(LogUnavailable):
        await log.end()
    with pytest.raises(LogUnavailable):
        await log.identify()
    await log.close()


@pytest.mark.asyncio
async def test_reading_from_an_unreachable_address_waits_and_can_be_closed() -> None:
    log = KafkaLog(parse_location("kafka://127.0.0.1:1/topic"))

    async def follow() -> None:
        async with aclosing(log.read(START)) as reading:
            async for _ in reading:
                pass

    async with asyncio.timeout(DEADLINE_SECONDS):
        follower = asyncio.create_task(follow())
        await eventually(lambda: log.counters.read_outages > 0, what="the client to find nobody")
        await log.close()
        await follower
    assert log.counters.read_outages == 1


@pytest.mark.asyncio
async def test_a_deleted_topic_is_refused_by_every_call_and_stays_deleted(
    site: KafkaSite, kafka_cluster: KafkaCluster
) -> None:
    """Also if the brokers create missing topics: a lost log must never come back as an empty one."""
    log = await opened(site)
    await append(log, *numbered(1))
    reading = asyncio.create_task(read_to(log, Position(100)))
    await site.delete()
    with pytest.raises(LogRefused):
        await log.append(numbered(1), timeout_seconds=1.0)
    with pytest.raises(LogRefused):
        await log.end()
    with pytest.raises(LogRefused):
        await log.open()
    assert await log.identify() is None
    assert await asyncio.to_thread(kafka_cluster.topic_id, site.topic) is None
    reading.cancel()
    await asyncio.gather(reading, return_exceptions=True)


@pytest.mark.asyncio
async def test_a_refresh_of_the_metadata_does_not_create_a_missing_topic(
    site: KafkaSite, kafka_cluster: KafkaCluster
) -> None:
    await site.delete()
    queries = TopicQueries(kafka_cluster.bootstrap_servers, site.topic, security=PLAINTEXT, timeout_seconds=30)
    for _ in range(2):
        with pytest.raises(LogRefused, match="there is no topic"):
            await queries.find_beginning()  # begins with a refresh
    await queries.close()
    await site.create()  # fails if the topic exists
