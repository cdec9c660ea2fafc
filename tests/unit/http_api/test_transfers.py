"""Connections share one memory budget. When it is used up, long requests wait, and slow clients are ended."""

import collections
import dataclasses
import tracemalloc

import pytest

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES, MemoryBudget
from sharedlogkv_replica.http_server.connection import MIN_CONNECTIONS, HttpConnection
from sharedlogkv_replica.http_server.server import HttpServer
from sharedlogkv_replica.http_server.server_state import ServerState
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Room, Transfers
from sharedlogkv_replica.service.clock import CoarseClock
from tests.support.eventually import eventually
from tests.support.replica.http import request
from tests.support.replica.scripted_connection import LATER, NOW, ScriptedHandler, bodies, turn
from tests.support.replica.transfers import count_jobs
from tests.support.replica.transport import RecordingTransport
from tests.support.traced_memory import tracing_memory

pytestmark = pytest.mark.asyncio

MIB = 1 << 20
PAGE, STREAM, RESULT = (request("GET", target) for target in ("/page", "/stream", "/result"))


@dataclasses.dataclass
class Client:
    """Both ends of one connection."""

    connection: HttpConnection
    transport: RecordingTransport

    @property
    def status(self) -> bytes:
        return self.transport.output[9:12]


class Port:
    """A server without sockets, with a memory limit of 256 MiB."""

    def __init__(self, transfer_bytes: int = 2 * MIB) -> None:
        self.handler, self.clock = ScriptedHandler(), CoarseClock()
        self.budget = MemoryBudget(256 * MIB, max_transfer_bytes=transfer_bytes)
        self.transfers = Transfers(self.budget)
        self.server = HttpServer(
            ServerState(self.handler, Limits(), self.clock, PortCounters(), transfers=self.transfers)
        )

    def send(self, data: bytes, *, is_stalled: bool = False) -> Client:
        connection = self.server.connect()
        client = Client(connection, RecordingTransport(connection))
        client.transport.is_stalled = is_stalled
        connection.data_received(data)
        return client

    async def fill(self) -> list[Client]:
        """Use up the budget with two clients that do not read their pages."""
        stalled = [self.send(PAGE, is_stalled=True) for _ in range(2)]
        await eventually(lambda: all(client.transport.buffered_bytes for client in stalled))
        assert not self.budget.has_room()
        return stalled

    def end_slow_holders(self) -> None:
        self.transfers.end_slow_holders(began_before=self.clock.now + 1)


async def test_a_part_that_many_slow_clients_read_is_in_memory_once() -> None:
    port, event = Port(32 * MIB), bytes(MIB)
    clients = [port.send(STREAM, is_stalled=True) for _ in range(100)]
    for stream in port.handler.streams:
        stream.offer(event)
    await eventually(lambda: all(client.transport.buffered_bytes for client in clients))
    assert all(client.transport.buffered_bytes == LARGE_BYTES for client in clients)
    assert MIB < port.budget.transfer_bytes < MIB + 101 * LARGE_BYTES
    for client in clients:
        client.transport.release()
    await eventually(lambda: port.budget.transfer_bytes == 0)
    assert all(client.transport.output.endswith(b"100000\r\n%b\r\n" % event) for client in clients)


async def test_long_requests_wait_for_room_and_short_requests_and_streams_do_not() -> None:
    port = Port()
    stream = port.send(STREAM)
    stalled = await port.fill()
    page, short = port.send(PAGE), port.send(NOW)
    port.handler.streams[0].offer(b"event")
    await turn()
    assert (page.status, short.status, b"event" in stream.transport.output) == (b"", b"200", True)
    stalled[0].transport.release()
    await eventually(lambda: bodies(page.transport.output) == [bytes(MIB)])


async def test_streams_wait_once_slow_ones_hold_their_additional_room() -> None:
    port = Port()
    slow, other = port.send(STREAM, is_stalled=True), port.send(STREAM)
    port.handler.streams[0].held_bytes = 8 * MIB
    port.handler.streams[0].offer(bytes(LARGE_BYTES - 100))
    port.handler.streams[1].offer(b"event")
    await turn()
    assert b"event" not in other.transport.output
    port.end_slow_holders()
    await eventually(lambda: b"event" in other.transport.output)
    assert slow.transport.closed


async def test_without_room_the_oldest_slow_clients_are_cut_until_half_of_the_budget_is_free() -> None:
    port = Port(5 * MIB)
    clients = [port.send(PAGE, is_stalled=True) for _ in range(4)]
    await eventually(lambda: port.budget.transfer_bytes > 4 * MIB)
    port.end_slow_holders()
    clients.append(port.send(PAGE, is_stalled=True))
    await eventually(lambda: not port.budget.has_room())
    port.transfers.end_slow_holders(began_before=port.clock.now)
    assert not any(client.transport.closed for client in clients)
    port.end_slow_holders()
    assert [client.transport.closed for client in clients] == [True, True, True, False, False]
    for client in clients:
        client.transport.close()
    assert port.budget.transfer_bytes == 0


async def test_a_large_request_that_waits_for_the_replica_gets_503_instead_of_a_reset() -> None:
    port = Port(10_000)
    client = port.send(request("PUT", "/now", body=bytes(LARGE_BYTES)))
    port.end_slow_holders()
    assert (client.status, client.transport.closed, port.handler.handled) == (b"503", False, [])


async def test_a_small_put_does_not_overtake_a_large_one() -> None:
    port = Port()
    port.send(request("PUT", "/later-blob", body=bytes(LARGE_BYTES)) + request("PUT", "/later-pointer", body=b"1"))
    await eventually(lambda: len(port.handler.handled) == 2)
    assert port.handler.handled == [b"/later-blob", b"/later-pointer"]


async def test_a_slow_upload_is_told_why_it_ends() -> None:
    port = Port(10_000)
    client = port.send(request("PUT", "/now", body=bytes(30_000))[:-1])
    port.end_slow_holders()
    assert (client.status, port.budget.transfer_bytes) == (b"503", 0)
    assert b"short of memory" in client.transport.output


async def test_a_request_that_waits_for_too_long_gets_503_and_the_connection_continues() -> None:
    port = Port()
    await port.fill()
    client = port.send(PAGE + NOW)
    port.clock.now += Limits().queue_timeout_seconds + 1
    client.connection.sweep()
    problem, following = bodies(client.transport.output)
    assert (client.status, b"short of memory" in problem, following) == (b"503", True, b"now")


async def test_input_that_does_not_wait_for_room_is_bounded_too() -> None:
    port = Port()
    clients = [port.send(LATER + NOW * 6000) for _ in range(200)]
    assert port.budget.transfer_bytes < 11 * MIB
    assert (clients[0].transport.closed, clients[-1].transport.closed) == (True, False)


TINY_CHUNKS = b"PUT /now HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n" + b"2\r\nab\r\n" * 30_000


@pytest.mark.parametrize("data", [TINY_CHUNKS, LATER + NOW * 400], ids=["tiny chunks", "tiny requests"])
async def test_input_in_tiny_parts_is_counted_with_the_memory_that_it_takes(data: bytes) -> None:
    port = Port()
    client = port.send(b"")
    with tracing_memory():
        client.connection.data_received(data)
        for _ in range(200):  # the input needs fewer turns on any machine; tracing is too slow for a deadline
            await turn()
        allocated_bytes, _ = tracemalloc.get_traced_memory()
    assert count_jobs(port.transfers, Room.NONE) == 0
    assert allocated_bytes < 2 * port.budget.transfer_bytes


async def test_a_body_of_tiny_chunks_is_parsed_over_several_turns() -> None:
    port = Port()
    client = port.send(TINY_CHUNKS + b"0\r\n\r\n")
    assert 0 < port.server.state.counters.held_body_bytes < 10_000
    await eventually(lambda: client.status == b"200")


async def test_a_body_of_tiny_chunks_has_the_same_timeout_as_any_body() -> None:
    port = Port()
    client = port.send(TINY_CHUNKS)
    for _ in range(2):
        await eventually(client.transport.is_reading)
        port.clock.now += 0.6 * Limits().body_timeout_seconds
        client.connection.data_received(b"2\r\nab\r\n" * 5000)
    await eventually(client.transport.is_reading)
    client.connection.sweep()
    assert client.status == b"408"


async def test_results_of_the_leader_are_reserved_but_do_not_hold_back_pages() -> None:
    port = Port()
    results, page = [port.send(RESULT) for _ in range(4)], port.send(PAGE)
    await eventually(lambda: bodies(page.transport.output) == [bytes(MIB)] and len(port.handler.pending) >= 2)
    await turn()
    assert len(port.handler.pending) == 2
    port.handler.pending[0].set_result(b"done")
    results[1].transport.close()
    await eventually(lambda: len(port.handler.pending) == 4)


@pytest.mark.parametrize("end", [HttpConnection.finish, HttpConnection.eof_received], ids=["stop", "eof"])
async def test_a_connection_ends_only_after_its_large_response(end) -> None:
    port = Port()
    client = port.send(PAGE, is_stalled=True)
    await eventually(lambda: client.transport.buffered_bytes > 0)
    assert end(client.connection) is not False  # False makes the transport close
    assert not client.transport.closed
    client.transport.release()
    await eventually(lambda: client.transport.closed)
    assert bodies(client.transport.output) == [bytes(MIB)]


async def test_a_long_run_of_pipelined_requests_is_answered_over_several_turns() -> None:
    client = Port().send(NOW * 2000)
    assert 0 < client.transport.output.count(b"200 OK") < 1000
    await eventually(lambda: client.transport.output.count(b"200 OK") == 2000)


async def test_the_streams_of_a_client_that_stops_end_as_long_work() -> None:
    port = Port()
    clients = [port.send(STREAM) for _ in range(3)]
    assert all(client.connection.eof_received() for client in clients)
    clients[0].transport.close()
    assert count_jobs(port.transfers, Room.NONE) == 2
    await eventually(lambda: all(stream.is_closed for stream in port.handler.streams))
    assert all(client.transport.closed for client in clients)


async def test_a_shortage_refuses_and_then_closes_the_connections_above_the_minimum() -> None:
    port = Port()
    clients = [port.send(NOW) for _ in range(MIN_CONNECTIONS + 2)]
    port.budget.update(228 * MIB)
    port.server.follow_budget()
    assert port.send(NOW).status == b"503"
    assert not any(client.transport.closed for client in clients)
    port.budget.update(250 * MIB)
    port.server.follow_budget()
    assert [client.transport.closed for client in clients] == [False] * MIN_CONNECTIONS + [True] * 2


async def test_a_connection_that_is_shed_keeps_its_write_and_is_cut_only_after_some_time() -> None:
    port = Port()
    *_, writer = [port.send(request("PUT", "/later", body=b"1")) for _ in range(MIN_CONNECTIONS + 1)]
    port.budget.update(250 * MIB)
    port.server.follow_budget()
    port.clock.now += 2
    port.server.follow_budget()
    port.handler.pending[-1].set_result(b"written")
    await eventually(lambda: bodies(writer.transport.output) == [b"written"])
    assert not writer.transport.closed
    port.server.follow_budget()
    assert writer.transport.closed


async def test_a_stream_counts_the_whole_write_that_the_transport_keeps() -> None:
    port = Port()
    client = port.send(STREAM)
    client.transport.is_stalled = True
    port.handler.streams[0].offer(bytes(10_000))
    client.transport.buffered_bytes = 1
    client.connection.sweep()
    assert port.budget.transfer_bytes > 10_000


async def test_the_pieces_for_very_many_slow_clients_wait_for_room() -> None:
    port, event = Port(), bytes(MIB)
    clients = [port.send(STREAM, is_stalled=True) for _ in range(1000)]
    for stream in port.handler.streams:
        stream.offer(event)
    await eventually(lambda: port.budget.transfer_bytes >= 8 * MIB)
    await turn()
    assert port.budget.transfer_bytes < 8 * MIB + 2 * LARGE_BYTES
    for client in clients:
        client.transport.written = collections.deque(maxlen=1)
        client.transport.release()
    await eventually(lambda: port.budget.transfer_bytes == 0, timeout_seconds=60)
    assert not any(client.transport.closed for client in clients)
