"""The state machine of one HTTP/2 connection (RFC 9113), without IO. Only this module uses libnghttp2.

The library checks frames and windows, answers PING and SETTINGS, and limits unsent acknowledgements. The header fields
of the client go past it (`header_filter.py`). It learns that a stream is closed before `dispatch` tells the listener.
So a call for a closed stream or connection is no error here, and has no effect.
"""

from typing import Final, Protocol, TypeAlias, final

from ngh2 import (
    Configuration,
    Connection,
    ConnectionClosed,
    DataReceived,
    ErrorCode,
    NGH2Error,
    PingAcknowledged,
    PingReceived,
    RequestReceived,
    Role,
    Setting,
    SettingsReceived,
    StreamClosed,
    TrailersReceived,
    WindowUpdated,
)

from sharedlogkv_replica.grpc_server.header_decoder import Fields
from sharedlogkv_replica.grpc_server.header_filter import HeaderFilter, Violation

Headers: TypeAlias = tuple[tuple[bytes, bytes], ...]

STREAM_WINDOW_BYTES: Final = 32 * 1024
"""Input that a stream may send unasked. A larger message must wait for `Http2.widen`."""

PROBE_BYTES: Final = 8 * 1024
"""Output after which a bandwidth probe is answered. The client widens its windows only after five times as much."""

_CONNECTION_WINDOW_BYTES: Final = 1 << 30  # it never closes, so that one stream can't hold back the others
_NO_RATE_LIMIT: Final = (1 << 40, 1 << 20)
"""Burst and rate of resets, and of frames without effect, such as the input of a refused call. A limit would let one
client of a proxy end the connection of all. Neither costs more than a call, and input is parsed in slices."""


class Http2Listener(Protocol):
    """Gets the events of one connection."""

    def on_request(self, stream_id: int, fields: Fields) -> None:
        """Begin a stream."""

    def on_data(self, stream_id: int, data: bytes, is_last: bool) -> None:  # keyword arguments would be slower
        """Take input of a stream. All of it must be passed to `Http2.consume` in the end."""

    def on_stream_closed(self, stream_id: int) -> None:
        """Forget a stream: both sides have ended it, or one has reset it."""

    def on_window(self, stream_id: int) -> None:
        """Note that the client accepts more output of a stream."""

    def on_settings(self, *, changes_windows: bool) -> None:
        """Note the client's settings."""

    def on_ping(self, *, is_answer: bool) -> None:
        """Note a PING of the client, or its answer to ours."""


@final
class Http2:
    """The server's side of one connection.

    Args:
        streams: limit of the open streams.
        names: the header fields that the listener gets.
        head_bytes: limit of their values in one request.

    Attributes:
        is_closed: True once the connection has ended, by a GOAWAY or an error, and has no further output.
    """

    def __init__(self, *, streams: int, names: frozenset[bytes], head_bytes: int) -> None:
        limits = Configuration(
            auto_window_update=False, stream_reset_rate_limit=_NO_RATE_LIMIT, glitch_rate_limit=_NO_RATE_LIMIT
        )
        self._filter = HeaderFilter(names, head_bytes)
        self._connection = Connection(Role.SERVER, limits)
        self._connection.initiate_connection(
            {Setting.MAX_CONCURRENT_STREAMS: streams, Setting.INITIAL_WINDOW_SIZE: STREAM_WINDOW_BYTES}
        )
        self._connection.set_local_window_size(_CONNECTION_WINDOW_BYTES)
        self.is_closed = self._is_terminated = False
        self._unprobed_bytes = 0  # output since the last answer to a bandwidth probe

    # --- input ---

    def receive(self, data: bytes) -> None:
        """Parse `data`. The library answers most violations with GOAWAY. After the others, it can't go on."""
        if self._is_terminated:
            return
        try:
            self._connection.receive_data(self._filter.filter(data))
        except Violation as violation:
            self._terminate(violation.code)
        except NGH2Error:
            self.is_closed = True

    def dispatch(self, listener: Http2Listener) -> None:
        """Pass the events of `receive` and `take_output` to `listener`."""
        requests = self._filter.requests
        for event in self._connection.events():
            if type(event) is RequestReceived:  # for the frequent events, because a failing `isinstance` is slow
                listener.on_request(event.stream_id, requests[event.stream_id])
                if event.end_stream:
                    listener.on_data(event.stream_id, b"", True)
            elif type(event) is DataReceived:
                listener.on_data(event.stream_id, event.data, event.end_stream)
            elif type(event) is StreamClosed:
                listener.on_stream_closed(event.stream_id)
            elif isinstance(event, WindowUpdated):
                listener.on_window(event.stream_id)
            elif isinstance(event, (PingReceived, PingAcknowledged)):
                listener.on_ping(is_answer=isinstance(event, PingAcknowledged))
            elif isinstance(event, TrailersReceived):
                listener.on_data(event.stream_id, b"", True)
            elif isinstance(event, SettingsReceived):
                listener.on_settings(changes_windows=Setting.INITIAL_WINDOW_SIZE in event.settings)
            elif isinstance(event, ConnectionClosed):
                self.is_closed = True
        requests.clear()  # also those that the library has refused

    def consume(self, stream_id: int, size_bytes: int) -> None:
        """Return this much flow-control credit. The library sends WINDOW_UPDATE once half of a window is consumed."""
        try:
            self._connection.acknowledge_received_data(size_bytes, stream_id)
        except NGH2Error:
            return

    def widen(self, stream_id: int, window_bytes: int) -> None:
        """Raise the window of a stream's input."""
        try:
            self._connection.set_local_window_size(window_bytes, stream_id=stream_id)
        except NGH2Error:
            return

    # --- output ---

    def send_headers(self, stream_id: int, headers: Headers, *, is_last: bool) -> None:
        """Begin the response."""
        try:
            self._connection.send_response(stream_id, headers, end_stream=is_last)
        except NGH2Error:
            return

    def send_data(self, stream_id: int, data: bytes) -> None:
        """Append to the body. The queue has no limit."""
        self._unprobed_bytes += len(data)
        try:
            self._connection.send_data(stream_id, data)
        except NGH2Error:
            return

    def send_trailers(self, stream_id: int, trailers: Headers) -> None:
        """End the response after its body. `trailers` may be empty."""
        try:
            if trailers:
                self._connection.send_trailers(stream_id, trailers)
            else:
                self._connection.end_stream(stream_id)
        except NGH2Error:
            return

    def stop_input(self, stream_id: int) -> None:
        """Close a stream whose client still sends (RFC 9113 section 8.1). This drops the stream's unsent output."""
        try:
            self._connection.reset_stream(stream_id, ErrorCode.NO_ERROR)
        except NGH2Error:
            return

    def reset(self, stream_id: int) -> None:
        """Close a stream, and drop its unsent output. After this error code, etcd's clients resume their watches."""
        try:
            self._connection.reset_stream(stream_id, ErrorCode.INTERNAL_ERROR)
        except NGH2Error:
            return

    def take_output(self, limit_bytes: int) -> bytes:
        """Return the next frames, as far as the client's windows allow them."""
        if self._unprobed_bytes >= PROBE_BYTES:
            self.answer_probe()
        try:
            return self._connection.data_to_send(limit_bytes)
        except NGH2Error:
            self.is_closed = True
            return b""

    def count_queued_bytes(self, stream_id: int | None) -> int:
        """Return the size of the bodies that `take_output` has not returned yet; of all streams for None."""
        return self._connection.queued_body_size(stream_id)

    def has_window(self, stream_id: int | None) -> bool:
        """Return whether the client accepts more body bytes on a stream; on the connection for None."""
        try:
            if stream_id is None:
                return self._connection.remote_window_size > 0
            return self._connection.stream_remote_window_size(stream_id) > 0
        except NGH2Error:
            return False

    # --- the connection ---

    def ping(self) -> None:
        """Ask for a sign of life."""
        try:
            self._connection.ping()
        except NGH2Error:
            return

    def answer_probe(self) -> bool:
        """Answer the client's bandwidth probe with the next output. Return False if none can be answered now.

        A client in Go sends a probe after each response, unless its last one is unanswered. That doubles the packets of
        small calls, and measures nothing. So the answer waits for `PROBE_BYTES` of output, or for the owner's sweep.
        """
        probe = self._filter.release_probe()
        if not probe or self._is_terminated:
            return False
        self._unprobed_bytes = self.count_queued_bytes(None)
        try:
            self._connection.receive_data(probe)
        except NGH2Error:
            self.is_closed = True
        return True

    def go_away(self, *, is_final: bool) -> None:
        """Tell the client to begin no more streams. Streams that are on their way are accepted unless `is_final`.

        After the final GOAWAY, the connection ends with its last stream (RFC 9113 section 6.8).
        """
        try:
            if is_final:
                self._connection.send_goaway()
            else:
                self._connection.send_shutdown_notice()
        except NGH2Error:
            return

    def end_flood(self) -> None:
        """End the connection with the next output, because the client sends too many frames."""
        self._terminate(ErrorCode.ENHANCE_YOUR_CALM)

    def _terminate(self, error_code: int) -> None:
        self._is_terminated = True
        try:
            self._connection.terminate_connection(error_code)
        except NGH2Error:
            return
