"""Frames the requests and answers of one connection. A broker answers in the order of the requests.

Source: the Kafka protocol guide, "Common Request and Response Structure".
"""

import asyncio
import collections
import math
import struct
from typing import Final, NamedTuple, cast

from sharedlogkv.network.latency import Latency

SILENCE_SECONDS: Final = 3.0
"""A nearby broker that owes an answer, and sends no byte for this time, loses its connection."""

SLOWEST_UPLOAD_BYTES_PER_SECOND: Final = 32 << 10
"""A request gets the time to travel at this rate. Its progress can't be seen, because proxies buffer it. The rate gives
a batch of 1 MB the 30 s that Kafka's own producer allows."""

_REQUEST_START: Final = struct.Struct(">ihhi")  # size, API key, version, correlation id
_ANSWER_START: Final = struct.Struct(">ii")  # size, correlation id
_INT32_BYTES: Final = 4
_CORRELATION_IDS: Final = 1 << 30  # Kafka reserves the highest ids

ANSWER_LIMIT_BYTES: Final = 1 << 20
"""The usual limit of an answer. A tenant chooses the brokers, and must not exhaust the operator's memory."""


class _Request(NamedTuple):
    correlation_id: int
    answer: "asyncio.Future[bytes]"
    sent_at: float
    extra_seconds: float  # for its upload, and for which the broker may hold it
    limit_bytes: int


class Channel(asyncio.Protocol):
    """The protocol of a connection to a broker. Any fault closes it. Times are by the event loop's clock.

    Attributes:
        latency: the time that answers take.
        heard_at: the arrival of the last byte.
        answer_began: the arrival of the first byte of the last answer.
        fault: the reason why the connection was lost; empty if it is open, or was closed on purpose.
        paused_until: the end of the pause that a quota demands. Until then, silence is no fault (KIP-219).
        is_open: False after a fault, and after `abort`.
        closed: ends when the socket is released.
    """

    def __init__(self, name: str, client_id: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._name = name
        self._client_id = encode_string(client_id)
        self._transport: asyncio.Transport
        self._requests: collections.deque[_Request] = collections.deque()
        self._correlation_id = 0
        self._received = bytearray()
        self.heard_at = self.answer_began = -math.inf
        self._timer: asyncio.Handle | None = None  # one timer serves many requests
        self._closes_when_idle = False
        self.fault = ""
        self._closed_message = f"lost {name}: the connection is closed"
        self.latency = Latency()
        self.paused_until = -math.inf
        self.is_open = False
        self.closed: asyncio.Future[None] = self._loop.create_future()

    @property
    def timeout_seconds(self) -> float:
        """The silence after which the connection is closed."""
        return self.latency.scale(SILENCE_SECONDS)

    @property
    def waited_seconds(self) -> float:
        """The age of the oldest request without an answer; 0 if there is none."""
        return self._loop.time() - self._requests[0].sent_at if self._requests else 0.0

    def send(
        self, key: int, version: int, body: bytes, *, wait_seconds: float = 0.0, limit_bytes: int = ANSWER_LIMIT_BYTES
    ) -> "asyncio.Future[bytes]":
        """Send a request. The result is the answer after its correlation id. Cancelling it keeps the connection.

        Args:
            key: the request's API key.
            version: its version.
            body: its bytes after the client id.
            wait_seconds: time for which the broker may hold the request on purpose.
            limit_bytes: size of the largest valid answer.

        Raises:
            ConnectionError: the connection is closed. The future raises it after a later fault.
        """
        if not self.is_open or self._transport.is_closing():
            raise ConnectionError(self.fault or self._closed_message)
        self._correlation_id = (self._correlation_id + 1) % _CORRELATION_IDS
        size_bytes = _REQUEST_START.size - _INT32_BYTES + len(self._client_id) + len(body)
        start = _REQUEST_START.pack(size_bytes, key, version, self._correlation_id)
        self._transport.write(start + self._client_id + body)
        answer: asyncio.Future[bytes] = self._loop.create_future()
        extra_seconds = wait_seconds + size_bytes // SLOWEST_UPLOAD_BYTES_PER_SECOND
        self._requests.append(_Request(self._correlation_id, answer, self._loop.time(), extra_seconds, limit_bytes))
        if self._timer is None:
            self._timer = self._loop.call_later(SILENCE_SECONDS, self._check_silence)
        return answer

    def close_when_idle(self) -> None:
        """Close the connection once all requests have their answers."""
        self._closes_when_idle = True
        if not self._requests:
            self.abort()

    def abort(self, message: str = "") -> None:
        """Close the connection at once, and fail its requests. Bytes that the kernel does not have are never sent."""
        if not self.is_open:
            return
        self.is_open, self.fault = False, message
        self._transport.abort()
        self._received = bytearray()
        if self._timer is not None:
            self._timer.cancel()
        while self._requests:
            if not (answer := self._requests.popleft().answer).done():
                answer.set_exception(ConnectionError(self.fault or self._closed_message))
                answer.exception()  # Its caller may be gone, which is nothing to log.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Open the channel."""
        self._transport, self.is_open = cast(asyncio.Transport, transport), True

    def data_received(self, data: bytes) -> None:
        """Deliver each answer that is complete."""
        self.heard_at = self._loop.time()
        received = self._received
        if not received:
            self.answer_began = self.heard_at
        received += data
        while self.is_open and len(received) >= _ANSWER_START.size:
            size_bytes, correlation_id = _ANSWER_START.unpack_from(received)
            if not self._is_expected(size_bytes, correlation_id):
                self.abort(f"lost {self._name}: its answer does not fit the request")
                return
            if len(received) < (end := _INT32_BYTES + size_bytes):
                return
            body = memoryview(received)[_ANSWER_START.size : end].tobytes()
            del received[:end]
            self._deliver(self._requests.popleft(), body)

    def eof_received(self) -> None:
        """Close the connection: a broker that sends no more is of no use."""
        self.abort(f"lost {self._name}: the broker has closed the connection")

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail the requests in flight."""
        self.abort(f"lost {self._name}: {exc or 'the connection is closed'}")
        if not self.closed.done():
            self.closed.set_result(None)

    def _is_expected(self, size_bytes: int, correlation_id: int) -> bool:
        if not self._requests:
            return False
        oldest = self._requests[0]
        return correlation_id == oldest.correlation_id and _INT32_BYTES <= size_bytes <= oldest.limit_bytes

    def _deliver(self, request: _Request, body: bytes) -> None:
        began = max(request.sent_at, self.paused_until) + request.extra_seconds
        self.latency.note_answer(max(0.0, self.heard_at - began))
        if not request.answer.done():
            request.answer.set_result(body)
        if self._closes_when_idle and not self._requests:
            self.abort()

    def _check_silence(self) -> None:
        self._timer = None
        if not self._requests:
            return
        oldest = self._requests[0]
        silent_since = max(oldest.sent_at, self.heard_at, self.paused_until)
        left_seconds = silent_since + oldest.extra_seconds + self.timeout_seconds - self._loop.time()
        if left_seconds > 0.001:  # uvloop's timers count milliseconds
            self._timer = self._loop.call_later(min(left_seconds, SILENCE_SECONDS), self._check_silence)
        else:
            self.latency.note_timeout(self.timeout_seconds)
            self.abort(f"no answer from {self._name} in time")


def encode_string(text: str) -> bytes:
    """Return a STRING of Kafka's protocol."""
    encoded = text.encode()
    return len(encoded).to_bytes(2) + encoded
