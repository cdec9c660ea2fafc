"""An encrypted topic loses the records that name its keys."""

import asyncio

from sharedlogkv.inputs.topic_keys import derive_key_id
from sharedlogkv_replica.core.keys import ANNOUNCEMENT_PREFIX
from tests.simulation.scenarios.scenario import scenario
from tests.simulation.scenarios.test_encryption import (
    assert_refuses,
    encrypted,
    give_keys,
    list_needed,
    start_with_lock,
    switch_key,
)
from tests.simulation.scenarios.test_last_copy import get, put
from tests.support.log.encrypted import build_key


@encrypted
async def test_an_earlier_key_is_announced_again_after_the_log_has_lost_its_announcement(store):
    (replica,) = await start_with_lock(store, 1)
    await switch_key(store, "second")
    await switch_key(store, "first")
    beginning = store.broker.end
    await switch_key(store, "second")
    assert await put(replica, "lock", "bob") == 204
    store.broker.delete_before(beginning)
    store.set_options({"first-offset": beginning})
    await switch_key(store, "third")
    assert await list_needed(replica) == ["first", "second", "third"]

    give_keys(lacking := store.add_replica(), "first", "third")
    lacking.options["start-from"] = "log"
    await assert_refuses(lacking, "EncryptionKeyMissing", derive_key_id(build_key("second"))[:8])


@scenario(replicas=0, seeds=[1], write_mode="Leaderless")
async def test_a_deleted_key_stays_deleted_if_a_new_replica_has_found_the_log_without_any_record(store):
    broker = store.broker
    give_keys(old := store.add_replica(), "second", "first")
    await store.start()
    await asyncio.sleep(2)
    broker.delete_before(broker.end)
    store.set_options({"first-offset": broker.begin})
    give_keys(new := store.add_replica(), "first", "second")
    await store.start()
    assert await put(old, "lock", "ada") == 204
    assert (await new.ask("DELETE", "/v1/kv/lock")).status == 204

    broker.compaction_lag_seconds = broker.tombstone_seconds = 10
    await asyncio.sleep(11)
    broker.compact()
    await new.stop()
    await store.start()
    assert await get(new) == 404


@encrypted
async def test_a_key_stays_valid_if_the_log_loses_only_its_announcement(store):
    (replica,) = await start_with_lock(store, 1)
    await switch_key(store, "second")
    assert await put(replica, "lock", "bob") == 204
    own_records = replica.app.replica.store.own_records.newest
    (offset,) = [record[0] for key, record in own_records.items() if key.startswith(ANNOUNCEMENT_PREFIX)]
    await replica.stop()
    store.broker.lose_between(offset, offset + 1)
    await store.start()
    assert (await get(replica), await list_needed(replica)) == ("bob", ["first", "second"])


@encrypted
async def test_a_missing_key_whose_announcement_is_lost_stops_the_start_and_costs_no_record(store):
    (replica,) = await start_with_lock(store, 1)
    await switch_key(store, "second")
    await put(replica, "announced")
    beginning = store.broker.end
    await put(replica, "lock", "bob")
    await switch_key(store, "third")
    await put(replica, "later")
    await replica.stop()
    store.broker.delete_before(beginning)
    store.set_options({"first-offset": beginning})
    give_keys(lacking := store.add_replica(), "first", "third")
    await assert_refuses(lacking, "EncryptionKeyMissing", derive_key_id(build_key("second"))[:8])
    give_keys(lacking, "second")
    await store.until(lambda: lacking.is_ready, "the key to be loaded")
    assert await get(lacking) == "bob"
