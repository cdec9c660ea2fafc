"""Several stores, old backups and other files in one folder."""

import gzip
import json
import shutil
from datetime import UTC, datetime

import pytest

from sharedlogkv.cli.backup.catalog import build_name
from sharedlogkv.cli.backup.file_format import BackupReader, BackupWriter
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.backup.storage import LocalStorage
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from tests.support.replica.contents import fill, read_contents, with_store
from tests.support.replica.led_store import HTTP_PORT, LedStore
from tests.support.waiting import wait_until

NO_STORE = "http://127.0.0.1:1"


@pytest.fixture
def back_up(slkv, tmp_path):
    """Saves a store to the folder, and returns the result with the file's `name`."""

    def run(url, *options):
        result = slkv(url, "backup", tmp_path, *options, "-o", "json").json()
        return result | {"name": result["location"].rpartition("/")[2]}

    return run


def names(folder):
    return {path.name for path in folder.iterdir()}


def remove_store(path):
    """Rewrite a backup as version 0.2 would have written it. Return its new name."""
    with path.open("rb") as file:
        reader = BackupReader(file, "it")
        pages = list(reader.read_pages())
    path.unlink()
    header = Header(reader.header.revision, reader.header.time, reader.header.expected_keys)
    with path.with_name(build_name(header)).open("wb") as file:
        writer = BackupWriter(file.write, header)
        for kind, page in pages:
            writer.add_page(kind, page)
        writer.finish()
    return build_name(header)


def test_a_drill_neither_deletes_nor_blocks_nor_hides_the_backups_of_its_original(start_store, slkv, back_up, tmp_path):
    original, drill, new = start_store().url, start_store().url, start_store().url
    fill(original, 3)
    first = back_up(original, "--keep=2")
    assert slkv(drill, "restore", tmp_path).status == 0
    fill(drill, 3, value="drill")
    drills = [back_up(drill, "--keep=2") for _ in range(3)]
    second = back_up(original, "--keep=2")
    assert names(tmp_path) == {each["name"] for each in (first, second, *drills[1:])}
    assert f"--store {first['store']}" in second["warnings"][0]

    refused = slkv(new, "restore", tmp_path)
    assert refused.status == ExitStatus.CONDITION_FAILED
    assert all(each["store"] in refused.notes.splitlines()[-1] for each in (first, drills[0]))
    assert slkv(new, "restore", tmp_path, "--store", first["store"]).status == 0
    assert read_contents(new) == read_contents(original)


def test_a_restore_takes_the_newest_backup_of_several_stores_and_warns(start_store, slkv, back_up, tmp_path):
    for keys in (1, 2):
        fill(url := start_store().url, keys)
        newest = back_up(url)
    for command in (["restore"], ["backup", "--verify"]):
        result = slkv(start_store().url, *command, tmp_path, "-o", "json").json()
        assert (result["location"], "--store" in result["warnings"][0]) == (newest["location"], True)
    assert slkv(url, "import", tmp_path, "--all", "--yes").status == ExitStatus.CONDITION_FAILED


def test_a_restored_store_goes_on_in_the_same_folder(start_store, slkv, back_up, tmp_path):
    url = start_store().url
    for disasters in range(3):
        fill(url, 1, prefix=f"{disasters}/")
        assert back_up(url, "--keep=1")["warnings"] == []
        expected, url = read_contents(url), start_store().url
        assert ("several stores" in slkv(url, "restore", tmp_path).notes) == (disasters > 0)
        assert read_contents(url) == expected
    listed = slkv(NO_STORE, "backups", tmp_path, "-o", "json").json()["backups"]
    by_keys = sorted(listed, key=lambda each: each["keys"])
    assert [each["restoredFrom"] and each["restoredFrom"]["store"] for each in by_keys] == [
        None,
        *(each["store"] for each in by_keys[:2]),
    ]


def test_a_store_that_is_empty_after_a_cancel_deletes_no_backup(start_store, slkv, back_up, tmp_path):
    original, empty = start_store().url, start_store(await_restore=True).url
    fill(original, 1)
    good = back_up(original)
    assert slkv(empty, "restore", "--cancel").status == 0
    assert back_up(empty, "--keep=1")["deleted"] == 0
    assert good["name"] in names(tmp_path)
    assert slkv(NO_STORE, "backup", "--verify", tmp_path).status == ExitStatus.CONDITION_FAILED


def test_an_emptied_store_keeps_its_last_full_backup_which_a_moment_selects(start_store, slkv, back_up, tmp_path):
    url, new = start_store().url, start_store().url
    fill(url, 4)
    full, expected = back_up(url), read_contents(url)
    assert slkv(url, "status").status == 0  # more than a millisecond passes
    moment = datetime.now(UTC).isoformat()
    slkv(url, "del", "--prefix", "key/")
    last = [back_up(url, "--keep=1") for _ in range(3)][-1]
    assert (names(tmp_path), "fell from 4 to 0" in last["warnings"][0]) == ({full["name"], last["name"]}, True)
    assert slkv(new, "restore", tmp_path, "--before", moment).status == 0
    assert read_contents(new) == expected


@pytest.mark.parametrize("duration", ["0", "30", "7m", "7M"])
def test_an_ambiguous_retention_takes_the_backup_and_deletes_nothing(start_store, back_up, tmp_path, duration):
    url = start_store().url
    first, second = back_up(url), back_up(url, "--keep=1", "--keep-for", duration)
    assert names(tmp_path) == {first["name"], second["name"]}
    assert second["warnings"][0].startswith(f"deleted nothing: --keep-for {duration}")


def test_a_backup_expires_by_its_age(start_store, back_up, tmp_path):
    url = start_store().url
    back_up(url)
    assert back_up(url, "--keep-for=1d")["deleted"] == 0
    wait_until(
        lambda: back_up(url, "--keep-for=0s")["deleted"], what="an expiry", timeout_seconds=60, every_seconds=0.3
    )


def test_a_refused_deletion_stops_no_other_step_and_fails_only_a_strict_retention(
    start_store, slkv, back_up, tmp_path, monkeypatch
):
    url, delete = start_store().url, LocalStorage.delete
    locked = [back_up(url) for _ in range(3)][1]

    def refuse_one(storage, location):
        if location == locked["location"]:
            raise CommandFailed("it is locked", ExitStatus.ACCESS_DENIED)
        delete(storage, location)

    monkeypatch.setattr(LocalStorage, "delete", refuse_one)
    new = back_up(url, "--keep=1")
    assert (names(tmp_path), new["deleted"]) == ({locked["name"], new["name"]}, 2)
    assert new["warnings"] == ["kept 1 expired backup: it is locked"]
    result = slkv(url, "backup", tmp_path, "--keep=1", "--strict-retention")
    assert (result.status, "saved" in result.output, len(names(tmp_path))) == (ExitStatus.ACCESS_DENIED, True, 2)


def test_a_backup_that_replaces_the_only_one_during_a_restore_is_found(
    start_store, slkv, back_up, tmp_path, monkeypatch
):
    url, new, read_head = start_store().url, start_store(await_restore=True).url, LocalStorage.read_head
    fill(url, 1)
    old = tmp_path / back_up(url)["name"]

    def replace_and_read(storage, location, limit_bytes):
        if old.exists():
            old.rename(tmp_path / "newer.slkv.gz")
        return read_head(storage, location, limit_bytes)

    monkeypatch.setattr(LocalStorage, "read_head", replace_and_read)
    assert slkv(new, "restore", tmp_path, "--allow-empty", "-o", "json").json()["keys"] == 1


def test_a_store_that_has_lost_writes_deletes_nothing(start_store, back_up):
    store = start_store()
    fill(store.url, 1)
    back_up(store.url)
    store.service.replica.state.lost.note_lost(5)
    assert "WritesLost" in back_up(store.url, "--keep=1")["warnings"][0]


def test_a_file_with_the_name_of_a_backup_is_neither_deleted_nor_passed_over(start_store, slkv, back_up, tmp_path):
    url = start_store().url
    fill(url, 1)
    (old := tmp_path / "20200101T000000Z-1.slkv.gz").write_text("notes")
    (tmp_path / "log.gz").write_bytes(gzip.compress(b"of another program"))
    first = back_up(url, "--keep=1")
    assert (old.exists(), old.name in first["warnings"][0]) == (True, True)
    assert slkv(NO_STORE, "backup", "--verify", tmp_path).status == 0
    (tmp_path / back_up(url)["name"]).write_bytes(b"")
    for options in ((), ("--before=99",)):
        refused = slkv(NO_STORE, "backup", "--verify", tmp_path, *options)
        assert (refused.status, first["name"] in refused.notes) == (ExitStatus.FAILED, True)


def test_a_backup_under_any_name_is_found_and_never_expires(start_store, slkv, back_up, tmp_path):
    url = start_store().url
    slkv(url, "backup", own := tmp_path / "settings.slkv.gz")
    assert slkv(NO_STORE, "backup", "--verify", tmp_path, "-o", "json").json()["location"] == str(own)
    fill(url, 1)
    new = back_up(url, "--keep=1")
    own.rename(tmp_path / "29990101T000000Z-1.slkv.gz")
    assert slkv(NO_STORE, "backup", "--verify", tmp_path, "-o", "json").json()["location"] == new["location"]


@pytest.mark.parametrize("history_bytes", [1 << 20, 1], ids=["by its history", "by its present keys"])
def test_a_store_adopts_its_backups_of_an_earlier_release(start_store, slkv, back_up, tmp_path, history_bytes):
    url = start_store(history_bytes=history_bytes).url
    for value in ("first", "second"):
        fill(url, 2, value=value)
        old = remove_store(tmp_path / back_up(url)["name"])
    fill(url, 2, value="third")
    new = back_up(url, "--keep=2")
    assert (names(tmp_path), new["warnings"]) == ({old, new["name"]}, [])
    assert slkv(NO_STORE, "backup", "--verify", tmp_path, "-o", "json").json()["location"] == new["location"]


@pytest.mark.parametrize("is_restored", [False, True])
def test_another_store_does_not_adopt_them(start_store, slkv, back_up, tmp_path, is_restored):
    original, other = start_store().url, start_store().url
    fill(original, 1)
    old = remove_store(tmp_path / back_up(original)["name"])
    if is_restored:
        assert slkv(other, "restore", tmp_path).status == 0
    for value in ("first", "second"):
        fill(other, 1, value=value)
    assert (back_up(other, "--keep=1")["deleted"], old in names(tmp_path)) == (0, True)


def test_a_copy_of_a_log_file_is_another_store(back_up, tmp_path_factory):
    folder, ids = tmp_path_factory.mktemp("logs"), []
    for name in ("original", "copy", "original"):
        replica = LedStore(f"file://{folder / name}", folder).replicas[0]
        replica.start()
        try:
            replica.await_ready()
            with_store(url := f"http://{replica.host}:{HTTP_PORT}", lambda store: store.put("key", "value"))
            ids.append(back_up(url)["store"])
        finally:
            replica.kill()
        if len(ids) == 1:
            shutil.copy(folder / "original", folder / "copy")
    assert ids[0] == ids[2] != ids[1]


def test_the_list_has_store_time_revision_and_keys(start_store, slkv, back_up, tmp_path):
    url = start_store().url
    assert "has no backup" in slkv(NO_STORE, "backups", tmp_path).notes
    fill(url, 3)
    saved = back_up(url)
    titles, row = (line.split() for line in slkv(NO_STORE, "backups", tmp_path).output.splitlines())
    assert titles[:5] == ["STORE", "NAME", "TIME", "REVISION", "KEYS"]
    assert row[:5] == [saved["store"], "-", saved["time"], str(saved["revision"]), "3"]
    assert row[-1] == saved["name"]
    assert slkv(NO_STORE, "backups", tmp_path / "missing").status == ExitStatus.NOT_FOUND


def test_a_backup_creates_its_folder(start_store, slkv, tmp_path):
    assert slkv(start_store().url, "backup", f"{tmp_path}/new/", "--keep=1").status == 0
    assert len(names(tmp_path / "new")) == 1


def test_a_store_starts_empty_only_if_its_folder_is_readable_and_has_no_backup(start_store, slkv, back_up, tmp_path):
    store, result = start_store(await_restore=True), tmp_path / "result"
    assert slkv(store.url, "restore", f"{tmp_path}/missing/", "--allow-empty").status == ExitStatus.NOT_FOUND
    (damaged := tmp_path / "nightly.gz").write_bytes(b"")
    assert slkv(store.url, "restore", tmp_path, "--allow-empty").status == ExitStatus.FAILED
    assert store.service.replica.state.is_restoring
    damaged.unlink()
    for _ in range(2):
        assert slkv(store.url, "restore", tmp_path, "--allow-empty", "--result-file", result).status == 0
        assert json.loads(result.read_text())["empty"] is True
    fill(store.url, 2)
    assert slkv(store.url, "restore", tmp_path, "--allow-empty").status == ExitStatus.CONDITION_FAILED

    back_up(store.url)
    new = start_store(await_restore=True).url
    assert slkv(new, "restore", tmp_path, "--allow-empty", "--store=other").status == ExitStatus.NOT_FOUND
    assert slkv(new, "restore", tmp_path, "--allow-empty").status == 0
    assert read_contents(new) == read_contents(store.url)
