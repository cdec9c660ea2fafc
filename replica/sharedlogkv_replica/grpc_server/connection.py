"""One HTTP/2 connection, with gRPC calls and other requests.

    transport -> `Http2` -> `Http2Stream` -> `RpcCall` -> handler -> `Responder` -> `Http2Output` -> transport

Every event ends in `_flush`, which writes what is ready, and puts all further work into the queues of `Transfers`.

A connection ends gracefully in two steps (RFC 9113 section 6.8). A first GOAWAY tells the client to use another
connection for new calls. When the client has answered the PING behind it, no call is on its way any more, and the final
GOAWAY follows. The connection then ends with its last call.

Invariants:
    1. All small responses made in one turn of the event loop leave in one write.
    2. Input is parsed for about one slice at a time (`aio/long_work.py`). Reading pauses until the rest is parsed.
    3. Reading goes on while the client is behind, because its cancellations and keepalives must get through. It pauses
       if the client sends `_UNANSWERED_BYTES` without reading anything.
    4. The memory budget knows the input and the output that the connection holds (`_count_memory`).
    5. A bad or slow call ends alone, because a proxy shares the connection among its clients. The connection ends only
       for what it does as a whole: broken frames, a flood of PINGs, no valid credentials, or no reading at all.
"""

from collections.abc import Callable
from typing import Final, final

from sharedlogkv_replica.aio import clock, same_turn
from sharedlogkv_replica.aio.half_close import half_close
from sharedlogkv_replica.aio.listener import Listener
from sharedlogkv_replica.aio.long_work import SLICE_SECONDS
from sharedlogkv_replica.core.health.memory_budget import Shortage
from sharedlogkv_replica.core.moves import Cause
from sharedlogkv_replica.grpc_server.call import CallContext, RpcCall
from sharedlogkv_replica.grpc_server.header_decoder import Fields
from sharedlogkv_replica.grpc_server.http2 import Http2
from sharedlogkv_replica.grpc_server.intake import Http2Stream, Intake
from sharedlogkv_replica.grpc_server.libraries import GO_CLIENT_FIELD, USER_AGENT_FIELD, survives_goaway
from sharedlogkv_replica.grpc_server.output import Http2Output
from sharedlogkv_replica.grpc_server.status import CANCELLED, StatusError
from sharedlogkv_replica.grpc_server.stream import GrpcStream, is_grpc
from sharedlogkv_replica.ports.connection import ServedConnection
from sharedlogkv_replica.ports.ledger import MESSAGE_WORK, TransferLedger
from sharedlogkv_replica.ports.state import PortState
from sharedlogkv_replica.ports.transfers import Room
from sharedlogkv_replica.service.session import Session

MAX_CALLS: Final = 10_000
"""Limit of the calls of one connection. A cancelled call counts until its write has ended."""
MIN_CALLS: Final = 100
"""Number of calls that a connection may have in any shortage of memory."""
MAX_CONTROL_FRAMES: Final = 1000
"""Limit of the PING and SETTINGS frames between two sweeps, beyond one for each write with a response."""
YOUNG_SECONDS: Final = 5.0
"""Minimum age for a move. It exceeds the duration of a move, and is below the pause between two moves."""

_CHUNK_BYTES: Final = 4096  # at most about a hundred requests
_UNANSWERED_BYTES: Final = 256 * 1024
_GONE: Final = StatusError(CANCELLED, "context canceled")


@final
class Http2Connection(ServedConnection):
    """Protocol object of one connection, from its preface on. It implements `Http2Listener`.

    Args:
        server: limits, clock and counters.
        context: the methods.
        connections: the open connections of the server. This one adds and removes itself.
        session: the client. The connection is already counted, and known to the guard.
        field_names: the header fields that the streams read.
        open_other: returns the stream of a request that is no gRPC call.
    """

    def __init__(
        self,
        server: PortState,
        context: CallContext,
        connections: Listener[ServedConnection],
        session: Session,
        *,
        field_names: frozenset[bytes],
        open_other: Callable[[Intake, int, Fields], Http2Stream],
    ) -> None:
        super().__init__(server)
        self._server = server
        self._context = context
        self._open = open_other
        self._connections = connections
        self._session = session
        self._transport = session.transport
        self._ledger = TransferLedger(server.transfers, session)
        self._http2 = Http2(streams=MAX_CALLS, names=field_names, head_bytes=server.limits.head_bytes)
        self._output = Http2Output(self._transport, self._http2, self._ledger, server.counters, self._flush_soon)
        self._intake = Intake(context, self._output, server.counters, session)
        self._streams: dict[int, Http2Stream] = {}
        self._orphans: list[RpcCall] = []  # cancelled calls whose writes go on
        self._user_agent = b""  # of the latest request
        self._resumes_streams = True  # all requests have come from etcd's Go client

        self._unparsed = b""
        self._parsed_bytes = 0  # of `_unparsed`
        self._unanswered_bytes = 0  # input since the output was paused
        self._is_read_paused = False
        self._handlers_bytes = 0  # memory that waiting calls keep in use, at the last sweep
        self._control_frames = 0

        self._has_settings = self._is_pinged = self._is_ending = self._has_final_goaway = False
        self._heard_at = self._unread_since = self._began_at = server.clock.now
        self._taken_bytes = 0  # `Http2Output.taken_bytes` at the last sweep
        self._went_away_at: float | None = None
        self._closed_at: float | None = None
        connections.add(self)

    # --- the transport's events ---

    def data_received(self, data: bytes) -> None:
        """Answer what can be answered now."""
        self._note_input(len(data))
        if self._budget.transfer_bytes:
            self._transfers.end_overdraft()
        if self._closed_at is None:
            self._heard_at, self._is_pinged = self._clock.now, False
            self._unparsed += data
            self._parse()

    def eof_received(self) -> bool:
        """Close the connection. A client of HTTP/2 that sends nothing can't open its windows either."""
        return False

    def connection_lost(self, _: Exception | None) -> None:
        """Free everything. Reads in progress are cancelled. Writes are not, because the client asked for them."""
        self._connections.discard(self)
        self._context.guard.discard(self._session)
        self._counters.open_connections -= 1
        self._server.closed_work += self.work
        self._drop_everything()

    def pause_writing(self) -> None:
        """Make no more messages of streams until the client has read the earlier ones."""
        self._output.is_paused = True

    def resume_writing(self) -> None:
        """Continue after this call has returned, because the transport may call this from within a write."""
        self._output.is_paused = False
        self._unanswered_bytes = 0
        self._output.request_flush()

    # --- input ---

    def _parse(self) -> None:
        """Parse input for one slice at most, and send the responses."""
        http2, output, data = self._http2, self._output, self._unparsed
        output.expect_flush()
        deadline = clock.slice_time() + SLICE_SECONDS
        while self._parsed_bytes < len(data) and self._unanswered_bytes < _UNANSWERED_BYTES:
            chunk = data[self._parsed_bytes : self._parsed_bytes + _CHUNK_BYTES]
            self._parsed_bytes += len(chunk)
            if output.is_paused:
                self._unanswered_bytes += len(chunk)
            http2.receive(chunk)
            http2.dispatch(self)
            if http2.is_closed or (self._parsed_bytes < len(data) and clock.slice_time() >= deadline):
                break
        if self._parsed_bytes >= len(data):
            self._unparsed, self._parsed_bytes = b"", 0
        self._flush()

    def on_request(self, stream_id: int, fields: Fields) -> None:
        """Begin a call, or refuse it."""
        intake = self._intake
        stream = GrpcStream(intake, stream_id, fields) if is_grpc(fields) else self._open(intake, stream_id, fields)
        self._streams[stream_id] = stream
        self._ledger.work += MESSAGE_WORK
        self._user_agent = fields.get(USER_AGENT_FIELD, b"")
        self._resumes_streams = self._resumes_streams and GO_CLIENT_FIELD in fields
        if self._server.draining:
            self._go_away()
        calls = len(self._streams) + len(self._orphans)
        if calls > MAX_CALLS:
            stream.refuse(f"a connection may have {MAX_CALLS} calls, including cancelled writes that go on")
        elif calls > MIN_CALLS and self._budget.shortage is not Shortage.NONE:
            stream.refuse()
        else:
            if self._is_ending:
                stream.stop()
            stream.begin()

    def on_data(self, stream_id: int, data: bytes, is_last: bool) -> None:
        """See `Http2Listener`."""
        stream = self._streams.get(stream_id)
        if stream is None:
            self._http2.consume(stream_id, len(data))
        else:
            stream.receive(data, is_last=is_last)

    def on_stream_closed(self, stream_id: int) -> None:
        """See `Http2Listener`."""
        stream = self._streams.pop(stream_id, None)
        if stream is not None:
            call = stream.find_call()
            stream.close(_GONE)
            if call is not None and call.is_working:
                self._orphans.append(call)

    def on_window(self, stream_id: int) -> None:
        """See `Http2Listener`."""
        stream = self._streams.get(stream_id)
        if stream is not None:
            self._output.unpark(stream.responder)

    def on_settings(self, *, changes_windows: bool) -> None:
        """See `Http2Listener`."""
        self._has_settings = True
        if changes_windows:
            self._output.unpark_all()
        self._count_control_frame()

    def on_ping(self, *, is_answer: bool) -> None:
        """See `Http2Listener`."""
        if is_answer and self._went_away_at is not None:
            self._send_final_goaway()
        self._count_control_frame()

    def _count_control_frame(self) -> None:
        """Count a PING or SETTINGS frame, and end the connection if there are too many.

        Each write with a response allows one more frame, because gRPC's clients measure the bandwidth with PINGs.
        """
        self._control_frames += 1
        if self._control_frames > MAX_CONTROL_FRAMES + self._output.data_writes:
            self._http2.end_flood()
            self._parsed_bytes = len(self._unparsed)

    # --- output ---

    def _flush_soon(self) -> None:
        same_turn.call_soon(self._flush)

    def _flush(self) -> None:
        """Write the frames that are ready, and arrange for all that is left."""
        if self._closed_at is not None:
            return
        output, ledger = self._output, self._ledger
        output.flush()
        self._http2.dispatch(self)
        if self._http2.is_closed:
            self._close()
            return
        if output.has_more:  # this frees memory, so it must not wait for the budget
            ledger.add(self._flush, Room.NONE)
        if output.may_continue:
            ledger.add(self._continue_output, Room.PIECE)
        if self._intake.may_continue:
            ledger.add(self._continue_calls, Room.NONE)
        if self._unparsed or self._is_read_paused:
            self._pause_or_resume_reading()
        self._count_memory()

    def _continue_output(self) -> None:
        self._output.expect_flush()
        self._output.continue_streams()
        self._flush()
        self._transfers.resume()  # a part that is sent leaves room

    def _continue_calls(self) -> None:
        self._output.expect_flush()
        self._intake.continue_streams()
        self._flush()

    def _pause_or_resume_reading(self) -> None:
        pause = bool(self._unparsed)
        if pause and self._unanswered_bytes < _UNANSWERED_BYTES:
            self._ledger.add(self._parse, Room.NONE)
        if pause != self._is_read_paused and not self._transport.is_closing():
            self._is_read_paused = pause
            if pause:
                self._transport.pause_reading()
            else:
                self._transport.resume_reading()

    # --- memory ---

    def _count_memory(self) -> None:
        """Tell the budget what this connection holds. A `Responder` counts its backlog itself."""
        if self._closed_at is not None:
            self._set_held(0)
            return
        held_bytes = len(self._unparsed) + self._intake.held_bytes + self._output.held_bytes + self._handlers_bytes
        self._set_held(held_bytes, is_waiting=self._output.is_waiting_for_client)

    def _count_waiting_bytes(self) -> None:
        now = self._clock.now
        self._handlers_bytes = sum([stream.count_waiting_bytes(now) for stream in self._streams.values()])
        self._count_memory()

    def end_transfer(self) -> None:
        """See `Holder`. End the calls that hold input, or whose output is not read.

        The connection itself is cut only if it still holds memory, and its client reads no stream at all or the budget
        is overdrawn.
        """
        output = self._output
        is_stalled = output.is_stalled and output.taken_bytes == self._taken_bytes  # since the last sweep
        for stream in list(self._streams.values()):
            if stream.responder.has_unsent and (is_stalled or stream.responder.lacks_window):
                stream.reset()
            elif stream.has_input:
                stream.refuse()
        self._count_waiting_bytes()
        self._flush()
        if self._is_holder and ((is_stalled and output.is_stalled) or self._budget.is_overdrawn()):
            self._counters.overloads += 1
            self._cut()

    # --- ending ---

    def _go_away(self) -> None:
        if self._went_away_at is None:
            self._went_away_at = self._clock.now
            self._http2.go_away(is_final=False)
            self._http2.ping()
            self._output.request_flush()

    def _send_final_goaway(self) -> None:
        if not self._has_final_goaway:
            self._has_final_goaway = True
            self._http2.go_away(is_final=True)
            self._output.request_flush()

    def _drop_everything(self) -> None:
        """Forget all input and output, and cancel the calls."""
        if self._closed_at is not None:
            return
        self._closed_at = self._clock.now
        self._output.close()
        self._unparsed, self._parsed_bytes = b"", 0
        while self._streams:
            self._streams.popitem()[1].close(_GONE)
        self._orphans.clear()
        for job in (self._parse, self._flush, self._continue_output, self._continue_calls):
            self._transfers.discard(job)
        self._count_memory()
        self._transfers.resume()

    def _close(self) -> None:
        """End the output, and drop further input until the client closes, so that no reset overtakes the GOAWAY."""
        self._drop_everything()
        self._pause_or_resume_reading()
        half_close(self._transport)

    def finish(self) -> None:
        """Send the client elsewhere, end the calls that may stay open for any time, and answer the others."""
        self._is_ending = True
        self._go_away()
        for stream in list(self._streams.values()):
            stream.stop()

    def measure_pinned_share(self) -> float:
        """See `ServedConnection`. The long calls always stay."""
        ledger = self._ledger
        return ledger.stream_work / max(1, ledger.stream_work + ledger.unary_work) if self._may_go_away() else 1.0

    def has_unresumable_stream(self) -> bool:
        """See `ServedConnection`."""
        return not self._resumes_streams and self._has_long_call()

    def is_too_young(self) -> bool:
        """See `ServedConnection`. grpc-js repeats a call that a GOAWAY has refused, but only once."""
        return self._clock.now - self._began_at < YOUNG_SECONDS

    def can_move(self, cause: Cause) -> bool:
        """See `ServedConnection`. A move of a connection with a long call frees no connection."""
        if self._went_away_at is not None or self._closed_at is not None or not self._may_go_away():
            return False
        return not (self.is_too_young() or (cause is Cause.COUNT and self._has_long_call()))

    def move(self) -> None:
        """See `ServedConnection`. Only new calls move."""
        self._go_away()

    def _may_go_away(self) -> bool:
        # Open calls keep this connection, so its user must have room for a second one.
        usage = self._session.usage
        lacks_room = bool(self._streams) and usage is not None and 0 < usage.connection_limit < 2 * usage.connections
        return survives_goaway(self._user_agent) and not lacks_room

    def _has_long_call(self) -> bool:
        calls = (stream.find_call() for stream in self._streams.values())
        return any(call is not None and call.route.is_long for call in calls)

    def _has_unanswered_write(self) -> bool:
        return any(stream.is_working for stream in self._streams.values())

    # --- timeouts ---

    def sweep(self) -> None:
        """End the calls and the connection if they exceeded a timeout; called every `Limits.sweep_seconds`.

        The coarse clock may have been late by a sweep when a wait began. No timeout may take effect early.
        """
        limits, now = self._limits, self._clock.now
        late = now - limits.sweep_seconds
        if self._closed_at is not None:
            timeout_seconds = limits.stall_timeout_seconds if self._output.is_paused else limits.linger_seconds
            if late - self._closed_at > timeout_seconds:
                self._cut()
            return
        self._sweep_calls(now)
        if self._http2.answer_probe():
            self._output.request_flush()
        self._control_frames = self._output.data_writes = 0
        overdue_seconds = self._context.guard.unauthenticated_seconds(self._session) - limits.sweep_seconds
        overdue_seconds -= limits.authentication_timeout_seconds
        if overdue_seconds > 0:  # gracefully at first, because a client may connect long before its first call
            self._go_away()
        if self._went_away_at is not None and late - self._went_away_at > limits.linger_seconds:
            self._send_final_goaway()
        has_no_preface = not self._has_settings and late - self._began_at > limits.head_timeout_seconds
        if overdue_seconds > limits.linger_seconds or has_no_preface:
            self.abort()
        elif self._is_client_gone(now):
            self._counters.slow_client_aborts += 1
            self._cut()

    def _sweep_calls(self, now: float) -> None:
        self._orphans = [call for call in self._orphans if call.is_working]
        for stream in list(self._streams.values()):
            stream.sweep(now)
        self._count_waiting_bytes()

    def _is_client_gone(self, now: float) -> bool:
        """Return whether the client has stopped reading, or has not answered a PING after a long silence."""
        limits, output = self._limits, self._output
        if not output.is_stalled or output.taken_bytes != self._taken_bytes:
            self._taken_bytes, self._unread_since = output.taken_bytes, now
        if output.is_paused:
            self._heard_at = now  # a PING would not reach the client
        if not self._is_pinged and now - self._heard_at > limits.idle_timeout_seconds:
            self._is_pinged, self._heard_at = True, now
            self._http2.ping()
            output.request_flush()
        waits_since = min(self._unread_since, self._heard_at) if self._is_pinged else self._unread_since
        return now - waits_since > limits.stall_timeout_seconds
