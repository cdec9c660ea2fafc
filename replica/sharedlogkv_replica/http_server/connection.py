"""One HTTP/1.1 connection: passes requests to the handler in order, and sends the responses in the same order.

A request goes through two queues. Both keep the order of arrival:

    parser --complete--> `_waiting` --`may_begin`--> `_in_progress` --the response is ready--> client

Every event ends in `_advance`, which does all that has become possible. Long work waits in a queue of `Transfers`: a
`Deferred` answer, a large response, and a long run of pipelined requests.

A request with a streamed response stays in progress until its stream ends. Streams and long polls end early when the
client has closed its side of the connection, and when the server stops. After a response 101, all further input goes to
its `Tunnel`, and the connection ends with the stream.

Invariants:
    1. No request begins, and no stream is read, while an earlier response waits for the client (`Output.is_blocked`).
    2. Reading pauses while the client does not read its responses, or while too many requests wait. The connection then
       keeps the rest of the input in `_unparsed`.
    3. All small responses made in one turn of the event loop leave in one write. It is split after `LARGE_BYTES`.
    4. After the last response (`Connection: close`), nothing more is written, and further input is dropped.
    5. The memory budget knows the input and the output that the connection holds (`_count_memory`).
"""

import asyncio
import functools
from collections.abc import Iterable, Mapping
from typing import Final, cast

from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.aio.listener import Listener
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES, Shortage
from sharedlogkv_replica.core.moves import Cause
from sharedlogkv_replica.errors import Undecided
from sharedlogkv_replica.http_server import cors
from sharedlogkv_replica.http_server.header_cache import HeaderCache
from sharedlogkv_replica.http_server.messages import (
    Answer,
    Deferred,
    PendingResponse,
    Request,
    Response,
    Stream,
    Tunnel,
    render_head,
)
from sharedlogkv_replica.http_server.output import Output
from sharedlogkv_replica.http_server.parser import BODY, CHUNK_BYTES, CLOSED, HEAD, IDLE, RequestParser
from sharedlogkv_replica.http_server.problems import problem, report_error
from sharedlogkv_replica.http_server.server_state import ServerState
from sharedlogkv_replica.ports.connection import ServedConnection
from sharedlogkv_replica.ports.deferred_job import DeferredJob
from sharedlogkv_replica.ports.ledger import TransferLedger
from sharedlogkv_replica.ports.transfers import Room
from sharedlogkv_replica.service.session import Session

MIN_CONNECTIONS: Final = 256
"""Number of connections that a server keeps and accepts in any shortage of memory."""
_REQUEST_BYTES: Final = 300
"""Approximate memory of a parsed request, beside its header and its body."""
_PARTS_AT_ONCE: Final = 1000
"""Number of chunks after which the rest of the input is long work."""
_MAX_REFUSED: Final = 1000
"""Number of refused connections that get a response at the same time. Further ones are closed without a response."""
_MAX_PIPELINED_PUTS: Final = 64
_PIPELINED_BODY_BYTES: Final = 16 * 1024
"""Size limit of a body that is pipelined behind another one. So one connection has at most a megabyte of bodies in
progress, or one large body."""

_NO_MEMORY: Final = "the replica is short of memory; retry later, or on another replica"


def may_begin(request: Request, in_progress: Mapping[bytes, Request]) -> bool:
    """Return whether `request` may begin while earlier ones, by target, are `in_progress`.

    Requests begin one after the other, except for simple PUTs of different keys. These run at the same time, so that
    they join the same batch. Otherwise each one would wait for the commit of the previous one. Two writes of one key
    must not be reordered (RFC 9112 section 9.3.2).
    """
    if not in_progress:
        return True
    first = next(iter(in_progress.values()))
    return (
        request.is_simple_put
        and request.target not in in_progress
        and len(request.body) <= _PIPELINED_BODY_BYTES
        and len(in_progress) < _MAX_PIPELINED_PUTS
        and first.is_simple_put  # then all of them are
        and not isinstance(first.answer, Deferred)  # it has not reached the handler yet
    )


def _size_bytes(requests: Iterable[Request]) -> int:
    return sum(_REQUEST_BYTES + request.head_bytes + len(request.body) for request in requests)


def _is_unanswered_write(request: Request) -> bool:
    """Return whether `request` may have had an effect, and its response is not made yet."""
    answer = request.answer
    if isinstance(answer, Deferred):
        return not answer.may_refuse
    return isinstance(answer, PendingResponse) and not answer.abandonable


class HttpConnection(ServedConnection):
    """Protocol object of one accepted connection.

    Args:
        server: handler, limits, clock and counters.
        connections: the open connections of the server. This one adds and removes itself.
    """

    def __init__(self, server: ServerState, connections: Listener[ServedConnection]) -> None:
        super().__init__(server)
        self._server = server
        self._connections = connections
        self._guard = server.handler.guard
        self._session: Session
        self._header_cache = HeaderCache(server.handler, target_limit_bytes=server.limits.target_bytes)

        self._waiting: list[Request] = []
        self._in_progress: dict[bytes, Request] = {}  # by target
        self._parser = RequestParser(server, self._waiting)
        self._unparsed = b""  # input held back from the parser
        self._output: Output
        self._stream: Stream | None = None  # of the only request in progress
        self._tunnel: Tunnel | None = None  # of the same request
        self._job: DeferredJob | None = None  # of the first request in progress; see `may_begin`
        self._decision: FutureLike | None = None  # the wait of `RequestParser.undecided`
        self._is_ending = False  # no request may wait for long
        self._is_pipelined = False  # then it does not move, because requests behind the last one would be lost
        self._is_advance_due = False

        self._read_paused = False
        self._read_paused_at = 0.0
        self._client_closed = False  # the client sends no more, but may still read responses
        self._taken_bytes = 0  # `Output.taken_bytes` at the last sweep
        self._unread_since = 0.0

    # --- the transport's events ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Accept the connection, or refuse it if too many are open."""
        self._transport = cast("asyncio.Transport", transport)
        self._session = self._parser.session = Session(self._transport)
        self._ledger = TransferLedger(self._transfers, self._session)
        self._output = Output(self._transport, self._ledger, self._counters)
        self._connections.add(self)
        self._activity.note()
        counters = self._counters
        counters.accepted_connections += 1
        is_short = self._budget.shortage is not Shortage.NONE and counters.open_connections >= MIN_CONNECTIONS
        has_room = counters.open_connections < self._limits.connections and not is_short
        if has_room or self._guard.evict_unauthenticated():
            self._guard.add(self._session)
            counters.open_connections += 1
            return
        self.is_refused = True
        counters.refused_connections += 1
        if len(self._connections) - counters.open_connections > (MIN_CONNECTIONS // 4 if is_short else _MAX_REFUSED):
            self.abort()
            return
        detail = _NO_MEMORY if is_short else "too many connections are open; retry on another replica"
        self._parser.refuse(problem("overloaded", detail))
        self._advance()

    def data_received(self, data: bytes) -> None:
        """Answer what can be answered now."""
        counters, parser = self._counters, self._parser
        self._note_input(len(data))
        if self._budget.transfer_bytes:
            self._transfers.end_overdraft()
        is_busy = bool(self._in_progress) or self._output.is_blocked or self._read_paused or self._server.draining
        is_idle = parser.phase == IDLE and not (is_busy or parser.closes_after_next)
        if is_idle and data.startswith(b"GET /"):
            response = self._header_cache.answer_get(data)
            if response is not None:
                parser.phase_began_at = self._clock.now
                counters.sent_bytes += len(response)
                self._ledger.note_sent(len(response))
                self._transport.write(response)
                return
        elif is_idle and data.startswith(b"PUT /"):
            request = self._header_cache.parse_put(data)
            if request is not None:
                counters.held_body_bytes += len(request.body)
                self._waiting.append(request)
                self._advance()
                return
        if parser.phase != CLOSED or self._tunnel is not None:
            self._unparsed += data
            self._advance()

    def eof_received(self) -> bool:
        """Keep the connection until every complete request is answered; the client will send no more."""
        self._client_closed = True
        has_requests = self._mark_last_request()
        if self._stream is None:
            self._end_long_waits()
        else:  # a client that stops may have thousands of watches
            self._ledger.add(self._end_long_waits, Room.NONE)
        if self._output.has_backlog and not has_requests:
            self._close()
            return True
        return has_requests

    def connection_lost(self, _: Exception | None) -> None:
        """Free everything. Reads in progress are cancelled. Writes are not, because the client asked for them."""
        self._connections.discard(self)
        self._guard.discard(self._session)
        self._server.closed_work += self.work
        if not self.is_refused:
            self._counters.open_connections -= 1
        self._drop_everything()

    @property
    def session(self) -> Session:
        """The client."""
        return self._session

    @property
    def expects_request(self) -> bool:
        """True between two requests, unless the connection is refused or ending."""
        return self._parser.phase == IDLE

    def hand_over(self) -> None:
        """Leave a connection without input to another protocol. It stays counted as open, and known to the guard."""
        self._connections.discard(self)
        self._parser.close()

    def pause_writing(self) -> None:
        """Begin no more requests until the client has read its responses."""
        self._output.set_paused(True)
        self._pause_or_resume_reading()
        self._count_memory()

    def resume_writing(self) -> None:
        """Continue in a later turn of the loop, because the transport may call this from within a write."""
        self._output.set_paused(False)
        self._count_memory()
        self._resume_later()

    # --- from the input to the handler ---

    def _resume_later(self) -> None:
        self._ledger.add(self._resume, Room.PIECE if self._output.has_backlog else Room.NONE)

    def _resume(self) -> None:
        self._write_backlog()
        self._send_stream_part()
        self._respond_in_order()
        self._advance()

    def _advance(self) -> None:
        """Parse input and begin requests, as far as possible now, and send the responses."""
        waiting, parser, output = self._waiting, self._parser, self._output
        parsed_bytes = 0  # without bodies, whose cost depends on the number of their parts
        parsed_parts = 0
        while True:
            if waiting:
                self._begin_requests()
            if parser.phase == CLOSED:
                self._feed_tunnel()
                break
            if parser.undecided is not None:
                self._await_decision(parser.undecided)
                break
            if not self._unparsed or output.is_blocked or (waiting and self._is_full()):
                break
            if (parsed_bytes >= CHUNK_BYTES and parser.phase != BODY) or parsed_parts >= _PARTS_AT_ONCE:
                self._resume_later()
                break
            data, self._unparsed = self._unparsed[:CHUNK_BYTES], self._unparsed[CHUNK_BYTES:]
            may_learn = data[:5] in (b"GET /", b"PUT /") and parser.phase == IDLE and not waiting
            parser.feed(data)
            parsed_parts += parser.fed_parts
            if may_learn and len(waiting) == 1:
                self._header_cache.learn(data, waiting[0])
            if waiting:
                parsed_bytes += len(data)
            if parser.phase == BODY and self._lacks_room_for_body():
                self._counters.overloads += 1
                parser.refuse(problem("overloaded", self._transfers.explain_lack(self.tenant)))
        if output.collected_bytes or output.is_blocked:
            self._flush()
        if self._unparsed or self._read_paused:
            self._pause_or_resume_reading()
        if self._held_bytes or self._read_paused or waiting or parser.phase != IDLE:
            self._count_memory()
        if self._is_ending:
            self._end_long_waits()

    def _await_decision(self, undecided: Undecided) -> None:
        if self._decision is None:
            self._decision = decision = undecided.begin()
            decision.add_done_callback(self._continue_body)

    def _continue_body(self, decision: FutureLike) -> None:
        if decision is self._decision:
            self._decision = None
            self._parser.continue_body(decision)
            self._advance()

    def _feed_tunnel(self) -> None:
        """Pass the input after the last request to the tunnel. Without a tunnel, drop it."""
        if self._tunnel is None:
            self._unparsed = b""
        elif self._unparsed and not self._output.is_blocked:
            taken_bytes = self._tunnel.receive(self._unparsed)
            self._unparsed = self._unparsed[taken_bytes:]
            if taken_bytes and self._unparsed:
                self._resume_later()

    def _is_full(self) -> bool:
        """Return whether so many requests wait that no further ones should be parsed."""
        limits = self._limits
        return len(self._waiting) >= limits.pipelined_requests or _size_bytes(self._waiting) > limits.pipelined_bytes

    def _pause_or_resume_reading(self) -> None:
        """Pause reading while input is held back or the client does not read its responses."""
        pause = bool(self._unparsed) or self._output.is_paused
        if pause == self._read_paused or self._transport.is_closing():
            return
        self._read_paused = pause
        now, parser = self._clock.now, self._parser
        if pause:
            self._read_paused_at = now
            self._transport.pause_reading()
        else:  # the pause does not count against the client's timeout
            parser.phase_began_at = min(now, parser.phase_began_at + now - self._read_paused_at)
            self._transport.resume_reading()

    def _begin_requests(self) -> None:
        """Pass requests to the handler as long as `may_begin` allows it. Send the responses that are ready at once."""
        waiting, in_progress = self._waiting, self._in_progress
        if len(waiting) + len(in_progress) > 1:
            self._is_pipelined = True
        while waiting and not self._output.is_blocked and may_begin(waiting[0], in_progress):
            request = waiting.pop(0)
            self._counters.held_body_bytes -= len(request.body)
            in_progress[request.target] = request
            if request.answer is not None:  # the parser has answered
                self._set_answer(request, request.answer)
            elif len(request.body) >= LARGE_BYTES:
                self._set_answer(request, Deferred(functools.partial(self._ask_handler, request), needs_room=False))
            else:
                self._set_answer(request, self._ask_handler(request))
            if not isinstance(request.answer, PendingResponse):
                self._respond_in_order()

    def _ask_handler(self, request: Request, *, may_wait: bool = True) -> Answer:
        handler = self._server.handler
        request.may_wait = may_wait
        try:
            response = handler.fast_get(request.target, request) if request.is_simple_get else None
            return handler.route(request)() if response is None else response
        except Undecided as undecided:
            return PendingResponse(
                undecided.begin(), functools.partial(self._ask_again, request.body), abandonable=True
            )
        except Exception as error:  # noqa: BLE001 # a bug in the handler must not affect other requests
            return report_error(error)
        finally:
            request.may_wait = False

    def _ask_again(self, body: bytes, request: Request, pending: PendingResponse) -> Answer:
        pending.future.result()
        request.body = body
        return self._ask_handler(request, may_wait=False)

    # --- from the handler to the client ---

    def _set_answer(self, request: Request, answer: Answer) -> None:
        """Give `request` its answer. If this is no response yet, arrange to continue later."""
        request.answer = answer
        if isinstance(answer, PendingResponse):
            request.body = b""  # the write queue counts what the write still needs
            answer.future.add_done_callback(self._continue)
        elif isinstance(answer, Deferred):
            if self._job is None:
                self._job = DeferredJob(self._transfers, self.tenant, self._clock.now)
            self._job.add(
                functools.partial(self._make_deferred, request, answer),
                needs_room=answer.needs_room,
                may_refuse=answer.may_refuse,
                reserved_bytes=answer.reserved_bytes,
            )
            self._count_memory()

    def _make_deferred(self, request: Request, deferred: Deferred) -> None:
        try:
            answer = deferred.make()
        except Exception as error:  # noqa: BLE001 # as in `_ask_handler`
            answer = report_error(error)
        self._set_answer(request, answer)
        self._respond_in_order()
        self._write_backlog()
        self._advance()

    def _continue(self, _: FutureLike) -> None:
        """Continue after a pending response has become ready: send responses in order, and begin further requests."""
        if not (self._waiting or self._unparsed):
            self._respond_and_advance()
        elif not self._is_advance_due:  # A pipelined read must see the write, which a leader applies after this call.
            self._is_advance_due = True
            asyncio.get_running_loop().call_soon(self._respond_and_advance)

    def _respond_and_advance(self) -> None:
        self._is_advance_due = False
        if self._respond_in_order():
            self._advance()

    def _respond_in_order(self) -> bool:
        """Respond to the requests in progress, up to the first pending one. Return whether anything has changed."""
        has_changed = False
        while self._in_progress and self._stream is None:
            request = next(iter(self._in_progress.values()))
            answer = request.answer
            if isinstance(answer, PendingResponse):
                if not answer.future.done():
                    break
                try:
                    answer = answer.finish(request, answer)
                except Exception as error:  # noqa: BLE001 # as in `_ask_handler`
                    answer = report_error(error)
                self._set_answer(request, answer)
                has_changed = True
            if isinstance(answer, (PendingResponse, Deferred)):
                break
            assert answer is not None, "a request in progress has an answer"
            self._respond(request, answer)
            has_changed = True
        return has_changed

    def _respond(self, request: Request, answer: Response | bytes) -> None:
        """Append a response to the unsent ones. If it is the connection's last one, end the connection."""
        output = self._output
        if self._job is not None:
            self._close_job()
        if isinstance(answer, bytes):
            output.add(answer)
        else:
            if answer.tunnel is not None:
                answer = self._open_tunnel(request, answer)
            if answer.status >= 400 and self._server.restate_problem is not None:
                answer = self._server.restate_problem(answer)
            request.keep_alive = request.keep_alive and not answer.close
            if answer.stream is not None and request.http_1_0:  # without chunks, the body ends with the connection
                request.keep_alive = False
            state = self._server.handler.describe_state(request) if answer.state is None else answer.state
            if request.headers:
                state += cors.response_headers(self._guard.policy, request)
            self._counters.count_response(request.method, answer.status)
            output.add(render_head(answer, request, state=state, date_line=self._clock.date_line))
            if answer.body and request.method != b"HEAD":
                output.add(answer.body)
            if answer.stream is not None:
                self._stream = answer.stream
                output.pause_early()
                answer.stream.start(self._send_stream_part)
                return
        self._complete(request)

    def _open_tunnel(self, request: Request, response: Response) -> Response:
        """Parse no further request, and return `response`. Refuse a client whose next bytes the parser has got."""
        is_early = bool(self._waiting) or self._parser.phase in (HEAD, BODY)
        request.keep_alive = False
        self._parser.close()
        if is_early:
            assert response.stream is not None, "a tunnel has a stream"
            response.stream.close()
            return problem("bad-request", "after a request for an upgrade, wait for the response before you send more")
        self._tunnel = response.tunnel
        return response

    def _complete(self, request: Request) -> None:
        """Remove a request whose whole response is among the unsent ones."""
        del self._in_progress[request.target]
        if not request.keep_alive:
            self._end()
        elif self._output.collected_bytes >= LARGE_BYTES:
            self._flush()

    def _flush(self) -> None:
        """Write the small responses now, and large ones as long work."""
        output = self._output
        output.flush()
        self._parser.phase_began_at = self._clock.now
        if output.has_backlog and not output.is_paused:
            self._resume_later()

    def _write_backlog(self) -> None:
        if self._output.has_backlog:
            self._output.write_backlog()
            self._parser.phase_began_at = self._clock.now
        self._transfers.resume()  # a part that is sent leaves room

    # --- streams ---

    def _send_stream_part(self) -> None:
        """Send the next parts of the stream as a chunk (RFC 9112 section 7.1), unless the client is behind."""
        stream, output = self._stream, self._output
        if stream is None or output.is_blocked:
            return
        if not self._ledger.may_go_on(Room.STREAM):
            self._ledger.add(self._send_stream_part, Room.STREAM)
            return
        try:
            parts = stream.read()
        except Exception as error:  # noqa: BLE001 # as in `_ask_handler`; it is too late for an error response
            report_error(error)
            self._drop_everything()
            self.abort()
            return
        if parts:
            is_chunked = self._is_chunked()
            if is_chunked:
                output.add(b"%x\r\n" % sum([len(part) for part in parts]))
            for part in parts:
                output.add(part)
            if is_chunked:
                output.add(b"\r\n")
            self._flush()
        if stream.is_ended:
            self._end_stream()
        elif self._tunnel is not None:
            self._advance()

    def _is_chunked(self) -> bool:
        return self._tunnel is None and not next(iter(self._in_progress.values())).http_1_0

    def _end_stream(self) -> None:
        """End the streamed body, and continue with the next request."""
        if self._is_chunked():
            self._output.add(b"0\r\n\r\n")
        self._close_stream()
        self._complete(next(iter(self._in_progress.values())))
        self._advance()

    def _close_stream(self) -> None:
        if self._stream is not None:
            self._stream.close()
            self._stream = self._tunnel = None

    # --- memory ---

    def _count_memory(self) -> None:
        """Tell the budget what this connection holds. The output counts its backlog itself."""
        output = self._output
        deferred = [request for request in self._in_progress.values() if isinstance(request.answer, Deferred)]
        held_bytes = len(self._unparsed) + self._parser.held_bytes + _size_bytes(self._waiting + deferred)
        held_bytes += output.buffered_bytes + (0 if self._tunnel is None else self._tunnel.input_bytes)
        if output.is_paused and self._stream is not None:
            held_bytes += self._stream.held_bytes
        self._set_held(0 if self._transport.is_closing() else held_bytes)

    def _lacks_room_for_body(self) -> bool:
        """Return whether other connections leave no room for the incomplete body."""
        return self._parser.body_bytes >= LARGE_BYTES and not self._ledger.has_room(Room.TRANSFER, self._held_bytes)

    def _close_job(self) -> None:
        if self._job is not None:
            self._job.close()
            self._job = None

    def end_transfer(self) -> None:
        """See `Holder`. A client that does not read, or waits for a write, can't be told the reason."""
        is_blocked = self._output.is_blocked
        if not is_blocked and self._refuse_deferred():
            return
        self._counters.overloads += 1
        if self._parser.phase in (HEAD, BODY) and not (self._in_progress or self._waiting or is_blocked):
            self._parser.refuse(problem("overloaded", self._transfers.explain_lack(self.tenant)))
            self._advance()
        else:
            self._cut()

    def _refuse_deferred(self) -> bool:
        """Answer 503 if the first request is deferred and has had no effect yet. Return False otherwise."""
        if self._job is None or not self._job.may_refuse:
            return False
        self._counters.overloads += 1
        self._close_job()
        request = next(iter(self._in_progress.values()))
        self._set_answer(request, problem("overloaded", self._transfers.explain_wait(self.tenant)))
        self._respond_in_order()
        self._advance()
        return True

    # --- ending ---

    def _end_long_waits(self) -> None:
        """End the stream or the long poll in progress, and all later ones."""
        self._is_ending = True
        if self._stream is not None:
            self._stream.end()
            if self._stream.is_ended:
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
        self._close_job()
        if self._decision is not None:
            self._decision.cancel()
            self._decision = None

    def _drop_everything(self) -> None:
        """Forget all input and output. Reads in progress are cancelled."""
        for request in self._in_progress.values():
            answer = request.answer
            if isinstance(answer, PendingResponse) and answer.abandonable:
                answer.future.cancel()
        self._close_stream()
        self._drop_requests()
        self._output.clear()
        self._transfers.discard(self._resume)
        self._transfers.discard(self._send_stream_part)
        self._transfers.discard(self._end_long_waits)
        self._count_memory()
        self._transfers.resume()

    def _end(self) -> None:
        """Send the last response and the end of the stream, then drop further input until the client closes.

        Closing a socket with unread input would reset the connection, and the reset may overtake the response.
        """
        self._flush()
        self._drop_requests()
        self._output.end(closes=self._client_closed)

    def _close(self) -> None:
        """Close a connection without requests, after its unsent responses."""
        self._parser.close()
        self._output.end(closes=True)

    def finish(self) -> None:
        """Answer the requests received so far, then end the connection. The server is draining.

        If a request is incomplete, the parser makes it the last one.
        """
        if self._parser.phase == IDLE and not self._unparsed and not self._mark_last_request():
            self._close()
        self._end_long_waits()

    def end_streams(self) -> None:
        """See `ServedConnection`. An idle connection stays until its next response: a write may be on its way."""
        self._end_long_waits()

    def measure_pinned_share(self) -> float:
        """See `ServedConnection`."""
        return 1.0 if self._is_pipelined or self.has_unresumable_stream() else 0.0

    def has_unresumable_stream(self) -> bool:
        """See `ServedConnection`."""
        return self._stream is not None and not self._stream.is_resumable

    def can_move(self, cause: Cause) -> bool:
        """See `ServedConnection`. A watch is not bounced, because its client waits longer before each attempt."""
        if self.measure_pinned_share():
            return False
        if self._stream is not None:
            return cause is not Cause.BOUNCE and not self._is_ending
        return self._parser.phase != CLOSED and not self._parser.closes_after_next

    def move(self) -> None:
        """See `ServedConnection`. An idle connection stays until its next response: a write may be on its way."""
        if self._stream is None:
            self._parser.closes_after_next = True
        else:
            self.finish()

    def _has_unanswered_write(self) -> bool:
        return any(_is_unanswered_write(request) for request in self._in_progress.values())

    def sweep(self) -> None:
        """End the connection if its client exceeded a timeout; called every `Limits.sweep_seconds`."""
        now, parser, limits = self._clock.now, self._parser, self._limits
        unauthenticated_seconds = self._guard.unauthenticated_seconds(self._session)
        if unauthenticated_seconds > limits.authentication_timeout_seconds + limits.sweep_seconds:
            self.abort()
            return
        if self._job is not None and self._job.is_overdue(now, limits):
            self._refuse_deferred()
        if self._stream is not None and self._output.is_paused:
            self._count_memory()  # the history may have dropped events that the stream still holds
        unread_bytes, taken_bytes = self._transport.get_write_buffer_size(), self._output.taken_bytes
        if unread_bytes == 0 or taken_bytes != self._taken_bytes:
            self._taken_bytes, self._unread_since = taken_bytes, now
        elif now - self._unread_since > limits.stall_timeout_seconds:
            self._counters.slow_client_aborts += 1
            self._cut()
        if unread_bytes:
            parser.phase_began_at = now  # the client's time starts after the last byte was sent
        if unread_bytes or self._in_progress or self._waiting or self._read_paused or self._output.is_blocked:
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
