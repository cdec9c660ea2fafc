"""The unfenced writer and a real broker, with a faulty connection between them.

The rules are in log/kafka/writer.py and log/kafka/delivery.py.
"""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest
import pytest_asyncio
from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.channel import SILENCE_SECONDS
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import BARRIER_KEY, Entry, Offset
from sharedlogkv_replica.errors import LogUnavailable, OutcomeUnknown, RecordTooLarge
from sharedlogkv_replica.log.fenced_writer import FENCE_EPOCH
from sharedlogkv_replica.log.kafka.writer import UnfencedWriter
from tests.integration.log.proxied_partition import ProxiedPartition, proxied
from tests.support.eventually import eventually
from tests.support.log.kafka import KafkaSite
from tests.support.log.site import DEADLINE_SECONDS, numbered, opened, read_to
from tests.support.tcp_proxy import PRODUCE


@dataclass
class Bench(ProxiedPartition):
    """A writer that connects through a proxy."""

    writer: UnfencedWriter

    async def append(self, *entries: Entry, timeout_seconds: float = DEADLINE_SECONDS) -> Offset:
        return await self.writer.append(entries, asyncio.get_running_loop().time() + timeout_seconds)

    async def values(self) -> list[bytes | None]:
        """Return every value in the log, in order, without barriers."""
        log = await opened(self.site)
        return [value for _, key, value, _ in await read_to(log, await log.end()) if key != BARRIER_KEY]


@pytest_asyncio.fixture(name="bench")
async def _bench(site: KafkaSite) -> AsyncIterator[Bench]:
    async with proxied(site) as partition:
        yield Bench(**vars(partition), writer=UnfencedWriter(partition.delivery, counters=partition.counters))
        await partition.delivery.close()


def entry(value: str) -> Entry:
    return Entry(b"key", value.encode())


@pytest.mark.asyncio
async def test_a_batch_is_resent_after_a_lost_response_and_written_once(bench: Bench) -> None:
    await bench.append(entry("first"))
    bench.proxy.lose_answers_to = PRODUCE
    appending = asyncio.create_task(bench.append(entry("second"), entry("third")))
    await eventually(lambda: bench.counters.resends > 0, what="a resend")
    bench.proxy.lose_answers_to = None
    assert await appending == 1
    assert await bench.append(entry("fourth")) == 3
    assert await bench.values() == [b"first", b"second", b"third", b"fourth"]
    assert bench.counters.producer_ids == 1


@pytest.mark.asyncio
async def test_broken_connections_lose_and_repeat_no_batch(bench: Bench) -> None:
    for number in range(60):
        appending = asyncio.create_task(bench.append(entry(str(number))))
        for _ in range(number % 12):
            await asyncio.sleep(0)
        bench.proxy.cut()
        await appending
    assert await bench.values() == [str(number).encode() for number in range(60)]


@pytest.mark.asyncio
async def test_a_closed_connection_is_replaced_without_a_resend(bench: Bench) -> None:
    await bench.append(entry("first"))  # may be resent, because the topic is new
    before = bench.counters.resends, bench.counters.write_outages
    bench.proxy.cut()
    await eventually(lambda: not bench.link.alive, what="the news of the broken connection")
    await bench.append(entry("second"))
    assert (bench.counters.resends, bench.counters.write_outages) == before


@pytest.mark.asyncio
async def test_after_an_unknown_outcome_the_next_batch_follows_a_fence(
    bench: Bench,
) -> None:
    await bench.append(entry("first"))
    old = bench.writer.producer
    bench.proxy.lose_answers_to = PRODUCE
    with pytest.raises(OutcomeUnknown):
        await bench.append(entry("unknown"), timeout_seconds=0.2)
    await eventually(lambda: bench.proxy.lost_answers, what="the broker's answer")
    bench.proxy.lose_answers_to = None
    await bench.append(entry("last"))
    new = bench.writer.producer
    assert new is not None
    assert new != old
    assert (bench.counters.abandoned_batches, bench.counters.fenced_producers, bench.counters.producer_ids) == (1, 1, 2)
    assert await bench.values() == [b"first", b"unknown", b"last"]


@pytest.mark.asyncio
async def test_an_abandoned_batch_that_arrives_after_a_later_one_is_refused(bench: Bench) -> None:
    """This is the reason for the fence: the batch was in transit all the time, and its connection still exists."""
    await bench.append(entry("first"))
    bench.proxy.hold_requests = True
    with pytest.raises(OutcomeUnknown):
        await bench.append(entry("abandoned"), timeout_seconds=0.2)
    await eventually(lambda: bench.proxy.held_bytes, what="the batch at the proxy")
    bench.proxy.hold_requests = False
    await bench.append(entry("acknowledged"))
    bench.proxy.deliver_held()
    await eventually(lambda: bench.proxy.late_answer_bytes > 0, what="the broker's answer to the late batch")
    assert await bench.values() == [b"first", b"acknowledged"]


@pytest.mark.asyncio
async def test_without_a_fence_the_broker_accepts_an_abandoned_batch(bench: Bench) -> None:
    """So the fence is necessary."""
    await bench.append(entry("first"))
    abandoned = bench.writer.producer
    assert abandoned is not None
    assert await bench.produce(ProducerIdentity(abandoned.producer_id + 1_000_000, 0), 0, [entry("later")]) == 0
    assert await bench.produce(abandoned, 1, [entry("abandoned")]) == 0
    assert await bench.values() == [b"first", b"later", b"abandoned"]


@pytest.mark.asyncio
async def test_a_fence_also_works_for_a_producer_id_that_never_wrote(bench: Bench) -> None:
    connection = await bench.direct.connection()
    for wrote_before in (True, False):
        code, *identity = await connection.init_producer_id(None)
        old = ProducerIdentity(*identity)
        assert code == 0
        sequence = 0
        if wrote_before:
            assert await bench.produce(old, 0, [entry("old")]) == 0
            sequence = 1
        assert await bench.produce(ProducerIdentity(old.producer_id, FENCE_EPOCH), 0, [entry("fence")]) == 0
        assert await bench.produce(ProducerIdentity(old.producer_id, FENCE_EPOCH), 0, [entry("fence")]) == 0, (
            "again is harmless"
        )
        assert await bench.produce(old, sequence, [entry("late")]) == KafkaError.INVALID_PRODUCER_EPOCH
    assert await bench.values() == [b"old", b"fence", b"fence"]


@pytest.mark.asyncio
async def test_a_fence_without_a_response_is_repeated_before_the_next_batch(bench: Bench) -> None:
    await bench.append(entry("first"))
    bench.proxy.lose_answers_to = PRODUCE
    with pytest.raises(OutcomeUnknown):
        await bench.append(entry("unknown"), timeout_seconds=0.2)
    await eventually(lambda: bench.proxy.lost_answers, what="the broker's answer")
    with pytest.raises(LogUnavailable):
        await bench.append(entry("never sent"), timeout_seconds=SILENCE_SECONDS)
    await eventually(lambda: bench.proxy.lost_answers >= 2, what="the answers to the batch and the fence")
    bench.proxy.lose_answers_to = None
    await bench.append(entry("last"))
    assert await bench.values() == [b"first", b"unknown", b"last"]
    assert bench.counters.fenced_producers == 1


@pytest.mark.asyncio
async def test_a_fenced_producer_continues_with_a_new_id(bench: Bench) -> None:
    await bench.append(entry("first"))
    producer = bench.writer.producer
    assert producer is not None
    assert await bench.produce(ProducerIdentity(producer.producer_id, FENCE_EPOCH), 0, [entry("foreign")]) == 0
    await bench.append(entry("second"))
    assert await bench.values() == [b"first", b"foreign", b"second"]
    assert (bench.counters.producer_ids, bench.counters.abandoned_batches) == (2, 0)


@pytest.mark.asyncio
async def test_an_out_of_order_sequence_leads_to_a_new_producer_id(bench: Bench) -> None:
    await bench.append(entry("first"))
    producer = bench.writer.producer
    assert producer is not None
    assert await bench.produce(producer, 1, [entry("foreign"), entry("foreign")]) == 0
    await bench.append(entry("second"))
    assert await bench.values() == [b"first", b"foreign", b"foreign", b"second"]
    assert bench.counters.producer_ids == 2


@pytest.mark.asyncio
async def test_a_batch_that_was_never_sent_is_unavailable_and_needs_no_fence(bench: Bench) -> None:
    bench.proxy.hold_requests = True  # not even the API versions are answered, so nothing of ours is ever sent
    with pytest.raises(LogUnavailable):
        await bench.append(entry("never sent"), timeout_seconds=0.5)
    bench.proxy.hold_requests = False
    await bench.append(entry("first"))
    assert await bench.values() == [b"first"]
    assert (bench.counters.fenced_producers, bench.counters.producer_ids, bench.counters.write_outages) == (0, 1, 1)


@pytest.mark.asyncio
async def test_a_batch_above_the_limit_of_the_broker_is_refused_as_a_whole(bench: Bench) -> None:
    await bench.site.recreate(batch_limit_bytes=10_000)
    with pytest.raises(RecordTooLarge):
        await bench.append(Entry(b"key", bytes(20_000)))
    await bench.append(entry("small"))
    assert await bench.values() == [b"small"]


@pytest.mark.asyncio
async def test_a_cancelled_append_is_abandoned_and_fenced(bench: Bench) -> None:
    await bench.append(entry("first"))
    bench.proxy.hold_requests = True
    appending = asyncio.create_task(bench.append(entry("cancelled")))
    await eventually(lambda: bench.proxy.held_bytes > 0, what="the batch on its way")
    appending.cancel()
    with pytest.raises(asyncio.CancelledError):
        await appending
    bench.proxy.hold_requests = False
    await bench.append(entry("second"))
    bench.proxy.deliver_held()
    await eventually(lambda: bench.proxy.late_answer_bytes > 0, what="the broker's answer to the late batch")
    assert await bench.values() == [b"first", b"second"]


@pytest.mark.asyncio
async def test_closing_ends_an_append_in_progress_at_once(bench: Bench) -> None:
    await bench.append(entry("first"))
    bench.proxy.hold_requests = True
    appending = asyncio.create_task(bench.append(entry("under way")))
    await eventually(lambda: bench.proxy.held_bytes > 0, what="the batch on its way")
    async with asyncio.timeout(DEADLINE_SECONDS / 3):
        await bench.delivery.close()
        with pytest.raises(OutcomeUnknown, match="closed"):
            await appending


@pytest.mark.asyncio
async def test_sequences_count_records(bench: Bench) -> None:
    """A wrong sequence would cause error 45 and a second producer id."""
    for count in (1, 500, 3, 1_000, 1):
        await bench.append(*numbered(count))
    assert bench.counters.producer_ids == 1
    assert len(await bench.values()) == 1_505
