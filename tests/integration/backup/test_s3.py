"""Backups in a real S3 server."""

import os
from contextlib import closing

import pytest

from sharedlogkv.cli.errors import ExitStatus
from tests.support.replica.contents import read_contents, with_store
from tests.support.s3_server import s3_server

pytestmark = pytest.mark.slow  # `make test` downloads no server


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
