"""`slkv backup` and `slkv restore` with files and pipes."""

import errno
import gzip
import itertools
import lzma
import re
import resource
import stat
import subprocess
import sys
import urllib.error
import urllib.request
from datetime import UTC, datetime
from pathlib import Path

import pytest

from sharedlogkv.cli.backup.file_format import BackupReader, BackupWriter
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.client import HistoryGone
from sharedlogkv.client.past.pages import split_origins
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES
from sharedlogkv_replica.core.writes.branch_rules import request_limit_bytes
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.service.kept_revisions import MAX_KEPT
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.cli import build_environ
from tests.support.replica.contents import fill, read_contents, with_store

NO_STORE = "http://127.0.0.1:1"
SAMPLE = Path(__file__).with_name("version-1.slkv.gz")


async def write_all_kinds(store):
    await store.put("twice", "first")
    await store.put("twice", "zweite Größe")
    await store.put(b"\x00\xff", bytes(range(256)))
    await store.put("empty", "")
    await store.put("deleted", "value")
    await store.delete("deleted")
    await store.put("ttl", "value", ttl_seconds=3600)
    await store.put("leased", "value", lease=(await store.leases.grant(600)).id)
    await store.leases.grant(60)


def read_file(path):
    with path.open("rb") as file:
        pages = list(BackupReader(file, "the backup").read_pages())
    items, leases = (
        [each for kind, page in pages if kind == wanted for each in page] for wanted in ("items", "leases")
    )
    return split_origins(items)["items"], leases


def first_line(backup):
    return gzip.decompress(backup).splitlines(keepends=True)[0]


def test_a_restored_store_equals_the_original_and_continues_above_all_its_revisions(start_store, slkv, tmp_path):
    source, target, path = start_store(), start_store(), tmp_path / "backup"
    with_store(source.url, write_all_kinds)
    with_store(source.url, lambda store: store.put("longest JSON", bytes(1 << 20)))
    revision, expected = fill(source.url, 600), read_contents(source.url)

    saved = slkv(source.url, "backup", path, "-o", "json").json()
    later = fill(source.url, 1, prefix="later/")

    assert (saved["revision"], saved["keys"], saved["leases"]) == (revision, 606, 3)
    assert (saved["sizeBytes"], stat.S_IMODE(path.stat().st_mode)) == (path.stat().st_size, 0o600)
    assert slkv(NO_STORE, "backup", "--verify", path, "-o", "json").json() == saved
    assert slkv(target.url, "restore", path, "-o", "json").json() == saved
    assert read_contents(target.url) == expected
    assert {"key": "twice", "value": "zweite Größe", "version": 3, "created": 2, "writes": 2} in expected[0]
    written = with_store(target.url, lambda store: store.put("twice", "third", if_version=3))
    assert written.revision > later + 10**8
    with pytest.raises(HistoryGone):
        with_store(target.url, lambda store: store.get("twice", revision=3))
    assert with_store(target.url, lambda store: store.get("twice", revision=written.revision - 1)).version == 3


def test_a_backup_in_the_first_format_is_restored(start_store, slkv):
    target = start_store()
    assert slkv(target.url, "restore", SAMPLE).status == 0
    items, leases = read_contents(target.url)
    assert [item.get("key") for item in items] == [None, "empty", "leased", "ttl", "twice"]
    assert items[-1] == {"key": "twice", "value": "zweite Größe", "version": 3, "created": 2, "writes": 2}
    assert {lease["id"]: lease["ttl"] for lease in leases}[items[2]["lease"]] == 600


def write_after_first_page(monkeypatch, url, *, displaces):
    """Change unsent keys during the next backup. With `displaces`, other backups displace its kept revision."""
    copy, rounds = BackupWriter.copy_items, itertools.count()

    def copy_and_write(writer, page):
        copy(writer, page)
        if not next(rounds):
            change = f'{{"then":[{{"delete":"key/00005","prefix":true}},{{"put":"new","value":"{"x" * 5000}"}}]}}'
            urllib.request.urlopen(f"{url}/v1/txn", change.encode(), timeout=30).close()
            for _ in range(MAX_KEPT if displaces else 0):
                urllib.request.urlopen(f"{url}/v1/backup?accounts=all", timeout=30).close()

    monkeypatch.setattr(BackupWriter, "copy_items", copy_and_write)


@pytest.mark.parametrize(
    ("origin", "options"),
    [("kept", []), ("kept", ["--consistency=eventual"]), ("history", []), ("log", [])],
)
def test_a_backup_has_one_revision_although_the_store_changes(
    start_store, slkv, tmp_path, monkeypatch, origin, options
):
    source = start_store(history_bytes=1 << 20 if origin == "history" else 4096)
    fill(source.url, 600)
    expected = read_contents(source.url)
    write_after_first_page(monkeypatch, source.url, displaces=origin != "kept")
    result = slkv(source.url, "backup", tmp_path / "backup", *options)
    assert read_file(tmp_path / "backup") == expected != read_contents(source.url)
    assert ("reading the log" in result.notes) == (origin == "log")


def test_an_eventual_backup_that_loses_its_revision_leaves_no_file(start_store, slkv, tmp_path, monkeypatch):
    source = start_store(history_bytes=4096)
    fill(source.url, 600)
    write_after_first_page(monkeypatch, source.url, displaces=True)
    result = slkv(source.url, "backup", tmp_path / "backup", "--consistency=eventual")
    assert (result.status, "no backup was saved" in result.notes) == (ExitStatus.UNAVAILABLE, True)
    assert not list(tmp_path.iterdir())


def test_a_command_without_isal_saves_the_same_content(start_store, slkv, tmp_path):
    source = start_store()
    with_store(source.url, write_all_kinds)
    program = "import sys; sys.modules['isal'] = None; from sharedlogkv.cli.__main__ import main; main()"
    command = [sys.executable, "-c", program, "backup", tmp_path / "zlib", "--url", source.url]
    subprocess.run(command, env=build_environ(), capture_output=True, check=True)
    assert slkv(source.url, "backup", tmp_path / "isal").status == 0
    assert read_file(tmp_path / "zlib") == read_file(tmp_path / "isal") == read_contents(source.url)


def test_a_backup_at_a_revision_or_a_moment_has_the_keys_and_leases_of_that_time(start_store, slkv, tmp_path):
    source, path = start_store(), tmp_path / "backup"
    with_store(source.url, write_all_kinds)
    revision, expected = fill(source.url, 3), read_contents(source.url)
    moment = datetime.now(UTC).isoformat()
    assert slkv(source.url, "status").status == 0  # more than a millisecond passes
    with_store(source.url, lambda store: store.leases.revoke(expected[0][-3]["lease"]))
    fill(source.url, 5, value="later")
    for point in (revision, moment):
        assert slkv(source.url, "backup", path, "--at", point, "-o", "json").json()["revision"] == revision
        assert read_file(path) == expected


@pytest.mark.parametrize("write_mode", [WriteMode.LEADERLESS, WriteMode.READ_ONLY])
def test_a_store_without_a_leader_is_saved_but_not_restored(start_store, slkv, tmp_path, write_mode):
    source, path = start_store(write_mode=write_mode), tmp_path / "backup"
    assert slkv(source.url, "backup", path, "-o", "json").json()["keys"] == 0
    assert "only a store with writeMode Leader" in slkv(source.url, "restore", path).notes


@pytest.mark.parametrize("output", ["-", "/dev/stdout"])
def test_a_backup_passes_through_a_pipe(start_store, output):
    source, target = start_store(), start_store()
    with_store(source.url, write_all_kinds)
    command = f"slkv backup {output} --url {source.url} | slkv restore - --url {target.url}"
    done = subprocess.run(
        ["bash", "-o", "pipefail", "-c", command], env=build_environ(), capture_output=True, check=True
    )
    assert done.stdout.startswith(b"restored 5 keys and 3 leases of revision")
    assert b"saving: 5 keys" in done.stderr
    assert read_contents(target.url) == read_contents(source.url)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda data: data[:-5], "is cut"),
        (lambda data: data[:200] + bytes([data[200] ^ 1]) + data[201:], "is (damaged|cut)"),
        (lambda data: gzip.compress(gzip.decompress(data).replace(b"zweite", b"dritte")), "checksum is wrong"),
        (lambda data: gzip.compress(gzip.decompress(data).rsplit(b"\n", 2)[0] + b"\n"), "is cut"),
        (lambda data: gzip.compress(gzip.decompress(data).replace(b'"version":1,', b'"version":4,')), "later release"),
        (lambda data: gzip.compress(gzip.decompress(data).replace(b":9,", b":1e999,", 1)), "in its first line"),
        (lambda _: b"key,value\n", "is not a backup"),
        (lambda _: b"", "is empty"),
        (gzip.compress, "unpack it first"),
        (lzma.compress, "unpack it first"),
        (lambda _: b"SLKVLOG3 file-1", "is a store's log"),
        (lambda data: first_line(data) + b'{"items":' + b"[" * 100_000 + b"]" * 100_000 + b"}\n", "is damaged"),
        (lambda data: first_line(data) + b'{"items":[1]}\n', "is damaged"),
        (lambda data: first_line(data) + b'{"items":[{}],"origins":[]}\n', "is damaged"),
    ],
)
def test_a_bad_file_is_refused_before_the_store_changes(start_store, slkv, tmp_path, change, message):
    target, path = start_store(), tmp_path / "backup"
    path.write_bytes(change(SAMPLE.read_bytes()))
    for words in (("restore", path), ("backup", "--verify", path)):
        result = slkv(target.url, *words)
        assert result.status == ExitStatus.FAILED
        assert re.search(message, result.notes), result.notes
    assert read_contents(target.url) == ([], [])


def test_a_line_that_exceeds_the_memory_is_refused_without_a_traceback(tmp_path):
    (path := tmp_path / "backup").write_bytes(
        gzip.compress(first_line(SAMPLE.read_bytes())) + gzip.compress(b"a" * (1 << 20)) * 600
    )
    done = subprocess.run(
        ["slkv", "backup", "--verify", path],
        env=build_environ(),
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_AS, (384 << 20, 384 << 20)),
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr.splitlines()[-1].endswith("needs more memory")) == (1, True), done.stderr


def test_an_unpacked_backup_is_restored(start_store, slkv, tmp_path):
    target, path = start_store(), tmp_path / "backup.slkv"
    path.write_bytes(gzip.decompress(SAMPLE.read_bytes()))
    assert slkv(target.url, "restore", path).status == 0
    assert read_contents(target.url) == read_file(SAMPLE)


def test_a_value_above_the_limit_of_the_target_is_named_before_the_store_closes(start_store, slkv, tmp_path):
    source, target = start_store(), start_store(value_limit_bytes=1000)
    with_store(source.url, lambda store: store.put("large", bytes(10_000)))
    slkv(source.url, "backup", tmp_path)
    result = slkv(target.url, "restore", tmp_path)
    assert (result.status, "'large'" in result.notes, "--value-limit-bytes" in result.notes) == (1, True, True)
    assert read_contents(target.url) == ([], [])


def test_the_extremes_of_etcds_api_are_restored(start_store, slkv, tmp_path):
    source, target = start_store(), start_store()
    largest = request_limit_bytes(source.service.replica.value_limit_bytes) - KEY_LIMIT_BYTES
    source.service.broker.batch_limit_bytes = target.service.broker.batch_limit_bytes = 2 << 20
    items = [{"key": "\x01" * KEY_LIMIT_BYTES, "value": "\x01" * largest, "version": 2**52 + 1}]
    with (path := tmp_path / "backup").open("wb") as file:
        writer = BackupWriter(file.write, Header(2**52 + 1, "2026-03-01T13:30:00Z", 1))
        writer.add_page("items", items)
        writer.finish()
    assert slkv(source.url, "restore", path).status == 0
    assert slkv(source.url, "backup", path).status == 0
    assert slkv(target.url, "restore", path).status == 0
    assert read_contents(target.url) == (items, [])


def test_a_store_that_has_grown_beyond_its_size_limit_fits_an_equal_one(start_store, slkv, tmp_path):
    source, target = start_store(), start_store()
    fill(source.url, 100)
    slkv(source.url, "backup", tmp_path)  # its read waits until the map has all writes
    target.service.replica.store.max_bytes = source.service.replica.store.size_bytes * 100 // 109
    assert slkv(target.url, "restore", tmp_path).status == 0


@pytest.mark.parametrize("option", [(), ("--replace",)])
def test_the_log_of_a_store_is_never_replaced(start_store, slkv, tmp_path, option):
    url, path = start_store().url, tmp_path / "default.slkv"
    path.write_bytes(b"SLKVLOG3 file-1")
    assert slkv(url, "backup", path, *option).status == ExitStatus.CONDITION_FAILED
    assert slkv(url, "backup", tmp_path / "new", "--result-file", path, *option).status == ExitStatus.USAGE
    assert [(each, each.read_bytes()) for each in tmp_path.iterdir()] == [(path, b"SLKVLOG3 file-1")]


def test_a_store_with_keys_is_refused(start_store, slkv):
    target = start_store()
    fill(target.url, 2)
    before = read_contents(target.url)
    result = slkv(target.url, "restore", SAMPLE)
    assert (result.status, read_contents(target.url)) == (ExitStatus.CONDITION_FAILED, before)
    assert "not empty" in result.notes
    assert "`slkv import`" in result.notes


def test_a_finished_restore_can_be_repeated_until_the_store_changes(start_store, slkv, tmp_path):
    source, target = start_store(), start_store()
    fill(source.url, 8)
    slkv(source.url, "backup", tmp_path)
    assert [slkv(target.url, "restore", SAMPLE).status for _ in range(2)] == [0, 0]
    assert read_contents(target.url) == read_file(SAMPLE)
    assert "not empty" in slkv(target.url, "restore", tmp_path).notes
    fill(target.url, 1)
    assert "not empty" in slkv(target.url, "restore", SAMPLE).notes


def test_a_cancel_without_a_restore_leaves_the_past_of_an_emptied_store(start_store, slkv):
    url = start_store().url
    revision = fill(url, 2)
    slkv(url, "del", "--prefix", "key/")
    assert "no unfinished restore" in slkv(url, "restore", "--cancel").notes
    assert "2 deleted" in slkv(url, "diff", "--from", revision).notes


def test_a_past_state_never_becomes_the_newest_backup_of_a_folder(start_store, slkv, tmp_path):
    assert slkv(start_store().url, "backup", tmp_path, "--at=1").status == ExitStatus.USAGE
    assert list(tmp_path.iterdir()) == []


def test_a_restore_that_fails_leaves_the_store_closed_until_it_is_cancelled(start_store, slkv):
    target = start_store()
    target.service.replica.store.max_bytes = 2000  # room for the leases only
    result = slkv(target.url, "restore", SAMPLE)
    assert "store-full" in result.notes
    assert "serves nobody" in result.notes
    with pytest.raises(urllib.error.HTTPError, match="503") as refusal:
        read_contents(target.url)
    refusal.value.close()
    assert slkv(target.url, "restore", "--cancel").status == 0
    assert read_contents(target.url) == ([], [])


def test_a_store_with_small_limits_gets_the_backup_in_smaller_parts(start_store, slkv, tmp_path):
    source, target = start_store(), start_store(value_limit_bytes=1000)
    fill(source.url, 100, value="x" * 1000)
    slkv(source.url, "backup", tmp_path)
    assert slkv(target.url, "restore", tmp_path).status == 0
    assert read_contents(target.url) == read_contents(source.url)


def test_a_failed_backup_leaves_the_earlier_file_and_no_other(start_store, slkv, tmp_path, monkeypatch):
    source, path = start_store(), tmp_path / "backup"
    path.write_bytes(SAMPLE.read_bytes())
    fill(source.url, 1)

    def fail(_writer):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(BackupWriter, "finish", fail)
    assert "No space left" in slkv(source.url, "backup", path).notes
    assert [(each, each.read_bytes()) for each in tmp_path.iterdir()] == [(path, SAMPLE.read_bytes())]


def test_a_backup_needs_read_on_all_keys_and_a_restore_needs_admin(start_store, slkv, tmp_path):
    users = (
        build_user("part", "admin", prefix="shop/"),
        build_user("all", "read", "write"),
        build_user("admin", "admin"),
    )
    store, path = start_store(policy=build_policy(*users)), tmp_path / "backup"
    statuses = [
        slkv(store.url, *words, SLKV_TOKEN=token_of(user)).status
        for words, user in (
            (("backup", path), "part"),
            (("backup", path, "--at=1"), "part"),
            (("backup", path), "all"),
            (("restore", path), "all"),
            (("restore", path), "admin"),
        )
    ]
    assert statuses == [5, 5, 0, 5, 0]
