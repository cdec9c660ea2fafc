"""How a connection of HTTP/2 ends: by a violation, a flood, a timeout, or a stop of the server."""

import asyncio

import pytest
from h2.errors import ErrorCodes

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.header_filter import PREFACE
from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.scripted_grpc import Http2Client, ScriptedPort, frame
from tests.support.replica.transport import RecordingTransport

pytestmark = pytest.mark.asyncio
NOTICE = (ErrorCodes.NO_ERROR, 2**31 - 1)
_GET = b"\x82\x86\x84\x01\x01x"  # a whole header in HPACK


def raw(kind, content=b"", *, flags=0, stream=0):
    return len(content).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + content


_ABUSES = {
    "wrong size": (raw(6, b"x"), ErrorCodes.FRAME_SIZE_ERROR),
    "huge frame": (b"\xff\xff\xff\0\0\0\0\0\1" + bytes(100), ErrorCodes.FRAME_SIZE_ERROR),
    "data without a stream": (raw(0, b"x"), ErrorCodes.PROTOCOL_ERROR),
    "bad HPACK": (raw(1, b"\xff" * 20, flags=4, stream=101), ErrorCodes.COMPRESSION_ERROR),
    "pings": (raw(6, bytes(8)) * 600, ErrorCodes.ENHANCE_YOUR_CALM),
    "settings": (raw(4) * 600, ErrorCodes.ENHANCE_YOUR_CALM),
    "continuations": (raw(1, _GET, stream=101) + raw(9, stream=101) * 1025, ErrorCodes.ENHANCE_YOUR_CALM),
    "interrupted header": (raw(1, _GET, stream=101) + raw(6, bytes(8)), ErrorCodes.PROTOCOL_ERROR),
    "huge header frame": (b"\xff\xff\xff\1\0\0\0\0\x65", ErrorCodes.FRAME_SIZE_ERROR),
    "long padding": (raw(1, b"\x09" + _GET, flags=12, stream=101), ErrorCodes.PROTOCOL_ERROR),
}


@pytest.mark.parametrize("case", _ABUSES)
async def test_a_violation_ends_only_its_own_connection(server, client, case):
    frames, code = _ABUSES[case]
    other = Http2Client(server.port)
    waiting, _ = await other.ask("/read"), await client.ask("/read")
    for _ in range(2):
        client.unsent = frames
        await client.settle()
    assert client.transport.ended
    assert [goaway[0] for goaway in client.goaways] == [code]
    assert server.api.cancelled == server.api.calls[1:]
    server.sweep(3)
    server.api.pending[0].set_result(b"fine")
    await other.settle()
    assert (client.transport.closed, waiting.messages) == (True, [b"fine"])


async def test_a_flood_of_resets_is_parsed_in_slices_and_ends_no_other_call(server, client):
    other, _ = Http2Client(server.port), await client.ask("/read")
    await other.settle()
    streams = range(3, 24_000, 2)
    reset_with_late_input = [(1, b"\x83\x86\x84\x0f\x10\x10application/grpc", 4), (3, bytes(4), 0), (0, b"x", 0)]
    client.protocol.data_received(
        b"".join(
            raw(kind, content, flags=flags, stream=each)
            for each in streams
            for kind, content, flags in reset_with_late_input
        )
    )
    call = other.start("/echo")
    await other.settle(until=lambda: call.status)
    assert (call.status, client.transport.is_reading()) == ((status.OK, ""), False)
    await eventually(client.transport.is_reading, timeout_seconds=60)
    server.api.pending[0].set_result(b"fine")
    await eventually(lambda: b"fine" in client.transport.written[-1])
    assert server.counters.count_responses() == len(streams) + 2


async def test_while_the_replica_starts_only_a_request_that_is_no_grpc_call_gets_an_answer(server):
    server.health_problem = Reason.REPLAYING.value
    idle, caller, sender, prober = (Http2Client(server.port) for _ in range(4))
    calls = [caller.start("/echo"), sender.start("/echo", frame(bytes(60_000)))]
    await prober.settle()
    probe = prober.start("/readyz", b"", **{":method": "GET", "content_type": None})
    for client in (idle, caller, sender, prober):
        await client.settle()
    assert (probe.fields[b":status"], probe.is_ended) == (b"503", True)
    assert [client.transport.written for client in (idle, caller, sender)] == [[], [], []]
    assert not sender.transport.is_reading()
    server.health_problem = ""
    await eventually(lambda: all(client.transport.written for client in (idle, caller, sender)))
    for client in (caller, sender):
        await client.settle()
    assert [call.status for call in calls] == [(status.OK, "")] * 2


async def test_a_ping_after_each_response_is_no_flood(client):
    for _ in range(1100):
        call = client.start("/echo")
        client.h2.ping(bytes(8))
        await client.settle(until=lambda: call.status)  # noqa: B023
        del client.calls[call.id]
    assert not client.goaways


@pytest.mark.parametrize("first_bytes", [PREFACE[:10], PREFACE, PREFACE[:10] + bytes(20)])
async def test_a_connection_without_a_whole_preface_is_closed(server, first_bytes):
    protocol = server.port.accept()
    transport = RecordingTransport(protocol)
    protocol.data_received(first_bytes)
    server.sweep(11)
    assert transport.closed


async def test_a_connection_without_credentials_is_sent_away_and_then_closed(server):
    server.api.guard.set_policy(build_policy(build_user("shop", "read")))
    user, stranger = Http2Client(server.port), Http2Client(server.port)
    await user.ask("/echo", token=token_of("shop"))
    await stranger.ask("/echo", token="guess")
    stranger.is_mute = True
    server.sweep(11)
    await stranger.settle()
    assert (stranger.goaways, stranger.transport.closed) == ([NOTICE], False)
    server.sweep(2)
    assert (stranger.transport.closed, user.transport.closed) == (True, False)


@pytest.mark.parametrize("is_mute", [False, True])
async def test_a_silent_client_must_answer_a_ping(server, client, is_mute):
    await client.ask("/lock")
    client.is_mute = is_mute
    for seconds in (121, 19):
        server.sweep(seconds)
        await client.settle()
    assert not client.transport.closed
    server.sweep(2)
    assert client.transport.closed == is_mute


@pytest.mark.parametrize("how", ["socket", "window"])
async def test_a_client_that_stops_reading_is_cut(server, how):
    client = Http2Client(server.port, connection_window_bytes=1 if how == "window" else 1 << 30)
    client.transport.is_stalled = how == "socket"
    client.start("/large").is_read = False
    await client.settle()
    for seconds in (0, 19):
        server.sweep(seconds)
        client.h2.ping(bytes(8))
        await client.settle()
    assert not client.transport.closed
    server.sweep(2)
    assert (client.transport.closed, server.counters.slow_client_aborts, server.budget.transfer_bytes) == (True, 1, 0)


async def test_a_draining_server_answers_a_call_and_sends_its_client_elsewhere(server, client):
    stream = client.start("/chat", b"", ends=False)
    await client.settle()
    server.port.drain()
    call = await client.ask("/echo")
    assert (call.status, stream.status) == ((status.OK, ""), None)
    assert client.goaways == [NOTICE, (ErrorCodes.NO_ERROR, call.id)]


async def test_a_stop_ends_long_calls_and_waits_for_the_others(server, client):
    write, lock, stream = await client.ask("/write"), await client.ask("/lock"), client.start("/chat", b"", ends=False)
    await client.settle()
    stop = asyncio.create_task(server.port.stop(timeout_seconds=60))
    await asyncio.sleep(0)
    on_its_way = await client.ask("/echo")
    assert [call.status and call.status[0] for call in (write, lock, stream, on_its_way)] == [None, 14, 14, 0]
    assert (client.goaways[0], client.transport.ended) == (NOTICE, False)
    server.api.pending[0].set_result(b"written")
    await client.settle()
    assert (write.messages, client.transport.ended) == ([b"written"], True)
    client.transport.close()
    await stop


async def test_both_protocols_share_the_limit_of_connections():
    server = ScriptedPort(connections=2)
    first, second = Http2Client(server.port), RecordingTransport(server.port.accept())
    await first.settle()
    third = RecordingTransport(refused := server.port.accept())
    refused.data_received(PREFACE)
    assert third.output.startswith(b"HTTP/1.1 429 ")
    assert b'"code":8' in third.output
    assert (server.counters.open_connections, server.counters.accepted_connections) == (2, 3)
    for transport in (first.transport, second, third):
        transport.close()
    assert (server.counters.open_connections, server.connections) == (0, [])
