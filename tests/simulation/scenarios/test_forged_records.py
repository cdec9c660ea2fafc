"""Another program writes to an encrypted topic. Its records are noise, or displace real ones."""

import asyncio
import json

from sharedlogkv_replica.core.control_records import Restore, RestorePhase, encode_control_record
from sharedlogkv_replica.core.keys import ENCRYPTED_PREFIX
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log import displacements
from sharedlogkv_replica.log.encrypted.log import EncryptedLog
from sharedlogkv_replica.log.encrypted.preamble import GUARDS
from sharedlogkv_replica.log.encrypted.record_cipher import Encrypter, build_announcement
from sharedlogkv_replica.log.keyring import Keyring
from tests.chaos.replicas import ETCD_PORT
from tests.integration.http.watch_stream import WatchStream, changes_of, open_watch
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_access_after_loss import close_store
from tests.simulation.scenarios.test_encryption import encrypted, give_keys, list_needed, start_with_lock
from tests.simulation.scenarios.test_last_copy import get, post, put
from tests.support.log.encrypted import forge_record
from tests.support.log.memory import FaultyLog
from tests.support.replica.accounts import basic

COMPLETE = {"lastCopy": False, "complete": True, "detached": False}
LEFT_OUT = "left out records that are not authentic"


def name_of(replica, key=b"lock"):
    return replica.app.replica.log.hide_name(key)


def delete_all_names(store):
    """Append a plain tombstone for each record of the topic, also for its preamble."""
    store.broker.append([Entry(name, None) for name in sorted({name for _, name, _, _ in store.broker.records})])


async def compact(store):
    """Let the cleaner pass all present records."""
    await asyncio.sleep(store.broker.compaction_lag_seconds + 1)
    store.broker.compact()


async def join(store, *keys, start_from="log"):
    give_keys(new := store.add_replica(), *keys or ["first"])
    new.options["start-from"] = start_from
    new.start()
    await asyncio.sleep(10)
    return new


async def read_answer(replica, target):
    """Return the items or events of an answer, which may be streamed."""
    client = await replica.connect()
    reply = await client.ask("GET", target)
    if reply.header("transfer-encoding") is None:
        return reply.json["items"]
    stream, lines = WatchStream(client, reply), []
    while (line := await stream.read_until(b"\n")) is not None:
        lines.append(json.loads(line))
    assert not any("error" in line for line in lines), lines
    return [each for line in lines for each in (*line.get("items", ()), *line.get("events", ()))]


def quick(script=None, **options):
    """Return a scenario whose log is compacted after half a minute."""

    def decorate(script):
        async def run(store):
            store.broker.compaction_lag_seconds = 30
            await script(store)

        return scenario(replicas=0, seeds=[1], **options)(run)

    return decorate if script is None else decorate(script)


@encrypted
async def test_noise_is_reported_with_its_offsets_changes_nothing_and_a_restart_ends_the_warning(store):
    replicas = await start_with_lock(store)
    noise = [Entry(b"lock", b"eve", b"3 2 2"), Entry(b"\0Slkv/auth/user/eve", b"{}"), Entry(b"\0S", b"{}")]
    first = store.broker.append([*noise, Entry(ENCRYPTED_PREFIX + b"short", b"x")])
    await asyncio.sleep(3)
    for each in replicas:
        assert (await get(each), await each.warnings()) == ("ada", ["ForgedRecords"])
        assert await each.metric("slkv_replica_log_forged_records_total") == 4
        assert [offset for line in each.logged(LEFT_OUT) for offset in line["offsets"]] == [*range(first, first + 4)]
    new = await join(store)
    assert (await get(new), await new.warnings(), (await new.status())["map"]) == ("ada", [], COMPLETE)
    assert new.logged(LEFT_OUT)


@quick
async def test_a_retired_key_forges_nothing_although_the_folder_still_has_it(store):
    for _ in range(2):
        give_keys(store.add_replica(), "retired", "first")
    await store.start()
    leader, _ = await find_roles(store)
    await put(leader, "lock", "ada")
    label = json.dumps([*next(key for key in leader.app.replica.log.keyring.loaded.values() if key.name == "retired")])
    announcement = Entry(b"\0Slkv/key/0", label.encode())
    store.broker.append(
        [
            forge_record("retired", name_of(leader, announcement.key), announcement),
            forge_record("retired", name_of(leader), Entry(b"lock", b"eve", b"3 2 2")),
        ]
    )
    for start_from in ("log", "peer"):
        await join(store, "retired", "first", start_from=start_from)
    await compact(store)
    await join(store, "first")
    for each in store.replicas:
        assert (await get(each), await list_needed(each), (await each.status())["map"]) == ("ada", ["first"], COMPLETE)


@quick
async def test_the_leader_repeats_a_displaced_key_with_its_version_lease_and_time_and_nobody_sees_a_change(store):
    leader, follower = await start_with_lock(store)
    lease = await (await leader.connect()).grant(600)
    for value in ("1", "2" * 5000):
        await put(leader, f"session?lease={lease}", value)
    assert (await put(leader, "gone"), (await leader.ask("DELETE", "/v1/kv/gone")).status) == (204, 204)
    targets = ("/v1/changes?prefix=", "/v1/past?at=4&prefix=", "/v1/past?at=6&prefix=", "/v1/kv", "/v1/kv?revision=3")
    before = [await read_answer(leader, target) for target in targets]
    assert all("ada" in repr(answer) for answer in before), before
    watch = await open_watch(await follower.connect(), "prefix=&consistency=linearizable")
    revision, term = watch.revision, leader.app.replica.state.term

    delete_all_names(store)
    await asyncio.sleep(5)
    assert (leader.has_term, follower.app.replica.state.term) == (True, term)
    for each in (leader, follower, await join(store), await join(store, start_from="peer")):
        assert [await read_answer(each, target) for target in targets] == before
    await put(leader, "next")
    assert changes_of(await watch.transactions(until=revision + 1)) == [(revision + 1, "next", "1")]

    items = await leader.items()
    await compact(store)
    for each in store.replicas:
        each.kill()
    cold = await join(store)
    assert (await cold.items(), await cold.warnings(), (await cold.status())["map"]) == (items, [], COMPLETE)
    assert set(GUARDS) <= {Entry(name, value) for _, name, value, _ in store.broker.records}
    assert (await cold.ask("DELETE", f"/v1/leases/{lease}")).status == 204
    assert await get(cold, "session", "linearizable") == 404


@quick(etcd_port=ETCD_PORT, etcd_user_management="true")
async def test_displaced_users_and_keys_of_the_topic_are_repeated_too(store):
    await start_with_lock(store, 1)
    (replica,) = store.replicas
    give_keys(replica, "second")
    await replica.stop()
    await store.start()
    await close_store(store)
    delete_all_names(store)
    await compact(store)
    replica.kill()
    cold = await join(store, "second", "first")
    assert (await get(cold), (await cold.ask("GET", "/v1/kv/lock", authorization=basic("root"))).body) == (401, b"ada")
    lacking = await join(store, "first")
    assert lacking.app.replica.readiness.reason.value == "EncryptionKeyMissing"


@quick
async def test_a_write_that_follows_the_forgery_is_not_overwritten_by_the_repeat(store):
    (leader,) = await start_with_lock(store, 1)
    for number in range(40):
        key = f"key{number % 3}"
        store.broker.append([Entry(name_of(leader, key.encode()), b"garbage")])
        await asyncio.sleep(number % 5 * 0.2)
        assert await put(leader, key, f"{number}") == 204
    items = await leader.items()
    await compact(store)
    assert await (await join(store)).items() == items
    assert [items[f"key{number}"][1] for number in range(3)] == ["39", "37", "38"]


@quick
async def test_a_replica_donates_its_history_after_a_large_value_was_repeated_and_replaced(store):
    (leader,) = await start_with_lock(store, 1)
    await put(leader, "lock", "x" * 50_000)
    store.broker.append([Entry(name_of(leader), None)])
    await asyncio.sleep(3)
    await put(leader, "lock", "bob")
    new = await join(store, start_from="peer")
    assert (await new.status())["start"]["source"] == "peer"


@quick
async def test_a_leader_keeps_an_unreadable_record_that_release_0_4_may_have_written(store):
    log = EncryptedLog(FaultyLog(store.broker), Keyring(give_keys(replica := store.add_replica(), "first"), "first"))
    await log.open()
    store.broker.skip(1)  # it may have been the announcement
    record = forge_record("second", log.hide_name(b"lock"), Entry(b"lock", b"ada"))
    store.broker.append([record])
    await store.start()
    await compact(store)
    assert (await replica.warnings())[0] == "LogDamaged"
    replica.kill()
    assert await get(await join(store, "first", "second")) == "ada"


@quick
async def test_a_leader_with_a_wrong_map_repeats_nothing(store):
    (leader,) = await start_with_lock(store, 1)
    state, forged = leader.app.replica.state, Entry(name_of(leader), b"garbage")
    leader.process.call_soon(state.digest_check.note_damage, "keys")
    leader.process.call_soon(state.judge)
    await asyncio.sleep(1)
    store.broker.append([forged])
    await asyncio.sleep(10)
    assert (leader.has_term, (await leader.status())["map"]["lastCopy"]) == (True, True)
    assert [value for _, name, value, _ in store.broker.records if name == forged.key][-1] == b"garbage"


@quick
async def test_the_largest_value_is_repeated(store):
    store.broker.batch_limit_bytes = 40_000
    (leader,) = await start_with_lock(store, 1)
    key, value = "k" * 4096, "v" * leader.app.replica.value_limit_bytes
    assert await put(leader, key, value) == 204
    delete_all_names(store)
    await compact(store)
    assert await get(await join(store), key) == value


@quick
async def test_a_repeat_that_the_log_has_lost_is_written_again(store):
    (leader,) = await start_with_lock(store, 1)
    end = store.broker.append([Entry(name_of(leader), None)]) + 1
    await asyncio.sleep(3)
    store.broker.lose_from(end)
    await asyncio.sleep(15)
    await compact(store)
    assert await get(await join(store)) == "ada"


@quick
async def test_a_replica_that_has_missed_a_displaced_deletion_does_not_bring_the_key_back(store):
    leader, follower = await start_with_lock(store)
    with follower.cut_from_log():
        await asyncio.sleep(5)
        assert (await leader.ask("DELETE", "/v1/kv/lock")).status == 204
        store.broker.append([Entry(name_of(leader), b"garbage")])
        await asyncio.sleep(3)
        await compact(store)
    await asyncio.sleep(30)
    for each in (leader, follower, await join(store)):
        assert (await get(each, level="linearizable"), (await each.status())["map"]) == (404, COMPLETE)


@quick
async def test_a_replay_begins_again_if_compaction_removes_a_displaced_deletion_in_front_of_it(store):
    (leader,) = await start_with_lock(store, 1)
    start = store.broker.end
    assert (await leader.ask("DELETE", "/v1/kv/lock")).status == 204
    end = store.broker.append([Entry(name_of(leader), b"garbage")]) + 1
    await asyncio.sleep(3)
    give_keys(new := store.add_replica(), "first")
    new.options["start-from"] = "log"
    with store.broker.bad_copy(start, end, new.address):
        new.start()
        await store.until(lambda: new.logged("stopped following the log"), "the end of the first replay")
    await asyncio.sleep(10)
    for each in (leader, new):
        assert (await get(each), (await each.status())["map"]) == (404, COMPLETE)


@quick
async def test_a_repeated_record_of_a_restore_keeps_the_history_and_the_watches(store):
    (leader,) = await start_with_lock(store, 1)
    restore = encode_control_record(Restore(RestorePhase.FINISHED, "run", 2, revision=2))
    store.broker.append(leader.app.replica.log._ciphers.encrypter.encrypt([restore]))
    await asyncio.sleep(2)
    for value in ("good", "bad"):
        await put(leader, "lock", value)
    targets = ("/v1/changes?prefix=&from=2", "/v1/past?at=3&prefix=", "/v1/kv?revision=3")
    before = [await read_answer(leader, target) for target in targets]
    assert all("good" in repr(answer) for answer in before), before
    watch = await open_watch(await leader.connect(), "prefix=&consistency=linearizable")

    store.broker.append([Entry(name_of(leader, restore.key), b"garbage")])
    await asyncio.sleep(5)
    assert [key for _, key, _, _ in store.broker.records].count(name_of(leader, restore.key)) == 3
    for each in (leader, await join(store)):
        assert [await read_answer(each, target) for target in targets] == before
    await put(leader, "next")
    assert changes_of(await watch.transactions(until=5)) == [(5, "next", "1")]


@quick(write_mode="Leaderless")
async def test_without_a_leader_the_replicas_keep_the_last_copy_until_a_client_writes_the_key(store):
    old = await join(store)
    await put(old, "lock", "ada")
    unused_name = name_of(old, b"unused")
    store.broker.append([Entry(unused_name, b"garbage")])
    await asyncio.sleep(3)
    assert (await old.warnings(), (await old.status())["map"]) == (["ForgedRecords"], COMPLETE)

    store.broker.append([Entry(name_of(old), None)])
    for each in (old, await join(store)):
        assert (await get(each), (await each.status())["map"]["lastCopy"]) == ("ada", True)
        assert await each.warnings() == ["RecordDisplaced", "ForgedRecords"]
        assert "forged records" in each.app.replica.donor.refusal
    await compact(store)
    late = await join(store)
    assert (await get(late), (await late.status())["map"]["complete"]) == (404, False)
    assert await late.warnings() == ["LogDamaged", "ForgedRecords"]

    await put(old, "lock", "bob")
    await asyncio.sleep(3)
    assert (await old.warnings(), (await old.status())["map"]) == (["ForgedRecords"], COMPLETE)
    assert await get(late) == "bob"


@quick(has_admin=True)
async def test_a_key_that_is_displaced_while_no_replica_runs_is_a_loss_that_a_person_accepts(store):
    (old,) = await start_with_lock(store, 1)
    name = name_of(old)
    await put(old, "other")
    await asyncio.sleep(2)
    await old.stop()
    store.broker.append([Entry(name, None)])
    await compact(store)
    cold = await join(store)
    await asyncio.sleep(20)
    assert (await cold.warnings())[0] == "LogDamaged"
    assert not (await cold.status())["map"]["complete"]
    assert [record[2:] for record in store.broker.records if record[1] == name] == [(None, None)], "the sign stays"

    await post(cold, "/loss/accept")
    await asyncio.sleep(20)
    for each in (cold, await join(store)):
        assert (await get(each), await get(each, "other"), (await each.status())["map"]) == (404, "1", COMPLETE)


@quick
async def test_old_noise_with_the_form_of_a_name_is_removed_if_the_last_digest_confirms_the_map(store):
    (old,) = await start_with_lock(store, 1)
    name = name_of(old, b"unused")
    old.kill()
    store.broker.append([Entry(name, b"garbage")])
    await compact(store)
    cold = await join(store)
    assert (await get(cold), await put(cold, "key"), (await cold.status())["map"]) == ("ada", 204, COMPLETE)
    await compact(store)
    assert b"garbage" not in [value for _, _, value, _ in store.broker.records]


@quick(has_admin=True)
async def test_without_such_a_digest_old_noise_stops_no_start_and_a_person_ends_the_doubt(store):
    (old,) = await start_with_lock(store, 1)
    name = name_of(old, b"unused")
    await old.stop()  # compaction then removes its claim, which the last digest covers
    store.broker.append([Entry(name, b"garbage")])
    await compact(store)
    cold = await join(store)
    assert (await get(cold), await put(cold, "key"), (await cold.warnings())[0]) == ("ada", 204, "LogDamaged")
    await post(cold, "/loss/accept")
    await asyncio.sleep(20)
    assert (await get(cold), await get(cold, "key"), (await cold.status())["map"]) == ("ada", "1", COMPLETE)


@quick
async def test_more_names_than_a_replica_remembers_make_it_the_last_copy(store):
    (leader,) = await start_with_lock(store, 1)
    limit, displacements.NAMES_LIMIT = displacements.NAMES_LIMIT, 2
    try:
        delete_all_names(store)
        await asyncio.sleep(5)
    finally:
        displacements.NAMES_LIMIT = limit
    assert ((await leader.status())["map"]["lastCopy"], (await leader.warnings())[0]) == (True, "RecordDisplaced")


def forge_with_retired_key(leader, how):
    """Return records for the key `lock` by a forger who has the key `retired`, and can read the topic."""
    lock, name = Entry(b"lock", b"eve", b"3 2 2"), name_of(leader)
    keyring = leader.app.replica.log.keyring
    retired = next(key for key in keyring.loaded.values() if key.name == "retired")
    if how == "own naming":
        return Encrypter(keyring, leader.app.replica.log._ciphers.naming._replace(first_key=retired), retired).encrypt(
            [lock]
        )
    if how == "announcement":
        return [forge_record("retired", name + b"x", build_announcement(retired))]
    return [forge_record("retired", name + b"x" * (how == "other name"), lock)]


@quick
async def test_a_retired_key_in_the_folder_forges_nothing_even_in_front_of_all_real_records(store):
    for how in ("same name", "other name", "announcement", "own naming"):
        store.broker.recreate()
        leader = await join(store, "retired", "first")
        await put(leader, "lock", "ada")
        names = sorted({name for _, name, _, _ in store.broker.records})
        store.broker.append([Entry(name, None) for name in names])
        end = store.broker.append(forged := forge_with_retired_key(leader, how)) + len(forged)
        await asyncio.sleep(store.broker.compaction_lag_seconds + 1)
        store.broker.compact_below(end)
        leader.kill()
        for keys in (("retired", "first"), ("first",)):
            cold = await join(store, *keys)
            assert (await get(cold), await list_needed(cold), cold.has_term) == ("ada", ["first"], True), how
            cold.kill()
