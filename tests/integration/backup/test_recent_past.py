"""A past state that is read from the history in memory equals the state from a scan of the log."""

import json
import time
from random import Random
from unittest.mock import Mock
from urllib.request import Request, urlopen

import aiohttp
import pytest

from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv_replica.core.changes import log_clock
from sharedlogkv_replica.core.past import recall
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.service import past
from tests.integration.backup.test_lost_past import compact_all, put, write
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.replica.contents import read_values, take_moment, with_store
from tests.support.replica.http import LOOPBACK, serving
from tests.support.replica.past import ignore_memory


def count_scans(service):
    service.replica.log.scan = Mock(wraps=service.replica.log.scan)
    return service.replica.log.scan


async def read_lines(service, path, **query):
    async with aiohttp.request("GET", f"http://{LOOPBACK}:{service.server.port}{path}", params=query) as answer:
        return [json.loads(line) for line in (await answer.read()).splitlines()]


async def read_state(service, point):
    """Return the items at a point with their origins, and the doubt or the refusal."""
    _, *steps, last = await read_lines(service, "/v1/past", at=point)
    pairs = (pair for step in steps for pair in zip(step["items"], step["origins"], strict=True))
    items = {item["key"]: item | origin for item, origin in pairs}
    return {key: item for key, item in items.items() if "value" in item}, last.get("doubt"), "error" in last


async def read_changes(service, after, **query):
    *lines, last = await read_lines(service, "/v1/changes", **{"from": after}, **query)
    events = [(line["revision"], line["time"], each) for line in lines for each in line.get("events", ())]
    return events, last["complete"]


@pytest.mark.parametrize(
    "words",
    [
        ("undo", "--prefix", "flags/", "--dry-run", "--to"),
        ("undo", "--all", "--dry-run", "--to"),
        ("get", "flags/colour", "--at"),
        ("ls", "-o", "json", "--at"),
        ("diff", "--from"),
        ("export", "-", "--prefix", "flags/", "--at"),
        ("history", "flags/colour", "--to"),
    ],
    ids=" ".join,
)
def test_no_command_scans_the_log_for_a_moment_in_the_history(start_store, slkv, words):
    url, service = start_store(history_bytes=64 << 10)
    for letter in "wxyz":
        put(url, "filler", letter * 30_000)
    put(url, "flags/colour", "good")
    with_store(url, lambda store: store.put("flags/leased", "1", ttl_seconds=600))
    moment, scans = take_moment(), count_scans(service)
    put(url, "flags/colour", "bad")
    result = slkv(url, *words, moment)
    assert service.replica.history.oldest_revision > 0
    assert (result.status, "good" in result.output + result.notes, scans.call_count) == (ExitStatus.OK, True, 0)


@pytest.mark.parametrize("ttl_seconds", [None, 600])
def test_a_backup_of_a_recent_moment_scans_the_log_only_for_leases(start_store, slkv, tmp_path, ttl_seconds):
    (url, service), restored = start_store(), start_store()
    with_store(url, lambda store: store.put("a", "good", ttl_seconds=ttl_seconds))
    moment, scans = take_moment(), count_scans(service)
    put(url, "a", "bad")
    assert slkv(url, "backup", tmp_path / "file", "--at", moment).status == ExitStatus.OK
    assert slkv(restored.url, "restore", tmp_path / "file").status == ExitStatus.OK
    assert (read_values(restored.url), scans.called) == ({"a": b"good"}, ttl_seconds is not None)
    assert len(restored.service.replica.store.leases.granted) == (ttl_seconds is not None)


def test_a_backup_of_a_recent_moment_has_a_lease_without_keys_that_has_ended_since(start_store, slkv, tmp_path):
    url = start_store().url
    put(url, "a", "good")
    with urlopen(f"{url}/v1/leases?ttl=600", b"") as answer:
        lease = json.load(answer)["id"]
    moment = take_moment()
    urlopen(Request(f"{url}/v1/leases/{lease}", method="DELETE")).close()
    assert slkv(url, "backup", tmp_path / "file", "--at", moment, "-o", "json").json()["leases"] == 1


def test_the_history_of_a_key_includes_a_life_that_ended_before_the_history(start_store, slkv):
    url = start_store(history_bytes=64 << 10).url
    put(url, "a", "first")
    with_store(url, lambda store: store.delete("a"))
    for letter in "wxyz":
        put(url, "filler", letter * 30_000)
    put(url, "a", "second")
    assert len(slkv(url, "history", "a", "-o", "json").json()["changes"]) == 3


@pytest.mark.asyncio
async def test_after_a_replay_of_a_compacted_log_the_first_change_can_be_undone_from_memory():
    async with serving(write_mode=WriteMode.LEADER) as leader:
        await write(leader, "a", b"old")
        await write(leader, "a", b"good")
        await write(leader, "b")
        await write(leader, "b")
        compact_all(leader.broker)
        await check_first_change(leader)


async def check_first_change(leader):
    async with serving(write_mode=WriteMode.READ_ONLY, broker=leader.broker) as service:
        moment, scans = take_moment(), count_scans(service)
        assert service.replica.history.oldest_revision > 0
        revision = await write(leader, "a", b"bad")
        await eventually(lambda: service.replica.revision == revision)
        assert (await read_state(service, moment))[0]["a"]["value"] == "good"
        assert not scans.called


@pytest.mark.asyncio
@pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
@pytest.mark.parametrize("seed", range(8))
async def test_memory_answers_as_a_scan_does_also_if_the_clock_falls(write_mode, seed, monkeypatch):
    monkeypatch.setattr(log_clock, "MAX_FALLS", 2)
    monkeypatch.setattr(recall, "STEP_RECORDS", 2)
    random = Random(seed)
    times = [int(time.time() - 300) * 1000]
    broker = MemoryBroker(compaction_lag_seconds=600, now_ms=lambda: times[-1])
    async with serving(write_mode=write_mode, broker=broker, history_bytes=random.choice((5000, 1 << 20))) as service:
        for number in range(25):
            times.append(times[-1] + random.choices((0, 3000, -1, -8000), (2, 12, 1, seed % 2))[0])
            key, kind = random.choice("abcde"), random.random()
            if kind < 0.15:
                await service.ask("DELETE", f"/v1/kv/{key}")
            elif kind < 0.3:  # a foreign record, which a leader rewrites with its next batch
                broker.append([Entry(key.encode(), b"foreign")])
            else:
                await write(service, key, b"%d" % number)
            await eventually(lambda: service.replica.position == broker.end)
        await write(service, "last")
        moments = [format_time(each + step) for each in sorted(set(times)) for step in (-1, 0)]

        async def read_all():
            return [
                (await read_state(service, each), await read_changes(service, each, to=moments[-9])) for each in moments
            ]

        scans, answers = count_scans(service), await read_all()
        assert scans.call_count < 2 * len(moments)
        ignore_memory(monkeypatch)
        assert answers == await read_all()


@pytest.mark.asyncio
@pytest.mark.parametrize("steps", [1, 2, 3])
@pytest.mark.parametrize(("read", "source"), [(read_state, "recall_state"), (read_changes, "recall_changes")])
async def test_a_scan_continues_a_read_that_the_history_loses(read, source, steps, monkeypatch):
    monkeypatch.setattr(recall, "STEP_RECORDS", 2)
    async with serving(write_mode=WriteMode.LEADER) as service:
        client, history = await service.connect(), service.replica.history
        for value in "123":
            await client.transact({"then": [{"put": key, "value": value} for key in "abcdefg"]})
        revision, scans = service.replica.revision - 2, count_scans(service)
        expected = await read(service, revision)

        def lose_midway(*arguments):
            for count, changes in enumerate(getattr(recall, source)(*arguments), start=1):
                if count == steps:
                    history.forget_through(history.revision)
                yield changes

        monkeypatch.setattr(past, source, lose_midway)
        assert (await read(service, revision), scans.call_count) == (expected, 1)


def test_an_older_undo_asks_the_log_only_for_the_changes_before_the_history(start_store, slkv):
    url, service = start_store(history_bytes=64 << 10)
    before = put(url, "flags/colour", "good")
    put(url, "flags/colour", "bad")
    for letter in "wxyz":
        put(url, "filler", letter * 30_000)
    last = put(url, "flags/colour", "worse")
    service.rules.past.open_changes = opened = Mock(wraps=service.rules.past.open_changes)
    output = slkv(url, "undo", "--prefix", "flags/", "--dry-run", "--to", before).output
    assert f"2 changes; the last is revision {last}" in output
    assert opened.call_args.kwargs["until"].revision == service.replica.history.oldest_revision
