"""Backups pass between today and the last release without users from etcd's API."""

import base64
import json
import secrets
import subprocess
from contextlib import contextmanager

import pytest

from sharedlogkv.cli.backup.age_keys import derive_recipient, generate_identity
from tests.bench.programs import free_port
from tests.support.backup_files import add_to_header
from tests.support.log.encrypted import write_keys
from tests.support.replica.cli import build_environ
from tests.support.replica.client import ReplicaClient
from tests.support.replica.contents import fill, read_values
from tests.support.replica.process import leading
from tests.support.server_process import ServerProcess
from tests.upgrade.releases import RELEASE_0_2, RELEASE_0_3, RELEASE_0_4, for_each
from tools.commands import CommandFailed, run


@contextmanager
def serving(release, *more_options):
    """Yield the URL of an empty store of the release."""
    port = free_port()
    options = "--log=memory:", "--write-mode=Leader", "--host=127.0.0.1", f"--http-port={port}", "--admin-port=0"
    with ServerProcess([*options, *more_options], program=release.replica_program()):
        yield f"http://127.0.0.1:{port}"


@for_each([RELEASE_0_2], slow=[RELEASE_0_2])
def test_the_release_saves_the_keys_of_any_store_and_restores_no_backup_with_users(release, tmp_path):
    etcd_port, without_users, with_users = free_port(), str(tmp_path / "without"), str(tmp_path / "with")
    today, earlier = build_environ(), build_environ(PYTHONPATH=str(release.unpack() / "client"))

    def slkv(environ, url, *words):
        return run("slkv", *words, f"--url={url}", "--timeout=60s", environ=environ)

    with serving(release) as old, leading(f"--etcd-port={etcd_port}", "--etcd-user-management=true") as replica:
        new = f"http://127.0.0.1:{replica.http_port}"
        fill(new, 3)
        slkv(today, new, "backup", without_users)
        slkv(earlier, new, "backup", "--verify", without_users)
        slkv(today, new, "backup", str(tmp_path / "eventual"), "--consistency=eventual")
        assert "verified 3 keys" in slkv(earlier, new, "backup", "--verify", str(tmp_path / "eventual"))

        with ReplicaClient("127.0.0.1", etcd_port) as client:
            assert client.request("POST", "/v3/auth/role/add", body=b'{"name":"shop"}').status == 200
        assert "saved 3 keys" in slkv(earlier, new, "backup", str(tmp_path / "keys"))
        slkv(today, new, "backup", with_users)
        with pytest.raises(CommandFailed, match="has the format version 2"):
            slkv(earlier, old, "restore", with_users)
        with pytest.raises(CommandFailed, match="can't restore users; upgrade it, or add --no-users"):
            slkv(today, old, "restore", with_users)

        with serving(release) as other:
            slkv(earlier, other, "restore", without_users)
            assert read_values(other) == read_values(new)
        restored = slkv(today, old, "restore", with_users, "--no-users", "--output=json")
        assert "keys have lost their times and users" in restored
        assert read_values(old) == read_values(new)
        assert "saved 3 keys" in slkv(today, old, "backup", str(tmp_path / "old"))
        assert "saved 3 keys" in slkv(today, old, "backup", str(tmp_path / "memory"), "--consistency=eventual")


@for_each([RELEASE_0_2, RELEASE_0_3], slow=[RELEASE_0_2, RELEASE_0_3])
def test_the_release_neither_reads_nor_deletes_an_encrypted_backup(release, tmp_path):
    earlier = build_environ(PYTHONPATH=str(release.unpack() / "client"))
    recipient = f"--recipient={derive_recipient(generate_identity())}"
    with serving(release) as url:
        backup = "slkv", "backup", f"{tmp_path}/", f"--url={url}", "--timeout=60s"
        run(*backup, recipient, environ=build_environ())
        (path,) = tmp_path.iterdir()
        with pytest.raises(CommandFailed, match=r"has the format version 3|is not a backup"):
            run("slkv", "restore", str(path), f"--url={url}", environ=earlier)
        with pytest.raises(CommandFailed, match="unrecognized arguments: --recipient="):
            run(*backup, recipient, environ=earlier)
        fill(url, 3)
        run(*backup, "--keep=1", environ=earlier)
    assert sorted(each.suffix for each in tmp_path.iterdir()) == [".age", ".gz"]


@for_each([RELEASE_0_2, RELEASE_0_3], slow=[RELEASE_0_2, RELEASE_0_3])
def test_the_release_gets_no_backup_of_an_encrypted_store(release, tmp_path):
    earlier, path = build_environ(PYTHONPATH=str(release.unpack() / "client")), tmp_path / "backups/plain"
    (tmp_path / "first").write_bytes(base64.b64encode(bytes(range(32))))
    with (
        leading(f"--encryption-keys-dir={tmp_path}", "--encryption-key=first") as replica,
        pytest.raises(CommandFailed, match="the store is encrypted"),
    ):
        run("slkv", "backup", str(path), f"--url=http://127.0.0.1:{replica.http_port}", environ=earlier)
    assert not path.parent.exists()


@for_each([RELEASE_0_2], slow=[RELEASE_0_2])
@pytest.mark.parametrize("is_today", [False, True])
def test_a_nightly_script_of_the_release_has_the_same_results_today(release, is_today, tmp_path):
    environ = build_environ() if is_today else build_environ(PYTHONPATH=str(release.unpack() / "client"))
    file, result = tmp_path / "nightly", tmp_path / "result"

    def slkv(url, *words):
        return run("slkv", *map(str, words), f"--url={url}", "--timeout=60s", environ=environ)

    for name in ("shared", "own"):
        (tmp_path / name).mkdir()
    for path in (file, result):
        path.write_text("pending")
    for keys in (1, 30):
        with leading() as replica:
            fill(url := f"http://127.0.0.1:{replica.http_port}", keys)
            slkv(url, "backup", f"{tmp_path}/shared/")
            slkv(url, "backup", file, "--result-file", result)
            slkv(url, "del", "--prefix", "key/")
            assert "saved 0 keys" in slkv(url, "backup", file)
    with serving(release) as url:
        assert "restored 30 keys" in slkv(url, "restore", tmp_path / "shared")
        for value in "ab":
            fill(url, 1, value=value)
            slkv(url, "backup", f"{tmp_path}/own/", "--keep=1")
    assert len(list((tmp_path / "own").iterdir())) == 1


@for_each([RELEASE_0_2, RELEASE_0_3, RELEASE_0_4], slow=[RELEASE_0_2, RELEASE_0_3])
def test_the_release_restores_the_backup_of_an_unproven_state(release, tmp_path):
    file, earlier = tmp_path / "file", build_environ(PYTHONPATH=str(release.unpack() / "client"))
    with serving(release) as old, leading() as replica:
        new = f"http://127.0.0.1:{replica.http_port}"
        fill(new, 3)
        run("slkv", "backup", str(file), f"--url={new}", "--timeout=60s", environ=build_environ())
        add_to_header(file, {"unproven": True})
        run("slkv", "restore", str(file), f"--url={old}", "--timeout=60s", environ=earlier)
        assert read_values(old) == read_values(new)


@for_each([RELEASE_0_4])
def test_the_command_knows_whether_a_store_of_the_release_is_encrypted(release, tmp_path):
    def list_warnings(url, *words):
        result = run("slkv", *map(str, words), f"--url={url}", "--timeout=60s", "-o", "json", environ=build_environ())
        return json.loads(result).get("warnings", [])

    file, keys = tmp_path / "file", write_keys(tmp_path / "keys", "first")
    with serving(release, f"--encryption-keys-dir={keys}", "--encryption-key=first") as url, serving(release) as plain:
        fill(url, 3)
        assert list_warnings(url, "backup", file, "--plaintext") == []
        assert list_warnings(url, "import", file, "--prefix=key/", "--yes") == []
        assert "not encrypted in an export" in list_warnings(url, "export", tmp_path / "keys.json")[0]
        assert "not encrypted in this store" in list_warnings(plain, "restore", file)[0]
        assert read_values(plain) == read_values(url)


@for_each([RELEASE_0_4])
@pytest.mark.parametrize("is_command_earlier", [False, True])
def test_a_backup_during_writes_has_one_revision_if_one_side_is_of_the_release(release, is_command_earlier, tmp_path):
    earlier, history = build_environ(PYTHONPATH=str(release.unpack() / "client")), "--history-bytes=1Mi"
    with serving(release, history) as old, leading(history) as replica, serving(release) as target:
        url, environ = (
            (f"http://127.0.0.1:{replica.http_port}", earlier) if is_command_earlier else (old, build_environ())
        )
        for prefix in "abcdefgh":
            fill(url, 10, prefix=prefix, value=secrets.token_hex(40_000))
        expected, command = read_values(url), ["slkv", "backup", "-", f"--url={url}", "--timeout=60s"]
        with subprocess.Popen(
            command, env=environ, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0
        ) as saving:
            head = saving.stdout.read(1)  # the full pipe now stops the command
            for _ in range(4):
                fill(url, 10, prefix="h", value="x" * 80_000)
            rest, notes = saving.communicate()
        assert (saving.returncode, b"reading the log" in notes) == (0, not is_command_earlier), notes
        (tmp_path / "file").write_bytes(head + rest)
        run("slkv", "restore", str(tmp_path / "file"), f"--url={target}", "--timeout=60s", environ=earlier)
        assert read_values(target) == expected
