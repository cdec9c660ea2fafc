"""A read of an older past takes only a part of the log, and answers as a scan of the whole log does."""

import asyncio
import contextlib
import json
from random import Random
from unittest import mock

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.past.change_scan import ChangeScan
from sharedlogkv_replica.core.past.past_scan import PastScan
from sharedlogkv_replica.core.records import START, Entry
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.replication.commit.snapshot_publisher import SnapshotPace
from sharedlogkv_replica.replication.start import exchange
from sharedlogkv_replica.service import past
from sharedlogkv_replica.service.past_search import PastSearch, Span
from tests.integration.http.watch_stream import WatchStream
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_last_copy import put
from tests.simulation.scenarios.test_log_snapshots import (
    churn,
    list_offsets,
    start_cold,
    start_old_store,
    story,
    write_snapshot,
)
from tests.simulation.world import log as simulated_log
from tests.support.replica.access import bearer, build_policy, build_user

OMIT_LEASES = {"slkv_omit_leases": "true"}


async def read_lines(replica, target, **headers):
    """Return the lines of a read that the history in memory does not answer."""
    with mock.patch.object(past, "find_recalled_revision", return_value=None):
        client = await replica.connect()
        stream, lines = WatchStream(client, await client.ask("GET", target, **headers)), []
        while (line := await stream.read_until(b"\n")) is not None:
            lines.append(json.loads(line))
    return lines


async def read_state(replica, point, prefix="", **headers):
    """Return the state as a client keeps it, and the last line. A refusal has no state."""
    _, *steps, last = await read_lines(replica, f"/v1/past?at={point}&prefix={prefix}", **headers)
    if "error" in last:
        return {"error": last["error"]["type"].rpartition("/")[2]}
    pairs = (pair for step in steps for pair in zip(step["items"], step["origins"], strict=True))
    items = {item["key"]: item | origin for item, origin in pairs}
    items = {key: item for key, item in items.items() if "value" in item}
    state = {"items": items, "revision": last["revision"], "doubt": last.get("doubt")}
    if "slkv_omit_leases" not in headers:
        leases = {lease["id"]: lease for step in steps for lease in step["leases"]}
        expiries = {expiry["id"]: expiry["time"] for step in steps for expiry in step["expiries"]}
        state["leases"] = [lease for lease in leases.values() if "ttl" in lease]
        state["expiries"] = {key: expiries.get(item.get("lease")) for key, item in items.items()}
    return state


async def read_changes(replica, query, **headers):
    *lines, last = await read_lines(replica, f"/v1/changes?{query}", **headers)
    return [(line["revision"], line["time"], each) for line in lines for each in line.get("events", ())], last


def whole_log():
    async def find_span(search, _point):
        return Span(START, search._end)

    return mock.patch.object(PastSearch, "find_span", find_span)


def spy(owner, name):
    return mock.patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))


def list_versions(state):
    return {key: (item["version"], item["value"]) for key, item in state["items"].items()}


class RandomStore:
    """One replica with a random past. `points` has revisions and moments, each with the keys that were served then."""

    def __init__(self, store, leader, random):
        self.store, self.leader, self.random = store, leader, random
        self.points = []
        self.behind_ms = 0
        store.broker._now_ms = lambda: clock.unix_ms() - self.behind_ms

    async def live(self, accident):
        usual = [self.write, self.write, self.delete, self.lease, self.write_foreign, self.snapshot]
        steps = [*usual, *self.random.choices(usual, k=6), self.snapshot, self.restart, accident, accident]
        for step in self.random.sample(steps, len(steps)):
            await step()
            await asyncio.sleep(2.2)
            items = await self.leader.items()
            self.points += [(self.leader.app.replica.revision, items)]
            self.points += [(format_time(clock.unix_ms() - self.behind_ms), items)]
            await asyncio.sleep(0.1)

    async def write(self):
        for _ in range(3):
            await put(self.leader, f"key/{self.random.randrange(12)}", self.random.choice("ab") * 600)
        await put(self.leader, f"key/rare{self.random.randrange(3)}")

    async def delete(self):
        await self.transact({"delete": f"key/rare{self.random.randrange(3)}"})
        await self.transact({"delete": f"key/{self.random.randrange(1, 4)}", "prefix": True})

    async def lease(self):
        await put(self.leader, f"key/{self.random.randrange(12)}?ttl={self.random.choice((3, 600))}")

    async def write_foreign(self):
        await self.write()  # the foreign record counts as a part of the last revision, which must be none of `points`
        self.store.broker.append([Entry(b"key/%d" % self.random.randrange(12), self.random.choice((b"foreign", None)))])

    async def snapshot(self):
        await churn(self.leader, first=self.random.randrange(1000))
        await asyncio.sleep(3)

    async def restart(self):
        self.leader = await start_cold(self.store)
        await find_roles(self.store)

    async def compact(self):
        self.store.broker.compaction_lag_seconds = self.random.randrange(10, 30)
        self.store.broker.tombstone_seconds = self.random.choice((40, 86_400))
        self.store.broker.compact_below(self.random.randrange(self.store.broker.end))

    async def lose_tail(self):
        end = self.store.broker.end
        await self.write()
        self.store.broker.lose_from(end)
        await asyncio.sleep(30)

    async def restore(self):
        await self.transact({"delete": "", "prefix": True})
        path, saved = f"/v1/restores/{self.random.getrandbits(64):016x}", {"key": "key/1", "value": "saved"}
        revision = (await self.post(f"{path}/begin", backupRevision=50, checksum="0"))["revision"]
        await self.post(f"{path}/load", revision=revision, items=[saved | {"version": 40, "created": 7, "writes": 3}])
        await self.post(f"{path}/finish", revision=revision, keys=1)

    async def set_clock_back(self):
        self.behind_ms += self.random.choice((3000, 9000))

    async def transact(self, operation):
        await self.post("/v1/txn", then=[operation])

    async def post(self, path, **members):
        reply = await self.leader.ask("POST", path, body=json.dumps(members).encode())
        assert reply.status == 200, reply
        return reply.json

    def hide_changes(self):
        """Hide the older changes of `key/1` from the user `tenant`."""
        starts = [{"prefix": "key/1", "revision": self.random.choice(self.points[:16:2])[0]}]
        users = build_user("admin", "admin"), build_user("tenant", "read", prefix="key/")
        self.leader.app.service.past.guard.set_policy(policy := build_policy(*users, historyStarts=starts))
        self.leader.app.service.past.hidden.set_policy(policy)

    async def compare(self, point, served):
        random, leader = self.random, self.leader
        user, prefix = random.choice([("admin", ""), ("admin", "key/2"), ("tenant", "key/")])
        login = {"authorization": bearer(user)}
        headers = login | random.choice(({}, OMIT_LEASES, OMIT_LEASES))
        until = random.choice(["", *(f"&to={random.choice(self.points)[0]}" for _ in range(3))])
        query = f"{random.choice([f'prefix={prefix}', 'key=key/2', 'prefix=key/r'])}&from={point}{until}"
        state, changes = await read_state(leader, point, prefix, **headers), await read_changes(leader, query, **login)
        with whole_log():
            scanned_changes = await read_changes(leader, query, **login)
            scanned = await read_state(leader, point, prefix, **headers)
        assert changes[0] == scanned_changes[0], query
        if changes != scanned_changes:  # a gap after the keys' last change is no hole
            assert scanned_changes[1]["completeAfter"]["cause"] == "compaction", query
            assert changes[1]["revision"] == scanned_changes[1]["revision"]
        if state != scanned:
            assert "error" in scanned or scanned["doubt"], (point, user)
            assert list_versions(state) == {key: each for key, each in served.items() if key.startswith(prefix)}


@scenario(replicas=0, seeds=range(12), history_bytes=16 << 10)
async def test_in_a_random_log_each_answer_equals_that_of_a_whole_scan_or_is_true_in_place_of_a_refusal(store):
    seed = store.world.scheduler.chance.getrandbits(32)
    (leader,), _ = await start_old_store(store, 1, keys=["first"] * (seed % 5 == 0))
    life = RandomStore(store, leader, Random(seed))
    await life.live(life.random.choice([life.compact, life.compact, life.lose_tail, life.restore, life.set_clock_back]))
    await write_snapshot(store, life.leader)
    life.points.append((life.leader.app.replica.revision, await life.leader.items()))
    life.hide_changes()
    with mock.patch.object(simulated_log, "_split", lambda batch, _: [batch]):  # a split changes the time of a hole
        for point, served in life.points:
            await life.compare(point, served)
    with spy(PastScan, "add_snapshot") as add_snapshot:
        await read_state(life.leader, life.points[-1][0], authorization=bearer("admin"), **OMIT_LEASES)
    assert add_snapshot.called


async def delete_lock(store):
    """Return a leader, the revision at which it deleted `lock` after its only snapshot, and that batch's offsets."""
    (leader,), _ = await start_old_store(store, 1)
    leader.app.replica.publisher._pace, start = SnapshotPace(), store.broker.end
    assert (await leader.ask("DELETE", "/v1/kv/lock")).status == 204
    offsets = start, store.broker.end
    await put(leader, "next")
    return leader, leader.app.replica.revision, offsets


@story
async def test_reads_in_the_middle_of_a_log_take_neither_its_beginning_nor_its_end(store):
    (leader,), _ = await start_old_store(store, 1)
    await churn(leader, 3000)
    await write_snapshot(store, leader)
    await put(leader, "session?ttl=600")
    await write_snapshot(store, leader)
    revision, moment, items = leader.app.replica.revision, format_time(clock.unix_ms()), await leader.items()
    await asyncio.sleep(1)
    await put(leader, "lock", "bob")
    await churn(leader, 3000)
    for point in (revision, moment):
        with spy(PastScan, "add") as add_state, spy(ChangeScan, "add") as add_changes:
            assert list_versions(await read_state(leader, point, **OMIT_LEASES)) == items
            changes, last = await read_changes(leader, f"key=lock&from={point}&to={revision + 1}")
        assert (len(changes), last) == (1, {"complete": True, "revision": revision + 1})
        assert sum(len(call.args[1].records) for call in add_state.mock_calls + add_changes.mock_calls) < 1500
    *_, last = await read_lines(leader, f"/v1/past?at={revision}", **OMIT_LEASES)
    assert (last["omitsLeases"], last["newestTime"] > moment) == (True, True)


@scenario(replicas=0, seeds=[1], history_bytes=64 << 10)
async def test_a_read_of_changes_ends_at_the_last_change_of_its_keys_before_the_history(store):
    leader, revision, _ = await delete_lock(store)
    await put(leader, "lock", "bob")
    await churn(leader)
    await leader.ask("DELETE", "/v1/kv/lock")
    await churn(leader, 5000)
    await put(leader, "locker")
    oldest = leader.app.replica.history.oldest_revision
    with spy(ChangeScan, "add") as add:
        changes, last = await read_changes(leader, f"prefix=lock&from={revision}&to={oldest}")
    assert (len(changes), last) == (2, {"complete": True, "revision": oldest})
    assert sum(len(call.args[1].records) for call in add.mock_calls) < 1000


@story
async def test_a_snapshot_that_is_partial_damaged_or_of_another_layout_sends_no_key(store):
    leader, revision, _ = await delete_lock(store)
    expected, offsets, records = await read_state(leader, revision), list_offsets(store), store.broker._records
    with spy(PastScan, "add_snapshot") as add_snapshot:
        for offset in offsets[:-1]:  # the last record has no data
            _, key, _, header = whole = records[offset]
            for damaged in (None, b"0" + header, header[:-8] + b"AAAAAAAA", header.split()[0] + b" . "):
                records[offset] = offset, key, None, damaged
                assert await read_state(leader, revision) == expected
            records[offset] = whole
        with mock.patch.object(exchange, "LAYOUT_VERSION", 99):
            assert await read_state(leader, revision) == expected
        assert not add_snapshot.called
        assert (await read_state(leader, revision), add_snapshot.called) == (expected, True)


def remove_lock(store, offsets):
    """Remove the value and the deletion of `lock`, as compaction does in the end."""
    put_at = next(offset for offset, key, _, _ in store.broker.records if key == b"lock")
    store.broker.lose_between(put_at, put_at + 1)
    store.broker.lose_between(*offsets)


@story
async def test_a_snapshot_that_outlives_a_deletion_does_not_bring_the_key_back(store):
    leader, revision, offsets = await delete_lock(store)
    remove_lock(store, offsets)
    assert "lock" not in (await read_state(leader, revision))["items"]


@story
async def test_a_read_fails_for_a_retry_if_compaction_overtakes_it_after_the_first_keys(store):
    leader, revision, offsets = await delete_lock(store)
    add_snapshot = PastScan.add_snapshot

    def compact_and_add(*arguments):
        with contextlib.suppress(StopIteration):
            remove_lock(store, offsets)
        return add_snapshot(*arguments)

    with mock.patch.object(PastScan, "add_snapshot", compact_and_add):
        assert await read_state(leader, revision) == {"error": "log-unavailable"}


@story
async def test_a_snapshot_does_not_hide_a_lost_beginning(store):
    leader, revision, _ = await delete_lock(store)
    store.broker.delete_before(list_offsets(store)[0] - 50)
    assert await read_state(leader, revision) == {"error": "history-gone"}
