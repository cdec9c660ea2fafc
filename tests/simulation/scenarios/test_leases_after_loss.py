"""The keys of a lease whose record the log has lost expire, but not early."""

import asyncio

from sharedlogkv_replica.core.lease.leases import LOST_LEASE
from tests.simulation.scenarios.scenario import scenario
from tests.simulation.scenarios.test_access_after_loss import restart_all

alone = scenario(replicas=1, seeds=[1])

KEYS = ("lock", "%00lock")


async def take_locks(store, ttl_seconds):
    """Return the replica, a lease, and the offset between its grant and its keys."""
    [replica] = store.replicas
    lease = await (await replica.connect()).grant(ttl_seconds)
    between = store.broker.end
    for key in KEYS:
        assert (await replica.ask("PUT", f"/v1/kv/{key}?lease={lease}", body=b"")).status == 204
    return replica, lease, between


async def read_locks(replica):
    return {(await replica.ask("GET", f"/v1/kv/{key}")).status for key in KEYS}


async def keep_alive(replica, lease):
    assert (await replica.ask("POST", f"/v1/leases/{lease}/keepalive", body=b"")).status == 200


@alone
async def test_a_leader_that_has_a_lost_lease_writes_it_again_with_its_time_to_live(store):
    replica, lease, beginning = await take_locks(store, 10)
    store.broker.delete_before(beginning)
    for _ in range(5):
        await keep_alive(replica, lease)
        await asyncio.sleep(3)
    await restart_all(store, first_offset=beginning)
    assert await read_locks(replica) == {200}
    await asyncio.sleep(12)
    assert await read_locks(replica) == {404}


@alone
async def test_a_lease_that_no_replica_has_is_replaced_once_the_loss_is_accepted(store):
    replica, lease, beginning = await take_locks(store, 10)
    await restart_all(store, lambda: store.broker.delete_before(beginning))
    await asyncio.sleep(5)
    assert (await read_locks(replica), len(replica.app.replica.store.leases.granted)) == ({200}, 0)

    await restart_all(store, first_offset=beginning)
    await asyncio.sleep(5)
    await keep_alive(replica, lease)
    await asyncio.sleep(LOST_LEASE.ttl_seconds - 1)
    assert await read_locks(replica) == {200}
    await asyncio.sleep(3)
    assert await read_locks(replica) == {404}
