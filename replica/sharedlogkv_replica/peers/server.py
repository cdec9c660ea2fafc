"""Server of the peer port: other replicas forward writes to it, and ask it for read indexes.

The caller stops a replica gracefully in this order:

1. Transfer the leadership, so that peers connect to the next leader.
2. Call `PeerServer.stop`. It sends `GoAway`, answers the open requests, and closes the remaining connections at the
   deadline.
"""

import asyncio
from collections.abc import Callable

from sharedlogkv_replica.aio.listener import Listener
from sharedlogkv_replica.aio.tls_server import TlsServer
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.peers.handshake import PeerIdentity, ServerHandshake
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.peers.messages import (
    LeadershipRequest,
    LeadershipResponse,
    PeerResponse,
    ReadIndexRequest,
    ReadIndexResponse,
)
from sharedlogkv_replica.peers.server_connection import PeerServerConnection
from sharedlogkv_replica.replication.leadership.leader import Leader, PeerReport


class PeerServer:
    """Accepts connections of peers on one port.

    Attributes:
        leader: carries out the requests.
        on_report: called with the name of each peer that sends a report.
        on_peer_lost: called when an authenticated connection has ended.
        limits: limits of the connections.
        counters: counters for the metrics.
        frame_limit_bytes: largest frame that is accepted.
        stopping: true after `stop`: writes are refused, and peers are asked to leave.
    """

    def __init__(
        self,
        leader: Leader,
        *,
        on_report: Callable[[str, PeerReport], None],
        identify: Callable[[], PeerIdentity],
        frame_limit_bytes: int,
        limits: PeerLimits,
        counters: PeerCounters,
        on_peer_lost: Callable[[], None] = lambda: None,
    ) -> None:
        """Create the server; `listen` starts it.

        Args:
            leader: this replica as the leader.
            on_report: called with each report of a peer.
            identify: returns the current identity of this replica. Raises `PeerRefused` if there is no secret or no log
                yet.
            frame_limit_bytes: result of `messages.frame_limit_bytes` for the largest value.
            limits: limits of the connections.
            counters: counters for the metrics.
            on_peer_lost: called when an authenticated connection has ended.
        """
        self.leader = leader
        self.on_report = on_report
        self.on_peer_lost = on_peer_lost
        self.limits = limits
        self.counters = counters
        self.frame_limit_bytes = frame_limit_bytes
        self.stopping = False
        self._identify = identify
        self._connections: Listener[PeerServerConnection] = Listener()
        self._unauthenticated: set[PeerServerConnection] = set()
        self._ticker: asyncio.TimerHandle | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def port(self) -> int:
        """Port on which the server listens. After `listen` with port 0 it is the port that the system chose."""
        return self._connections.port

    async def listen(self, host: str | None, port: int, tls: TlsServer | None = None) -> None:
        """Start to accept connections.

        Args:
            host: address to listen at; None means all IPv4 and IPv6 interfaces.
            port: port to listen on; 0 means any free port.
            tls: encrypts the connections; None means plain TCP.

        Raises:
            OSError: the address is not available.
        """
        await self._connections.listen(self.accept, host, port, tls)
        self._tick()

    def accept(self) -> PeerServerConnection:
        """Return the protocol object of a new connection."""
        return PeerServerConnection(self)

    def begin_handshake(self) -> ServerHandshake:
        """Return a new handshake."""
        return ServerHandshake(self._identify)

    def enter(self, connection: PeerServerConnection) -> bool:
        """Register a new connection. Return False if too many are open, or too many are still in the handshake."""
        self._connections.add(connection)
        self._unauthenticated.add(connection)
        return (
            len(self._connections) <= self.limits.connections
            and len(self._unauthenticated) <= self.limits.unauthenticated_connections
        )

    def mark_authenticated(self, connection: PeerServerConnection) -> None:
        """Record that the client of this connection has proved the secret."""
        self._unauthenticated.discard(connection)

    def leave(self, connection: PeerServerConnection) -> None:
        """Remove a closed connection."""
        self._connections.discard(connection)
        self._unauthenticated.discard(connection)

    def ask_leader(
        self, number: int, request: ReadIndexRequest | LeadershipRequest, respond: Callable[[PeerResponse], None]
    ) -> None:
        """Ask the leader in a task, and pass the response to `respond`. `number` identifies the request.

        The task is here because `server_connection.py` is compiled, and so must have no coroutine.
        """

        async def ask() -> None:
            if isinstance(request, ReadIndexRequest):
                respond(ReadIndexResponse(number, await self.leader.read_index()))
            else:
                respond(LeadershipResponse(number, is_leader=bool(await self.leader.holds_term(request.term))))

        task = asyncio.get_running_loop().create_task(ask())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _tick(self) -> None:
        """Check all connections for timeouts. One timer serves all of them."""
        for connection in self._connections:
            connection.tick()
        self._ticker = asyncio.get_running_loop().call_later(self.limits.tick_seconds, self._tick)

    async def stop(self, *, timeout_seconds: float) -> None:
        """Close each connection after its last response, and the remaining ones after `timeout_seconds`.

        Returns when all connections are closed. It may be called again. If it is cancelled, it closes the remaining
        connections at once.
        """
        self.stopping = True
        self._connections.close()
        for connection in self._connections:
            connection.send_go_away()
        try:
            await self._connections.await_gone(timeout_seconds=timeout_seconds)
        finally:
            if self._ticker is not None:
                self._ticker.cancel()
