"""The log loses its topic, its beginning or its middle: the replicas keep their maps until a person decides."""

import asyncio
from contextlib import ExitStack

from sharedlogkv_replica.core.records import Entry
from tests.chaos.http_client import ADMIN_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario

KEPT = {"lastCopy": True, "complete": True, "detached": False}
DETACHED = KEPT | {"detached": True}


async def put(replica, key, value="1", **headers):
    return (await replica.ask("PUT", f"/v1/kv/{key}", body=value.encode(), **headers)).status


async def get(replica, key="lock", level="eventual"):
    """Return the value, or else the status."""
    reply = await replica.ask("GET", f"/v1/kv/{key}?consistency={level}")
    return reply.body.decode() if reply.status == 200 else reply.status


async def post(replica, path):
    assert (await replica.ask("POST", path, port=ADMIN_PORT, body=b"")).status == 202


async def take_lock(store):
    """Write the key `lock` between other writes. Return the offsets of its batch, and the replicas."""
    replicas = await find_roles(store)
    await put(replicas[0], "earlier")
    start = store.broker.end
    assert await put(replicas[0], "lock", "ada", if_none_match="*") == 204
    end = store.broker.end
    await put(replicas[0], "later")
    await asyncio.sleep(5)
    return (start, end), replicas


async def join_by_replay(store, seconds=10):
    new = store.add_replica()
    new.options["start-from"] = "log"
    new.start()
    await asyncio.sleep(seconds)
    return new


async def assert_all_keep_the_lock(replicas, warning, state):
    for each in replicas:
        assert (await get(each), (await each.status())["map"]) == ("ada", state)
        assert (await each.warnings())[0] == warning


@scenario()
async def test_a_deleted_topic_leaves_eventual_reads_and_backups(store):
    _, replicas = await take_lock(store)
    store.broker.delete()
    await asyncio.sleep(120)
    await assert_all_keep_the_lock(replicas, "TopicLost", DETACHED)
    for each in replicas:
        assert [await get(each, level=level) for level in ("bounded", "linearizable")] == [503, 503]
        assert await put(each, "lock", "bob") == 503
        assert (await each.ask("GET", "/livez", port=ADMIN_PORT)).status == 200
        assert await each.metric("slkv_replica_last_copy") == 1
        summary = (await each.ask("GET", "/v1/backup?format=3")).json
        assert (summary["problem"], summary["map"], summary["replica"]) == ("TopicLost", DETACHED, each.name)
        assert len((await each.ask("GET", f"/v1/backup/keys?revision={summary['revision']}")).json["items"]) == 3


@scenario(has_admin=True)
async def test_a_new_topic_of_the_same_name_is_neither_read_nor_written(store):
    _, replicas = await take_lock(store)
    with replicas[1].paused(), replicas[2].cut_from_log():
        store.broker.recreate()
        await asyncio.sleep(5)
        store.broker.append([Entry(b"lock", b"ghost")] * 200)
    end = store.broker.end
    await post(replicas[0], "/loss/accept")
    await asyncio.sleep(60)
    await assert_all_keep_the_lock(replicas, "TopicLost", DETACHED)
    assert store.broker.end == end


@scenario(has_admin=True)
async def test_an_emptied_log_does_not_become_an_empty_store_until_a_person_accepts_it(store):
    _, replicas = await take_lock(store)
    store.broker.empty()
    new = await join_by_replay(store, 100)
    await assert_all_keep_the_lock(replicas, "LogDamaged", DETACHED)
    assert (new.is_ready, new.has_term) == (False, False)

    for each in store.replicas:
        await post(each, "/loss/accept")
    await asyncio.sleep(30)
    assert [(await get(each), await each.warnings()) for each in store.replicas] == [(404, ["WritesLost"])] * 4
    assert await put(new, "lock") == 204


@scenario()
async def test_a_replay_of_a_lost_middle_makes_all_keep_their_maps_and_warn(store):
    offsets, replicas = await take_lock(store)
    store.broker.lose_between(*offsets)
    new = await join_by_replay(store)
    assert ((await new.status())["reason"], await new.warnings()) == ("MapIncomplete", ["LogDamaged"])
    new.kill()
    for each in replicas:  # a rollout passes the map on, and the warning too
        await each.stop()
        each.start()
        await asyncio.sleep(30)
    await assert_all_keep_the_lock(replicas, "LogDamaged", KEPT)
    assert await put(replicas[0], "lock", "bob", if_none_match="*") == 412


@scenario(has_admin=True)
async def test_an_accepted_loss_gives_all_replicas_the_log_and_skips_revisions(store):
    offsets, (leader, *_) = await take_lock(store)
    await post(leader, "/loss/accept")  # too early to count
    store.broker.lose_between(*offsets)
    await join_by_replay(store)
    assert await get(leader) == "ada"

    await post(leader, "/loss/accept")
    await asyncio.sleep(30)
    await join_by_replay(store)
    for each in store.replicas:
        assert (await get(each), await get(each, "later"), await each.warnings()) == (404, "1", ["WritesLost"])
        assert (await each.status())["store"]["skippedTo"] > 10**9


@scenario(replicas=1)
async def test_a_start_without_peers_reports_a_log_that_contradicts_its_digests(store):
    offsets, (replica,) = await take_lock(store)
    store.broker.lose_between(*offsets)
    for _ in range(2):  # the second start finds no digest of the complete map
        await replica.stop()
        await asyncio.sleep(700)
        await store.start()
        assert (await put(replica, "new"), await replica.warnings()) == (204, ["LogDamaged"])
        assert not (await replica.status())["map"]["complete"]
        await replica.stop()
        await asyncio.sleep(700)
        store.broker.compact()
        await store.start()


@scenario()
async def test_a_replica_that_has_read_a_bad_copy_never_leads_and_is_repaired_with_the_broker(store):
    offsets, (leader, *_) = await take_lock(store)
    with store.broker.bad_copy(*offsets, "replica4"):
        new = await join_by_replay(store, 20)
        assert (new.is_ready, leader.has_term, await new.warnings()) == (False, True, ["LogDamaged"])
    await asyncio.sleep(120)
    assert [(await get(each), await each.warnings()) for each in store.replicas] == [("ada", [])] * 4
    assert [len(each.logged("stopped following the log")) for each in store.replicas] == [0, 0, 0, 1]


@scenario()
async def test_replicas_that_agree_outweigh_a_log_with_another_value(store):
    (_, end), replicas = await take_lock(store)
    offset, key, _, rev = store.broker._records[end - 1]
    store.broker._records[end - 1] = offset, key, b"bob", rev
    new = await join_by_replay(store, 60)
    await assert_all_keep_the_lock(replicas, "LogDamaged", KEPT)
    assert (new.is_ready, replicas[0].has_term) == (False, True)


@scenario()
async def test_an_incomplete_replica_leads_only_after_the_last_complete_one_is_gone(store):
    _, (leader, replaced, complete) = await take_lock(store)
    store.broker.delete_before(store.broker.end - 1)
    replaced.kill()
    leader.kill()
    replaced.start()
    await asyncio.sleep(15)
    assert await put(complete, "lock", "bob", if_none_match="*") == 412
    with complete.cut_from_log():
        await asyncio.sleep(100)
        assert not replaced.logged("became the leader")
        assert not replaced.is_ready

    complete.kill()
    await store.until(lambda: replaced.has_term and replaced.is_ready, "the incomplete replica to lead")
    assert await replaced.warnings() == ["BeginningLost"]


@scenario(replicas=1, lease_seconds=1)
async def test_a_complete_replica_answers_a_newcomer_although_the_log_has_lost_its_report(store):
    _, (keeper,) = await take_lock(store)
    store.broker.delete_before(store.broker.end)
    await store.until(lambda: keeper.app.replica.state.difference_reports.find_offset(keeper.name), "its report")
    store.broker.delete_before(store.broker.end)
    term = (await keeper.status())["leader"]["term"]
    new = await join_by_replay(store, 20)
    assert (new.is_ready, new.logged("claiming the leadership")) == (False, [])
    assert (await keeper.status())["leader"]["term"] == term


@scenario()
async def test_a_lost_tail_after_a_lost_beginning_drops_no_map(store):
    _, replicas = await take_lock(store)
    store.broker.delete_before(store.broker.end - 3)
    store.broker.lose_from(store.broker.end - 2)
    await asyncio.sleep(30)
    await assert_all_keep_the_lock(replicas, "BeginningLost", DETACHED)
    store.broker.empty()
    await asyncio.sleep(30)
    await assert_all_keep_the_lock(replicas, "BeginningLost", DETACHED)


@scenario()
async def test_a_lost_tail_after_an_unnoticed_lost_middle_drops_no_map(store):
    offsets, replicas = await take_lock(store)
    store.broker.lose_between(*offsets)
    store.broker.lose_from(store.broker.end - 2)
    await asyncio.sleep(60)
    await assert_all_keep_the_lock(replicas, "LogDamaged", DETACHED)


@scenario(replicas=2)
async def test_a_follower_that_has_not_seen_the_skip_answers_no_linearizable_read(store):
    (start, _), (leader, follower) = await take_lock(store)
    for _ in range(50):
        await put(leader, "later")
    with follower.cut_from_log():
        store.broker.lose_from(start)
        await asyncio.sleep(10)
        assert await put(leader, "lock", "bob") == 204
        assert await get(follower, level="linearizable") in (503, 504)


@scenario()
async def test_a_new_leader_learns_the_lost_revisions_from_its_peers(store):
    (start, _), (leader, follower, restarted) = await take_lock(store)
    restarted.kill()
    with ExitStack() as cuts:
        for each in (leader, follower):
            cuts.enter_context(each.cut_from_log())
        await asyncio.sleep(20)
        store.broker.lose_from(start)
        restarted.start()
        await store.until(lambda: restarted.has_term, "a new leader")
        assert (await restarted.ask("PUT", "/v1/kv/lock", body=b"bob")).revision > 10**9


@scenario(replicas=1, seeds=[1])
async def test_a_lone_leader_notices_the_loss_of_a_batch_that_its_reader_has_not_read(store):
    _, (replica,) = await take_lock(store)
    await put(replica, "lost")
    store.broker.lose_from(store.broker.end - 2)
    await asyncio.sleep(30)
    assert (await get(replica, "lost"), await replica.warnings()) == (404, ["WritesLost"])


@scenario(replicas=2, seeds=[1])
async def test_a_lost_middle_is_found_by_its_keys_if_the_tail_takes_all_later_digests(store):
    offsets, replicas = await take_lock(store)
    await put(replicas[0], "last")
    end = store.broker.end
    await asyncio.sleep(5)
    store.broker.lose_between(offsets[0], end - 1)
    store.broker.lose_from(end)
    await asyncio.sleep(30)
    await assert_all_keep_the_lock(replicas, "LogDamaged", DETACHED)


@scenario(replicas=2, seeds=[1])
async def test_a_leader_that_could_not_see_the_loss_gives_way_to_the_last_copy(store):
    offsets, (leader, follower) = await take_lock(store)
    with follower.cut_from_log():
        await put(leader, "last")
        leader.kill()
        store.broker.lose_between(offsets[0], store.broker.end - 1)
        leader.start()
        await store.until(lambda: leader.has_term, "the restarted replica to lead")
    await asyncio.sleep(60)
    await assert_all_keep_the_lock([follower], "LogDamaged", KEPT)
    assert (follower.has_term, leader.is_ready) == (True, False)


@scenario(replicas=1, seeds=[1])
async def test_a_raised_compaction_lag_does_not_make_old_compactions_look_like_a_loss(store):
    _, (replica,) = await take_lock(store)
    await replica.stop()
    await asyncio.sleep(700)
    store.broker.compact()
    store.broker.compaction_lag_seconds = 86_400.0
    await store.start()
    assert await replica.warnings() == []


@scenario(replicas=1, seeds=[1])
async def test_a_replica_whose_bad_copy_lacked_the_skip_of_an_earlier_loss_replays(store):
    (leader,) = await find_roles(store)
    await leader.stop()
    start = store.broker.end
    store.set_options({"lost-revision": 100, "start-from": "log"})
    await store.start()
    await find_roles(store)
    assert await put(leader, "lock", "ada") == 204
    start, end = next(each for each in store.broker.batch_ends if each > start), store.broker.end  # after the claim
    await asyncio.sleep(10)
    new = store.add_replica()
    with store.broker.bad_copy(start, end, new.address):
        new.start()
        await asyncio.sleep(3)
        assert (new.is_ready, new.app.replica.state.lost.pending) == (False, 100)
    await store.until(lambda: new.is_ready, "the replay")
    assert await get(new) == "ada"
