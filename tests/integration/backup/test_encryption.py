"""Encrypted backups through each command that writes or reads one."""

import base64
import gzip
import json
import secrets
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from sharedlogkv.cli.backup.age_keys import derive_recipient, generate_identity
from sharedlogkv.cli.backup.catalog import build_name
from sharedlogkv.cli.backup.file_format import open_writer, parse_head
from sharedlogkv.cli.errors import ExitStatus
from tests.integration.backup.s3.transfers import FOLDER
from tests.support.mock_s3 import mock_s3
from tests.support.replica.cli import build_environ
from tests.support.replica.client import ReplicaClient
from tests.support.replica.contents import fill, read_contents, read_values
from tests.support.replica.http import LOOPBACK
from tests.support.replica.process import leading

SAMPLE = Path(__file__).with_name("version-3.slkv.age")
"""Debian's `age` has made it from version-1.slkv.gz."""
KEY_FILE = SAMPLE.with_name("version-3.identity.txt")
IDENTITY = f"--identity={KEY_FILE}"
RECIPIENT = f"--recipient={derive_recipient(KEY_FILE.read_text().split()[-1])}"
KILLED_BEFORE_THE_END = """
import signal
from sharedlogkv.cli import __main__
from sharedlogkv.cli.backup.file_format import BackupWriter
from sharedlogkv.client.restores import Restore
BackupWriter.finish = Restore.finish = lambda *_, **__: signal.raise_signal(signal.SIGKILL)
__main__.main()
"""


@pytest.fixture
def url(start_store):
    """A plain store with three keys."""
    fill(url := start_store().url, 3)
    return url


@pytest.mark.parametrize("option", ["--consistency=linearizable", "--consistency=eventual", "--at"])
def test_each_recipient_can_verify_restore_and_import(start_store, url, slkv, tmp_path, option):
    path, second, options = tmp_path / "backup", tmp_path / "second", [option]
    options += [fill(url, 3)] if option == "--at" else []
    saved = slkv(url, "backup", path, RECIPIENT, f"--clone-key={second}", *options, "-o", "json").json()
    assert (saved["encrypted"], saved["sizeBytes"]) == (True, path.stat().st_size)
    assert slkv(url, "backup", "--verify", path, f"--identity={second}", "-o", "json").json() == saved
    restored, imported = start_store().url, start_store().url
    assert slkv(restored, "restore", path, IDENTITY).status == 0
    assert read_contents(restored) == read_contents(url)
    assert slkv(imported, "import", path, IDENTITY, "--prefix=key/", "--yes").status == 0
    assert read_values(imported) == read_values(url)


def test_the_sample_of_version_3_restores_like_its_plain_original(start_store, slkv):
    first, second = start_store().url, start_store().url
    assert slkv(first, "restore", SAMPLE, IDENTITY).status == 0
    assert slkv(second, "restore", SAMPLE.with_name("version-1.slkv.gz"), IDENTITY).status == 0
    assert read_contents(first) == read_contents(second)


@pytest.mark.parametrize("words", [("restore",), ("restore", "--allow-empty"), ("import", "--prefix=a/", "--yes")])
def test_a_missing_or_wrong_identity_changes_nothing(start_store, slkv, tmp_path, words):
    (url, service), wrong = start_store(), tmp_path / ".wrong"
    wrong.write_text(generate_identity())
    (tmp_path / SAMPLE.name).write_bytes(SAMPLE.read_bytes())
    for options, status in ((), ExitStatus.USAGE), ([f"--identity={wrong}"], ExitStatus.ACCESS_DENIED):
        result = slkv(url, *words, tmp_path, *options)
        assert (result.status, "--identity" in result.notes) == (status, True)
    assert service.replica.state.parts.restore is None
    assert not read_values(url)


def test_a_mixed_folder_in_s3_is_listed_and_expires_without_a_private_key(start_store, url, slkv):
    def back_up(*options):
        fill(url, 3)
        return slkv(url, "backup", FOLDER, "--keep=2", *options, "-o", "json").json()

    with mock_s3() as s3:
        back_up()
        assert "still has 1 plain backup" in back_up(RECIPIENT)["warnings"][0]
        listed = slkv(url, "backups", FOLDER, "-o", "json").json()["backups"]
        assert [each.get("encrypted") for each in listed] == [None, True]
        assert "is encrypted" in slkv(url, "restore", "--verify", FOLDER).notes, "the older, plain one is no substitute"
        for _ in range(2):
            saved = back_up(RECIPIENT)
            assert (saved["deleted"], saved["warnings"]) == (1, [])
        assert [Path(name).suffix for name in s3.objects] == [".age", ".age"]
        assert slkv(target := start_store().url, "restore", FOLDER, IDENTITY).status == 0
        assert read_contents(target) == read_contents(url)
        assert "is not encrypted" in back_up()["warnings"][0]


def test_a_forgotten_recipient_is_pointed_out(url, slkv, tmp_path):
    path = tmp_path / "shop.slkv.age"
    assert "will not be encrypted" in slkv(url, "backup", path).notes
    assert ", encrypted, " in slkv(url, "backup", path, RECIPIENT).output
    assert slkv(url, "backup", path).status == ExitStatus.CONDITION_FAILED
    assert slkv(url, "backup", path, RECIPIENT, "--plaintext").status == ExitStatus.USAGE
    for options in [IDENTITY], [RECIPIENT, "--verify"]:
        with pytest.raises(SystemExit, match="2"):
            slkv(url, "backup", path, *options)


@pytest.mark.parametrize("backup", [SAMPLE, SAMPLE.with_name("version-1.slkv.gz")], ids=["encrypted", "plain"])
def test_a_backup_in_the_place_of_its_key_gets_no_advice_to_convert_it(url, slkv, backup):
    result = slkv(url, "restore", KEY_FILE, f"--identity={backup}")
    assert (result.status, "no key file" in result.notes, "UTF-8" in result.notes) == (ExitStatus.USAGE, True, False)


@pytest.mark.parametrize("options", [[], ["--armor"]], ids=str)
def test_a_backup_that_age_itself_has_encrypted_gets_its_remedy(url, slkv, tmp_path, options):
    path = tmp_path / "backup.age"
    subprocess.run(["age", RECIPIENT, *options, "-o", path, SAMPLE.with_name("version-1.slkv.gz")], check=True)
    for words in ["restore"], ["import", "--prefix=a/", "--yes"]:
        assert "age --decrypt" in slkv(url, *words, path, IDENTITY).notes


def test_an_export_warns_if_its_name_promises_encryption(url, slkv, tmp_path):
    result = slkv(url, "export", tmp_path / "shop.slkv.age", "--prefix=key/")
    assert (result.status, "will not be encrypted" in result.notes) == (0, True)


def test_an_encrypted_store_gets_a_plain_backup_only_on_request(slkv, tmp_path):
    (tmp_path / "first").write_bytes(base64.b64encode(secrets.token_bytes(32)))
    with leading(f"--encryption-keys-dir={tmp_path}", "--encryption-key=first") as replica:
        url, path = f"http://{LOOPBACK}:{replica.http_port}", tmp_path / "backups/file"
        for words in [path], ["-"], [path, "--consistency=eventual"], [path, "--at", fill(url, 1)]:
            result = slkv(url, "backup", *words)
            assert (result.status, result.output, "--plaintext" in result.notes) == (ExitStatus.USAGE, "", True)
        assert not path.parent.exists()
        assert "encrypted" not in slkv(url, "backup", path, "--plaintext", "-o", "json").json()
        assert slkv(url, "backup", path, RECIPIENT, "-o", "json").json()["encrypted"]
        with ReplicaClient(LOOPBACK, replica.http_port) as client:
            queries = "", "?accounts=all", "?format=2", "?format=4"
            assert [client.request("GET", f"/v1/backup{each}").status for each in queries] == [400, 400, 400, 200]


def test_killed_commands_leave_no_plain_file(start_store, url, tmp_path):
    def run_killed(*words, given=b""):
        command, environ = [sys.executable, "-c", KILLED_BEFORE_THE_END, *words], build_environ(TMPDIR=str(tmp_path))
        assert (
            subprocess.run(command, input=given, env=environ, cwd=tmp_path, check=False).returncode == -signal.SIGKILL
        )

    fill(url, 8, value=secrets.token_hex(50_000))
    fill(url, 1200, prefix="later/")
    run_killed("backup", "./", RECIPIENT, f"--url={url}")
    run_killed("restore", "-", IDENTITY, f"--url={start_store().url}", given=SAMPLE.read_bytes())
    (partial,) = tmp_path.iterdir()
    assert partial.read_bytes().split(b"\n")[1] == b"age-encryption.org/v1"


@pytest.mark.slow
def test_planted_secrets_appear_only_after_debians_age_has_decrypted_the_backup(start_store):
    url, service = start_store(has_etcd_port=True, etcd_user_management=True)
    fill(url, 1, prefix="planted-name/", value="planted-value")
    with ReplicaClient(LOOPBACK, service.etcd.port) as client:
        client.request("POST", "/v3/auth/role/add", body=b'{"name":"planted-role"}')
        client.request("POST", "/v3/auth/user/add", body=b'{"name":"planted-user","password":"planted-password"}')
    backup = subprocess.check_output(["slkv", "backup", "-", RECIPIENT, f"--url={url}"], env=build_environ())
    first_line, _, rest = backup.partition(b"\n")
    plain = gzip.decompress(subprocess.check_output(["age", "--decrypt", IDENTITY], input=rest))

    header, _, users, _, last = map(json.loads, plain.splitlines())
    hashes = users["users"][0]["password"]["storedKey"], last["sha256"]
    for secret in ("planted-name", "planted-value", "planted-role", "planted-user", *hashes):
        assert secret.encode() in plain
        assert secret.encode() not in backup
    assert b"planted-password" not in backup + plain
    assert json.loads(first_line) == header | {"version": 3}
    public = {"format", "version", "revision", "time", "expectedKeys", "id", "store", "storeTime", "accounts"}
    assert header.keys() == public
    assert header["accounts"] == {"userCount": 1, "roleCount": 1, "authEnabled": False}


@pytest.mark.parametrize(
    "key",
    [
        "age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq5cu47z",
        "age1qyqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqzqqk67yly",
        "age1t7wft09r2zxzfvwsk92eeql0tvzyghxytqwgapkcyf8dm5ylz9ts6wm9s8",
    ],
)
def test_a_recipient_of_small_order_is_refused(url, slkv, tmp_path, key):
    result = slkv(url, "backup", tmp_path, "--recipient", key)
    assert (result.status, "is a placeholder" in result.notes) == (ExitStatus.USAGE, True)


def test_an_identity_for_a_plain_backup_gets_a_warning(url, slkv):
    result = slkv(url, "backup", "--verify", SAMPLE.with_name("version-1.slkv.gz"), IDENTITY)
    assert (result.status, "is not encrypted" in result.notes) == (0, True)


def test_a_reader_without_a_key_sees_the_name_the_time_the_revision_and_the_count(slkv, tmp_path):
    with leading("--owner=cluster/shop/orders") as replica:
        revision = fill(url := f"http://{LOOPBACK}:{replica.http_port}", 3)
        saved = slkv(url, "backup", tmp_path / "file", RECIPIENT, "-o", "json").json()
    seen = json.loads((tmp_path / "file").read_bytes().partition(b"\n")[0])
    assert (seen["storeName"], seen["time"]) == ("cluster/shop/orders", saved["time"])
    assert (seen["revision"], seen["expectedKeys"]) == (int(revision), 3)


def test_a_writer_of_the_folder_can_delete_a_backup_unnoticed(url, slkv, tmp_path):
    older = slkv(url, "backup", tmp_path, RECIPIENT, "-o", "json").json()
    fill(url, 3, value="later")
    Path(slkv(url, "backup", tmp_path, RECIPIENT, "-o", "json").json()["location"]).unlink()
    assert slkv(url, "restore", "--verify", tmp_path, IDENTITY, "-o", "json").json() == older


def test_a_writer_of_the_folder_can_forge_a_backup_with_the_public_key(start_store, url, slkv, tmp_path):
    real = Path(slkv(url, "backup", tmp_path, RECIPIENT, "-o", "json").json()["location"])
    header = parse_head(real.read_bytes(), "real")
    header = replace(header, id="f" * 16, sequence=header.sequence + 1, revision=header.revision + 1, expected_keys=1)
    with (
        (tmp_path / build_name(header)).open("wb") as file,
        open_writer(file.write, header, [RECIPIENT.partition("=")[2]]) as writer,
    ):
        writer.add_page("items", [{"key": "forged", "value": "1", "version": 1}])
        writer.finish()
    assert slkv(target := start_store().url, "restore", tmp_path, IDENTITY).status == 0
    assert slkv(target, "ls", "--keys-only").output == "forged\n"
