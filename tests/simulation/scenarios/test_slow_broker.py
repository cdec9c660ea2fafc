"""Stores on a broker that needs some hundred milliseconds for each append, as brokers on object storage do.

Each store has the settings that `check-kafka` names for its broker.
"""

import asyncio
import math
from functools import partial

import pytest

from sharedlogkv_replica.kafka_check.latency import DEFAULTS_FIT_SECONDS, choose_settings, choose_ttl_seconds
from tests.simulation.scenarios.load import LINEARIZABLE, now, using
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.support.background import in_background


def on_broker(append_seconds, **options):
    """Return the decorator of a scenario whose script starts the store."""
    return scenario(replicas=0, seeds=(1,), **choose_settings(append_seconds), **options)


async def start(store, *, write_seconds=0.0, answer_seconds=0.0):
    store.broker.draw_write_seconds = write_seconds if callable(write_seconds) else lambda: write_seconds
    store.broker.draw_answer_seconds = lambda: answer_seconds
    for _ in range(3):
        store.add_replica()
    await store.start()


async def keep_lease(replica, ttl_seconds):
    """Renew a lease three times in its TTL. Each confirmation must arrive before the previous one runs out."""
    client, sent_at = await replica.connect(), now()
    lease = await client.grant(ttl_seconds)
    while True:
        await asyncio.sleep(sent_at + ttl_seconds / 3 - now())
        valid_until, sent_at = sent_at + ttl_seconds, now()
        assert (await client.ask("POST", f"/v1/leases/{lease}/keepalive", body=b"")).status == 200
        assert now() < valid_until


async def check_store(store, append_seconds):
    """Check that the leader stays and all requests succeed, and that a write outlasts each kind of failover."""
    replicas = await find_roles(store)
    claims = store.broker.epochs
    async with using(store, replicas, writers=0):
        await asyncio.sleep(6 * append_seconds)
    keeper = partial(keep_lease, replicas[1], choose_ttl_seconds(append_seconds))
    async with using(store, replicas, writers=3), in_background(keeper):
        for _ in range(7):
            await asyncio.sleep(2.3 * append_seconds)
            assert (await replicas[0].status())["leader"]["leaseHolds"]
            assert await replicas[2].metric("slkv_replica_lag_seconds") < 1 + append_seconds
    assert store.broker.epochs == claims

    for fault in ("stop", "kill", "freeze"):
        leader, follower, _ = await find_roles(store)
        stopping = asyncio.create_task(leader.stop()) if fault == "stop" else None
        if fault == "kill":
            leader.kill()
        if fault == "freeze":
            leader.process.pause()
        await asyncio.sleep(0.01)
        assert (await follower.ask("PUT", "/v1/kv/fault", body=fault.encode(), idempotency_key=fault)).status == 204
        if stopping is not None:
            await stopping
        leader.kill()
        await store.start()
        assert (await leader.status())["start"]["source"] == "peer"
        assert (await leader.ask("GET", f"/v1/kv/fault?{LINEARIZABLE}")).body == fault.encode()


@on_broker(DEFAULTS_FIT_SECONDS)
async def test_a_store_needs_no_settings_up_to_the_limit_that_check_kafka_has(store):
    await start(store, write_seconds=DEFAULTS_FIT_SECONDS)
    await check_store(store, DEFAULTS_FIT_SECONDS)


@on_broker(0.3)
async def test_a_store_works_if_readers_see_a_batch_long_before_its_acknowledgement(store):
    await start(store, answer_seconds=0.3)
    await check_store(store, 0.3)


@on_broker(0.75)
async def test_a_store_works_if_some_appends_take_twice_as_long_as_those_that_were_measured(store):
    chance = store.world.chance("appends")
    await start(store, write_seconds=lambda: min(1.5, chance.lognormvariate(math.log(0.3), 0.7)))
    await check_store(store, 0.75)


@on_broker(1.5)
async def test_a_store_works_with_appends_that_take_longer_than_a_heartbeats_interval(store):
    await start(store, write_seconds=1.5)
    await check_store(store, 1.5)


@on_broker(DEFAULTS_FIT_SECONDS, write_mode="Leaderless")
async def test_a_store_without_a_leader_needs_no_settings_up_to_the_same_limit(store):
    await start(store, write_seconds=DEFAULTS_FIT_SECONDS)
    await asyncio.sleep(3)
    async with using(store, store.replicas, writers=3):
        await asyncio.sleep(8)


@on_broker(DEFAULTS_FIT_SECONDS, write_mode="Leaderless")
async def test_reads_time_out_without_settings_beyond_the_limit(store):
    await start(store, write_seconds=1.5 * DEFAULTS_FIT_SECONDS)
    await asyncio.sleep(3)
    with pytest.raises(AssertionError, match="needs within 1 s"):
        async with using(store, store.replicas, writers=3):
            await asyncio.sleep(3)


@on_broker(0.3)
async def test_a_thousand_clients_put_more_than_2000_times_a_second_beside_linearizable_reads(store):
    await start(store, write_seconds=0.3)
    replicas, chance, written_at = await find_roles(store), store.world.chance("pauses"), []
    claims = store.broker.epochs

    def note(record):
        if record[1].startswith(b"key-"):
            written_at.append(store.world.scheduler.now)  # the same for all records of a batch

    store.broker.listeners.append(note)

    async def put(number):
        client = await replicas[number % 3].connect()
        await asyncio.sleep(chance.uniform(0, 0.3))
        while True:
            assert (await client.ask("PUT", f"/v1/kv/key-{number}", body=bytes(100))).status == 204
            await asyncio.sleep(chance.uniform(0.01, 0.04))  # a loaded client, or one in another region

    async with using(store, replicas, writers=0):
        await asyncio.sleep(3)  # the leader learns that the log is slow, and writes its first summary
        async with in_background(*(partial(put, number) for number in range(1000))):
            await store.until(lambda: len(written_at) > 4000, "four puts of each client")
    begin, end = written_at[1000], written_at[-1]
    assert sum(at > begin for at in written_at) / (end - begin) > 2000
    assert store.broker.epochs == claims
