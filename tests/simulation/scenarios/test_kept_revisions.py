"""A replica keeps the revision of a backup, unless that would harm it. It never answers with another state."""

import asyncio

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.service.kept_revisions import MAX_KEPT, STALL_SECONDS
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_last_copy import post, put
from tests.simulation.scenarios.test_start_from_peer import used_memory

SHORT_HISTORY = {"history_bytes": 4096}
SAVED = {"a": "old", "b": "old"}


async def fill(store):
    """Write `SAVED`, and return the replicas, the leader first."""
    replicas = await find_roles(store)
    for key, value in SAVED.items():
        assert await put(replicas[0], key, value) == 204
    return replicas


async def begin(replica, level="linearizable"):
    """Begin a backup, and return its revision."""
    return (await replica.ask("GET", f"/v1/backup?accounts=all&consistency={level}")).json["revision"]


async def outrun_history(replica):
    for key in "bbcc":
        assert await put(replica, key, "x" * 5000) == 204


async def read(replica, revision):
    """Return the values of a backup, or the problem of its only page."""
    reply = await replica.ask("GET", f"/v1/backup/keys?revision={revision}&consistency=eventual")
    return {item["key"]: item["value"] for item in reply.json["items"]} if reply.status == 200 else reply.problem


@scenario(**SHORT_HISTORY)
async def test_the_revision_outlasts_the_history_and_the_leader_until_the_last_page(store):
    leader, follower, other = await fill(store)
    revision = await begin(follower)
    await outrun_history(leader)
    leader.kill()
    await outrun_history((await find_roles(store))[0])
    await asyncio.sleep(1)
    assert await read(other, revision) == "history-gone"
    assert [await read(follower, revision) for _ in range(2)] == [SAVED, "history-gone"]
    assert follower.app.replica.state.open_snapshots == []


@scenario(replicas=1, **SHORT_HISTORY)
async def test_a_stalled_backup_loses_its_revision_and_a_slow_one_keeps_it(store):
    (replica,) = await fill(store)
    stalled = await begin(replica)
    assert await put(replica, "a", "old") == 204
    slow = await begin(replica)
    await outrun_history(replica)
    for _ in range(3):
        await asyncio.sleep(STALL_SECONDS / 2)
        assert (await replica.ask("GET", f"/v1/backup/keys?revision={slow}&limit=1")).status == 200
    assert [await read(replica, stalled), await read(replica, slow)] == ["history-gone", SAVED]


@scenario(replicas=1, **SHORT_HISTORY)
async def test_a_shortage_frees_the_revision_without_a_request(store):
    (replica,) = await fill(store)
    revision = await begin(replica)
    await outrun_history(replica)
    with used_memory(replica, share=0.99):
        await store.until(lambda: not replica.app.replica.state.open_snapshots, "the end", seconds=0.5)
    await asyncio.sleep(1)
    assert await read(replica, revision) == "history-gone"
    assert [each["detail"] for each in replica.logged("gave up the revision of a backup")] == ["memory"]


@scenario(replicas=1, **SHORT_HISTORY)
async def test_abandoned_backups_make_room_for_a_new_one_and_spare_a_running_one(store):
    (replica,) = await fill(store)
    running = await begin(replica)
    for _ in range(2 * MAX_KEPT):
        assert await put(replica, "a", "old") == 204
        assert (await replica.ask("GET", f"/v1/backup/keys?revision={running}&limit=1")).status == 200
        newest = await begin(replica)
    assert len(replica.app.replica.state.open_snapshots) == MAX_KEPT
    await outrun_history(replica)
    assert [await read(replica, running), await read(replica, newest)] == [SAVED, SAVED]


@scenario(replicas=1)
async def test_a_foreign_record_has_no_version_in_a_backup(store):
    (replica,) = await fill(store)
    store.broker.append([Entry(b"foreign", b"value")])
    while not replica.app.replica.store.foreign.pending:  # noqa: ASYNC110 # the leader soon rewrites it
        await asyncio.sleep(0.001)
    revision = await begin(replica, "eventual")
    page = (await replica.ask("GET", f"/v1/backup/keys?revision={revision}")).json
    assert (page["items"][-1]["key"], page["items"][-1]["version"]) == ("foreign", 0)


@scenario(replicas=1, has_admin=True)
async def test_a_last_copy_is_saved_and_no_backup_outlasts_its_drop(store):
    (replica,) = await fill(store)
    revision = await begin(replica)
    store.broker.empty()
    await store.until(lambda: replica.logged("audited the log"), "the proof of the loss")
    assert [await begin(replica, "eventual") for _ in range(2)] == [revision] * 2
    assert await read(replica, revision) == SAVED
    await post(replica, "/loss/accept")
    await store.until(lambda: not replica.app.replica.store and replica.has_term, "the empty store")
    assert await put(replica, "new") == 204
    assert await read(replica, revision) == "history-gone"
