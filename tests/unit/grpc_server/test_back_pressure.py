"""Clients that send too much or read too little hold bounded memory, and delay only themselves."""

import pytest
from h2.errors import ErrorCodes

from sharedlogkv_replica.core.health.memory_budget import Shortage
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.connection import MAX_CALLS, MIN_CALLS
from sharedlogkv_replica.grpc_server.intake import INPUT_LIMIT_BYTES, UNREAD_LIMIT_BYTES
from tests.support.replica.scripted_grpc import LARGE, MIB, Http2Client, frame

pytestmark = pytest.mark.asyncio


async def test_a_stream_that_is_not_read_pauses_alone_and_continues_later(server):
    client = Http2Client(server.port, window_bytes=50_000)
    feed = client.start("/feed", b"", ends=False)
    feed.is_read = False
    await client.settle()
    assert 5 <= server.api.fed <= 15
    assert 0 < server.budget.transfer_bytes < 100_000
    assert (await client.ask("/large")).messages == [LARGE]
    server.sweep(60)
    client.read(feed)
    await client.settle(until=lambda: server.api.fed > 100)
    assert server.api.fed > 100


async def test_a_setting_opens_the_windows_of_waiting_streams(server):
    client = Http2Client(server.port, window_bytes=0)
    call = await client.ask("/large")
    assert not call.body
    client.h2.update_settings({4: MIB})
    await client.settle()
    assert call.messages == [LARGE]


async def test_a_full_socket_pauses_streams_but_not_the_input(server, client):
    client.transport.is_stalled = True
    feed = client.start("/feed", b"", ends=False)
    await client.settle()
    assert server.api.fed < 20
    client.h2.reset_stream(feed.id)
    call = await client.ask("/echo", b"behind")
    assert server.api.cancelled == server.api.calls[:1]
    client.transport.release()
    await client.settle()
    assert call.messages == [b"behind"]


async def test_reading_pauses_for_a_client_that_only_sends(server, client):
    client.transport.hold()
    call = client.start("/echo", frame(LARGE[:20_000]))
    client.unsent = client.h2.data_to_send() + (b"\0\x10\0\xff\0\0\0\0\0" + bytes(4096)) * 200  # unknown frames
    await client.settle()
    assert not client.transport.is_reading()
    client.transport.release()
    await client.settle()
    assert (client.transport.is_reading(), client.unsent, call.messages) == (True, b"", [LARGE[:20_000]])


async def test_a_paused_handler_slows_its_client_down(server, client):
    call = client.start("/chat", b"", ends=False)
    await client.settle()
    server.api.calls[0].pause_input()
    call.unsent, call.ends = frame(bytes(1000)) * 200, True
    await client.settle()
    assert (call.messages, len(call.unsent) > 150_000) == ([], True)
    server.api.calls[0].resume_input()
    await client.settle()
    assert (len(call.messages), call.status) == (200, (status.OK, ""))


async def test_a_large_part_counts_once_for_all_clients(server):
    clients = [Http2Client(server.port, window_bytes=1000) for _ in range(10)]
    for client in clients:
        client.start("/large").is_read = False
        await client.settle()
    assert MIB < server.budget.transfer_bytes < 1.5 * MIB


async def test_a_lazy_response_is_made_as_the_client_reads_it(server, client):
    call = client.start("/lazy")
    call.is_read = False
    await client.settle()
    assert server.api.pieces == 2
    assert MIB <= server.budget.transfer_bytes < MIB + 100_000  # one piece; the rest is only reserved
    client.read(call)
    await client.settle()
    assert (call.messages == [LARGE * 8], call.status, server.budget.transfer_bytes) == (True, (status.OK, ""), 0)


@pytest.mark.parametrize("path", ["/size", "/read", "/page"])
async def test_unread_responses_hold_back_further_ones(server, path):
    client = Http2Client(server.port, window_bytes=0)
    calls = [client.start(path, frame(b"300000")) for _ in range(24)]
    await client.settle()
    for future in server.api.pending:
        future.set_result(bytes(300_000))
    await client.settle()
    assert sum(call.is_ended for call in server.api.calls) == 16
    assert server.budget.transfer_bytes < 1.5 * UNREAD_LIMIT_BYTES
    client.h2.update_settings({4: MIB})
    await client.settle()
    assert [call.status for call in calls] == [(status.OK, "")] * 24


async def test_large_requests_of_one_connection_arrive_in_turns(server, client):
    calls = [client.start("/write", frame(LARGE)) for _ in range(20)]
    sizes = []
    await client.settle(until=lambda: sizes.append(server.budget.transfer_bytes))
    assert (len(server.api.pending), [call.status for call in calls]) == (20, [None] * 20)
    assert MIB < max(sizes) < 6 * MIB


async def test_incomplete_requests_of_one_connection_are_limited(server, client):
    calls = [client.start("/echo", frame(LARGE)[:32_000], ends=False) for _ in range(540)]
    chat = client.start("/chat", frame(bytes(16_000)), ends=False)
    await client.settle()
    refused = [call.status[0] for call in calls if call.status]
    assert refused == [status.RESOURCE_EXHAUSTED] * (540 - INPUT_LIMIT_BYTES // 32_000)
    assert server.budget.transfer_bytes <= INPUT_LIMIT_BYTES
    assert chat.messages == [bytes(16_000)]  # a message that the handler takes at once holds nothing


async def test_an_incomplete_request_times_out_but_an_idle_stream_does_not(server, client):
    calls = [client.start(path, body, ends=False) for path, body in (("/echo", b""), ("/chat", b"\0"), ("/chat", b""))]
    await client.settle()
    server.sweep(29)
    assert not server.api.cancelled
    server.sweep(2)
    await client.settle()
    late = status.DEADLINE_EXCEEDED, "the request was not complete after 30 s"
    assert [call.status for call in calls] == [late, late, None]


async def test_a_full_budget_refuses_large_requests_and_holds_back_long_work(server, client):
    server.budget.transfer_bytes += 68 * MIB
    assert (await client.ask("/echo", LARGE)).status[0] == status.RESOURCE_EXHAUSTED
    assert (await client.ask("/echo", b"small")).messages == [b"small"]
    late = await client.ask("/page")
    server.sweep(11)
    page, _ = await client.ask("/page"), await client.ask("/feed")
    assert (late.status[0], page.status, server.api.fed) == (status.RESOURCE_EXHAUSTED, None, 0)
    server.budget.transfer_bytes -= 68 * MIB
    server.transfers.resume()
    await client.settle(until=lambda: page.status)
    assert (page.messages, server.api.fed > 0) == ([LARGE], True)


async def test_a_full_budget_ends_only_the_unread_and_the_incomplete_calls_of_a_connection(server):
    client = Http2Client(server.port, window_bytes=1000)
    waiting, chat = client.start("/read"), client.start("/chat", frame(b"hello"), ends=False)
    unread, feed = client.start("/large"), client.start("/feed", b"", ends=False)
    unread.is_read = feed.is_read = False
    incomplete = client.start("/echo", frame(LARGE)[:-1], ends=False)
    await client.settle()
    server.budget.transfer_limit_bytes = MIB
    server.sweep(2)
    await client.settle()
    assert (unread.reset_code, feed.reset_code) == (ErrorCodes.INTERNAL_ERROR,) * 2
    assert (incomplete.status[0], server.budget.transfer_bytes) == (status.RESOURCE_EXHAUSTED, 0)
    server.api.pending[0].set_result(b"fine")
    chat.unsent = frame(b"again")
    await client.settle()
    assert (waiting.messages, chat.messages) == ([b"fine"], [b"hello", b"again"])


async def test_a_call_that_uses_up_the_window_of_its_connection_ends_alone(server):
    client = Http2Client(server.port, connection_window_bytes=1)
    waiting, unread = client.start("/read"), client.start("/large")
    unread.is_read = False
    await client.settle()
    server.sweep(0)
    server.budget.transfer_limit_bytes = MIB
    server.sweep(2)
    await client.settle()
    assert (unread.reset_code, waiting.reset_code, client.transport.closed) == (ErrorCodes.INTERNAL_ERROR, None, False)


async def test_a_full_budget_cuts_a_connection_whose_socket_is_not_read(server, client):
    client.transport.is_stalled = True
    await client.ask("/large")
    server.sweep(0)
    server.budget.transfer_limit_bytes = MIB
    server.sweep(2)
    assert (client.transport.closed, server.budget.transfer_bytes) == (True, 0)


async def test_unread_responses_are_dropped_when_they_hold_back_other_calls(server):
    client = Http2Client(server.port, window_bytes=1000)
    unread = [client.start("/large") for _ in range(16)]
    for call in unread:
        call.is_read = False
    await client.settle()
    for seconds in (0, 60):
        server.sweep(seconds)
    other = await client.ask("/echo", b"other")
    assert (other.status, {call.reset_code for call in unread}) == (None, {None})
    server.sweep(0)
    await client.settle()
    assert (other.messages, {call.reset_code for call in unread}) == ([b"other"], {ErrorCodes.INTERNAL_ERROR})


async def test_a_large_request_that_never_arrives_holds_back_no_other(client):
    client.start("/echo", frame(LARGE * 2)[:5], ends=False)
    assert (await client.ask("/echo", LARGE)).messages == [LARGE]


async def test_a_shortage_of_memory_limits_the_calls_of_a_connection(server, client):
    server.budget.shortage = Shortage.MILD
    calls = [client.start("/read") for _ in range(MIN_CALLS + 1)]
    await client.settle()
    assert [call.status and call.status[0] for call in calls] == [None] * MIN_CALLS + [status.RESOURCE_EXHAUSTED]


async def test_a_cancelled_write_counts_until_it_has_ended(server, client):
    client.h2.reset_stream(client.start("/write").id)
    client.h2.reset_stream(client.start("/write").id)
    await client.settle()
    start = client.start("/write")  # from now on its header is the same bytes each time
    header, body, reset = (client.h2.data_to_send(), frame(b""), bytes(4))
    client.h2.reset_stream(start.id)
    client.unsent, fields = header + client.h2.data_to_send(), header[9 : 9 + header[2]]
    stream_ids = range(start.id + 2, 2 * MAX_CALLS, 2)
    client.unsent += b"".join(
        len(content).to_bytes(3, "big") + kind + stream_id.to_bytes(4, "big") + content
        for stream_id in stream_ids
        for kind, content in ((b"\1\4", fields), (b"\0\1", body), (b"\3\0", reset))
    )
    client.h2.highest_outbound_stream_id = stream_ids[-1]
    await client.settle()
    assert (await client.ask("/echo")).status[0] == status.RESOURCE_EXHAUSTED
    server.api.pending[0].set_result(b"")
    await client.settle()
    server.sweep(0)
    assert (await client.ask("/echo")).status[0] == status.OK


async def test_responses_that_exceed_the_budget_reach_a_client_that_reads(server):
    server.api.lazy_held_bytes = 100 * MIB
    client = Http2Client(server.port, window_bytes=16 * MIB)
    calls = [client.start("/lazy"), *(client.start("/size", frame(b"50000")) for _ in range(15))]
    calls += [client.start("/size", frame(b"20000")) for _ in range(3)]
    await client.settle()
    assert [call.status for call in calls] == [(status.OK, "")] * len(calls)


async def test_a_large_response_gives_up_its_reservation_only_if_its_client_stops_reading(server, client):
    server.api.lazy_held_bytes = 100 * MIB
    call = client.start("/lazy")
    call.is_read = False
    for _ in range(4):
        await client.settle()
        server.sweep(2)
        client.h2.increment_flow_control_window(MIB, call.id)
    assert call.reset_code is None
    client.is_mute = True
    for _ in range(3):
        server.sweep(2)
    assert (client.transport.closed, server.transfers._reserved_bytes) == (False, 0)
    await client.settle()
    assert call.reset_code == ErrorCodes.INTERNAL_ERROR
