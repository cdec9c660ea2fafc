"""`slkv export` with a real replica, and the way back through `slkv import`."""

import asyncio
import contextlib
import errno
import fcntl
import gzip
import json
import os
import stat
from pathlib import Path
from typing import NamedTuple

import pytest

from sharedlogkv.cli.__main__ import run
from sharedlogkv.cli.errors import ExitStatus, Signalled
from sharedlogkv.cli.transfer import export_command
from sharedlogkv.cli.transfer.folders.writer import FolderWriter
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.file_access import read_access, share
from tests.support.mock_s3 import BUCKET, mock_s3
from tests.support.replica.http import serving_in_a_thread
from tests.support.transfer import build_odd_items, put_items, read_names, read_tree, write_tree

SAMPLES = Path(__file__).parents[1] / "backup"
PLAIN, ENCRYPTED = ((SAMPLES / name).read_bytes() for name in ("version-1.slkv.gz", "version-3.slkv.age"))


class Result(NamedTuple):
    """The end of a command."""

    status: int
    output: str
    notes: str


@pytest.fixture(scope="module")
def url():
    with serving_in_a_thread(write_mode=WriteMode.LEADER) as service:
        url = f"http://127.0.0.1:{service.server.port}"
        asyncio.run(put_items(url, b"app", {b"/a": b"1", b"/db/host": b"h", b"le": b"not below app/"}))
        yield url


@pytest.fixture
def slkv(url, capfd):
    return lambda *words: Result(run(list(map(str, words)), {"SLKV_URL": url}), *capfd.readouterr())


@pytest.fixture
def export(slkv):
    return lambda target, *words: slkv("export", target, "--prefix", "app", *words)


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_odd_keys_come_back_from_a_folder_and_from_json(slkv, url, tmp_path):
    items = build_odd_items(150, 1)
    asyncio.run(put_items(url, b"odd/", items))
    for name in ("folder", "file.json"):
        assert slkv("export", tmp_path / name, "--prefix", "odd").status == 0
        assert slkv("import", tmp_path / name, "--prefix", name, "--yes").status == 0
        assert asyncio.run(read_names(url, f"{name}/".encode())) == items
    assert sorted(path.name for path in tmp_path.iterdir()) == ["file.json", "folder"]


def test_a_new_folder_is_private_and_a_second_export_changes_nothing(export, tmp_path):
    target = tmp_path / "new/out"
    assert export(target, "--dry-run").output.endswith("2 new files.\n")
    assert not list(tmp_path.iterdir())
    document = json.loads(export(target, "-o", "json").output)
    assert (document["keys"], document["writtenFiles"], document["format"]) == (2, 2, "folder")
    assert read_tree(target) == {"a": b"1", "db/host": b"h"}
    assert [mode_of(target / name) for name in ("", "a", "db")] == [0o700, 0o600, 0o700]
    inode = (target / "a").stat().st_ino
    assert export(target).output.endswith("no change.\n")
    assert ((target / "a").stat().st_ino, sorted(path.name for path in target.iterdir())) == (inode, ["a", "db"])


def test_each_step_of_a_repeated_export_shows_its_progress(export, tmp_path, monkeypatch):
    def count_progress(total=None):
        steps.append(step := [total])
        return contextlib.nullcontext(lambda: step.append("+"))

    steps = []
    export(tmp_path)
    monkeypatch.setattr(export_command, "count_progress", count_progress)
    export(tmp_path)
    assert steps == [[None, "+", "+"], *[[2, "+", "+"]] * 3]  # read; then write, compare and move


def test_a_checkout_loses_no_file_unasked_and_never_its_git(export, tmp_path):
    git = {".git/HEAD": b"ref", "module/.git": b"gitdir"}
    files = git | {"a": b"edited", "old/x": b"stale", "db/port": b"stale"}
    write_tree(tmp_path, files)
    (tmp_path / "a").chmod(0o755)
    refused = export(tmp_path, "--prune")
    assert (refused.status, refused.output.splitlines()[1:]) == (ExitStatus.USAGE, ["~ a", "- db/port", "- old/x"])
    assert export(tmp_path, "--prune", "--dry-run").status == 0
    assert (read_tree(tmp_path), (tmp_path / ".slkv-unfinished").exists()) == (files, False)
    assert "--prune deletes them" in export(tmp_path, "--yes").notes
    assert (read_tree(tmp_path), mode_of(tmp_path / "a")) == (files | {"a": b"1", "db/host": b"h"}, 0o755)
    assert export(tmp_path, "--prune", "--yes").output.endswith("2 deleted files.\n")
    assert (read_tree(tmp_path), (tmp_path / "old").exists()) == (git | {"a": b"1", "db/host": b"h"}, False)


@pytest.mark.parametrize("name", ["a", "data/default.slkv"])
def test_the_log_of_a_store_in_the_folder_is_neither_replaced_nor_pruned(export, tmp_path, name):
    files = {name: b"SLKVLOG3 file-1", "other": b""}
    result = export(write_tree(tmp_path, files), "--prune", "--yes")
    assert (result.status, read_tree(tmp_path)) == (ExitStatus.CONDITION_FAILED, files)
    assert f"{name} is the log of a store" in result.notes


def test_pruning_keeps_backups_of_every_form_and_says_so(export, tmp_path):
    backups = {
        "renamed": PLAIN,
        "old/deep/secret": ENCRYPTED,
        "db/unpacked": gzip.decompress(PLAIN),
        "cut": PLAIN[:300],
    }
    backups |= {"latest": "renamed", ".running.abcd1234.partial": b"", "night.slkv.gz.gpg": b"?"}
    others = {"old/log.gz": gzip.compress(b"log"), "job.json": b'{"name":"sharedlogkv-backup"}'}
    result = export(write_tree(tmp_path, backups | others), "--prune", "--yes")
    assert (result.status, read_tree(tmp_path)) == (0, backups | {"a": b"1", "db/host": b"h"})
    assert "keeps 7 backups" in result.notes


@pytest.mark.parametrize("content", [PLAIN, ENCRYPTED], ids=["plain", "encrypted"])
@pytest.mark.parametrize("name", ["a", "db", "a/inner/night"])
def test_no_file_takes_the_place_of_a_backup(export, tmp_path, name, content):
    write_tree(tmp_path, {name: content})
    for result in (export(tmp_path, "--prune", "--yes"), export(tmp_path / name, "--format=json", "--yes")):
        assert (result.status, "is a backup" in result.notes) == (ExitStatus.CONDITION_FAILED, True)
    assert read_tree(tmp_path) == {name: content}


@pytest.mark.parametrize(
    "command",
    ["export . --prefix=app -y", "export a --prefix=app --format=json -y", "backup a", "backup b --result-file=a"],
)
def test_each_command_keeps_the_readers_of_a_file(slkv, tmp_path, monkeypatch, command):
    monkeypatch.chdir(write_tree(tmp_path, {"a": b"old"}))
    access = share(tmp_path / "a")
    assert slkv(*command.split()).status == 0
    assert (tmp_path / "a").read_bytes() != b"old"
    assert {read_access(path) for path in tmp_path.glob("a*")} == {access}


def test_an_unfinished_checkout_changes_no_good_value_and_fails(slkv, url, tmp_path):
    slkv("put", "locked/secret", "good")
    write_tree(tmp_path, {"secret": b"\0GITCRYPT\0...", "other": b"1"})
    assert slkv("import", tmp_path, "--prefix=locked", "--prune", "--yes").status == ExitStatus.CONDITION_FAILED
    assert asyncio.run(read_names(url, b"locked/")) == {b"secret": b"good", b"other": b"1"}


def test_links_in_the_target_are_replaced_and_never_followed(export, tmp_path):
    outside = {"file": b"mine", "folder/host": b"mine", "folder/files/x": b"mine"}
    write_tree(tmp_path / "outside", outside)
    links = {"a": "../outside/file", **dict.fromkeys(["db", "stale", ".slkv-unfinished"], "../outside/folder")}
    target = write_tree(tmp_path / "out", links)
    assert export(target).status == ExitStatus.USAGE
    assert export(target, "--prune", "--yes").status == 0
    assert read_tree(target) == {"a": b"1", "db/host": b"h"}
    (target / "a").unlink()
    (target / "a").hardlink_to(tmp_path / "outside/file")
    assert export(target, "--yes").status == 0
    assert read_tree(tmp_path / "outside") == outside


def test_a_folder_in_the_place_of_a_file_needs_prune_and_must_be_no_checkout(export, tmp_path):
    write_tree(tmp_path, {"a/sub/x": b"", "a/sub/.git": b""})
    assert "let --prune delete it" in export(tmp_path, "--yes").notes
    assert "has a git checkout" in export(tmp_path, "--yes", "--prune").notes
    (tmp_path / "a/sub/.git").unlink()
    assert read_tree(tmp_path) == {"a/sub/x": b""}
    assert export(tmp_path, "--yes", "--prune").status == 0
    assert read_tree(tmp_path) == {"a": b"1", "db/host": b"h"}


def test_an_export_that_is_interrupted_early_leaves_nothing(export, tmp_path, monkeypatch):
    def add_and_interrupt(*arguments):
        add(*arguments)
        raise Signalled(2)

    add = FolderWriter.add
    monkeypatch.setattr(FolderWriter, "add", add_and_interrupt)
    with pytest.raises(Signalled):
        export(tmp_path / "out")
    assert not list(tmp_path.iterdir())


def test_a_half_written_folder_is_refused_as_a_source_until_an_export_ends(slkv, export, tmp_path, monkeypatch):
    def fail_at_db(source, name, **options):
        if name == Path("db"):
            raise OSError(errno.ENOSPC, "No space left on device")
        rename(source, name, **options)

    rename = os.rename
    with monkeypatch.context() as patch:
        patch.setattr(os, "rename", fail_at_db)
        assert "db/host: No space left" in export(tmp_path).notes
    (tmp_path / "a").write_text("edited")
    assert export(tmp_path).status == ExitStatus.USAGE
    assert "has not finished" in slkv("import", tmp_path, "--prefix", "app", "--prune", "--yes").notes
    assert export(tmp_path, "--yes").status == 0
    assert "Nothing to import" in slkv("import", tmp_path, "--prefix", "app", "--prune", "--yes").output


def test_two_exports_do_not_share_a_folder(export, tmp_path):
    descriptor = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    assert "another export writes to" in export(tmp_path).notes
    os.close(descriptor)


def test_a_file_is_private_and_is_replaced_only_on_request(export, tmp_path):
    path, content = tmp_path / "app.json", '{\n  "a": "1",\n  "db/host": "h"\n}\n'
    assert (export(path).status, path.read_text(), mode_of(path)) == (0, content, 0o600)
    assert export(path).output.endswith("no change.\n")
    path.write_text(content + "edited")
    path.chmod(0o640)
    assert (export(path).status, path.read_text()) == (ExitStatus.USAGE, content + "edited")
    assert (export(path, "--yes").status, path.read_text(), mode_of(path)) == (0, content, 0o640)
    path.write_bytes(b"SLKVLOG1")
    assert "is the log of a store" in export(path, "--yes").notes


def test_an_env_export_has_the_variables_of_run_unless_two_keys_disagree(slkv, url):
    asyncio.run(put_items(url, b"env/", {b"db/host": b"\xef\xbb\xbfdb1\r\n", b"PEM": b"a\nb\n", b"a.b": b"1"}))
    result = slkv("export", "-", "--format", "env", "--prefix", "env")
    assert result.output == "DB_HOST=db1\nPEM='a\nb\n'\na.b=1\n"
    assert "'env/db/host': the final line break" in result.notes
    assert "'env/a.b': a shell misreads" in result.notes
    asyncio.run(put_items(url, b"env/", {b"DB_HOST": b"db2", b"raw": b"\xff", b"~/\xff": b""}))
    result = slkv("export", "-", "--format", "env", "--prefix", "env")
    assert (result.status, result.output) == (ExitStatus.FAILED, "")
    assert "'env/db/host': 'env/DB_HOST' gives DB_HOST another value (nor 2 other keys)" in result.notes


def test_one_key_comes_back_from_a_secret_unseen_and_without_pruning_its_neighbours(slkv, url, tmp_path):
    asyncio.run(put_items(url, b"one/", {b"a": b"hush-old", b"ab": b"stays", b"a/b": b"stays"}))
    (path := tmp_path / "a.yaml").write_text("apiVersion: v1\nkind: Secret\nstringData: {a: hush-new, ab: other}")
    result = slkv("import", str(path), "--from-prefix", "a", "--prefix", "one/a", "--prune", "--yes")
    assert (result.status, "hush" in result.output + result.notes) == (0, False)
    assert asyncio.run(read_names(url, b"one/")) == {b"a": b"hush-new", b"ab": b"stays", b"a/b": b"stays"}


def test_each_format_goes_to_the_output(slkv, export):
    assert json.loads(export("-").output) == {"a": "1", "db/host": "h"}
    assert json.loads(export("-", "--format", "consul").output)[0] == {"key": "app/a", "flags": 0, "value": "MQ=="}
    assert slkv("export", "-", "--format", "env", "--prefix", "app/db").output == "host=h\n"


@pytest.mark.parametrize(
    ("target", "words", "status", "message"),
    [
        ("out", ["--prefix", "ap", "--prune", "--yes"], ExitStatus.NOT_FOUND, "no key begins with 'ap/'"),
        ("app.yaml", [], ExitStatus.USAGE, "name a .json or .env file"),
        ("app.json", ["--prune"], ExitStatus.USAGE, "--prune is for a folder"),
        ("out/", ["--format", "json"], ExitStatus.USAGE, "is a folder"),
        ("-", ["--format", "folder"], ExitStatus.USAGE, "is not a folder"),
        ("s3://bucket/a.json", [], ExitStatus.USAGE, "must be on this machine"),
    ],
)
def test_a_refusal_writes_nothing(export, tmp_path, monkeypatch, target, words, status, message):
    monkeypatch.chdir(tmp_path)
    result = export(target, *words)
    assert (result.status, result.output, list(tmp_path.iterdir())) == (status, "", [])
    assert message in result.notes


def test_a_past_state_is_exported_and_leases_are_mentioned(slkv):
    revision = json.loads(slkv("put", "past/a", "old", "-o", "json").output)["version"]
    slkv("put", "past/a", "new", "--ttl", "1h")
    assert slkv("export", "-", "--prefix", "past", "--at", revision)[1:] == ('{\n  "a": "old"\n}\n', "")
    assert "lacks the leases of 1 key" in slkv("export", "-", "--prefix", "past").notes


def test_a_prefix_comes_back_from_a_backup_in_s3(slkv, url):
    with mock_s3():
        assert slkv("backup", f"s3://{BUCKET}/backups/").status == 0
        result = slkv("import", f"s3://{BUCKET}/backups", "--from-prefix", "app", "--prefix", "back", "--yes")
    assert result.status == 0, result.notes
    assert asyncio.run(read_names(url, b"back/")) == {b"a": b"1", b"db/host": b"h"}
