"""Locks and elections of the Python client at a real replica. tests/property has the faults."""

import asyncio

import pytest

from sharedlogkv.client import ConditionFailed, Leader, LeaseLost, LockLost, Put, Store
from tests.integration.client.client_stores import UNHEDGED_SECONDS, proxied
from tests.support.replica.http import Service

pytestmark = pytest.mark.asyncio


async def test_many_contenders_lose_no_increment_although_answers_are_lost(replica: Service, store: Store) -> None:
    numbers: list[int] = []

    async def increment(distant: Store) -> None:
        async with distant.lock(b"counted/\xff", ttl_seconds=60) as lock:
            item = await distant.get("counted/sum")
            proxy.answers_to_cut += len(numbers) % 20 == 0
            await distant.transaction(if_=[lock.guard], then=[Put("counted/sum", (item.value if item else b"") + b"+")])
            numbers.append(lock.fencing_number)

    async with proxied(replica) as (proxy, url), Store(url, timeout_seconds=UNHEDGED_SECONDS) as distant:
        await asyncio.gather(*(increment(distant) for _ in range(70)))
    assert numbers == sorted(set(numbers))
    assert [item.value for item in await store.list("counted/")] == [b"+" * 70]


async def test_a_holder_whose_key_is_deleted_is_interrupted_and_fenced(store: Store) -> None:
    with pytest.raises(LockLost, match="was deleted"):  # noqa: PT012 -- the block is interrupted
        async with asyncio.timeout(30), store.lock("broken", ttl_seconds=600) as lock:
            await store.delete(lock.key)
            await asyncio.Event().wait()
    with pytest.raises(ConditionFailed):
        await store.transaction(if_=[lock.guard], then=[Put("broken/report", "")])
    assert lock.lease.id not in {lease.id for lease in await store.leases.list()}


async def test_the_loss_of_another_lease_in_the_block_is_not_taken_for_a_lost_lock(store: Store) -> None:
    error = LeaseLost("another lease")
    with pytest.raises(LeaseLost) as raised:
        async with store.lock("nested", ttl_seconds=600):
            raise error
    assert raised.value is error


async def test_an_observer_sees_each_leader_once(store: Store) -> None:
    election, leaders = store.election("elected"), []
    seen = election.observe()

    async def lead(name: str) -> None:
        async with store.election("elected").campaign(name, ttl_seconds=60) as lock:
            leaders.append(Leader(name.encode(), lock.fencing_number))
            assert await election.leader() == leaders[-1]

    async with asyncio.timeout(60), store.election("elected/nested").campaign("other", ttl_seconds=60):
        assert await anext(seen) is None
        await asyncio.gather(*map(lead, ("ada", "bob", "cyd")))
        observed = []
        while len(observed) < 3:
            observed += filter(None, [await anext(seen)])
        assert (observed, await anext(seen), await election.leader()) == (leaders, None, None)
    await seen.aclose()
