"""A program with unusual calls that gave the right result in 0.2.0. It needs an empty store at `SLKV_URL`."""

import asyncio
import os
import urllib.request
from collections import UserString

from sharedlogkv.client import Delete, Put, Store

URL = os.environ["SLKV_URL"]

REPEATED_MEMBERS = (
    b'{"if": [], "if": [{"key": "t", "exists": false}], "then": [{"put": "t", "value": "last"}]}',
    b'{"then": [{"put": "t", "value": "last"}], "then": [{"value": "last", "put": "t"}, {"get": "t"}]}',
    b'{"then": [{"put": "t", "put": "t", "value": "default", "value": "last"}]}',
)


async def pass_other_types(store):
    async def list_keys(*prefix, **bounds):
        return [item.key for item in await store.list(*prefix, **bounds)]

    for value, stored in ((None, b""), (bytearray(b"a"), b"a"), (memoryview(b"b"), b"b")):
        await store.put("2025/a", value, ttl_seconds=bytearray(b"600"))
        assert (await store.get("2025/a")).value == stored
    assert await store.get("2025/a", revision="0") is None

    await store.transaction(if_={}, then=dict.fromkeys([Put("2026/a", "v")]))
    assert await list_keys(2026) == await list_keys(start=2026, end=2027) == ["2026/a"]
    assert await list_keys(None) == await list_keys(False) == ["2025/a", "2026/a"]
    await store.delete_in_parts(2025)
    for flag, left in (("", ["2026/a"]), ([], ["2026/a"]), ("true", []), (["a"], [])):
        await store.put("2026/a", "v")
        await store.transaction(then=[Delete("2026/", prefix=flag)])
        assert await list_keys() == left

    await store.put("w", "old")
    async with store.watch("w", previous="yes", progress="") as watch, store.lock("lock", timeout_seconds=False):
        await store.put("w", "new")
        assert (await anext(watch)).events[0].previous.value == b"old"


async def read_a_mirror_before_it_is_loaded(store):
    await store.put("flags/dark", "on")
    flags = store.mirror("flags/")
    assert (flags.revision, len(flags), flags.get("dark", b"default")) == (0, 0, b"default")
    async with flags:
        assert (flags["dark"], flags.get(7), 7 in flags) == (b"on", None, False)


def post(body):
    urllib.request.urlopen(urllib.request.Request(f"{URL}/v1/txn", body, {"Content-Type": "application/json"})).close()


async def repeat_members(store):
    for body in REPEATED_MEMBERS:
        await store.delete("t")
        post(body)
        assert (await store.get("t")).value == b"last"


async def main():
    async with Store(dict.fromkeys([URL]), bearer_token=UserString("lazy"), ca=False, server_name=False) as store:
        await pass_other_types(store)
        await read_a_mirror_before_it_is_loaded(store)
        await repeat_members(store)


if __name__ == "__main__":
    asyncio.run(main())
