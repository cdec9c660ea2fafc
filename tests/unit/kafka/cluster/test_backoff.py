"""The pauses of addresses that fail, in virtual time."""

import asyncio
import itertools
from contextlib import suppress

import pytest

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.backoff import Backoff
from sharedlogkv.network.steps import Step, StepFailed
from tests.support.log.virtual_cluster import FIRST, SECOND, THIRD, VirtualCluster, now
from tests.support.virtual_time import in_virtual_time

REFUSED = StepFailed("refused", Step.TCP)


async def fail(backoff, addresses, seconds):
    """Return the times of the attempts that were admitted."""
    times = []
    while now() < seconds:
        await asyncio.sleep(0.02)
        for address in addresses:
            with suppress(StepFailed):
                backoff.admit(address)
                times.append(now())
                backoff.note_failure(address, REFUSED)
    return times


@pytest.mark.parametrize("count", [1, 3, 12])
@in_virtual_time
async def test_the_rate_does_not_depend_on_the_number_of_brokers(count):
    times = await fail(Backoff(), [Address("broker", port) for port in range(count)], 30)
    assert 3 <= sum(time > 10 for time in times) / 20 <= 5


@in_virtual_time
async def test_pauses_grow_and_are_random():
    pauses = [round(late - early, 2) for early, late in itertools.pairwise(await fail(Backoff(), [FIRST], 20))]
    assert max(pauses[:3]) < max(pauses[:50]) < 0.15 < min(pauses[-40:]) < max(pauses[-40:]) < 0.3


@in_virtual_time
async def test_a_pause_holds_only_its_address_and_ends_when_another_returns():
    backoff = Backoff()
    await fail(backoff, [FIRST, SECOND], 5)
    backoff.note_failure(FIRST, REFUSED)
    backoff.admit(THIRD)
    backoff.resume(THIRD)
    with pytest.raises(StepFailed):
        backoff.admit(FIRST)
    backoff.resume(SECOND)
    backoff.admit(FIRST)


@in_virtual_time
async def test_a_new_leader_has_no_pause():
    partition = VirtualCluster(elected_at=5).build_partition(THIRD)
    await partition.describe()
    await asyncio.sleep(1)
    await fail(partition.brokers.backoff, [SECOND], 5)
    partition.brokers.backoff.note_failure(SECOND, REFUSED)
    await partition.describe()
    assert (await partition.connect(partition.brokers.create_link(SECOND))).alive
