"""Decoded values, flags and the callback of the asyncio mirror."""

import asyncio
import json

import pytest

from sharedlogkv.client import Delete, Put, Store

pytestmark = pytest.mark.asyncio


async def test_values_are_decoded_and_a_broken_one_names_its_key(store: Store) -> None:
    await store.transaction(then=[Put("app/limits", '\ufeff{"a": 1}'), Put("app/broken", "{s3cret")])
    async with store.mirror("app/", decode=json.loads) as settings:
        assert settings["limits"] == settings.get(b"limits") == {"a": 1}
        assert "broken" in settings
        with pytest.raises(ValueError, match=r"^the value of 'app/broken' can't be decoded: JSONDecodeError$"):
            settings.get("broken")
    assert settings["limits"] == {"a": 1}


@pytest.mark.parametrize("is_written_later", [False, True])
async def test_a_prefix_without_its_slash_gets_one_warning(store: Store, caplog, is_written_later) -> None:
    writes = [Put("flags/dark", "on"), Put("flags//odd", "on"), Put("/top", "on")]
    if not is_written_later:
        await store.transaction(then=writes)
    for prefix, name in {"flags": "/dark", "flags/": "dark", "fla": "gs/dark", "": "/top"}.items():
        async with store.mirror(prefix) as flags:
            if is_written_later:
                await flags.wait((await store.transaction(then=writes)).revision)
            assert flags.is_on(name)
    assert caplog.messages == ["names in the mirror of 'flags' begin with a slash; mirror 'flags/'"]


async def test_the_line_break_of_a_one_line_text_gets_one_warning(store: Store, caplog) -> None:
    values = {"host": "db1\r\n", "port": "5432", "motd": "two\nlines\n", "user": "shop\n"}
    await store.transaction(then=[Put(f"app/{key}", value) for key, value in values.items()])
    async with store.mirror("app/", decode=str) as exact, store.mirror("app/", decode=str.strip) as stripped:
        assert dict(exact) == exact.copy() == values
        assert stripped["host"] == "db1"
    assert caplog.messages == ["the value of 'app/host' ends with a line break; decode=str.strip removes it"]


async def test_a_flag_is_on_off_or_the_default(store: Store, caplog: pytest.LogCaptureFixture) -> None:
    values = {"a": "on", "b": "True\n", "c": "off", "d": "0", "typo": "onn"}
    await store.transaction(then=[Put(f"flags/{key}", value) for key, value in values.items()])
    async with store.mirror("flags/") as flags:
        assert [key for key in (*values, "missing") if flags.is_on(key)] == ["a", "b"]
        assert [key for key in (*values, "missing") if not flags.is_on(key, default=True)] == ["c", "d"]
    assert caplog.text.count("'flags/typo' is neither on nor off") == 1


async def test_changes_during_a_slow_callback_are_merged_and_a_failure_ends_nothing(
    store: Store, caplog: pytest.LogCaptureFixture
) -> None:
    calls, may_return = asyncio.Queue(), asyncio.Event()

    async def on_change(changes: dict) -> None:
        calls.put_nowait(changes)
        await may_return.wait()
        raise KeyError

    await store.transaction(then=[Put("n/same", "0"), Put("n/gone", "0")])
    async with asyncio.timeout(60), store.mirror("n/", decode=int, on_change=on_change) as numbers:
        await store.put("n/a", "1")
        assert await calls.get() == {"a": 1}
        await store.transaction(then=[Put("n/a", "2"), Put("n/same", "0"), Put("n/word", "x")])
        await numbers.wait((await store.transaction(then=[Put("n/a", "3"), Delete("n/gone")])).revision)
        assert calls.empty()
        may_return.set()
        assert await calls.get() == {"a": 3, "gone": None}
    assert "on_change of the mirror of 'n/' has failed" in caplog.text
    assert "'n/word' can't be decoded" in caplog.text
