"""The risks that SECURITY.md admits for an encrypted topic. Each test shows that one is real, and where it ends."""

import asyncio
import json

from sharedlogkv_replica.core.keys import ENCRYPTED_PREFIX
from sharedlogkv_replica.core.records import Entry
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import scenario
from tests.simulation.scenarios.test_access_after_loss import close_store
from tests.simulation.scenarios.test_encryption import encrypted, start_with_lock, switch_key
from tests.simulation.scenarios.test_forged_records import join, name_of
from tests.simulation.scenarios.test_last_copy import get, put
from tests.support.log.encrypted import forge_record
from tests.support.replica.access import build_user
from tests.support.replica.accounts import basic, password_of


def copy_records(store, replica, key):
    """Return the records of a key as a reader of the topic sees them."""
    return [Entry(*record[1:]) for record in store.broker.records if record[1] == name_of(replica, key)]


async def append(store, *entries):
    store.broker.append(entries)
    await asyncio.sleep(3)


@encrypted
async def test_a_reader_sees_sizes_times_deletions_and_equal_keys_but_no_content(store):
    (replica,) = await start_with_lock(store, 1)
    start = store.broker.end
    for value in ("planted-value", "planted-value" + "x" * 10):
        await put(replica, "planted-key", value)
    await replica.ask("DELETE", "/v1/kv/planted-key")
    short, long, deletion = copy_records(store, replica, b"planted-key")
    assert (len(long.value) - len(short.value), deletion.value) == (10 + len(b" 3 2"), None)
    assert short.key == long.key == deletion.key != name_of(replica, b"lock")
    seen = store.broker.stored.split(start)[1]
    assert all(origin.logged_ms for origin in seen.origins)
    assert store.broker.batch_ends[-3:] == [start + 2, start + 4, start + 6]
    assert all(name.startswith(ENCRYPTED_PREFIX) for _, name, _, _ in seen.records)
    assert b"planted" not in repr(store.broker.records).encode()


@encrypted
async def test_a_writer_can_delete_records_and_stop_the_store(store):
    (replica,) = await start_with_lock(store, 1)
    store.broker.begin_transaction([Entry(b"open", b"")])
    await put(replica, "written-but-not-visible")
    assert await put(replica, "key") in (503, 504)
    store.broker.end_transaction(commit=False)
    await replica.stop()
    store.broker.delete_before(store.broker.end - 1)
    assert await get(await join(store)) in (404, 503)


@scenario(replicas=0, seeds=[1], etcd_port=ETCD_PORT, etcd_user_management="true")
async def test_a_repeated_record_brings_back_a_value_an_admin_and_an_open_store_unnoticed(store):
    (replica,) = await start_with_lock(store, 1)
    await put(replica, "lock", "bob")
    root, *_ = await close_store(store)
    await root.call("UserAdd", name="eve", password=password_of("eve"))
    await root.call("UserGrantRole", user="eve", role="root")
    await root.call("UserDelete", name="eve")

    async def read_as_eve():
        reply = await replica.ask("GET", "/v1/kv/lock", authorization=basic("eve"))
        return reply.body if reply.status == 200 else reply.status

    assert (await read_as_eve(), await get(replica)) == (401, 401)
    await append(store, copy_records(store, replica, b"\0Slkv/auth/user/eve")[-2])
    assert await read_as_eve() == b"bob"
    await append(store, copy_records(store, replica, b"lock")[0])
    assert await read_as_eve() == b"ada"
    await append(store, copy_records(store, replica, b"\0Slkv/auth/state")[0])
    assert (await get(replica), await replica.warnings()) == ("ada", [])


@scenario(replicas=0, seeds=[1], etcd_port=ETCD_PORT, etcd_user_management="true")
async def test_no_repeated_record_opens_a_store_with_an_access_file(store):
    (replica,) = await start_with_lock(store, 1)
    await close_store(store)
    file = replica.options["access-file"] = replica.options["peer-secret-file"].with_name("access.json")
    file.write_text(json.dumps({"users": [build_user("admin", "admin")]}))
    await replica.stop()
    await store.start()
    await append(store, copy_records(store, replica, b"\0Slkv/auth/state")[0])
    assert (replica.app.replica.state.accounts.is_enabled, await get(replica)) == (False, 401)


@encrypted
async def test_a_stolen_key_still_forges_records_after_a_change_of_the_key_in_place(store):
    (replica,) = await start_with_lock(store, 1)
    await switch_key(store, "second")
    await append(store, forge_record("first", name_of(replica), Entry(b"lock", b"eve", b"2")))
    assert await get(replica) == "eve"
