"""A page whose origin is removed from the policy gets nothing more, also on requests that began earlier."""

import contextlib
import json

import pytest

from sharedlogkv_replica.ports.transfers import Room
from tests.integration.http.watch_stream import open_watch
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user
from tests.support.replica.http import request
from tests.support.replica.transfers import count_jobs

pytestmark = pytest.mark.asyncio

PAGE = "https://app.example"
USER = build_user("shop", "read", "write")
SHOP = bearer("shop")


@pytest.fixture(params=[False, True], ids=["with users", "open"])
def remove_origin(request, leader):
    """List `PAGE`, and return the function that removes it."""
    leader.set_policy(build_policy(USER, open=request.param, corsOrigins=[PAGE]))
    return lambda: leader.set_policy(build_policy(USER, open=request.param))


@contextlib.contextmanager
def full_budget(transfers):
    transfers.budget.transfer_bytes += 1 << 30
    yield
    transfers.budget.transfer_bytes -= 1 << 30
    transfers.resume()


async def send_and_remove(leader, remove_origin, room, method, target, body=None):
    """Send a request of the page, and remove its origin while it waits for `room`. Return its connection."""
    page, transfers = await leader.connect(), leader.server.state.transfers
    with full_budget(transfers):
        await page.send(request(method, target, body=body, origin=PAGE, authorization=SHOP))
        await eventually(lambda: count_jobs(transfers, room) == 1)
        remove_origin()
    return page


async def test_a_deferred_read_is_refused(leader, remove_origin):
    page = await send_and_remove(leader, remove_origin, Room.TRANSFER, "GET", "/v1/kv")
    assert (await page.reply()).problem == "forbidden"


async def test_a_deferred_write_is_refused(leader, client, remove_origin):
    assert (await client.ask("PUT", "/v1/kv/large", body=bytes(100_000), authorization=SHOP)).status == 204
    body = json.dumps({"then": [{"get": "large"}, {"put": "a", "value": "1"}]}).encode()
    page = await send_and_remove(leader, remove_origin, Room.RESERVATION, "POST", "/v1/txn", body)
    assert (await page.reply()).problem == "forbidden"
    assert (await client.ask("GET", "/v1/kv/a", authorization=SHOP)).status == 404


async def test_a_scan_of_the_past_ends_before_its_first_key(leader, client, remove_origin):
    revision = (await client.ask("PUT", "/v1/kv/a", body=b"1", authorization=SHOP)).header("etag").strip('"')
    page = await send_and_remove(leader, remove_origin, Room.STREAM, "GET", f"/v1/past?at={revision}")
    received = await page.reader.readuntil(b"\r\n0\r\n\r\n")
    assert (b"corsOrigins" in received, b'"items"' in received) == (True, False)


async def test_a_watch_ends_before_its_next_event(leader, client, remove_origin):
    watch = await open_watch(await leader.connect(), origin=PAGE, authorization=SHOP)
    remove_origin()
    assert (await client.ask("PUT", "/v1/kv/a", body=b"1", authorization=SHOP)).status == 204
    assert await watch.rest() == ([], "forbidden")
