"""Converts between the result of a write and the response that carries it to the peer."""

from typing import Final

from sharedlogkv_replica.core.writes.branch_rules import steps_bound_bytes
from sharedlogkv_replica.core.writes.stop_errors import StoreLeft, WritesStopped
from sharedlogkv_replica.core.writes.transactions import BranchResult, LeaseState, TransactionResult, WriteResult
from sharedlogkv_replica.errors import (
    FutureRevision,
    InvalidAccount,
    InvalidPermission,
    InvalidTransaction,
    KeyNotFound,
    LeaseNotFound,
    LogRefused,
    LogUnavailable,
    NoLeader,
    OutcomeUnknown,
    PermissionNotGranted,
    QuotaExceeded,
    RecordTooLarge,
    ReplicaError,
    RestoreRefused,
    RevisionCompacted,
    RightsChanged,
    RoleExists,
    RoleNotFound,
    RoleNotGranted,
    RootRequired,
    RootRoleMissing,
    RootUserMissing,
    ShareUsedUp,
    StoreFull,
    TransactionTooLarge,
    UserExists,
    UserNotFound,
)
from sharedlogkv_replica.peers.messages import (
    MESSAGE_OVERHEAD_BYTES,
    ErrorResponse,
    PeerResponse,
    PieceResponse,
    WriteResponse,
)

_ITEM_BYTES: Final = 96  # upper bound of the encoded size of an item, without its key and value
_TEXT_LIMIT: Final = 1_000  # characters; longer error texts are cut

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
    "restore-refused": RestoreRefused,
    "store-full": StoreFull,
    "rights-changed": RightsChanged,
    "user-exists": UserExists,
    "user-not-found": UserNotFound,
    "role-exists": RoleExists,
    "role-not-found": RoleNotFound,
    "role-not-granted": RoleNotGranted,
    "permission-not-granted": PermissionNotGranted,
    "root-user-missing": RootUserMissing,
    "root-role-missing": RootRoleMissing,
    "root-required": RootRequired,
    "invalid-account": InvalidAccount,
    "invalid-permission": InvalidPermission,
    "outcome-unknown": OutcomeUnknown,
}
_KINDS: Final = {error: kind for kind, error in _ERRORS.items()}


def response_bound_bytes(response: PeerResponse) -> int:
    """Return an upper bound of the encoded size of `response`."""
    if type(response) is ErrorResponse:  # for a struct, a failing `isinstance` is slow
        start, end = response.quota_keys or (b"", None)
        text_bytes = 4 * len(response.text)  # UTF-8 has at most four bytes a character
        return MESSAGE_OVERHEAD_BYTES + text_bytes + len(start) + len(end or b"")
    size_bytes = MESSAGE_OVERHEAD_BYTES
    if isinstance(response, PieceResponse) and response.piece is not None:
        return size_bytes + len(response.piece)
    if isinstance(response, WriteResponse) and isinstance(response.result, TransactionResult):
        for result in response.result.results:
            size_bytes += MESSAGE_OVERHEAD_BYTES
            if isinstance(result, list):
                size_bytes += sum(_ITEM_BYTES + len(key) + len(value) for key, _, value in result)
            elif type(result) is LeaseState:
                size_bytes += sum(_ITEM_BYTES + len(key) for key in result.keys)
        if type(response.result) is BranchResult:
            size_bytes += steps_bound_bytes(response.result.steps)
    return size_bytes


def response_of(number: int, result: WriteResult | BaseException) -> PeerResponse:
    """Return the response that carries `result`. An error without an entry in `_ERRORS` becomes an unknown outcome."""
    if not isinstance(result, BaseException):
        return WriteResponse(number, result)
    if isinstance(result, QuotaExceeded):
        return ErrorResponse(number, _KINDS[StoreFull], str(result)[:_TEXT_LIMIT], result.keys)
    if isinstance(result, ShareUsedUp):
        return ErrorResponse(number, _KINDS[LogUnavailable], str(result)[:_TEXT_LIMIT], is_share_used_up=True)
    if isinstance(result, (WritesStopped, StoreLeft)):
        return ErrorResponse(number, _KINDS[LogUnavailable], str(result)[:_TEXT_LIMIT], are_writes_stopped=True)
    kind = _KINDS.get(type(result), "outcome-unknown")  # type: ignore[arg-type] # any class may be looked up
    return ErrorResponse(number, kind, str(result)[:_TEXT_LIMIT])


def result_of(response: PeerResponse) -> WriteResult | ReplicaError:
    """Return the result that `response` carries.

    If the response has the wrong type, the outcome of the write is unknown.
    """
    if isinstance(response, WriteResponse):
        return response.result
    if isinstance(response, ErrorResponse):
        if response.quota_keys is not None:
            return QuotaExceeded(response.text, response.quota_keys)
        if response.is_share_used_up:
            return ShareUsedUp(response.text)
        if response.are_writes_stopped:
            return WritesStopped(response.text)
        return _ERRORS.get(response.kind, OutcomeUnknown)(response.text)
    return OutcomeUnknown("the leader's response was to another request")
