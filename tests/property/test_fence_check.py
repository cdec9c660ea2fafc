"""Under any faults, the test of the fence passes only on a partition that fences, and refuses no such partition."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import BARRIER
from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.fenced_writer import NoFence, require_refusal
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from sharedlogkv_replica.log.kafka.fence_check import FenceCheck
from tests.property.model_partition import Happening, ModelPartition
from tests.support import virtual_time

TIMEOUT_SECONDS = 5.0


@asynccontextmanager
async def open_delivery(partition: ModelPartition) -> AsyncIterator[BatchDelivery]:
    leader = partition.build_leader()
    delivery = BatchDelivery(leader, counters=LogCounters())
    try:
        yield delivery
    finally:
        await delivery.close()


def check(partition: ModelPartition, times: int) -> list[type[Exception] | None]:
    """Return the class of each test's error; None for a pass."""

    async def main() -> list[type[Exception] | None]:
        delivery = BatchDelivery(partition.build_leader(), counters=LogCounters())
        fence_check, results = FenceCheck(delivery, counters=LogCounters()), []
        for _ in range(times):
            try:
                results.append(await fence_check.run(asyncio.get_running_loop().time() + TIMEOUT_SECONDS))
            except (LogRefused, LogUnavailable) as error:
                results.append(type(error))
            partition.deliver_late()
        return results

    return virtual_time.run(main())


@settings(deadline=None)
@given(script=st.lists(st.sampled_from(Happening), max_size=15), fences=st.booleans())
def test_faults_delay_the_result_and_never_falsify_it(script: list[Happening], fences: bool) -> None:
    partition = ModelPartition(script)
    partition.fences = fences
    results = check(partition, len(script) + 1)
    right, wrong = (None, NoFence) if fences else (NoFence, None)
    assert wrong not in results
    assert results[-1] is right


@pytest.mark.parametrize("answered", range(5))
@pytest.mark.parametrize("fault", [Happening.ANSWER_LOST, Happening.STEPPED_DOWN, Happening.NOT_LEADER])
def test_a_failover_at_any_step_does_not_fail_the_test(answered: int, fault: Happening) -> None:
    assert check(ModelPartition([*[Happening.ANSWERED] * answered, fault]), 1) == [None]


@pytest.mark.parametrize("fences", [True, False])
def test_any_number_of_tests_leaves_one_barrier(fences: bool) -> None:
    partition = ModelPartition([])
    partition.fences = fences
    check(partition, 10)
    [(_, batch)] = partition.batches
    assert BARRIER.key in batch


def test_a_broker_that_takes_epochs_only_from_its_coordinator_can_not_fence_an_abandoned_batch() -> None:
    partition = ModelPartition([])
    partition.append = lambda _: (47, -1)
    assert check(partition, 1) == [NoFence]


def test_a_topic_that_is_too_small_for_a_barrier_refuses_the_test() -> None:
    partition = ModelPartition([])
    partition.append = lambda _: (10, -1)  # MESSAGE_TOO_LARGE
    assert check(partition, 1) == [LogRefused]


@given(records=st.integers(0, 3))
@example(records=0)  # the old epoch has the next sequence, and is written
@example(records=1)  # it is taken for a duplicate of the claim
@example(records=2)  # it is out of sequence
def test_no_answer_of_a_broker_that_compares_only_sequences_passes(records: int) -> None:
    partition = ModelPartition([])
    partition.fences = False

    async def main() -> None:
        async with open_delivery(partition) as delivery:
            deadline = asyncio.get_running_loop().time() + TIMEOUT_SECONDS
            if records:
                await delivery.append([BARRIER] * records, ProducerIdentity(1, 2), deadline)
            with pytest.raises(NoFence, match="does not compare" if records > 1 else "accepts"):
                await require_refusal(delivery.append, ProducerIdentity(1, 1), deadline, counters=LogCounters())

    virtual_time.run(main())
    assert len(partition.batches) == 1
