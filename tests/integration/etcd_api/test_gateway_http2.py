"""The JSON gateway and the probes on HTTP/2, where they share a connection with each other and with gRPC."""

import asyncio
import base64
import json

import pytest
from h2.errors import ErrorCodes

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.etcd import serving_etcd
from tests.support.replica.scripted_grpc import MIB, Http2Client, ScriptedPort, frame

pytestmark = pytest.mark.asyncio
KEY = b'{"key":"YQ=="}'
WATCH = b'{"create_request":%b}' % KEY
ORIGIN = "https://app.example"


def build_put(size_bytes, key=b"a"):
    return b'{"key":"%b","value":"%b"}' % (base64.b64encode(key), base64.b64encode(bytes(size_bytes)))


def start(client, path, body=b"", method="POST", **fields):
    return client.start(path, body, **{":method": method, "content_type": None}, **fields)


async def await_state(client, condition):
    async with asyncio.timeout(60):
        while not condition():
            await client.settle(until=condition)


async def ask(client, path, body=b"", method="POST", **fields):
    call = start(client, path, body, method, **fields)
    await await_state(client, lambda: call.is_ended)
    return call


def describe(call):
    """Return the status, and the code of an error."""
    return int(call.fields[b":status"]), json.loads(call.body).get("code")


def lines_of(call):
    return [json.loads(line) for line in call.body.split(b"\n")[:-1]]


async def test_json_probes_and_grpc_share_a_connection(store):
    client = Http2Client(store.etcd)
    put = await ask(client, "/v3/kv/put", build_put(1))
    assert (describe(put), put.fields[b"content-type"], put.reset_code) == ((200, None), b"application/json", None)
    assert put.fields[b"content-length"] == b"%d" % len(put.body)
    grpc = client.start("/etcdserverpb.KV/Range", frame(pb.RangeRequest(key=b"a").SerializeToString()))
    await await_state(client, lambda: grpc.status)
    assert pb.RangeResponse.FromString(grpc.messages[0]).count == 1
    assert json.loads((await ask(client, "/health", method="GET")).body)["health"] == "true"
    assert (await ask(client, "/livez?verbose", method="GET")).body == b"[+]serializable_read ok\nok\n"
    head = await ask(client, "/version", method="HEAD")
    assert (head.fields[b":status"], head.body) == (b"200", b"")


@pytest.mark.parametrize("is_announced", [False, True])
async def test_large_requests_and_responses_arrive_whole(store, is_announced):
    client, bodies = Http2Client(store.etcd), [build_put(400_000, b"%d" % number) for number in range(3)]
    puts = [
        start(client, "/v3/kv/put", body, content_length=str(len(body)) if is_announced else None) for body in bodies
    ]
    await await_state(client, lambda: all(call.is_ended for call in puts))
    assert [describe(call) for call in puts] == [(200, None)] * 3
    response = json.loads((await ask(client, "/v3/kv/range", b'{"key":"AA==","range_end":"AA=="}')).body)
    assert [base64.b64decode(each["value"]) for each in response["kvs"]] == [bytes(400_000)] * 3
    await client.settle()
    assert (store.etcd.state.transfers.budget.transfer_bytes, store.etcd.state.transfers._reserved_bytes) == (0, 0)


async def test_a_stream_answers_while_its_body_is_open(store):
    client = Http2Client(store.etcd)
    watch = start(client, "/v3/watch", WATCH + b'\n{"cancel_', ends=False)
    await await_state(client, lambda: lines_of(watch))
    await ask(client, "/v3/kv/put", KEY)
    await await_state(client, lambda: len(lines_of(watch)) == 2)
    watch.unsent = b'request":{}}'
    await await_state(client, lambda: len(lines_of(watch)) == 3)
    assert [list(line["result"])[-1] for line in lines_of(watch)] == ["created", "events", "canceled"]
    keep_alive = await ask(client, "/v3/lease/keepalive", b'{"ID":1}' * 100)
    assert [line["result"]["ID"] for line in lines_of(keep_alive)] == ["1"] * 100


async def test_each_refusal_has_the_form_of_etcd_and_ends_no_other_call():
    async with serving_etcd(policy=build_policy(build_user("shop", "read", "write"), corsOrigins=[ORIGIN])) as service:
        client, token = Http2Client(service.etcd), {"authorization": token_of("shop")}
        watch = start(client, "/v3/watch", WATCH, **token, origin=ORIGIN)
        refusals = [
            (await ask(client, "/v3/nothing"), 404, 5),
            (await ask(client, "/v3/kv/range", method="GET"), 501, 12),
            (await ask(client, "/v3/kv/range", b"{", **token), 400, 3),
            (await ask(client, "/v3/kv/range", KEY, authorization="guess"), 401, 16),
            (await ask(client, "/v3/kv/range", KEY, authorization="x" * 17_000), 431, 8),
            (await ask(client, "/v3/kv/range", KEY, **token, origin="https://other.example"), 403, 7),
            (await ask(client, "/v3/kv/range", KEY, **token, grpc_timeout="soon"), 400, 3),
            (await ask(client, "/v3/kv/put", ends=False, **token, content_length=str(4 * MIB)), 429, 8),
            (await ask(client, "/v3/kv/put", bytes(4 * MIB), **token), 429, 8),
            (await ask(client, "/v3/auth/authenticate", bytes(20_000), ends=False), 429, 8),
        ]
        assert [describe(call) for call, _, _ in refusals] == [(status, code) for _, status, code in refusals]
        await ask(client, "/v3/kv/put", KEY, **token)
        await await_state(client, lambda: b"events" in watch.body)
        assert watch.fields[b"access-control-allow-origin"] == ORIGIN.encode()
        assert (client.goaways, service.etcd.state.transfers.budget.transfer_bytes) == ([], 0)


async def test_a_refused_request_is_reset_only_if_its_body_does_not_end():
    server = ScriptedPort()
    client = Http2Client(server.port)
    whole, endless = [start(client, "/v3/nothing", bytes(200_000), ends=ends) for ends in (True, False)]
    await client.settle()
    assert [(describe(call), call.unsent, call.reset_code) for call in (whole, endless)] == [((404, 5), b"", None)] * 2
    server.sweep(3)
    await client.settle()
    assert (whole.reset_code, endless.reset_code) == (None, ErrorCodes.NO_ERROR)


async def test_a_call_ends_at_its_timeout_and_with_its_stream(store):
    client, lock = Http2Client(store.etcd), b'{"name":"YQ=="}'
    await ask(client, "/v3/lock/lock", lock)
    late = start(client, "/v3/lock/lock", lock, grpc_timeout="1S")
    incomplete, cancelled = start(client, "/v3/kv/put", b"{", ends=False), start(client, "/v3/watch", WATCH)
    await await_state(client, lambda: lines_of(cancelled))
    client.h2.reset_stream(cancelled.id)
    store.etcd.state.clock.now += 40
    for connection in store.etcd._connections:
        connection.sweep()
    await await_state(client, lambda: late.is_ended and incomplete.is_ended)
    assert (describe(late), describe(incomplete)) == ((504, 4), (504, 4))
    assert store.etcd.api.methods[b"/etcdserverpb.Watch/Watch"].ended_calls == {1: 1}


async def test_a_watch_that_is_not_read_holds_little_and_ends_alone_if_memory_is_short(store):
    client, transfers = Http2Client(store.etcd, window_bytes=20_000), store.etcd.state.transfers
    unread, read = start(client, "/v3/watch", WATCH), start(client, "/v3/watch", WATCH)
    unread.is_read = False
    await await_state(client, lambda: lines_of(unread) and lines_of(read))
    for _ in range(10):
        await ask(client, "/v3/kv/put", build_put(100_000))
    await await_state(client, lambda: b'"version":"10"' in read.body and read.body.endswith(b"\n"))
    await client.settle()
    assert 100_000 < transfers.budget.transfer_bytes < 500_000
    transfers.budget.transfer_limit_bytes = 1000
    transfers.end_slow_holders(began_before=float("inf"))
    await client.settle()
    assert (unread.reset_code, read.reset_code, transfers.budget.transfer_bytes) == (ErrorCodes.INTERNAL_ERROR, None, 0)


async def test_unread_responses_hold_back_further_ones(store):
    await ask(Http2Client(store.etcd), "/v3/kv/put", build_put(30_000))
    client = Http2Client(store.etcd, window_bytes=0)
    calls = [start(client, "/v3/kv/range", KEY) for _ in range(200)]
    await await_state(client, lambda: calls[100].fields)
    await client.settle()
    assert sum(bool(call.fields) for call in calls) < 150
    client.h2.update_settings({4: MIB})
    await await_state(client, lambda: all(call.is_ended for call in calls))
    assert {describe(call) for call in calls} == {(200, None)}


async def test_a_stop_ends_a_watch_with_an_error_line(store):
    client = Http2Client(store.etcd)
    watch = start(client, "/v3/watch", WATCH)
    await await_state(client, lambda: lines_of(watch))
    stop = asyncio.create_task(store.etcd.stop(timeout_seconds=60))
    await await_state(client, lambda: client.transport.ended and watch.is_ended)
    assert lines_of(watch)[-1]["error"]["message"] == "etcdserver: server stopped"
    client.transport.close()
    await stop
