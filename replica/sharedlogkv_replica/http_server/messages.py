"""Requests, responses, and the encoding of a response (RFC 9110, RFC 9112). No IO here."""

from collections.abc import Callable
from http import HTTPStatus
from typing import Final, Protocol, TypeAlias, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.service.call import Call

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
NO_STORE: Final = b"Cache-Control: no-store\r\n"

_STATUS_LINES: Final = {status.value: f"HTTP/1.1 {status.value} {status.phrase}\r\n".encode() for status in HTTPStatus}
_BODILESS: Final = frozenset({204, 304})


class Stream(Protocol):
    """Source of a body that is sent in parts. The connection reads it only while the client keeps up."""

    @property
    def is_ended(self) -> bool:
        """True once `read` has returned the last part."""
        ...

    @property
    def is_resumable(self) -> bool:
        """True for a watch that its client is known to continue at another replica."""
        ...

    @property
    def held_bytes(self) -> int:
        """Approximate memory that only this stream keeps in use, for the parts that are not read yet."""
        ...

    def start(self, on_ready: Callable[[], None]) -> None:
        """Begin the stream. From the next turn of the loop on, call `on_ready` whenever `read` may return a part."""
        ...

    def read(self) -> list[bytes]:
        """Return the next parts; none if there are none at the moment. A large part is sent without a copy."""
        ...

    def end(self) -> None:
        """End the stream at the next place where its content may end. If this is now, `is_ended` becomes True."""
        ...

    def close(self) -> None:
        """Free everything, and call `on_ready` no more."""
        ...


class Tunnel(Protocol):
    """Takes the input of a connection that has switched to another protocol. A `Stream` makes the output."""

    @property
    def input_bytes(self) -> int:
        """Size of the input that it holds."""
        ...

    def receive(self, data: bytes) -> int:
        """Take some of `data`, and return how much. After 0, call the stream's `on_ready` once it takes more."""
        ...


@final
class Response:
    """One final response.

    Attributes:
        status: 200 to 599, or 101.
        headers: complete header lines, each with its line end. `Date`, `Connection` and the framing are added later.
        body: the content. A response to HEAD uses only its length.
        state: further header lines that describe the state of the store. None: `Handler.describe_state` supplies them
            when the response is sent.
        close: whether to close the connection after this response, even if the client wants to keep it.
        stream: source of a streamed body, never for HEAD; None if `body` is the whole body.
        tunnel: with the status 101, gets all further input. `stream` is then sent without chunks.
    """

    __slots__ = ("body", "close", "headers", "state", "status", "stream", "tunnel")

    def __init__(
        self,
        status: int,
        headers: bytes = b"",
        body: bytes = b"",
        *,
        state: bytes | None = b"",
        close: bool = False,
        stream: Stream | None = None,
        tunnel: Tunnel | None = None,
    ) -> None:
        self.status = status
        self.headers = headers
        self.body = body
        self.state = state
        self.close = close
        self.stream = stream
        self.tunnel = tunnel


@final
class PendingResponse:
    """A response that is not ready yet.

    Attributes:
        future: is done when the response can be made.
        finish: makes the response from the request and this object, once the future is done. It may raise the error of
            the future, or return another pending response.
        abandonable: whether the future is cancelled when the client is gone.
        interrupt: ends a long wait early, because the connection is about to end; None if the wait is short.
        began_at: time at which the handler began the request, in monotonic seconds.
    """

    __slots__ = ("abandonable", "began_at", "finish", "future", "interrupt")

    def __init__(
        self,
        future: FutureLike,
        finish: Callable[["Request", "PendingResponse"], "Answer"],
        *,
        abandonable: bool,
        interrupt: Callable[[], None] | None = None,
    ) -> None:
        self.future = future
        self.finish = finish
        self.abandonable = abandonable
        self.interrupt = interrupt
        self.began_at = clock.monotonic()


@final
class Deferred:
    """An answer that takes long to make, or much memory. The connection makes it as long work (`aio/long_work.py`).

    Attributes:
        make: returns the answer. It may raise an error, or return another deferred answer to continue later.
        needs_room: True if it also waits for room in the memory budget.
        may_refuse: True if the request has had no effect yet, so that it can get 503 instead.
        reserved_bytes: memory to reserve from the call of `make` until the response, for a result of the leader.
    """

    __slots__ = ("make", "may_refuse", "needs_room", "reserved_bytes")

    def __init__(
        self, make: Callable[[], "Answer"], *, needs_room: bool = True, may_refuse: bool = True, reserved_bytes: int = 0
    ) -> None:
        self.make = make
        self.needs_room = needs_room
        self.may_refuse = may_refuse
        self.reserved_bytes = reserved_bytes


Answer: TypeAlias = Response | PendingResponse | Deferred | bytes
"""Answer to a request. Bytes are a complete response, and are sent as they are."""


@final
class Request(Call):
    """One request, and its answer.

    Attributes:
        method: the method as sent, in capitals.
        target: the request target as sent, percent-encoded.
        headers: values of `Handler.fields` by lower-case name. Repeated fields are joined by commas.
        body: the content; empty if there is none.
        host: value of `Host`; None if there is none, or if the request has bypassed the parser.
        head_bytes: size of the target and the header fields, as the parser has counted it.
        token: value of `SLKV-Token`; None if there is none.
        keep_alive: whether the connection may stay open after the response.
        http_1_0: whether the client speaks HTTP/1.0. Such a client needs `Connection: keep-alive` in the response.
        is_head_complete: whether the header was read to its end. If not, the client may have sent a token that is
            missing here.
        answer: the answer; None until the request begins. If the request violates the protocol or a limit, the parser
            sets the answer, and the handler does not get the request.
    """

    __slots__ = (
        "answer", "body", "head_bytes", "headers", "host", "http_1_0", "is_head_complete", "keep_alive", "target",
        "token",
    )  # fmt: skip

    def __init__(
        self,
        method: bytes = b"",
        target: bytes = b"",
        headers: dict[bytes, bytes] | None = None,
        body: bytes = b"",
        token: bytes | None = None,
    ) -> None:
        super().__init__(method)
        self.target = target
        self.headers: dict[bytes, bytes] = {} if headers is None else headers
        self.body = body
        self.host: bytes | None = None
        self.head_bytes = 0
        self.token = token
        self.keep_alive = True
        self.http_1_0 = False
        self.is_head_complete = True
        self.answer: Answer | None = None

    @property
    def is_simple_get(self) -> bool:
        """Return whether `Handler.fast_get` may respond to this request."""
        return self.method == b"GET" and not self.headers and self.keep_alive and not self.http_1_0

    @property
    def is_simple_put(self) -> bool:
        """Return whether this is a PUT without conditions, query or escapes. Then the target identifies the key."""
        target = self.target
        return (
            self.method == b"PUT"
            and not self.headers
            and target[:1] == b"/"
            and b"%" not in target
            and b"?" not in target
        )


_UNESCAPED_OR_DASH: Final = bytes(byte if 0x21 <= byte < 0x7F and byte not in b"%?#" else 0x2D for byte in range(256))


def is_unescaped(target: bytes) -> bool:
    """Return whether each byte of `target` stands for itself in a path: visible ASCII except for `%`, `?` and `#`."""
    return target.translate(_UNESCAPED_OR_DASH) == target


def begin_head(status: int, date_line: bytes) -> bytes:
    """Return the status line, and the header fields that every response has.

    A new field for all responses belongs here. It must not depend on the request, because `fast_get` uses this head for
    many responses.
    """
    return _STATUS_LINES[status] + date_line + b"X-Content-Type-Options: nosniff\r\n"


def render_head(response: Response, request: Request, *, state: bytes, date_line: bytes) -> bytes:
    """Return the status line and the header of `response`, with the framing that method and status require.

    Source: RFC 9112 section 6.3; RFC 9110 sections 8.6 (no Content-Length with 204), 9.3.2 (HEAD has the length of
    GET), 15.4.5 (304 has no body).
    """
    if response.tunnel is not None:
        return begin_head(response.status, date_line) + response.headers + b"Connection: Upgrade\r\n\r\n"
    if response.status in _BODILESS:
        assert not response.body, "204 and 304 have no content"
        length = b""
    elif response.stream is not None:
        length = b"" if request.http_1_0 else b"Transfer-Encoding: chunked\r\n"
    else:
        length = b"Content-Length: %d\r\n" % len(response.body)
    if not request.keep_alive:
        connection = b"Connection: close\r\n"
    else:
        connection = b"Connection: keep-alive\r\n" if request.http_1_0 else b""
    begin = begin_head(response.status, date_line)
    return b"".join((begin, response.headers, state, length, connection, b"\r\n"))
