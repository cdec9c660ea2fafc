"""The input of the streams of one HTTP/2 connection, and the part of a stream that does not depend on its content.

A stream may send `STREAM_WINDOW_BYTES` unasked, and input counts as consumed only when the handler has got it. So a
client that sends faster than its handler works is slowed down. A larger message first gets a *grant*: room in the
`Intake` of its connection, and a window that is wide enough. Clients send the messages of all streams in turns, so
without grants, a hundred large requests would all be incomplete at the same time.

A proxy shares a connection among its clients. So no single stream can use up a limit of the connection.
"""

from abc import abstractmethod
from collections import OrderedDict
from typing import Final, final

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.errors import Overloaded
from sharedlogkv_replica.grpc_server.call import CallContext, RpcCall
from sharedlogkv_replica.grpc_server.http2 import STREAM_WINDOW_BYTES
from sharedlogkv_replica.grpc_server.output import Http2Output, Responder
from sharedlogkv_replica.grpc_server.status import DEADLINE_EXCEEDED, StatusError
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.transfers import Room
from sharedlogkv_replica.service.session import Session

INPUT_LIMIT_BYTES: Final = 16 * 1024 * 1024
"""Limit of the input of one connection that no handler has got yet, unless single messages may be almost as large."""
UNREAD_LIMIT_BYTES: Final = 4 * 1024 * 1024
"""Limit of the unary responses of one connection that the client has not read. Above it, further unary calls wait."""
_UNREAD_SHARE_BYTES: Final = UNREAD_LIMIT_BYTES // 16
"""A response counts no more than this, so that a few large ones do not hold back the other calls."""
_GRANTS_BYTES: Final = 2 * 1024 * 1024
"""Above this size of all grants, no further one is given. A grant counts no more than this, for the same reason."""

_FIRST_WINDOW_BYTES: Final = 65_535  # a window shrinks by up to this much when the client accepts our settings
_STREAMS_AT_ONCE: Final = 16
_NO_MEMORY: Final = "the replica is short of memory; retry later, or on another replica"


@final
class Intake:
    """The input of all streams of one connection that no handler has got yet.

    Attributes:
        session: the client.
        limit_bytes: the limit of its size.
        held_bytes: its size.
        unread_bytes: size of the unary responses whose streams are still open.
        granted_bytes: size of the messages that have a grant.
        ungranted: streams that wait for a grant, the oldest first.
        ready: streams that continue as long work.
        postponed: unary calls that wait until `unread_bytes` is below its limit, the oldest first.
    """

    def __init__(self, context: CallContext, output: Http2Output, counters: PortCounters, session: Session) -> None:
        self.context = context
        self.output = output
        self.counters = counters
        self.session = session
        self.limit_bytes = max(INPUT_LIMIT_BYTES, 4 * context.message_limit_bytes)  # two grants, also as JSON
        self.held_bytes = self.unread_bytes = self.granted_bytes = 0
        self.ungranted: OrderedDict[Http2Stream, None] = OrderedDict()
        self.ready: OrderedDict[Http2Stream, None] = OrderedDict()
        self.postponed: OrderedDict[Http2Stream, None] = OrderedDict()

    @property
    def may_continue(self) -> bool:
        """True if `continue_streams` has work."""
        return bool(self.ready) or (bool(self.postponed) and self.unread_bytes < UNREAD_LIMIT_BYTES)

    def continue_streams(self) -> None:
        """Continue some waiting streams, with one costly message at most. This is long work."""
        held_bytes = self.held_bytes
        for _ in range(_STREAMS_AT_ONCE):
            if not self.may_continue:
                return
            stream = (self.ready or self.postponed).popitem(last=False)[0]
            stream.continue_as_long_work()
            if stream.is_compressed or held_bytes - self.held_bytes >= LARGE_BYTES:
                return

    def give_grants(self) -> None:
        """Give grants to waiting streams, as far as there is room."""
        while self.ungranted and self.granted_bytes <= _GRANTS_BYTES:
            self.ungranted.popitem(last=False)[0].take_grant()


class Http2Stream:
    """Base class of the streams. It is compiled, so its subclasses must be compiled too (setup.py).

    Attributes:
        responder: the output.
        is_compressed: whether the client has announced messages in gzip's format.
    """

    __slots__ = (
        "_began_at", "_dropped_bytes", "_granted_bytes", "_input_bytes", "_intake", "_is_half_closed", "_needed_bytes",
        "_unread_bytes", "_window_bytes", "is_compressed", "responder",
    )  # fmt: skip

    def __init__(self, intake: Intake, stream_id: int) -> None:
        self._intake = intake
        self._input_bytes = 0  # that the handler has not got
        self._needed_bytes = 0  # size of the first message; 0 until it is known
        self._began_at = intake.context.clock.now  # of the wait for the rest of a message
        self._granted_bytes = self._unread_bytes = 0
        self._dropped_bytes = 0  # consumed only when the stream is closed, so that the client can't send more
        self._window_bytes = STREAM_WINDOW_BYTES
        self._is_half_closed = False
        self.is_compressed = False
        self.responder = Responder(intake.output, stream_id)

    @abstractmethod
    def find_call(self) -> RpcCall | None:
        """Return the call; None if the request is answered without one."""

    @abstractmethod
    def begin(self) -> None:
        """Admit the call."""

    @abstractmethod
    def receive(self, data: bytes, *, is_last: bool) -> None:
        """Take input, and deliver the messages that are complete."""

    @abstractmethod
    def continue_as_long_work(self) -> None:
        """Continue after a wait in the `Intake`."""

    @abstractmethod
    def _awaits_input(self) -> bool:
        """Return whether the client has begun a message or a unary request, and has not completed it."""

    @abstractmethod
    def _drop_call(self, error: BaseException) -> None:
        """End the call with `error` if it is still open, and free it and its input."""

    @property
    def has_input(self) -> bool:
        """True if the stream holds input."""
        return self._input_bytes > 0

    @property
    def is_working(self) -> bool:
        """See `RpcCall`."""
        call = self.find_call()
        return call is not None and call.is_working

    # --- events of the connection ---

    def take_grant(self) -> None:
        """Let the client send the rest of a large message."""
        intake = self._intake
        self._granted_bytes = min(self._needed_bytes, _GRANTS_BYTES)
        self._began_at = intake.context.clock.now
        intake.granted_bytes += self._granted_bytes
        window_bytes = 2 * self._needed_bytes + _FIRST_WINDOW_BYTES  # half may be consumed, and not yet given back
        if window_bytes > self._window_bytes:
            self._window_bytes = window_bytes
            intake.output.http2.widen(self.responder.id, window_bytes)
            intake.output.request_flush()

    def refuse(self, reason: str = _NO_MEMORY) -> None:
        """End the call for lack of room, after the messages that it has sent."""
        call = self.find_call()
        if call is not None:
            self._intake.counters.overloads += 1
            call.cancel(Overloaded(reason))
        self._end_input()

    def reset(self) -> None:
        """End the stream at once, because its client does not read it. This frees its unsent output."""
        self._intake.counters.overloads += 1
        self._drop_call(Overloaded(_NO_MEMORY))
        self.responder.reset()

    def stop(self) -> None:
        """See `RpcCall.stop`."""
        call = self.find_call()
        if call is not None:
            call.stop()

    def sweep(self, now: float) -> None:
        """End the call if it has exceeded a timeout, or if its unread response holds back other calls."""
        call, intake = self.find_call(), self._intake
        is_unread = self._unread_bytes > 0 and self.responder.is_stalled(now)
        if is_unread and intake.postponed and self.responder.lacks_window:
            self.reset()
        if call is None or call.is_ended:
            return
        limits = intake.context.limits
        is_late = now - self._began_at > limits.body_timeout_seconds + limits.sweep_seconds
        if is_late and self._awaits_input() and self not in intake.ungranted:
            reason = f"the request was not complete after {limits.body_timeout_seconds:g} s"
            call.cancel(StatusError(DEADLINE_EXCEEDED, reason))
        else:
            call.sweep(now)

    def count_waiting_bytes(self, now: float) -> int:
        """Return the memory that the handler keeps in use only because the client does not read."""
        call, responder = self.find_call(), self.responder
        is_waiting = call is not None and not call.is_ended and self._intake.output.is_waiting(responder)
        return responder.count_stalled_bytes(now) + (call.held_bytes if call is not None and is_waiting else 0)

    def close(self, error: BaseException) -> None:
        """Free everything, because the stream is closed. A call that is still open ends with `error`."""
        self._drop_call(error)
        self.responder.close()
        if self._dropped_bytes:
            self._intake.output.http2.consume(self.responder.id, self._dropped_bytes)
        self._intake.unread_bytes -= self._unread_bytes

    # --- for subclasses ---

    def _add_input(self, size_bytes: int) -> None:
        self._input_bytes += size_bytes
        self._intake.held_bytes += size_bytes

    def _limit_input(self) -> None:
        """Refuse the call if it still holds input, and the connection holds too much."""
        if self._input_bytes and self._intake.held_bytes > self._intake.limit_bytes:
            self.refuse("too many requests of this connection are incomplete; send fewer large ones at a time")

    def _expect(self, size_bytes: int) -> None:
        """Note the size of an incomplete message, and ask for a grant if it needs one.

        Raises:
            Overloaded: the memory budget has no room for it.
        """
        intake = self._intake
        self._needed_bytes = size_bytes
        if 2 * size_bytes <= STREAM_WINDOW_BYTES:
            return
        if size_bytes >= LARGE_BYTES and not intake.output.ledger.has_room(Room.TRANSFER, intake.held_bytes):
            intake.counters.overloads += 1
            raise Overloaded(_NO_MEMORY)
        intake.ungranted[self] = None
        intake.give_grants()

    def _consume(self, size_bytes: int) -> None:
        """Let the client send more, because the handler has got this much input."""
        self._intake.output.http2.consume(self.responder.id, size_bytes)
        self._remove_input(size_bytes)

    def _remove_input(self, size_bytes: int) -> None:
        """Forget `size_bytes` of the input, and the grant of its first message."""
        intake = self._intake
        self._input_bytes -= size_bytes
        intake.held_bytes -= size_bytes
        intake.granted_bytes -= self._granted_bytes
        self._needed_bytes = self._granted_bytes = 0
        self._began_at = intake.context.clock.now
        intake.ungranted.pop(self, None)
        intake.ready.pop(self, None)
        intake.give_grants()

    def _continue_later(self) -> None:
        self._intake.ready[self] = None
        self._intake.output.request_flush()

    def _is_postponed(self) -> bool:
        """Return whether a unary response must wait for the client to read earlier ones. If so, continue later."""
        if self._intake.unread_bytes < UNREAD_LIMIT_BYTES:
            return False
        self._intake.postponed[self] = None
        return True

    def _count_unread(self, size_bytes: int) -> None:
        self._unread_bytes = min(size_bytes, _UNREAD_SHARE_BYTES)
        self._intake.unread_bytes += self._unread_bytes

    def _end_input(self) -> None:
        """Drop the input of a call that has ended."""
        intake = self._intake
        if self._input_bytes or self._needed_bytes or intake.ready:
            self._dropped_bytes += self._input_bytes
            self._remove_input(self._input_bytes)
        if intake.postponed:
            intake.postponed.pop(self, None)
