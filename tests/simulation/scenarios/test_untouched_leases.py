"""Many leases without a keepalive share the records of the lease clock. They end, but not early."""

import asyncio

from sharedlogkv_replica.core.lease.lease_records import LEASE_CLOCK_KEY, LEASE_KEY_PREFIX
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_access_after_loss import restart_all
from tests.simulation.scenarios.test_start_from_peer import join

LEASES = 100
TTL_SECONDS = 90
TERM_SECONDS = 15


async def put_keys(store):
    """Put keys with a time to live. Return the leader, and the lease of the key `lock`."""
    leader = (await find_roles(store))[0]
    puts = [{"put": f"sessions/{number}", "value": "", "ttl": TTL_SECONDS} for number in range(LEASES - 1)]
    await (await leader.connect()).transact({"then": puts})
    return leader, (await leader.ask("PUT", f"/v1/kv/lock?ttl={TTL_SECONDS}", body=b"")).header("slkv-lease")


async def remaining_seconds(replica, lease):
    return (await replica.ask("GET", f"/v1/leases/{lease}")).json["remainingSeconds"]


async def keep_alive(replica, lease):
    assert (await replica.ask("POST", f"/v1/leases/{lease}/keepalive", body=b"")).status == 200


def count_records(store, prefix):
    return sum(key.startswith(prefix) for _, key, _, _ in store.broker.records)


@scenario(replicas=1)
async def test_untouched_leases_write_a_few_records_and_end_on_time(store):
    leader, _ = await put_keys(store)
    await asyncio.sleep(TTL_SECONDS - 1)
    assert (len(await leader.items()), count_records(store, LEASE_KEY_PREFIX)) == (LEASES, LEASES)
    assert 0 < count_records(store, LEASE_CLOCK_KEY) < 8
    await asyncio.sleep(2)
    assert await leader.items() == {}


@scenario(replicas=0)
async def test_untouched_leases_end_although_each_short_term_begins_with_a_compacted_log(store):
    store.broker.compaction_lag_seconds = 10  # replicas read this setting at their start
    store.add_replica()
    await store.start()
    began_at = asyncio.get_running_loop().time()
    leader, _ = await put_keys(store)
    while len(await leader.items()) == LEASES:
        assert asyncio.get_running_loop().time() - began_at < 3 * TTL_SECONDS
        assert count_records(store, LEASE_KEY_PREFIX) == LEASES
        leader = await restart_all(store, store.broker.compact)
        await asyncio.sleep(TERM_SECONDS)
    assert asyncio.get_running_loop().time() - began_at >= TTL_SECONDS
    assert count_records(store, LEASE_CLOCK_KEY) < 5, "compaction has removed the others"


@scenario(replicas=1)
async def test_a_leader_that_has_started_from_a_peer_continues_the_clock(store):
    leader, lease = await put_keys(store)
    await asyncio.sleep(2 * TERM_SECONDS)
    new, start = await join(store)
    assert start["source"] == "peer"
    leader.kill()
    await find_roles(store)
    assert TTL_SECONDS - 3 * TERM_SECONDS < await remaining_seconds(new, lease) < TTL_SECONDS - TERM_SECONDS


@scenario(replicas=1)
async def test_a_keepalive_before_the_first_record_of_the_clock_holds_under_the_next_leader(store):
    leader, lease = await put_keys(store)
    while not count_records(store, LEASE_CLOCK_KEY):
        await keep_alive(leader, lease)
        await asyncio.sleep(1)
    assert count_records(store, LEASE_KEY_PREFIX) == LEASES + 1
    assert await remaining_seconds(await restart_all(store), lease) > TTL_SECONDS - 2


@scenario(replicas=1)
async def test_a_keepalive_holds_although_the_log_loses_its_record_and_keeps_the_clock(store):
    leader, lease = await put_keys(store)
    await asyncio.sleep(2 * TERM_SECONDS)
    end = store.broker.end
    await keep_alive(leader, lease)
    store.broker.lose_from(end)
    await store.until(lambda: leader.logged("stopped following the log"), "the replay")
    await find_roles(store)
    assert await remaining_seconds(leader, lease) > TTL_SECONDS - 5
