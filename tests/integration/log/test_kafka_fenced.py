"""The fenced writer and a real broker, with a faulty connection between them.

The rules are in log/fenced_writer.py and log/kafka/delivery.py.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest
import pytest_asyncio
from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.handshake import connect
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import BARRIER_KEY, Entry, Offset, Position
from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown
from sharedlogkv_replica.log.continuity import Continuity
from sharedlogkv_replica.log.fenced_writer import AcknowledgedClaim, FencedWriter, NoFence
from sharedlogkv_replica.log.kafka import delivery
from sharedlogkv_replica.log.kafka.coordinator import Coordinator
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from tests.integration.log.proxied_partition import ProxiedPartition, proxied
from tests.support.eventually import eventually
from tests.support.log.fenced_contract import CLAIM_KEY, claim, contents
from tests.support.log.kafka import COMPACTED, KafkaSite
from tests.support.log.service_proxy import Api, Epochs, Service, play
from tests.support.log.site import DEADLINE_SECONDS, numbered, opened, read_origins, read_to
from tests.support.tcp_proxy import PRODUCE

LAST_EPOCH = 32_766
"""The highest epoch that a coordinator assigns."""


@dataclass
class Bench(ProxiedPartition):
    """A fenced writer that connects through a proxy."""

    writer: FencedWriter

    async def claim(self, name: str = "a", open_producer_ids: Collection[int] = ()) -> AcknowledgedClaim:
        return await claim(self.writer, name, open_producer_ids)

    async def append(self, *values: str, timeout_seconds: float = DEADLINE_SECONDS) -> Offset:
        return await self.writer.append([entry(value) for value in values], timeout_seconds=timeout_seconds)

    async def values(self) -> list[str]:
        """Return every value in the log, in order, without barriers."""
        return [(value or b"").decode() for _, _, value, _ in await contents(await opened(self.site))]

    async def send(self, producer: ProducerIdentity, sequence: int, entries: Sequence[Entry]) -> int:
        """Send a batch under any producer identity; return the broker's error code."""
        return await self.produce(ProducerIdentity(producer.producer_id, producer.epoch), sequence, entries)

    async def coordinator(self) -> Address:
        """Return the address of the coordinator of the log's transactional id."""
        connection = await self.direct.connection()
        code, address = await connection.find_coordinator(transactional_id(self.site))
        assert code == 0
        return address

    async def raise_epoch(self) -> ProducerIdentity:
        """Raise the epoch, as a candidate does before it appends its claim."""
        async with asyncio.timeout(DEADLINE_SECONDS):
            while True:
                code, producer = await Coordinator(self.direct.partition, transactional_id(self.site)).raise_epoch()
                if code == 0:
                    return ProducerIdentity(producer.producer_id, producer.epoch)


def transactional_id(site: KafkaSite) -> str:
    return f"sharedlogkv-{site.topic}"


def entry(value: str) -> Entry:
    return Entry(b"key", value.encode())


@pytest_asyncio.fixture(name="bench")
async def _bench(site: KafkaSite) -> AsyncIterator[Bench]:
    async with proxied(site) as partition:
        coordinator = Coordinator(partition.link.partition, transactional_id(site))
        producer = FencedWriter(
            partition.delivery.append,
            lambda deadline: partition.delivery.raise_epoch(coordinator, deadline),
            close=partition.delivery.close,
            continuity=Continuity(site.topic, expected_id=None),
            counters=partition.counters,
        )
        yield Bench(**vars(partition), writer=producer)
        await producer.close()


@pytest.mark.asyncio
async def test_a_batch_is_resent_after_a_lost_response_and_written_once(bench: Bench) -> None:
    await bench.claim()
    bench.proxy.lose_answers_to = PRODUCE
    appending = asyncio.create_task(bench.append("first", "second"))
    await eventually(lambda: bench.counters.resends > 0, what="a resend")
    bench.proxy.lose_answers_to = None
    first = await appending
    origins = await read_origins(await opened(bench.site), Position(first), Position(first + 2))
    assert [origin.time_ms for origin in origins] == [bench.writer.appended_ms] * 2, "the time of the first attempt"
    assert await bench.append("third") == first + 2
    assert await bench.values() == ["a", "first", "second", "third"]


@pytest.mark.asyncio
async def test_a_claim_is_resent_after_a_lost_response_and_written_once(bench: Bench) -> None:
    bench.proxy.lose_answers_to = PRODUCE
    claiming = asyncio.create_task(bench.claim())
    await eventually(lambda: bench.counters.resends > 0, what="a resend")
    bench.proxy.lose_answers_to = None
    await claiming
    await bench.append("first")
    assert await bench.values() == ["a", "first"]


@pytest.mark.asyncio
async def test_broken_connections_lose_and_repeat_no_batch_and_leave_the_claim_valid(bench: Bench) -> None:
    await bench.claim()
    for number in range(40):
        appending = asyncio.create_task(bench.append(str(number)))
        for _ in range(number % 12):
            await asyncio.sleep(0)
        bench.proxy.cut()
        await appending
    assert await bench.values() == ["a", *map(str, range(40))]


@pytest.mark.asyncio
async def test_claims_succeed_over_broken_connections(bench: Bench) -> None:
    for number in range(20):
        claiming = asyncio.create_task(bench.claim(str(number)))
        for _ in range(number):
            await asyncio.sleep(0)
            bench.proxy.cut()
        await claiming
        await bench.append("led")
    assert [value for value in await bench.values() if value != "led"] == [str(number) for number in range(20)]


@pytest.mark.asyncio
async def test_a_batch_that_arrives_after_the_next_claim_is_refused(bench: Bench) -> None:
    """This is the reason for the fence: the batch was in transit all the time, and its connection still exists."""
    await bench.claim()
    await bench.append("first")
    bench.proxy.hold_requests = True
    with pytest.raises(OutcomeUnknown):
        await bench.append("abandoned", timeout_seconds=0.2)
    await eventually(lambda: bench.proxy.held_bytes, what="the batch at the proxy")
    bench.proxy.hold_requests = False
    with pytest.raises(Fenced):
        await bench.append("late")
    await bench.claim("b")
    bench.proxy.deliver_held()
    await eventually(lambda: bench.proxy.late_answer_bytes > 0, what="the broker's answer to the late batch")
    await bench.append("last")
    assert await bench.values() == ["a", "first", "b", "last"]
    assert bench.counters.abandoned_batches == 1


@pytest.mark.asyncio
async def test_a_late_batch_is_written_if_another_replica_only_raised_the_epoch(bench: Bench) -> None:
    """The append of the claim fences earlier claims. The raised epoch alone does not."""
    first = (await bench.claim()).producer
    await bench.raise_epoch()
    assert await bench.send(first, 1, [entry("late")]) == 0
    assert await bench.values() == ["a", "late"]


@pytest.mark.asyncio
async def test_a_leader_that_renews_its_transactional_id_keeps_its_claim(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(delivery, "RENEWAL_SECONDS", 0.0)
    leader = (await bench.claim()).producer
    for number in range(3):
        await bench.append(str(number))
        await bench.delivery._renewal
    assert await bench.values() == ["a", "0", "1", "2"]
    newest = await bench.raise_epoch()
    assert newest.producer_id == leader.producer_id
    assert newest.epoch > leader.epoch + 3


@pytest.mark.asyncio
async def test_a_claim_without_a_response_is_unknown_and_fences_others_if_it_is_in_the_log(bench: Bench) -> None:
    first = (await bench.claim()).producer
    bench.proxy.lose_answers_to = PRODUCE
    with pytest.raises(OutcomeUnknown):
        await bench.writer.claim(
            lambda _: [Entry(CLAIM_KEY, b"b")], open_producer_ids=[first.producer_id], timeout_seconds=3
        )
    await eventually(lambda: bench.proxy.lost_answers, what="the broker's answer")
    bench.proxy.lose_answers_to = None
    assert await bench.values() == ["a", "b"]
    assert await bench.send(first, 1, [entry("late")]) == KafkaError.INVALID_PRODUCER_EPOCH
    with pytest.raises(Fenced):
        await bench.append("first")


@pytest.mark.asyncio
async def test_a_candidate_with_an_older_epoch_is_fenced(bench: Bench) -> None:
    slow = await bench.raise_epoch()
    await bench.claim()
    assert await bench.send(slow, 0, [entry("slow")]) == KafkaError.INVALID_PRODUCER_EPOCH
    quick = await bench.raise_epoch()
    await bench.append("first")
    assert await bench.send(quick, 0, [entry("quick")]) == 0
    with pytest.raises(Fenced, match="INVALID_PRODUCER_EPOCH"):
        await bench.append("second")
    assert await bench.values() == ["a", "first", "quick"]


@pytest.mark.asyncio
async def test_an_out_of_order_sequence_invalidates_the_claim_and_the_next_claim_succeeds(
    bench: Bench,
) -> None:
    producer = (await bench.claim()).producer
    assert await bench.send(producer, 1, [entry("foreign"), entry("foreign")]) == 0
    with pytest.raises(Fenced, match="sequence"):
        await bench.append("first")
    await bench.claim("b")
    await bench.append("second")
    assert await bench.values() == ["a", "foreign", "foreign", "b", "second"]


@pytest.mark.asyncio
async def test_a_batch_that_was_never_sent_is_unavailable_and_the_claim_stays_valid(bench: Bench) -> None:
    await bench.claim()
    bench.proxy.cut()
    bench.proxy.hold_requests = True  # not even the API versions are answered, so nothing of ours is ever sent
    await eventually(lambda: not bench.link.alive, what="the news of the broken connection")
    with pytest.raises(LogUnavailable):
        await bench.append("never sent", timeout_seconds=0.5)
    with pytest.raises(LogUnavailable):
        await bench.writer.claim(lambda _: [entry("never sent")], open_producer_ids=(), timeout_seconds=0.5)
    bench.proxy.hold_requests = False
    await bench.claim("b")
    await bench.append("first")
    assert await bench.values() == ["a", "b", "first"]


@pytest.mark.asyncio
async def test_closing_ends_an_append_in_progress_at_once(bench: Bench) -> None:
    await bench.claim()
    bench.proxy.hold_requests = True
    appending = asyncio.create_task(bench.append("under way"))
    await eventually(lambda: bench.proxy.held_bytes > 0, what="the batch on its way")
    async with asyncio.timeout(DEADLINE_SECONDS / 3):
        await bench.writer.close()
        with pytest.raises(OutcomeUnknown, match="closed"):
            await appending


@pytest.mark.asyncio
async def test_sequences_count_records(bench: Bench) -> None:
    """A wrong sequence would cause error 45 and an invalid claim."""
    await bench.claim()
    for count in (1, 500, 3, 1_000, 1):
        await bench.writer.append(numbered(count), timeout_seconds=DEADLINE_SECONDS)
    assert len(await bench.values()) == 1_506


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.asyncio
async def test_a_claim_fences_the_old_producer_id_after_its_last_epoch(bench: Bench) -> None:
    """The epochs of the new producer id do not fence the old one."""
    leader = (await bench.claim()).producer
    connection = await connect(await bench.coordinator())
    slow = leader
    while slow.epoch < LAST_EPOCH:
        code, *identity = await connection.init_producer_id(transactional_id(bench.site))
        if code == 0:
            slow = ProducerIdentity(*identity)
        assert slow.producer_id == leader.producer_id
    connection.abort()
    assert await bench.send(leader, 1, [entry("still leads")]) == 0
    claimed = await bench.claim("b", open_producer_ids=[leader.producer_id])
    assert claimed.producer.producer_id != leader.producer_id
    assert claimed.producer.epoch == 1, "the first epoch of an id has none before it, against which the fence is tested"
    assert await bench.send(leader, 2, [entry("late")]) == KafkaError.INVALID_PRODUCER_EPOCH
    assert await bench.send(slow, 0, [entry("slow claim")]) == KafkaError.INVALID_PRODUCER_EPOCH
    await bench.append("first")
    assert await bench.values() == ["a", "still leads", "b", "first"]
    assert bench.counters.fenced_producers == 1


@pytest.mark.asyncio
async def test_a_topic_with_timestamps_of_its_writers_is_not_claimed(site: KafkaSite) -> None:
    await site.delete()
    await site.create({**COMPACTED, "message.timestamp.type": "CreateTime"})
    log = await opened(site)
    with pytest.raises(LogRefused, match="LogAppendTime"):
        await claim(log.fenced_writer())
    assert await log.end() == 0


@pytest.mark.asyncio
async def test_a_topic_whose_records_may_be_compacted_at_once_can_not_be_claimed(site: KafkaSite) -> None:
    await site.delete()
    await site.create({**COMPACTED, "min.compaction.lag.ms": "9999"})
    log = await opened(site)
    with pytest.raises(LogRefused, match="must be at least 10000"):
        await claim(log.fenced_writer())


@asynccontextmanager
async def opened_behind(service: Service, site: KafkaSite) -> AsyncIterator[KafkaLog]:
    with play(service, site.cluster.bootstrap_servers) as servers:
        log = KafkaLog(parse_location(f"kafka://{servers}/{site.topic}"), query_timeout_seconds=DEADLINE_SECONDS)
        try:
            await log.open()
            yield log
        finally:
            await log.close()


@pytest.mark.asyncio
async def test_a_broker_that_is_older_than_kafka_3_7_is_led_on_without_trust_in_what_is_read(site: KafkaSite) -> None:
    async with opened_behind(Service("3.6", versions={Api.PRODUCE: 9}), site) as log:
        await claim(log.fenced_writer())
        assert not log.shows_only_durable_records


@pytest.mark.asyncio
async def test_a_broker_without_idempotent_producers_is_refused_with_the_missing_request(site: KafkaSite) -> None:
    async with opened_behind(Service("plain", versions={Api.INIT_PRODUCER_ID: None}), site) as log:
        with pytest.raises(LogRefused, match="does not offer the request InitProducerId"):
            await claim(log.fenced_writer())
        with pytest.raises(LogRefused, match="does not offer the request InitProducerId"):
            await log.check_fence(timeout_seconds=DEADLINE_SECONDS)


@pytest.mark.asyncio
async def test_a_broker_that_compares_only_sequences_fails_both_tests_of_the_fence(site: KafkaSite) -> None:
    async with opened_behind(Service("no fence", epochs=Epochs.DO_NOT_FENCE), site) as log:
        with pytest.raises(NoFence):
            await claim(log.fenced_writer())
        with pytest.raises(NoFence):
            await log.check_fence(timeout_seconds=DEADLINE_SECONDS)


@pytest.mark.asyncio
async def test_kafka_passes_the_test_of_the_fence_which_leaves_one_barrier(site: KafkaSite) -> None:
    log = await opened(site)
    for _ in range(2):
        await log.check_fence(timeout_seconds=DEADLINE_SECONDS)
    assert [key for _, key, _, _ in await read_to(log, await log.end())] == [BARRIER_KEY]
    assert (log.counters.failed_fence_tests, log.shows_only_durable_records) == (0, True)
