"""`GET /v1/kv/{key}?wait=`: a read that waits until the key differs from a version."""

import asyncio
import time

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.eventually import eventually
from tests.support.replica.http import Client, Service, request, serving

pytestmark = pytest.mark.asyncio

KEY = "/v1/kv/a"


async def begin_poll(service: Service, etag: str | None) -> Client:
    """Return a connection on which the server has read a long poll."""
    client = await service.connect()
    await client.send(request("GET", KEY) + request("GET", f"{KEY}?wait=5m", if_none_match=str(etag)))
    await client.reply()
    return client


@pytest.mark.parametrize("mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
async def test_one_loop_follows_the_creation_change_and_deletion_of_a_key(mode: WriteMode) -> None:
    async with serving(write_mode=mode) as service:
        seen = await service.ask("GET", KEY)
        assert seen.header("etag") == '"0"'
        for method, body, status in (("PUT", b"1", 200), ("PUT", b"1", 200), ("DELETE", None, 404)):
            polls = [await begin_poll(service, seen.header("etag")) for _ in range(2)]
            await service.ask("PUT", f"{KEY}/other", body=b"1")
            written = await service.ask(method, KEY, body=body)
            for poll in polls:
                seen = await poll.reply()
                assert (seen.status, seen.header("etag")) == (status, written.header("etag") if body else '"0"')
                assert seen.revision == written.revision


async def test_a_key_that_differs_already_is_answered_at_once(leader: Service, client: Client) -> None:
    assert (await (await begin_poll(leader, '"1"')).reply()).problem == "key-not-found"
    await client.ask("PUT", KEY, body=b"1")
    assert (await (await begin_poll(leader, '"0"')).reply()).body == b"1"


@pytest.mark.idle_time
async def test_an_unchanged_key_gets_304_after_the_time() -> None:
    async with serving(write_mode=WriteMode.LEADER, read_timeout_seconds=0.01) as service:
        client = await service.connect()
        await client.ask("PUT", KEY, body=b"1")
        for method, key, etag in (("GET", KEY, '"2"'), ("HEAD", KEY, '"1", W/"2"'), ("GET", f"{KEY}/missing", '"0"')):
            began_at = time.monotonic()
            reply = await client.ask(method, f"{key}?wait=100ms", if_none_match=etag)
            assert (reply.status, reply.revision) == (304, 2)
            assert time.monotonic() - began_at >= 0.095


async def test_the_deletion_of_a_missing_key_does_not_end_the_wait() -> None:
    async with serving() as service:
        poll = await begin_poll(service, '"0"')
        await service.ask("DELETE", KEY)
        await service.put("a", b"1")
        assert (await poll.reply()).body == b"1"


async def test_a_lagging_replica_shows_no_older_version() -> None:
    async with serving() as service:
        await service.put("a", b"old")
        client, etag = await service.connect(), f'"{service.broker.end + 1}"'
        poll = asyncio.create_task(client.ask("GET", f"{KEY}?wait=5m", if_none_match=etag))
        await service.await_read_waits(1)
        await service.put("a", b"known")
        await service.put("a", b"new")
        assert (await poll).body == b"new"


async def test_a_client_that_leaves_frees_its_connection(leader: Service, client: Client) -> None:
    await (await begin_poll(leader, '"0"')).close()
    (await begin_poll(leader, '"0"')).cut()
    await eventually(lambda: leader.counters.open_connections == 1)
    assert (await client.ask("PUT", KEY, body=b"1")).status == 204


async def test_invalid_waits_are_refused(client: Client) -> None:
    for wait in ("", "301", "s", "-1s", "1h", "301s", "6m", "nans", "1e2s", "9" * 5000 + "s", "1s&revision=1"):
        assert (await client.ask("GET", f"{KEY}?wait={wait}", if_none_match='"0"')).problem == "bad-request", wait
    for target in (f"{KEY}?wait=1s", "/v1/kv?wait=1s"):
        assert (await client.ask("GET", target)).problem == "bad-request"
