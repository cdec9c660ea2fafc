"""The reader with a client that fails, hangs, stalls, or delivers damaged records."""

import asyncio
import logging
import threading
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import aclosing
from pathlib import Path
from typing import Never

import pytest
from confluent_kafka import KafkaError, KafkaException, Message, TopicPartition

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv_replica.core.records import START, Position
from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka import reader as kafka_reader
from sharedlogkv_replica.log.kafka import stall_detector
from sharedlogkv_replica.log.kafka.log import KafkaLocation, KafkaLog
from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaSecurity
from tests.support.eventually import eventually

LOCATION = KafkaLocation([Address("127.0.0.1", 1)], "t")
TIMEOUT_SECONDS = 15.0
HANG_SECONDS = 2 * TIMEOUT_SECONDS  # a hang ends, so that a broken watchdog fails the test instead of blocking it


class FailingConsumer:
    """A client with one call that fails. The other calls do nothing, and `poll` returns a refusal."""

    fails = ""
    close_fails = False

    def __init__(self, _: Mapping[str, object], *, logger: object) -> None:
        del logger
        self._call("Consumer")

    def assign(self, _: Sequence[TopicPartition]) -> None:
        self._call("assign")

    def poll(self, _: float) -> Message:
        self._call("poll")
        return Message(topic="t", partition=0, error=KafkaError(KafkaError.TOPIC_AUTHORIZATION_FAILED))

    def consume(self, _count: int, _timeout: float) -> Sequence[Message]:
        self._call("consume")
        return []

    def close(self) -> None:
        if self.close_fails:
            raise RuntimeError("close")

    def _call(self, name: str) -> None:
        if self.fails == name:
            raise KafkaException(KafkaError(KafkaError._FAIL, name))


async def read(log: KafkaLog) -> None:
    async with aclosing(log.read(START)) as reading:
        async for _ in reading:
            pass


@pytest.mark.asyncio
async def test_the_log_is_unavailable_if_the_client_cannot_be_created(tmp_path: Path) -> None:
    ca = tmp_path / "ca.crt"
    ca.write_text("no certificate")
    log = KafkaLog(LOCATION, security=KafkaSecurity(tls=True, ca_file=ca))
    for _ in range(2):
        with pytest.raises(LogUnavailable, match=f"{ca} has no certificate"):
            await read(log)


@pytest.mark.parametrize("close_fails", [False, True])
@pytest.mark.parametrize("fails", ["Consumer", "assign", "poll", "consume"])
@pytest.mark.asyncio
async def test_the_log_is_unavailable_if_any_call_of_the_client_fails(
    monkeypatch: pytest.MonkeyPatch, fails: str, close_fails: bool
) -> None:
    monkeypatch.setattr(kafka_reader, "Consumer", FailingConsumer)
    monkeypatch.setattr(FailingConsumer, "fails", fails)
    monkeypatch.setattr(FailingConsumer, "close_fails", close_fails)
    with pytest.raises(LogUnavailable, match=fails) as caught:
        await read(KafkaLog(LOCATION))
    assert isinstance(caught.value.__cause__, KafkaException)


@pytest.mark.asyncio
async def test_an_error_while_closing_the_client_is_logged_and_hides_no_other_error(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(kafka_reader, "Consumer", FailingConsumer)
    monkeypatch.setattr(FailingConsumer, "close_fails", True)
    with caplog.at_level(logging.WARNING), pytest.raises(LogRefused):
        await read(KafkaLog(LOCATION))
    assert "a Kafka consumer could not be closed" in caplog.messages


@pytest.mark.asyncio
async def test_the_log_is_unavailable_if_its_thread_cannot_be_started(monkeypatch: pytest.MonkeyPatch) -> None:
    def start(_: threading.Thread) -> Never:
        raise RuntimeError("can't start new thread")

    log = KafkaLog(LOCATION)
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", start)
        for _ in range(2):
            with pytest.raises(LogUnavailable, match="can't start new thread"):
                await read(log)
    await log.close()


class DamagedConsumer:
    """A client that reads the records 0 to 4.

    Attributes:
        damaged: for each client in order, the offsets of the records that it gets damaged. Further clients get the same
            as the last one.
        clients: number of clients so far. Each one needs `DAMAGE_RETRY_SECONDS`.
    """

    damaged: Sequence[Set[int]] = [set()]
    clients = 0

    def __init__(self, _: Mapping[str, object], *, logger: object) -> None:
        del logger
        self._damaged = self.damaged[min(self.clients, len(self.damaged) - 1)]
        type(self).clients += 1
        self._next = 0

    @classmethod
    def monotonic(cls) -> float:
        """Replace `time.monotonic`."""
        return cls.clients * kafka_reader.DAMAGE_RETRY_SECONDS

    def assign(self, partitions: Sequence[TopicPartition]) -> None:
        self._next = partitions[0].offset

    def poll(self, seconds: float) -> Message | None:
        offset, self._next = self._next, self._next + 1
        if offset > 4:
            threading.Event().wait(min(seconds, 0.01))
            return None
        error = KafkaError(KafkaError._BAD_MSG, "wrong checksum") if offset in self._damaged else None
        return Message(
            topic="t", partition=0, offset=offset, key=b"%d" % offset, timestamp=(2, 1), leader_epoch=1, error=error
        )

    def consume(self, _count: int, _timeout: float) -> Sequence[Message]:
        return []

    def close(self) -> None:
        pass


@pytest.mark.parametrize(
    ("damaged", "keys"),
    [
        ([{2}, set()], b"01234"),
        ([{0}, set()], b"01234"),
        ([{2}, {3}, set()], b"01234"),
        ([{2}], b"0134"),
        ([{2, 3}], b"014"),
    ],
    ids=["once", "the first record", "two records, once each", "for good", "two records, for good"],
)
@pytest.mark.asyncio
async def test_a_damaged_record_is_read_again_and_skipped_only_if_it_stays_damaged(
    monkeypatch: pytest.MonkeyPatch, damaged: Sequence[Set[int]], keys: bytes
) -> None:
    monkeypatch.setattr(kafka_reader, "Consumer", DamagedConsumer)
    monkeypatch.setattr(kafka_reader, "time", DamagedConsumer)
    monkeypatch.setattr(kafka_reader, "DAMAGE_PAUSE_SECONDS", 0.01)
    monkeypatch.setattr(DamagedConsumer, "damaged", damaged)
    monkeypatch.setattr(DamagedConsumer, "clients", 0)
    log = KafkaLog(LOCATION)
    read_keys: list[bytes | None] = []
    async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(log.read(START)) as reading:
        async for batch in reading:
            read_keys += [key for _, key, _, _ in batch.records]
            assert batch.ends_with_damage == (b"%d" % (batch.position - 1) not in keys)
            if batch.position == 5:
                break
    assert b"".join(key or b"" for key in read_keys) == keys
    assert log.counters.undecodable_records == 5 - len(keys)
    assert DamagedConsumer.clients > 1
    await log.close()


def build_record(offset: int, *, leader_epoch: int) -> Message:
    return Message(topic="t", partition=0, offset=offset, key=b"k", timestamp=(2, 1), leader_epoch=leader_epoch)


def build_error(offset: int, code: int) -> Message:
    return Message(topic="t", partition=0, offset=offset, error=KafkaError(code))


class ScriptedConsumer:
    """A consumer that delivers some messages, and then no more.

    Attributes:
        messages: the messages that were not delivered yet.
        hanging_call: name of the call that blocks once all messages are delivered; empty if no call blocks.
        released: ends the blocked call.
        assignments: offset and leader epoch of each call of `assign`.
    """

    def __init__(self) -> None:
        self.messages: list[Message] = []
        self.hanging_call = ""
        self.released = threading.Event()
        self.assignments: list[tuple[int, int | None]] = []

    def assign(self, partitions: Sequence[TopicPartition]) -> None:
        self.assignments.append((partitions[0].offset, partitions[0].leader_epoch))

    def poll(self, _seconds: float) -> Message | None:
        if self.messages:
            return self.messages.pop(0)
        self.released.wait(HANG_SECONDS if self.hanging_call == "poll" else 0.001)
        return None

    def consume(self, count: int, _timeout: float) -> Sequence[Message]:
        taken, self.messages = self.messages[:count], self.messages[count:]
        return taken

    def close(self) -> None:
        if self.hanging_call == "close":
            self.released.wait(HANG_SECONDS)


@pytest.fixture
def consumer(monkeypatch: pytest.MonkeyPatch) -> Iterator[ScriptedConsumer]:
    """Return the consumer that the reader gets for each connection. Stalls and hangs are noticed sooner than usual."""
    consumer = ScriptedConsumer()
    monkeypatch.setattr(kafka_reader, "Consumer", lambda _properties, logger: consumer)
    monkeypatch.setattr(kafka_reader, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(kafka_reader, "HANG_CHECK_SECONDS", 0.1)
    monkeypatch.setattr(stall_detector, "FIRST_TIMEOUT_SECONDS", 0.01)
    yield consumer
    consumer.released.set()


def build_reader(*, known_end: int) -> kafka_reader.KafkaReader:
    """Return a reader that starts at offset 7. A `known_end` beyond the last message causes a stall."""
    return kafka_reader.KafkaReader(
        "", "t", start=Position(7), counters=LogCounters(), security=PLAINTEXT, known_end=lambda: Position(known_end)
    )


@pytest.mark.parametrize(("start", "sizes"), [(0, [2000, 2000, 500, 500]), (1, [500] * 10)], ids=["replay", "later"])
@pytest.mark.asyncio
async def test_only_a_replay_has_large_batches(consumer: ScriptedConsumer, start: int, sizes: list[int]) -> None:
    consumer.messages = [build_record(start + number, leader_epoch=3) for number in range(5000)]
    reader = kafka_reader.KafkaReader(
        "", "t", start=Position(start), counters=LogCounters(), security=PLAINTEXT, known_end=lambda: Position(3000)
    )
    async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(reader.batches()) as batches:
        assert [len((await anext(batches)).records) for _ in sizes] == sizes


@pytest.mark.parametrize("hanging_call", ["poll", "close"])
@pytest.mark.asyncio
async def test_the_log_is_unavailable_if_the_consumer_hangs(consumer: ScriptedConsumer, hanging_call: str) -> None:
    consumer.messages, consumer.hanging_call = [build_record(7, leader_epoch=3)], hanging_call
    async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(build_reader(known_end=100).batches()) as batches:
        assert (await anext(batches)).position == 8
        with pytest.raises(LogUnavailable, match="the Kafka consumer hangs"):
            await anext(batches)


@pytest.mark.asyncio
async def test_reading_can_be_stopped_although_the_consumer_hangs(consumer: ScriptedConsumer) -> None:
    consumer.messages, consumer.hanging_call = [build_record(7, leader_epoch=3)], "close"
    async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(build_reader(known_end=8).batches()) as batches:
        assert (await anext(batches)).position == 8


@pytest.mark.parametrize("records", [1, 2 * kafka_reader.HANDED_OVER_BATCHES], ids=["idle log", "slow caller"])
@pytest.mark.asyncio
async def test_a_thread_that_waits_for_records_or_for_the_caller_is_not_abandoned(
    monkeypatch: pytest.MonkeyPatch, consumer: ScriptedConsumer, records: int
) -> None:
    monkeypatch.setattr(kafka_reader, "BATCH_RECORDS", 1)
    consumer.messages = [build_record(7 + number, leader_epoch=3) for number in range(records)]
    async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(build_reader(known_end=0).batches()) as batches:
        await anext(batches)
        await asyncio.sleep(3 * kafka_reader.MISSED_CHECKS_LIMIT * kafka_reader.HANG_CHECK_SECONDS)
        consumer.messages.append(build_record(99, leader_epoch=3))
        while (await anext(batches)).position != 100:
            pass


@pytest.mark.parametrize(
    ("messages", "assignment"),
    [
        ([build_record(7, leader_epoch=3), build_record(8, leader_epoch=4)], (9, 4)),
        ([build_record(7, leader_epoch=3), build_error(9, KafkaError._PARTITION_EOF)], (8, 3)),  # 8 is a marker
        (
            [build_record(7, leader_epoch=3), build_error(8, KafkaError._BAD_MSG), build_record(9, leader_epoch=4)],
            (8, 3),
        ),
        ([build_error(9, KafkaError._PARTITION_EOF)], (9, None)),
    ],
    ids=["records", "a marker follows", "a damaged record follows", "no record"],
)
@pytest.mark.asyncio
async def test_the_next_consumer_continues_after_the_last_record_with_its_leader_epoch(
    consumer: ScriptedConsumer, messages: Sequence[Message], assignment: tuple[int, int | None]
) -> None:
    consumer.messages = list(messages)
    async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(build_reader(known_end=100).batches()) as batches:
        await anext(batches)
        await eventually(lambda: len(consumer.assignments) > 1, what="the next consumer")
    assert consumer.assignments[:2] == [(7, None), assignment]


@pytest.mark.parametrize(("start", "leader_epoch"), [(9, 3), (8, 3), (10, None), (0, None)])
@pytest.mark.asyncio
async def test_a_reader_that_continues_an_earlier_one_has_its_leader_epoch(
    consumer: ScriptedConsumer, start: int, leader_epoch: int | None
) -> None:
    log = KafkaLog(LOCATION)
    for position, offsets in ((7, [7, 8]), (start, [start])):
        consumer.messages = [build_record(offset, leader_epoch=3) for offset in offsets]
        async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(log.read(Position(position))) as batches:
            await anext(batches)
    await log.close()
    assert consumer.assignments == [(7, None), (start, leader_epoch)]


@pytest.mark.asyncio
async def test_the_next_consumer_does_not_read_a_skipped_record_again(
    monkeypatch: pytest.MonkeyPatch, consumer: ScriptedConsumer
) -> None:
    monkeypatch.setattr(kafka_reader, "DAMAGE_RETRY_SECONDS", 0.0)
    consumer.messages = [build_record(7, leader_epoch=3), build_error(8, KafkaError._BAD_MSG)]
    async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(build_reader(known_end=100).batches()) as batches:
        await anext(batches)
        await eventually(lambda: len(consumer.assignments) > 2, what="the next consumer")
    assert consumer.assignments[:3] == [(7, None), (9, None), (9, None)]  # the start, the skip, the next consumer


@pytest.mark.asyncio
async def test_large_records_come_in_small_batches_and_few_wait_for_a_slow_caller(consumer: ScriptedConsumer) -> None:
    value = bytes(400_000)
    consumer.messages = [
        Message(topic="t", partition=0, offset=offset, key=b"k", value=value, timestamp=(2, 1))
        for offset in range(7, 67)
    ]
    async with asyncio.timeout(TIMEOUT_SECONDS), aclosing(build_reader(known_end=0).batches()) as batches:
        async for batch in batches:
            await asyncio.sleep(0.01)
            assert len(batch.records) <= 3
            assert (67 - batch.position - len(consumer.messages)) * len(value) < 5 << 20
            if batch.position == 67:
                break
