"""A connection without sockets, to a handler that answers as the test says."""

import asyncio
import functools
from collections.abc import Callable

from sharedlogkv_replica.core.health.memory_budget import MemoryBudget
from sharedlogkv_replica.http_server.connection import HttpConnection
from sharedlogkv_replica.http_server.messages import Answer, Deferred, PendingResponse, Request, Response
from sharedlogkv_replica.http_server.problems import problem
from sharedlogkv_replica.http_server.server import HttpServer
from sharedlogkv_replica.http_server.server_state import ServerState
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Transfers
from sharedlogkv_replica.service.clock import CoarseClock
from tests.support.replica.access import open_guard
from tests.support.replica.http import request
from tests.support.replica.transport import RecordingTransport

NOW, FAST, LATER, LARGE = (request("GET", target) for target in ("/now", "/fast", "/later", "/large"))


class ScriptedStream:
    """A `Stream` whose parts come from the test.

    Attributes:
        reads: number of calls of `read`.
        is_closed: True once the connection has closed the stream.
    """

    def __init__(self) -> None:
        self.is_ended = self.is_closed = False
        self.reads = self.held_bytes = 0
        self._parts: list[tuple[bytes | Exception, bool]] = []
        self._on_ready: Callable[[], None] = lambda: None

    def offer(self, part: bytes | Exception, *, is_last: bool = False) -> None:
        """Make `read` return or raise `part`, and tell the connection."""
        self._parts.append((part, is_last))
        self._on_ready()

    def start(self, on_ready: Callable[[], None]) -> None:
        """See `Stream`."""
        self._on_ready = on_ready

    def read(self) -> list[bytes]:
        """See `Stream`."""
        self.reads += 1
        part, self.is_ended = self._parts.pop(0) if self._parts else (b"", False)
        if isinstance(part, Exception):
            raise part
        return [part] if part else []

    def end(self) -> None:
        """See `Stream`."""
        self.is_ended = True

    def close(self) -> None:
        """See `Stream`."""
        self.is_closed = True


class ScriptedHandler:
    """Answers each target in its own way.

    | target | answer |
    |---|---|
    | `/now` | immediately |
    | `/fast` | immediately; a simple GET takes the fast path |
    | begins with `/later` | when the test ends its future in `pending`: with a body, or with an error |
    | `/stream` | a streamed body from a new stream in `streams` |
    | `/poll` | as `/later`, or with the body `interrupted` when the connection is about to end |
    | `/large` | a mebibyte |
    | `/page` | a new mebibyte, deferred |
    | `/result` | as `/later`, deferred, with a reservation of a mebibyte |
    | `/bug`, `/fast-bug` | the handler fails |

    Attributes:
        handled: targets of the requests, without those on the fast path.
        fast_tokens: tokens of the requests on the fast path.
        pending: futures of the responses that are not ready, in the order of their requests.
        streams: the streamed bodies, in the order of their requests.
    """

    def find_body_limit_bytes(self, request):
        return 1 << 20

    fields = frozenset[bytes]({b"if-none-match"})

    def __init__(self) -> None:
        self.guard = open_guard()
        self.handled: list[bytes] = []
        self.fast_tokens: list[bytes | None] = []
        self.pending: list[asyncio.Future[bytes]] = []
        self.streams: list[ScriptedStream] = []

    def fast_get(self, target: bytes, request: Request) -> bytes | None:
        """Respond to `/fast`."""
        if target == b"/fast-bug":
            raise ZeroDivisionError
        if target != b"/fast":
            return None
        self.fast_tokens.append(request.token)
        return b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfast"

    def describe_state(self, request: Request) -> bytes:
        """Return the token of the request, as far as it is known."""
        return b"Sent: %b\r\n" % ((request.token or b"none") if request.is_head_complete else b"unknown")

    def authorize(self, request: Request) -> None:
        """Allow every request."""

    def route(self, request: Request) -> Callable[[], Answer]:
        """Return the function that answers a request."""
        return functools.partial(self._answer, request)

    def _answer(self, request: Request) -> Answer:
        self.handled.append(request.target)
        if request.target.startswith(b"/later"):
            return PendingResponse(self._wait(), _respond_later, abandonable=request.method == b"GET")
        match request.target:
            case b"/stream":
                self.streams.append(ScriptedStream())
                return Response(200, stream=self.streams[-1])
            case b"/poll":
                future = self._wait()
                interrupt = functools.partial(_interrupt, future)
                return PendingResponse(future, _respond_later, abandonable=True, interrupt=interrupt)
            case b"/large":
                return Response(200, b"", b"x" * (1 << 20))
            case b"/page":
                return Deferred(lambda: Response(200, b"", bytes(1 << 20)))
            case b"/result":
                return Deferred(
                    lambda: PendingResponse(self._wait(), _respond_later, abandonable=False), reserved_bytes=1 << 20
                )
            case b"/bug":
                raise ZeroDivisionError
            case b"/refused":
                return problem("key-not-found", "no such key")
            case _:
                return Response(200, b"", request.headers.get(b"if-none-match", b"now"))

    def _wait(self) -> "asyncio.Future[bytes]":
        self.pending.append(asyncio.get_running_loop().create_future())
        return self.pending[-1]


def _interrupt(future: "asyncio.Future[bytes]") -> None:
    if not future.done():
        future.set_result(b"interrupted")


def _respond_later(request: Request, pending: PendingResponse) -> Response:
    return Response(200, b"", pending.future.result())


def build_state(handler: ScriptedHandler, limits: Limits, clock: CoarseClock | None = None) -> ServerState:
    """Return the state of a server without a replica, whose memory is never short."""
    return ServerState(handler, limits, clock or CoarseClock(), PortCounters(), transfers=Transfers(MemoryBudget()))


def connect(
    limits: Limits | None = None, *, clock: CoarseClock | None = None
) -> tuple[ScriptedHandler, HttpConnection, RecordingTransport]:
    """Return a new connection with its handler and its transport."""
    handler = ScriptedHandler()
    server = HttpServer(build_state(handler, limits or Limits(), clock))
    connection = server.connect()
    return handler, connection, RecordingTransport(connection)


async def turn() -> None:
    """Let everything run that is due."""
    for _ in range(3):
        await asyncio.sleep(0)


def bodies(output: bytes) -> list[bytes]:
    """Return the bodies of the responses in `output`; they must have a length."""
    found = []
    while output:
        head, _, rest = output.partition(b"\r\n\r\n")
        length = int(head.partition(b"Content-Length: ")[2].partition(b"\r\n")[0])
        found.append(rest[:length])
        output = rest[length:]
    return found
