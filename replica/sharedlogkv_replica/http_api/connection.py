"""One HTTP/1.1 connection: passes requests to the handler in order, and sends the responses in the same order.

A request goes through two queues. Both keep the order of arrival:

    parser --complete--> `_waiting` --`may_begin`--> `_in_progress` --the response is ready--> client

Every event ends in `_advance`, which does all that has become possible.

A request with a streamed response stays in progress until its stream ends. Streams and long polls end early when the
client has closed its side of the connection, and when the server stops.

Invariants:
    1. No request begins, and no stream is read, while the client does not read its responses (`_write_paused`).
    2. Reading pauses while the client does not read its responses, or while too many requests wait. The connection then
       keeps the rest of the input in `_unparsed`.
    3. All responses made in one turn of the event loop leave in one write. It is split after `_MAX_UNSENT_PARTS`, and
       after large bodies.
    4. After the last response (`Connection: close`), nothing more is written, and further input is dropped.
"""

import asyncio
from collections.abc import Mapping
from typing import Final, cast

from sharedlogkv_replica.aio.listener import Listener
from sharedlogkv_replica.http_api import cors
from sharedlogkv_replica.http_api.header_cache import HeaderCache
from sharedlogkv_replica.http_api.messages import (
    Answer,
    FutureLike,
    PendingResponse,
    Request,
    Response,
    Stream,
    render_head,
)
from sharedlogkv_replica.http_api.parser import BODY, CHUNK_BYTES, CLOSED, HEAD, IDLE, RequestParser
from sharedlogkv_replica.http_api.problems import problem, report_error
from sharedlogkv_replica.http_api.server_state import ServerState
from sharedlogkv_replica.http_api.session import Session

_MAX_UNSENT_PARTS: Final = 64
"""Limit of the heads and bodies that are collected for one write. Each one has less than `_SEPARATE_BODY_BYTES`."""
_SEPARATE_BODY_BYTES: Final = 32 * 1024
"""A body of this size or more is written at once, without copying it."""
_MAX_REFUSED: Final = 1000
"""Number of refused connections that get a response at the same time. Further ones are closed without a response."""
_MAX_PIPELINED_PUTS: Final = 64
_PIPELINED_BODY_BYTES: Final = 16 * 1024
"""Size limit of a body that is pipelined behind another one. So one connection has at most a megabyte of bodies in
progress, or one large body."""


def may_begin(request: Request, in_progress: Mapping[bytes, Request]) -> bool:
    """Return whether `request` may begin while earlier ones, by target, are `in_progress`.

    Requests begin one after the other, except for simple PUTs of different keys. These run at the same time, so that
    they join the same batch. Otherwise each one would wait for the commit of the previous one. Two writes of one key
    must not be reordered (RFC 9112 section 9.3.2).
    """
    if not in_progress:
        return True
    return (
        request.is_simple_put
        and request.target not in in_progress
        and len(request.body) <= _PIPELINED_BODY_BYTES
        and len(in_progress) < _MAX_PIPELINED_PUTS
        and next(iter(in_progress.values())).is_simple_put  # then all of them are
    )


class HttpConnection(asyncio.Protocol):
    """Protocol object of one accepted connection.

    Args:
        server: handler, limits, clock and counters.
        connections: the open connections of the server. This one adds and removes itself.
    """

    def __init__(self, server: ServerState, connections: Listener["HttpConnection"]) -> None:
        self._server = server
        self._clock = server.clock
        self._counters = server.counters
        self._connections = connections
        self._is_refused = False  # too many connections are open
        self._transport: asyncio.Transport
        self._guard = server.handler.guard
        self._session: Session
        self._header_cache = HeaderCache(server.handler, target_limit_bytes=server.limits.target_bytes)

        self._waiting: list[Request] = []
        self._in_progress: dict[bytes, Request] = {}  # by target
        self._parser = RequestParser(server, self._waiting)
        self._unparsed = b""  # input held back from the parser
        self._out: list[bytes] = []  # unsent responses
        self._stream: Stream | None = None  # of the only request in progress
        self._is_ending = False  # no request may wait for long

        self._read_paused = self._write_paused = False
        self._client_closed = False  # the client sends no more, but may still read responses
        self._unread_bytes = 0  # bytes that the client had not read at the last sweep
        self._unread_since = 0.0

    # --- the transport's events ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Accept the connection, or refuse it if too many are open."""
        self._transport = cast("asyncio.Transport", transport)
        self._session = self._parser.session = Session(self._transport)
        self._connections.add(self)
        counters = self._counters
        counters.accepted_connections += 1
        if counters.open_connections < self._server.limits.connections or self._guard.evict_unauthenticated():
            self._guard.add(self._session)
            counters.open_connections += 1
            return
        self._is_refused = True
        counters.refused_connections += 1
        if len(self._connections) - counters.open_connections > _MAX_REFUSED:
            self.abort()
            return
        self._parser.refuse(problem("overloaded", "too many connections are open; retry on another replica"))
        self._advance()

    def data_received(self, data: bytes) -> None:
        """Answer what can be answered now."""
        counters, parser = self._counters, self._parser
        counters.received_bytes += len(data)
        is_idle = parser.phase == IDLE and not (self._in_progress or self._write_paused or self._server.draining)
        if is_idle and data[:5] == b"GET /":
            response = self._header_cache.answer_get(data)
            if response is not None:
                parser.phase_began_at = self._clock.now
                counters.sent_bytes += len(response)
                self._transport.write(response)
                return
        elif is_idle and data[:5] == b"PUT /":
            request = self._header_cache.parse_put(data)
            if request is not None:
                counters.held_body_bytes += len(request.body)
                self._waiting.append(request)
                self._advance()
                return
        if parser.phase != CLOSED:
            self._unparsed += data
            self._advance()

    def eof_received(self) -> bool:
        """Keep the connection until every complete request is answered; the client will send no more."""
        self._client_closed = True
        has_requests = self._mark_last_request()
        self._end_long_waits()
        return has_requests

    def connection_lost(self, _: Exception | None) -> None:
        """Free everything. Reads in progress are cancelled. Writes are not, because the client asked for them."""
        self._connections.discard(self)
        self._guard.discard(self._session)
        if not self._is_refused:
            self._counters.open_connections -= 1
        for request in self._in_progress.values():
            answer = request.answer
            if isinstance(answer, PendingResponse) and answer.abandonable:
                answer.future.cancel()
        self._close_stream()
        self._drop_requests()
        self._out.clear()

    def pause_writing(self) -> None:
        """Begin no more requests until the client has read its responses."""
        self._write_paused = True
        self._pause_or_resume_reading()

    def resume_writing(self) -> None:
        """Continue in the next turn of the loop, because the transport may call this from within a write."""
        self._write_paused = False
        asyncio.get_running_loop().call_soon(self._resume)

    # --- from the input to the handler ---

    def _resume(self) -> None:
        self._send_stream_part()
        self._respond_in_order()
        self._advance()

    def _advance(self) -> None:
        """Parse input and begin requests, as far as possible now, and send the responses."""
        waiting, parser = self._waiting, self._parser
        while True:
            if waiting:
                self._begin_requests()
            if parser.phase == CLOSED:
                self._unparsed = b""
            if not self._unparsed or self._write_paused or (waiting and self._is_full()):
                break
            data, self._unparsed = self._unparsed[:CHUNK_BYTES], self._unparsed[CHUNK_BYTES:]
            may_learn = data[:5] in (b"GET /", b"PUT /") and parser.phase == IDLE and not waiting
            parser.feed(data)
            if may_learn and len(waiting) == 1:
                self._header_cache.learn(data, waiting[0])
        if self._out:
            self._flush()
        if self._unparsed or self._read_paused:
            self._pause_or_resume_reading()
        if self._is_ending:
            self._end_long_waits()

    def _is_full(self) -> bool:
        """Return whether so many requests wait that no further ones should be parsed."""
        limits, waiting = self._server.limits, self._waiting
        return (
            len(waiting) >= limits.pipelined_requests
            or sum(len(request.body) for request in waiting) > limits.pipelined_bytes
        )

    def _pause_or_resume_reading(self) -> None:
        """Pause reading while input is held back or the client does not read its responses."""
        pause = bool(self._unparsed) or self._write_paused
        if pause == self._read_paused or self._transport.is_closing():
            return
        self._read_paused = pause
        if pause:
            self._transport.pause_reading()
        else:
            self._parser.phase_began_at = self._clock.now
            self._transport.resume_reading()

    def _begin_requests(self) -> None:
        """Pass requests to the handler as long as `may_begin` allows it. Send the responses that are ready at once."""
        waiting, in_progress = self._waiting, self._in_progress
        while waiting and not self._write_paused and may_begin(waiting[0], in_progress):
            request = waiting.pop(0)
            self._counters.held_body_bytes -= len(request.body)
            if request.answer is None:  # otherwise the parser has answered
                request.answer = self._ask_handler(request)
            answer = request.answer
            in_progress[request.target] = request
            if isinstance(answer, PendingResponse):
                answer.future.add_done_callback(self._continue)
            else:
                self._respond_in_order()

    def _ask_handler(self, request: Request) -> Answer:
        handler = self._server.handler
        try:
            response = handler.fast_get(request.target, request) if request.is_simple_get else None
            return handler.route(request)() if response is None else response
        except Exception as error:  # noqa: BLE001 # a bug in the handler must not affect other requests
            return report_error(error)

    # --- from the handler to the client ---

    def _continue(self, _: FutureLike) -> None:
        """Continue after a pending response has become ready: send responses in order, and begin further requests."""
        if self._respond_in_order():
            self._advance()

    def _respond_in_order(self) -> bool:
        """Respond to the requests in progress, up to the first pending one. Return whether anything has changed."""
        has_responded = False
        while self._in_progress and self._stream is None:
            request = next(iter(self._in_progress.values()))
            answer = request.answer
            if isinstance(answer, PendingResponse):
                if not answer.future.done():
                    break
                try:
                    answer = request.answer = answer.finish(request, answer)
                except Exception as error:  # noqa: BLE001 # as in `_ask_handler`
                    answer = report_error(error)
                if isinstance(answer, PendingResponse):
                    answer.future.add_done_callback(self._continue)
                    return True  # `_advance` may have to end this wait
            assert answer is not None, "a request in progress has an answer"
            self._respond(request, answer)
            has_responded = True
        return has_responded

    def _respond(self, request: Request, answer: Response | bytes) -> None:
        """Append a response to the unsent ones. If it is the connection's last one, end the connection."""
        out = self._out
        if isinstance(answer, bytes):
            out.append(answer)
        else:
            request.keep_alive = request.keep_alive and not answer.close
            if answer.stream is not None and request.http_1_0:  # without chunks, the body ends with the connection
                request.keep_alive = False
            state = self._server.handler.describe_state(request) if answer.state is None else answer.state
            if request.headers:
                state += cors.response_headers(self._guard.policy, request)
            self._counters.count_response(request.method, answer.status)
            out.append(render_head(answer, request, state=state, date_line=self._clock.date_line))
            if answer.body and request.method != b"HEAD":
                out.append(answer.body)
            if answer.stream is not None:
                self._stream = answer.stream
                answer.stream.start(self._send_stream_part)
                return
        self._complete(request)

    def _complete(self, request: Request) -> None:
        """Remove a request whose whole response is among the unsent ones."""
        del self._in_progress[request.target]
        out = self._out
        if not request.keep_alive:
            self._end()
        elif len(out) >= _MAX_UNSENT_PARTS or len(out[-1]) >= _SEPARATE_BODY_BYTES:
            self._flush()

    def _flush(self) -> None:
        """Write all unsent responses."""
        out, self._out = self._out, []
        if len(out[-1]) < _SEPARATE_BODY_BYTES:
            out = [b"".join(out)]
        self._parser.phase_began_at = self._clock.now
        if not self._transport.is_closing():
            self._counters.sent_bytes += sum(map(len, out))
            self._transport.writelines(out)

    # --- streams ---

    def _send_stream_part(self) -> None:
        """Send the next part of the stream as a chunk (RFC 9112 section 7.1), unless the client is behind."""
        stream = self._stream
        if stream is None or self._write_paused:
            return
        try:
            part = stream.read()
        except Exception as error:  # noqa: BLE001 # as in `_ask_handler`; it is too late for an error response
            report_error(error)
            self._close_stream()
            self._drop_requests()
            self.abort()
            return
        if part:
            is_chunked = not next(iter(self._in_progress.values())).http_1_0
            self._out.append(b"%x\r\n%b\r\n" % (len(part), part) if is_chunked else part)
            self._flush()
        if stream.is_ended:
            self._end_stream()

    def _end_stream(self) -> None:
        """End the streamed body, and continue with the next request."""
        self._close_stream()
        request = next(iter(self._in_progress.values()))
        if not request.http_1_0:
            self._out.append(b"0\r\n\r\n")
        self._complete(request)
        self._advance()

    def _close_stream(self) -> None:
        if self._stream is not None:
            self._stream.close()
            self._stream = None

    # --- ending ---

    def _end_long_waits(self) -> None:
        """End the stream or the long poll in progress, and all later ones."""
        self._is_ending = True
        if self._stream is not None:
            self._end_stream()
        for request in self._in_progress.values():
            answer = request.answer
            if isinstance(answer, PendingResponse) and answer.interrupt is not None:
                answer.interrupt()

    def _mark_last_request(self) -> bool:
        """Make the newest complete request the last one of this connection. Return False if all are answered."""
        requests = [*self._in_progress.values(), *self._waiting]
        if requests:
            requests[-1].keep_alive = False
            self._parser.close()
        return bool(requests)

    def _drop_requests(self) -> None:
        """Forget all input that is not answered yet, and parse no more."""
        self._parser.close()
        self._counters.held_body_bytes -= sum(len(request.body) for request in self._waiting)
        self._waiting.clear()
        self._in_progress.clear()
        self._unparsed = b""

    def _end(self) -> None:
        """Send the last response and the end of the stream, then drop further input until the client closes.

        Closing a socket with unread input would reset the connection, and the reset may overtake the response.
        """
        if self._out:
            self._flush()
        self._drop_requests()
        if self._client_closed:
            self._transport.close()
        elif not self._transport.is_closing():
            self._transport.write_eof()

    def _close(self) -> None:
        """Close an idle connection."""
        self._parser.close()
        self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately, and drop unsent responses."""
        self._transport.abort()

    def finish(self) -> None:
        """Answer the requests received so far, then end the connection. The server is draining.

        If a request is incomplete, the parser makes it the last one.
        """
        if self._parser.phase == IDLE and not self._unparsed and not self._mark_last_request():
            self._close()
        self._end_long_waits()

    def sweep(self) -> None:
        """End the connection if its client exceeded a timeout; called every `Limits.sweep_seconds`."""
        now, parser, limits = self._clock.now, self._parser, self._server.limits
        unauthenticated_seconds = self._guard.unauthenticated_seconds(self._session)
        if unauthenticated_seconds > limits.authentication_timeout_seconds + limits.sweep_seconds:
            self.abort()
            return
        unread_bytes = self._transport.get_write_buffer_size()
        if unread_bytes == 0 or unread_bytes != self._unread_bytes:
            self._unread_bytes, self._unread_since = unread_bytes, now
        elif now - self._unread_since > limits.stall_timeout_seconds:
            self._counters.slow_client_aborts += 1
            self.abort()
        if unread_bytes:
            parser.phase_began_at = now  # the client's time starts after the last byte was sent
        if unread_bytes or self._in_progress or self._waiting or self._read_paused:
            return  # the client waits for the replica, not the replica for the client
        timeout_seconds = {
            IDLE: limits.idle_timeout_seconds,
            HEAD: limits.head_timeout_seconds,
            BODY: limits.body_timeout_seconds,
            CLOSED: limits.linger_seconds,
        }[parser.phase]
        # The coarse clock may have been late when the phase began, by up to a sweep. No timeout may take effect early.
        if now - parser.phase_began_at <= timeout_seconds + limits.sweep_seconds:
            return
        if parser.phase == IDLE:
            self._close()
        elif parser.phase == CLOSED:
            self.abort()
        else:
            part = "header" if parser.phase == HEAD else "body"
            detail = f"the request's {part} was not complete after {timeout_seconds:g} s"
            parser.refuse(problem("request-timeout", detail))
            self._advance()
