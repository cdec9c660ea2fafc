"""Messages between replicas, and the frames that carry them.

| part | content |
|---|---|
| frame | length of the rest (4 bytes, big-endian), then a msgpack array of messages |
| message | a request, a response or a `GoAway` |

A frame carries all messages of one turn of the sender's event loop, so that they are encoded and decoded together. Each
connection begins with a handshake (`peers/handshake.py`), whose frames carry one message each.

The client sends requests, and the server responds in any order. Both sides count the requests of a connection from 0,
so a request carries no number. A response names the number of its request. A server sends `GoAway` to ask for no more
requests.

Compatibility: msgpack arrays identify a field by its position, and a message that can't be decoded ends its connection.

- A new field goes to the end and has a default. Older replicas ignore it, so it must not change a write's meaning.
- A new operation gets a new tag, and needs a new `LEADER_VERSION`. Followers send it only to a leader whose claim has
  this version (`core/leadership/leader_version.py`). New kinds of results and errors answer only new operations.
- Any other change needs a new `PROTOCOL_VERSION`, which stops all forwarding during a rollout.
"""

import struct
from collections import deque
from collections.abc import Iterator
from typing import Final, TypeAlias

import msgspec

from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.records import Offset, Position
from sharedlogkv_replica.core.writes.branch_rules import (
    BRANCH_RESULT_LIMIT_BYTES,
    MAX_PARTS,
    PART_BYTES,
    request_limit_bytes,
    steps_bound_bytes,
)
from sharedlogkv_replica.core.writes.transactions import (
    BranchResult,
    LeaseState,
    Transaction,
    TransactionResult,
    WriteResult,
)
from sharedlogkv_replica.errors import (
    FutureRevision,
    InvalidTransaction,
    KeyNotFound,
    LeaseNotFound,
    LogRefused,
    LogUnavailable,
    NoLeader,
    OutcomeUnknown,
    PeerFault,
    PeerRefused,
    RecordTooLarge,
    ReplicaError,
    RevisionCompacted,
    StoreFull,
    TransactionTooLarge,
)

PROTOCOL_VERSION: Final = 2
FRAME_TARGET_BYTES: Final = 256 * 1024
"""Size up to which messages share one frame. A larger message gets its own frame."""

MESSAGE_OVERHEAD_BYTES: Final = 64
"""Upper bound of the size of a message, without its bytes, texts and versions."""

RESPONSES_LIMIT_BYTES: Final = BRANCH_RESULT_LIMIT_BYTES + FRAME_TARGET_BYTES
"""Size of the largest frame with responses."""

_LENGTH: Final = struct.Struct("!I")
_ITEM_BYTES: Final = 96  # upper bound of the encoded size of an item, without its key and value
_TRANSACTION_OVERHEAD_BYTES: Final = 64 * 1024  # upper bound of a transaction beyond the body of its HTTP request
_MIN_REQUEST_BYTES: Final = 2 << 20  # so a replica with a low limit of values accepts the writes of the others
_TEXT_LIMIT: Final = 1_000  # characters; longer error texts are cut


class WriteRequest(msgspec.Struct, frozen=True, array_like=True, tag=1, gc=False):
    """A transaction that the leader shall carry out, and the time that the client will wait."""

    transaction: Transaction
    timeout_seconds: float


class ReadIndexRequest(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """Asks for the offset up to which a linearizable read must have applied the log."""


class LeadershipRequest(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """Asks whether the peer holds its claim to `term`. See `Leader.holds_term`."""

    term: Term


class ReportRequest(msgspec.Struct, frozen=True, array_like=True, tag=4, gc=False):
    """State of the client: its map position, and whether it may become the leader.

    The response shows the client that the connection is alive.
    """

    position: Position
    eligible: bool


PeerRequest: TypeAlias = WriteRequest | ReadIndexRequest | LeadershipRequest | ReportRequest


class WriteResponse(msgspec.Struct, frozen=True, array_like=True, tag=1, gc=False):
    """The result of a `WriteRequest`."""

    number: int
    result: WriteResult


class ErrorResponse(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """A write has failed; `kind` is a key of `_ERRORS`."""

    number: int
    kind: str
    text: str


class ReadIndexResponse(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """The read index; None if the peer has no valid lease."""

    number: int
    index: Offset | None


class LeadershipResponse(msgspec.Struct, frozen=True, array_like=True, tag=4, gc=False):
    """Answer to a `LeadershipRequest`."""

    number: int
    is_leader: bool


class ReportResponse(msgspec.Struct, frozen=True, array_like=True, tag=5, gc=False):
    """Acknowledges a report."""

    number: int


class GoAway(msgspec.Struct, frozen=True, array_like=True, tag=6, gc=False):
    """Asks the client to send no more requests, and to close the connection after the last response."""


PeerResponse: TypeAlias = WriteResponse | ErrorResponse | ReadIndexResponse | LeadershipResponse | ReportResponse
PeerMessage: TypeAlias = PeerRequest | PeerResponse | GoAway

_ENCODER: Final = msgspec.msgpack.Encoder()
_REQUESTS: Final = msgspec.msgpack.Decoder(list[PeerRequest])
_RESPONSES: Final = msgspec.msgpack.Decoder(list[PeerResponse | GoAway])
_DECODE_ERRORS: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)  # branches may be nested

_ERRORS: Final[dict[str, type[ReplicaError]]] = {
    "no-leader": NoLeader,
    "log-unavailable": LogUnavailable,
    "log-refused": LogRefused,
    "record-too-large": RecordTooLarge,
    "invalid-transaction": InvalidTransaction,
    "transaction-too-large": TransactionTooLarge,
    "lease-not-found": LeaseNotFound,
    "key-not-found": KeyNotFound,
    "future-revision": FutureRevision,
    "revision-compacted": RevisionCompacted,
    "store-full": StoreFull,
    "outcome-unknown": OutcomeUnknown,
}
_KINDS: Final = {error: kind for kind, error in _ERRORS.items()}


def frame_limit_bytes(value_limit_bytes: int) -> int:
    """Return the largest frame that a replica accepts if the HTTP API accepts values of `value_limit_bytes`.

    It has room for etcd's API even if this replica does not serve it, because another replica may.
    """
    largest = max(request_limit_bytes(value_limit_bytes), _MIN_REQUEST_BYTES) + MAX_PARTS * PART_BYTES
    return largest + _TRANSACTION_OVERHEAD_BYTES + MESSAGE_OVERHEAD_BYTES


def encode_frame(message: object) -> bytearray:
    """Return a frame with one message, or with a list of messages."""
    frame = bytearray(_LENGTH.size)
    _ENCODER.encode_into(message, frame, _LENGTH.size)
    _LENGTH.pack_into(frame, 0, len(frame) - _LENGTH.size)
    return frame


def decode_requests(payload: memoryview) -> list[PeerRequest]:
    """Return the requests of one frame.

    Raises:
        PeerRefused: the frame contains something else.
    """
    try:
        return _REQUESTS.decode(payload)
    except _DECODE_ERRORS as error:
        raise PeerRefused(PeerFault.MALFORMED, f"a frame holds no requests: {error}") from None


def decode_responses(payload: memoryview) -> list[PeerResponse | GoAway]:
    """Return the responses of one frame.

    Raises:
        PeerRefused: the frame contains something else.
    """
    try:
        return _RESPONSES.decode(payload)
    except _DECODE_ERRORS as error:
        raise PeerRefused(PeerFault.MALFORMED, f"a frame holds no responses: {error}") from None


class FrameSplitter:
    """Splits a stream of bytes into frames.

    Attributes:
        limit_bytes: largest frame that is accepted, without its length field. It may be changed between two frames.
    """

    __slots__ = ("_held", "_wanted", "limit_bytes")

    def __init__(self, *, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._held = bytearray()
        self._wanted = 0  # size of `_held` from which on it may contain a whole frame

    def split(self, data: bytes) -> Iterator[memoryview]:
        """Yield the content of each frame that `data` completes, without the length field.

        At its end the generator stores the rest of `data`. So exhaust it, or close the connection.

        Raises:
            PeerRefused: a frame is larger than the limit. This is known from its length field, before the frame is
                buffered.
        """
        if self._held:
            self._held += data
            if len(self._held) < self._wanted:
                return
            data = bytes(self._held)
            self._held.clear()
        view, start, self._wanted = memoryview(data), 0, _LENGTH.size
        while len(data) - start >= _LENGTH.size:
            (size,) = _LENGTH.unpack_from(data, start)
            if size > self.limit_bytes:
                text = f"a frame of {size} bytes is announced, and {self.limit_bytes} are the limit"
                raise PeerRefused(PeerFault.OVERSIZE, text)
            end = start + _LENGTH.size + size
            if end > len(data):
                self._wanted = _LENGTH.size + size
                break
            yield view[start + _LENGTH.size : end]
            start = end
        self._held += view[start:]


class Outbox:
    """Collects messages, and groups them into frames. An empty outbox is falsy.

    A frame is encoded only when it is taken. Until then, its messages share their keys and values with the map.
    """

    __slots__ = ("_frames", "_last_frame_bytes")

    def __init__(self) -> None:
        self._frames: deque[list[PeerMessage]] = deque()
        self._last_frame_bytes = 0

    def __bool__(self) -> bool:
        return bool(self._frames)

    def add(self, message: PeerMessage, size_bytes: int = MESSAGE_OVERHEAD_BYTES) -> bool:
        """Append `message`, and return True if the outbox was empty.

        `size_bytes` is an upper bound of the encoded size.
        """
        was_empty = not self._frames
        if was_empty or self._last_frame_bytes + size_bytes > FRAME_TARGET_BYTES:
            self._frames.append([])
            self._last_frame_bytes = 0
        self._frames[-1].append(message)
        self._last_frame_bytes += size_bytes
        return was_empty

    def pop_frame(self) -> bytearray:
        """Remove the oldest frame, and return it as bytes to send."""
        return encode_frame(self._frames.popleft())


def response_bound_bytes(response: PeerResponse) -> int:
    """Return an upper bound of the encoded size of `response`."""
    if isinstance(response, ErrorResponse):
        return MESSAGE_OVERHEAD_BYTES + 4 * len(response.text)  # UTF-8 has at most four bytes a character
    size_bytes = MESSAGE_OVERHEAD_BYTES
    if isinstance(response, WriteResponse) and isinstance(response.result, TransactionResult):
        for result in response.result.results:
            size_bytes += MESSAGE_OVERHEAD_BYTES
            if isinstance(result, list):
                size_bytes += sum(_ITEM_BYTES + len(key) + len(value) for key, _, value in result)
            elif isinstance(result, LeaseState):
                size_bytes += sum(_ITEM_BYTES + len(key) for key in result.keys)
        if isinstance(response.result, BranchResult):
            size_bytes += steps_bound_bytes(response.result.steps)
    return size_bytes


def response_of(number: int, result: WriteResult | BaseException) -> PeerResponse:
    """Return the response that carries `result`. An error without an entry in `_ERRORS` becomes an unknown outcome."""
    if not isinstance(result, BaseException):
        return WriteResponse(number, result)
    kind = _KINDS.get(type(result), "outcome-unknown")  # type: ignore[arg-type] # any class may be looked up
    return ErrorResponse(number, kind, str(result)[:_TEXT_LIMIT])


def result_of(response: PeerResponse) -> WriteResult | ReplicaError:
    """Return the result that `response` carries.

    A response to another kind of request says nothing about the write, so the outcome is unknown.
    """
    if isinstance(response, WriteResponse):
        return response.result
    if isinstance(response, ErrorResponse):
        return _ERRORS.get(response.kind, OutcomeUnknown)(response.text)
    return OutcomeUnknown("the leader's response was to another request")
