"""Calls on one connection of HTTP/2: messages, metadata, statuses and their ends."""

import gc
import gzip

import pytest

from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.scripted_grpc import LARGE, MIB, Http2Client, frame

pytestmark = pytest.mark.asyncio
DONE = (status.OK, "")


@pytest.mark.parametrize("size_bytes", [0, 1, 16_379, 16_380, 32_763, 32_764, 70_000, 2 * MIB])
async def test_a_message_of_any_allowed_size_arrives_whole(server, client, size_bytes):
    message = (LARGE * 2)[:size_bytes]
    call = await client.ask("/echo", message)
    assert (call.status, call.messages, call.reset_code) == (DONE, [message], None)
    assert server.budget.transfer_bytes == 0


async def test_a_large_request_may_precede_the_acknowledgement_of_the_settings(server):
    client = Http2Client(server.port)
    calls = [client.start("/echo", frame(LARGE[:size_bytes])) for size_bytes in (40_000, 70_000)]
    await client.settle()
    assert [call.messages for call in calls] == [[LARGE[:40_000]], [LARGE[:70_000]]]


async def test_input_may_arrive_byte_by_byte(server):
    client = Http2Client(server.port)
    call = client.start("/chat", frame(b"one") + frame(b"") + frame(b"three"))
    for byte in client.h2.data_to_send():
        client.protocol.data_received(bytes([byte]))
    await client.settle()
    assert (call.status, call.messages) == (DONE, [b"one", b"", b"three"])


async def test_a_stream_carries_many_small_and_large_messages_in_order(client):
    messages = [b"%d" % number for number in range(3000)] + [LARGE, b"x", LARGE[:20_000]] * 3 + [LARGE[:15_000]] * 9
    call = client.start("/chat", b"".join(map(frame, messages)))
    await client.settle()
    assert (call.status, call.messages == messages) == (DONE, True)


async def test_the_responses_of_one_turn_leave_in_one_write(server, client):
    calls = [client.start("/write") for _ in range(20)]
    await client.settle()
    writes = len(client.transport.written)
    for future in server.api.pending:
        future.set_result(b"written")
    await client.settle()
    assert [call.messages for call in calls] == [[b"written"]] * 20
    assert len(client.transport.written) == writes + 1
    assert list(server.counters.requests()) == [("POST", "2xx", 20)]
    assert server.api.methods[b"/write"].ended_calls == {status.OK: 20}


@pytest.mark.parametrize(
    ("fields", "authorization"),
    [
        ({}, None),
        ({"token": "secret"}, b"Bearer secret"),
        ({"authorization": "secret"}, b"Bearer secret"),
        ({"authorization": "bearer secret"}, b"bearer secret"),
        ({"token": "secret", "authorization": "Basic proxy"}, b"Bearer secret"),
    ],
)
async def test_a_handler_gets_the_token_the_authority_and_its_metadata(server, client, fields, authorization):
    await client.ask("/echo", hasleader="true", other="x", **fields)
    (call,) = server.api.calls
    assert (call.authorization, call.authority, call.metadata) == (
        authorization,
        b"store:2379",
        {b"hasleader": b"true"},
    )


async def test_a_status_message_is_percent_encoded(server, client):
    call = await client.ask("/read")
    server.api.pending[0].set_exception(StatusError(status.NOT_FOUND, "100 % of ü\n is gone"))
    await client.settle()
    assert call.fields[b"grpc-message"] == b"100 %25 of %C3%BC%0A is gone"
    assert call.status == (status.NOT_FOUND, "100 % of ü\n is gone")


@pytest.mark.parametrize("members", [[LARGE], [b"one", b"", b"three"]], ids=["one member", "three members"])
async def test_a_request_may_be_compressed(client, members):
    call = client.start("/echo", frame(b"".join(map(gzip.compress, members)), 1), grpc_encoding="gzip")
    await client.settle()
    assert call.messages == [b"".join(members)]


_ODD_HEADERS = {
    "authority of clientv3 3.4": {":authority": "http://127.0.0.1:2379"},
    "authority of clientv3 3.5.0": {":authority": "#initially=[http://a:2379;http://b:2379]"},
    "authority of a socket": {":authority": "/run/etcd.sock"},
    "empty authority": {":authority": ""},
    "no authority": {":authority": None},
    "no scheme": {":scheme": None},
    "blanks around a value": {"user_agent": " grpc-go "},
    "fields of HTTP/1.1": {"te": "gzip, trailers", "keep_alive": "5", "content_length": "1000"},
    "many fields": {f"x-{number}": "1" for number in range(2000)},
    "large field": {"baggage": "x" * 70_000},
    "large name": {"x" * 30_000: "1"},
}


@pytest.mark.parametrize("case", _ODD_HEADERS)
async def test_a_header_that_grpc_for_go_accepts_is_served_beside_other_calls(server, client, case):
    waiting = await client.ask("/read", token="first")
    calls = [await client.ask("/echo", b"odd", **_ODD_HEADERS[case], token="second") for _ in range(2)]
    calls.append(await client.ask("/echo", b"usual", token="first"))
    server.api.pending[0].set_result(b"late")
    await client.settle()
    assert [call.messages for call in (*calls, waiting)] == [[b"odd"], [b"odd"], [b"usual"], [b"late"]]
    assert [call.authorization[7:] for call in server.api.calls] == [b"first", b"second", b"second", b"first"]


async def test_trailers_end_a_request(client):
    call = client.start("/echo", frame(b"a"), ends=False)
    client.h2.send_headers(call.id, [("checksum", "1")], end_stream=True)
    await client.settle()
    assert (call.status, call.messages) == (DONE, [b"a"])


_GZIP = {"grpc_encoding": "gzip"}
_REFUSALS = {
    "unknown method": ("/nothing", frame(b""), {}, status.UNIMPLEMENTED, "unknown method /nothing"),
    "bug": ("/bug", frame(b""), {}, status.INTERNAL, "division"),
    "no message": ("/echo", b"", {}, status.INTERNAL, "ends before its message"),
    "short message": ("/echo", frame(b"abc")[:-1], {}, status.INTERNAL, "ends before its message"),
    "short message of a stream": ("/chat", b"\0\0", {}, status.INTERNAL, "ends before its message"),
    "two messages": ("/echo", frame(b"a") * 2, {}, status.INTERNAL, "takes one message"),
    "flag without encoding": ("/echo", frame(b"a", 1), {}, status.INTERNAL, "compression flag 1"),
    "unknown flag": ("/echo", frame(b"a", 128), _GZIP, status.INTERNAL, "compression flag 128"),
    "unknown encoding": ("/echo", frame(b""), {"grpc_encoding": "zstd"}, status.UNIMPLEMENTED, '"zstd"'),
    "damaged gzip": ("/echo", frame(b"not gzip", 1), _GZIP, status.INTERNAL, "failed to decompress"),
    "cut gzip": ("/echo", frame(gzip.compress(b"a")[:-1], 1), _GZIP, status.INTERNAL, "failed to decompress"),
    "gzip bomb": ("/echo", frame(gzip.compress(bytes(3 * MIB)), 1), _GZIP, status.RESOURCE_EXHAUSTED, "larger than"),
    "timeout": ("/echo", frame(b""), {"grpc_timeout": "-1S"}, status.INTERNAL, "malformed grpc-timeout"),
    "many gzip members": ("/echo", frame(gzip.compress(b"") * 33, 1), _GZIP, status.INTERNAL, "gzip members"),
    "large token": ("/echo", frame(b""), {"token": "x" * 17_000}, status.RESOURCE_EXHAUSTED, "exceed 16384 bytes"),
    "huge token": ("/echo", frame(b""), {"token": "x" * 30_000}, status.RESOURCE_EXHAUSTED, "exceed 16384 bytes"),
    "no path": ("/echo", frame(b""), {":path": None}, status.UNIMPLEMENTED, "unknown method"),
}


@pytest.mark.parametrize("case", _REFUSALS)
async def test_a_bad_call_gets_a_status_and_the_connection_goes_on(client, case):
    path, body, fields, code, text = _REFUSALS[case]
    call = client.start(path, body, **fields)
    await client.settle()
    assert (call.status[0], call.messages) == (code, [])
    assert text in call.status[1]
    assert call.fields[b":status"] == b"200"
    assert call.fields.get(b"grpc-accept-encoding") == (b"gzip,identity" if case == "unknown encoding" else None)
    assert (await client.ask("/echo", b"next")).messages == [b"next"]


async def test_an_oversized_message_is_refused_before_it_is_read(server, client):
    call = await client.ask("/echo", bytes(2 * MIB + 1))
    assert call.status == (status.RESOURCE_EXHAUSTED, "grpc: received message larger than max (2097153 vs. 2097152)")
    assert call.reset_code == 0
    assert server.counters.received_bytes < 100_000


async def test_a_caller_without_credentials_can_send_only_small_messages(server, client):
    server.api.guard.set_policy(build_policy(build_user("shop", "read")))
    assert (await client.ask("/echo", LARGE)).status[0] == status.UNAUTHENTICATED
    assert (await client.ask("/public", LARGE)).status[0] == status.RESOURCE_EXHAUSTED
    assert server.counters.received_bytes < 200_000
    assert (await client.ask("/public", b"password")).status == DONE
    assert (await client.ask("/echo", LARGE, token=token_of("shop"))).status == DONE


async def test_a_stream_that_ends_early_is_reset_only_after_its_last_message(server):
    client = Http2Client(server.port, window_bytes=1000)
    call = client.start("/chat", frame(bytes(995)) + frame(bytes(50_000)), ends=False)
    call.is_read = False
    await client.settle()
    server.api.calls[0].finish(status.ABORTED, "enough")
    await client.settle()
    assert (call.status, call.reset_code) == (None, None)
    client.read(call)
    await client.settle()
    assert (call.status, call.reset_code) == ((status.ABORTED, "enough"), 0)
    assert call.messages == [bytes(995), bytes(50_000)]


@pytest.mark.parametrize("how", ["reset", "close", "deadline"])
async def test_a_cancellation_ends_a_read_but_not_a_write(server, client, how):
    calls = [await client.ask(path, grpc_timeout="100S") for path in ("/read", "/write")]
    server.sweep(99)
    assert not server.api.cancelled
    if how == "reset":
        for call in calls:
            client.h2.reset_stream(call.id)
    elif how == "close":
        client.transport.close()
    else:
        server.sweep(60)
    await client.settle()
    assert [future.cancelled() for future in server.api.pending] == [True, False]
    assert set(server.api.cancelled) == set(server.api.calls)
    server.api.pending[1].set_result(b"late")
    await client.settle()
    expected = (status.DEADLINE_EXCEEDED, "context deadline exceeded") if how == "deadline" else None
    assert [(call.status, call.messages) for call in calls] == [(expected, [])] * 2


async def test_an_ended_call_needs_no_garbage_collector(server, client):
    def count_calls():
        return sum(isinstance(each, RpcCall) for each in gc.get_objects())

    gc.collect()
    gc.disable()
    try:
        before = count_calls()
        for path in ("/echo", "/large", "/chat", "/nothing"):
            await client.ask(path)
        server.api.calls.clear()
        assert count_calls() == before
    finally:
        gc.enable()
