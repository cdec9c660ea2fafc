"""HTTP server on one port: accepts connections, enforces their timeouts, and stops without losing a request.

The caller stops it in this order:
    1. `drain()`, while load balancers learn that this replica stops. From now on the response to every new request has
       `Connection: close`, so that clients open their next connection to another replica.
    2. `stop_listening()`.
    3. `stop()`. It waits until the requests in progress are answered.
"""

import asyncio
import socket

from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.aio.listener import Listener
from sharedlogkv_replica.aio.tls_server import TlsServer
from sharedlogkv_replica.core.health.memory_budget import Shortage
from sharedlogkv_replica.http_server.connection import MIN_CONNECTIONS, HttpConnection
from sharedlogkv_replica.http_server.server_state import ServerState
from sharedlogkv_replica.ports.connection import ServedConnection
from sharedlogkv_replica.ports.ledger import decay

_SWEEP_CONNECTIONS = 500  # connections checked in one turn of the loop, about a microsecond each
_SHED_CONNECTIONS = 128  # connections that end at the same time in a shortage; with TLS, they free about 4 MiB
_CONNECTION_BYTES = 32 * 1024


class HttpServer:
    """Serves one handler on one port. The server's connections share `state`."""

    def __init__(self, state: ServerState) -> None:
        self.state = state
        self._has_left = self._is_stopping = False
        state.handler.guard.connections.find_capacity = self._count_affordable_connections
        self._connections: Listener[ServedConnection] = Listener()
        self._sweeper: asyncio.TimerHandle | idle.Timer | None = None

    def _count_affordable_connections(self) -> int:
        """Return the number of connections that the callers share.

        A small replica is short of memory long before it has `Limits.connections`, and a shortage hits all clients.
        """
        state = self.state
        affordable = state.transfers.budget.count_affordable(state.handler.guard.connections.total, _CONNECTION_BYTES)
        return min(state.limits.connections, max(MIN_CONNECTIONS, affordable))

    @property
    def port(self) -> int:
        """Port that the server listens on; if `listen` was called with port 0, the port that the system chose."""
        return self._connections.port

    async def listen(self, host: str | None, port: int | socket.socket, tls: TlsServer | None = None) -> None:
        """Accept connections. `Listener.listen` explains the arguments.

        Raises:
            OSError: the address is not available.
        """
        self._sweep()
        try:
            await self._connections.listen(self.accept, host, port, tls)
        except BaseException:
            self._stop_sweeping()
            raise

    def accept(self) -> asyncio.Protocol:
        """Return the protocol object of a new connection."""
        return self.connect()

    def connect(self) -> HttpConnection:
        """Return the protocol object of a new HTTP/1.1 connection."""
        return HttpConnection(self.state, self._connections)

    def list_connections(self) -> list[ServedConnection]:
        """Return the open connections, the oldest first, without refused ones."""
        return [connection for connection in self._connections if not connection.is_refused]

    def _sweep(self) -> None:
        """Advance the clock and check the timeouts of all connections. One timer serves all of them."""
        state = self.state
        state.clock.tick()
        state.closed_work = decay(state.closed_work)
        # The coarse clock may have been late by a sweep when a transfer began.
        hold_seconds = state.limits.hold_timeout_seconds + state.limits.sweep_seconds
        state.transfers.end_slow_holders(began_before=state.clock.now - hold_seconds)
        self._sweep_some(list(self._connections))

    def _sweep_some(self, connections: list[ServedConnection]) -> None:
        """Check some of `connections` now and the rest in later turns of the loop, so that requests do not wait."""
        for connection in connections[-_SWEEP_CONNECTIONS:]:
            if connection in self._connections:  # it may have been closed since the sweep began
                connection.decay_work()
                connection.sweep()
                if self._has_left and not connection.is_refused:
                    connection.end_streams()
        del connections[-_SWEEP_CONNECTIONS:]
        if connections:
            self._sweeper = asyncio.get_running_loop().call_later(0, self._sweep_some, connections)
        else:
            self._sweeper = idle.call_later(self.state.limits.sweep_seconds, self._sweep)

    def _stop_sweeping(self) -> None:
        if self._sweeper is not None:
            self._sweeper.cancel()
            self._sweeper = None

    def follow_budget(self) -> None:
        """Apply a new measurement in the memory budget: continue waiting requests, or close the newest connections."""
        transfers = self.state.transfers
        transfers.resume()
        if transfers.budget.shortage >= Shortage.SEVERE:
            for connection in self.list_connections()[MIN_CONNECTIONS:][-_SHED_CONNECTIONS:]:
                connection.shed()

    def drain(self) -> None:
        """Close each connection after the next request that it receives. New connections are still accepted."""
        self._is_stopping = self.state.draining = True

    def set_left(self, has_left: bool) -> None:  # a listener
        """Send clients to other replicas while the store has left this replica's log. Each sweep ends the streams."""
        self._has_left, self.state.draining = has_left, has_left or self._is_stopping

    def stop_listening(self) -> None:
        """Accept no more connections. Idempotent."""
        self._connections.close()

    async def stop(self, *, timeout_seconds: float) -> None:
        """Close idle connections now, others after their responses, and the rest at the deadline.

        Returns when the last connection is closed. If cancelled, it closes the remaining ones immediately.
        """
        self.stop_listening()
        self.drain()
        for connection in self._connections:
            connection.finish()
        try:
            await self._connections.await_gone(timeout_seconds=timeout_seconds)
        finally:
            self._stop_sweeping()
