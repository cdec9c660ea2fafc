"""A remote procedure call, between the transport that carries it and the handler that answers it.

    client <-> `Carrier` (a stream of gRPC, or a call of the gateway) <-> `RpcCall` <-> handler of a `Method`

Messages are encoded bytes on both sides. Handlers are callbacks on the event loop, and must not block.

Invariants:
    1. A call ends once: by `respond`, `finish` or `fail` of its handler, or by `cancel`. Then no callback of the
       handler runs any more, except for `on_cancel`, and all further output is dropped.
    2. An error of a callback ends its call with the status from `Api.describe_error`. Other calls are not affected.
    3. Only `run` and `cancel` call back into the handler before they return. Its other calls never do.
"""

import functools
from collections.abc import Callable, Iterator, Mapping
from typing import Final, Protocol, final

from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.core.tenants.shares import NO_TENANT, Pool
from sharedlogkv_replica.errors import NotReady, Overloaded, Undecided
from sharedlogkv_replica.grpc_server.status import DEADLINE_EXCEEDED, OK, StatusError
from sharedlogkv_replica.ports.deferred_job import DeferredJob
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Room, Transfers
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.session import Session
from sharedlogkv_replica.service.tenants.shares import require_share

NO_DEADLINE: Final = float("inf")
STALLED_SECONDS: Final = 3.0
"""If a client reads nothing of a lazy response for this time, the memory of the response counts as a transfer. A full
budget then ends that call, before other clients' large reads have waited for `Limits.queue_timeout_seconds`."""

MIN_SHARED_CALLS: Final = 10_000
"""Number of open calls that the tenants share in any shortage of memory."""
_CALL_BYTES: Final = 3 * 1024  # of a stream without watches, or of a read that waits


@final
class Method:
    """One row of a method table. `unary`, `server_stream` and `bidirectional_stream` make the rows.

    Attributes:
        path: `/package.Service/Method`.
        begin: the handler. It gets the call and the request, which is empty if the client streams.
        client_streams: whether the client sends any number of messages.
        server_streams: whether the server does.
        is_long: whether a call may stay open for any time. A stop of the server does not wait for such a call.
        ended_calls: number of ended calls, by status code.
    """

    __slots__ = ("begin", "client_streams", "ended_calls", "is_long", "path", "server_streams")

    def __init__(
        self,
        path: str,
        begin: Callable[["RpcCall", bytes], None],
        *,
        client_streams: bool,
        server_streams: bool,
        is_long: bool,
    ) -> None:
        self.path = path
        self.begin = begin
        self.client_streams = client_streams
        self.server_streams = server_streams
        self.is_long = is_long
        self.ended_calls: dict[int, int] = {}


def unary(path: str, answer: Callable[["RpcCall", bytes], None], *, is_long: bool = False) -> Method:
    """Return a method with one request and one response."""
    return Method(path, answer, client_streams=False, server_streams=False, is_long=is_long)


def server_stream(path: str, answer: Callable[["RpcCall", bytes], None], *, is_long: bool = True) -> Method:
    """Return a method with one request and any number of responses."""
    return Method(path, answer, client_streams=False, server_streams=True, is_long=is_long)


def bidirectional_stream(path: str, start: Callable[["RpcCall"], object]) -> Method:
    """Return a method with any number of requests and responses. `start` must set `RpcCall.on_message`."""

    def begin(call: RpcCall, _: bytes) -> None:
        start(call)

    return Method(path, begin, client_streams=True, server_streams=True, is_long=True)


class Api(Protocol):
    """The methods of one port."""

    @property
    def guard(self) -> Guard:
        """The guard of this port."""
        ...

    @property
    def methods(self) -> Mapping[bytes, Method]:
        """The methods by path. A call of any other path ends with `UNIMPLEMENTED`."""
        ...

    @property
    def metadata_names(self) -> frozenset[bytes]:
        """Names of the metadata that the handlers read, in lower case, without those that carry a token."""
        ...

    @property
    def message_limit_bytes(self) -> int:
        """Size limit of a client's message."""
        ...

    def admit(self, call: "RpcCall") -> None:
        """Check the credentials and the limits of a new call, before its first message, and set `call.caller`.

        A method that needs no credentials may leave `caller` None. Only small messages are accepted then.

        Raises:
            ReplicaError: the call is refused.
        """
        ...

    def describe_error(self, error: BaseException) -> tuple[int, str]:
        """Return the code and the message for any error but a `StatusError`. Log the error if it is a bug."""
        ...


class Carrier(Protocol):
    """The side of one call that faces the client."""

    def write(self, parts: list[bytes], *, is_last: bool) -> None:
        """Send one message, which is the concatenation of `parts`. With `is_last`, also end with `OK`."""

    def write_lazily(self, size_bytes: int, pieces: Iterator[bytes], held_bytes: int) -> None:
        """See `RpcCall.respond_lazily`. `held_bytes` are reserved until the last piece is taken."""

    def write_status(self, code: int, message: str) -> None:
        """Send the status after all messages."""

    def is_blocked(self) -> bool:
        """Return whether the client is behind. If so, call `RpcCall.wake` once it has caught up."""
        ...

    def resume_input(self) -> None:
        """Deliver the waiting messages in a later turn of the loop."""


@final
class CallContext:
    """State that all calls of a port share.

    Attributes:
        api: answers the calls.
        transfers: the memory that connections hold, and the queues of long work.
        limits: limits on the requests of clients.
        guard: the guard of `api`.
        clock: the clock of the guard.
        methods: the methods of `api`.
        calls: the tenants' open calls. They may use the memory that is free.
        message_limit_bytes: the size limit of the messages of `api`.
    """

    def __init__(self, api: Api, transfers: Transfers, limits: Limits) -> None:
        self.api = api
        self.transfers = transfers
        self.limits = limits
        self.guard = api.guard
        self.clock = api.guard.clock
        self.methods = dict(api.methods)
        self.message_limit_bytes = api.message_limit_bytes
        self.calls = Pool("open calls", self._count_affordable_calls)

    def _count_affordable_calls(self) -> int:
        return max(MIN_SHARED_CALLS, self.transfers.budget.count_affordable(self.calls.total, _CALL_BYTES))

    def describe_error(self, error: BaseException) -> tuple[int, str]:
        """Return the code and the message of any error."""
        if isinstance(error, StatusError):
            return error.code, error.message
        return self.api.describe_error(error)


def parse_authorization(token: bytes | None) -> bytes | None:
    """Return a token from the metadata, with or without a scheme, in the form of HTTP's `Authorization`."""
    if not token:
        return None
    return token if token[:7].lower() == b"bearer " or token[:6].lower() == b"basic " else b"Bearer " + token


@final
class RpcCall(Call):
    """One call. `Call.method` is its path. It is cancelled at `Call.deadline`.

    Attributes:
        carrier: the side that faces the client. It may remove itself once the call has ended.
        route: the row of the method table.
        tenant: the tenant in whose share of the open calls it counts.
        authority: host and port that the client has used; empty if it has not told them.
        metadata: values of `Api.metadata_names`.
        is_ended: whether the call has ended.
        is_input_paused: whether the handler wants no messages at the moment.
        is_working: whether the call waits for work that a cancellation does not end, such as a write.
        held_bytes: set by the handler: memory that only this call keeps in use, for output that is not sent yet.
        on_message: set by the handler: gets each message of a client that streams. Messages wait while the client does
            not read the responses.
        on_half_close: set by the handler: called after the last message of a client that streams.
        on_writable: set by the handler: called as long work some time after `may_send` has returned False.
        on_sweep: set by the handler: gets the call at each sweep of the timeouts. Its error ends the call.
        on_cancel: set by the handler: called if anything but its own `respond`, `finish` or `fail` ends the call: the
            client, the deadline, a stop of the server, a shortage of memory, or an error that a callback raises.
    """

    __slots__ = (
        "_abandonable", "_context", "_decision", "_job", "_then", "authority", "carrier", "held_bytes", "is_ended",
        "is_input_paused", "is_working", "metadata", "on_cancel", "on_half_close", "on_message", "on_sweep",
        "on_writable", "route", "tenant",
    )  # fmt: skip

    def __init__(self, context: CallContext, carrier: Carrier, route: Method, path: bytes, session: Session) -> None:
        super().__init__(path)
        self.session = session
        self.route = route
        self.tenant = NO_TENANT
        self.authority = b""
        self.metadata: dict[bytes, bytes] = {}
        self.is_ended = self.is_input_paused = self.is_working = False
        self.held_bytes = 0
        self.on_message: Callable[[bytes], None] | None = None
        self.on_half_close: Callable[[], None] | None = None
        self.on_writable: Callable[[], None] | None = None
        self.on_sweep: Callable[[RpcCall], None] | None = None
        self.on_cancel: Callable[[], None] | None = None
        self._context = context
        self.carrier: Carrier | None = carrier
        self._abandonable: FutureLike | None = None
        self._then: Callable[[RpcCall, FutureLike], None] | None = None
        self._job: DeferredJob | None = None
        self._decision: FutureLike | None = None  # of access control; the input is paused until it is done

    # --- for the handler: output ---

    def respond(self, message: bytes) -> None:
        """Send the last message, and end the call with `OK`."""
        self.respond_in_parts([message])

    def respond_in_parts(self, parts: list[bytes]) -> None:
        """Like `respond`, for the concatenation of `parts`. Large parts are not copied. The list is not changed."""
        if not self.is_ended:
            self._end(OK)
            self._carrier.write(parts, is_last=True)

    def respond_lazily(self, size_bytes: int, pieces: Iterator[bytes]) -> None:
        """Like `respond`, for a message whose pieces are made as long work. `held_bytes` is the memory of `pieces`."""
        if not self.is_ended:
            self._end(OK)
            self._carrier.write_lazily(size_bytes, pieces, self.held_bytes)
            self.held_bytes = 0  # the carrier has taken them over

    def send(self, message: bytes) -> None:
        """Queue one message of a stream, without a limit. Check `may_send` first, unless it answers a request."""
        self.send_in_parts([message])

    def send_in_parts(self, parts: list[bytes]) -> None:
        """Like `send`, for the concatenation of `parts`. Large parts are not copied. The list is not changed."""
        if not self.is_ended:
            self._carrier.write(parts, is_last=False)

    def may_send(self) -> bool:
        """Return whether the client keeps up, and the memory budget has room. If not, `on_writable` is called later."""
        if self.is_ended or self._carrier.is_blocked():
            return False
        if self._context.transfers.may_go_on(Room.STREAM, self.tenant):
            return True
        self.wake()
        return False

    def finish(self, code: int = OK, message: str = "") -> None:
        """End the call with a status, after the messages that it has sent."""
        if not self.is_ended:
            self._end(code)
            self._carrier.write_status(code, message)

    def fail(self, error: BaseException) -> None:
        """End the call with the status of `error`."""
        code, message = self._context.describe_error(error)
        self.finish(code, message)

    # --- for the handler: input ---

    def pause_input(self) -> None:
        """Deliver no messages and no half-close until `resume_input`."""
        self.is_input_paused = True

    def resume_input(self) -> None:
        """Undo `pause_input`."""
        if self.is_input_paused and not self.is_ended and self._decision is None:
            self.is_input_paused = False
            self._carrier.resume_input()

    # --- for the handler: waiting ---

    def wait(self, future: FutureLike, then: Callable[["RpcCall", FutureLike], None], *, abandonable: bool) -> None:
        """Call `then` with this call and `future` once it is done.

        A call waits for one future at a time. If it ends first, `then` is not called, and an `abandonable` future is
        cancelled. Reads are abandonable. Writes are not, because the client has asked for them.
        """
        assert self._then is None, "a call waits for one future at a time"
        self._then = then
        self._abandonable = future if abandonable else None
        self.is_working = not abandonable
        future.add_done_callback(self._continue)

    def defer(
        self, job: Callable[[], None], *, needs_room: bool = True, may_refuse: bool = True, reserved_bytes: int = 0
    ) -> None:
        """Run `job` as long work (`aio/long_work.py`), unless the call ends first. A call defers one job at a time.

        Args:
            job: continues the call. It may defer the next slice.
            needs_room: whether it also waits for room in the memory budget.
            may_refuse: whether the call ends as `Overloaded` if the job waits for `Limits.queue_timeout_seconds`. Pass
                False once the call has had an effect.
            reserved_bytes: memory to reserve from the start of the job to the end of the call, for a large result of a
                read or a write.
        """
        if self.is_ended:
            return
        now = self._context.clock.now
        if self._job is None:
            self._job = DeferredJob(self._context.transfers, self.tenant, now, self._is_held_back)
        self._job.began_at = now  # each slice has the whole timeout, because a call may read the whole store
        step = functools.partial(self.run, job)
        self._job.add(step, needs_room=needs_room, may_refuse=may_refuse, reserved_bytes=reserved_bytes)

    def run(self, step: Callable[[], None]) -> None:
        """Run `step` now, unless the call has ended. Its error ends the call. For timers and other outside events."""
        if not self.is_ended:
            try:
                step()
            except Exception as error:  # noqa: BLE001 # invariant 2
                self.cancel(error)

    # --- for the carrier ---

    def admit(self) -> None:
        """Check the caller, and start the handler of a client that streams."""
        self._take_input(None, may_wait=True)

    def deliver(self, message: bytes) -> None:
        """Pass a message of the client to the handler."""
        self._take_input(message, may_wait=True)

    def half_close(self) -> None:
        """Tell the handler that the client sends no more messages."""
        if self.on_half_close is not None:
            self.run(self.on_half_close)

    def wake(self) -> None:
        """Continue as long work, once the memory budget has room: with the deferred job, and with `on_writable`."""
        if self._job is not None:
            self._job.wake()
        if self.on_writable is not None:
            self._context.transfers.add(self._tell_writable, Room.STREAM, self.tenant)

    def sweep(self, now: float) -> None:
        """End the call if its deadline has passed, or its job has waited for too long."""
        if now >= self.deadline:
            self.cancel(StatusError(DEADLINE_EXCEEDED, "context deadline exceeded"))
        elif self._job is not None and self._job.is_overdue(now, self._context.limits):
            self.cancel(Overloaded(self._context.transfers.explain_wait(self.tenant)))
        elif self.on_sweep is not None:
            self.run(functools.partial(self.on_sweep, self))

    def stop(self) -> None:
        """End the call if it may stay open for any time, because its connection is about to end."""
        if self.route.is_long and not self.is_ended:
            self.cancel(NotReady("the replica stops; use another one"))

    def cancel(self, error: BaseException) -> None:
        """End the call with the status of `error`, and tell the handler."""
        on_cancel = self.on_cancel
        self.fail(error)
        if on_cancel is not None:
            try:
                on_cancel()
            except Exception as failure:  # noqa: BLE001 # invariant 2
                self._context.describe_error(failure)

    # --- helpers ---

    @property
    def _carrier(self) -> Carrier:
        assert self.carrier is not None, "the call is open"
        return self.carrier

    def _take_input(self, message: bytes | None, *, may_wait: bool) -> None:
        """Take a message, or the head of the call if `message` is None. Do it again later if the guard is undecided."""
        if self.is_ended:
            return
        self.may_wait = may_wait
        try:
            if message is None:
                self._context.api.admit(self)
                self._take_share()
                if self.route.client_streams:
                    self.route.begin(self, b"")
            elif not self.route.client_streams:
                self.route.begin(self, message)
            elif self.on_message is not None:
                self.on_message(message)
        except Undecided as undecided:
            self.pause_input()
            self.held_bytes += len(message or b"")
            self._decision = decision = undecided.begin()
            decision.add_done_callback(functools.partial(self._take_input_again, message))
        except Exception as error:  # noqa: BLE001 # invariant 2
            self.cancel(error)
        self.may_wait = False

    def _take_input_again(self, message: bytes | None, decision: FutureLike) -> None:
        self._decision = None
        self.held_bytes = max(0, self.held_bytes - len(message or b""))
        self.run(decision.result)
        if message is not None:
            self.run(functools.partial(self._context.guard.admit_again, self))
        self.resume_input()
        self._take_input(message, may_wait=False)

    def _take_share(self) -> None:
        """Count the call for its tenant until it ends. This bounds streams, and reads that wait."""
        context = self._context
        if self.caller is not None and self.caller.name and not (self.tenant or self.is_ended):
            self.tenant = require_share(context.guard.audit, self, context.calls, 1)
            if self.tenant:
                context.calls.add(self.tenant, 1)

    def _is_held_back(self) -> bool:
        """Return whether a unary response must wait for the client to read earlier ones. If so, `wake` follows."""
        return not self.route.server_streams and self._carrier.is_blocked()

    def _continue(self, future: FutureLike) -> None:
        then, is_read = self._then, not self.is_working
        self._then, self._abandonable, self.is_working = None, None, False
        if self.is_ended or then is None:
            return
        try:
            if is_read and (self._job is None or not self._job.is_waiting) and self._is_held_back():
                self.defer(functools.partial(then, self, future), may_refuse=False)
            else:
                then(self, future)
        except Exception as error:  # noqa: BLE001 # invariant 2
            self.cancel(error)

    def _tell_writable(self) -> None:
        if self.on_writable is not None:
            self.run(self.on_writable)

    def _end(self, code: int) -> None:
        """Count the call, and free all that it waits for."""
        self.is_ended = True
        if self.tenant:
            self._context.calls.add(self.tenant, -1)
        ended_calls = self.route.ended_calls
        ended_calls[code] = ended_calls.get(code, 0) + 1
        self.on_message = self.on_half_close = self.on_writable = self.on_cancel = None
        self.on_sweep = None
        if self._decision is not None:
            self._decision.cancel()
        if self._abandonable is not None:
            self._abandonable.cancel()
        if self._job is not None:
            self._job.close()
            self._job = None
