"""A request for the gateway or for a probe, on a stream of HTTP/2. It gets the same `Response` as on HTTP/1.1.

Unlike there, a call that streams its requests is answered while its body is still open, and no error ends the
connection. After an early response, the rest of the body is dropped for `Limits.linger_seconds`. Only then is the
stream reset, because curl would report the reset in place of the response.
"""

from collections.abc import Callable
from typing import Final, final

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.etcd_api.gateway.call import GatewayCall
from sharedlogkv_replica.etcd_api.gateway.errors import restate_problem
from sharedlogkv_replica.etcd_api.gateway.request_buffer import RequestBuffer, check_body_size
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.grpc_server.header_decoder import TOO_LARGE, Fields
from sharedlogkv_replica.grpc_server.http2 import STREAM_WINDOW_BYTES, Headers
from sharedlogkv_replica.grpc_server.intake import Http2Stream, Intake
from sharedlogkv_replica.http_server import cors
from sharedlogkv_replica.http_server.messages import Request, Response, render_head
from sharedlogkv_replica.http_server.problems import problem, report_error
from sharedlogkv_replica.ports.transfers import Room

HTTP2_FIELDS: Final = frozenset(b":method :path :authority host authorization content-length".split())
"""The header fields that a stream reads, beside those of the gateway."""

_HTTP1_FIELDS: Final = (b"connection", b"transfer-encoding")


@final
class GatewayStream(Http2Stream):
    """One stream and its request. It implements `Sender`.

    Args:
        prepare: returns the call that answers a request, or the response itself.
    """

    __slots__ = ("_buffer", "_carrier", "_request")

    def __init__(
        self, prepare: Callable[[Request], GatewayCall | Response], intake: Intake, stream_id: int, fields: Fields
    ) -> None:
        super().__init__(intake, stream_id)
        request = self._request = Request(fields.get(b":method", b""), fields.get(b":path", b""), fields)
        request.host = fields.get(b":authority") or fields.get(b"host")
        request.authorization, request.session = fields.get(b"authorization"), intake.session
        answer: GatewayCall | Response
        if TOO_LARGE in fields:
            limit_bytes = intake.context.limits.head_bytes
            answer = problem("headers-too-large", f"the header fields are larger than {limit_bytes} bytes")
        else:
            answer = prepare(request)
        self._carrier = answer if isinstance(answer, GatewayCall) else None
        self._buffer = RequestBuffer(waits_for_end=self._carrier is None or not self._carrier.call.route.client_streams)
        if isinstance(answer, GatewayCall):
            answer.add_done_callback(self._respond_to_call)
        else:
            self._respond(answer)

    # --- Http2Stream ---

    def find_call(self) -> RpcCall | None:
        """See `Http2Stream`."""
        return None if self._carrier is None else self._carrier.call

    def begin(self) -> None:
        """See `Http2Stream`."""
        if self._carrier is not None:
            self._carrier.open(self)

    def receive(self, data: bytes, *, is_last: bool) -> None:
        """See `Http2Stream`."""
        carrier, buffer = self._carrier, self._buffer
        self._is_half_closed = is_last
        if carrier is None or carrier.call.is_ended:
            self._intake.output.http2.consume(self.responder.id, len(data))
            return
        if not buffer.is_incomplete:
            self._began_at = self._intake.context.clock.now
        buffer.add(data)
        self._add_input(len(data))
        if is_last:
            buffer.end()
        carrier.take_input(is_large=buffer.size_bytes >= LARGE_BYTES)
        self._limit_input()

    def continue_as_long_work(self) -> None:
        """See `Http2Stream`."""
        if self._carrier is not None and not self._carrier.call.is_ended:
            self._carrier.call.wake()
            self._carrier.resume_input()

    def sweep(self, now: float) -> None:
        """See `Http2Stream`."""
        super().sweep(now)
        is_lingering = self._carrier is None and not self._is_half_closed
        if is_lingering and now - self._began_at > self._intake.context.limits.linger_seconds:
            self.responder.stop_input()

    def count_waiting_bytes(self, now: float) -> int:
        """See `Http2Stream`."""
        carrier = self._carrier
        return carrier.held_bytes if carrier is not None and self._intake.output.is_waiting(self.responder) else 0

    def _awaits_input(self) -> bool:
        carrier = self._carrier
        is_held_up = carrier is None or carrier.call.is_input_paused or self._intake.output.is_waiting(self.responder)
        return self._buffer.is_incomplete and not is_held_up

    def _drop_call(self, error: BaseException) -> None:
        if self._carrier is not None and not self._carrier.call.is_ended:
            self._carrier.call.cancel(error)
        self._close_carrier()

    def _close_carrier(self) -> None:
        if self._carrier is not None:
            self._carrier.close()
            self._carrier = None
        self._end_input()

    def _end_input(self) -> None:
        self._buffer.clear()
        super()._end_input()

    # --- Sender ---

    def take_requests(self, limit_bytes: int) -> bytes | None:
        """See `Sender`."""
        requests = self._buffer.take(limit_bytes)
        if requests:
            self._consume(len(requests))
            self._intake.output.request_flush()  # of the window; the call may run as long work of its own
        elif requests is not None and not self._needed_bytes:
            announced_bytes = self._find_announced_bytes()
            check_body_size(announced_bytes, limit_bytes)
            if announced_bytes or 2 * self._input_bytes > STREAM_WINDOW_BYTES:
                self._expect(announced_bytes or limit_bytes)
        return requests

    def is_held_back(self) -> bool:
        """See `Sender`."""
        return self._is_postponed()

    def count_response(self, size_bytes: int) -> None:
        """See `Sender`."""
        self._count_unread(size_bytes)

    def _find_announced_bytes(self) -> int:
        """Return the size of a body with one request; 0 if it is not known."""
        length = self._request.headers.get(b"content-length", b"")
        has_one_request = self._carrier is not None and not self._carrier.call.route.client_streams
        return int(length) if has_one_request and length.isdigit() and len(length) <= 18 else 0

    # --- the response ---

    def _respond_to_call(self, carrier: GatewayCall) -> None:
        if self._carrier is not None:
            try:
                response = carrier.respond()
            except Exception as error:  # noqa: BLE001 # a bug in the handler must not affect other requests
                response = report_error(error)
            self._respond(response)

    def _respond(self, response: Response) -> None:
        request, context = self._request, self._intake.context
        response = restate_problem(response)
        self._intake.counters.count_response(request.method, response.status)
        state = cors.response_headers(context.guard.policy, request)
        head = render_head(response, request, state=state, date_line=context.clock.date_line)
        self.responder.headers = _convert_head(response.status, head)
        if response.stream is not None:
            response.stream.start(self._send_part)
            return
        if response.body and request.method != b"HEAD":
            self.responder.send_plain([response.body])
        self._end_response()

    def _send_part(self) -> None:
        """Send the next parts of a streamed response, unless the client is behind."""
        carrier, responder, transfers = self._carrier, self.responder, self._intake.context.transfers
        if carrier is None:
            return
        if responder.is_behind():
            responder.on_caught_up = self._send_part
            return
        if not transfers.has_room(Room.STREAM, carrier.call.tenant):
            transfers.add(self._send_part, Room.STREAM, carrier.call.tenant)
            return
        try:
            parts = carrier.read()
        except Exception as error:  # noqa: BLE001 # as above; it is too late for an error response
            report_error(error)
            self.reset()
            return
        if parts:
            responder.send_plain(parts)
        if carrier.is_ended:
            self._end_response()

    def _end_response(self) -> None:
        self._close_carrier()
        self.responder.end(())
        self._intake.output.http2.consume(self.responder.id, self._dropped_bytes)
        self._dropped_bytes, self._began_at = 0, self._intake.context.clock.now


def _convert_head(status: int, head: bytes) -> Headers:
    """Return the fields of a response's head in the form of HTTP/2 (RFC 9113 section 8.2)."""
    lines = [line.partition(b": ") for line in head.rstrip().split(b"\r\n")[1:]]
    fields = [(name.lower(), value) for name, _, value in lines if name.lower() not in _HTTP1_FIELDS]
    return ((b":status", b"%d" % status), *fields)
