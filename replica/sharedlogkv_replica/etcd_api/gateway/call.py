"""One call of the gateway, on any transport. Its requests are a body of HTTP/1.1, or come from a `Sender`.

The response begins with the first message or with the status, which gives the HTTP status:

| method | response |
|---|---|
| unary | the message. A large one is converted and sent in chunks, as fast as the client reads |
| streaming | a line `{"result":...}` for each message, and `{"error":...}` unless the status is `OK` |

A chunk has one line at most, because some clients parse each chunk by itself. A line takes several chunks if it exceeds
`_LINE_SLICE_BYTES`.
"""

import asyncio
import itertools
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, Final, Protocol, final

from google.protobuf.message import Message

from sharedlogkv_replica.etcd_api.gateway.errors import JSON_HEADERS, build_error_response, render_error_line
from sharedlogkv_replica.etcd_api.gateway.json_mapping import parse_requests, render_response
from sharedlogkv_replica.grpc_server.call import STALLED_SECONDS, CallContext, Method, RpcCall
from sharedlogkv_replica.grpc_server.framing import check_size, find_limit_bytes
from sharedlogkv_replica.grpc_server.status import CANCELLED, OK, StatusError
from sharedlogkv_replica.http_server.messages import Answer, PendingResponse, Request, Response
from sharedlogkv_replica.ports.transfers import Room

_STREAM_HEADERS: Final = JSON_HEADERS + b"X-Accel-Buffering: no\r\n"  # nginx would hold the lines back
_MESSAGES_AT_ONCE: Final = 32
_SLICE_PIECES: Final = 600  # about two for each key, which takes 10 µs
_SLICE_BYTES: Final = 256 * 1024
_LINE_SLICE_BYTES: Final = 4 * 1024 * 1024  # an event with the largest value and its previous one


class Sender(Protocol):
    """A transport that passes on the body of a request while it arrives."""

    def take_requests(self, limit_bytes: int) -> bytes | None:
        """See `RequestBuffer.take`. Call `GatewayCall.take_input` when there is more."""
        ...

    def is_held_back(self) -> bool:
        """Return whether a unary response must wait for the client to read others. If so, call `RpcCall.wake` later."""
        ...

    def count_response(self, size_bytes: int) -> None:
        """Note the size of a unary response."""


def find_body_limit_bytes(context: CallContext) -> int:
    """Return the size limit of the JSON of a request. base64 adds a third to a message, and the JSON some more."""
    return context.message_limit_bytes * 3 // 2


@final
class GatewayCall:
    """Carries one call. It implements `Carrier`, the `FutureLike` of the start of the response, and its `Stream`.

    Args:
        context: the state of the port.
        request: the request; its header is enough until `begin`.
        method: the row of the method table.
        request_type: the class of the method's requests.
        response_type: the class of the method's responses.
        state: further header lines of a successful response that is not streamed.

    Attributes:
        call: the call.
    """

    def __init__(
        self,
        context: CallContext,
        request: Request,
        method: Method,
        request_type: type[Message],
        response_type: type[Message],
        state: bytes,
    ) -> None:
        assert request.session is not None, "the request came from a connection"
        self.call = RpcCall(context, self, method, method.path.encode(), request.session)
        self._transfers = context.transfers
        self._guard = context.guard
        self._message_limit_bytes = context.message_limit_bytes
        self._body_limit_bytes = find_body_limit_bytes(context)
        self._request = request
        self._is_stream = method.server_streams
        self._request_type = request_type
        self._response_type = response_type
        self._state_headers = state
        self._sender: Sender | None = None
        self._input: Iterator[bytes] | None = None  # None once the handler has got all of it
        self._output: deque[tuple[Iterator[bytes], int]] = deque()  # pieces of JSON, and the memory behind them
        self._first_parts: list[bytes] = []  # of a large unary response
        self._error: tuple[int, str] | None = None  # a status that precedes all messages
        self._reserved_bytes = 0
        self._read_at = 0.0
        self._has_message = self._is_awaited = False
        self._on_done: Callable[[Any], object] | None = None
        self._on_ready: Callable[[], None] | None = None

    def begin(self) -> Answer:
        """Pass the whole body of the request to the handler, and return the answer."""
        self._input, self._request.body = parse_requests(self._request.body, self._request_type), b""
        self.call.admit()
        self._deliver()
        if self.done():
            return self.respond()
        return PendingResponse(self, lambda *_: self.respond(), abandonable=True, interrupt=self.call.stop)

    def open(self, sender: Sender) -> None:
        """Admit a call whose requests are yet to arrive."""
        self._input, self._sender = iter(()), sender
        self.call.admit()
        self._deliver()

    @property
    def takes_input(self) -> bool:
        """True while the handler expects further requests."""
        return self._input is not None and not self.call.is_ended

    def take_input(self, *, is_large: bool) -> None:
        """Deliver the new input of the sender, as long work if it is large."""
        if is_large:
            self.resume_input()
        else:
            self._deliver()

    def _deliver(self) -> None:
        self.call.run(self._deliver_some)

    def _deliver_some(self) -> None:
        call = self.call
        for _ in range(_MESSAGES_AT_ONCE):
            if self._input is None or call.is_ended or call.is_input_paused or self.is_blocked():
                return
            message = next(self._input, None)
            if message is None and self._sender is not None:
                body = self._sender.take_requests(find_limit_bytes(self._guard, call, self._body_limit_bytes))
                if body:
                    self._input = parse_requests(body, self._request_type)
                    continue
                if body is not None:
                    return
            self._pass_on(message)
        self.resume_input()

    def _pass_on(self, message: bytes | None) -> None:
        """Give the handler its next request. None is the end of the body."""
        call = self.call
        check_size(len(message or b""), self._message_limit_bytes)
        if not call.route.client_streams:
            self._input = None
            call.deliver(message or b"")
        elif message is None:
            self._input = None
            call.half_close()
        else:
            call.deliver(message)

    def respond(self) -> Response:
        """Return the response, once `done` is True."""
        request = self._request
        request.keep_alive = request.keep_alive and self._guard.may_keep_alive(request)
        if self._error is not None:
            response = build_error_response(*self._error, is_stream=self._is_stream)
        elif self._is_stream:
            is_watch = self.call.route.path.endswith("/Watch")  # a stop ends its connection too
            return Response(200, _STREAM_HEADERS, close=is_watch, stream=self)
        else:
            parts = self.read()
            if not self.is_ended:
                self._first_parts = parts
                return Response(200, JSON_HEADERS, stream=self)
            response = Response(200, JSON_HEADERS, b"".join(parts), state=self._state_headers)
        self.close()
        return response

    # --- Carrier ---

    def write(self, parts: list[bytes], *, is_last: bool) -> None:  # the call knows that it has ended
        """See `Carrier`."""
        size_bytes = sum([len(part) for part in parts])
        self._add_message(size_bytes, iter(parts.copy()), size_bytes)

    def write_lazily(self, size_bytes: int, pieces: Iterator[bytes], held_bytes: int) -> None:
        """See `Carrier`."""
        self._reserved_bytes = held_bytes
        self._transfers.reserve(held_bytes, self.call.tenant)
        self._add_message(size_bytes, pieces, 0)

    def write_status(self, code: int, message: str) -> None:
        """See `Carrier`."""
        if code != OK and self._has_message:
            self._output.append((iter([render_error_line(code, message)]), 0))
        elif code != OK:
            self._error = code, message
        self._notify()

    def is_blocked(self) -> bool:
        """See `Carrier`."""
        if self._sender is not None and not self._is_stream:
            return self._sender.is_held_back()
        self._is_awaited = bool(self._output)
        return self._is_awaited

    def resume_input(self) -> None:
        """See `Carrier`."""
        if self._input is not None:
            self._transfers.add(self._deliver, Room.NONE, self.call.tenant)

    def _add_message(self, size_bytes: int, parts: Iterator[bytes], held_bytes: int) -> None:
        pieces = render_response(self._response_type, size_bytes, parts)
        if self._is_stream:
            pieces = itertools.chain([b'{"result":'], pieces, [b"}\n"])
        elif self._sender is not None:
            self._sender.count_response(size_bytes)
        self._has_message = True
        self._output.append((pieces, held_bytes))
        self._notify()

    def _notify(self) -> None:
        if self._on_done is not None:
            asyncio.get_running_loop().call_soon(self._on_done, self)
            self._on_done = None
        elif self._on_ready is not None:
            self._transfers.add(self._offer, Room.NONE, self.call.tenant)

    # --- FutureLike ---

    def add_done_callback(self, listener: Callable[[Any], object], /) -> None:
        """See `FutureLike`."""
        self._on_done = listener
        if self.done():
            self._notify()

    def done(self) -> bool:
        """Return whether the response can begin."""
        return self._has_message or self.call.is_ended

    def result(self) -> None:
        """See `FutureLike`."""

    def cancel(self) -> bool:
        """End the call even if the response could begin, because the client is gone."""
        self.close()
        return True

    # --- Stream ---

    @property
    def is_ended(self) -> bool:
        """See `Stream`."""
        return self.call.is_ended and not self._output and not self._first_parts

    @property
    def is_resumable(self) -> bool:
        """See `Stream`."""
        return False

    @property
    def held_bytes(self) -> int:
        """See `Stream`."""
        held_bytes = sum([each for _, each in self._output]) + (0 if self.call.is_ended else self.call.held_bytes)
        return held_bytes + (self._reserved_bytes if self._guard.clock.now - self._read_at > STALLED_SECONDS else 0)

    def start(self, on_ready: Callable[[], None]) -> None:
        """See `Stream`."""
        self._on_ready = on_ready
        self._notify()

    def read(self) -> list[bytes]:
        """Convert the next slice of the first message."""
        parts, self._first_parts, self._read_at = self._first_parts, [], self._guard.clock.now
        if self._output and not parts:
            parts, is_complete = _take_slice(self._output[0][0], is_line=self._is_stream)
            if is_complete:
                self._output.popleft()
        if self._output:
            self._notify()
        elif self._is_awaited and not self.call.is_ended:
            self._is_awaited = False
            self.call.wake()
            self.resume_input()
        return parts

    def end(self) -> None:
        """See `Stream`."""
        self.call.stop()

    def close(self) -> None:
        """See `Stream`."""
        self._on_done = self._on_ready = self._input = self._sender = None
        if not self.call.is_ended:
            self.call.cancel(StatusError(CANCELLED, "context canceled"))
        self.call.carrier = None
        self._output.clear()
        self._transfers.discard(self._offer)
        self._transfers.discard(self._deliver)
        self._transfers.reserve(-self._reserved_bytes, self.call.tenant)
        self._reserved_bytes = 0

    def _offer(self) -> None:
        if self._on_ready is not None:
            self._on_ready()


def _take_slice(pieces: Iterator[bytes], *, is_line: bool) -> tuple[list[bytes], bool]:
    """Return the next pieces, and whether they are the last ones. Only its size cuts the line of a stream."""
    parts, size_bytes = [], 0
    for piece in pieces:
        parts.append(piece)
        size_bytes += len(piece)
        if size_bytes >= _LINE_SLICE_BYTES if is_line else (len(parts) >= _SLICE_PIECES or size_bytes >= _SLICE_BYTES):
            return parts, False
    return parts, True
