"""The etcd port: one listener for gRPC on HTTP/2, and for the JSON gateway and the probes on both versions of HTTP.

The first bytes of a connection decide, with and without TLS. ALPN only tells a client which protocol it should choose.

While the replica starts, a new connection of HTTP/2 gets no answer, as from a member of etcd. A client with several
endpoints sends calls to each one that has answered, and does not repeat a write that fails there. A request that is no
gRPC call ends this wait. Clients such as curl and kubelet send it without waiting for the server's preface. HAProxy
does wait, so its health check on HTTP/2 fails by its timeout.
"""

import asyncio
import dataclasses
import functools
from collections.abc import Callable
from typing import Final, final

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.etcd_api.gateway.errors import restate_problem
from sharedlogkv_replica.etcd_api.gateway.handler import Gateway
from sharedlogkv_replica.etcd_api.gateway.http2_stream import HTTP2_FIELDS, GatewayStream
from sharedlogkv_replica.grpc_server.call import Api, CallContext
from sharedlogkv_replica.grpc_server.connection import Http2Connection
from sharedlogkv_replica.grpc_server.framing import ANONYMOUS_LIMIT_BYTES
from sharedlogkv_replica.grpc_server.header_filter import PREFACE, HeaderFilter, Violation
from sharedlogkv_replica.grpc_server.libraries import GO_CLIENT_FIELD, USER_AGENT_FIELD
from sharedlogkv_replica.grpc_server.stream import GRPC_FIELDS, is_grpc
from sharedlogkv_replica.http_server.connection import HttpConnection
from sharedlogkv_replica.http_server.server import HttpServer
from sharedlogkv_replica.http_server.server_state import ServerState
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Transfers

ALPN: Final = ("h2", "http/1.1")
"""A proxy offers both, and can forward gRPC only on HTTP/2."""

_HTTP2_METHOD: Final = PREFACE[:4]
_STARTUP_REASONS: Final = (Reason.STARTING.value, Reason.REPLAYING.value)
_START_POLL_SECONDS: Final = 0.1
_WAITING_BYTES: Final = 16 * 1024  # with this much input, a connection that waits for the start is read no further


@final
class EtcdPort(HttpServer):
    """Serves `api`. With the counters and the transfers of the data port, both ports share their limits.

    Args:
        find_health_problem: returns why clients should use another replica; empty if there is no reason.
        is_encrypted: True if the store's log is encrypted.
    """

    def __init__(
        self,
        api: Api,
        *,
        counters: PortCounters,
        limits: Limits,
        transfers: Transfers,
        find_health_problem: Callable[[], str],
        is_encrypted: bool = False,
    ) -> None:
        limits = dataclasses.replace(limits, anonymous_body_bytes=ANONYMOUS_LIMIT_BYTES)
        self.api = api
        self._find_health_problem = find_health_problem
        self._context = CallContext(api, transfers, limits)
        self._gateway = Gateway(self._context, find_health_problem, is_encrypted=is_encrypted)
        self._http2_fields = GRPC_FIELDS | api.metadata_names | HTTP2_FIELDS | self._gateway.call_fields
        self._http2_fields |= {USER_AGENT_FIELD, GO_CLIENT_FIELD}
        super().__init__(ServerState(self._gateway, limits, api.guard.clock, counters, transfers=transfers))
        self.state.restate_problem = restate_problem

    def accept(self) -> asyncio.Protocol:
        """See `HttpServer`."""
        return _Switch(self.connect(), self._switch_to_http2, self._is_starting)

    def _is_starting(self) -> bool:
        return self._find_health_problem() in _STARTUP_REASONS

    def _switch_to_http2(self, http: HttpConnection) -> Http2Connection:
        connection = Http2Connection(
            self.state,
            self._context,
            self._connections,
            http.session,
            field_names=self._http2_fields,
            open_other=functools.partial(GatewayStream, self._gateway.prepare),
        )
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
        switch_to_http2: Callable[[HttpConnection], Http2Connection],
        is_starting: Callable[[], bool],
    ) -> None:
        self._protocol: HttpConnection | Http2Connection = http
        self._switch_to_http2 = switch_to_http2
        self._is_starting = is_starting
        self._first_bytes: bytes | None = b""  # None once they are passed on
        self._filter: HeaderFilter | None = None  # reads the requests that arrive while the replica starts

    @property
    def _http(self) -> HttpConnection:
        assert isinstance(self._protocol, HttpConnection), "the input is not passed on yet"
        return self._protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._http.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if self._first_bytes is None:
            self._protocol.data_received(data)
            return
        first_bytes = self._first_bytes = self._first_bytes + data
        if len(first_bytes) < len(_HTTP2_METHOD) and _HTTP2_METHOD.startswith(first_bytes):
            return
        if self._is_http2() and self._is_starting():
            self._wait(data)
        else:
            self._pass_on()

    def _is_http2(self) -> bool:
        return (self._first_bytes or b"").startswith(_HTTP2_METHOD) and self._http.expects_request

    def _wait(self, data: bytes) -> None:
        """Keep the input until the replica has started, or a request is no gRPC call. HTTP/1.1's timeouts apply."""
        assert self._first_bytes is not None, "the input is not passed on yet"
        if self._filter is None:
            self._filter, data = HeaderFilter(GRPC_FIELDS, _WAITING_BYTES), self._first_bytes
            self._await_start()
        try:
            self._filter.filter(data[:_WAITING_BYTES])
            needs_answer = not all(is_grpc(fields) for fields in self._filter.requests.values())
        except Violation:
            needs_answer = True
        self._filter.requests.clear()
        if needs_answer:
            self._pass_on()
        elif len(self._first_bytes) >= _WAITING_BYTES:
            self._http.session.transport.pause_reading()

    def _await_start(self) -> None:
        if self._first_bytes is None or self._http.session.transport.is_closing():
            return
        if self._is_starting():
            asyncio.get_running_loop().call_later(_START_POLL_SECONDS, self._await_start)
            return
        if len(self._first_bytes) >= _WAITING_BYTES:
            self._http.session.transport.resume_reading()
        self._pass_on()

    def _pass_on(self) -> None:
        if self._is_http2():
            self._protocol = self._switch_to_http2(self._http)
        data, self._first_bytes, self._filter = self._first_bytes or b"", None, None
        self._protocol.data_received(data)

    def eof_received(self) -> bool:
        return self._protocol.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self._protocol.connection_lost(exc)

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()
