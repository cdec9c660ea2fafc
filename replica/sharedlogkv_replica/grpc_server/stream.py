"""One gRPC call on a stream of HTTP/2: cuts its input into messages, and passes them to the handler."""

from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.errors import Overloaded, printable
from sharedlogkv_replica.grpc_server.call import RpcCall, parse_authorization, unary
from sharedlogkv_replica.grpc_server.framing import (
    ACCEPT_ENCODING,
    ANONYMOUS_LIMIT_BYTES,
    CONTENT_TYPE,
    PREFIX_BYTES,
    check_size,
    decompress,
    find_limit_bytes,
    parse_length,
    parse_timeout,
    render_trailers,
)
from sharedlogkv_replica.grpc_server.header_decoder import TOO_LARGE, Fields
from sharedlogkv_replica.grpc_server.intake import UNREAD_LIMIT_BYTES, Http2Stream, Intake
from sharedlogkv_replica.grpc_server.status import (
    HTTP_STATUSES,
    INTERNAL,
    RESOURCE_EXHAUSTED,
    UNIMPLEMENTED,
    StatusError,
)
from sharedlogkv_replica.ports.ledger import MESSAGE_WORK

GRPC_FIELDS: Final = frozenset(
    b":method :path :authority host content-type grpc-timeout grpc-encoding token authorization".split()
)
"""The header fields that a call reads, beside `Api.metadata_names`."""

_MESSAGES_AT_ONCE: Final = 32
_NO_METHOD: Final = unary("", lambda _call, _request: None)  # of the calls that are refused for their path


def is_grpc(fields: Fields) -> bool:
    """Return whether a request is a gRPC call."""
    return fields.get(b":method", b"") == b"POST" and fields.get(b"content-type", b"").startswith(CONTENT_TYPE)


@final
class GrpcStream(Http2Stream):
    """One stream and its call. It implements `Carrier`. A call whose header is not valid has ended from the start."""

    __slots__ = ("_buffer", "_call", "_is_delivered")

    def __init__(self, intake: Intake, stream_id: int, fields: Fields) -> None:
        super().__init__(intake, stream_id)
        self._buffer: bytearray | None = None  # it begins with the prefix of a message
        self._is_delivered = False  # the handler has got all input
        context, path = intake.context, fields.get(b":path", b"")
        call = self._call = RpcCall(context, self, context.methods.get(path, _NO_METHOD), path, intake.session)
        call.authority = fields.get(b":authority") or fields.get(b"host", b"")
        call.authorization = parse_authorization(fields.get(b"token") or fields.get(b"authorization"))
        for name in context.api.metadata_names:
            if name in fields:
                call.metadata[name] = fields[name]
        try:
            self._check_header(fields)
        except StatusError as error:
            call.fail(error)

    def _check_header(self, fields: Fields) -> None:
        call, timeout, encoding = self._call, fields.get(b"grpc-timeout"), fields.get(b"grpc-encoding")
        if TOO_LARGE in fields:
            limit_bytes = self._intake.context.limits.head_bytes
            raise StatusError(RESOURCE_EXHAUSTED, f"the path, the authority and the token exceed {limit_bytes} bytes")
        if call.route is _NO_METHOD:
            raise StatusError(UNIMPLEMENTED, f"unknown method {printable(call.method, 200)}")
        if timeout:
            call.deadline = clock.monotonic() + parse_timeout(timeout)
        if encoding and encoding != b"identity":
            if encoding != b"gzip":
                self.responder.headers += ACCEPT_ENCODING
                reason = f'grpc: Decompressor is not installed for grpc-encoding "{printable(encoding)}"'
                raise StatusError(UNIMPLEMENTED, reason)
            self.is_compressed = True

    # --- Http2Stream ---

    def find_call(self) -> RpcCall | None:
        """See `Http2Stream`."""
        return self._call

    def begin(self) -> None:
        """See `Http2Stream`."""
        self._call.admit()

    def receive(self, data: bytes, *, is_last: bool) -> None:
        """See `Http2Stream`."""
        call, intake = self._call, self._intake
        self._is_half_closed = is_last
        if call.is_ended:
            self._dropped_bytes += len(data)
            return
        is_whole_request = is_last and self._buffer is None and not (call.route.client_streams or call.is_input_paused)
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
        self._add_input(len(data))
        self._deliver(is_long_work=False)
        self._limit_input()

    def continue_as_long_work(self) -> None:
        """See `Http2Stream`."""
        if not self._call.route.server_streams:
            self._call.wake()
        self._deliver(is_long_work=True)

    def _awaits_input(self) -> bool:
        if self._call.route.client_streams:
            return not self._call.is_input_paused and 0 < self._input_bytes < max(self._needed_bytes, PREFIX_BYTES)
        return not self._is_half_closed

    def _drop_call(self, error: BaseException) -> None:
        if not self._call.is_ended:
            self._call.cancel(error)
        self._call.carrier = None  # breaks a reference cycle, which only the garbage collector would free

    # --- Carrier ---

    def write(self, parts: list[bytes], *, is_last: bool) -> None:
        """See `Carrier`."""
        size_bytes = self.responder.send(parts)
        if is_last:
            self._end_response(size_bytes)
        elif self._call.route.is_long:
            self._intake.output.ledger.stream_work += MESSAGE_WORK + size_bytes

    def write_lazily(self, size_bytes: int, pieces: Iterator[bytes], held_bytes: int) -> None:
        """See `Carrier`."""
        self.responder.send_lazily(size_bytes, pieces, held_bytes)
        self._end_response(size_bytes)

    def write_status(self, code: int, message: str) -> None:
        """See `Carrier`."""
        self.responder.end(render_trailers(code, message))
        self._end_call(HTTP_STATUSES[code])

    def is_blocked(self) -> bool:
        """See `Carrier`."""
        if not self._call.route.server_streams:
            return self._is_postponed()
        if not self.responder.is_behind():
            return False
        self.responder.on_caught_up = self._catch_up
        return True

    def resume_input(self) -> None:
        """See `Carrier`."""
        if self._buffer is not None and not self._is_delivered:
            self._continue_later()

    # --- helpers ---

    def _end_response(self, size_bytes: int) -> None:
        self._intake.output.ledger.unary_work += MESSAGE_WORK + size_bytes
        self._count_unread(size_bytes)
        self.responder.end()
        self._end_call(200)

    def _end_call(self, http_status: int) -> None:
        self._intake.counters.count_response(b"POST", http_status)
        self._buffer = None
        self._end_input()
        if not self._is_half_closed:
            self.responder.stop_input()

    def _catch_up(self) -> None:
        if not self._call.is_ended:
            self._call.wake()
            self.resume_input()

    def _deliver(self, *, is_long_work: bool) -> None:
        """Pass on what the handler may get now. Malformed input ends the call."""
        call = self._call
        try:
            for _ in range(_MESSAGES_AT_ONCE):
                buffer = self._buffer
                if buffer is None or self._is_delivered or call.is_input_paused:
                    return
                if not self._deliver_next(buffer, is_long_work=is_long_work):
                    return
            self.resume_input()
        except (StatusError, Overloaded) as error:
            call.cancel(error)

    def _deliver_next(self, buffer: bytearray, *, is_long_work: bool) -> bool:
        """Pass on the next message or the half-close. Return whether the following one may be passed on now."""
        call = self._call
        if not self._has_message(buffer):
            if self._is_half_closed and (buffer or not call.route.client_streams):
                raise StatusError(INTERNAL, "grpc: the request ends before its message is complete")
            if self._is_half_closed:
                self._is_delivered = True
                call.half_close()
            return False
        if not call.route.client_streams and len(buffer) > self._needed_bytes:
            raise StatusError(INTERNAL, "grpc: this method takes one message, and has got more")
        if not (call.route.client_streams or self._is_half_closed) or self.is_blocked():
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
        if len(buffer) < PREFIX_BYTES + size_bytes:
            self._expect(PREFIX_BYTES + size_bytes)
            return False
        self._needed_bytes = PREFIX_BYTES + size_bytes
        return True

    @property
    def _limit_bytes(self) -> int:
        context = self._intake.context
        return find_limit_bytes(context.guard, self._call, context.message_limit_bytes)

    def _take_message(self, buffer: bytearray) -> bytes:
        is_compressed, message = buffer[0] == 1, bytes(buffer[PREFIX_BYTES : self._needed_bytes])
        del buffer[: self._needed_bytes]
        self._consume(self._needed_bytes)
        return decompress(message, self._limit_bytes) if is_compressed else message


def _is_small_message(data: bytes) -> bool:
    """Return whether `data` is exactly one message that is not compressed, and that every caller may send."""
    size_bytes = len(data) - PREFIX_BYTES
    return 0 <= size_bytes <= ANONYMOUS_LIMIT_BYTES and data[0] == 0 and parse_length(data) == size_bytes
