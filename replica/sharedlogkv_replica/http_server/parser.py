"""Request parser: turns bytes into requests, and enforces every limit on their size.

httptools parses HTTP and calls the `on_...` methods. They fill in one request at a time, in these phases:

    IDLE --first byte--> HEAD --end of header, body follows--> BODY --end of body--> IDLE
    IDLE --first byte--> HEAD --end of header, no body--> IDLE
    any phase --the last request is complete or refused--> CLOSED

To refuse a request, a method raises an error, which httptools passes on to `feed`.

Invariants:
    1. Requests are passed on in the order of their arrival, each one once, and either complete or refused.
    2. A refused request is the last one. So bytes of unclear meaning are never taken for the start of a request (RFC
       9112 section 11.2).
    3. The memory for an incomplete request is bounded, including the part that httptools buffers internally.
"""

import re
from typing import Final

import httptools

from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.errors import Undecided
from sharedlogkv_replica.http_server.messages import CONTINUE, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, problem, report_error
from sharedlogkv_replica.http_server.server_state import ServerState
from sharedlogkv_replica.service.session import Session

CHUNK_BYTES: Final = 16 * 1024
"""Limit of the bytes in one call of `feed`. The parser cannot stop within a call, so this bounds how many requests it
reads ahead."""
_SMALL_PART_BYTES: Final = 1024
"""Smaller parts of a body are joined at once. An object for each tiny chunk would take many times the body's size."""

_HOST: Final = re.compile(
    rb"""(?: \[ [0-9A-Fa-f]* : [0-9A-Fa-f:.]+ \]                            # IPv6 address
         | (?: [\w.~!$&'()*+,;=-]++ | %[0-9A-Fa-f]{2} )*+ ) (?: : [0-9]* )?  # name or IPv4 address
    """,
    re.VERBOSE,
)
"""Valid value of `Host` (RFC 9110 section 7.2, RFC 3986 section 3.2.2). It may be empty. The possessive quantifiers
keep the search short if a long value is invalid. Two fields are joined with a blank, which is never valid."""

_PARSER_FIELDS: Final = frozenset(
    {b"authorization", b"content-length", b"expect", b"host", b"slkv-token", b"transfer-encoding"}
)
"""Header fields that the parser itself reads. `Handler.fields` are those of the handler. All others count towards the
size limit and are dropped."""

IDLE: Final = 0
HEAD: Final = 1
BODY: Final = 2
CLOSED: Final = 3


class RequestParser:
    """Parser of one connection.

    Args:
        server: handler, limits, clock and counters.
        requests: complete requests are appended to this list.

    Attributes:
        session: the session of all requests; None until the connection is made.
        closes_after_next: set to make the next complete request the last one of the connection.
        body_bytes: size of the incomplete body.
        fed_parts: number of parts of bodies in the last call of `feed`. Each chunk is a part.
        undecided: set if the guard can't decide yet on the request whose body is incomplete. Then feed nothing more
            until `continue_body`.
        phase: `IDLE`, `HEAD`, `BODY` or `CLOSED`.
        phase_began_at: time when the phase began, by the coarse clock. The connection moves it after it has paused
            reading or sent a response.
    """

    __deletable__ = ("_parser",)  # mypyc allows `del` only for these attributes

    def __init__(self, server: ServerState, requests: list[Request]) -> None:
        self._server = server
        self._requests = requests
        self._handler_fields = server.handler.fields
        self._guard = server.handler.guard
        self._parser = httptools.HttpRequestParser(self)
        self.session: Session | None = None
        self.closes_after_next = False
        self.phase = IDLE
        self.phase_began_at = server.clock.now
        self._request = Request()
        self._fields: dict[bytes, bytes] = {}  # values of `_PARSER_FIELDS`
        self._head_bytes = 0  # size of the complete header fields
        self._buffered_bytes = 0  # see `_limit_buffered`
        self._valid_host = b""  # the latest valid value, which most clients repeat
        self._body: list[bytes] = []
        self.body_bytes = self.fed_parts = 0
        self._body_limit_bytes = 0
        self._upgrade_with_body = False
        self.undecided: Undecided | None = None

    @property
    def held_bytes(self) -> int:
        """Approximate size of the incomplete request."""
        return self.body_bytes + max(self._buffered_bytes, self._head_bytes + len(self._request.target))

    def feed(self, data: bytes) -> None:
        """Parse at most `CHUNK_BYTES` bytes, and pass on every request that is complete."""
        self.fed_parts = 0
        upgrade_end = -1
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            upgrade_end = upgrade.args[0]
        except httptools.HttpParserCallbackError as error:
            if self.phase != CLOSED:
                self.refuse(report_error(error.__context__ or error))  # the context is the callback's error
        except httptools.HttpParserError as error:
            if self.phase != CLOSED:
                self.refuse(problem("bad-request", f"this is not HTTP/1.1: {error}"))
        if upgrade_end >= 0:
            self._feed_past_upgrade(data[upgrade_end:])
        elif self.phase in (HEAD, BODY):
            self._limit_buffered(len(data))

    def refuse(self, response: Response) -> None:
        """Answer the current message, if any, with `response`, and read no further message."""
        self._drop_body()
        request = self._request
        request.answer, request.keep_alive = response, False
        if not request.method:
            request.is_head_complete = False
            if request.target:
                request.method = self._parser.get_method()
        self._pass_on()

    def continue_body(self, decision: FutureLike) -> None:
        """Check the request with the incomplete body again, after the wait of `undecided`."""
        if self.undecided is None:  # it was refused meanwhile
            return
        self.undecided = None
        try:
            decision.result()
            self._check_body(may_wait=False)
        except Exception as error:  # noqa: BLE001 # as for an error of a callback in `feed`
            self.refuse(report_error(error))

    def close(self) -> None:
        """Read no further message, and free everything. Idempotent."""
        self.phase, self.undecided = CLOSED, None
        self._drop_body()
        if hasattr(self, "_parser"):
            del self._parser  # breaks a reference cycle, which only the garbage collector would free

    # --- the parser's callbacks, in the order of a message ---

    def on_message_begin(self) -> None:
        """Start a request. After the last one, stop httptools, which would go on to the end of the input."""
        if self.phase == CLOSED:
            raise EOFError
        if self.phase == IDLE:  # otherwise this is the made-up header of `_feed_past_upgrade`
            self.phase = HEAD
            self.phase_began_at = self._server.clock.now

    def on_url(self, url: bytes) -> None:
        """Append a part of the request target."""
        if self.phase == HEAD:
            request, limit = self._request, self._server.limits.target_bytes
            request.target += url
            if len(request.target) > limit:
                raise RequestRefused("uri-too-long", f"the target is longer than {limit} bytes")

    def on_header(self, name: bytes, value: bytes) -> None:
        """Store a header field. Trailer fields are ignored, because they must not change a request after its checks."""
        self._head_bytes += len(name) + len(value)
        field = name.lower()
        if field in _PARSER_FIELDS:
            fields = self._fields
        elif field in self._handler_fields and (field != b"accept" or self._selects_format(value)):
            fields = self._request.headers
        else:
            return
        if self.phase == HEAD:
            value = value.rstrip(b" \t")  # httptools leaves this white space (RFC 9112 section 5.1)
            old = fields.get(field)
            fields[field] = value if old is None else old + b", " + value

    def on_headers_complete(self) -> None:
        """Check the header. This is the last chance to refuse a body before the client sends it."""
        if self.phase != HEAD:
            return
        parser, request, fields = self._parser, self._request, self._fields
        version = parser.get_http_version()
        request.method = parser.get_method()
        request.keep_alive = parser.should_keep_alive()
        request.http_1_0 = version == "1.0"
        request.token = fields.get(b"slkv-token")
        request.authorization = fields.get(b"authorization")
        request.session = self.session
        if self._head_bytes > self._server.limits.head_bytes:
            raise self._headers_too_large()
        if version == "0.9":
            raise RequestRefused("bad-request", "HTTP/0.9 is not supported; use HTTP/1.1")
        host = request.host = fields.get(b"host")
        if host is None and version != "1.0":  # RFC 9112 section 3.2
            raise RequestRefused("bad-request", "an HTTP/1.1 request needs a Host field")
        if host is not None and host != self._valid_host:
            if not _HOST.fullmatch(host):
                raise RequestRefused("bad-request", "there must be one Host field, of the form host[:port]")
            self._valid_host = host
        if b"content-length" in fields or b"transfer-encoding" in fields:
            self._begin_body()

    def _begin_body(self) -> None:
        self._check_body(may_wait=True)
        self._buffered_bytes = 0
        self._upgrade_with_body = self._parser.should_upgrade()

    def _check_body(self, *, may_wait: bool) -> None:
        """Check the caller, and framing and size of the body. Invite the client to send it if it waits for that."""
        request, fields = self._request, self._fields
        self._body_limit_bytes = self._server.handler.find_body_limit_bytes(request)
        if not self._guard.is_open:
            self._authorize(may_wait=may_wait)
            if request.caller is None and self.undecided is None:  # such requests must not use up the memory budget
                self._body_limit_bytes = self._server.limits.anonymous_body_bytes
        coding, length = fields.get(b"transfer-encoding"), fields.get(b"content-length", b"0")
        if coding is not None and (coding.lower() != b"chunked" or request.http_1_0):
            raise RequestRefused("bad-request", "the only transfer coding is chunked, and not with HTTP/1.0")
        if len(length) > 18 or int(length) > self._body_limit_bytes:
            raise self._value_too_large()
        self.phase = BODY
        self.phase_began_at = self._server.clock.now
        if fields.get(b"expect", b"").lower() == b"100-continue" and not request.http_1_0 and self.undecided is None:
            self._server.handler.route(request)  # raises an error if no body could make the request valid
            invitation = Request()
            invitation.answer = CONTINUE
            self._requests.append(invitation)

    def _authorize(self, *, may_wait: bool) -> None:
        request = self._request
        request.may_wait = may_wait
        try:
            self._server.handler.authorize(request)
        except Undecided as undecided:
            self.undecided = undecided
        finally:
            request.may_wait = False

    def on_body(self, data: bytes) -> None:
        """Append a part of the body."""
        self._buffered_bytes = -CHUNK_BYTES  # the current call of `feed` does not count
        self.fed_parts += 1
        if self._body and len(self._body[-1]) < _SMALL_PART_BYTES:
            self._body[-1] += data
        else:
            self._body.append(data)
        self.body_bytes += len(data)
        self._server.counters.held_body_bytes += len(data)
        if self.body_bytes > self._body_limit_bytes:
            raise self._value_too_large()

    def on_message_complete(self) -> None:
        """Pass on the complete request."""
        if self._upgrade_with_body:
            self._upgrade_with_body = False  # httptools expects no body after an upgrade, but it follows
            return
        self._request.body = b"".join(self._body)
        self._body, self.body_bytes = [], 0  # from here on the connection counts the body
        self._pass_on()

    # --- helpers ---

    def _selects_format(self, accept: bytes) -> bool:
        """Return whether `Accept` can change the response. Nearly all requests have it, and must stay simple ones."""
        types = accept.lower()
        return (b"json" in types or b"event-stream" in types) and self._parser.get_method() in (b"GET", b"HEAD")

    def _pass_on(self) -> None:
        """Append the current request to the complete ones, and prepare for the next one."""
        request, self._request = self._request, Request()
        self.undecided = None  # the handler checks a complete request itself
        request.keep_alive = request.keep_alive and not (self._server.draining or self.closes_after_next)
        request.head_bytes = self._head_bytes + len(request.target)
        self._requests.append(request)
        self.phase = IDLE if request.keep_alive else CLOSED
        self.phase_began_at = self._server.clock.now
        self._fields.clear()
        self._head_bytes = self._buffered_bytes = 0

    def _drop_body(self) -> None:
        self._server.counters.held_body_bytes -= self.body_bytes
        self.body_bytes = 0
        self._body = []

    def _feed_past_upgrade(self, rest: bytes) -> None:
        """Continue after a request for a protocol upgrade, which this server ignores (RFC 9110 section 7.8).

        Java's HttpClient sends `Upgrade: h2c` with its first request, even if it has a body. httptools stops after the
        header of such a request, and treats the body as bytes of the new protocol. So a new
        httptools parser gets a made-up header that has only the framing of the body, and then the body. The callbacks
        ignore this header, because the phase is already BODY.
        """
        if self.phase == BODY:
            length = self._fields.get(b"content-length")
            framing = b"Transfer-Encoding: chunked" if length is None else b"Content-Length: " + length
            self._parser = httptools.HttpRequestParser(self)
            self.feed(b"PUT / HTTP/1.1\r\n%b\r\n\r\n" % framing)
        if rest:
            self.feed(rest)

    def _limit_buffered(self, fed_bytes: int) -> None:
        """Limit what httptools buffers of a field, trailer or chunk extension that does not end.

        It counts all input since the header began or the last body byte arrived, so complete fields count as well.
        """
        limits = self._server.limits
        self._buffered_bytes += fed_bytes
        if self._buffered_bytes > 2 * CHUNK_BYTES + limits.head_bytes + limits.target_bytes:
            self.refuse(report_error(self._headers_too_large()))

    def _headers_too_large(self) -> RequestRefused:
        limit = self._server.limits.head_bytes
        return RequestRefused("headers-too-large", f"the header fields are larger than {limit} bytes")

    def _value_too_large(self) -> RequestRefused:
        return RequestRefused("value-too-large", f"the body is larger than {self._body_limit_bytes} bytes")
