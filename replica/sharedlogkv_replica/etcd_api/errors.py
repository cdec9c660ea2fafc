"""The status codes and texts of etcd's API for the replica's errors.

Clients compare the code and the whole text, so the texts are etcd's and name no details. clientv3 repeats a read after
`UNAVAILABLE`, but not a write. So this code is also safe for a write whose outcome is unknown.
"""

import logging
from collections.abc import Mapping
from typing import Final, TypeAlias

from google.protobuf.message import DecodeError

from sharedlogkv_replica import errors
from sharedlogkv_replica.core.writes.stop_errors import StoreLeft, WriteAfterSwitch, WritesStopped
from sharedlogkv_replica.errors import AccessDenied, DenialReason
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.status import StatusError

logger = logging.getLogger(__name__)

Status: TypeAlias = tuple[int, str]

KEY_NOT_PROVIDED: Final = status.INVALID_ARGUMENT, "etcdserver: key is not provided"
KEY_NOT_FOUND: Final = status.INVALID_ARGUMENT, "etcdserver: key not found"
VALUE_PROVIDED: Final = status.INVALID_ARGUMENT, "etcdserver: value is provided"
LEASE_PROVIDED: Final = status.INVALID_ARGUMENT, "etcdserver: lease is provided"
INVALID_SORT_OPTION: Final = status.INVALID_ARGUMENT, "etcdserver: invalid sort option"
INVALID_COMPARE: Final = status.INVALID_ARGUMENT, "etcdserver: invalid compare target or result"
REQUEST_TOO_LARGE: Final = status.INVALID_ARGUMENT, "etcdserver: request is too large"
AUTHENTICATION_FAILED: Final = status.INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"
AUTHENTICATION_DISABLED: Final = status.FAILED_PRECONDITION, "etcdserver: authentication is not enabled"
NO_PASSWORD: Final = status.UNKNOWN, "auth: authentication failed, password was given for no password user"
USER_NAME_EMPTY: Final = status.INVALID_ARGUMENT, "etcdserver: user name is empty"
ROLE_NAME_EMPTY: Final = status.INVALID_ARGUMENT, "etcdserver: role name is empty"
PERMISSION_NOT_GIVEN: Final = status.INVALID_ARGUMENT, "etcdserver: permission not given"
TTL_TOO_LARGE: Final = status.OUT_OF_RANGE, "etcdserver: too large lease TTL"

_COMPACTED: Final = status.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"
_INVALID_MANAGEMENT: Final = status.INVALID_ARGUMENT, "etcdserver: invalid auth management"
_INVALID_TOKEN: Final = status.UNAUTHENTICATED, "etcdserver: invalid auth token"
_NO_LEADER: Final = status.UNAVAILABLE, "etcdserver: no leader"
_NOT_CAPABLE: Final = status.FAILED_PRECONDITION, "etcdserver: not capable"
_NOT_SENT: Final = status.UNAVAILABLE, "there is no connection available"
"""clientv3 repeats a write only after this text (`isSafeRetryMutableRPC`). Use it only if nothing was written."""
_PERMISSION_DENIED: Final = status.PERMISSION_DENIED, "etcdserver: permission denied"
_STOPPED: Final = status.UNAVAILABLE, "etcdserver: server stopped"
_TIMED_OUT: Final = status.UNAVAILABLE, "etcdserver: request timed out"
_TOO_MANY_REQUESTS: Final = status.RESOURCE_EXHAUSTED, "etcdserver: too many requests"

STATUSES: Final[Mapping[type[BaseException], Status]] = {
    errors.InvalidKey: (status.INVALID_ARGUMENT, "etcdserver: key is reserved or too long"),
    errors.KeyNotFound: KEY_NOT_FOUND,
    errors.DuplicateKey: (status.INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"),
    errors.TooManyOperations: (status.INVALID_ARGUMENT, "etcdserver: too many operations in txn request"),
    errors.TransactionTooLarge: REQUEST_TOO_LARGE,
    errors.RecordTooLarge: REQUEST_TOO_LARGE,
    errors.LeaseNotFound: (status.NOT_FOUND, "etcdserver: requested lease not found"),
    # Apart from `DuplicateKey`, this API causes `InvalidTransaction` only by granting a lease id that is in use.
    errors.InvalidTransaction: (status.FAILED_PRECONDITION, "etcdserver: lease already exists"),
    errors.StoreFull: (status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"),
    errors.Overloaded: _TOO_MANY_REQUESTS,
    errors.NeedsLeaderMode: _NOT_CAPABLE,
    errors.ReadOnlyStore: _NOT_CAPABLE,
    errors.HistoryGone: _COMPACTED,
    errors.RevisionCompacted: _COMPACTED,
    errors.FutureRevision: (status.OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision"),
    errors.UserExists: (status.FAILED_PRECONDITION, "etcdserver: user name already exists"),
    errors.UserNotFound: (status.FAILED_PRECONDITION, "etcdserver: user name not found"),
    errors.RoleExists: (status.FAILED_PRECONDITION, "etcdserver: role name already exists"),
    errors.RoleNotFound: (status.FAILED_PRECONDITION, "etcdserver: role name not found"),
    errors.RoleNotGranted: (status.FAILED_PRECONDITION, "etcdserver: role is not granted to the user"),
    errors.PermissionNotGranted: (status.FAILED_PRECONDITION, "etcdserver: permission is not granted to the role"),
    errors.RootUserMissing: (status.FAILED_PRECONDITION, "etcdserver: root user does not exist"),
    errors.RootRoleMissing: (status.FAILED_PRECONDITION, "etcdserver: root user does not have root role"),
    errors.RootRequired: _INVALID_MANAGEMENT,
    errors.InvalidPermission: _INVALID_MANAGEMENT,
    errors.RightsChanged: (status.INVALID_ARGUMENT, "etcdserver: revision of auth store is old"),
    errors.NoLeader: _NO_LEADER,
    errors.Fenced: _NO_LEADER,
    errors.LogUnavailable: _NO_LEADER,
    WritesStopped: _NOT_SENT,
    WriteAfterSwitch: _NOT_SENT,
    errors.ShareUsedUp: _TOO_MANY_REQUESTS,
    errors.LogRefused: (status.UNAVAILABLE, "etcdserver: unhealthy cluster"),
    errors.OutcomeUnknown: _TIMED_OUT,
    errors.WaitTimeout: _TIMED_OUT,
    errors.NotReady: _STOPPED,
    errors.LogReplaced: _STOPPED,
    errors.LogTruncated: _STOPPED,
}
"""The status of each class of errors, and of its subclasses unless they have their own."""

CODES: Final[Mapping[type[BaseException], int]] = {
    errors.InvalidAccount: status.INVALID_ARGUMENT,
    StoreLeft: status.UNAVAILABLE,
    errors.LeaderTooOld: status.FAILED_PRECONDITION,
}
"""The errors that etcd does not have. No client compares their texts, so they keep their own."""

DENIALS: Final[Mapping[DenialReason, Status]] = {
    DenialReason.NO_CREDENTIALS: USER_NAME_EMPTY,
    DenialReason.INVALID_CREDENTIALS: _INVALID_TOKEN,
    DenialReason.EXPIRED_CREDENTIALS: _INVALID_TOKEN,
    DenialReason.UNKNOWN_USER: _PERMISSION_DENIED,
    DenialReason.FORBIDDEN: _PERMISSION_DENIED,
    DenialReason.ORIGIN: _PERMISSION_DENIED,
    DenialReason.REQUEST_LIMIT: _TOO_MANY_REQUESTS,
    DenialReason.CONNECTION_LIMIT: _TOO_MANY_REQUESTS,
    DenialReason.SHARE_LIMIT: _TOO_MANY_REQUESTS,
    DenialReason.WRITE_LIMIT: _TOO_MANY_REQUESTS,
}


def build_error(refusal: Status) -> StatusError:
    """Return the error that ends a call with this code and text."""
    return StatusError(refusal[0], refusal[1])


def describe_error(error: BaseException) -> Status:
    """Return the code and the text of `error`. An error without a status is a bug, and is logged."""
    if isinstance(error, StatusError):
        return error.code, error.message
    if isinstance(error, AccessDenied):
        return DENIALS[error.reason]
    if isinstance(error, DecodeError):
        return status.INTERNAL, "grpc: error unmarshalling request: the message is malformed"
    for kind in type(error).__mro__:
        if kind in STATUSES:
            return STATUSES[kind]
        if kind in CODES:
            return CODES[kind], f"etcdserver: {error}"
    logger.error("a call of etcd's API failed", exc_info=error)
    return status.INTERNAL, "etcdserver: internal error; see the log of the replica"
