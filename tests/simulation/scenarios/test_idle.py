"""An idle store sets few timers, and its clients notice nothing of this."""

import asyncio
import collections

import pytest

from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.replication.resources.shortage_limiter import MEASURE_SECONDS
from tests.chaos.http_client import ADMIN_PORT
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.log import BROKER_HOST

SETTLE_SECONDS = 5
LAG_PROBES = "slkv_replica_event_loop_lag_seconds_count"


def record_timers(replica):
    """Return a counter that gets the time of each timer callback of the replica from now on, in milliseconds."""
    process, call_at, times = replica.process, replica.process.call_at, collections.Counter()

    def call_and_count(when, callback, *arguments, **options):
        def fire():
            times[round(when * 1000)] += 1
            callback(*arguments)

        return call_at(when, fire, **options)

    process.call_at = call_and_count
    return times


@scenario(etcd_port=ETCD_PORT)
async def test_timers_wake_an_idle_replica_a_few_times_a_second_despite_probes_and_open_watches(store):
    replicas = await find_roles(store)
    for replica in replicas:
        (await replica.connect()).writer.write(b"GET /v1/watch?prefix=a HTTP/1.1\r\nHost: store\r\n\r\n")
    await asyncio.sleep(SETTLE_SECONDS)
    timers, seconds = [record_timers(replica) for replica in replicas], 20
    for _ in range(seconds // 2):
        assert [(await each.ask("GET", "/readyz", port=ADMIN_PORT)).status for each in replicas] == [200] * 3
        await asyncio.sleep(2)
    leader, *followers = [len(times) / seconds for times in timers]
    assert max(followers) <= 3, "the ticks, and little else"
    assert leader <= 5, "also the heartbeats, and the rests of its reader"
    assert max(times.total() for times in timers) / seconds <= 20


@scenario()
async def test_a_write_at_one_replica_brings_back_the_pace_of_all(store):
    replicas = await find_roles(store)
    await asyncio.sleep(SETTLE_SECONDS)
    before = [await replica.metric(LAG_PROBES) for replica in replicas]
    assert (await replicas[1].ask("PUT", "/v1/kv/key", body=b"value")).status == 204
    await asyncio.sleep(idle.IDLE_AFTER_SECONDS)
    assert [await replica.metric(LAG_PROBES) for replica in replicas] == pytest.approx([n + 19 for n in before], abs=3)


@scenario()
async def test_a_leader_measures_its_memory_while_forwarded_writes_wait_for_the_log(store):
    replicas = leader, follower, _ = await find_roles(store)
    await asyncio.sleep(SETTLE_SECONDS)
    links = [(replica.address, BROKER_HOST) for replica in replicas]
    store.world.network.cut(*links)
    put = asyncio.create_task(follower.ask("PUT", "/v1/kv/key", body=b"value"))
    for _ in range(2):
        await asyncio.sleep(0.3)
        leader.meter.used_bytes += 1
        await asyncio.sleep(2 * MEASURE_SECONDS)
        assert leader.app.replica.budget.used_bytes == leader.meter.used_bytes
    store.world.network.heal(*links)
    assert (await put).status == 204


@scenario()
async def test_a_lease_of_an_idle_store_ends_on_time(store):
    _, follower, _ = await find_roles(store)
    await asyncio.sleep(SETTLE_SECONDS)
    lease = (await follower.ask("POST", "/v1/leases?ttl=7")).json["id"]
    assert (await follower.ask("PUT", f"/v1/kv/key?lease={lease}", body=b"value")).status == 204
    await asyncio.sleep(6.9)
    assert len(follower.app.replica.store) == 1
    await store.until(lambda: len(follower.app.replica.store) == 0, "the end of the lease", seconds=0.6)


@scenario()
async def test_idle_standbys_replace_a_frozen_leader_as_soon_as_busy_ones(store):
    leader, *followers = await find_roles(store)
    await asyncio.sleep(SETTLE_SECONDS + store.world.scheduler.chance.random())
    with leader.paused():
        await store.until(lambda: any(each.has_term for each in followers), "another leader", seconds=1.7)


@scenario(replicas=1)
async def test_an_idle_replica_notices_a_replaced_log_within_a_second(store):
    [replica] = await find_roles(store)
    await asyncio.sleep(SETTLE_SECONDS + store.world.scheduler.chance.random())
    store.broker.log_id = "another"
    await store.until(lambda: not replica.app.replica.state.follows_log, "the detachment", seconds=1.1)
