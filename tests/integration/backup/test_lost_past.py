"""A past state is true, doubted or refused, also if the log or the replica lacks records."""

import itertools
import json
import time
from contextlib import aclosing
from dataclasses import replace
from datetime import UTC, datetime
from urllib.error import HTTPError

import aiohttp
import pytest

from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.client import HistoryGone, Store
from sharedlogkv_replica.core.control_records import LossReport, encode_control_record
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api import read_options
from tests.integration.backup.test_undo import call_etcd
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.replica.contents import read_values, take_moment, with_store
from tests.support.replica.http import LOOPBACK, serving, serving_in_a_thread
from tests.support.replica.past import ignore_memory
from tests.support.replica.times import strip_times

ACCEPT = {"SLKV-Accept-Doubt": "true"}


def put(url, key, value):
    return with_store(url, lambda store: store.put(key, value)).revision


async def write(service, key, value=b"1"):
    """Write a key in any write mode, and return its revision."""
    if service.replica.write_mode is WriteMode.READ_ONLY:
        await service.put(key, value)
    else:
        assert (await service.ask("PUT", f"/v1/kv/{key}", body=value)).status == 204
        await eventually(lambda: service.replica.position == service.broker.end)
    return service.replica.revision


async def scan_past(service, point, headers=None):
    """Return the values at a point, and the last line of the answer."""
    url = f"http://{LOOPBACK}:{service.server.port}/v1/past"
    async with aiohttp.request("GET", url, params={"at": point}, headers=headers) as answer:
        *steps, last = map(json.loads, (await answer.read()).splitlines())
    return {item["key"]: item["value"] for step in steps for item in step.get("items", ())}, last


async def read_past(service, point):
    """Return the values at a point, or the text of the refusal or the doubt."""
    values, last = await scan_past(service, point)
    return last["error"]["detail"] if "error" in last else last.get("doubt") or values


def compact_all(broker):
    """Compact with a lag that is lowered for a moment, which no replica notices."""
    broker.compaction_lag_seconds = 0
    broker.compact()
    broker.compaction_lag_seconds = 600


def test_after_a_lost_beginning_no_command_takes_the_rest_of_the_log_for_the_past(start_store, slkv, tmp_path):
    url, service = start_store(history_bytes=1)
    put(url, "pear", "0.70")
    cut, revision = service.broker.end, put(url, "apple", "0.50")
    service.broker.delete_before(cut)
    moment = take_moment()
    put(url, "apple", "50")
    for point in (moment, revision):
        for words in (("undo", "--all", "--yes", "--to"), ("diff", "--from"), ("backup", tmp_path / "file", "--at")):
            result = slkv(url, *words, point)
            assert result.status == ExitStatus.HISTORY_GONE
            assert f"lost its records before offset {cut}" in result.notes
    assert read_values(url) == {"apple": b"50", "pear": b"0.70"}
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
def test_keys_that_a_lost_beginning_has_spared_have_a_past_only_on_request(
    start_store, slkv, caplog, tmp_path, write_mode
):
    url, service = start_store(history_bytes=1, write_mode=write_mode)
    put(url, "lost", "1")
    cut = service.broker.end
    *_, revision = (put(url, key, "1") for key in ("app/same", "app/same", "app/a"))
    moment = take_moment()
    put(url, "app/a", "2")
    put(url, "app/new", "2")
    service.broker.delete_before(cut)
    readers = {
        ("get", "app/a", "--at"): "1",
        ("ls", "app/", "--at"): "app/same",
        ("diff", "--prefix=app/", "--from"): "+ app/new",
        ("export", "-", "--prefix=app/", "--at"): "same",
        ("undo", "--prefix=app/", "--dry-run", "--to"): "! app/new   left out: the past state lacks it",
    }
    for point, (words, expected) in itertools.product((moment, revision), readers.items()):
        refused = slkv(url, *words, point)
        assert (refused.status, "pass --accept-doubt" in refused.notes) == (ExitStatus.HISTORY_GONE, True), words
        caplog.clear()
        assert expected in slkv(url, *words, point, "--accept-doubt").output
        assert caplog.text.count("lack keys: the log has lost its records") == 1
    (tmp_path / "lost").write_text("the last copy")
    pruning = slkv(url, "export", tmp_path, "--prefix=app/", "--at", revision, "--accept-doubt", "--prune", "-y")
    assert (pruning.status, [each.name for each in tmp_path.iterdir()]) == (ExitStatus.HISTORY_GONE, ["lost"])
    slkv(url, "export", tmp_path / "lost", "--format=json", "--prefix=app/", "--at", revision, "--accept-doubt", "-y")
    assert (tmp_path / "lost").read_text() == "the last copy"
    if write_mode is WriteMode.LEADER:
        assert slkv(url, "undo", "--prefix=app/", "--to", revision, "--yes", "--accept-doubt").status == ExitStatus.OK
        assert read_values(url) == {"lost": b"1", "app/same": b"1", "app/a": b"1", "app/new": b"2"}


def test_the_command_refuses_a_loss_that_a_replica_reports_without_being_asked(start_store, slkv, monkeypatch):
    monkeypatch.setattr(read_options, "accepts_doubt", lambda _: True)  # as in 0.4.0
    url, service = start_store(history_bytes=1)
    put(url, "lost", "1")
    cut, revision = service.broker.end, put(url, "app/a", "1")
    put(url, "app/a", "2")
    service.broker.delete_before(cut)
    words = "undo", "--prefix=app/", "--to", revision, "--yes"
    assert (slkv(url, *words).status, read_values(url)["app/a"]) == (ExitStatus.HISTORY_GONE, b"2")
    assert (slkv(url, *words, "--accept-doubt").status, read_values(url)["app/a"]) == (0, b"1")


def test_no_undo_deletes_a_lost_key_that_was_written_again(start_store, slkv):
    with serving_in_a_thread(write_mode=WriteMode.LEADER, lease_seconds=1.0) as old:
        url = f"http://{LOOPBACK}:{old.server.port}"
        put(url, "pear", "1")
        cut, revision = old.broker.end, put(url, "apple", "1")
        put(url, "plum", "1")
    old.broker.delete_before(cut)
    old.broker.wake()  # its event belongs to the former loop
    url, service = start_store(broker=old.broker, first_offset=cut, has_etcd_port=True, lease_seconds=1.0)
    put(url, "pear", "1")
    put(url, "apple", "mistake")
    assert "lost" in slkv(url, "history", "pear").notes
    for words in (("--all", "--to", revision), ("--revision", f"{revision + 1}..{revision + 3}")):
        assert slkv(url, "undo", *words, "--yes").status == ExitStatus.HISTORY_GONE
    assert slkv(url, "get", "apple", "--at", revision).output == "1"  # a loss falsifies no value that is left
    result = slkv(url, "undo", "--all", "--to", revision, "--yes", "--accept-doubt", "-o", "json")
    assert result.json()["leftOut"] == [{"key": key, "reason": "unproven"} for key in ("pear", "plum")]
    assert read_values(url) == {"apple": b"1", "pear": b"1", "plum": b"1"}
    past = {"request_range": {"key": "cGVhcg==", "revision": revision}}
    for steps in ([past], [past, {"request_put": {"key": "eA=="}}]):
        with pytest.raises(HTTPError) as refusal:
            call_etcd(service, "kv/txn", success=steps)
        with refusal.value as answer:
            assert b"compacted" in answer.read()


def test_a_backup_that_may_lack_keys_needs_an_option_and_keeps_the_file_that_it_replaces(start_store, slkv, tmp_path):
    (url, service), path = start_store(history_bytes=1), tmp_path / "backup"
    slkv(url, "del", "gone", "--if-version", put(url, "gone", "1"))
    cut, revision = service.broker.end, put(url, "a", "1")
    put(url, "a", "2")
    assert slkv(url, "backup", path).status == ExitStatus.OK
    replaced = path.read_bytes()
    service.broker.delete_before(cut)
    assert slkv(url, "backup", path, "--at", revision).status == ExitStatus.HISTORY_GONE
    assert slkv(url, "backup", path, "--at", revision, "--accept-doubt", "-o", "json").json()["revision"] == revision
    assert replaced in [each.read_bytes() for each in tmp_path.iterdir()]
    put(url, "b", "1")
    assert "--prune deletes none" in slkv(url, "import", path, "--all", "--prune", "--yes").notes
    assert [slkv(url, "get", key).output for key in "ab"] == ["1", "1"]


def test_a_backup_has_the_keys_that_only_the_replica_still_has(start_store, slkv, tmp_path):
    url, service = start_store()
    put(url, "pear", "0.70")
    service.broker.delete_before(service.broker.end)
    assert slkv(url, "backup", tmp_path / "rescued").status == 0
    restored = start_store()
    assert slkv(restored.url, "restore", tmp_path / "rescued").status == 0
    assert read_values(restored.url) == {"pear": b"0.70"}


@pytest.mark.asyncio
@pytest.mark.parametrize("write_mode", WriteMode)
async def test_a_beginning_that_is_lost_during_the_scan_is_named(write_mode, monkeypatch):
    async with serving(write_mode=write_mode, history_bytes=1) as service:
        await write(service, "pear")
        cut, revision = service.broker.end, await write(service, "apple")
        await write(service, "later")
        scan = service.replica.log.scan
        monkeypatch.setattr(service.replica.log, "scan", lambda start: service.broker.delete_before(cut) or scan(start))
        assert "BeginningLost" in await read_past(service, revision)


@pytest.mark.asyncio
@pytest.mark.parametrize("write_mode", WriteMode)
async def test_after_an_accepted_loss_the_past_begins_with_the_replica(write_mode, monkeypatch):
    async with serving(write_mode=write_mode) as old:
        await write(old, "pear")
        cut, _ = old.broker.end, await write(old, "apple")
        revision, moment = await write(old, "plum"), take_moment()
        await write(old, "quince")
        end = old.broker.end
        old.replica.begin_stop()
        await eventually(lambda: write_mode is not WriteMode.LEADER or old.broker.end > end)  # the resignation
        old.broker.delete_before(cut)
    async with serving(write_mode=write_mode, broker=old.broker, first_offset=cut) as new:
        for point in (revision, moment):
            assert "before this replica's start" in await read_past(new, point)
        for path in ("/v1/kv", "/v1/kv/pear"):
            assert (await new.ask("GET", f"{path}?revision={revision}")).problem == "history-gone"
            answer = await new.ask("GET", f"{path}?revision={revision}", slkv_accept_doubt="true")
            if write_mode is WriteMode.LEADER:
                assert "replica's start" in answer.header("SLKV-Doubt")
            else:  # only a leader's log refills the history
                assert answer.problem == "history-gone"
        assert (await new.ask("GET", f"/v1/backup/keys?revision={revision}")).problem == "history-gone"
        assert (await new.ask("GET", f"/v1/kv/plum?revision={revision}")).header("SLKV-Doubt") is None
        doubted, _ = revision, take_moment()
        revision, moment = await write(new, "pear", b"2"), take_moment()
        await write(new, "fig")
        for point in (revision, moment):
            assert await read_past(new, point) == {"apple": "1", "plum": "1", "quince": "1", "pear": "2"}
        if write_mode is WriteMode.LEADER:
            monkeypatch.setattr(read_options, "accepts_doubt", lambda _: True)  # as in 0.4.0
            await check_client_at(new, doubted)


async def check_client_at(service, revision):
    async with Store(f"http://{LOOPBACK}:{service.server.port}") as store:
        for read in (store.get, store.list):
            with pytest.raises(HistoryGone):
                await read("pear", revision=revision)
            assert not await read("pear", revision=revision, accept_doubt=True)


@pytest.mark.asyncio
@pytest.mark.parametrize("write_mode", WriteMode)
async def test_a_raised_retention_brings_back_no_compacted_moment_and_later_ones_are_in_reach(write_mode, monkeypatch):
    ignore_memory(monkeypatch)
    async with serving(write_mode=write_mode) as service:
        await write(service, "price", b"0.50")
        compacted = await write(service, "before")
        await write(service, "after")
        await write(service, "price", b"50")
        compact_all(service.broker)
        assert "compaction may have removed" in await read_past(service, compacted)
        intact = await write(service, "filler")
        await write(service, "price", b"60")
        await write(service, "new")
        assert await read_past(service, intact) == {"before": "1", "after": "1", "price": "50", "filler": "1"}


@pytest.mark.asyncio
async def test_a_state_before_skipped_revisions_is_served_on_request_and_a_lost_revision_is_refused():
    async with serving(write_mode=WriteMode.LEADER) as service:
        before = await write(service, "pear")
        lost = before + 5
        service.broker.append([encode_control_record(LossReport(lost))])
        await eventually(lambda: service.replica.position == service.broker.end)
        after = await write(service, "apple")  # the leader skips first
        assert "lost writes" in (await scan_past(service, before))[1]["error"]["detail"]
        values, last = await scan_past(service, before, ACCEPT)
        assert (values, "lost writes" in last["doubt"]) == ({"pear": "1"}, True)
        _, last = await scan_past(service, lost, ACCEPT)
        assert "lost writes" in last["error"]["detail"]
        assert await read_past(service, after) == {"pear": "1", "apple": "1"}


def test_a_moment_that_the_clock_has_passed_twice_gets_a_warning_and_no_export(start_store, slkv, caplog):
    start_seconds = now_seconds = int(time.time()) - 100
    url = start_store(broker=MemoryBroker(compaction_lag_seconds=600, now_ms=lambda: now_seconds * 1000)).url
    revision = put(url, "a", "first")
    for seconds in (60, 10):
        now_seconds = start_seconds + seconds
        put(url, "a", "later")
    moment = datetime.fromtimestamp(start_seconds + 50, UTC).isoformat()
    assert slkv(url, "get", "a", "--at", moment).output == "first"
    assert "out of order" in caplog.text
    statuses = [slkv(url, "export", "-", "--at", point).status for point in (moment, revision)]
    assert statuses == [ExitStatus.HISTORY_GONE, ExitStatus.OK]
    put(url, "b", "new")
    assert slkv(url, "undo", "--all", "--to", moment, "--yes").status == ExitStatus.OK
    assert read_values(url) == {"a": b"first", "b": b"new"}


@pytest.mark.parametrize("words", [("export", "-"), ("diff", "--from", 1), ("ls",), ("get", "a")])
def test_each_reader_takes_the_consistency_that_works_without_the_log(start_store, slkv, words):
    url, service = start_store(write_mode=WriteMode.LEADERLESS)
    put(url, "first", "1")
    put(url, "a", "blue")
    read_values(url)
    service.broker.fault = Fault.UNREACHABLE
    assert "blue" in slkv(url, *words, "--consistency", "eventual").output


@pytest.mark.asyncio
async def test_a_scan_that_skips_a_damaged_record_names_it(monkeypatch):
    ignore_memory(monkeypatch)
    async with serving() as service:
        revision, scan = await write(service, "pear"), service.replica.log.scan

        async def scan_with_damage(start):
            async with aclosing(scan(start)) as batches:
                batch = await anext(batches)
            yield replace(batch, records=batch.records[:-1], origins=batch.origins[:-1], ends_with_damage=True)

        monkeypatch.setattr(service.replica.log, "scan", scan_with_damage)
        assert "a record before it is damaged" in await read_past(service, revision)


@pytest.mark.asyncio
@pytest.mark.parametrize("write_mode", [WriteMode.LEADERLESS, WriteMode.READ_ONLY])
async def test_a_replica_that_has_skipped_a_record_reads_no_past_from_its_history_but_finishes_lists(write_mode):
    async with serving(write_mode=write_mode) as service:
        service.replica.log.counters.undecodable_records += 1
        service.broker.skip(1)
        await write(service, "a")
        revision = await write(service, "b")
        cursor = (await service.ask("GET", "/v1/kv?limit=1")).json["cursor"]
        await write(service, "skipped")
        for path in ("/v1/kv", "/v1/kv/skipped"):
            assert (await service.ask("GET", f"{path}?revision={revision}")).problem == "history-gone"
        assert (await service.ask("GET", f"/v1/kv?limit=1&cursor={cursor}")).json["items"][0]["key"] == "b"


@pytest.mark.parametrize("ahead_seconds", [-3600, 3600])
def test_the_retention_counts_by_the_clock_of_the_log_and_a_difference_is_pointed_out(start_store, slkv, ahead_seconds):
    broker = MemoryBroker(compaction_lag_seconds=600, now_ms=lambda: int((time.time() + ahead_seconds) * 1000))
    url = start_store(broker=broker, history_bytes=1).url
    for value in "12":
        put(url, "a", value)
    compact_all(broker)
    revision = put(url, "a", "3")
    put(url, "a", "4")
    assert strip_times(slkv(url, "diff", "--from", revision).output) == "~ a   3 -> 4\n"
    ahead_seconds += 601
    put(url, "a", "5")
    assert slkv(url, "diff", "--from", revision).status == ExitStatus.HISTORY_GONE
    if ahead_seconds < 0:
        assert "m behind this machine's" in slkv(url, "diff", "--from", datetime.now(UTC).isoformat()).notes
