"""The etcd port: one listener for gRPC on HTTP/2, and for the JSON gateway on HTTP/1.1.

The first bytes of a connection decide, with and without TLS. ALPN only tells a client which protocol it should choose.

While the replica starts, a new gRPC connection gets no answer, as from a member of etcd. A client with several
endpoints sends calls to each one that has answered, and does not repeat a write that fails there.
"""

import asyncio
import dataclasses
from collections.abc import Callable
from typing import Final, final

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.etcd_api.gateway.errors import restate_problem
from sharedlogkv_replica.etcd_api.gateway.handler import Gateway
from sharedlogkv_replica.grpc_server.call import Api, CallContext
from sharedlogkv_replica.grpc_server.connection import GrpcConnection
from sharedlogkv_replica.grpc_server.framing import ANONYMOUS_LIMIT_BYTES
from sharedlogkv_replica.grpc_server.http2 import PREFACE
from sharedlogkv_replica.http_server.connection import HttpConnection
from sharedlogkv_replica.http_server.server import HttpServer
from sharedlogkv_replica.http_server.server_state import ServerState
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Transfers

ALPN: Final = ("http/1.1", "h2")
"""A client that offers both, such as curl, gets the gateway. Clients of gRPC offer only `h2`."""

_HTTP2_METHOD: Final = PREFACE[:4]
_STARTUP_REASONS: Final = (Reason.STARTING.value, Reason.REPLAYING.value)
_START_POLL_SECONDS: Final = 0.1


@final
class EtcdPort(HttpServer):
    """Serves `api`. With the counters and the transfers of the data port, both ports share their limits.

    Args:
        find_health_problem: returns why clients should use another replica; empty if there is no reason.
    """

    def __init__(
        self,
        api: Api,
        *,
        counters: PortCounters,
        limits: Limits,
        transfers: Transfers,
        find_health_problem: Callable[[], str],
    ) -> None:
        limits = dataclasses.replace(limits, anonymous_body_bytes=ANONYMOUS_LIMIT_BYTES)
        self.api = api
        self._find_health_problem = find_health_problem
        self._context = CallContext(api, transfers, limits)
        self._gateway = Gateway(self._context, find_health_problem)
        super().__init__(ServerState(self._gateway, limits, api.guard.clock, counters, transfers=transfers))
        self.state.restate_problem = restate_problem

    def accept(self) -> asyncio.Protocol:
        """See `HttpServer`."""
        return _Switch(self.connect(), self._switch_to_grpc, self._is_starting)

    def _is_starting(self) -> bool:
        return self._find_health_problem() in _STARTUP_REASONS

    def _switch_to_grpc(self, http: HttpConnection) -> GrpcConnection:
        connection = GrpcConnection(self.state, self._context, self._connections, http.session)
        http.hand_over()
        return connection

    def _sweep(self) -> None:
        super()._sweep()
        self._gateway.sweep()


@final
class _Switch(asyncio.Protocol):
    """Passes the events of a connection on. It begins as HTTP/1.1, so that all limits hold before its first byte."""

    def __init__(
        self,
        http: HttpConnection,
        switch_to_grpc: Callable[[HttpConnection], GrpcConnection],
        is_starting: Callable[[], bool],
    ) -> None:
        self._protocol: HttpConnection | GrpcConnection = http
        self._switch_to_grpc = switch_to_grpc
        self._is_starting = is_starting
        self._first_bytes: bytes | None = b""  # None once the protocol is known

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(self._protocol, HttpConnection), "there was no input yet"
        self._protocol.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if self._first_bytes is not None:
            data = self._first_bytes = self._first_bytes + data
            if len(data) < len(_HTTP2_METHOD) and _HTTP2_METHOD.startswith(data):
                return
            self._first_bytes, http = None, self._protocol
            if data.startswith(_HTTP2_METHOD) and isinstance(http, HttpConnection) and http.expects_request:
                if self._is_starting():
                    self._first_bytes = data
                    http.session.transport.pause_reading()
                    self._await_start(http.session.transport)
                    return
                self._protocol = self._switch_to_grpc(http)
        self._protocol.data_received(data)

    def _await_start(self, transport: asyncio.Transport) -> None:
        """Pass the first bytes on once the replica has started. Until then, the timeouts of HTTP/1.1 apply."""
        if transport.is_closing():
            return
        if self._is_starting():
            asyncio.get_running_loop().call_later(_START_POLL_SECONDS, self._await_start, transport)
        else:
            transport.resume_reading()
            self.data_received(b"")

    def eof_received(self) -> bool:
        return self._protocol.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self._protocol.connection_lost(exc)

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()
