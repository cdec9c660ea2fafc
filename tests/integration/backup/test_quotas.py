"""Restores and undos in a store with quotas."""

from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.contents import fill, read_values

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
