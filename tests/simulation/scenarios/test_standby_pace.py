"""Each kind of client work ends a standby's rest. The simulated log never rests, so a task stands in for its reader."""

import asyncio
import contextlib

from sharedlogkv_replica.log.standby_pace import REST_SECONDS
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.log import BROKER_HOST
from tests.support.replica.http import request


@contextlib.asynccontextmanager
async def ending_rest(leader, standby):
    """Let the standby rest again and again. A write at the leader must not cut a rest short, and the block must."""
    pace, rest_seconds = standby.app.replica.follower.standby_pace, []

    async def keep_resting():
        loop = asyncio.get_running_loop()
        while not is_over:
            began = loop.time()
            await pace.rest()
            rest_seconds.append(round(loop.time() - began, 6))

    is_over = False
    standby.process.create_task(keep_resting())
    assert (await leader.ask("PUT", "/v1/kv/key", body=b"value")).status == 204
    await asyncio.sleep(5.25 * REST_SECONDS)
    assert min(rest_seconds) >= REST_SECONDS
    assert not pace.is_watched()
    yield pace
    await asyncio.sleep(5 * REST_SECONDS)
    is_over = True
    assert min(rest_seconds) < REST_SECONDS


@scenario(replicas=2, seeds=[1])
async def test_a_read_ends_the_rest(store):
    leader, standby = await find_roles(store)
    async with ending_rest(leader, standby):
        assert (await standby.ask("GET", "/v1/kv/key?consistency=eventual")).body == b"value"


@scenario(replicas=2, seeds=[1])
async def test_a_waiting_read_ends_the_rest_and_prevents_the_next(store):
    leader, standby = await find_roles(store)
    async with ending_rest(leader, standby) as pace:
        store.world.network.cut((BROKER_HOST, standby.address))
        assert (await leader.ask("PUT", "/v1/kv/key", body=b"new")).status == 204
        client = await standby.connect()
        await client.send(request("GET", "/v1/kv/key?consistency=linearizable"))
    assert pace.is_watched()
    store.world.network.heal((BROKER_HOST, standby.address))
    assert (await client.reply()).body == b"new"
    assert not pace.is_watched()


@scenario(replicas=2, seeds=[1])
async def test_a_watch_ends_the_rest_and_prevents_the_next(store):
    leader, standby = await find_roles(store)
    async with ending_rest(leader, standby) as pace:
        client = await standby.connect()
        await client.send(request("GET", "/v1/watch?prefix=other"))
    assert pace.is_watched()


@scenario(replicas=2, seeds=[1])
async def test_a_forwarded_write_ends_the_rest(store):
    leader, standby = await find_roles(store)
    async with ending_rest(leader, standby):
        assert (await standby.ask("PUT", "/v1/kv/key", body=b"new")).status == 204


@scenario(seeds=[1])
async def test_the_notice_of_a_handover_to_another_replica_ends_the_rest(store):
    leader, successor, standby = await find_roles(store)

    async def transfer():
        await leader.app.replica.transfer(successor.name)

    async with ending_rest(leader, standby):
        leader.process.create_task(transfer())
        await store.until(lambda: successor.has_term, "the handover", seconds=5)
