"""The server of the peer port: authentication, malformed input, limits and stopping."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pytest

from sharedlogkv_replica.core.records import Offset, Position, Revision
from sharedlogkv_replica.core.writes.transactions import TransactionResult
from sharedlogkv_replica.errors import PeerFault
from sharedlogkv_replica.peers.frames import FrameSplitter
from sharedlogkv_replica.peers.handshake import NONCE_BYTES, ClientHandshake, Hello, PeerIdentity
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.peers.messages import (
    FRAME_TARGET_BYTES,
    PROTOCOL_VERSION,
    ErrorResponse,
    GoAway,
    PeerRequest,
    PeerResponse,
    ReadIndexRequest,
    ReadIndexResponse,
    ReportResponse,
    WriteRequest,
    WriteResponse,
    decode_responses,
    encode_frame,
)
from sharedlogkv_replica.peers.server import PeerServer
from sharedlogkv_replica.peers.server_connection import PeerServerConnection
from sharedlogkv_replica.replication.leadership.leader import PeerReport
from tests.support.eventually import eventually
from tests.support.replica import transactions
from tests.support.replica.network import Network, Pipe
from tests.support.replica.peers import LOG, ScriptedLeader, identity, peer_server
from tests.support.replica.transactions import written

pytestmark = pytest.mark.asyncio

ADDRESS = "leader:8081"


class Client(asyncio.Protocol):
    """A client that sends what the test tells it, with or without a handshake."""

    def __init__(self) -> None:
        self.transport: Pipe
        self.received = bytearray()
        self.ended = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, Pipe)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.received += data

    def connection_lost(self, exc: Exception | None) -> None:
        self.ended = True

    def send(self, data: bytes | bytearray) -> None:
        self.transport.write(data)

    async def wait_closed(self) -> None:
        await eventually(lambda: self.ended, what="the end of the connection")

    async def frame(self) -> bytes:
        """Return the payload of the next frame."""
        while True:
            for payload in FrameSplitter(limit_bytes=1 << 20).split(bytes(self.received)):
                found = bytes(payload)
                del self.received[: 4 + len(found)]
                return found
            assert not self.ended
            await asyncio.sleep(0.001)

    async def prove(self, who: PeerIdentity | None = None, *, nonce: bytes = bytes(NONCE_BYTES)) -> None:
        """Pass the handshake."""
        handshake = ClientHandshake(who or identity(), nonce=nonce)
        self.send(handshake.hello)
        proof, _ = handshake.prove(memoryview(await self.frame()))
        self.send(proof)

    def ask(self, *requests: PeerRequest) -> None:
        self.send(encode_frame(requests))

    async def responses(self, count: int) -> list[PeerResponse | GoAway]:
        found: list[PeerResponse | GoAway] = []
        while len(found) < count:
            found += decode_responses(memoryview(await self.frame()))
        return found


@dataclass
class Service:
    """A server in an in-memory network, and the connections that it has accepted."""

    network: Network
    leader: ScriptedLeader
    server: PeerServer
    connections: list[PeerServerConnection] = field(default_factory=list)

    def accept(self) -> PeerServerConnection:
        connection = self.server.accept()
        self.connections.append(connection)
        return connection

    async def connect(self) -> Client:
        client = Client()
        await self.network.connect(client, ADDRESS)
        return client

    async def peer(self) -> Client:
        client = await self.connect()
        await client.prove()
        return client

    def tick(self, count: int) -> None:
        for _ in range(count):
            for connection in self.connections:
                connection.tick()

    @property
    def failures(self) -> dict[PeerFault, int]:
        return dict(self.server.state.counters.failures)


@asynccontextmanager
async def serving(limits: PeerLimits | None = None) -> AsyncIterator[Service]:
    leader = ScriptedLeader()
    service = Service(Network(), leader, peer_server(leader, limits=limits))
    service.network.servers[ADDRESS] = service.accept
    try:
        yield service
    finally:
        await service.server.stop(timeout_seconds=0)
    assert service.server.state.counters.open_connections == 0


def put(n: int) -> PeerRequest:
    return WriteRequest(transactions.put(b"key-%d" % n, b"v"), timeout_seconds=5)


async def test_requests_may_follow_the_proof_in_the_same_write() -> None:
    async with serving() as service:
        service.leader.index = Offset(3)
        client = await service.connect()
        handshake = ClientHandshake(identity(), nonce=bytes(NONCE_BYTES))
        client.send(handshake.hello)
        proof, _ = handshake.prove(memoryview(await client.frame()))
        client.send(proof + encode_frame([ReadIndexRequest(), put(0)]))
        assert await client.responses(2) == [
            ReadIndexResponse(0, Offset(3)),
            WriteResponse(1, written(1)),
        ]


async def test_responses_are_sent_when_ready_in_one_write_per_turn() -> None:
    async with serving() as service:
        client = await service.peer()
        service.leader.keeps = True
        client.ask(*(put(n) for n in range(100)), ReadIndexRequest())
        assert await client.responses(1) == [ReadIndexResponse(100, Offset(0))]
        writes = len(client.transport.other.written)
        service.leader.release()
        assert len(await client.responses(100)) == 100
        assert len(client.transport.other.written) == writes + 1


async def test_a_report_is_stored_under_the_authenticated_name() -> None:
    async with serving() as service:
        client = await service.peer()
        client.ask(PeerReport(Position(17), is_eligible=False))
        assert await client.responses(1) == [ReportResponse(0)]
        assert service.leader.peers == {"replica-1": PeerReport(Position(17), is_eligible=False)}


@pytest.mark.parametrize(
    ("data", "fault"),
    [
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", PeerFault.OVERSIZE),
        (bytes(100), PeerFault.MALFORMED),
        (encode_frame(["garbage"]), PeerFault.MALFORMED),
        (b"\xff\xff\xff\xff", PeerFault.OVERSIZE),
        (encode_frame(bytes(2000)), PeerFault.OVERSIZE),
        (encode_frame([ReadIndexRequest()]), PeerFault.MALFORMED),
        (encode_frame(Hello("sharedlogkv-peer", 99, LOG, "newer", bytes(NONCE_BYTES))), PeerFault.VERSION),
        (encode_frame(Hello("sharedlogkv-peer", PROTOCOL_VERSION, "other", "lost", bytes(NONCE_BYTES))), PeerFault.LOG),
    ],
    ids=["http", "zeros", "garbage", "length only", "large", "request before the handshake", "version", "log"],
)
async def test_an_invalid_handshake_is_logged_and_closes_only_its_own_connection(
    data: bytes, fault: PeerFault, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving() as service:
        peer = await service.peer()
        unauthenticated = await service.connect()
        unauthenticated.send(data)
        await unauthenticated.wait_closed()
        assert service.failures == {fault: 1}
        (record,) = [record for record in caplog.records if record.message == "refused a peer"]
        assert (vars(record)["fault"], bool(vars(record)["detail"])) == (fault.value, True)
        peer.ask(put(0))
        assert await peer.responses(1) == [WriteResponse(0, written(1))]


async def test_a_client_with_a_wrong_proof_is_refused() -> None:
    async with serving() as service:
        client = await service.connect()
        honest = ClientHandshake(identity(), nonce=bytes(NONCE_BYTES))
        client.send(honest.hello)
        proof, _ = honest.prove(memoryview(await client.frame()))
        client.send(proof[:-1] + bytes([proof[-1] ^ 1]) + encode_frame([put(0)]))
        await client.wait_closed()
        assert service.failures == {PeerFault.SECRET: 1}
        assert service.leader.taken == []


async def test_a_replayed_connection_is_refused() -> None:
    async with serving() as service:
        client = await service.peer()
        client.ask(put(0))
        await client.responses(1)
        replay = await service.connect()
        replay.send(client.transport.output)
        await replay.wait_closed()
        assert service.failures == {PeerFault.SECRET: 1}
        assert len(service.leader.taken) == 1


@pytest.mark.parametrize(
    ("data", "fault"),
    [
        (encode_frame(["garbage"]), PeerFault.MALFORMED),
        (encode_frame([[77, 1]]), PeerFault.MALFORMED),
        (b"\x7f\x00\x00\x00", PeerFault.OVERSIZE),
    ],
    ids=["garbage", "unknown request", "too large"],
)
async def test_an_invalid_request_closes_the_connection_and_earlier_writes_continue(
    data: bytes, fault: PeerFault
) -> None:
    async with serving() as service:
        client, other = await service.peer(), await service.peer()
        service.leader.keeps = True
        client.ask(put(0))
        await eventually(lambda: service.leader.kept)
        other.ask(put(1))
        await eventually(lambda: len(service.leader.kept) == 2)
        client.send(data)
        await client.wait_closed()
        assert service.failures == {fault: 1}
        service.leader.release()
        assert await other.responses(1) == [WriteResponse(0, written(2))]


async def test_a_connection_without_a_handshake_times_out() -> None:
    async with serving() as service:
        client = await service.connect()
        service.tick(2)
        assert not client.ended
        service.tick(1)
        await client.wait_closed()
        assert service.failures == {PeerFault.TIMEOUT: 1}


async def test_a_silent_peer_is_disconnected_and_a_reporting_peer_is_not() -> None:
    async with serving() as service:
        silent, reporting = await service.peer(), await service.peer()
        await eventually(lambda: service.server.state.counters.connections == 2)
        for n in range(10):
            reporting.ask(PeerReport(Position(n), is_eligible=True))
            await reporting.responses(1)
            service.tick(1)
        await silent.wait_closed()
        assert not reporting.ended
        assert service.failures == {PeerFault.TIMEOUT: 1}


async def test_a_peer_that_reads_no_responses_is_paused_and_then_disconnected() -> None:
    async with serving() as service:
        client = await service.peer()
        await eventually(lambda: service.server.state.counters.connections == 1)
        client.transport.pause_reading()
        for _ in range(40):
            client.ask(*[ReadIndexRequest()] * 1_000)
            await asyncio.sleep(0.01)
        asked = service.leader.indexes
        assert asked < 40_000
        assert not client.transport.other.is_reading()
        service.tick(5)
        await asyncio.sleep(0.1)
        assert service.failures == {PeerFault.SLOW: 1}


async def test_large_results_are_encoded_only_as_fast_as_the_peer_reads_them() -> None:
    value = bytes(FRAME_TARGET_BYTES)
    result = TransactionResult(Revision(1), results=([(b"key", b"1", value)],))
    async with serving() as service:
        client = await service.peer()
        service.leader.keeps = True
        client.ask(*[put(n) for n in range(10)])
        await eventually(lambda: len(service.leader.kept) == 10)
        client.transport.pause_reading()
        for pending in service.leader.kept:
            pending.set_result(result)
        buffered_bytes = client.transport.other.get_write_buffer_size
        await eventually(lambda: buffered_bytes() > 0)
        assert buffered_bytes() < 2 * len(value)
        client.transport.resume_reading()
        assert await client.responses(10) == [WriteResponse(n, result) for n in range(10)]
        await eventually(client.transport.other.is_reading)


async def test_reading_pauses_above_the_limit_of_open_requests() -> None:
    async with serving(PeerLimits(open_requests=10)) as service:
        client = await service.peer()
        service.leader.keeps = True
        for n in range(30):
            client.ask(put(n))
            await asyncio.sleep(0.001)
        assert len(service.leader.taken) == 11
        service.tick(20)
        while len(service.leader.taken) < 30:
            service.leader.release()
            await asyncio.sleep(0.001)
        service.leader.release()
        assert len(await client.responses(30)) == 30
        assert service.failures == {}


async def test_connections_above_the_limit_are_refused() -> None:
    async with serving(PeerLimits(connections=2)) as service:
        peers = [await service.peer(), await service.peer()]
        await eventually(lambda: service.server.state.counters.connections == 2)
        late = await service.connect()
        await late.wait_closed()
        assert service.failures == {PeerFault.TOO_MANY_CONNECTIONS: 1}
        assert not any(peer.ended for peer in peers)


async def test_unauthenticated_connections_block_peers_only_until_their_timeout() -> None:
    async with serving(PeerLimits(unauthenticated_connections=2)) as service:
        unauthenticated_connections = [await service.connect(), await service.connect()]
        late = await service.connect()
        await late.wait_closed()
        service.tick(3)
        for unauthenticated in unauthenticated_connections:
            await unauthenticated.wait_closed()
        peer = await service.peer()
        peer.ask(ReadIndexRequest())
        assert await peer.responses(1) == [ReadIndexResponse(0, Offset(0))]


async def test_stop_answers_open_requests_refuses_new_ones_and_sends_go_away() -> None:
    async with serving() as service:
        client, unauthenticated = await service.peer(), await service.connect()
        service.leader.keeps = True
        client.ask(put(0))
        await eventually(lambda: service.leader.kept)
        stopping = asyncio.create_task(service.server.stop(timeout_seconds=10))
        assert await client.responses(1) == [GoAway()]
        await unauthenticated.wait_closed()
        client.ask(put(1))
        (refused,) = await client.responses(1)
        assert isinstance(refused, ErrorResponse)
        assert (refused.number, refused.kind) == (1, "no-leader")
        service.leader.release()
        assert await client.responses(1) == [WriteResponse(0, written(1))]
        assert not stopping.done()
        client.transport.close()
        await stopping


async def test_stop_closes_the_remaining_connections_at_the_deadline() -> None:
    async with serving() as service:
        client = await service.peer()
        await eventually(lambda: service.server.state.counters.connections == 1)
        await service.server.stop(timeout_seconds=3)
        await client.wait_closed()


async def test_a_write_continues_after_its_client_has_disconnected() -> None:
    async with serving() as service:
        client = await service.peer()
        service.leader.keeps = True
        client.ask(put(0))
        await eventually(lambda: service.leader.kept)
        client.transport.abort()
        await client.wait_closed()
        service.leader.release()
        await asyncio.sleep(0.1)
        assert service.server.state.counters.open_connections == 0
