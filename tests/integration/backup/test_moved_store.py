"""Backups and restores around a move to another topic."""

import asyncio

from tests.support.replica.contents import fill, read_contents, with_store
from tests.support.replica.moves import SOURCE, TARGET, copy_store, load_pages, read_pages, stop_writes


async def read_token_id(store):
    await store.get("a")
    return store.token.partition(":")[0]


def test_a_moved_store_goes_on_in_the_same_folder_and_its_restored_copy_has_other_tokens(start_store, slkv, tmp_path):
    old, new, restored = start_store(**SOURCE), start_store(**TARGET), start_store()
    fill(old.url, 1, prefix="saved/")
    first = slkv(old.url, "backup", tmp_path, "-o", "json").json()
    fill(old.url, 1, prefix="later/")
    asyncio.run(copy_store(old.service, new.service))
    assert slkv(new.url, "backup", tmp_path, "-o", "json").json()["warnings"] == []
    listed = slkv(new.url, "backups", tmp_path, "-o", "json").json()["backups"]
    assert [each["restoredFrom"]["store"] for each in listed if each["keys"] == 2] == [first["store"]]
    assert slkv(restored.url, "restore", tmp_path).status == 0
    assert read_contents(restored.url) == read_contents(old.url)
    assert with_store(restored.url, read_token_id) == restored.service.log_id


def test_a_restore_replaces_an_abandoned_copy(start_store, slkv, tmp_path):
    other, old, new = start_store(), start_store(**SOURCE), start_store(**TARGET)
    fill(other.url, 1, prefix="saved/")
    fill(old.url, 1, prefix="copied/")
    assert slkv(other.url, "backup", tmp_path).status == 0

    async def abandon_copy():
        await stop_writes(old.service)
        await load_pages(new.service, await read_pages(old.service))

    asyncio.run(abandon_copy())
    assert slkv(new.url, "restore", tmp_path).status == 0
    assert read_contents(new.url) == read_contents(other.url)
    assert with_store(new.url, read_token_id) == new.service.log_id
