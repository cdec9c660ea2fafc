"""A read that asks for JSON gets the unchanged value with this content type."""

import pytest

from tests.support.replica.http import Client

pytestmark = pytest.mark.asyncio

KEY = "/v1/kv/a"
JSON, BYTES = "application/json", "application/octet-stream"


async def test_the_request_chooses_the_content_type(client: Client) -> None:
    value = b' [{"b": 1.0, "a": "\\u00e9"}]\n'
    await client.ask("PUT", KEY, body=value)
    for query, accept, expected in (
        ("?consistency=linearizable", "*/*", BYTES),
        ("?format=json", "*/*", JSON),
        ("", JSON, JSON),
        ("", "*/*", BYTES),
        ("", "text/plain, Application/JSON;q=0.9, */*;q=0.1", JSON),
        ("", "application/json-seq", BYTES),
        ("", "application/json;q=0, */*", BYTES),
    ):
        for _ in range(2):  # the second request meets the cache of headers
            reply = await client.ask("GET", KEY + query, accept=accept)
            assert (reply.body, reply.header("content-type")) == (value, expected), accept
            assert reply.header("vary") == "Accept, Authorization, Origin"
    assert (await client.ask("GET", f"{KEY}?format=yaml")).problem == "bad-request"


@pytest.mark.parametrize("value", [b"", b"blue", b"{}{}", b"NaN", b'"\xff"', b"<script>", b"[" * 100_000], ids=len)
async def test_a_value_that_is_not_json_is_never_sent_as_json(client: Client, value: bytes) -> None:
    await client.ask("PUT", KEY, body=value)
    assert (await client.ask("GET", f"{KEY}?format=json&consistency=linearizable")).problem == "not-json"
    assert (await client.ask("GET", KEY, accept=JSON)).problem == "not-json"
    reply = await client.ask("GET", KEY, accept=f"{JSON}, */*")
    assert (reply.body, reply.header("content-type")) == (value, BYTES)
