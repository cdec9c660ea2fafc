"""Leases of the Python client."""

import asyncio

import pytest

from sharedlogkv.client import Lease, LeaseLost, LeaseNotFound, Store
from tests.integration.client.client_stores import next_change, proxied
from tests.support.replica.http import Service

pytestmark = pytest.mark.asyncio


async def test_a_lease_is_granted_and_revoked_once_although_answers_are_lost(replica: Service) -> None:
    async with proxied(replica) as (proxy, url), Store(url) as store:
        before = await store.leases.list()
        proxy.answers_to_cut = 1
        lease = await store.leases.grant(60)
        assert set(await store.leases.list()) == {*before, Lease(lease.id, 60)}
        assert (await store.put(b"granted/\xff", "1", lease=lease.id)).lease == lease.id
        assert await store.leases.keep_alive(lease.id) == lease
        status = await store.leases.get(lease.id)
        assert status.keys == ("granted/\udcff",)
        assert 0 < status.remaining_seconds <= 60
        proxy.answers_to_cut = 1
        await store.leases.revoke(lease.id)
        assert await store.get(b"granted/\xff") is None
        with pytest.raises(LeaseNotFound):
            await store.leases.keep_alive(lease.id)


async def test_a_held_lease_outlives_its_ttl_and_ends_with_the_block(store: Store) -> None:
    async with store.leases.hold(5) as lease, store.watch(key="held/timer") as timer:
        await store.put("held/key", "1", lease=lease.id)
        await store.put("held/timer", "1", ttl_seconds=5)
        while (await next_change(timer)).events[0].item is not None:
            pass
        item = await store.get("held/key")
        assert item is not None
        assert item.lease == lease.id
        assert lease.remaining_seconds > 0
    assert await store.get("held/key") is None
    assert lease.remaining_seconds == 0


async def test_the_holder_is_interrupted_before_an_unreachable_lease_expires(replica: Service) -> None:
    loop = asyncio.get_running_loop()
    was_in_time = loop.create_future()

    async def hold(distant: Store) -> None:
        task = asyncio.current_task()
        assert task is not None
        async with distant.leases.hold(5) as lease:
            earliest_expiry = lease._renewal.confirmed_at + 5
            proxy.is_closing = True
            proxy.freeze()
            # The timers of a loop fire in their order, also on a busy machine.
            loop.call_at(earliest_expiry, lambda: was_in_time.set_result(task.cancelling() or task.done()))
            await asyncio.Event().wait()

    async with proxied(replica) as (proxy, url), Store(url) as distant:
        with pytest.raises(LeaseLost, match="may be lost"):
            await asyncio.create_task(hold(distant))
        assert await asyncio.wait_for(was_in_time, 10)


async def test_the_holder_of_a_revoked_lease_is_interrupted(store: Store, monkeypatch) -> None:
    monkeypatch.setattr("sharedlogkv.client.keepalives.KEEPALIVE_FRACTION", 0.001)

    async def hold() -> None:
        async with store.leases.hold(60) as lease:
            await store.leases.revoke(lease.id)
            await asyncio.Event().wait()

    with pytest.raises(LeaseLost, match="lease-not-found"):
        await hold()


async def test_a_timeout_inside_the_block_is_not_taken_for_a_lost_lease(store: Store) -> None:
    with pytest.raises(TimeoutError):
        async with store.leases.hold(60) as lease, asyncio.timeout(0):
            await asyncio.Event().wait()
    assert lease.id not in {other.id for other in await store.leases.list()}
