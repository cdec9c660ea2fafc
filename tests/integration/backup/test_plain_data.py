"""No step from encrypted to plain data is silent, and no setting of encryption is ignored without a word."""

import gzip
import json
import secrets
from contextlib import ExitStack

import pytest

from sharedlogkv.client.restores import read_status
from tests.integration.backup.test_encryption import IDENTITY, RECIPIENT, SAMPLE
from tests.support.replica.contents import fill, read_values, with_store
from tests.support.replica.http import LOOPBACK
from tests.support.replica.process import leading

RESTORE, IMPORT = ("restore",), ("import", "--prefix=key/", "--yes")
IN_STORE, IN_FILES = "not encrypted in this store", "not encrypted in this command's temporary files"


@pytest.fixture
def start_encrypted(tmp_path_factory):
    """Starts an empty store with a key as `openssl rand -hex 32` prints it, and returns its URL."""
    keys = tmp_path_factory.mktemp("keys")
    (keys / "first").write_text(f"{secrets.token_hex(32)}\n")
    with ExitStack() as stack:

        def start():
            replica = stack.enter_context(leading(f"--encryption-keys-dir={keys}", "--encryption-key=first"))
            return f"http://{LOOPBACK}:{replica.http_port}"

        yield start


@pytest.fixture
def check_warnings(slkv):
    """Runs a command. It must succeed, and have one warning for each of `expected`, in its result and in its notes."""

    def check(url, *words, expected):
        result = slkv(url, *words, "-o", "json")
        warnings = result.json().get("warnings", [])
        assert len(warnings) == len(expected), warnings
        for part, warning in zip(expected, warnings, strict=True):
            assert (part in warning, result.notes.count(warning)) == (True, 1), warning

    return check


@pytest.mark.parametrize("is_target_encrypted", [False, True])
@pytest.mark.parametrize("is_file_encrypted", [False, True])
@pytest.mark.parametrize("command", [RESTORE, IMPORT], ids=["restore", "import"])
def test_the_backup_of_an_encrypted_store_warns_wherever_its_data_becomes_plain(
    start_store, start_encrypted, check_warnings, tmp_path, command, is_file_encrypted, is_target_encrypted
):
    fill(source := start_encrypted(), 3)
    check_warnings(source, "backup", tmp_path, RECIPIENT if is_file_encrypted else "--plaintext", expected=[])
    target = start_encrypted() if is_target_encrypted else start_store().url
    expected = [IN_FILES] if is_file_encrypted and command == IMPORT else []
    expected += [] if is_target_encrypted else [IN_STORE]
    check_warnings(target, *command, tmp_path, *([IDENTITY] if is_file_encrypted else []), expected=expected)
    assert read_values(target) == read_values(source)
    assert with_store(target, read_status)["restore"].get("decrypted", False) == (
        command == RESTORE and not is_target_encrypted
    )


def test_an_encrypted_backup_of_an_earlier_release_warns_in_the_result_for_the_operator(start_store, slkv, tmp_path):
    assert slkv(start_store().url, "restore", SAMPLE, IDENTITY, f"--result-file={tmp_path}/result").status == 0
    (warning,) = json.loads((tmp_path / "result").read_text())["warnings"]
    assert IN_STORE in warning


def test_a_plain_backup_of_an_encrypted_store_keeps_the_first_version_of_the_format(start_encrypted, slkv, tmp_path):
    assert slkv(start_encrypted(), "backup", tmp_path / "file", "--plaintext").status == 0
    header = json.loads(gzip.decompress((tmp_path / "file").read_bytes()).splitlines()[0])
    assert (header["version"], header["decrypted"]) == (1, True)


@pytest.mark.parametrize("command", [RESTORE, IMPORT, ("backup", "--verify")], ids=["restore", "import", "verify"])
@pytest.mark.parametrize("options", [[], [IDENTITY]], ids=["without identity", "with identity"])
def test_a_plain_backup_warns_only_of_an_identity(start_store, check_warnings, tmp_path, command, options):
    fill(source := start_store().url, 3)
    check_warnings(source, "backup", tmp_path, expected=[])
    expected = ["--identity is not used"] if options else []
    check_warnings(start_store().url, *command, tmp_path, *options, expected=expected)


def test_an_export_warns_only_if_the_store_is_encrypted(start_store, start_encrypted, slkv, check_warnings, tmp_path):
    fill(plain := start_store().url, 3)
    check_warnings(plain, "export", tmp_path / "plain", "--prefix=key/", expected=[])
    fill(encrypted := start_encrypted(), 3)
    for name in "folder", "file.json":
        check_warnings(encrypted, "export", tmp_path / name, "--prefix=key/", expected=["not encrypted in an export"])
    piped = slkv(encrypted, "export", "-", "--prefix=key/")
    assert (len(piped.json()), "not encrypted in an export" in piped.notes) == (3, True)


def test_a_past_state_of_an_encrypted_store_warns_of_its_temporary_files(start_encrypted, check_warnings, tmp_path):
    revision = fill(url := start_encrypted(), 3)
    fill(url, 3, value="later")
    check_warnings(url, "backup", tmp_path / "file", RECIPIENT, "--at", revision, expected=[IN_FILES])


@pytest.mark.parametrize("words", [("backup",), ("export", "--prefix=key/")], ids=["backup", "export"])
def test_a_name_that_promises_encryption_warns_in_the_result(start_store, check_warnings, tmp_path, words):
    fill(url := start_store().url, 3)
    check_warnings(url, *words, tmp_path / "shop.age", expected=["will not be encrypted"])


@pytest.mark.parametrize("consistency", ["linearizable", "eventual"])
def test_plaintext_for_a_plain_store_is_named_as_unused(start_store, check_warnings, tmp_path, consistency):
    words = "backup", tmp_path / "file", "--plaintext", f"--consistency={consistency}"
    check_warnings(start_store().url, *words, expected=["--plaintext is not used"])


@pytest.mark.parametrize("name", ["SLKV_S3_SERVER_SIDE_ENCRYPTION", "SLKV_S3_KMS_KEY_ID"])
def test_the_encryption_of_s3_is_named_as_unused_for_a_file(start_store, check_warnings, monkeypatch, tmp_path, name):
    monkeypatch.setenv(name, "aws:kms")
    check_warnings(start_store().url, "backup", tmp_path / "file", expected=[f"{name} is not used"])


@pytest.mark.parametrize(
    "words",
    [
        ("restore", SAMPLE, RECIPIENT),
        ("restore", SAMPLE, "--plaintext"),
        ("restore", "--cancel", IDENTITY),
        ("export", "-", RECIPIENT),
        ("backups", SAMPLE.parent, IDENTITY),
        ("serve", "--encryption-key=first"),
    ],
    ids=lambda words: words[0],
)
def test_a_command_refuses_an_option_of_encryption_that_it_never_uses(start_store, slkv, words):
    with pytest.raises(SystemExit, match="2"):
        slkv(start_store().url, *words)


def test_an_import_refuses_an_identity_for_a_source_that_is_no_backup(start_store, slkv, tmp_path):
    (tmp_path / "keys.json").write_text('{"a": "1"}')
    result = slkv(start_store().url, *IMPORT, tmp_path / "keys.json", IDENTITY)
    assert (result.status != 0, "--identity is for a backup" in result.notes) == (True, True)
