"""Messages between replicas, and their format. `frames.py` groups them, and `responses.py` converts results.

| part | content |
|---|---|
| frame | length of the rest (4 bytes, big-endian), then a msgpack array of messages |
| message | a request, a response, a `GoAway` or a `HandoverNotice` |

A frame carries all messages of one turn of the sender's event loop, so that they are encoded and decoded together. Each
connection begins with a handshake (`peers/handshake.py`), whose frames carry one message each.

The client sends requests, and the server responds in any order. Both sides count the requests of a connection from 0,
so a request carries no number. A response names the number of its request. A server sends `GoAway` to ask for no more
requests.

Compatibility: msgpack arrays identify a field by its position, and a message that can't be decoded ends its connection.

- A new field goes to the end and has a default. Older replicas ignore it, so it must not change a write's meaning.
- A new operation gets a new tag, and needs a new `LEADER_VERSION`. Followers send it only to a leader whose claim has
  this version (`core/leadership/leader_version.py`). New kinds of results and errors answer only new operations.
- The requests for a snapshot go only to a peer whose handshake announces them.
- A `HandoverNotice` goes only to a client whose report announces it.
- Any other change needs a new `PROTOCOL_VERSION`, which stops all forwarding during a rollout.
"""

import struct
from typing import Final, TypeAlias

import msgspec

from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.writes.branch_rules import (
    BRANCH_RESULT_LIMIT_BYTES,
    MAX_PARTS,
    PART_BYTES,
    request_limit_bytes,
)
from sharedlogkv_replica.core.writes.transactions import (
    Transaction,
    WriteResult,
)
from sharedlogkv_replica.errors import (
    PeerFault,
    PeerRefused,
)
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, MapSummary, PeerReport
from sharedlogkv_replica.replication.start.exchange import SnapshotOffer, SnapshotTerms

PROTOCOL_VERSION: Final = 2
FRAME_TARGET_BYTES: Final = 256 * 1024
"""Size up to which messages share one frame. A larger message gets its own frame."""

MESSAGE_OVERHEAD_BYTES: Final = 64
"""Upper bound of the size of a message, without its bytes, texts and versions."""

RESPONSES_LIMIT_BYTES: Final = BRANCH_RESULT_LIMIT_BYTES + FRAME_TARGET_BYTES
"""Size of the largest frame with responses."""

FRAME_LENGTH: Final = struct.Struct("!I")
"""The field with which a frame begins."""

_TRANSACTION_OVERHEAD_BYTES: Final = 64 * 1024  # upper bound of a transaction beyond the body of its HTTP request
_MIN_REQUEST_BYTES: Final = 2 << 20  # so a replica with a low limit of values accepts the writes of the others


class WriteRequest(msgspec.Struct, frozen=True, array_like=True, tag=1, gc=False):
    """A transaction that the leader shall carry out, and the time that the client will wait."""

    transaction: Transaction
    timeout_seconds: float


class ReadIndexRequest(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """Asks for the offset up to which a linearizable read must have applied the log. `map` is the client's."""

    map: MapSummary | None = None


class LeadershipRequest(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """Asks whether the peer holds its claim to `term`. See `Leader.holds_term`."""

    term: Term


class SnapshotRequest(msgspec.Struct, frozen=True, array_like=True, tag=5, gc=False):
    """Asks the peer to take a snapshot. A connection carries one at most. An `ErrorResponse` is a refusal."""

    terms: SnapshotTerms


class PieceRequest(msgspec.Struct, frozen=True, array_like=True, tag=6, gc=False):
    """Asks for the next piece of the connection's snapshot. After an `ErrorResponse`, no more pieces come."""


class HandOverRequest(msgspec.Struct, frozen=True, array_like=True, tag=20, gc=False):
    """See `Leader.hand_over`. Only a peer that has answered with `is_stalled` gets it, so no earlier release does."""

    term: Term


PeerRequest: TypeAlias = (
    SnapshotRequest | PieceRequest | WriteRequest | ReadIndexRequest | LeadershipRequest | HandOverRequest | PeerReport
)


class WriteResponse(msgspec.Struct, frozen=True, array_like=True, tag=1, gc=False):
    """The result of a `WriteRequest`."""

    number: int
    result: WriteResult


class ErrorResponse(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """A request has failed. For a write, `kind` is one of the names in `responses.py`.

    With `quota_keys`, the error is `QuotaExceeded`. A replica of an earlier release takes it for `StoreFull`.
    With `is_share_used_up`, it is `ShareUsedUp`, which such a replica takes for `LogUnavailable`.
    With `are_writes_stopped`, it is `WritesStopped`, with the same fallback.
    """

    number: int
    kind: str
    text: str
    quota_keys: tuple[bytes, bytes | None] | None = None
    is_share_used_up: bool = False
    are_writes_stopped: bool = False


class ReadIndexResponse(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """The read index; None if the peer has no valid lease, or its offsets may not be the client's."""

    number: int
    index: Offset | None


class LeadershipResponse(msgspec.Struct, frozen=True, array_like=True, tag=4, gc=False):
    """Answer to a `LeadershipRequest`."""

    number: int
    is_leader: bool


class ReportResponse(msgspec.Struct, frozen=True, array_like=True, tag=5, gc=False):
    """Shows the sender of a `PeerReport` that the connection is alive.

    `Leader` describes `is_stalled`. `map` summarizes the map of the replica that answers.
    """

    number: int
    is_stalled: bool = False
    map: MapSummary = MapSummary()


class HandOverResponse(msgspec.Struct, frozen=True, array_like=True, tag=20, gc=False):
    """Answer to a `HandOverRequest`."""

    number: int
    has_stepped_down: bool


class GoAway(msgspec.Struct, frozen=True, array_like=True, tag=6, gc=False):
    """Asks the client to send no more requests, and to close the connection after the last response."""


class SnapshotResponse(msgspec.Struct, frozen=True, array_like=True, tag=7, gc=False):
    """The snapshot that the peer has taken."""

    number: int
    offer: SnapshotOffer


class PieceResponse(msgspec.Struct, frozen=True, array_like=True, tag=8, gc=False):
    """A piece of the snapshot; None after the last one."""

    number: int
    piece: memoryview | None  # so decoding copies nothing


PeerResponse: TypeAlias = (
    SnapshotResponse
    | PieceResponse
    | WriteResponse
    | ErrorResponse
    | ReadIndexResponse
    | LeadershipResponse
    | HandOverResponse
    | ReportResponse
)
PeerMessage: TypeAlias = PeerRequest | PeerResponse | GoAway | HandoverNotice

_ENCODER: Final = msgspec.msgpack.Encoder()
_REQUESTS: Final = msgspec.msgpack.Decoder(list[PeerRequest])
_RESPONSES: Final = msgspec.msgpack.Decoder(list[PeerResponse | GoAway | HandoverNotice])
_DECODE_ERRORS: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)  # branches may be nested


def frame_limit_bytes(value_limit_bytes: int) -> int:
    """Return the largest frame that a replica accepts if the HTTP API accepts values of `value_limit_bytes`.

    It has room for etcd's API even if this replica does not serve it, because another replica may.
    """
    largest = max(request_limit_bytes(value_limit_bytes), _MIN_REQUEST_BYTES) + MAX_PARTS * PART_BYTES
    return largest + _TRANSACTION_OVERHEAD_BYTES + MESSAGE_OVERHEAD_BYTES


def encode_frame(message: object) -> bytearray:
    """Return a frame with one message, or with a list of messages."""
    frame = bytearray(FRAME_LENGTH.size)
    _ENCODER.encode_into(message, frame, FRAME_LENGTH.size)
    FRAME_LENGTH.pack_into(frame, 0, len(frame) - FRAME_LENGTH.size)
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


def decode_responses(payload: memoryview) -> list[PeerResponse | GoAway | HandoverNotice]:
    """Return the responses of one frame.

    Raises:
        PeerRefused: the frame contains something else.
    """
    try:
        return _RESPONSES.decode(payload)
    except _DECODE_ERRORS as error:
        raise PeerRefused(PeerFault.MALFORMED, f"a frame holds no responses: {error}") from None
