"""Fuzz target: the peers' protocol. Each input goes to both sides, before and after the handshake."""

import asyncio
import contextlib
import functools

from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.records import START, LeaseId, Position, Revision
from sharedlogkv_replica.core.snapshot.layout import LAYOUT_VERSION
from sharedlogkv_replica.core.writes.transactions import (
    Condition,
    Delete,
    Get,
    GrantLease,
    KeepLeaseAlive,
    LeaseState,
    Put,
    RequestId,
    RequestMismatch,
    Transaction,
    TransactionResult,
)
from sharedlogkv_replica.errors import PeerRefused
from sharedlogkv_replica.peers import messages
from sharedlogkv_replica.peers.handshake import NONCE_BYTES, Challenge, ClientHandshake, Proof, Refusal
from sharedlogkv_replica.peers.responses import result_of
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, PeerReport
from sharedlogkv_replica.replication.start.donor import SnapshotDonor
from sharedlogkv_replica.replication.start.exchange import SnapshotOffer, SnapshotTerms
from tests.support.log.memory import MemoryBroker
from tests.support.replica.peers import ScriptedLeader, identity, peer_server
from tests.support.replica.scripted_connection import turn
from tests.support.replica.snapshots import SteppedState
from tests.support.replica.transport import RecordingTransport

_LOOP = asyncio.new_event_loop()
_CLIENT = ClientHandshake(identity(), nonce=bytes(NONCE_BYTES))
_LENGTH_BYTES = 4
_LEASE = LeaseId("694d77aa9e38260f")
_TRANSACTION = Transaction(
    then=(GrantLease(_LEASE, 60), Put(b"key", b"value", _LEASE), Delete(b"old/", is_prefix=True)),
    conditions=(Condition(b"key", match=frozenset({Revision(3)})),),
    otherwise=(Get(b"key"), KeepLeaseAlive(_LEASE)),
    request=RequestId("order-9", "f3c1"),
    user="ada",
)
_RESULT = TransactionResult(Revision(4), results=(None, 2, [(b"key", b"3", b"value")], LeaseState(60, 41.2, (b"key",))))
_FRAMES = [
    Challenge("leader", bytes(NONCE_BYTES), bytes(32), 1024),
    Refusal("log", "another log"),
    [messages.WriteRequest(_TRANSACTION, timeout_seconds=1), messages.ReadIndexRequest()],
    [messages.LeadershipRequest(Term(1)), PeerReport(Position(7), is_eligible=True)],
    [messages.HandOverRequest(Term(1))],
    [messages.WriteResponse(0, _RESULT), messages.ErrorResponse(1, "no-leader", "later")],
    [PeerReport(Position(7), is_eligible=True, donor_address="10.0.0.7:8081", awaits_digest=True)],
    [messages.SnapshotRequest(SnapshotTerms((LAYOUT_VERSION,), "", START)), *[messages.PieceRequest()] * 8],
    [messages.SnapshotResponse(0, SnapshotOffer(Position(7), 1, 100)), messages.PieceResponse(1, memoryview(b"piece"))],
    [messages.WriteResponse(1, RequestMismatch()), messages.GoAway()],
    [HandoverNotice(Term(1), "store-1", "10.0.0.7:8081"), HandoverNotice(Term(1), "store-1", resignation=b"{}")],
]
SEEDS = [
    _CLIENT.hello,
    _CLIENT.hello + messages.encode_frame(Proof(bytes(32))),
    *(bytes(messages.encode_frame(frame)) for frame in _FRAMES),
]


def check(data: bytes) -> None:
    # Most mutations make the length field wrong. So the input is also tried with the right length.
    payload = data[_LENGTH_BYTES:]
    for stream in (data, len(payload).to_bytes(_LENGTH_BYTES) + payload):
        _LOOP.run_until_complete(_check_server(stream, knows_secret=False))
        _LOOP.run_until_complete(_check_server(stream, knows_secret=True))
    _check_client(memoryview(payload))


@functools.cache
def _build_donor() -> SnapshotDonor:
    """Return a donor of an empty store."""
    replica = SteppedState(MemoryBroker()).read()
    replica.state.digest_check.matched_at = START
    return SnapshotDonor(replica.state, replica.window, owner="", find_beginning=lambda: START, lag_seconds=lambda: 0)


async def _check_server(stream: bytes, *, knows_secret: bool) -> None:
    leader = ScriptedLeader()
    server = peer_server(leader)
    server.state.donor = _build_donor()
    connection = server.accept()
    transport = RecordingTransport(connection)
    if knows_secret:
        connection.data_received(_CLIENT.hello)
        connection.data_received(_CLIENT.prove(memoryview(transport.output)[_LENGTH_BYTES:])[0])
    middle = len(stream) // 2
    connection.data_received(stream[:middle])
    connection.data_received(stream[middle:])
    await turn()
    transport.close()
    async with asyncio.timeout(10):
        # The end of the connection must end its snapshot.
        while len(asyncio.all_tasks()) > 1:  # noqa: ASYNC110 # no event tells that all tasks have ended
            await asyncio.sleep(0)
    assert server.state.counters.connections == int(knows_secret)
    assert knows_secret or server.state.counters.requests == 0
    assert server.state.counters.open_connections == 0


def _check_client(payload: memoryview) -> None:
    with contextlib.suppress(PeerRefused):
        _CLIENT.prove(payload)
        raise AssertionError("the client has accepted a server that lacks the secret")
    with contextlib.suppress(PeerRefused):
        for response in messages.decode_responses(payload):
            if not isinstance(response, (messages.GoAway, HandoverNotice)):
                result_of(response)
