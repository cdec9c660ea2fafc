"""A broker is wrong, or its log goes back: each replica decides by what a replay would lose."""

import asyncio
import functools
from unittest import mock

import pytest

from sharedlogkv_replica.core.records import BARRIER, Entry
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_encryption import encrypted, start_with_lock, switch_key
from tests.simulation.scenarios.test_last_copy import DETACHED, get, join_by_replay, post, put
from tests.simulation.world.log import Lie
from tests.support.log.memory import Fault
from tests.support.replica.accounts import add_tenant
from tests.support.replica.etcd import GrpcClient

WRITERS = ("Leader", "Leaderless")
pair = functools.partial(scenario, replicas=2, seeds=[1], has_admin=True)


def in_modes(*modes, **options):
    """Run a scenario on two replicas with the key `lock`, in each write mode."""

    def decorate(script):
        async def begin(store):
            store.add_replica()
            store.add_replica()
            await store.start()
            await write(store, "lock", "ada")
            await asyncio.sleep(3)
            await script(store)

        @pytest.mark.parametrize("mode", modes or (*WRITERS, "ReadOnly"))
        def test(mode, tmp_path):
            pair(replicas=0, write_mode=mode, **options)(begin)(1, tmp_path)

        return test

    return decorate


async def write(store, key, value="1"):
    """Write a key, or delete it with None. Return the token."""
    replica, body = store.replicas[0], value and value.encode()
    if replica.options["write-mode"] == "ReadOnly":
        token = f"{store.broker.log_id}:{store.broker.append([Entry(key.encode(), body)]) + 1}"
    else:
        reply = await (
            replica.ask("PUT", f"/v1/kv/{key}", body=body) if body else replica.ask("DELETE", f"/v1/kv/{key}")
        )
        assert reply.status == 204
        token = reply.header("slkv-token")
    await asyncio.sleep(0.1)
    return token


async def read_with(token, replica, target="/v1/kv/lock"):
    return (await replica.ask("GET", target, slkv_token=token)).status


async def message(replica, reason):
    return next(each["message"] for each in (await replica.status())["warnings"] if each["reason"] == reason)


async def assert_maps_go_on(store):
    await asyncio.sleep(15)
    for each in store.replicas:
        assert each.app.replica.state.parts.lag.end <= store.broker.end
    await write(store, "next")
    for each in store.replicas:
        assert (await get(each, "next"), each.logged("stopped following the log")) == ("1", [])
    assert any(each.logged("the map follows the log again") for each in store.replicas)


async def assert_replayed(store, changes):
    await asyncio.sleep(15)
    for each in store.replicas:
        assert (await get(each), await each.warnings()) == ("ada", ["WritesLost"])
        assert f"at least {changes} change" in await message(each, "WritesLost")


async def assert_kept(replicas, value="bob"):
    await asyncio.sleep(20)
    for each in replicas:
        assert (await get(each), (await each.status())["map"]) == (value, DETACHED)
        assert (await each.warnings())[0] == "LogDamaged"


async def start_from_old_disk(store, value="bob"):
    """Let the log lose an old change of the lock. Return its token."""
    start_from_copy = store.broker.copy_disk()
    token = await write(store, "lock", value)
    await asyncio.sleep(80)
    start_from_copy()
    return token


async def compact(store):
    store.broker.compaction_lag_seconds = 15
    await asyncio.sleep(20)
    store.broker.compact_below(store.broker.end)


# --- the log lacks no change ---


@in_modes()
async def test_wrong_answers_cost_neither_a_map_nor_a_warning(store):
    for lie in Lie:
        with store.broker.lying(lie, *(each.address for each in store.replicas)):
            await asyncio.sleep(5)
        await assert_maps_go_on(store)
    assert [await each.warnings() for each in store.replicas] == [[], []]


@in_modes("Leader")
async def test_an_end_that_is_too_low_only_during_the_audit_costs_no_map(store):
    log = store.replicas[1].app.replica.log
    find_end, end = log._find_end, store.broker.end
    await write(store, "lock", "bob")

    async def answer_low(*, is_last):
        if is_last:
            log._find_end = find_end
        return end

    with store.broker.lying(Lie.UNKNOWN_TOPIC, "replica2"):
        await asyncio.sleep(5)
        log._find_end, log._find_stable_end = (functools.partial(answer_low, is_last=each) for each in (False, True))
    await assert_maps_go_on(store)


@pair()
async def test_a_misled_follower_knows_its_leader_again(store):
    leader, follower = await find_roles(store)
    with store.broker.lying(Lie.UNKNOWN_TOPIC, follower.address):
        await asyncio.sleep(5)
    await assert_maps_go_on(store)
    assert await find_roles(store) == [leader, follower]
    assert len(leader.logged("became the leader")) == 1


@in_modes("Leader")
async def test_a_report_of_a_lost_end_is_withdrawn_if_the_log_is_whole_after_all(store):
    log, end = store.replicas[1].app.replica.log, store.broker.end
    await write(store, "lock", "bob")
    await asyncio.sleep(80)
    low = mock.AsyncMock(return_value=end)
    with mock.patch.multiple(log, _find_end=low, _find_stable_end=low):
        with store.broker.lying(Lie.UNKNOWN_TOPIC, "replica2"):
            await asyncio.sleep(5)
        await assert_kept(store.replicas[1:])
    await asyncio.sleep(60)
    await assert_maps_go_on(store)
    assert [await each.warnings() for each in store.replicas] == [["WritesLost"]] * 2


@pair()
async def test_a_retry_after_wrong_answers_does_not_write_twice(store):
    send = functools.partial(store.replicas[0].ask, "PUT", "/v1/kv/key", body=b"1", idempotency_key="once")
    first = await send()
    with store.broker.lying(Lie.UNKNOWN_TOPIC, "replica1", "replica2"):
        await asyncio.sleep(5)
    await assert_maps_go_on(store)
    assert (await send()).header("etag") == first.header("etag")


@in_modes(*WRITERS)
async def test_an_old_disk_that_lacks_only_heartbeats_elections_and_barriers_costs_no_map(store):
    start_from_copy = store.broker.copy_disk()
    for each in store.replicas:
        assert await get(each, level="linearizable") == "ada"
        with each.paused():
            await asyncio.sleep(45)
    await asyncio.sleep(3)
    start_from_copy()
    await assert_maps_go_on(store)
    await join_by_replay(store)
    assert len({each.app.replica.store.digest for each in store.replicas}) == 1


@pair(etcd_port=2379, etcd_user_management="true")
async def test_lost_heartbeats_do_not_close_an_open_store_and_a_lost_user_comes_back(store):
    store.clients.append(client := GrpcClient(2379, host="replica1"))
    await client.call("UserAdd", name="root", password="root")
    await client.call("UserGrantRole", user="root", role="root")
    end, store.access_token = store.broker.end, ""
    await asyncio.sleep(5)
    store.broker.lose_from(end)
    await assert_maps_go_on(store)

    end = store.broker.end
    await add_tenant(client, "shop")
    store.broker.lose_from(end)
    await asyncio.sleep(15)
    assert "shop" in (await join_by_replay(store)).app.replica.state.accounts.users


@encrypted
async def test_an_encrypted_store_goes_on_after_lost_heartbeats(store):
    await start_with_lock(store, 2)
    await switch_key(store, "second")
    await write(store, "key")
    end = store.broker.end
    await asyncio.sleep(5)
    store.broker.lose_from(end)
    await assert_maps_go_on(store)


@in_modes()
async def test_the_maps_go_on_when_the_right_disk_is_back(store):
    start_from_old_copy = store.broker.copy_disk()
    token = await write(store, "lock", "bob")
    await asyncio.sleep(80)
    start_from_right_copy = store.broker.copy_disk()
    start_from_old_copy()
    await assert_kept(store.replicas)
    await asyncio.sleep(100)
    start_from_right_copy()
    await assert_maps_go_on(store)
    for each in store.replicas:
        assert (await read_with(token, each), (await each.status())["map"]["lastCopy"]) == (200, False)


@in_modes(*WRITERS)
async def test_the_maps_go_on_when_the_right_disk_is_back_without_its_last_heartbeats(store):
    token = await return_to_right_disk(store, lambda: get(store.replicas[0], level="linearizable"))
    await assert_maps_go_on(store)
    assert [await read_with(token, each) for each in store.replicas] == [200, 200]


@in_modes(*WRITERS)
async def test_only_a_short_tail_is_given_up_when_the_right_disk_is_back_without_it(store):
    token = await return_to_right_disk(store, lambda: write(store, "late"))
    await write(store, "next")
    for each in store.replicas:
        assert (await get(each), await read_with(token, each), await each.warnings()) == ("bob", 200, ["WritesLost"])
        assert "at least 1 change is" in await message(each, "WritesLost")


async def return_to_right_disk(store, append_lost_tail):
    """Run on an old disk, and then on the right one, which lacks a tail. Return the token of a write that it has."""
    start_from_old_copy = store.broker.copy_disk()
    token = await write(store, "lock", "bob")
    await asyncio.sleep(80)
    start_from_right_copy = store.broker.copy_disk()
    await append_lost_tail()
    await asyncio.sleep(3)
    start_from_old_copy()
    await assert_kept(store.replicas)
    start_from_right_copy()
    await asyncio.sleep(60)
    return token


@in_modes("Leaderless")
async def test_a_token_stays_valid_if_only_later_barriers_are_lost(store):
    for _ in range(2):
        token = (await store.replicas[0].ask("GET", "/v1/kv/lock?consistency=linearizable")).header("slkv-token")
    end = store.broker.end
    await get(store.replicas[0], level="linearizable")
    store.broker.lose_from(end)
    await assert_maps_go_on(store)
    assert [await read_with(token, each) for each in store.replicas] == [200, 200]


@in_modes()
async def test_a_beginning_that_is_back_is_no_loss(store):
    with store.broker.without_beginning():
        await asyncio.sleep(15)
        assert [await each.warnings() for each in store.replicas] == [["BeginningLost"]] * 2
    await asyncio.sleep(15)
    for each in store.replicas:
        assert ((await each.status())["map"]["lastCopy"], each.logged("stopped following the log")) == (False, [])


@in_modes(*WRITERS)
async def test_the_store_goes_on_when_a_disk_has_the_beginning_again_and_lacks_the_last_heartbeats(store):
    start_from_copy = store.broker.copy_disk()
    await get(store.replicas[0], level="linearizable")
    await asyncio.sleep(3)
    store.broker.delete_before(store.broker.end)
    await asyncio.sleep(15)
    start_from_copy()
    store.broker.begin = 0
    store.broker.lose_from(store.broker.end)
    await asyncio.sleep(15)
    await write(store, "next")
    for each in store.replicas:
        assert (await get(each), await get(each, "next"), await each.warnings()) == ("ada", "1", ["WritesLost"])


@in_modes()
async def test_records_that_were_skipped_with_the_beginning_are_read_once_they_are_back(store):
    misled = store.replicas[1]
    with misled.paused():
        for number in range(3):
            await write(store, f"key{number}")
    with store.broker.without_beginning():
        late = store.add_replica()
        late.start()
        await asyncio.sleep(15)
        assert [each.app.replica.store.get(b"key2") for each in (misled, late)] == [None, None]
    await asyncio.sleep(30)
    for each in store.replicas:
        assert (await get(each), await get(each, "key2"), await each.warnings()) == ("ada", "1", [])


@in_modes(*WRITERS)
async def test_a_replica_that_has_restarted_on_the_old_disk_never_serves_and_replays_the_right_disk(store):
    await restart_on_wrong_disk(store, store.broker.copy_disk())


@in_modes(*WRITERS)
async def test_a_replica_that_has_restarted_on_an_empty_disk_never_serves_and_replays_the_right_disk(store):
    await restart_on_wrong_disk(store, store.broker.empty)


async def restart_on_wrong_disk(store, start_from_wrong_disk):
    keeper, restarted = store.replicas
    token = await write(store, "lock", "bob")
    await asyncio.sleep(80)
    start_from_right_copy = store.broker.copy_disk()
    start_from_wrong_disk()
    await assert_kept(store.replicas)
    restarted.kill()
    restarted.start()
    with keeper.paused():
        await asyncio.sleep(90)
        assert (await put(restarted, "lock"), await get(restarted, level="linearizable")) == (503, 503)
    await asyncio.sleep(3)
    start_from_right_copy()
    await asyncio.sleep(20)
    await write(store, "next")
    for each in store.replicas:
        assert (await get(each), await read_with(token, each), await each.warnings()) == ("bob", 200, ["WritesLost"])


@in_modes(*WRITERS)
async def test_an_outdated_map_is_kept_if_the_log_goes_back_even_further(store):
    start_from_oldest_copy = store.broker.copy_disk()
    await write(store, "lock", "eve")
    await start_from_old_disk(store)
    await assert_kept(store.replicas)
    outdated = await join_by_replay(store)
    start_from_oldest_copy()
    await assert_kept(store.replicas[:2])
    assert outdated.app.replica.store.get(b"lock")[1] == b"eve"


@in_modes()
async def test_a_replica_that_was_misled_until_after_a_compaction_raises_no_alarm(store):
    misled = store.replicas[1]
    with store.broker.lying(Lie.UNKNOWN_TOPIC, misled.address):
        await asyncio.sleep(80)
        await write(store, "lock", "bob")
        await compact(store)
    await asyncio.sleep(15)
    assert [(await get(each), await each.warnings()) for each in store.replicas] == [("bob", [])] * 2


# --- it lacks the changes of the last minute ---


@in_modes()
async def test_a_short_tail_is_given_up_and_counted_however_long_kafka_was_down(store):
    for value in "12":
        await write(store, "compacted", value)
    await compact(store)
    end = store.broker.end
    await asyncio.sleep(80)
    for key, value in (("lock", "bob"), ("new", "1"), ("compacted", None)):
        await write(store, key, value)
    await asyncio.sleep(50)
    store.broker.fault = Fault.UNREACHABLE
    await asyncio.sleep(100)
    store.broker.lose_from(end)
    store.broker.fault = None
    await assert_replayed(store, 3)


@in_modes("Leader", history_bytes=64 << 10)
async def test_a_digest_proves_the_rest_if_the_history_is_shorter_than_the_tail(store):
    await compact(store)
    for seconds in (0, 80):
        end = store.broker.end
        for number in range(30):
            await write(store, "lock", "bob" if number == 29 else store.world.chance(str(number)).randbytes(9000).hex())
        await asyncio.sleep(seconds)
        store.broker.lose_from(end)
        await (assert_kept(store.replicas) if seconds else assert_replayed(store, 30))


@in_modes()
async def test_a_replica_that_has_started_within_a_short_tail_gives_it_up_too(store):
    for value in "12":
        await write(store, "compacted", value)
    await compact(store)
    store.broker.compaction_lag_seconds = 600
    await write(store, "recent")
    end = store.broker.end
    await write(store, "lock", "bob")
    store.add_replica()
    await store.start()
    store.broker.lose_from(end)
    await assert_replayed(store, 1)


@in_modes(*WRITERS)
async def test_a_replica_that_learns_of_a_short_tail_after_a_compaction_does_not_stop_the_store(store):
    await write(store, "busy")
    end = store.broker.end
    await write(store, "lock", "bob")
    with store.replicas[1].cut_from_log():
        await asyncio.sleep(1)
        store.broker.lose_from(end)
        await asyncio.sleep(80)
        await write(store, "busy", "2")
        await compact(store)
    await assert_replayed(store, 1)


@in_modes(*WRITERS)
async def test_every_replica_refuses_the_tokens_of_lost_writes_also_after_a_later_loss(store):
    tokens = {}
    for _ in range(2):
        tokens[await write(store, "kept")] = 200
        end = store.broker.end
        tokens |= {await write(store, "lock", name): 410 for name in ("bob", "eve")}
        store.broker.lose_from(end)
        await assert_replayed(store, 2)
    with store.broker.lying(Lie.UNKNOWN_TOPIC, "replica2"):
        await asyncio.sleep(5)
    await compact(store)
    assert len({(await each.status())["store"]["skippedTo"] for each in store.replicas}) == 1
    assert "at least 2 changes are lost" in await message(await join_by_replay(store), "WritesLost")
    for each in store.replicas:
        for target in ("/v1/kv/lock", "/v1/kv/lock?consistency=linearizable", "/v1/kv?prefix=lock"):
            assert {token: await read_with(token, each, target) for token in tokens} == tokens


@in_modes("ReadOnly")
async def test_a_read_only_store_refuses_a_lost_token_once_its_log_is_longer_than_before(store):
    kept, end = await write(store, "kept"), store.broker.end
    lost = await write(store, "lock", "bob")
    store.broker.lose_from(end)
    await assert_replayed(store, 1)
    for _ in range(2):
        new = await write(store, "next")
        assert await read_with(new, store.replicas[0]) == 200
    for each in store.replicas:
        assert [await read_with(token, each) for token in (kept, lost, new)] == [200, 410, 200]


@in_modes("Leader")
async def test_a_read_that_waits_for_a_lost_write_fails_and_a_watch_is_told_to_list_again(store):
    _, follower = await find_roles(store)
    end = store.broker.end
    token = await write(store, "lock", "bob")
    store.broker.lose_from(end)
    await store.until(lambda: follower.logged("stopped following the log") and follower.is_ready, "the replay")
    assert not follower.app.replica.state.lost.skipped_to
    status = 504
    while status == 504:
        status = await read_with(token, follower)
    assert status == 410
    watch = await follower.ask("GET", f"/v1/watch?prefix=lock&from={token.partition(':')[2]}", slkv_token=token)
    assert watch.json["type"].endswith("history-gone")


@in_modes("Leader")
async def test_a_lost_lease_is_a_change_and_a_lost_request_can_be_repeated(store):
    replica, end = store.replicas[0], store.broker.end
    assert (await replica.ask("POST", "/v1/leases?ttl=600", body=b"")).status == 201
    store.broker.lose_from(end)
    await asyncio.sleep(15)
    assert [len(each.app.replica.store.leases.granted) for each in store.replicas] == [0, 0]

    end = store.broker.end
    assert await put(replica, "brief", idempotency_key="once") == 204
    await write(store, "brief", None)
    store.broker.lose_from(end)
    await assert_replayed(store, 2)
    assert await put(replica, "brief", idempotency_key="once") == 204
    assert await get(replica, "brief", "linearizable") == "1"


@in_modes("Leaderless")
async def test_a_short_tail_is_noticed_if_an_equal_record_has_taken_its_last_offset_during_an_outage(store):
    end = store.broker.end
    await write(store, "lock", "bob")
    store.broker.append([BARRIER])
    await asyncio.sleep(1)
    store.broker.fault = Fault.UNREACHABLE
    await asyncio.sleep(100)
    store.broker.lose_from(end)
    store.broker.append([BARRIER] * 2)
    store.broker.fault = None
    await asyncio.sleep(3)
    store.broker.append([BARRIER])
    await assert_replayed(store, 1)


# --- it lacks more, or there is no proof ---


@in_modes("ReadOnly")
async def test_a_map_is_kept_if_other_records_with_old_timestamps_have_its_offsets(store):
    await write(store, "lock", "bob")
    broker, origin = store.broker, store.broker.stored.origins[-1]
    broker.lose_from(broker.end - 1)
    broker.append([Entry(b"other", b"1")] * 2)
    broker.stored.origins[-2] = origin
    await assert_kept(store.replicas)


@in_modes("Leaderless")
async def test_a_history_from_a_compacted_log_proves_no_earlier_state(store):
    await write(store, "later")
    end = store.broker.end
    await write(store, "lock", "bob")
    await compact(store)
    new = await join_by_replay(store, 2)
    store.broker.lose_from(end)
    await assert_kept([new])


@in_modes("Leader")
async def test_the_token_of_a_write_in_a_lost_segment_is_refused_after_the_acceptance(store):
    start = store.broker.end
    token = await write(store, "lock", "bob")
    end = store.broker.end
    await asyncio.sleep(5)
    store.broker.lose_between(start, end)
    await join_by_replay(store)
    assert await read_with(token, store.replicas[0]) == 200
    await post(store.replicas[0], "/loss/accept")
    await asyncio.sleep(15)
    assert [await read_with(token, each) for each in store.replicas] == [410] * 3


@in_modes()
async def test_an_old_disk_brings_no_deleted_key_back(store):
    await write(store, "other")
    await start_from_old_disk(store, None)
    await assert_kept(store.replicas, 404)
    assert "at least 1)" in await message(store.replicas[0], "LogDamaged")


@in_modes()
async def test_a_short_tail_that_reaches_compacted_records_is_kept(store):
    await write(store, "later")
    end = store.broker.end
    await write(store, "lock", "bob")
    await compact(store)
    store.broker.lose_from(end)
    await assert_kept(store.replicas)


@in_modes()
async def test_a_new_replica_knows_that_the_changes_of_its_replay_are_old(store):
    end = store.broker.end
    await write(store, "lock", "bob")
    await asyncio.sleep(80)
    await join_by_replay(store, 2)
    store.broker.lose_from(end)
    await assert_kept(store.replicas)


@in_modes()
async def test_the_last_copy_is_kept_also_if_the_old_log_has_grown_beyond_it(store):
    restarted, keeper = store.replicas
    await start_from_old_disk(store)
    with keeper.paused():
        restarted.kill()
        await store.start()
        await asyncio.sleep(10)
        while store.broker.end < keeper.app.replica.position + 10:
            await write(store, "other")
    await assert_kept([keeper])


@in_modes("Leader")
async def test_a_new_replica_takes_no_write_on_an_old_disk_during_a_slow_audit(store):
    restarted, keeper = store.replicas
    log, scan = keeper.app.replica.log, keeper.app.replica.log.scan

    async def scan_late(*start):
        await asyncio.sleep(20)
        async for batch in scan(*start):
            yield batch

    log.scan = scan_late
    await start_from_old_disk(store)
    restarted.kill()
    await store.start()
    while restarted.is_ready:
        assert await put(restarted, "lock", "eve") == 503
    await assert_kept([keeper])


@in_modes(*WRITERS)
async def test_one_request_at_any_replica_accepts_an_old_disk_for_all(store):
    for accepting in (0, -1):
        kept = await write(store, "kept")
        lost = await start_from_old_disk(store)
        await assert_kept(store.replicas)
        new = await join_by_replay(store, 100)
        assert not (await new.status())["map"]["complete"]
        await post(store.replicas[accepting], "/loss/accept")
        await asyncio.sleep(15)
        for each in store.replicas:
            assert (await get(each), await each.warnings()) == ("ada", ["WritesLost"])
        assert [await read_with(token, new) for token in (kept, lost)] == [200, 410]


@in_modes("Leader")
async def test_a_disk_from_before_an_accepted_loss_needs_a_new_acceptance(store):
    start_from_oldest_copy = store.broker.copy_disk()
    await asyncio.sleep(100)
    await start_from_old_disk(store)
    await assert_kept(store.replicas)
    await post(store.replicas[0], "/loss/accept")
    await assert_replayed(store, 1)
    await write(store, "lock", "bob")
    await asyncio.sleep(80)
    start_from_oldest_copy()
    await assert_kept(store.replicas)
    assert not (await join_by_replay(store)).is_ready
    await post(store.replicas[0], "/loss/accept")
    await assert_replayed(store, 1)


@in_modes("Leader")
async def test_a_replica_starts_from_a_peer_after_the_log_has_lost_all_its_batch_headers(store):
    end = store.broker.end
    await compact(store)
    store.broker.lose_from(end)
    await asyncio.sleep(20)
    new = store.add_replica()
    await store.start()
    assert (await get(new), len(new.logged("started from a peer"))) == ("ada", 1)
