"""State that the server of the peer port shares with its connections."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from sharedlogkv_replica.aio.listener import Listener
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.peers.handshake import PeerIdentity, ServerHandshake
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.peers.messages import (
    HandOverRequest,
    HandOverResponse,
    LeadershipRequest,
    LeadershipResponse,
    PeerResponse,
    ReadIndexRequest,
    ReadIndexResponse,
)
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, Leader, MapSummary, PeerReport
from sharedlogkv_replica.replication.start.donor import SnapshotDonor


class AcceptedPeer(Protocol):
    """The interface that the server needs from a connection."""

    def tick(self) -> None:
        """Close the connection if its client exceeded a timeout."""

    def send_notice(self, notice: HandoverNotice) -> None:
        """Send the notice, if the client can decode it."""

    def send_go_away(self) -> None:
        """Ask the client to send no more requests."""

    def abort(self) -> None:
        """Close the connection at once."""


@dataclass(eq=False, repr=False)
class PeerServerState:
    """The leader that answers the peers, and the list of their connections.

    Attributes:
        identify: returns the current identity of this replica. Raises `PeerRefused` if there is no secret or no log
            yet.
        leader: carries out the requests.
        donor: takes snapshots for new replicas; None if there is no state to copy.
        summarize_map: returns the summary of this replica's map.
        on_report: called with the name of each peer that sends a report.
        on_peer_lost: called when an authenticated connection has ended.
        limits: limits of the connections.
        counters: counters for the metrics.
        frame_limit_bytes: largest frame that is accepted; `messages.frame_limit_bytes` for the largest value.
        stopping: true after `PeerServer.stop`: writes are refused, and peers are asked to leave.
        connections: the port and its open connections.
    """

    leader: Leader
    on_report: Callable[[str, PeerReport], None]
    identify: Callable[[], PeerIdentity]
    frame_limit_bytes: int
    limits: PeerLimits
    counters: PeerCounters
    on_peer_lost: Callable[[], None] = lambda: None
    donor: SnapshotDonor | None = None
    summarize_map: Callable[[], MapSummary] = MapSummary
    stopping: bool = False
    connections: Listener[AcceptedPeer] = field(default_factory=Listener)
    _unauthenticated: set[AcceptedPeer] = field(default_factory=set)
    _tasks: set[asyncio.Task[None]] = field(default_factory=set)

    def begin_handshake(self) -> ServerHandshake:
        """Return a new handshake."""
        return ServerHandshake(self.identify)

    def enter(self, connection: AcceptedPeer) -> bool:
        """Register a new connection. Return False if too many are open, or too many are still in the handshake."""
        self.connections.add(connection)
        self._unauthenticated.add(connection)
        return (
            len(self.connections) <= self.limits.connections
            and len(self._unauthenticated) <= self.limits.unauthenticated_connections
        )

    def mark_authenticated(self, connection: AcceptedPeer) -> None:
        """Record that the client of this connection has proved the secret."""
        self._unauthenticated.discard(connection)

    def leave(self, connection: AcceptedPeer) -> None:
        """Remove a closed connection."""
        self.connections.discard(connection)
        self._unauthenticated.discard(connection)

    def ask_leader(
        self,
        number: int,
        request: ReadIndexRequest | LeadershipRequest | HandOverRequest,
        respond: Callable[[PeerResponse], None],
    ) -> None:
        """Ask the leader in a task, and pass the response to `respond`. `number` identifies the request.

        The task is here because `server_connection.py` is compiled, and so must have no coroutine.
        """

        async def ask() -> None:
            if isinstance(request, ReadIndexRequest):
                index = await self.leader.read_index()
                is_usable = request.map is None or request.map.shares_offsets_with(self.summarize_map())
                respond(ReadIndexResponse(number, index if is_usable else None))
            elif isinstance(request, HandOverRequest):
                respond(HandOverResponse(number, await self.leader.hand_over(request.term)))
            else:
                respond(LeadershipResponse(number, is_leader=bool(await self.leader.holds_term(request.term))))

        task = asyncio.get_running_loop().create_task(ask())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
