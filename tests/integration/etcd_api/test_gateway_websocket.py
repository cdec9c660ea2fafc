"""The JSON gateway on a WebSocket."""

import asyncio
import base64

import pytest

from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.accounts import add_tenant, basic, enable_auth
from tests.support.replica.etcd import connect, serving_etcd
from tests.support.replica.scripted_grpc import MIB
from tests.support.replica.transfers import has_long_work
from tests.support.replica.transport import RecordingTransport
from tests.support.replica.websocket import WebSocketClient, build_frame, build_handshake

pytestmark = pytest.mark.asyncio
KEY = b'{"key":"YQ=="}'
WATCH = b'{"create_request":%b}' % KEY
ORIGIN = "https://app.example"
NORMAL_CLOSURE = 1000


def open_socket(service, path="/v3/watch", **headers):
    socket = WebSocketClient(service.etcd, path, **headers)
    service.clients.append(socket)
    return socket


async def open_watch(service, **headers):
    socket = open_socket(service, **headers)
    await socket.send(WATCH)
    assert (await socket.receive())["result"]["created"]
    return socket


async def test_a_watch_is_created_asked_for_progress_and_cancelled(store, client):
    socket = await open_watch(store)
    assert socket.status == 101
    assert b"\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n" in socket.head
    await client.call("Put", key=b"a", value=b"1")
    assert (await socket.receive())["result"]["events"][0]["kv"]["value"] == "MQ=="
    await socket.send(b'{"progress_request":{}}', 0x82)
    assert (await socket.receive())["result"]["watch_id"] == "-1"
    await socket.send(b'{"cancel_', 0x01)
    await socket.send(b"are you there", 0x89)
    assert await socket.receive() == b"are you there"
    await socket.send(b'request":{}}', 0x80)
    assert (await socket.receive())["result"]["canceled"]
    await socket.send(b"\x03\xe9", 0x88)
    assert (await socket.receive(), socket.transport.ended) == (1001, True)
    assert store.etcd.api.methods[b"/etcdserverpb.Watch/Watch"].ended_calls == {1: 1}


@pytest.mark.parametrize("size_bytes", [1, 1_000_000])
async def test_a_unary_call_has_one_message_in_each_direction(store, size_bytes):
    value = base64.b64encode(bytes(size_bytes))
    put, get = open_socket(store, "/v3/kv/put"), open_socket(store, "/v3beta/kv/range?method=GET")
    await put.send(b'{"key":"YQ==","value":"%b"}' % value)
    assert ((await put.receive())["header"]["revision"], await put.receive()) == ("2", NORMAL_CLOSURE)
    await get.send(KEY)
    assert ((await get.receive())["kvs"][0]["value"], await get.receive()) == (value.decode(), NORMAL_CLOSURE)
    assert store.etcd.state.transfers.budget.transfer_bytes == 0


async def test_the_token_comes_from_the_subprotocol_a_cookie_or_the_usual_field():
    async with serving_etcd(policy=build_policy(build_user("shop", "read"))) as service:
        token = token_of("shop")
        socket = await open_watch(service, sec_websocket_protocol=f"Bearer, {token}")
        assert b"\r\nSec-WebSocket-Protocol: Bearer\r\n" in socket.head
        await open_watch(service, cookie=f"other_token=1; token={token}; theme=dark")
        await open_watch(service, authorization=token)
        for headers, code in (({}, 3), ({"sec_websocket_protocol": "Bearer,guess"}, 16)):
            socket = open_socket(service, **headers)
            assert ((await socket.receive())["error"]["code"], await socket.receive()) == (code, NORMAL_CLOSURE)
        login = open_socket(service, "/v3/auth/authenticate")
        await login.send(b'{"name":"' + b"x" * 20_000)
        assert (await login.receive())["code"] == 8


async def test_only_pages_of_listed_origins_and_libraries_are_served(store, client):
    assert open_socket(store, origin=ORIGIN).status == 403
    assert open_socket(store, origin="http://rebound.example:2379", host="rebound.example:2379").status == 403
    await open_watch(store, origin="http://127.0.0.1:2379", host="127.0.0.1:2379")
    store.set_policy(build_policy(open=True, corsOrigins=[ORIGIN]))
    page = await open_watch(store, origin=ORIGIN)
    store.set_policy(build_policy(open=True))
    await client.call("Put", key=b"a")
    await eventually(lambda: page.transport.ended)
    assert (b'"error"' in page.transport.output, b'"events"' in page.transport.output) == (True, False)


async def test_a_bad_handshake_gets_an_error_of_http(store):
    assert open_socket(store, "/v3/nothing").status == 404
    assert open_socket(store, sec_websocket_version="8").status == 400
    assert open_socket(store, sec_websocket_key="short").status == 400
    transport = RecordingTransport(protocol := store.etcd.accept())
    protocol.data_received(build_handshake("/v3/watch") + build_frame(WATCH))
    assert (transport.output[:12], transport.ended) == (b"HTTP/1.1 400", True)
    transport.close()


async def test_bad_input_ends_the_call_with_its_reason(store):
    malformed, broken, huge = [await open_watch(store) for _ in range(3)]
    await malformed.send(b"[]")
    assert ((await malformed.receive())["error"]["code"], await malformed.receive()) == (3, NORMAL_CLOSURE)
    await broken.send(b"\xff")
    assert await broken.receive() == 1007  # it is not UTF-8
    await huge.send(b'{"a":"' + bytes(4 * MIB))
    assert ((await huge.receive())["error"]["code"], await huge.receive()) == (8, NORMAL_CLOSURE)
    assert store.etcd.state.transfers.budget.transfer_bytes == 0


async def test_a_client_that_does_not_read_holds_little_memory_and_is_not_read(store, client):
    socket, transfers = await open_watch(store), store.etcd.state.transfers
    socket.transport.is_stalled = True
    for _ in range(10):
        await client.call("Put", key=b"a", value=bytes(300_000))
    await eventually(lambda: not has_long_work(transfers))
    assert (transfers.budget.transfer_bytes < 1.5 * MIB, socket.transport.is_reading()) == (True, False)
    socket.transport.release()
    versions = []
    while len(versions) < 10:
        versions += [int(event["kv"]["version"]) for event in (await socket.receive())["result"]["events"]]
    assert versions == list(range(1, 11))


async def test_many_requests_at_once_are_all_answered(store):
    socket = open_socket(store, "/v3/lease/keepalive")
    socket.protocol.data_received(build_frame(b'{"ID":1}' + b" " * 500) * 300)
    await eventually(lambda: socket.transport.output.count(b'"ID":"1"') == 300)
    assert socket.transport.is_reading()


async def test_a_stop_ends_every_socket_with_an_error(store):
    watch, silent = await open_watch(store), open_socket(store, "/v3/kv/put")
    stop = asyncio.create_task(store.etcd.stop(timeout_seconds=60))
    assert (await watch.receive())["error"]["message"] == (await silent.receive())["message"]
    assert (await watch.receive(), await silent.receive()) == (NORMAL_CLOSURE, NORMAL_CLOSURE)
    for socket in (watch, silent):
        socket.transport.close()
    await stop


async def test_a_large_request_waits_while_the_password_of_its_user_is_checked():
    async with serving_etcd(etcd_user_management=True) as service:
        admin = await connect(service)
        await add_tenant(admin, "shop")
        await enable_auth(admin)
        socket = open_socket(service, "/v3/kv/put", authorization=basic("shop"))
        socket.protocol.data_received(build_frame(b'{"key":"c2hvcC9h","value":"%b"}' % (b"A" * 100_000)))
        assert "header" in await socket.receive()
