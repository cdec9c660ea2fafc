"""The version of a foreign record in the Python client."""

import copy

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from sharedlogkv.client import NO_VERSION, Compare, ConditionFailed, Put, Store

pytestmark = pytest.mark.asyncio


async def test_every_read_of_a_foreign_record_has_no_version() -> None:
    item = {"key": "k", "value": "v", "version": 0}

    async def answer(request: web.BaseRequest) -> web.Response:
        documents = {
            "/v1/kv/k": "v",
            "/v1/kv": {"revision": 3, "items": [item]},
            "/v1/txn": {"succeeded": True, "revision": 3, "results": [{"items": [item]}]},
        }
        return web.json_response(documents[request.path], headers={"SLKV-Token": "log:3", "ETag": 'W/"12"'})

    async with RawTestServer(answer) as server, Store(str(server.make_url("/"))) as store:
        items = [await store.get("k"), *await store.list(), *(await store.transaction()).results[0].items]
    assert [each.version is NO_VERSION for each in copy.deepcopy(items)] == [True] * 3


async def test_no_version_satisfies_no_condition_whether_the_key_exists_or_not(store: Store) -> None:
    await store.put("foreign/present", "1")
    for key in ("foreign/present", "foreign/deleted"):
        with pytest.raises(ConditionFailed):
            await store.put(key, "stale", if_version=NO_VERSION)
        with pytest.raises(ConditionFailed):
            await store.delete(key, if_version=NO_VERSION)
        for exists in (None, True, False):
            with pytest.raises(ConditionFailed):
                await store.transaction(if_=[Compare(key, version=NO_VERSION, exists=exists)], then=[Put(key, "stale")])
