"""An encrypted store with wrong, new and lost keys, and with the largest batches."""

import asyncio
import itertools

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.encrypted.log import EncryptedLog
from sharedlogkv_replica.log.keyring import SPREAD_SECONDS, Keyring
from tests.chaos.http_client import ADMIN_PORT
from tests.integration.http.watch_stream import open_watch
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_last_copy import get, put
from tests.support.log.encrypted import write_keys
from tests.support.log.memory import FaultyLog

encrypted = scenario(replicas=0, seeds=[1])


def give_keys(replica, *names):
    """Add keys to the replica's own folder, and return it. After its next start, it writes with the last one."""
    folder = write_keys(replica.options["peer-secret-file"].with_suffix(".keys"), *names)
    replica.options |= {"encryption-keys-dir": folder, "encryption-key": names[-1]}
    return folder


async def start_with_lock(store, replicas=2):
    for _ in range(replicas):
        give_keys(store.add_replica(), "first")
    await store.start()
    roles = await find_roles(store)
    assert (await roles[0].ask("PUT", "/v1/kv/lock", body=b"ada")).revision == 2, "as in a plain store, and in etcd"
    await asyncio.sleep(2)
    return roles


async def switch_key(store, name):
    for replica in store.replicas:
        give_keys(replica, name)
    await asyncio.sleep(3)
    for replica in store.replicas:
        await replica.stop()
        await store.start()
        await find_roles(store)


async def list_needed(replica):
    return [key["name"] for key in (await replica.status())["encryption"]["neededKeys"]]


async def assert_refuses(replica, reason, text):
    replica.start()
    await asyncio.sleep(20)
    status = await replica.status()
    assert (status["ready"], status["reason"], await get(replica)) == (False, reason, 503)
    assert text in status["message"]


@encrypted
async def test_a_replica_without_the_right_key_serves_nothing_writes_nothing_and_recovers(store):
    (old,) = await start_with_lock(store, 1)
    await old.stop()
    end, new = store.broker.end, store.add_replica()
    for mode in ("ReadOnly", "Leaderless", "Leader"):
        new.options["write-mode"] = mode
        await assert_refuses(new, "TopicEncrypted", "--encryption-keys-dir")
        new.kill()
    folder = give_keys(new, "wrong", "second")
    (folder / "wrong").rename(folder / "first")
    await assert_refuses(new, "EncryptionKeyMissing", "first is another key")
    assert store.broker.end == end

    (give_keys(new, "first") / "first").rename(folder / "renamed")
    await store.until(lambda: new.is_ready, "the key to be loaded")
    assert await get(new) == "ada"


@scenario(replicas=1, seeds=[1])
async def test_a_replica_with_keys_leaves_a_plain_store_alone(store):
    (plain,) = await find_roles(store)
    give_keys(new := store.add_replica(), "first")
    await assert_refuses(new, "TopicNotEncrypted", "kubectl slkv rescue")
    assert (await put(plain, "key"), await plain.warnings()) == (204, [])
    assert "encryption" not in await plain.status()


@encrypted
async def test_a_new_key_needs_no_pause(store):
    steady, *others = await start_with_lock(store, 3)
    statuses = []

    async def write():
        for number in itertools.count():
            statuses.append(await put(steady, f"key{number}"))
            await asyncio.sleep(0.1)

    writing = asyncio.create_task(write())
    for replica in store.replicas:
        give_keys(replica, "second")
    for replica in others:
        await replica.stop()
        await store.start()
    await asyncio.sleep(5)
    steady.process.call_soon(steady.app.replica.transfer, "")
    await asyncio.sleep(5)
    writing.cancel()
    await asyncio.sleep(1)
    assert set(statuses) == {204}
    for replica in store.replicas:
        assert (await list_needed(replica), await replica.warnings()) == (["first", "second"], [])
        assert len(await replica.items()) > len(statuses)


@encrypted
async def test_a_start_from_a_peer_needs_every_key_that_the_topic_has_had(store):
    await start_with_lock(store)
    for name in ("second", "third"):
        await switch_key(store, name)
    for number in range(200):  # the search for donors does not reach back to the announcements
        await put(store.replicas[0], f"key{number}")
    give_keys(lacking := store.add_replica(), "first", "third")
    await assert_refuses(lacking, "EncryptionKeyMissing", "'second'")
    give_keys(outdated := store.add_replica(), "first", "second")
    await assert_refuses(outdated, "EncryptionKeyMissing", "'third'")

    give_keys(lacking, "second")
    give_keys(outdated, "third")
    give_keys(new := store.add_replica(), "first", "second", "third")
    await store.start()
    assert (await new.status())["start"]["source"] == "peer"
    assert await list_needed(new) == await list_needed(lacking) == ["first", "second", "third"]


@encrypted
async def test_a_replica_that_lacks_the_leaders_new_key_waits_for_it_and_disturbs_nobody(store):
    lacking, other = await start_with_lock(store)
    give_keys(other, "second")
    await other.stop()
    await store.start()
    await asyncio.sleep(5)
    watch = await open_watch(await lacking.connect(), "prefix=")
    lacking.process.call_soon(lacking.app.replica.transfer, "")
    assert await watch.rest() == ([], "not-ready")
    await asyncio.sleep(2)
    term = (await other.status())["leader"]["term"]
    for number in range(30):
        assert await put(other, "lock", f"{number}") == 204
        await asyncio.sleep(1)
    assert (await other.status())["leader"]["term"] == term
    assert "EncryptionKeyMissing" in await lacking.warnings()
    for reply in (
        await lacking.ask("GET", "/v1/kv/lock?consistency=linearizable"),
        await lacking.ask("GET", "/readyz", port=ADMIN_PORT),
    ):
        assert (reply.status, b"'second'" in reply.body) == (503, True)
    await asyncio.sleep(150)
    assert await get(lacking) == "ada"

    give_keys(lacking, "second")
    await asyncio.sleep(15)
    assert (await get(lacking, level="linearizable"), await lacking.warnings()) == ("29", [])


@encrypted
async def test_a_follower_with_a_new_key_announces_nothing(store):
    leader, follower = await start_with_lock(store)
    give_keys(follower, "second")
    await follower.stop()
    await store.start()
    follower.process.call_soon(follower.app.replica.skip_revisions, 100)  # so that it appends a report
    await asyncio.sleep(10)
    for each in (leader, follower):
        assert (await put(each, "key"), await list_needed(each)) == (204, ["first"])


@encrypted
async def test_a_leader_that_lacks_a_key_resigns_and_says_so_to_its_clients(store):
    """`announcer` stands for a follower of release 0.4.0, which announces a key without leading."""
    leader, follower = await start_with_lock(store)
    announcer = EncryptedLog(FaultyLog(store.broker), Keyring(give_keys(follower, "second"), "second"))
    await asyncio.sleep(3)
    await announcer.open()
    await announcer.append([Entry(b"\0Slkv/unknown", None)], timeout_seconds=5)
    await asyncio.sleep(5)
    assert (leader.has_term, follower.has_term, await put(follower, "lock", "bob")) == (False, True, 204)
    follower.kill()
    await asyncio.sleep(20)
    reply = await leader.ask("PUT", "/v1/kv/lock", body=b"eve")
    assert (leader.has_term, reply.status, b"'second'" in reply.body) == (False, 503, True)

    give_keys(leader, "second")
    await find_roles(store)
    assert await get(leader, level="linearizable") == "bob"


@encrypted
async def test_a_key_under_the_former_name_is_used_once_the_other_replicas_had_time_to_load_it(store):
    leader, follower = await start_with_lock(store)
    for each in (leader, follower):
        folder = write_keys(each.options["encryption-keys-dir"], "new")
        (folder / "first").rename(folder / "previous")
        (folder / "new").rename(folder / "first")
        await asyncio.sleep(SPREAD_SECONDS / 3)
        assert (await each.warnings(), await list_needed(each)) == (["EncryptionKeyPending"], ["previous"])
    await asyncio.sleep(SPREAD_SECONDS)
    for each in (leader, follower):
        assert (await put(each, "key"), await list_needed(each)) == (204, ["previous", "first"])
        assert (await each.warnings(), each.logged("the log is unreachable")) == ([], [])


@encrypted
async def test_a_replica_keeps_a_removed_key_and_says_that_it_has_the_last_copy(store):
    (replica,) = await start_with_lock(store, 1)
    folder = give_keys(replica, "first")
    (folder / "first").unlink()
    folder.rmdir()
    await asyncio.sleep(5)
    assert (await replica.warnings(), (await replica.status())["map"]["lastCopy"]) == (["EncryptionKeyMissing"], True)
    assert await put(replica, "key") == 204
    give_keys(replica, "first")
    await asyncio.sleep(5)
    assert (await replica.warnings(), (await replica.status())["map"]["lastCopy"]) == ([], False)


@encrypted
async def test_the_largest_value_transaction_and_lease_fit_a_batch(store):
    store.broker.batch_limit_bytes = 40_000
    (replica,) = await start_with_lock(store, 1)
    client = await replica.connect()
    assert await put(replica, "k" * 4096, "v" * replica.app.replica.value_limit_bytes, idempotency_key="once") == 204
    lease = await client.grant(600)
    for number in itertools.count():
        if (await client.ask("PUT", f"/v1/kv/{number}?lease={lease}", body=b"")).status != 204:
            break
    assert (number > 150, (await client.ask("DELETE", f"/v1/leases/{lease}")).status) == (True, 204)
    for size in range(400, 0, -10):
        client = await replica.connect()
        reply = await client.transact({"then": [{"put": f"{at}", "value": "v" * size} for at in range(100)]})
        if reply.status != 413:
            break
    assert (reply.status, 150 < size < 400) == (200, True)
    assert replica.app.replica.log.counters.failed_appends["too_large"] == 0
