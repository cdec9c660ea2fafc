"""All errors that the replica raises on purpose. Any other exception is a bug.

There are three families, because the caller must act differently:
    - Mistakes of the user: `ConfigError`, `InvalidToken`, `TokenOfAnotherLog`, `ConsistencyUnavailable`,
      `RecordTooLarge`, `InvalidTransaction`, `TransactionTooLarge`, `LeaseNotFound`, `StoreFull`, `HistoryGone`,
      `LogRefused`, `NoStandby`, `TakeOverRefused`, `AccessDenied`, `InvalidKey`, `ReadOnlyStore`, `NeedsLeaderMode`,
      `RequestIdReused`, `StateConflict`, `PastOutOfReach`, `InvalidAccount`, `TokenOfLostWrite`.
    - Temporary failures: `NotReady`, `LogUnavailable`, `NoLeader`, `Fenced`, `OutcomeUnknown`, `WaitTimeout`,
      `Overloaded`, `PeerRefused`, `LeaderTooOld`, `BadSnapshot`.
    - The followed log was replaced or lost records: `LogReplaced`, `LogTruncated`.
"""

import asyncio
import enum
from collections.abc import Callable


class ReplicaError(Exception):
    """Base class. The text names the problem, with the value, and the remedy."""


class ConfigError(ReplicaError):
    """The configuration is invalid. The text has one line per error."""


class InvalidToken(ReplicaError):
    """A `SLKV-Token` does not have the form `<log id>:<revision>`."""


class TokenOfAnotherLog(ReplicaError):
    """The `SLKV-Token` of a read belongs to another log, which this replica does not follow."""

    def __init__(self, token_log_id: str, log_id: str) -> None:
        super().__init__(f"the token is of log {token_log_id}, and this replica serves {log_id}; discard the token")


class TokenOfLostWrite(ReplicaError):
    """The `SLKV-Token` of a read names a revision that the log has lost."""


class ConsistencyUnavailable(ReplicaError):
    """This replica does not support the consistency level of a read."""


class InvalidKey(ReplicaError):
    """A key is empty or too long."""


class ReservedKey(InvalidKey):
    """A key belongs to the store's own records (`core/keys.py`)."""


class ReadOnlyStore(ReplicaError):
    """A write has reached a replica with the write mode `ReadOnly`."""


class NeedsLeaderMode(ReplicaError):
    """A request needs the write mode `Leader`, and the store has another one."""


class RequestIdReused(ReplicaError):
    """An earlier write had the same idempotency key, and asked for something else. Nothing was written."""


class NotReady(ReplicaError):
    """The replica has no complete map, so it serves neither reads nor writes. Nothing was written."""


class MapDiffers(NotReady):
    """The replica has dropped its map for a replay (`core/repair/rules.py`)."""


class RecordTooLarge(ReplicaError):
    """A record or an atomic group is larger than the log accepts in one batch. Nothing was written."""


class InvalidTransaction(ReplicaError):
    """A transaction contradicts itself, or grants a lease that exists. Nothing was written."""


class TransactionTooLarge(ReplicaError):
    """A transaction has too many operations, or reads or changes too much. Nothing was written."""


class DuplicateKey(InvalidTransaction):
    """A `Branch` writes a key twice, or writes and deletes it."""


class TooManyOperations(TransactionTooLarge):
    """A `Branch` has too many compares or steps."""


class StateConflict(ReplicaError):
    """A request does not fit the state of the store. Like the result of a read, this is a fact about the store."""


class LeaseNotFound(StateConflict):
    """A lease has ended, has never existed, or belongs to another user. Nothing was written."""


class KeyNotFound(StateConflict):
    """An `Update` keeps the value or the lease of a key that does not exist. Nothing was written."""


class FutureRevision(StateConflict):
    """A request names a revision that the store has not reached. Nothing was written."""


class RevisionCompacted(StateConflict):
    """A request of etcd's API names a revision before the last `Compact`, or before the replica's history."""


class RestoreRefused(StateConflict):
    """A step of a restore does not fit the store: it has keys, or another restore has begun. Nothing was written."""


class RightsChanged(StateConflict):
    """The caller has lost a right since its replica has checked the write. Nothing was written, so a retry is safe."""


class AccountConflict(StateConflict):
    """A request does not fit the present users and roles. Nothing was written."""


class UserExists(AccountConflict):
    """The name of a new user is taken."""


class UserNotFound(AccountConflict):
    """There is no such user."""


class RoleExists(AccountConflict):
    """The name of a new role is taken."""


class RoleNotFound(AccountConflict):
    """There is no such role."""


class RoleNotGranted(AccountConflict):
    """A user does not have the role that it should lose."""


class PermissionNotGranted(AccountConflict):
    """A role does not have the permission that it should lose."""


class RootUserMissing(AccountConflict):
    """`AuthEnable` needs the user `root`."""


class RootRoleMissing(AccountConflict):
    """`AuthEnable` needs the user `root` to have the role `root`."""


class RootRequired(AccountConflict):
    """A change would take the admin from a store that `AuthEnable` has closed."""


class InvalidAccount(ReplicaError):
    """A change of users or roles exceeds a limit, or concerns the access file. Nothing was written."""


class InvalidPermission(InvalidAccount):
    """A permission has an empty range, or an unknown type."""


class LeaderTooOld(ReplicaError):
    """The leader is of an earlier release, and does not know the request. Nothing was written."""


class BadSnapshot(ReplicaError):
    """A snapshot is damaged, has another layout, or can't be completed. The receiver drops what it has loaded."""


class HistoryGone(ReplicaError):
    """A watch or a read needs a revision below `oldest_revision`, at which this replica's history begins."""

    def __init__(self, revision: int, oldest_revision: int, cause: str = "") -> None:
        remedy = cause or "read the current state, and continue from its revision"
        super().__init__(
            f"revision {revision} is older than this replica's history, which begins at {oldest_revision}; {remedy}"
        )
        self.oldest_revision = oldest_revision


class PastOutOfReach(ReplicaError):
    """The log no longer has the state at a moment or a revision.

    `oldest_time` is the oldest moment in reach, in RFC 3339; None if later moments may be refused too.
    `was_empty` is True if the moment is known to be before the store's first record.
    """

    def __init__(self, wanted: str, cause: str, oldest_time: str | None = None, *, was_empty: bool = False) -> None:
        oldest = "" if oldest_time is None else f"; the oldest moment that the log has now is {oldest_time}"
        super().__init__(f"{wanted} is out of reach: {cause}{oldest}")
        self.oldest_time = oldest_time
        self.was_empty = was_empty


class Overloaded(ReplicaError):
    """This replica has no room for another watch, or no time for another past read. Another replica may have."""


class StoreFull(ReplicaError):
    """The write would make the store larger than its size limit, `maxBytes`. Nothing was written."""


class QuotaExceeded(StoreFull):
    """The write would exceed a quota (`core/writes/quota_ledger.py`). Nothing was written.

    The text reveals the use of `keys`, a range. By default this range is empty.
    """

    def __init__(self, message: str, keys: tuple[bytes, bytes | None] = (b"", b"")) -> None:
        super().__init__(message)
        self.keys = keys


class LogRefused(ReplicaError):
    """The log refuses permanently: the topic is missing or unsuitable, or permissions are missing. Do not retry."""


class EncryptionKeyMissing(LogRefused):
    """The log needs a key that is not loaded, or the key for new records is missing."""


class TopicNotEncrypted(LogRefused):
    """The replica has keys, but the log is plain."""


class TopicEncrypted(LogRefused):
    """The log is encrypted, but the replica has no keys."""


class LogUnavailable(ReplicaError):
    """The log is unreachable or overloaded. Nothing was written, so a retry is safe."""


class ShareUsedUp(LogUnavailable):
    """A write is refused because of its own user's other writes (`core/tenants/shares.py`). Nothing was written."""


class NoLeader(ReplicaError):
    """There is no leader, or it is unreachable. Nothing was written, so a retry is safe."""


class NoStandby(ReplicaError):
    """The leadership can't be transferred, because the named replica, or any other one, is not eligible to lead."""


class TakeOverRefused(ReplicaError):
    """The store can't be taken over: the log has another store, or another program still writes to the log."""


class Fenced(ReplicaError):
    """Another replica has claimed the leadership. Nothing was written, and this claim can never write again."""


class OutcomeUnknown(ReplicaError):
    """A batch was sent, but no response came. It may be in the log, or appear there a little later."""


class LogReplaced(ReplicaError):
    """The topic was deleted and created again: its id differs from the followed one."""


class LogTruncated(ReplicaError):
    """The log no longer has the position that we read from. It lost records that the map may contain."""


class WaitTimeout(ReplicaError):
    """A read waited for the map to reach an offset, but its timeout came first."""


class PeerFault(enum.Enum):
    """Reason why a connection between replicas failed or ended. The values are labels of the metrics."""

    TLS = "tls"
    """The leader's certificate is missing or expired, or has another CA or name."""
    SECRET = "secret"
    """The other replica has another secret."""
    NO_SECRET = "no-secret"
    """The replica's own secret can't be read, or is shorter than 16 bytes."""
    LOG = "log"
    """The other replica follows another topic id, or one of the two has not opened its log yet."""
    VERSION = "version"
    """The other replica uses another version of the protocol. This ends with the rollout."""
    MALFORMED = "malformed"
    """The received data is not this protocol, for example from a port scanner."""
    OVERSIZE = "oversize"
    """A message was larger than the limit. Give all replicas the same `--value-limit-bytes`."""
    TIMEOUT = "timeout"
    """No data came in time, not even a report."""
    SLOW = "slow"
    """The other replica did not read its answers."""
    TOO_MANY_CONNECTIONS = "too-many-connections"
    """Too many connections are open on the peer port."""
    UNREACHABLE = "unreachable"
    """The address can't be reached, or the connection was lost."""


class PeerRefused(ReplicaError):
    """A connection between replicas failed or must end. The fault is the reason, the text explains it."""

    def __init__(self, fault: PeerFault, message: str) -> None:
        super().__init__(message)
        self.fault = fault


class DenialReason(enum.Enum):
    """Reason why access control refused a request. The values appear in the metrics and in the audit log."""

    NO_CREDENTIALS = "no-credentials"
    """401: the request has neither `Authorization` nor a client certificate."""
    INVALID_CREDENTIALS = "invalid-credentials"
    """401: the token or the password is not valid."""
    EXPIRED_CREDENTIALS = "expired-credentials"
    """401: the certificate or the service-account token has expired."""
    UNKNOWN_USER = "unknown-user"
    """401: the certificate or the service-account token is valid, but no user lists it."""
    FORBIDDEN = "forbidden"
    """403: no rule of the user allows the request."""
    ORIGIN = "origin"
    """403: the page's origin is not in `corsOrigins`."""
    REQUEST_LIMIT = "request-limit"
    """429: the caller exceeds `requestsPerSecond`."""
    CONNECTION_LIMIT = "connection-limit"
    """429: the caller exceeds `connections`."""
    SHARE_LIMIT = "share-limit"
    """429: the caller has used up its share of the replica (docs/limits.md#shares-of-users)."""
    WRITE_LIMIT = "write-limit"
    """429: the caller exceeds `writeBytesPerSecond`."""


class AccessDenied(ReplicaError):
    """Access control refuses a request. Nothing was done. `user` is empty if the caller is not known."""

    def __init__(self, reason: DenialReason, message: str, *, user: str = "") -> None:
        super().__init__(message)
        self.reason = reason
        self.user = user


class Undecided(Exception):
    """Access control can't decide on a request yet. Nothing was done. It is raised only while `Call.may_wait`.

    The protocol calls `begin`, waits for the future, and repeats the request without `may_wait`. An error of the future
    ends the request.
    """

    def __init__(self, begin: Callable[[], "asyncio.Future[None]"]) -> None:
        super().__init__()
        self.begin = begin


def printable(raw: bytes, limit: int = 80) -> str:
    """Return `raw` as text for an error message, cut after `limit` bytes."""
    text = raw[:limit].decode("utf-8", "backslashreplace")
    return text if len(raw) <= limit else text + "..."
