"""Server side of one connection between replicas: the handshake, then requests in and responses out.

States: unauthenticated (handshake), authenticated (requests), ended. A client that breaks the protocol, does not prove
the secret or falls silent is refused. The server then writes one log line, counts the failure and closes this
connection.

Invariants:
    1. No request is decoded before the client has proved the secret.
    2. The number and size of open requests are limited. Beyond the limits the server reads no more from the connection.
       A client keeps to the same limits, so its reports are always read and answered.
    3. All responses of one turn of the event loop are sent in one write, if they fit one frame. No frame is encoded
       while the write buffer is full, because thousands of small requests may each have a result of megabytes.
    4. A write that was started is completed, even if its client has disconnected.
"""

import asyncio
import logging
import secrets
from collections.abc import Callable
from typing import cast, final

from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.aio.completion import CompletionQueue, Promise
from sharedlogkv_replica.core.writes.transactions import Transaction, WriteResult
from sharedlogkv_replica.errors import NoLeader, OutcomeUnknown, PeerFault, PeerRefused, ReplicaError
from sharedlogkv_replica.peers.frames import FrameSplitter, Outbox
from sharedlogkv_replica.peers.handshake import (
    HANDSHAKE_FRAME_LIMIT_BYTES,
    NONCE_BYTES,
    refusal_frame,
)
from sharedlogkv_replica.peers.messages import (
    GoAway,
    PeerRequest,
    PeerResponse,
    PieceRequest,
    ReportResponse,
    SnapshotRequest,
    WriteRequest,
    decode_requests,
)
from sharedlogkv_replica.peers.responses import response_bound_bytes, response_of
from sharedlogkv_replica.peers.server_state import PeerServerState
from sharedlogkv_replica.peers.snapshot_sender import SnapshotSender
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, PeerReport

logger = logging.getLogger(__name__)


@final
class _PeerWrite(PendingWrite):
    """A write that a peer has forwarded. `number` identifies its request."""

    __slots__ = ("number",)

    def __init__(self, transaction: Transaction, deadline: float, completions: CompletionQueue, number: int) -> None:
        super().__init__(transaction, deadline, completions)
        self.number = number


class PeerServerConnection(asyncio.Protocol):
    """Protocol object of one accepted connection.

    Attributes:
        peer: name of the client; empty before it has proved the secret.
    """

    def __init__(self, server: PeerServerState) -> None:
        self._server = server
        self._loop = asyncio.get_running_loop()
        self._activity = idle.find_activity()
        self._limits = server.limits
        self._counters = server.counters
        self._transport: asyncio.Transport
        self._handshake = server.begin_handshake()
        self._splitter = FrameSplitter(limit_bytes=HANDSHAKE_FRAME_LIMIT_BYTES)
        self._outbox = Outbox()
        self._completions = CompletionQueue(self._flush)  # the answers to a batch leave in one frame, at once
        self._on_written: Callable[[Promise[WriteResult]], None] = self._finish  # bound once for all writes
        self._snapshot: SnapshotSender | None = None
        self._next = 0  # number of the next request
        self._open_requests = 0
        self._open_request_bytes = 0
        self._read_paused = False
        self._write_paused = False
        self._is_authenticated = False
        self._takes_notices = False
        self._ended = False
        self._idle_ticks = 0
        self._stalled_ticks = 0
        self.peer = ""

    # --- events of the transport ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register the connection, or refuse it if there are too many."""
        self._transport = cast("asyncio.Transport", transport)
        if not self._server.enter(self):
            self._refuse(PeerRefused(PeerFault.TOO_MANY_CONNECTIONS, "too many connections are open on the peer port"))

    def data_received(self, data: bytes) -> None:
        """Process the received bytes: the handshake first, then requests."""
        if self._ended:
            return
        self._counters.received_bytes += len(data)
        try:
            for payload in self._splitter.split(data):
                if self._is_authenticated:
                    self._idle_ticks = 0
                    self._handle(decode_requests(payload))
                else:
                    self._authenticate(payload)
        except PeerRefused as refused:
            self._refuse(refused)
            return
        self._pause_or_resume_reading()

    def connection_lost(self, _: Exception | None) -> None:
        """Remove the connection. Its open writes continue."""
        if self._is_authenticated:
            self._counters.open_connections -= 1
            self._server.on_peer_lost()
        if self._snapshot is not None:
            self._snapshot.close()
            self._snapshot = None
        self._ended = True
        self._server.leave(self)

    def pause_writing(self) -> None:
        """Stop reading requests: the client reads its responses too slowly."""
        self._write_paused = True
        if self._snapshot is not None:
            self._snapshot.is_writable.clear()
        self._stalled_ticks = 0
        self._pause_or_resume_reading()

    def resume_writing(self) -> None:
        """Continue in the next turn of the loop, because the transport may call this method during a write."""
        self._write_paused = False
        if self._snapshot is not None:
            self._snapshot.is_writable.set()
        self._loop.call_soon(self._resume)

    def _resume(self) -> None:
        self._flush()
        self._pause_or_resume_reading()

    # --- handshake ---

    def _authenticate(self, payload: memoryview) -> None:
        if not self._handshake.is_challenged:
            nonce = secrets.token_bytes(NONCE_BYTES)
            limit_bytes = self._server.frame_limit_bytes
            self._transport.write(self._handshake.challenge(payload, nonce=nonce, frame_limit_bytes=limit_bytes))
            return
        self.peer = self._handshake.verify(payload)
        self._is_authenticated = True
        self._splitter.limit_bytes = self._server.frame_limit_bytes
        self._counters.connections += 1
        self._counters.open_connections += 1
        self._server.mark_authenticated(self)
        logger.info("a peer has connected", extra={"peer": self.peer})
        if self._server.stopping:
            self.send_go_away()

    def _refuse(self, refused: PeerRefused) -> None:
        """Log and count the fault, and close the connection. An unauthenticated client is told the reason."""
        if self._ended:
            return
        self._counters.failures[refused.fault] += 1
        address = self._transport.get_extra_info("peername")
        logger.warning(
            "refused a peer",
            extra={
                "peer": self.peer,
                "address": str(address[0]) if address else "",
                "fault": refused.fault.value,
                "detail": str(refused),
            },
        )
        self._ended = True
        if self._is_authenticated:
            self._transport.abort()
        else:
            self._transport.write(refusal_frame(refused))
            self._transport.close()

    # --- requests and responses ---

    def _handle(self, requests: list[PeerRequest]) -> None:
        """Carry out the requests of one frame. Respond to each one at once, or when its result is known."""
        now, is_stopping, write = self._loop.time(), self._server.stopping, self._server.leader.write
        self._counters.requests += len(requests)
        for request in requests:
            number, self._next = self._next, self._next + 1
            if not isinstance(request, WriteRequest):
                self._handle_other(number, request)
            elif is_stopping:
                self._send(response_of(number, NoLeader("the leader stops")))
            else:
                pending = _PeerWrite(request.transaction, now + request.timeout_seconds, self._completions, number)
                self._open_requests += 1
                self._open_request_bytes += pending.size_bytes
                pending.add_done_callback(self._on_written)
                write(pending)
        if self._open_request_bytes:  # writes take memory, even if none of them reaches the log
            self._activity.note()

    def _handle_other(self, number: int, request: PeerRequest) -> None:
        assert not isinstance(request, WriteRequest)
        if isinstance(request, PeerReport):
            self._takes_notices = request.takes_notices
            self._server.on_report(self.peer, request)
            self._send(ReportResponse(number, self._server.leader.is_stalled, self._server.summarize_map()))
        elif isinstance(request, (SnapshotRequest, PieceRequest)):
            self._open_requests += 1
            self._ask_donor(number, request)
        else:
            self._open_requests += 1
            self._server.ask_leader(number, request, self._respond)

    def _ask_donor(self, number: int, request: SnapshotRequest | PieceRequest) -> None:
        donor = self._server.donor
        if isinstance(request, SnapshotRequest) and self._snapshot is None and donor is not None:
            self._snapshot = SnapshotSender(donor, self.peer, number, request.terms, respond=self._respond)
        elif isinstance(request, PieceRequest) and self._snapshot is not None:
            self._snapshot.ask_for_piece(number)
        else:
            raise PeerRefused(PeerFault.MALFORMED, "the peer asks for a second snapshot, or for a piece of none")

    def _respond(self, response: PeerResponse) -> None:
        """Send a response from `PeerServerState.ask_leader`, or from the `SnapshotSender`."""
        self._open_requests -= 1
        self._send(response)
        self._pause_or_resume_reading()

    def _finish(self, written: Promise[WriteResult]) -> None:
        """Respond to a `WriteRequest`. The `CompletionQueue` flushes after its last callback."""
        assert isinstance(written, _PeerWrite)
        self._open_requests -= 1
        self._open_request_bytes -= written.size_bytes
        if self._ended:
            return
        result = written.value
        response = response_of(written.number, _error_of(written) if result is None else result)
        self._outbox.add(response, response_bound_bytes(response))
        if self._read_paused:
            self._pause_or_resume_reading()

    def _send(self, response: PeerResponse) -> None:
        if self._outbox.add(response, response_bound_bytes(response)):
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        while self._outbox and not (self._write_paused or self._ended or self._transport.is_closing()):
            frame = self._outbox.pop_frame()
            self._counters.sent_bytes += len(frame)
            self._transport.write(frame)

    def _pause_or_resume_reading(self) -> None:
        """Read from the connection only while the open requests and the client's speed allow it."""
        if self._ended or self._transport.is_closing():
            return
        pause = (
            self._write_paused
            or self._open_requests > self._limits.open_requests
            # A client may exceed its limit by the last request.
            or self._open_request_bytes > self._limits.open_request_bytes + self._server.frame_limit_bytes
        )
        if pause != self._read_paused:
            self._read_paused = pause
            if pause:
                self._transport.pause_reading()
            else:
                self._idle_ticks = 0
                self._transport.resume_reading()

    def send_notice(self, notice: HandoverNotice) -> None:
        """Send the notice at once, if the client can decode it."""
        if self._takes_notices:
            self._outbox.add(notice)
            self._flush()

    # --- ending ---

    def send_go_away(self) -> None:
        """Ask the client to send no more requests. Close the connection at once if it is not authenticated."""
        if not self._is_authenticated:
            self.abort()
        elif self._outbox.add(GoAway()):
            self._loop.call_soon(self._flush)

    def abort(self) -> None:
        """Close the connection at once."""
        self._ended = True
        self._transport.abort()

    def tick(self) -> None:
        """Close the connection if the client is silent, or reads no responses. Called every `tick_seconds`."""
        seconds = self._limits.tick_seconds
        self._idle_ticks += not self._read_paused
        self._stalled_ticks += self._write_paused
        if not self._is_authenticated:
            if self._idle_ticks * seconds > self._limits.handshake_seconds:
                self._refuse(
                    PeerRefused(PeerFault.TIMEOUT, "a connection to the peer port did not prove the secret in time")
                )
        elif self._idle_ticks > self._limits.idle_ticks:
            self._refuse(
                PeerRefused(PeerFault.TIMEOUT, f"the peer has said nothing for {self._idle_ticks * seconds:g} s")
            )
        elif self._stalled_ticks > self._limits.idle_ticks:
            self._refuse(
                PeerRefused(PeerFault.SLOW, f"the peer took no answer for {self._stalled_ticks * seconds:g} s")
            )


def _error_of(failed: PendingWrite) -> BaseException:
    """Return the error with which a write has ended. Log it if it is a bug."""
    error = OutcomeUnknown("the leader gave the write up") if failed.cancelled() else failed.exception()
    assert error is not None, "the write has failed"
    if not isinstance(error, ReplicaError):
        logger.error("a peer's write failed on a bug", exc_info=error)
    return error
