"""Backups keep the time and the user of each key."""

import gzip
import json
import urllib.request
from datetime import UTC, datetime

import pytest

from sharedlogkv.cli.backup.file_format import BackupWriter
from sharedlogkv.cli.backup.header import Header
from sharedlogkv_replica.core.records import START, USER_LIMIT_BYTES
from tests.support.log.memory import MemoryBroker
from tests.support.replica.access import build_policy, build_user, token_of

POLICY = build_policy(build_user("admin", "admin"), build_user("ada", "write"))
ADMIN = {"SLKV_TOKEN": token_of("admin")}
TIME = "2001-02-03T04:05:06.789Z"


def list_origins(store):
    headers = {"Authorization": f"Bearer {token_of('admin')}"}
    request = urllib.request.Request(f"{store.url}/v1/kv?consistency=linearizable&limit=1000", headers=headers)
    with urllib.request.urlopen(request, timeout=30) as answer:
        return {item["key"]: (item.get("time"), item.get("user")) for item in json.load(answer)["items"]}


def write_backup(path, items):
    with path.open("wb") as file:
        writer = BackupWriter(file.write, Header(9, TIME, len(items)))
        writer.add_page("items", [{"value": "", "version": 9, **item} for item in items])
        writer.finish()
    return path


@pytest.mark.parametrize("is_from_the_log", [False, True])
def test_times_and_users_pass_through_two_backups(start_store, slkv, tmp_path, is_from_the_log):
    store = start_store(policy=POLICY)
    for user in ("ada", "admin"):
        assert slkv(store.url, "put", user, "1", SLKV_TOKEN=token_of(user)).status == 0
    expected = list_origins(store)
    assert [(key, user) for key, (time, user) in expected.items() if time] == [("ada", "ada"), ("admin", "admin")]
    for path in (tmp_path / "first", tmp_path / "second"):
        at = ["--at", store.service.replica.state.parts.revisions.revision] if is_from_the_log else []
        assert slkv(store.url, "backup", path, *at, **ADMIN).status == 0
        store = start_store(policy=POLICY)
        assert slkv(store.url, "restore", path, **ADMIN).status == 0
        assert list_origins(store) == expected
    (page,) = (line for line in map(json.loads, gzip.decompress(path.read_bytes()).splitlines()) if "items" in line)
    assert all(item.keys() == {"key", "value", "version"} for item in page["items"]), "earlier releases refuse others"


def test_a_store_without_names_restores_only_the_times(start_store, slkv, tmp_path):
    store = start_store(policy=POLICY, record_users=False)
    path = write_backup(tmp_path / "backup", [{"key": "a", "time": TIME, "user": "ada"}])
    assert slkv(store.url, "restore", path, **ADMIN).status == 0
    assert list_origins(store) == {"a": (TIME, None)}
    assert not any(origin.user for origin in store.service.broker.fetch(START).origins)


def test_a_key_without_an_origin_gets_the_time_of_the_restore_and_no_user(start_store, slkv, tmp_path):
    store = start_store(policy=POLICY)
    path = write_backup(tmp_path / "backup", [{"key": "a"}, {"key": "b", "time": TIME}])
    assert slkv(store.url, "restore", path, **ADMIN).status == 0
    (time, user), second = list_origins(store).values()
    assert (user, second) == (None, (TIME, None))
    assert datetime.fromisoformat(time) > datetime(2020, 1, 1, tzinfo=UTC)


def test_long_names_are_restored_in_smaller_batches(start_store, slkv, tmp_path):
    store, user = start_store(broker=MemoryBroker(batch_limit_bytes=30_000)), "u" * USER_LIMIT_BYTES
    path = write_backup(tmp_path / "backup", [{"key": f"{n:03}", "time": TIME, "user": user} for n in range(200)])
    assert slkv(store.url, "restore", path).status == 0
    assert list(list_origins(store).values()) == [(TIME, user)] * 200


@pytest.mark.parametrize("origin", [{"time": "1969-12-31T00:00:00Z"}, {"time": "2001-02-03T04:05:06"}, {"user": 1}])
def test_an_invalid_origin_is_refused_by_its_name(start_store, slkv, tmp_path, origin):
    result = slkv(start_store().url, "restore", write_backup(tmp_path / "backup", [{"key": "a", **origin}]))
    assert result.status != 0
    assert next(iter(origin)) in result.notes
