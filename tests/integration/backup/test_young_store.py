"""Before its beginning, a store is empty, unless its keys come from elsewhere."""

import pytest

from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.contents import read_values


@pytest.mark.parametrize("point", ["1h", 0])
@pytest.mark.parametrize("settings", [{}, {"history_bytes": 1}, {"write_mode": WriteMode.LEADERLESS}], ids=str)
def test_each_command_finds_an_empty_store_before_the_beginning(start_store, slkv, tmp_path, settings, point):
    url = start_store(**settings).url
    assert slkv(url, "diff", "--from", point)[:2] == (ExitStatus.OK, "")
    slkv(url, "put", "a", "1")
    assert slkv(url, "diff", "--from", point).output.startswith("+ a")
    assert slkv(url, "ls", "--at", point, "-o", "json").json()["items"] == []
    for words in (("get", "a"), ("export", "-")):
        assert slkv(url, *words, "--at", point).status == ExitStatus.NOT_FOUND
    assert slkv(url, "backup", tmp_path / "file", "--at", point, "-o", "json").json()["keys"] == 0
    if "history_bytes" not in settings:
        assert slkv(url, "watch", "--from", point, "--count=1", "-o", "json").json()["events"][0]["key"] == "a"


def test_a_mistyped_date_empties_no_store_and_no_clone(start_store, slkv, tmp_path, monkeypatch):
    url, undo = start_store().url, ("undo", "--all", "--to=2020-01-01T00:00:00Z", "--yes")
    slkv(url, "put", "a", "1")
    monkeypatch.setenv("SLKV_CLONE", "true")
    assert slkv(url, "backup", tmp_path / "file", "--at=1h").status == ExitStatus.HISTORY_GONE
    assert (slkv(url, *undo).status, read_values(url)) == (ExitStatus.CONDITION_FAILED, {"a": b"1"})
    assert (slkv(url, *undo, "--allow-empty").status, read_values(url)) == (ExitStatus.OK, {})


def test_a_restored_store_and_the_successor_of_a_lost_log_were_not_empty(start_store, slkv, tmp_path):
    source, restored, successor = start_store().url, start_store().url, start_store(lost_revision=50).url
    for url in (source, successor):
        slkv(url, "put", "a", "1")
    slkv(source, "backup", tmp_path / "file")
    slkv(restored, "restore", tmp_path / "file")
    for url in (restored, successor):
        for point in ("1h", 2):
            assert slkv(url, "diff", "--from", point).status == ExitStatus.HISTORY_GONE
