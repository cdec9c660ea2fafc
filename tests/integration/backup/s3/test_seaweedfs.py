"""Backups in a real S3 server."""

import os
from contextlib import closing

import pytest

from sharedlogkv.cli.backup.s3.upload import PART_BYTES
from sharedlogkv.cli.errors import ExitStatus
from tests.integration.backup.s3.transfers import connect, fail
from tests.support.replica.contents import read_contents, with_store
from tests.support.s3_server import s3_server

pytestmark = pytest.mark.slow  # the quick tests download no server


@pytest.fixture(scope="module")
def running_server():
    with s3_server() as server:
        yield server


@pytest.fixture
def server(running_server, monkeypatch):
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    files = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
    for name, value in (running_server.environment | files).items():
        monkeypatch.setenv(name, value)
    return running_server


def list_keys(server, prefix):
    with closing(server.client()) as client:
        return [each["Key"] for each in client.list_objects_v2(Bucket=server.bucket, Prefix=prefix).get("Contents", ())]


def test_a_backup_of_several_parts_comes_back_equal(server, start_store, slkv):
    source, target, url = start_store(), start_store(), f"s3://{server.bucket}/large/a backup"
    for number in range(10):
        with_store(source.url, lambda store, key=f"random/{number}": store.put(key, os.urandom(1 << 20)))
    saved = slkv(source.url, "backup", url, "-o", "json").json()
    assert saved["sizeBytes"] > 10 << 20
    assert slkv(target.url, "restore", url, "-o", "json").json() == saved
    assert read_contents(target.url) == read_contents(source.url)


def test_a_folder_keeps_its_newest_backups_and_all_other_files(server, start_store, slkv):
    source, target, folder = start_store(), start_store(), f"s3://{server.bucket}/folder/"
    others = ["folder/inner/20200101T000000Z-1.slkv.gz", "folder/notes.txt"]
    with closing(server.client()) as client:
        for key in others:
            client.put_object(Bucket=server.bucket, Key=key, Body=b"other")
    locations = []
    for value in "abc":
        slkv(source.url, "put", "key", value)
        locations.append(slkv(source.url, "backup", folder, "--keep=2", "-o", "json").json()["location"])
    kept = [location.removeprefix(f"s3://{server.bucket}/") for location in locations[1:]]
    assert sorted(list_keys(server, "folder/")) == kept + others
    assert slkv(target.url, "restore", folder).status == 0
    assert slkv(target.url, "get", "key").output == "c"


def test_a_wrong_secret_and_a_missing_backup_get_clear_errors(server, start_store, slkv, monkeypatch):
    store, folder = start_store(), f"s3://{server.bucket}/none/"
    assert "has no backup" in slkv(store.url, "restore", folder).notes
    assert "NoSuchKey" in slkv(store.url, "restore", f"{folder}file").notes
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    assert slkv(store.url, "backup", folder).status == ExitStatus.ACCESS_DENIED
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    assert "set AWS_ACCESS_KEY_ID" in slkv(store.url, "backup", folder).notes
    assert list_keys(server, "none/") == []


@pytest.mark.parametrize(
    "variables",
    [
        {},
        {"AWS_REQUEST_CHECKSUM_CALCULATION": "when_supported", "AWS_RESPONSE_CHECKSUM_VALIDATION": "when_supported"},
        {"SLKV_S3_SERVER_SIDE_ENCRYPTION": "AES256", "SLKV_S3_ADDRESSING_STYLE": "path"},
    ],
    ids=["plain", "checksums", "encrypted"],
)
def test_objects_of_each_size_come_back_equal(server, monkeypatch, capfd, variables):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    storage, folder = connect(), f"s3://{server.bucket}/sizes+{'-'.join(variables)}/"
    contents = {"empty": b"", "small & odd+name": b"abc", "parts": os.urandom(PART_BYTES + 1)}
    for name, content in contents.items():
        with storage.create(folder + name) as write:
            write(content)
        assert storage.read_head(folder + name, 5) == content[:5]
        with storage.open(folder + name) as file:
            assert file.read() == content
    listed = {file.name: file.size_bytes for file in storage.list_files(folder)}
    assert listed == {name: len(content) for name, content in contents.items()}
    assert storage.read_head(f"{folder}missing", 5) is None
    storage.delete(f"{folder}missing")
    assert "does not confirm" not in capfd.readouterr().err


def test_a_bucket_with_object_lock_takes_a_backup_and_keeps_it_as_a_version(server, capfd):
    rule = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    with closing(server.client()) as client:
        client.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
        client.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=rule)
    storage = connect()
    with storage.create("s3://locked/backup") as write:
        write(b"content")
    assert storage.read_head("s3://locked/backup", 100) == b"content"
    storage.delete("s3://locked/backup")
    assert storage.read_head("s3://locked/backup", 100) is None
    assert "keeps deleted backups as old versions" in capfd.readouterr().err


def test_a_missing_bucket_is_no_empty_folder(server):
    assert "NoSuchBucket" in fail(connect().list_files, "s3://missing/folder/")[1]
