"""Server of the peer port: other replicas forward writes to it, and ask it for read indexes.

The caller stops a replica gracefully in this order:

1. Transfer the leadership, so that peers connect to the next leader.
2. Call `PeerServer.stop`. It sends `GoAway`, answers the open requests, and closes the remaining connections at the
   deadline.
"""

from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.aio.tls_server import TlsServer
from sharedlogkv_replica.peers.server_connection import PeerServerConnection
from sharedlogkv_replica.peers.server_state import PeerServerState
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice


class PeerServer:
    """Accepts connections of peers on one port. They share `state`."""

    def __init__(self, state: PeerServerState) -> None:
        self.state = state
        self._ticker: idle.Timer | None = None

    @property
    def port(self) -> int:
        """Port on which the server listens. After `listen` with port 0 it is the port that the system chose."""
        return self.state.connections.port

    async def listen(self, host: str | None, port: int, tls: TlsServer | None = None) -> None:
        """Start to accept connections.

        Args:
            host: address to listen at; None means all IPv4 and IPv6 interfaces.
            port: port to listen on; 0 means any free port.
            tls: encrypts the connections; None means plain TCP.

        Raises:
            OSError: the address is not available.
        """
        await self.state.connections.listen(self.accept, host, port, tls)
        self._tick()

    def accept(self) -> PeerServerConnection:
        """Return the protocol object of a new connection."""
        return PeerServerConnection(self.state)

    def send_notice(self, notice: HandoverNotice) -> None:
        """Send the notice to all connected peers that can decode it."""
        for connection in self.state.connections:
            connection.send_notice(notice)

    def _tick(self) -> None:
        """Check all connections for timeouts. One timer serves all of them."""
        for connection in self.state.connections:
            connection.tick()
        self._ticker = idle.call_later(self.state.limits.tick_seconds, self._tick)

    async def stop(self, *, timeout_seconds: float) -> None:
        """Close each connection after its last response, and the remaining ones after `timeout_seconds`.

        Returns when all connections are closed. It may be called again. If it is cancelled, it closes the remaining
        connections at once.
        """
        self.state.stopping = True
        self.state.connections.close()
        for connection in self.state.connections:
            connection.send_go_away()
        try:
            await self.state.connections.await_gone(timeout_seconds=timeout_seconds)
        finally:
            if self._ticker is not None:
                self._ticker.cancel()
