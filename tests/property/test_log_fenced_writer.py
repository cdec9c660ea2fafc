"""Under any faults, a batch of a fenced writer is in the term of its claim, or it is not in the log.

The histories are judged against a model of the partition's leader (tests/property/model_partition.py).
"""

import asyncio
import enum
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown
from sharedlogkv_replica.log.continuity import Continuity
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.fenced_writer import PREPARED_SECONDS, FencedWriter
from sharedlogkv_replica.log.kafka.coordinator import Coordinator
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from tests.property.model_partition import Happening, ModelPartition
from tests.support import virtual_time
from tests.support.log.fenced_contract import claim, write

TIMEOUT_SECONDS = 5.0


class Failed(enum.Enum):
    """How a claim or an append failed."""

    NOT_WRITTEN = "nothing was written, nor will be"
    UNKNOWN = "OutcomeUnknown, or cancelled, or a claim that was refused"


class Act(enum.Enum):
    """One step of a history."""

    CLAIM = "claim the log"
    PREPARE = "raise the epoch for the next claim"
    APPEND = "append a batch of one record"
    APPEND_MORE = "append a batch of three records"
    DELIVER = "all that is late arrives"
    FORGET = "all that is late arrives, and the transactional id gets another producer id"


class Contest:
    """Two writers that take turns, and the outcome of each step.

    Attributes:
        outcomes: the outcome of each step, by step number.
        claim_of: maps the step number of an append to the step number of its claim.
    """

    def __init__(self, partition: ModelPartition) -> None:
        self.partition = partition
        self.counters = LogCounters()
        self.outcomes: dict[int, Offset | Failed] = {}
        self.claim_of: dict[int, int] = {}
        self._last_claim: dict[int, int] = {}
        self._names: dict[int, ProducerIdentity] = {}
        self.writers = [self._new_writer(), self._new_writer()]

    def _new_writer(self) -> FencedWriter:
        link = self.partition.build_leader()
        delivery = BatchDelivery(link, counters=self.counters)
        coordinator = Coordinator(link.partition, "t")
        return FencedWriter(
            delivery.append,
            lambda deadline: delivery.raise_epoch(coordinator, deadline),
            close=delivery.close,
            continuity=Continuity("t", expected_id=None),
            counters=self.counters,
        )

    async def act(self, number: int, who: int, act: Act, timeout_seconds: float | None) -> None:
        """Carry out one step. Cancel a claim or an append after `timeout_seconds`."""
        match act:
            case Act.CLAIM:
                self._last_claim[who] = number
                self.outcomes[number] = await self._settle(self._claim(number, who), timeout_seconds)
            case Act.APPEND | Act.APPEND_MORE:
                self.claim_of[number] = self._last_claim.get(who, -1)
                entries = [Entry(_spell(number), b"value")] * (1 if act is Act.APPEND else 3)
                appending = self.writers[who].append(entries, timeout_seconds=TIMEOUT_SECONDS)
                self.outcomes[number] = await self._settle(appending, timeout_seconds)
            case Act.PREPARE:
                with suppress(LogUnavailable, LogRefused, TimeoutError):
                    async with asyncio.timeout(timeout_seconds):
                        await self.writers[who].prepare(timeout_seconds=TIMEOUT_SECONDS)
            case Act.DELIVER:
                self.partition.deliver_late()
            case Act.FORGET:
                self.partition.deliver_late()
                self.partition.forget_producer()

    async def _claim(self, number: int, who: int) -> Offset:
        def compose(producer: ProducerIdentity) -> list[Entry]:
            self._names[number] = producer
            return [Entry(b"\0P", b""), Entry(_spell(number), b"claim")]

        open_producer_ids = {self._names[name].producer_id for _, name in self.found() if name in self._names}
        producer = self.writers[who]
        return (
            await producer.claim(compose, open_producer_ids=open_producer_ids, timeout_seconds=TIMEOUT_SECONDS)
        ).offset

    async def _settle(self, work: Coroutine[Any, Any, Offset], timeout_seconds: float | None) -> Offset | Failed:
        task = asyncio.create_task(work)
        await asyncio.wait([task], timeout=timeout_seconds)
        task.cancel()
        try:
            return await task
        except (LogUnavailable, Fenced):
            return Failed.NOT_WRITTEN
        except (OutcomeUnknown, LogRefused, asyncio.CancelledError):
            return Failed.UNKNOWN

    def found(self) -> list[tuple[int, int]]:
        """Return the offset and the step number of every batch in the log, without barriers, in order."""
        numbers = range(200)
        return [
            (offset + (number in self._names), number)
            for offset, batch in self.partition.batches
            for number in numbers
            if _spell(number) in batch
        ]

    def check(self) -> None:
        """Compare the log with the reported outcomes."""
        found = self.found()
        numbers = [number for _, number in found]
        assert len(set(numbers)) == len(numbers), "a batch is there twice"
        claim = -1
        for number in numbers:
            if number in self.claim_of:
                assert self.claim_of[number] == claim, f"batch {number} is in the term of claim {claim}"
            else:
                claim = number
        for number, outcome in self.outcomes.items():
            if outcome is Failed.NOT_WRITTEN:
                assert number not in numbers, "a batch is there that was said not to be written"
            elif not isinstance(outcome, Failed):
                assert (outcome, number) in found, "an acknowledged batch is not where it was said to be"


def _spell(number: int) -> bytes:
    """Return a text that a checksum or timestamp can't contain by chance."""
    return f"<act {number}>".encode()


async def contend(partition: ModelPartition, acts: Sequence[tuple[int, Act, float | None]]) -> Contest:
    """Let two writers carry out `acts`."""
    contest = Contest(partition)
    for number, (who, act, timeout_seconds) in enumerate(acts):
        await contest.act(number, who, act, timeout_seconds)
    partition.deliver_late()
    for producer in contest.writers:
        await producer.close()
    return contest


ACTS = st.lists(
    st.tuples(st.integers(0, 1), st.sampled_from(Act), st.sampled_from([None, None, None, 0.0, 0.01, 1.0])),
    min_size=1,
    max_size=12,
)


@settings(deadline=None, max_examples=400)
@given(script=st.lists(st.sampled_from(Happening), max_size=60), acts=ACTS)
@example(  # an append that arrives after the other's claim
    script=[*[Happening.ANSWERED] * 10, Happening.HANGS_LATE],
    acts=[(0, Act.CLAIM, None), (0, Act.APPEND, None), (1, Act.CLAIM, None)],
)
@example(  # an append is written, and is resent after the other writer's claim
    script=[*[Happening.ANSWERED] * 10, Happening.HANGS],
    acts=[(0, Act.CLAIM, None), (0, Act.APPEND, 1.0), (1, Act.CLAIM, None), (0, Act.APPEND, None)],
)
@example(  # a claim that is in the log, and no answer to the test of the fence
    script=[*[Happening.ANSWERED] * 9, Happening.HANGS], acts=[(0, Act.CLAIM, None), (0, Act.APPEND, None)]
)
@example(  # the producer id changes, and the old leader still has the newest epoch of the old id
    script=[],
    acts=[(0, Act.CLAIM, None), (0, Act.FORGET, None), (1, Act.CLAIM, None), (0, Act.APPEND, None)],
)
def test_every_batch_is_written_at_most_once_and_in_the_term_of_its_claim(
    script: list[Happening], acts: list[tuple[int, Act, float | None]]
) -> None:
    virtual_time.run(contend(ModelPartition(script), acts)).check()


@settings(deadline=None)
@given(script=st.lists(st.sampled_from([*set(Happening) - {Happening.FENCED}]), max_size=40))
def test_after_any_faults_a_claim_and_an_append_succeed(script: list[Happening]) -> None:
    acts = [(0, Act.CLAIM, None)] * (len(script) + 1) + [(0, Act.APPEND, None)]
    contest = virtual_time.run(contend(ModelPartition(script), acts))
    contest.check()
    assert not any(isinstance(contest.outcomes[number], Failed) for number in (len(acts) - 2, len(acts) - 1))


@given(st.integers(1, 5))
def test_without_faults_nothing_is_sent_twice(batches: int) -> None:
    contest = virtual_time.run(contend(ModelPartition([]), [(0, Act.CLAIM, None), *[(0, Act.APPEND, None)] * batches]))
    assert [outcome for _, outcome in sorted(contest.outcomes.items())] == list(range(1, batches + 2))
    assert (contest.counters.resends, contest.counters.producer_ids) == (0, 0)


@pytest.mark.parametrize("has_coordinator", [True, False])
def test_a_leader_writes_for_a_month_and_keeps_its_producer_id_if_the_coordinator_answers(
    *, has_coordinator: bool
) -> None:
    async def lead() -> None:
        partition = ModelPartition([])
        leader, successor = Contest(partition).writers
        first = (await claim(leader)).producer
        partition.has_coordinator = has_coordinator
        for _ in range(30 * 24):
            await asyncio.sleep(3600)
            started = asyncio.get_running_loop().time()
            await write(leader, Entry(b"key", b"value"))
            assert asyncio.get_running_loop().time() < started + 1
        partition.has_coordinator = True
        second = (await claim(successor, open_producer_ids=[first.producer_id])).producer
        assert (second.producer_id == first.producer_id) is has_coordinator
        with pytest.raises(Fenced):
            await write(leader, Entry(b"key", b"late"))

    virtual_time.run(lead())


@pytest.mark.parametrize(("seconds", "epochs"), [(PREPARED_SECONDS - 0.1, 1), (PREPARED_SECONDS + 0.1, 2)])
def test_a_prepared_epoch_fences_nobody_and_serves_one_claim_until_it_expires(seconds: float, epochs: int) -> None:
    async def hand_over() -> None:
        leader, successor = Contest(ModelPartition([])).writers
        first = (await claim(leader)).producer.epoch
        await successor.prepare(timeout_seconds=TIMEOUT_SECONDS)
        await write(leader, Entry(b"key", b"value"))
        await asyncio.sleep(seconds)
        assert [(await claim(successor)).producer.epoch - first for _ in range(2)] == [epochs, epochs + 1]

    virtual_time.run(hand_over())


def test_a_log_that_accepts_batches_of_an_earlier_claim_is_refused() -> None:
    partition = ModelPartition([])
    partition.fences = False
    contest = virtual_time.run(contend(partition, [(0, Act.CLAIM, None), (0, Act.APPEND, None)]))
    assert list(contest.outcomes.values()) == [Failed.UNKNOWN, Failed.NOT_WRITTEN]
    assert (contest.counters.failed_claims["refused"], contest.counters.failed_fence_tests) == (1, 1)


def test_the_checks_find_a_log_that_does_not_fence() -> None:
    async def contend_unfenced() -> Contest:
        partition = ModelPartition([])
        contest = Contest(partition)
        await contest.act(0, 0, Act.CLAIM, None)
        await contest.act(1, 1, Act.CLAIM, None)
        partition.fences = False
        await contest.act(2, 0, Act.APPEND, None)
        return contest

    with pytest.raises(AssertionError, match="in the term of claim 1"):
        virtual_time.run(contend_unfenced()).check()
