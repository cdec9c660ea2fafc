"""Sends the request Produce on an open connection, and reads the answer. Both have a fixed layout.

A writer sends one batch to one partition, and waits for the answer. So the request is a constant prefix and the batch,
and the fields of the answer have known places. aiokafka's general encoder needs over a hundred calls for the same work.

aiokafka opens the connection, with TLS and SASL. Then `ProduceProtocol` is placed between the transport and aiokafka's
protocol. It takes the bytes that arrive while a batch waits for its answer, and passes everything else on.

Source: the Kafka protocol guide, "Produce API". The versions 3 to 7 have the same request. Their answers differ only
between the first offset and the throttle time.
"""

import asyncio
import struct
from collections.abc import Callable, Sequence
from typing import Final

from sharedlogkv_replica.aio.alarm import Alarm
from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.base import REV_HEADER, TIME_HEADER, USER_HEADER

PRODUCE_KEY: Final = 0
OLDEST_VERSION: Final = 3
NEWEST_VERSION: Final = 7

PARTITION: Final = 0
"""The only partition of a log, since there is no order between partitions."""

ACKS_ALL: Final = -1
_NULL_STRING: Final = -1

FIRST_CORRELATION_ID: Final = 1 << 30
"""aiokafka numbers its own requests from 1, so a late answer to one of them can't pass for the answer to a batch."""

ANSWER_LIMIT_BYTES: Final = 1 << 20

_INT32: Final = struct.Struct(">i")
_REQUEST_START: Final = struct.Struct(">ihhi")  # size, API key, version, correlation id
_ANSWER_START: Final = struct.Struct(">iiih")  # size, correlation id, number of topics, length of the topic's name
_ANSWER_PARTITION: Final = struct.Struct(">iihqq")  # partitions, partition, error code, first offset, append time


def build_headers(entry: Entry) -> list[tuple[str, bytes]]:
    """Return the Kafka headers of a record."""
    rev, user = entry.rev, entry.user
    if rev is None:
        headers = [(USER_HEADER, user)] if user else []
    else:
        headers = [(REV_HEADER, rev), (USER_HEADER, user)] if user else [(REV_HEADER, rev)]
    if entry.time_ms:
        headers.append((TIME_HEADER, b"%d" % entry.time_ms))
    return headers


def add_records(append: Callable[..., object], entries: Sequence[Entry], now_ms: int) -> None:
    """Pass `entries` to the method `append` of aiokafka's record builder. The loop is here to be compiled."""
    timestamp_ms: object = now_ms  # compiled code would make an object for each call
    for index, entry in enumerate(entries):
        append(index, timestamp_ms, entry.key, entry.value, build_headers(entry))


class ProduceProtocol(asyncio.Protocol):
    """Sends one batch at a time on `transport`. Any fault closes the connection.

    Args:
        transport: the open connection. No other request may be in flight together with a batch.
        name: the broker's address, for messages.
        version: version of the request.
        client_id: name of this client.
        timeout_seconds: time for each answer.
        on_pause: called before each answer is delivered, with the seconds that a quota demands to wait; usually 0.
        on_written: called before a success is delivered, with the first offset and the broker's time in ms, or -1.
    """

    def __init__(
        self,
        transport: asyncio.Transport,
        *,
        name: str,
        version: int,
        client_id: str,
        timeout_seconds: float,
        on_pause: Callable[[float], object],
        on_written: Callable[[int, int], object],
    ) -> None:
        inner = transport.get_protocol()
        assert isinstance(inner, asyncio.Protocol)
        self._inner = inner
        self._transport = transport
        self._name = name
        self._version = version
        self._client_id = client_id
        self._timeout_seconds = timeout_seconds
        self._on_pause = on_pause
        self._on_written = on_written
        self._loop = asyncio.get_running_loop()
        self._alarm = Alarm(self._time_out)
        self._topic = ""
        self._timeout_ms = 0
        self._prefix = b""  # for `_topic` and `_timeout_ms`: the bytes from the client id to the partition
        self._correlation_id = FIRST_CORRELATION_ID
        self._answer: asyncio.Future[tuple[int, int, int]] | None = None
        self._received = b""  # the beginning of the answer
        self._is_closed = False
        transport.set_protocol(self)

    def send(self, topic: str, batch: bytes, timeout_ms: int) -> "asyncio.Future[tuple[int, int, int]]":
        """Send a batch. See `BrokerConnection.produce`.

        Raises:
            ConnectionError: the connection is closed, or an earlier batch has no answer yet.
        """
        if self._answer is not None:
            self._abort(f"gave up {self._name}: an earlier batch has no answer")
        if self._is_closed or self._transport.is_closing():
            raise ConnectionError(f"lost {self._name}: the connection is closed")
        if topic != self._topic or timeout_ms != self._timeout_ms:
            self._topic, self._timeout_ms = topic, timeout_ms
            self._prefix = _build_prefix(self._client_id, topic, timeout_ms)
        self._correlation_id = FIRST_CORRELATION_ID + (self._correlation_id + 1) % FIRST_CORRELATION_ID
        size_bytes = _REQUEST_START.size + len(self._prefix) + len(batch)  # with the batch's size, without its own
        start = _REQUEST_START.pack(size_bytes, PRODUCE_KEY, self._version, self._correlation_id)
        self._transport.write(b"".join([start, self._prefix, _INT32.pack(len(batch)), batch]))
        answer: asyncio.Future[tuple[int, int, int]] = self._loop.create_future()
        self._answer = answer
        self._alarm.set(self._loop.time() + self._timeout_seconds)
        return answer

    def data_received(self, data: bytes) -> None:
        """Collect the answer to the batch in flight, and deliver it."""
        answer = self._answer
        if answer is None:
            if not self._is_closed:
                self._inner.data_received(data)
            return
        received = self._received = self._received + data
        if len(received) < _INT32.size:
            return
        size_bytes: int = _INT32.size + _INT32.unpack_from(received)[0]
        if len(received) < size_bytes <= ANSWER_LIMIT_BYTES:
            return
        fields = _parse_answer(received, self._correlation_id)
        if fields is None:
            self._abort(f"lost {self._name}: its answer does not belong to the batch")
            return
        code, offset, append_time_ms, pause_ms = fields
        self._answer, self._received = None, b""
        self._alarm.clear()
        self._on_pause(pause_ms / 1000)
        if code == 0:
            self._on_written(offset, append_time_ms)
        if not answer.done():
            answer.set_result((code, offset, append_time_ms))

    def eof_received(self) -> bool:
        """Have the transport closed: a broker that sends no more is of no use."""
        self._fail(f"lost {self._name}: the broker has closed the connection")
        self._inner.eof_received()
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail the batch in flight, and tell aiokafka."""
        self._fail(f"lost {self._name}: {exc or 'the connection is closed'}")
        self._inner.connection_lost(exc)

    def _time_out(self) -> None:
        self._abort(f"no answer from {self._name} in time")

    def _abort(self, message: str) -> None:
        self._fail(message)
        self._transport.abort()

    def _fail(self, message: str) -> None:
        answer, self._answer, self._is_closed = self._answer, None, True
        self._alarm.stop()
        if answer is not None:
            fail(answer, ConnectionError(message))


def _build_prefix(client_id: str, topic: str, timeout_ms: int) -> bytes:
    """Return the bytes of a request between its correlation id and the size of its batch."""
    without_transaction = struct.pack(">hhii", _NULL_STRING, ACKS_ALL, timeout_ms, 1)  # one topic follows
    return _encode_string(client_id) + without_transaction + _encode_string(topic) + struct.pack(">ii", 1, PARTITION)


def _encode_string(text: str) -> bytes:
    encoded = text.encode()
    return struct.pack(">h", len(encoded)) + encoded


def _parse_answer(answer: bytes, correlation_id: int) -> tuple[int, int, int, int] | None:
    """Return the error code, the first offset, the append time and the throttle time; None for any other message."""
    if len(answer) < _ANSWER_START.size:
        return None
    start: tuple[int, int, int, int] = _ANSWER_START.unpack_from(answer)
    size_bytes, answered_id, topics, name_bytes = start
    if size_bytes != len(answer) - _INT32.size or answered_id != correlation_id or topics != 1 or name_bytes < 0:
        return None
    partition_at, throttle_at = _ANSWER_START.size + name_bytes, len(answer) - _INT32.size
    if partition_at + _ANSWER_PARTITION.size > throttle_at:
        return None
    fields: tuple[int, int, int, int, int] = _ANSWER_PARTITION.unpack_from(answer, partition_at)
    partitions, partition, code, offset, append_time_ms = fields
    if partitions != 1 or partition != PARTITION:
        return None
    return code, offset, append_time_ms, _INT32.unpack_from(answer, throttle_at)[0]
