"""One call on a stream of HTTP/2: cuts its input into messages, and passes them to the handler.

A stream may send `STREAM_WINDOW_BYTES` unasked, and input counts as consumed only when the handler has got it. So a
client that sends faster than its handler works is slowed down. A larger message first gets a *grant*: room in the
`Intake` of its connection, and a window that is wide enough. Clients send the messages of all streams in turns, so
without grants, a hundred large requests would all be incomplete at the same time.
"""

from collections import OrderedDict
from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.errors import Overloaded
from sharedlogkv_replica.grpc_server.call import CallContext, Method, RpcCall
from sharedlogkv_replica.grpc_server.framing import (
    ANONYMOUS_LIMIT_BYTES,
    CONTENT_TYPE,
    PREFIX_BYTES,
    check_size,
    decompress,
    parse_length,
    render_trailers,
)
from sharedlogkv_replica.grpc_server.http2 import STREAM_WINDOW_BYTES, Headers
from sharedlogkv_replica.grpc_server.output import Http2Output, Responder
from sharedlogkv_replica.grpc_server.status import DEADLINE_EXCEEDED, HTTP_STATUSES, INTERNAL, StatusError
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.transfers import Room
from sharedlogkv_replica.service.session import Session

INPUT_LIMIT_BYTES: Final = 16 * 1024 * 1024
"""Limit of the input of one connection that no handler has got yet, unless single messages may be almost as large."""
UNREAD_LIMIT_BYTES: Final = 4 * 1024 * 1024
"""Limit of the unary responses of one connection that the client has not read. Above it, further unary calls wait."""
_UNREAD_SHARE_BYTES: Final = UNREAD_LIMIT_BYTES // 16
"""A response counts no more than this, so that a few large ones do not hold back the other calls."""

_GRANTS_BYTES: Final = 2 * 1024 * 1024  # above it, no further grant is given
_FIRST_WINDOW_BYTES: Final = 65_535  # a window shrinks by up to this much when the client accepts our settings
_MESSAGES_AT_ONCE: Final = 32
_STREAMS_AT_ONCE: Final = 16
_UNSUPPORTED_HEADERS: Final[Headers] = ((b":status", b"415"), (b"content-type", CONTENT_TYPE))
_NO_MEMORY: Final = "the replica is short of memory; retry later, or on another replica"


@final
class Intake:
    """The input of all streams of one connection that no handler has got yet.

    Attributes:
        limit_bytes: the limit of its size.
        held_bytes: its size.
        unread_bytes: size of the unary responses whose streams are still open.
        granted_bytes: size of the messages that have a grant.
        ungranted: streams that wait for a grant, the oldest first.
        ready: streams that continue as long work.
        postponed: unary calls that wait until `unread_bytes` is below its limit, the oldest first.
    """

    def __init__(self, context: CallContext, output: Http2Output, counters: PortCounters) -> None:
        self.context = context
        self.output = output
        self.counters = counters
        self.limit_bytes = max(INPUT_LIMIT_BYTES, 2 * context.message_limit_bytes)
        self.held_bytes = self.unread_bytes = self.granted_bytes = 0
        self.ungranted: OrderedDict[Http2Stream, None] = OrderedDict()
        self.ready: OrderedDict[Http2Stream, None] = OrderedDict()
        self.postponed: OrderedDict[Http2Stream, None] = OrderedDict()

    @property
    def may_continue(self) -> bool:
        """True if `continue_streams` has work."""
        return bool(self.ready) or (bool(self.postponed) and self.unread_bytes < UNREAD_LIMIT_BYTES)

    def continue_streams(self) -> None:
        """Continue some waiting streams, with one large message at most. This is long work."""
        held_bytes = self.held_bytes
        for _ in range(_STREAMS_AT_ONCE):
            if not self.may_continue:
                return
            stream = (self.ready or self.postponed).popitem(last=False)[0]
            stream.continue_as_long_work()
            if stream.is_compressed or held_bytes - self.held_bytes >= LARGE_BYTES:
                return

    def give_grants(self) -> None:
        """Give grants to waiting streams, as far as there is room."""
        while self.ungranted and self.granted_bytes <= _GRANTS_BYTES:
            self.ungranted.popitem(last=False)[0].take_grant()


@final
class Http2Stream:
    """One stream and its call. It implements `Carrier`.

    Attributes:
        call: the call.
        responder: the output.
        is_compressed: whether the client has announced messages in gzip's format.
    """

    __slots__ = (
        "_began_at", "_buffer", "_dropped_bytes", "_granted_bytes", "_intake", "_is_delivered", "_is_half_closed",
        "_needed_bytes", "_unread_bytes", "_window_bytes", "call", "is_compressed", "responder",
    )  # fmt: skip

    def __init__(self, intake: Intake, stream_id: int, route: Method, path: bytes, session: Session) -> None:
        self._intake = intake
        self._buffer: bytearray | None = None  # it begins with the prefix of a message
        self._needed_bytes = 0  # size of its first message with the prefix; 0 until the prefix is checked
        self._began_at = intake.context.clock.now  # of the wait for the rest of a message
        self._granted_bytes = self._unread_bytes = 0
        self._dropped_bytes = 0  # consumed only when the stream is closed, so that the client can't send more
        self._window_bytes = STREAM_WINDOW_BYTES
        self._is_half_closed = self._is_delivered = False  # delivered: the handler has got all input
        self.is_compressed = False
        self.responder = Responder(intake.output, stream_id)
        self.call = RpcCall(intake.context, self, route, path, session)

    @property
    def has_input(self) -> bool:
        """True if the stream holds input."""
        return bool(self._buffer)

    # --- events of the connection ---

    def receive(self, data: bytes, *, is_last: bool) -> None:
        """Take input, and deliver the messages that are complete."""
        call, intake = self.call, self._intake
        self._is_half_closed = is_last
        if call.is_ended:
            self._dropped_bytes += len(data)
            return
        is_whole_request = is_last and self._buffer is None and not call.route.client_streams
        if is_whole_request and _is_small_message(data) and intake.unread_bytes < UNREAD_LIMIT_BYTES:
            self._is_delivered = True  # the usual case, in short
            intake.output.http2.consume(self.responder.id, len(data))
            call.deliver(data[PREFIX_BYTES:])
            return
        if self._buffer is None:
            self._buffer = bytearray()
        if not self._buffer and call.route.client_streams:
            self._began_at = intake.context.clock.now
        self._buffer += data
        intake.held_bytes += len(data)
        if intake.held_bytes > intake.limit_bytes:
            self.refuse("too many requests of this connection are incomplete; send fewer large ones at a time")
        else:
            self._deliver(is_long_work=False)

    def continue_as_long_work(self) -> None:
        """Continue after a wait in the `Intake`."""
        if not self.call.route.server_streams:
            self.call.wake()
        self._deliver(is_long_work=True)

    def take_grant(self) -> None:
        """Let the client send the rest of a large message."""
        intake = self._intake
        self._granted_bytes = self._needed_bytes
        self._began_at = intake.context.clock.now
        intake.granted_bytes += self._granted_bytes
        window_bytes = 2 * self._needed_bytes + _FIRST_WINDOW_BYTES  # half may be consumed, and not yet given back
        if window_bytes > self._window_bytes:
            self._window_bytes = window_bytes
            intake.output.http2.widen(self.responder.id, window_bytes)
            intake.output.request_flush()

    def refuse(self, reason: str = _NO_MEMORY) -> None:
        """End the call for lack of room."""
        self._intake.counters.overloads += 1
        self.call.cancel(Overloaded(reason))

    def refuse_other_protocol(self) -> None:
        """End a request that is no gRPC call, with an HTTP status that its client understands."""
        self.responder.headers = _UNSUPPORTED_HEADERS
        self.call.finish(INTERNAL, "this port speaks only gRPC on HTTP/2; use HTTP/1.1 for other requests")

    def sweep(self, now: float) -> None:
        """End the call if it has exceeded a timeout."""
        call, limits = self.call, self._intake.context.limits
        if call.is_ended:
            return
        if call.route.client_streams:
            is_incomplete = self._buffer is not None and 0 < len(self._buffer) < max(self._needed_bytes, PREFIX_BYTES)
        else:
            is_incomplete = not self._is_half_closed
        is_late = is_incomplete and now - self._began_at > limits.body_timeout_seconds + limits.sweep_seconds
        if is_late and self not in self._intake.ungranted:
            reason = f"the request was not complete after {limits.body_timeout_seconds:g} s"
            call.cancel(StatusError(DEADLINE_EXCEEDED, reason))
        else:
            call.sweep(now)

    def close(self, error: BaseException) -> None:
        """Free everything, because the stream is closed. A call that is still open ends with `error`."""
        if not self.call.is_ended:
            self.call.cancel(error)
        self.responder.close()
        if self._dropped_bytes:
            self._intake.output.http2.consume(self.responder.id, self._dropped_bytes)
        self._intake.unread_bytes -= self._unread_bytes
        self.call.carrier = None  # breaks a reference cycle, which only the garbage collector would free

    # --- Carrier ---

    def write(self, parts: list[bytes], *, is_last: bool) -> None:
        """See `Carrier`."""
        size_bytes = self.responder.send(parts)
        if is_last:
            self._end_response(size_bytes)

    def write_lazily(self, size_bytes: int, pieces: Iterator[bytes], held_bytes: int) -> None:
        """See `Carrier`."""
        self.responder.send_lazily(size_bytes, pieces, held_bytes)
        self._end_response(size_bytes)

    def write_status(self, code: int, message: str) -> None:
        """See `Carrier`."""
        self.responder.end(render_trailers(code, message))
        self._end_input(HTTP_STATUSES[code])

    def is_blocked(self) -> bool:
        """See `Carrier`."""
        if self.call.route.server_streams:
            if not self.responder.is_behind():
                return False
            self.responder.on_caught_up = self._catch_up
            return True
        if self._intake.unread_bytes < UNREAD_LIMIT_BYTES:
            return False
        self._intake.postponed[self] = None
        return True

    def resume_input(self) -> None:
        """See `Carrier`."""
        if self._buffer is not None and not self._is_delivered:
            self._intake.ready[self] = None
            self._intake.output.request_flush()

    # --- helpers ---

    def _end_response(self, size_bytes: int) -> None:
        self._unread_bytes = min(size_bytes, _UNREAD_SHARE_BYTES)
        self._intake.unread_bytes += self._unread_bytes
        self.responder.end()
        self._end_input(200)

    def _catch_up(self) -> None:
        if not self.call.is_ended:
            self.call.wake()
            self.resume_input()

    def _deliver(self, *, is_long_work: bool) -> None:
        """Pass on what the handler may get now. Malformed input ends the call."""
        call = self.call
        try:
            for _ in range(_MESSAGES_AT_ONCE):
                buffer = self._buffer
                if buffer is None or self._is_delivered or not self._deliver_next(buffer, is_long_work=is_long_work):
                    return
            self.resume_input()
        except (StatusError, Overloaded) as error:
            call.cancel(error)

    def _deliver_next(self, buffer: bytearray, *, is_long_work: bool) -> bool:
        """Pass on the next message or the half-close. Return whether the following one may be passed on now."""
        call = self.call
        if not self._has_message(buffer):
            if self._is_half_closed and (buffer or not call.route.client_streams):
                raise StatusError(INTERNAL, "grpc: the request ends before its message is complete")
            if self._is_half_closed and not call.is_input_paused:
                self._is_delivered = True
                call.half_close()
            return False
        if not call.route.client_streams and len(buffer) > self._needed_bytes:
            raise StatusError(INTERNAL, "grpc: this method takes one message, and has got more")
        if not (call.route.client_streams or self._is_half_closed) or call.is_input_paused or self.is_blocked():
            return False
        is_costly = buffer[0] == 1 or self._needed_bytes >= LARGE_BYTES
        if is_costly and not is_long_work:
            self.resume_input()
            return False
        self._is_delivered = not call.route.client_streams
        call.deliver(self._take_message(buffer))
        if is_costly:
            self.resume_input()
        return not is_costly

    def _has_message(self, buffer: bytearray) -> bool:
        """Return whether the first message is complete. Check its prefix as soon as that has arrived."""
        if self._needed_bytes or len(buffer) < PREFIX_BYTES:
            return 0 < self._needed_bytes <= len(buffer)
        if buffer[0] > (1 if self.is_compressed else 0):
            raise StatusError(INTERNAL, f"grpc: a message has the compression flag {buffer[0]}, which does not fit")
        size_bytes = parse_length(bytes(buffer[:PREFIX_BYTES]))
        check_size(size_bytes, self._limit_bytes)
        self._needed_bytes = PREFIX_BYTES + size_bytes
        if len(buffer) >= self._needed_bytes:
            return True
        if 2 * self._needed_bytes > STREAM_WINDOW_BYTES:
            self._ask_for_grant(size_bytes)
        return False

    def _ask_for_grant(self, size_bytes: int) -> None:
        intake = self._intake
        if size_bytes >= LARGE_BYTES and not intake.output.account.has_room(Room.TRANSFER, intake.held_bytes):
            intake.counters.overloads += 1
            raise Overloaded(_NO_MEMORY)
        intake.ungranted[self] = None
        intake.give_grants()

    @property
    def _limit_bytes(self) -> int:
        context = self._intake.context
        is_known = self.call.caller is not None or context.guard.is_open
        return context.message_limit_bytes if is_known else ANONYMOUS_LIMIT_BYTES

    def _take_message(self, buffer: bytearray) -> bytes:
        is_compressed, message = buffer[0] == 1, bytes(buffer[PREFIX_BYTES : self._needed_bytes])
        self._intake.output.http2.consume(self.responder.id, self._needed_bytes)
        self._remove_input(buffer, self._needed_bytes)
        return decompress(message, self._limit_bytes) if is_compressed else message

    def _remove_input(self, buffer: bytearray, size_bytes: int) -> None:
        """Drop the first `size_bytes` of the input, and the grant of its first message."""
        intake = self._intake
        del buffer[:size_bytes]
        intake.held_bytes -= size_bytes
        intake.granted_bytes -= self._granted_bytes
        self._needed_bytes = self._granted_bytes = 0
        self._began_at = intake.context.clock.now
        intake.ungranted.pop(self, None)
        intake.give_grants()

    def _end_input(self, http_status: int) -> None:
        """Count the ended call, and drop its input."""
        intake, buffer = self._intake, self._buffer
        intake.counters.count_response(b"POST", http_status)
        if buffer is not None:
            self._buffer = None
            self._dropped_bytes += len(buffer)
            self._remove_input(buffer, len(buffer))
            intake.ready.pop(self, None)
        if intake.postponed:
            intake.postponed.pop(self, None)
        if not self._is_half_closed:
            self.responder.stop_input()


def _is_small_message(data: bytes) -> bool:
    """Return whether `data` is exactly one message that is not compressed, and that every caller may send."""
    size_bytes = len(data) - PREFIX_BYTES
    return 0 <= size_bytes <= ANONYMOUS_LIMIT_BYTES and data[0] == 0 and parse_length(data) == size_bytes
