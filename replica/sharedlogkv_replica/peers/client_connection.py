"""Client side of one connection between replicas: the handshake, then requests out and responses in.

The requests of one turn of the event loop are grouped into frames, and sent at its end. Each response is passed
directly to its handler, without a task or a future. The callers watch their own deadlines. A connection without a
received byte for `PeerLimits.idle_ticks` is closed. The report that is sent at each tick makes sure that a healthy peer
has something to answer.

Requests are sent only while `is_ready`, except for the reports. Each handler is called once: with the response, or when
the connection ends.
"""

import asyncio
from collections.abc import Callable
from typing import Protocol, cast

from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.aio.same_turn import SameTurn
from sharedlogkv_replica.errors import PeerFault, PeerRefused
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.peers.frames import FrameSplitter, Outbox
from sharedlogkv_replica.peers.handshake import HANDSHAKE_FRAME_LIMIT_BYTES, ClientHandshake
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.peers.messages import (
    FRAME_TARGET_BYTES,
    MESSAGE_OVERHEAD_BYTES,
    RESPONSES_LIMIT_BYTES,
    GoAway,
    PeerRequest,
    PeerResponse,
    decode_responses,
)
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, PeerReport

_WRITE_BUFFER_BYTES = 4 * FRAME_TARGET_BYTES  # asyncio's default of 64 KiB is less than one frame


class ResponseHandler(Protocol):
    """Receives the response to one request."""

    def __call__(self, response: PeerResponse | None, /, *, was_sent: bool) -> None:
        """Process `response`. None means that the connection has ended without one.

        If `was_sent` is false, the peer has never received the request.
        """
        ...


class PeerClientConnection(asyncio.Protocol):
    """One connection, from the attempt to connect to its end.

    Attributes:
        peer: name of the peer; empty before the peer has proved the secret.
        request_limit_bytes: largest request that the peer accepts.
        has_snapshots: True if the peer knows the requests for a snapshot.
        authenticated: future that ends with None when both sides have proved the secret, or with `PeerRefused`.
        ended: future that ends with the reason why the connection ended.
    """

    def __init__(
        self,
        handshake: ClientHandshake,
        *,
        limits: PeerLimits,
        counters: PeerCounters,
        report: Callable[[], PeerReport],
        on_ready: Callable[[], None],
        on_heard: Callable[[], None],
        on_report_response: ResponseHandler,
        on_notice: Callable[[HandoverNotice], None],
    ) -> None:
        """Start the handshake as soon as the transport is connected.

        Args:
            handshake: a new handshake.
            limits: limits of the connection.
            counters: counters for the metrics.
            report: returns the state that is sent at each tick.
            on_ready: called when the connection may have become ready for more requests.
            on_heard: called when the authenticated peer has sent bytes.
            on_report_response: handles the response to each report.
            on_notice: called with each notice of the peer.
        """
        self._loop = asyncio.get_running_loop()
        self._handshake = handshake
        self._limits = limits
        self._counters = counters
        self._report = report
        self._on_ready = on_ready
        self._on_heard = on_heard
        self._on_notice = on_notice
        self._on_report_response = on_report_response
        self._transport: asyncio.Transport | None = None
        self._splitter = FrameSplitter(limit_bytes=HANDSHAKE_FRAME_LIMIT_BYTES)
        self._outbox = Outbox()
        self._handlers: dict[int, tuple[ResponseHandler, int]] = {}  # request number: handler, size of the request
        self._open_request_bytes = 0
        self._next = 0  # number of the next request
        self._sent = 0  # requests below this number were passed to the transport
        self._is_authenticated = False
        self._is_closing = False
        self._is_aborted = False
        self._write_paused = False
        self._idle_ticks = 0
        self._ticker: idle.Timer | None = None
        self._fault: PeerRefused | None = None
        self.peer = ""
        self.request_limit_bytes = 0
        self.has_snapshots = False
        self.authenticated: asyncio.Future[None] = self._loop.create_future()
        self.ended: asyncio.Future[PeerRefused] = self._loop.create_future()

    # --- requests ---

    @property
    def is_ready(self) -> bool:
        """True while a request can be sent."""
        return (
            self._is_authenticated
            and not self._is_closing
            and not self._write_paused
            and len(self._handlers) < self._limits.open_requests
            and self._open_request_bytes < self._limits.open_request_bytes
        )

    def send(self, request: PeerRequest, handler: ResponseHandler, *, size_bytes: int) -> None:
        """Send `request` at the end of this turn of the event loop. Call it only while `is_ready`.

        `size_bytes` is an upper bound of its encoded size.
        """
        self._handlers[self._next] = handler, size_bytes
        self._next += 1
        self._open_request_bytes += size_bytes
        self._counters.requests += 1
        if self._outbox.add(request, size_bytes):
            self._loop.call_soon(self._flush)

    def ask(self, request: PeerRequest) -> "asyncio.Future[PeerResponse | None]":
        """Send a small request. The result is None if it can't be sent, or if the connection is lost."""
        answer: asyncio.Future[PeerResponse | None] = self._loop.create_future()

        def end(response: PeerResponse | None, *, was_sent: bool) -> None:
            if not answer.done():
                answer.set_result(response)

        if self.is_ready:
            self.send(request, end, size_bytes=MESSAGE_OVERHEAD_BYTES)
        else:
            answer.set_result(None)
        return answer

    def send_report(self) -> None:
        """Send a report, even if the connection is full. The peer answers it at once."""
        report = self._report()
        size_bytes = MESSAGE_OVERHEAD_BYTES + len(report.donor_address) + len(report.zone)
        self.send(report, self._on_report_response, size_bytes=size_bytes)

    def close_when_idle(self) -> None:
        """Send no more requests, and close the connection after the last response."""
        self._is_closing = True
        self._close_if_idle()

    def abort(self, fault: PeerRefused | None = None) -> None:
        """Close the connection at once, even during the attempt to connect. Handlers are called in the next turn."""
        self._fault = self._fault or fault
        self._is_aborted = True
        if self._transport is not None:
            self._transport.abort()
            # If uvloop's `create_connection` is cancelled after the transport has connected, it closes the transport
            # but does not call `connection_lost`. Then `_tick` would continue, and write to a closed handle.
            self._loop.call_soon(self.connection_lost, None)

    def _flush(self) -> None:
        transport = self._transport
        if not self._is_authenticated or self._is_aborted or transport is None or transport.is_closing():
            return
        self._sent = self._next
        while self._outbox:
            frame = self._outbox.pop_frame()
            self._counters.sent_bytes += len(frame)
            transport.write(frame)

    def _close_if_idle(self) -> None:
        if self._is_closing and not self._handlers and self._transport is not None:
            self._transport.close()

    def _tick(self) -> None:
        """Send a report, and close the connection if the peer has been silent for too long.

        The limit counts ticks, not seconds. If this process was suspended, the responses of the peer may still be
        unread at the first tick after it. A limit in seconds would then close a healthy connection.
        """
        if self._idle_ticks >= self._limits.idle_ticks:
            text = f"the peer has said nothing for {self._idle_ticks * self._limits.tick_seconds:g} s"
            self.abort(PeerRefused(PeerFault.TIMEOUT, text))
            return
        self._idle_ticks += 1
        if not self._write_paused:
            self.send_report()
        self._ticker = idle.call_later(self._limits.tick_seconds, self._tick)

    # --- events of the transport ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the handshake."""
        self._transport = cast("asyncio.Transport", transport)
        self._transport.set_write_buffer_limits(high=_WRITE_BUFFER_BYTES)
        self._transport.write(self._handshake.hello)

    def data_received(self, data: bytes) -> None:
        """Process the received bytes: the handshake first, then responses."""
        with SameTurn():  # the responses to forwarded writes leave at its end
            self._receive(data)

    def _receive(self, data: bytes) -> None:
        self._counters.received_bytes += len(data)
        self._idle_ticks = 0
        try:
            for payload in self._splitter.split(data):
                if self._is_authenticated:
                    self._handle_responses(payload)
                else:
                    self._authenticate(payload)
        except PeerRefused as refused:
            self.abort(refused)
            return
        if self._is_authenticated:
            self._on_heard()
        if self.is_ready:
            self._on_ready()
        self._close_if_idle()

    def _authenticate(self, payload: memoryview) -> None:
        proof, challenge = self._handshake.prove(payload)
        assert self._transport is not None
        self._transport.write(proof)
        self.peer = challenge.name
        self.request_limit_bytes = challenge.frame_limit_bytes
        self.has_snapshots = challenge.has_snapshots
        self._splitter.limit_bytes = RESPONSES_LIMIT_BYTES
        self._is_authenticated = True
        self._counters.connections += 1
        self._counters.open_connections += 1
        self._tick()
        if not self.authenticated.done():
            self.authenticated.set_result(None)

    def _handle_responses(self, payload: memoryview) -> None:
        for response in decode_responses(payload):
            if isinstance(response, GoAway):
                self._is_closing = True
                continue
            if isinstance(response, HandoverNotice):
                self._on_notice(response)
                continue
            found = self._handlers.pop(response.number, None)
            if found is None:
                raise PeerRefused(PeerFault.MALFORMED, f"a response to request {response.number}, which is not open")
            handler, size_bytes = found
            self._open_request_bytes -= size_bytes
            handler(response, was_sent=True)

    def connection_lost(self, exc: Exception | None) -> None:
        """Call the handlers of all open requests. Further calls do nothing."""
        if self.ended.done():
            return
        if self._ticker is not None:
            self._ticker.cancel()
        if self._is_authenticated:
            self._counters.open_connections -= 1
        self._is_authenticated = False
        lost = f"the connection was lost: {exc}" if exc else "the peer closed the connection"
        fault = self._fault or PeerRefused(PeerFault.UNREACHABLE, lost)
        handlers, self._handlers = self._handlers, {}
        for number, (handler, _) in handlers.items():
            handler(None, was_sent=number < self._sent)
        fail(self.authenticated, fault)
        self.ended.set_result(fault)

    def pause_writing(self) -> None:
        """Send no more requests: the peer reads more slowly than this replica writes."""
        self._write_paused = True

    def resume_writing(self) -> None:
        """Send requests again, from the next turn on, because the transport may call this method during a write."""
        self._write_paused = False
        self._loop.call_soon(self._on_ready)
