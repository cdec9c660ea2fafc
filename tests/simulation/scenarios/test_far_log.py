"""Stores whose log is far away, slow to connect, or behind a thin link. The replicas are close to each other."""

import asyncio
from unittest import mock

from sharedlogkv_replica.errors import LogUnavailable
from tests.simulation.scenarios.load import now, using
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.log import BROKER_HOST
from tests.support.log.memory import FaultyLog

TWO_MEGABITS = 250_000  # in bytes


def empty_store(**options):
    return scenario(replicas=0, seeds=(1,), **options)


async def start(store, *, replicas=3, round_trip_seconds=0.0):
    for _ in range(replicas):
        host = store.add_replica().address
        store.world.network.slow |= dict.fromkeys([(host, BROKER_HOST), (BROKER_HOST, host)], round_trip_seconds / 2)
    await store.start()


async def put(replica, size_bytes=1):
    return (await replica.ask("PUT", "/v1/kv/key", body=bytes(size_bytes))).status


async def check_first_claim(store):
    await start(store, replicas=1, round_trip_seconds=0.4)
    [leader] = await find_roles(store)
    assert await put(leader) == 204
    assert len(leader.logged("claiming the leadership")) == 1


@empty_store()
async def test_the_first_claim_holds_if_connecting_takes_longer_than_a_claim_may(store):
    store.broker.connect_seconds = 15
    await check_first_claim(store)


@empty_store()
async def test_the_first_claim_holds_if_its_epoch_takes_longer_than_two_leases(store):
    store.broker.epoch_seconds = 7
    await check_first_claim(store)


async def measure_failover(store):
    """Use the store without an election, and kill the leader. Return the pause of the writes in seconds."""
    leader, follower, _ = replicas = await find_roles(store)
    assert await put(follower) == 204
    claims = store.broker.epochs
    async with using(store, replicas, writers=3):
        await asyncio.sleep(5)
    assert store.broker.epochs == claims
    leader.kill()
    killed_at = now()
    await asyncio.sleep(0.01)
    assert await put(follower) == 204
    return now() - killed_at


@empty_store()
async def test_a_killed_leader_pauses_writes_for_less_than_two_seconds_at_150_ms(store):
    await start(store, round_trip_seconds=0.15)
    assert await measure_failover(store) < 2


@empty_store()
async def test_a_store_needs_no_settings_at_400_ms(store):
    await start(store, round_trip_seconds=0.4)
    await measure_failover(store)


@empty_store(write_mode="Leaderless")
async def test_a_store_without_a_leader_needs_no_settings_at_150_ms(store):
    await start(store, round_trip_seconds=0.15)
    async with using(store, store.replicas, writers=3):
        await asyncio.sleep(3)


@empty_store(lease_seconds=6)
async def test_a_leader_that_is_cut_off_hands_over_at_600_ms(store):
    for _ in range(2):
        await start(store, replicas=1, round_trip_seconds=0.6)
        await find_roles(store)
    leader, follower = store.replicas
    with leader.cut_from_log():
        await store.until(lambda: follower.has_term, "a new leader", seconds=10)
    assert [line["reason"] for line in leader.logged("stepped down as the leader")] == ["cut_off"]


@empty_store()
async def test_a_leader_that_dies_without_a_hint_is_replaced_at_1200_ms(store):
    store.world.network.cut(("replica1", "replica2"), ("replica2", "replica1"))
    await start(store, replicas=1, round_trip_seconds=1.2)
    [leader] = await find_roles(store)
    await start(store, replicas=1, round_trip_seconds=1.2)
    leader.kill()
    await store.until(lambda: store.replicas[1].has_term, "a new leader", seconds=15)


@scenario(replicas=2, seeds=(1,))
async def test_uploads_that_take_longer_than_the_lease_cause_no_election(store):
    _, follower = await find_roles(store)
    store.broker.upload_bytes_per_second, claims = TWO_MEGABITS, store.broker.epochs
    assert [await put(follower, 1_000_000) for _ in range(3)] == [204] * 3
    assert store.broker.epochs == claims


@scenario(replicas=2, seeds=(1,), write_timeout_seconds=20)
async def test_an_upload_may_take_as_long_as_the_write_timeout(store):
    leader, _ = await find_roles(store)
    store.broker.upload_bytes_per_second, claims = TWO_MEGABITS / 4, store.broker.epochs
    assert await put(leader, 1_000_000) == 204
    assert store.broker.epochs == claims


@empty_store(write_mode="Leaderless", write_timeout_seconds=20)
async def test_an_upload_without_a_leader_may_take_as_long_as_the_write_timeout(store):
    await start(store, replicas=1)
    store.broker.upload_bytes_per_second = TWO_MEGABITS / 4
    assert await put(store.replicas[0], 1_000_000) == 204


@scenario(replicas=2, seeds=(1,))
async def test_linearizable_reads_succeed_while_many_clients_fill_a_thin_link(store):
    replicas = await find_roles(store)
    store.broker.upload_bytes_per_second = TWO_MEGABITS
    assert await put(replicas[0], 100_000) == 204
    async with using(store, replicas, writers=0):
        assert set(await asyncio.gather(*(put(replicas[0], 25_000) for _ in range(40)))) == {204}


@scenario(replicas=1, seeds=(1,), lease_seconds=3)
async def test_a_finished_upload_does_not_prolong_the_term_of_a_leader_that_is_cut_off(store):
    [leader] = await find_roles(store)
    assert await put(leader, 1_000_000) == 204  # the reader may be faster than the acknowledgement
    await store.until(lambda: leader.app.replica.committer.in_flight is None, "the acknowledgement")
    with leader.cut_from_log():
        await store.until(lambda: not leader.has_term, "the end of the term after two leases", seconds=6.5)


@scenario(replicas=1, seeds=(1,), lease_seconds=3)
async def test_refused_uploads_do_not_prolong_a_term(store):
    [leader] = await find_roles(store)
    with mock.patch.object(FaultyLog, "_append_batch", side_effect=LogUnavailable("too few replicas")):
        for _ in range(7):
            assert await put(leader, 200_000) == 503
            await asyncio.sleep(1)
        assert not leader.has_term
