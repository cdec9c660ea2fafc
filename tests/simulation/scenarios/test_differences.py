"""A replica's map is wrong: it is noticed and replaced, while the other replicas serve."""

import asyncio
from dataclasses import replace

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, decode_control_record, encode_control_record
from sharedlogkv_replica.core.digests import Sums
from sharedlogkv_replica.replication.repair import recounter
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.support.eventually import eventually
from tests.support.replica import damage

KEY, VALUE = b"colour", b"red"


async def fill(store):
    """Write the key, and wait until all replicas have it and match. Return them, the leader first."""
    replicas = await find_roles(store)
    assert (await replicas[0].ask("PUT", "/v1/kv/colour", body=VALUE)).status == 204
    await store.until(lambda: all(each.app.replica.store.get(KEY) for each in replicas), "the key")
    await asyncio.sleep(2)
    assert [(await each.status())["digest"] for each in replicas] == [{"state": "matches"}] * len(replicas)
    return replicas


async def recount(replica):
    """Make the next pass of the slow check now, instead of within minutes."""
    task = replica.process.create_task(recounter.recount_once(replica.app.replica.state))
    await eventually(task.done, every_seconds=0.05, what="the recount")


def count_replays(replicas):
    return [len(each.logged("stopped following the log")) for each in replicas]


async def wait_for_repair(store):
    """Wait until all replicas have the true value and no report. At most one of them may be out of service."""
    running = [each for each in store.replicas if each.runs]

    def is_repaired():
        assert sum(not each.is_ready for each in running) <= 1
        states = [each.app.replica.state for each in running]
        return all(
            state.has_map and not state.difference_reports and (state.store.get(KEY) or ())[1:] == (VALUE,)
            for state in states
        )

    await store.until(is_repaired, "the repair")
    for each in running:
        assert (await each.status())["warnings"] == []


async def read_warning(replica):
    status = await replica.status()
    assert status["digest"] == {"state": "differs"}
    assert await replica.metric("slkv_replica_digest_differs") == 1
    return next(each["message"] for each in status["warnings"] if each["reason"] == "MapDiffers")


@scenario()
async def test_followers_with_damaged_maps_read_the_log_again_one_after_the_other(store):
    leader, flipped, hidden = replicas = await fill(store)
    damage.flip_bit(flipped.app.replica.store, KEY)
    damage.hide_key(hidden.app.replica.store, KEY)
    await asyncio.gather(recount(flipped), recount(hidden))
    assert "keys in this replica's memory are damaged" in await read_warning(flipped)

    await wait_for_repair(store)
    assert count_replays(replicas) == [0, 1, 1]
    assert leader.has_term
    assert await flipped.metric('slkv_replica_digest_differences_total{found_by="recount"}') == 1
    assert [each["parts"] for each in hidden.logged("the map differs")] == ["keys"]


@scenario(replicas=2)
async def test_a_follower_that_has_applied_a_record_wrongly_reads_the_log_again(store):
    leader, follower = replicas = await fill(store)
    damage.misapply(follower.app.replica.store, KEY)

    await wait_for_repair(store)
    assert count_replays(replicas) == [0, 1]
    assert leader.has_term
    assert await follower.metric('slkv_replica_digest_differences_total{found_by="digest"}') == 1


@scenario()
async def test_an_audit_shows_that_the_leader_is_wrong(store):
    leader, *followers = await fill(store)
    damage.misapply(leader.app.replica.store, KEY)

    await wait_for_repair(store)
    assert not leader.has_term
    assert count_replays([leader]) == [1]
    assert count_replays(followers) == [0, 0]


@scenario(replicas=1)
async def test_a_lone_replica_with_a_flipped_bit_serves_until_another_one_can(store):
    (first,) = await fill(store)
    damage.flip_bit(first.app.replica.store, KEY)
    await recount(first)
    await asyncio.sleep(5)
    assert "restart it if it is the only one" in await read_warning(first)
    assert count_replays([first]) == [0]

    second = store.add_replica()
    await store.start()
    await wait_for_repair(store)
    assert second.has_term
    assert count_replays([first, second]) == [1, 0]


@scenario(replicas=1, start_from="log")
async def test_a_new_replica_that_replays_is_a_witness_against_a_wrong_leader(store):
    (first,) = await fill(store)
    damage.misapply(first.app.replica.store, KEY)
    second = store.add_replica()
    await store.start()

    await wait_for_repair(store)
    assert second.has_term
    assert count_replays([first, second]) == [1, 0]


@scenario(replicas=2)
async def test_a_new_replica_replays_if_snapshots_fail_against_a_wrong_leaders_digest(store):
    leader, _ = await fill(store)
    leader.app.replica.store.key_sum.add(KEY, 1)  # no snapshot has this sum
    new = store.add_replica()
    await store.start()

    await store.until(lambda: count_replays([leader]) == [1], "the leader's replay")
    await wait_for_repair(store)
    assert new.logged("a start from a peer was given up")
    assert (await new.status())["start"]["source"] == "log"
    assert count_replays([leader, new]) == [1, 0]


@scenario(replicas=2)
async def test_the_only_copy_of_the_keys_is_never_dropped(store):
    leader, follower = await fill(store)
    store.broker.delete_before(store.broker.end - 1)
    damage.flip_bit(follower.app.replica.store, KEY)
    await recount(follower)
    late = store.add_replica()
    late.start()
    await asyncio.sleep(10)

    assert "it keeps its map" in await read_warning(follower)
    assert [(await each.status())["digest"]["state"] for each in (leader, late)] == ["unchecked"] * 2
    assert count_replays([leader, follower, late]) == [0, 0, 0]


@scenario(replicas=2)
async def test_forged_digests_take_no_replica_out_of_service(store):
    leader, _ = replicas = await fill(store)
    for _ in range(8):
        value = next(value for _, key, value, _ in reversed(store.broker.records) if key == BATCH_HEADER_KEY)
        header = decode_control_record(BATCH_HEADER_KEY, value)
        for _ in range(5):
            digest = replace(header.digest, position=store.broker.end, sums=Sums(1, 2, 3))
            store.broker.append([encode_control_record(replace(header, digest=digest))])
        await asyncio.sleep(1.3)

    await wait_for_repair(store)
    assert count_replays(replicas) == [0, 0]
    assert leader.has_term
