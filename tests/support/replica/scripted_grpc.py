"""An etcd port without sockets, with methods that answer as the test says, and a client of HTTP/2 from `h2`."""

import asyncio
import dataclasses
import functools
from urllib.parse import unquote

import h2.config
import h2.connection
import h2.events
import h2.settings

from sharedlogkv_replica.core.health.memory_budget import MemoryBudget
from sharedlogkv_replica.errors import AccessDenied, NotReady, Overloaded
from sharedlogkv_replica.etcd_api.port import EtcdPort
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.call import bidirectional_stream, unary
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Transfers
from tests.support.replica.access import open_guard
from tests.support.replica.transfers import has_long_work
from tests.support.replica.transport import RecordingTransport

MIB = 1 << 20
LARGE = bytes(range(256)) * (MIB // 256)
_CODES = {Overloaded: status.RESOURCE_EXHAUSTED, NotReady: status.UNAVAILABLE, AccessDenied: status.UNAUTHENTICATED}


class ScriptedApi:
    """Implements `Api`.

    | path | answer |
    |---|---|
    | `/echo`, `/public` | the request; `/public` needs no credentials |
    | `/size` | as many bytes as the request says |
    | `/large` | `LARGE`, which all calls share |
    | `/lazy` | `LARGE` eight times, in pieces that `pieces` counts |
    | `/read`, `/write`, `/lock` | the result of a new future in `pending`; only `/write` is not abandonable |
    | `/page` | `LARGE`, deferred |
    | `/chat` | each request, until the half-close |
    | `/feed` | `feed_message`, as often as the client takes it |
    | `/bug` | the handler fails |

    Attributes:
        calls: the admitted calls.
        cancelled: the calls whose `on_cancel` has run.
    """

    metadata_names = frozenset([b"hasleader"])
    message_limit_bytes = 2 * MIB

    def __init__(self):
        self.guard = open_guard()
        self.calls, self.cancelled, self.pending = [], [], []
        self.pieces = self.fed = 0
        self.feed_message, self.lazy_held_bytes = bytes(10_000), 100_000
        rows = [
            unary("/echo", lambda call, request: call.respond(request)),
            unary("/public", lambda call, request: call.respond(request)),
            unary("/size", lambda call, request: call.respond(bytes(int(request)))),
            unary("/large", lambda call, _: call.respond_in_parts([b"", LARGE])),
            unary("/lazy", self._respond_lazily),
            unary("/read", functools.partial(self._wait, abandonable=True)),
            unary("/write", functools.partial(self._wait, abandonable=False)),
            unary("/lock", functools.partial(self._wait, abandonable=True), is_long=True),
            unary("/page", lambda call, _: call.defer(lambda: call.respond(LARGE))),
            bidirectional_stream("/chat", self._chat),
            bidirectional_stream("/feed", self._feed),
            unary("/bug", lambda *_: 1 // 0),
        ]
        self.methods = {row.path.encode(): row for row in rows}

    def admit(self, call):
        if call.method != b"/public":
            call.caller = self.guard.admit(call, check_rate=True)
        self.calls.append(call)
        call.on_cancel = functools.partial(self.cancelled.append, call)

    def describe_error(self, error):
        return _CODES.get(type(error), status.INTERNAL), str(error)

    def _wait(self, call, _, *, abandonable):
        self.pending.append(asyncio.get_running_loop().create_future())
        call.wait(self.pending[-1], lambda call, done: call.respond(done.result()), abandonable=abandonable)

    def _respond_lazily(self, call, _):
        def make_pieces():
            for _ in range(8):
                self.pieces += 1
                yield LARGE

        call.held_bytes = self.lazy_held_bytes
        call.respond_lazily(8 * MIB, make_pieces())

    def _chat(self, call):
        call.on_message, call.on_half_close = call.send, call.finish

    def _feed(self, call):
        def send_more():
            while call.may_send():
                self.fed += 1
                call.send(self.feed_message)

        call.on_writable = send_more
        send_more()


class ScriptedPort:
    """An `EtcdPort` whose time passes only in `sweep`."""

    def __init__(self, api=None, *, transfer_bytes=64 * MIB, **limits):
        self.api = api or ScriptedApi()
        self.budget, self.counters = MemoryBudget(max_transfer_bytes=transfer_bytes), PortCounters()
        self.transfers, self.health_problem = Transfers(self.budget), ""
        self.port = EtcdPort(
            self.api,
            counters=self.counters,
            limits=Limits(**limits),
            transfers=self.transfers,
            find_health_problem=lambda: self.health_problem,
        )

    @property
    def connections(self):
        return list(self.port._connections)

    def sweep(self, seconds):
        """Let this much time pass, and check all timeouts."""
        clock = self.api.guard.clock
        clock.now += seconds
        self.transfers.end_slow_holders(began_before=clock.now - 1)
        for connection in self.connections:
            connection.sweep()
        self.port._gateway.sweep()


def frame(message, flag=0):
    """Return `message` with gRPC's prefix."""
    return bytes([flag]) + len(message).to_bytes(4, "big") + message


@dataclasses.dataclass
class ClientCall:
    """What a client has sent and got on one stream."""

    id: int
    unsent: bytes = b""
    ends: bool = False
    is_ended: bool = False
    body: bytearray = dataclasses.field(default_factory=bytearray)
    fields: dict = dataclasses.field(default_factory=dict)
    reset_code: int | None = None
    is_read: bool = True
    unread_bytes: int = 0

    @property
    def status(self):
        """Code and message; None while the call is open."""
        code = self.fields.get(b"grpc-status")
        return None if code is None else (int(code), unquote(self.fields.get(b"grpc-message", b"")))

    @property
    def messages(self):
        found, start = [], 0
        while start < len(self.body):
            end = start + 5 + int.from_bytes(self.body[start + 1 : start + 5], "big")
            found.append(bytes(self.body[start + 5 : end]))
            start = end
        return found


class _Http2(h2.connection.H2Connection):
    def _receive_goaway_frame(self, frame):
        """Go on, as gRPC's clients do. h2 would refuse all further frames, also those of open calls."""
        event = h2.events.ConnectionTerminated()
        event.error_code, event.last_stream_id = frame.error_code, frame.last_stream_id
        return [], [event]


class Http2Client:
    """One connection to `port`. Bytes move only in `settle`.

    Attributes:
        goaways: error code and last stream of each GOAWAY.
        is_mute: whether the client sends nothing, not even the answer to a PING.
    """

    def __init__(self, port, *, window_bytes=MIB, connection_window_bytes=1 << 30):
        self.protocol, self._transfers = port.accept(), port.state.transfers
        self.transport = RecordingTransport(self.protocol)
        self.h2 = _Http2(h2.config.H2Configuration(validate_outbound_headers=False, normalize_outbound_headers=False))
        self.h2.encoder.encode = functools.partial(self.h2.encoder.encode, huffman=False)  # it is slow for large fields
        self.h2.initiate_connection()
        self.h2.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: window_bytes})
        self.h2.increment_flow_control_window(connection_window_bytes)
        self.calls, self.goaways, self.is_mute = {}, [], False
        self.unsent, self._taken_writes = b"", 0

    def start(self, path, body=None, *, ends=True, **fields):
        """Begin a call. `body` has prefixes; None is one empty message.

        `_` in the name of a field stands for `-`. The value None removes a field.
        """
        call = ClientCall(self.h2.get_next_available_stream_id(), frame(b"") if body is None else body, ends)
        headers = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "store:2379"}
        headers |= {"content-type": "application/grpc"} | {key.replace("_", "-"): fields[key] for key in fields}
        self.h2.send_headers(call.id, [(name, value) for name, value in headers.items() if value is not None])
        self.calls[call.id] = call
        self._send_body(call)
        return call

    async def ask(self, path, message=b"", **fields):
        """Make a call with one request, and return it when nothing moves any more."""
        call = self.start(path, frame(message), **fields)
        await self.settle()
        return call

    def read(self, call):
        """Give back the window of a call that was not read."""
        call.is_read = True
        self.h2.increment_flow_control_window(call.unread_bytes, call.id)

    async def settle(self, *, until=lambda: False):
        """Move bytes in both directions until nothing has moved for some turns of the loop."""
        quiet_turns = 0
        while quiet_turns < 25 and not until():
            has_sent, has_received = self._send(), self._receive()
            quiet_turns = 0 if has_sent or has_received or has_long_work(self._transfers) else quiet_turns + 1
            await asyncio.sleep(0)

    def _send_body(self, call):
        while call.unsent and (size := min(self.h2.local_flow_control_window(call.id), 16_384)) > 0:
            data, call.unsent = call.unsent[:size], call.unsent[size:]
            self.h2.send_data(call.id, data, end_stream=call.ends and not call.unsent)
            call.ends = call.ends and bool(call.unsent)
        if call.ends and not call.unsent:
            call.ends = False
            self.h2.end_stream(call.id)

    def _send(self):
        for call in self.calls.values():
            if (call.unsent or call.ends) and call.reset_code is None:
                self._send_body(call)
        self.unsent += self.h2.data_to_send()
        if not self.unsent or self.is_mute or self.transport.closed or not self.transport.is_reading():
            return False
        data, self.unsent = self.unsent[: 256 * 1024], self.unsent[256 * 1024 :]
        self.protocol.data_received(data)
        return True

    def _receive(self):
        writes = self.transport.written[self._taken_writes :]
        if self.transport.buffered_bytes or not writes:
            return False
        self._taken_writes += len(writes)
        for event in self.h2.receive_data(b"".join(writes)):
            call = self.calls.get(getattr(event, "stream_id", 0))
            if isinstance(event, h2.events.ConnectionTerminated):
                self.goaways.append((event.error_code, event.last_stream_id))
            elif isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived):
                call.fields.update(event.headers)
            elif isinstance(event, h2.events.StreamEnded):
                call.is_ended = True
            elif isinstance(event, h2.events.StreamReset):
                call.reset_code = event.error_code
            elif isinstance(event, h2.events.DataReceived):
                call.body += event.data
                if call.is_read:
                    self.h2.acknowledge_received_data(len(event.data), call.id)
                else:
                    call.unread_bytes += len(event.data)
        return True
