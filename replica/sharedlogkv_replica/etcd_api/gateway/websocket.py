"""A call of the gateway on a WebSocket (RFC 6455), as etcd serves it through grpc-websocket-proxy.

The client's messages together are the body of a POST, whatever `?method=` says. Each line of the response is one text
message, also an error before the first result. The socket closes when the call ends.
"""

import re
from collections.abc import Callable
from typing import Final, final

from wsproto.connection import Connection, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Ping, TextMessage
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import generate_accept_token

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.long_work import SLICE_SECONDS
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.errors import NotReady
from sharedlogkv_replica.etcd_api.gateway.call import GatewayCall
from sharedlogkv_replica.etcd_api.gateway.errors import GatewayRefused, build_error_response
from sharedlogkv_replica.etcd_api.gateway.request_buffer import RequestBuffer
from sharedlogkv_replica.grpc_server.status import INVALID_ARGUMENT
from sharedlogkv_replica.http_server.messages import Request
from sharedlogkv_replica.ports.transfers import Room, Transfers

_KEY: Final = re.compile(rb"[A-Za-z0-9+/]{22}==")
_PROTOCOL_TOKEN: Final = re.compile(rb"Bearer *, *([^, ]+)")
_COOKIE_TOKEN: Final = re.compile(rb'(?:^|[;,] *)token="?([^;," ]+)')
_PIECE_BYTES: Final = 1024  # at most 170 frames, which take less than a slice


def find_token(request: Request) -> bytes | None:
    """Return the token in the cookie `token`, or else the subprotocol after `Bearer`. A page can send no other."""
    found = _COOKIE_TOKEN.search(request.headers.get(b"cookie", b""))
    found = found or _PROTOCOL_TOKEN.match(request.headers.get(b"sec-websocket-protocol", b""))
    return None if found is None else found[1]


def accept_handshake(request: Request) -> bytes:
    """Return the header lines of the response 101 (section 4.2).

    Raises:
        GatewayRefused: the version or the key is not valid.
    """
    key = request.headers.get(b"sec-websocket-key", b"")
    if request.headers.get(b"sec-websocket-version") != b"13" or not _KEY.fullmatch(key):
        reason = "a WebSocket needs Sec-WebSocket-Version: 13, and 16 bytes in base64 as Sec-WebSocket-Key"
        response = build_error_response(INVALID_ARGUMENT, reason)
        response.headers += b"Sec-WebSocket-Version: 13\r\n"
        raise GatewayRefused(response)
    lines = b"Upgrade: websocket\r\nSec-WebSocket-Accept: %b\r\n" % generate_accept_token(key)
    has_token = request.headers.get(b"sec-websocket-protocol", b"").startswith(b"Bearer")
    return lines + (b"Sec-WebSocket-Protocol: Bearer\r\n" if has_token else b"")


@final
class WebSocket:
    """Carries the requests and the responses of one call. It implements `Tunnel`, `Sender` and `Stream`."""

    def __init__(self, carrier: GatewayCall, transfers: Transfers) -> None:
        self._carrier = carrier
        self._transfers = transfers
        self._connection = Connection(ConnectionType.SERVER)
        self._buffer = RequestBuffer(waits_for_end=False)
        self._frames: list[bytes] = []  # that `read` has not returned yet
        self._on_ready: Callable[[], None] | None = None
        self._is_asked = False  # the call waits for more than the buffer has
        self._is_responding = self._is_closed = False

    # --- Tunnel ---

    @property
    def input_bytes(self) -> int:
        """See `Tunnel`."""
        return self._buffer.size_bytes

    def receive(self, data: bytes) -> int:
        """See `Tunnel`."""
        if not self._carrier.takes_input:
            self._buffer.clear()
        if self._frames or not (self._is_asked or self._buffer.size_bytes < LARGE_BYTES):
            return 0
        position, deadline = 0, clock.slice_time() + SLICE_SECONDS
        while position < len(data) and not self._is_closed:
            self._parse(data[position : position + _PIECE_BYTES])
            position += _PIECE_BYTES
            if clock.slice_time() >= deadline:
                break
        self._is_asked = False
        self._carrier.take_input(is_large=self._buffer.size_bytes >= LARGE_BYTES)
        return len(data) if self._is_closed else min(position, len(data))

    def _parse(self, piece: bytes) -> None:
        self._connection.receive_data(piece)
        for event in self._connection.events():
            if isinstance(event, TextMessage):
                self._buffer.add(event.data.encode())
            elif isinstance(event, BytesMessage):
                self._buffer.add(bytes(event.data))
            elif isinstance(event, Ping):
                self._queue(self._connection.send(event.response()))
            elif isinstance(event, CloseConnection):  # from the client, or for its violation of the protocol
                self._close(event.code)
                return

    # --- Sender ---

    def take_requests(self, limit_bytes: int) -> bytes | None:
        """See `Sender`."""
        if self._buffer.size_bytes >= LARGE_BYTES:
            self._notify()  # `receive` may have left input with the connection
        requests = self._buffer.take(limit_bytes)
        self._is_asked = not requests
        return requests

    def is_held_back(self) -> bool:
        """See `Sender`. The connection has no other response."""
        return False

    def count_response(self, size_bytes: int) -> None:
        """See `Sender`."""

    # --- Stream ---

    @property
    def is_ended(self) -> bool:
        """See `Stream`."""
        return self._is_closed and not self._frames

    @property
    def is_resumable(self) -> bool:
        """See `Stream`."""
        return False

    @property
    def held_bytes(self) -> int:
        """See `Stream`."""
        return self._carrier.held_bytes

    def start(self, on_ready: Callable[[], None]) -> None:
        """See `Stream`."""
        self._on_ready = on_ready
        self._carrier.add_done_callback(self._respond)
        self._carrier.open(self)

    def read(self) -> list[bytes]:
        """See `Stream`."""
        if self._is_responding:
            text = b"".join(self._carrier.read())
            is_last = self._carrier.is_ended
            if text or (is_last and not self._carrier.call.route.server_streams):
                self._send(text.removesuffix(b"\n"), is_finished=is_last or text.endswith(b"\n"))
            if is_last:
                self._close(CloseReason.NORMAL_CLOSURE)
        frames, self._frames = self._frames, []
        return frames

    def end(self) -> None:
        """See `Stream`. Cancel a call that still waits for input, because no more will arrive."""
        if self._carrier.takes_input:
            self._carrier.call.cancel(NotReady("the replica stops; use another one"))
        self._carrier.end()

    def close(self) -> None:
        """See `Stream`."""
        self._on_ready, self._is_closed = None, True
        self._carrier.close()
        self._transfers.discard(self._offer)

    def _respond(self, carrier: GatewayCall) -> None:
        if self._is_closed:
            return
        response = carrier.respond()
        if response.stream is None:
            self._send(response.body, is_finished=True)
            self._close(CloseReason.NORMAL_CLOSURE)
        else:
            self._is_responding = True
            response.stream.start(self._offer)

    def _send(self, text: bytes, *, is_finished: bool) -> None:
        self._frames.append(bytes(self._connection.send(TextMessage(text.decode(), message_finished=is_finished))))

    def _close(self, code: int) -> None:
        self._is_responding, self._is_closed = False, True
        self._carrier.close()
        self._buffer.clear()
        self._queue(self._connection.send(CloseConnection(code)))

    def _queue(self, frame: bytes) -> None:
        self._frames.append(bytes(frame))
        self._notify()

    def _notify(self) -> None:
        self._transfers.add(self._offer, Room.NONE, self._carrier.call.tenant)

    def _offer(self) -> None:
        if self._on_ready is not None:
            self._on_ready()
