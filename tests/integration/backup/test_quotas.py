"""Restores and plans in a store with quotas."""

import json

import pytest

from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.contents import fill, read_values, with_store

KEY_BYTES = 300 + len("app/a0000000") + len("value")


def limit_to(keys, **fields):
    return build_policy(
        build_user("admin", "admin"), quotas=[{"prefix": "app/", "maxBytes": keys * KEY_BYTES}], **fields
    )


def test_a_restore_brings_back_more_than_a_quota_and_then_the_prefix_can_only_shrink(start_store, slkv, tmp_path):
    source, target = start_store().url, start_store(policy=limit_to(2))
    fill(source, 5, prefix="app/a")
    assert slkv(source, "backup", tmp_path / "backup").status == 0

    def run(*words):
        return slkv(target.url, *words, SLKV_TOKEN=token_of("admin"))

    assert run("restore", tmp_path / "backup").status == 0
    assert f"uses {5 * KEY_BYTES} bytes" in run("put", "app/b", "value").notes
    assert run("del", "app/a0000000").status == 0


def test_an_undo_makes_room_before_it_brings_keys_back(start_store, slkv):
    url = start_store(policy=limit_to(200, open=True)).url
    revision, values = fill(url, 200, prefix="app/a"), read_values(url)
    slkv(url, "del", "--prefix", "app/a")
    fill(url, 200, prefix="app/b")
    result = slkv(url, "undo", "--prefix", "app/", "--to", revision, "--yes")
    assert result.status == 0, result.notes
    assert read_values(url) == values


def import_keys(slkv, url, tmp_path, values):
    (tmp_path / "new.json").write_text(json.dumps(values))
    return slkv(url, "import", tmp_path / "new.json", "--all", "--prune", "--yes", "-o", "json")


def build_keys(prefix, count, value="value"):
    return {f"{prefix}{number:07}": value for number in range(count)}


@pytest.mark.parametrize("is_quota", [True, False])
@pytest.mark.parametrize(("old", "new", "room"), [(70, 70, 70), (300, 300, 450), (150, 200, 200), (300, 100, 300)])
def test_a_renaming_without_room_never_shows_fewer_keys(start_store, slkv, tmp_path, is_quota, old, new, room):
    url = start_store(**{"policy": limit_to(room, open=True)} if is_quota else {"max_bytes": room * KEY_BYTES}).url
    first = fill(url, old, prefix="app/a")
    last = import_keys(slkv, url, tmp_path, build_keys("app/b", new)).json()["revision"]
    for revision in range(first, last):
        assert len(with_store(url, lambda store, at=revision: store.list(revision=at)).items) >= min(old, new)
    assert read_values(url) == build_keys("app/b", new, b"value")


def test_an_import_whose_result_does_not_fit_deletes_nothing(start_store, slkv, tmp_path):
    url = start_store(policy=limit_to(200, open=True)).url
    fill(url, 150, prefix="app/a")
    assert "its quota is" in import_keys(slkv, url, tmp_path, build_keys("app/b", 201)).notes
    assert read_values(url).keys() >= build_keys("app/a", 150).keys()


@pytest.mark.parametrize(
    "values",
    [
        build_keys("app/a", 200, "value+") | build_keys("app/b", 200, "valu") | build_keys("aaa/a", 100),
        build_keys("app/c", 400),
        build_keys("app/c", 400) | build_keys("zzz/a", 300),
    ],
    ids=["smaller values", "deletions outside the quota", "growth outside the quota"],
)
def test_a_plan_whose_result_fits_finds_its_room(start_store, slkv, tmp_path, values):
    url = start_store(policy=limit_to(400, open=True)).url
    fill(url, 100, prefix="aaa/a"), fill(url, 200, prefix="app/a"), fill(url, 200, prefix="app/b")
    assert import_keys(slkv, url, tmp_path, values).status == 0
    assert read_values(url) == {key: value.encode() for key, value in values.items()}


def test_an_undo_beyond_a_quota_names_it_and_can_be_repeated(start_store, slkv):
    url = start_store(policy=limit_to(2, open=True)).url
    revision = fill(url, 2, prefix="app/a")
    slkv(url, "del", "--prefix", "app/a")
    fill(url, 1, prefix="app/b")
    words = "undo", "--prefix", "app/a", "--to", revision, "--yes"
    assert f"its quota is {2 * KEY_BYTES}" in slkv(url, *words).notes
    slkv(url, "del", "--prefix", "app/b")
    assert slkv(url, *words).status == 0
    assert len(read_values(url)) == 2
