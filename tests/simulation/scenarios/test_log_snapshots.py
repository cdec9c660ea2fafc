"""The leader appends snapshots to the log, and a replica without peers starts from the newest one."""

import asyncio
import base64
import json
from dataclasses import replace

import pytest

from sharedlogkv_replica.core.keys import SNAPSHOT_PREFIX
from sharedlogkv_replica.core.records import Entry, entry_bound_bytes
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.replication.commit.snapshot_publisher import SnapshotPace
from sharedlogkv_replica.replication.follow.cold_start import FIRST_PAUSE_SECONDS, PAUSE_SECONDS
from sharedlogkv_replica.replication.start import exchange
from tests.integration.http.watch_stream import WatchStream, changes_of, open_watch
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_encryption import give_keys
from tests.simulation.scenarios.test_forged_records import read_answer
from tests.simulation.scenarios.test_last_copy import get, post, put
from tests.simulation.world.log import BROKER_HOST

EAGER = SnapshotPace(min_changes=150, data_bytes=2000, size_factor=1000)
COMPLETE = {"lastCopy": False, "complete": True, "detached": False}
WRITTEN, LOADED, AUDITED = "appended a snapshot to the log", "started from a snapshot", "audited the log"

story = scenario(replicas=0, seeds=[1])


async def churn(replica, changes=200, *, keys=100, value="v", first=0):
    for at in range(first, first + changes, 100):
        then = [{"put": f"key/{number % keys}", "value": f"{value}{number}"} for number in range(at, at + 100)]
        assert (await replica.ask("POST", "/v1/txn", body=json.dumps({"then": then}).encode())).status == 200


async def start_old_store(store, replicas=2, *, keys=()):
    """Return the replicas of a store with the key `lock` and a snapshot, and the offsets of this key's batch."""
    store.snapshot_pace, store.broker.compaction_lag_seconds = EAGER, 30
    for _ in range(replicas):
        replica = store.add_replica()
        if keys:
            give_keys(replica, *keys)
    await store.start()
    leader, *followers = await find_roles(store)
    start = store.broker.end
    assert await put(leader, "lock", "ada") == 204
    offsets = start, store.broker.end
    await write_snapshot(store, leader)
    return [leader, *followers], offsets


async def write_snapshot(store, leader):
    before = len(leader.logged(WRITTEN))
    await churn(leader)
    await store.until(lambda: len(leader.logged(WRITTEN)) > before, "a snapshot")
    await asyncio.sleep(3)


async def start_cold(store, **options):
    """Kill all replicas, and return a new one once it is Ready."""
    for each in store.replicas:
        if each.runs:
            each.kill()
    new = store.add_replica()
    new.options |= {name: value for name, value in store.replicas[0].options.items() if "encryption" in name} | options
    new.start()
    await store.until(lambda: new.is_ready, "the cold start")
    return new


def list_offsets(store):
    return [offset for offset, key, _, _ in store.broker.records if key.startswith(SNAPSHOT_PREFIX)]


async def compact(store):
    await asyncio.sleep(store.broker.compaction_lag_seconds + 1)
    store.broker.compact()


@story
async def test_a_cold_start_reads_the_snapshot_and_the_tail_and_keeps_leases_requests_and_recent_events(store):
    (leader, _), _ = await start_old_store(store)
    await put(leader, "session?ttl=600")
    once = await leader.ask("PUT", "/v1/kv/once", body=b"1", idempotency_key="a")
    await churn(leader, 3000)
    await write_snapshot(store, leader)
    revision = leader.app.replica.revision
    assert (await put(leader, "late"), (await leader.ask("DELETE", "/v1/kv/lock")).status) == (204, 204)
    items = await leader.items()

    cold = await start_cold(store)
    start = (await cold.status())["start"]
    assert (start["source"], start["donor"][:12], await cold.items()) == ("log", "the snapshot", items)
    assert await cold.metric("slkv_replica_applied_records_total") < 500
    await find_roles(store)
    again = await cold.ask("PUT", "/v1/kv/once", body=b"1", idempotency_key="a")
    assert (again.header("idempotency-replayed"), again.revision >= once.revision) == ("true", True)
    watch = await open_watch(await cold.connect(), f"prefix=&from={revision - 1}")
    assert changes_of(await watch.transactions(until=revision + 2))[-2][1] == "late"
    await asyncio.sleep(700)
    assert (await get(cold, "session"), await cold.warnings()) == (404, [])


@story
async def test_a_replica_without_a_secret_for_peers_uses_the_snapshot_too(store):
    await start_old_store(store, 1)
    cold = await start_cold(store, **{"peer-secret-file": ""})
    assert (bool(cold.logged(LOADED)), (await cold.status())["start"]["fallbackReason"]) == (True, None)


@story
async def test_the_snapshot_is_found_far_behind_the_last_digest(store):
    (leader,), _ = await start_old_store(store, 1)
    leader.app.replica.leader_mode.committer.digest_writer._due_at = float("inf")
    await churn(leader, 1000)
    assert (await start_cold(store)).logged(LOADED)


@story
async def test_start_from_log_ignores_the_snapshot_and_the_option_turns_snapshots_off(store):
    await start_old_store(store, 1)
    assert not (await start_cold(store, **{"start-from": "log"})).logged(LOADED)
    cold = await start_cold(store, **{"log-snapshots": "false"})
    await find_roles(store)
    offsets = list_offsets(store)
    await churn(cold, 1000)
    await asyncio.sleep(10)
    assert (cold.logged(LOADED), list_offsets(store), await get(cold)) == ([], offsets, "ada")


@story
async def test_with_the_default_limits_only_many_overwrites_cause_snapshots_and_these_add_little(store):
    appended = []
    store.broker.listeners.append(lambda record: appended.append(Entry(*record[1:])))
    store.add_replica()
    await store.start()
    (leader,) = await find_roles(store)
    await churn(leader, 21_000, keys=21_000, value="v" * 200)
    await asyncio.sleep(600)
    assert not list_offsets(store), "a snapshot of new keys saves nothing"
    for beginning in (*range(10, 100), *range(10)):
        body = json.dumps({"then": [{"delete": f"key/{beginning}", "prefix": True}]}).encode()
        assert (await leader.ask("POST", "/v1/txn", body=body)).status == 200
    for _ in range(6):
        await churn(leader, 7000, value="v" * 200)
        await asyncio.sleep(5)
    written = len(leader.logged(WRITTEN))
    await asyncio.sleep(600)
    assert 2 <= written == len(leader.logged(WRITTEN)) <= 4
    own_bytes = sum(entry_bound_bytes(each) for each in appended if each.key.startswith(SNAPSHOT_PREFIX))
    changed_bytes = sum(entry_bound_bytes(each) for each in appended if each.key.startswith(b"key/"))
    assert own_bytes == await leader.metric("slkv_replica_log_snapshot_bytes_total") < 0.15 * changed_bytes


@story
async def test_compaction_keeps_the_newest_snapshot_as_long_as_the_deletions_that_it_skips(store):
    (leader,), _ = await start_old_store(store, 1)
    await write_snapshot(store, leader)
    await compact(store)
    keys = [key for _, key, _, _ in store.broker.records if key.startswith(SNAPSHOT_PREFIX)]
    assert len(keys) == len(set(keys))
    cold = await start_cold(store)
    assert (bool(cold.logged(LOADED)), await get(cold)) == (True, "ada")


@story
async def test_a_snapshot_that_outlives_a_later_deletion_does_not_bring_the_key_back(store):
    store.broker.tombstone_seconds = 100
    (leader,), _ = await start_old_store(store, 1)
    start = store.broker.end
    assert (await leader.ask("DELETE", "/v1/kv/lock")).status == 204
    leader.kill()  # no digest tells of the deletion
    end = store.broker.end
    await asyncio.sleep(200)
    put_at = next(offset for offset, key, _, _ in store.broker.records if key == b"lock")
    store.broker.lose_between(put_at, put_at + 1)
    store.broker.lose_between(start, end)  # as compaction does
    cold = await start_cold(store)
    assert (cold.logged(LOADED), await get(cold)) == ([], 404)


@story
async def test_a_replica_replays_if_any_record_of_the_snapshot_is_missing_or_damaged(store):
    (leader,), _ = await start_old_store(store, 1)
    items, offsets, records = await leader.items(), list_offsets(store), store.broker._records
    store.snapshot_pace = SnapshotPace()
    for offset in (*offsets[:3], offsets[len(offsets) // 2], offsets[-2]):
        _, key, _, header = whole = records[offset]
        for damaged in (None, header[:-8] + b"AAAAAAAA", header[:-5], b"0" + header):
            records[offset] = offset, key, None, damaged
            cold = await start_cold(store)
            assert (cold.logged(LOADED), await cold.items(), await cold.warnings()) == ([], items, [])
        records[offset] = whole
    assert (await start_cold(store)).logged(LOADED)


@story
async def test_after_a_change_of_the_layout_a_replica_replays_and_soon_writes_a_new_snapshot(store):
    await start_old_store(store, 1)
    exchange.LAYOUT_VERSION += 1
    try:
        cold = await start_cold(store)
        assert "another layout" in (await cold.status())["start"]["fallbackReason"]
        await asyncio.sleep(15)
        assert (await start_cold(store)).logged(LOADED)
    finally:
        exchange.LAYOUT_VERSION -= 1


@story
async def test_an_interrupted_snapshot_leaves_the_one_before_it_usable(store):
    (leader,), _ = await start_old_store(store, 1)
    count = len(list_offsets(store))
    await churn(leader, value="new")
    items = await leader.items()
    store.broker.listeners.append(lambda _: len(list_offsets(store)) > count + 2 and leader.runs and leader.kill())
    await store.until(lambda: not leader.runs, "a part of the second snapshot")
    cold = await start_cold(store)
    assert (bool(cold.logged(LOADED)), await cold.items()) == (True, items)


@story
async def test_one_replica_audits_the_log_some_minutes_after_the_start_also_after_a_rollout(store):
    await start_old_store(store)
    first = await start_cold(store)
    await find_roles(store)
    second, third = store.add_replica(), store.add_replica()
    for each in (second, third):
        each.start()
    await asyncio.sleep(10)
    await first.stop()
    await asyncio.sleep(200)
    assert not any(each.logged(AUDITED) for each in store.replicas)
    await asyncio.sleep(200)
    leader, follower = await find_roles(store)
    await leader.stop()
    await asyncio.sleep(600)
    assert [line["finding"] for line in leader.logged(AUDITED)] == ["the log gives this map"]
    assert (follower.logged(AUDITED), await follower.warnings()) == ([], [])


@scenario(replicas=0, seeds=[1], has_admin=True)
async def test_the_audit_finds_a_loss_before_the_snapshot_and_no_snapshot_undoes_its_acceptance(store):
    _, offsets = await start_old_store(store)
    store.broker.lose_between(*offsets)
    cold = await start_cold(store)
    await asyncio.sleep(320)
    assert (await get(cold), await cold.warnings(), (await cold.status())["map"]["lastCopy"]) == (
        "ada",
        ["LogDamaged"],
        True,
    )
    await churn(cold)
    await asyncio.sleep(10)
    assert not cold.logged(WRITTEN)

    store.snapshot_pace = SnapshotPace()
    cold.app.replica.publisher._pace = SnapshotPace()
    await post(cold, "/loss/accept")
    await asyncio.sleep(20)
    later = await start_cold(store)
    assert (later.logged(LOADED), await get(later), (await later.status())["map"]) == ([], 404, COMPLETE)


@story
async def test_a_snapshot_does_not_hide_a_lost_beginning(store):
    _, (_, end) = await start_old_store(store)
    store.broker.delete_before(end)
    cold = await start_cold(store)
    assert (cold.logged(LOADED), (await cold.warnings())[0]) == ([], "BeginningLost")


@story
async def test_an_encrypted_snapshot_shows_no_value_and_serves_a_cold_start(store):
    (leader, _), _ = await start_old_store(store, keys=["first"])
    planted = "planted secret" * 3
    await put(leader, "secret", planted)
    await write_snapshot(store, leader)
    stored = b"".join(part or b"" for record in store.broker.records for part in record[1:])
    forms = [base64.b64encode(planted.encode()[shift:])[:24] for shift in range(3)]
    assert not any(each in stored for each in (b"planted", b"snapshot", *forms))
    await compact(store)
    cold = await start_cold(store)
    assert (bool(cold.logged(LOADED)), await get(cold, "secret"), await cold.warnings()) == (True, planted, [])


@story
async def test_a_key_that_is_displaced_after_the_snapshot_is_repeated_by_the_cold_start(store):
    (leader,), _ = await start_old_store(store, 1, keys=["first"])
    name = leader.app.replica.log.hide_name(b"lock")
    leader.kill()
    store.broker.append([Entry(name, None)])
    await start_cold(store)
    await compact(store)
    assert await get(await start_cold(store, **{"start-from": "log"})) == "ada"


@story
async def test_a_snapshot_serves_although_compaction_has_thinned_out_the_tail(store):
    (leader,), _ = await start_old_store(store, 1)
    for value in "abc":
        await asyncio.sleep(0.3)  # so that the batch has a digest
        assert await put(leader, "lock", value, idempotency_key=value) == 204
    end = store.broker.end
    await asyncio.sleep(store.broker.compaction_lag_seconds + 1)
    store.broker.compact_below(end)
    cold = await start_cold(store)
    assert (bool(cold.logged(LOADED)), await get(cold), await cold.warnings()) == (True, "c", [])


@story
async def test_a_moment_before_the_snapshots_events_is_not_answered_from_memory(store):
    (leader,), _ = await start_old_store(store, 1)
    store.broker.compaction_lag_seconds = 3600
    moment = format_time(store.broker.appended_ms)
    await asyncio.sleep(1)
    await put(leader, "lock", "bob")
    await churn(leader, 5000, value="v" * 100)
    await write_snapshot(store, leader)
    cold = await start_cold(store)
    assert cold.app.replica.history.oldest_revision > 10
    assert [item["value"] for item in await read_answer(cold, f"/v1/past?at={moment}&prefix=lock")] == ["ada"]


@story
async def test_the_estimate_of_a_cold_start_begins_at_the_snapshot(store):
    (leader,), _ = await start_old_store(store, 1)
    await churn(leader, 10_000)
    await write_snapshot(store, leader)
    replaying = store.add_replica()
    replaying.options["start-from"] = "log"
    replaying.start()
    await asyncio.sleep(FIRST_PAUSE_SECONDS + 10)
    seconds = [await each.metric("slkv_replica_cold_start_estimate_seconds") for each in (leader, replaying)]
    assert 0 < seconds[0] < seconds[1] / 2
    store.broker.lose_between(offset := leader.app.replica.state.parts.snapshot_note.offset, offset + 1)
    await asyncio.sleep(PAUSE_SECONDS)
    assert await leader.metric("slkv_replica_cold_start_estimate_seconds") > seconds[1], "the snapshot is gone"


@story
async def test_the_audit_also_runs_after_a_rollout_that_turns_snapshots_off(store):
    _, offsets = await start_old_store(store)
    store.broker.lose_between(*offsets)
    cold = await start_cold(store)
    await find_roles(store)
    new = store.add_replica()
    new.options["log-snapshots"] = "false"
    new.start()
    await asyncio.sleep(10)
    await cold.stop()
    await asyncio.sleep(320)
    assert (await get(new), await new.warnings()) == ("ada", ["LogDamaged"])


@story
async def test_a_replica_replays_at_once_if_the_log_has_lost_a_record_after_the_snapshot(store):
    (leader,), _ = await start_old_store(store, 1)
    start = store.broker.end
    await put(leader, "late")
    store.broker.lose_between(start, store.broker.end)
    await asyncio.sleep(2)
    cold = await start_cold(store)
    assert (cold.logged(LOADED), (await cold.status())["start"]["seconds"] < 5) == ([], True)


@story
async def test_a_scan_for_a_past_state_waits_for_the_audit(store):
    (leader, _), offsets = await start_old_store(store)
    store.broker.compaction_lag_seconds = 3600
    moment = format_time(store.broker.appended_ms)
    await churn(leader, 5000, value="v" * 100)
    await write_snapshot(store, leader)
    store.broker.lose_between(offsets[0], list_offsets(store)[0] + 1)
    cold = await start_cold(store)
    with pytest.raises(AssertionError, match="LogDamaged"):
        await read_answer(cold, f"/v1/past?at={moment}&prefix=")


@story
async def test_a_replica_starts_from_a_peer_while_the_leader_appends_a_snapshot_to_a_far_log(store):
    (leader,), _ = await start_old_store(store, 1)
    store.world.network.far[BROKER_HOST] = 0.1
    await churn(leader, 3000, keys=3000, value="v" * 100)
    await store.until(lambda: leader.app.replica.publisher.is_writing, "a snapshot")
    new = store.add_replica()
    await store.start()
    assert (leader.app.replica.publisher.is_writing, (await new.status())["start"]["source"]) == (True, "peer")


@story
async def test_a_snapshot_gets_through_batches_that_are_full_of_writes(store):
    store.broker.batch_limit_bytes = 40_000
    (leader,), _ = await start_old_store(store, 1)
    value = "v" * leader.app.replica.value_limit_bytes
    leader.app.replica.publisher._pace = replace(EAGER, data_bytes=1 << 20)

    async def write():
        while len(leader.logged(WRITTEN)) < 2:
            assert await put(leader, "large", value) == 204

    async with asyncio.timeout(60):
        await asyncio.gather(write(), write(), write())


@story
async def test_an_older_state_with_a_leased_key_has_all_expiries_that_a_whole_scan_finds(store):
    (leader,), _ = await start_old_store(store, 1)
    await put(leader, "session?ttl=3600")
    await write_snapshot(store, leader)
    await asyncio.sleep(2)
    await put(leader, "later")
    revision = leader.app.replica.revision
    await churn(leader, 5000, value="v" * 100)
    await write_snapshot(store, leader)
    found = []
    for uses_snapshots in ("true", "false"):
        client = await (await start_cold(store, **{"log-snapshots": uses_snapshots})).connect()
        stream = WatchStream(client, await client.ask("GET", f"/v1/past?prefix=session&at={revision}"))
        found.append([])
        while (line := await stream.read_until(b"\n")) is not None:
            found[-1] += json.loads(line).get("expiries", ())
    assert found[0] == found[1] != []
