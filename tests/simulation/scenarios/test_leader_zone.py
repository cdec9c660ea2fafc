"""The leader moves to the zone of the partition's broker. `tests/property/test_placement.py` has the rarer cases."""

import asyncio

import pytest

from tests.chaos.http_client import ADMIN_PORT
from tests.simulation.scenarios.load import using
from tests.simulation.scenarios.scenario import find_roles, scenario

MOVES = "the leader hands over to a replica in the zone of the partition's broker"

with_zones = scenario(replicas=0, seeds=(1,), has_admin=True)


async def start(store, zones, **last_options):
    """Start a replica in each of the zones. The first one leads, and the partition is in the zone `a`."""
    store.broker.zone = "a"
    for number, zone in enumerate(zones, start=1):
        store.add_replica().options.update(zone=zone, **(last_options if number == len(zones) else {}))
        await store.start()
        await find_roles(store)
    return store.replicas


async def read_placement(replica):
    leader = (await replica.status())["leader"]
    return leader["placement"], leader["handoverCause"]


async def choose(leader, name):
    assert (await leader.ask("POST", f"/leader/transfer?to={name}", port=ADMIN_PORT)).status == 200


@with_zones
async def test_a_new_store_moves_its_leader_without_a_failed_request_and_says_why(store):
    far, near = await start(store, "ba")
    await asyncio.sleep(9)
    async with using(store, store.replicas, writers=2):
        await store.until(lambda: near.has_term, "the move", seconds=4)
        await asyncio.sleep(0.5)
    assert await read_placement(near) == ("InZone", "zone")
    assert [(each["zone"], each["broker_zone"], each["successor"]) for each in far.logged(MOVES)] == [
        ("b", "a", near.name)
    ]


@with_zones
async def test_a_leader_that_stops_prefers_the_zone_at_once(store):
    first, _, near = await start(store, "bca")
    await asyncio.sleep(2)
    await first.stop()
    await find_roles(store)
    assert await read_placement(near) == ("InZone", "ineligible")


@with_zones
async def test_a_transfer_out_of_the_zone_lasts(store):
    near, far = await start(store, "ab")
    await asyncio.sleep(2)
    await choose(near, "")
    await asyncio.sleep(15)
    assert await read_placement(far) == ("Chosen", "chosen")


@with_zones
async def test_a_choice_of_the_present_leader_outlasts_a_restart_of_the_store(store):
    (far,) = await start(store, "b")
    await choose(far, far.name)
    await asyncio.sleep(2)
    await far.stop()
    store.broker.compact_below(store.broker.end)
    await store.start()
    await find_roles(store)
    await start(store, "a")
    await asyncio.sleep(15)
    assert await read_placement(far) == ("Chosen", "ineligible")


@with_zones
async def test_a_choice_cancels_a_move_that_has_begun(store):
    far, near = await start(store, "ba")
    store.broker.epoch_seconds = 0.3
    await store.until(lambda: far.logged(MOVES), "the move to begin")
    await choose(far, far.name)
    await asyncio.sleep(2)
    assert await read_placement(far) == ("Chosen", None)
    assert not near.logged("became the leader")


@with_zones
async def test_a_replica_that_its_peers_cannot_reach_is_no_successor(store):
    far, _ = await start(store, "ba", **{"peer-address": "replica2:1"})
    await asyncio.sleep(15)
    assert await read_placement(far) == ("ReplicasSettling", None)
    assert far.logged("the leader stays, because the replica in the broker's zone is unavailable")


@pytest.mark.slow
@with_zones
async def test_a_successor_that_cannot_prepare_gets_three_attempts_and_ends_no_term(store):
    far, _ = await start(store, "ba")
    store.broker.epoch_seconds = 2.0
    await asyncio.sleep(60)
    assert await read_placement(far) == ("BackingOff", None)
    assert (len(far.logged(MOVES)), len(far.logged("became the leader"))) == (3, 1)


@pytest.mark.slow
@with_zones
async def test_a_successor_that_is_cut_off_or_dies_gets_the_leadership_late(store):
    far, near = await start(store, "ba")
    with near.cut_from_log():
        await asyncio.sleep(30)
    assert not far.logged(MOVES)
    await store.until(lambda: near.has_term, "the move", seconds=20)
    near.kill()
    await asyncio.sleep(10)
    await store.start()
    await asyncio.sleep(280)
    assert (await read_placement(far))[0] == "BackingOff"
    await store.until(lambda: near.has_term, "the second move", seconds=20)


@pytest.mark.slow
@with_zones
async def test_a_rollout_during_a_restart_of_the_broker_keeps_the_zone_and_a_lasting_move_is_followed(store):
    old = list(await start(store, "ab"))
    await asyncio.sleep(2)
    store.broker.zone = "b"
    new = [store.add_replica(), store.add_replica()]
    for former, replica in zip(reversed(old), new, strict=True):
        replica.options["zone"] = former.options["zone"]
        replica.start()
        await asyncio.sleep(15)
        await former.stop()
    await asyncio.sleep(570)
    assert await read_placement(new[1]) == ("PartitionSettling", "ineligible")
    await store.until(lambda: new[0].has_term, "the move", seconds=30)
    assert [len(replica.logged("became the leader")) for replica in store.replicas] == [1, 0, 1, 1]
