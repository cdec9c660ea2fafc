"""`?revision=` reads the past, and the pages of a list are a snapshot."""

import asyncio
import random
from typing import Any

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.http import Client, serving

pytestmark = pytest.mark.asyncio

KEYS = [f"{prefix}/{number}" for prefix in "ab" for number in range(8)]


async def change_some_keys(client: Client, chance: random.Random) -> None:
    value = str(chance.random())
    operations = [chance.choice([{"put": key, "value": value}, {"delete": key}]) for key in chance.sample(KEYS, 5)]
    assert (await client.transact({"then": operations})).status == 200


async def read_state(client: Client) -> dict[str, Any]:
    return (await client.ask("GET", "/v1/kv?consistency=linearizable")).json


async def test_each_past_revision_reads_as_it_did_then(client: Client) -> None:
    chance, states = random.Random(1), [await read_state(client)]
    for _ in range(20):
        await change_some_keys(client, chance)
        states.append(await read_state(client))
    chance.shuffle(states)
    for state in states:
        query = f"revision={state['revision']}"
        assert (await client.ask("GET", f"/v1/kv?{query}")).json == state
        items = {item["key"]: item for item in state["items"]}
        narrowed = await client.ask("GET", f"/v1/kv?{query}&start=a/4&end=b/2")
        assert narrowed.json["items"] == [item for key, item in items.items() if "a/4" <= key < "b/2"]
        for key in KEYS[:4]:
            reply = await client.ask("GET", f"/v1/kv/{key}?{query}")
            if key in items:
                assert (reply.body.decode(), reply.header("etag")) == (
                    items[key]["value"],
                    f'"{items[key]["version"]}"',
                )
            else:
                assert reply.problem == "key-not-found"


@pytest.mark.parametrize("limit", [1, 3])
async def test_all_pages_show_the_revision_of_the_first_page(client: Client, limit: int) -> None:
    chance = random.Random(limit)
    for _ in range(10):
        await change_some_keys(client, chance)
        state = await read_state(client)
        pages = [(await client.ask("GET", f"/v1/kv?limit={limit}")).json]
        while "cursor" in pages[-1]:
            await change_some_keys(client, chance)
            pages.append((await client.ask("GET", f"/v1/kv?limit={limit}&cursor={pages[-1]['cursor']}")).json)
        assert {page["revision"] for page in pages} == {state["revision"]}
        assert [item for page in pages for item in page["items"]] == state["items"]


async def test_the_token_of_a_past_read_is_not_older_than_the_token_of_the_request(client: Client) -> None:
    await client.ask("PUT", "/v1/kv/a", body=b"1")
    token = str((await client.ask("PUT", "/v1/kv/a", body=b"2")).header("slkv-token"))
    for target in ("/v1/kv/a?revision=2", "/v1/kv/a?revision=1", "/v1/kv?revision=2"):
        assert (await client.ask("GET", target, slkv_token=token)).revision == 3


async def test_a_cursor_expires_with_the_history() -> None:
    async with serving(write_mode=WriteMode.LEADER, history_bytes=1 << 20) as service:
        client = await service.connect()
        await client.transact({"then": [{"put": key, "value": "1"} for key in "abc"]})
        second = f"/v1/kv?limit=1&cursor={(await client.ask('GET', '/v1/kv?limit=1')).json['cursor']}"
        assert (await client.ask("GET", second)).status == 200
        for _ in range(20):
            await client.ask("PUT", "/v1/kv/b", body=b"x" * 100_000)
        assert (await client.ask("GET", second)).problem == "history-gone"


async def test_a_future_revision_is_awaited() -> None:
    async with serving() as service:
        target = f"/v1/kv/a?revision={service.broker.end + 1}"
        assert (await service.ask("GET", f"{target}&timeout_ms=1")).problem == "read-timeout"
        reading = asyncio.create_task(service.ask("GET", target))
        await service.await_read_waits(2)
        await asyncio.gather(service.put("a", b"1"), service.put("a", b"2"))
        assert (await reading).body == b"1"


async def test_invalid_revisions_are_refused(client: Client) -> None:
    for path in ("/v1/kv", "/v1/kv/a"):
        for revision in ("", "-1", "1.0", "oldest", "9" * 30):
            assert (await client.ask("GET", f"{path}?revision={revision}")).problem == "bad-request", revision
    assert (await client.ask("PUT", "/v1/kv/a?revision=1", body=b"1")).problem == "bad-request"
