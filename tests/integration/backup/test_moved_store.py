"""Backups and restores around a move to another topic."""

import asyncio

from sharedlogkv.cli.errors import ExitStatus
from tests.support.replica.contents import fill, read_contents, with_store
from tests.support.replica.moves import SOURCE, TARGET, copy_store, load_pages, read_pages, stop_writes
from tests.support.replica import etcd
from tests.support.replica.accounts import enable_auth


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
    token = with_store(restored.url, lambda store: store.put("a", "v")).token
    assert token.startswith(f"{restored.service.log_id}:")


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
    assert with_store(new.url, lambda store: store.put("a", "v")).token.startswith(f"{new.service.log_id}:")
