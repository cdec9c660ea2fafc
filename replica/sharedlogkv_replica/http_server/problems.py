"""Error responses: problem documents (RFC 9457), all listed in one table.

The slug is part of the API: clients use `type` to tell errors apart, never `title` or `detail`.
docs/reference/errors.md is generated from this table. A second table has the slug of each error that the replica itself
raises.
"""

import logging
from dataclasses import dataclass
from typing import Final

import orjson

from sharedlogkv_replica import errors
from sharedlogkv_replica.core.writes.stop_errors import StoreLeft, WritesStopped
from sharedlogkv_replica.http_server.messages import Request, Response

logger = logging.getLogger(__name__)

TYPE_PREFIX: Final = "https://sharedlog.dev/problems/"
CONTENT_TYPE: Final = b"Content-Type: application/problem+json\r\nCache-Control: no-store\r\n"
RETRY_AFTER: Final = b"Retry-After: 1\r\n"
_CHALLENGES: Final = b'WWW-Authenticate: Basic realm="sharedlogkv"\r\nWWW-Authenticate: Bearer realm="sharedlogkv"\r\n'


@dataclass(frozen=True, slots=True)
class ProblemKind:
    """One row of the table.

    Attributes:
        status: the HTTP status.
        title: a constant text. The `detail` of a response describes the single case.
        cause: the possible causes, for the reference.
        remedy: the client's next step, for the reference.
        retry: whether the cause is temporary, so that the response has `Retry-After`.
        may_have_written: whether a write with this answer may be in the log.
    """

    status: int
    title: str
    cause: str
    remedy: str
    retry: bool = False
    may_have_written: bool = False


PROBLEMS: Final = {
    "bad-request": ProblemKind(
        400,
        "The request is malformed",
        cause="The HTTP is invalid or ambiguous, as with a missing `Host`; the replica then closes the connection. "
        "Or a parameter is unknown, repeated or invalid. Or a transaction is invalid.",
        remedy="Correct the request. Unknown parameters are refused, because a misspelt one would change its meaning.",
    ),
    "conditions-unsupported": ProblemKind(
        501,
        "This request can't be made conditional here",
        cause="Transactions, leases, `ttl`, conditional writes and `Idempotency-Key` need a leader. Always refused: "
        "`If-Unmodified-Since`, `If-Match` on a read or a list, and `If-None-Match` on a list.",
        remedy="Use `writeMode: Leader`, or leave out the header.",
    ),
    "consistency-unavailable": ProblemKind(
        400,
        "This consistency level is not available here",
        cause="A linearizable read may have to append to the log, which a `ReadOnly` store can't.",
        remedy="Use `bounded` or `eventual`.",
    ),
    "forbidden": ProblemKind(
        403,
        "The caller may not do this",
        cause="No rule of the caller allows the request, or its origin is not in `corsOrigins`.",
        remedy="Have the rules changed (docs/access.md#actions).",
    ),
    "headers-too-large": ProblemKind(
        431,
        "The header fields are too large",
        cause="The header fields exceed their limit, often because of cookies. The replica closes the connection.",
        remedy="Send fewer fields.",
    ),
    "history-gone": ProblemKind(
        410,
        "The revision is older than the history",
        cause="The revision of a watch, a past read or a cursor is older than this replica's history. The member "
        "`oldestRevision` is the oldest usable revision. For a moment, `oldestTime` takes its place.",
        remedy="List again, and continue from the revision of that list.",
    ),
    "idempotency-key-reused": ProblemKind(
        422,
        "The Idempotency-Key belongs to another write",
        cause="An earlier write had this `Idempotency-Key`, but another key, value or condition.",
        remedy="Use a new one for each write.",
    ),
    "internal-error": ProblemKind(
        500,
        "The replica failed on this request",
        cause="A bug. The replica logs a traceback, and closes the connection.",
        remedy="Repeat a read; treat a write as `outcome-unknown`. Please report the bug.",
        may_have_written=True,
    ),
    "key-invalid": ProblemKind(
        400,
        "The key is not valid",
        cause="The key is empty, or its percent-encoding is invalid.",
        remedy="Write a percent sign as `%25`.",
    ),
    "key-not-found": ProblemKind(
        404,
        "The key does not exist",
        cause="The key does not exist in the state that the answer's token names.",
        remedy="If you have just written it, send the token of that write.",
    ),
    "key-reserved": ProblemKind(
        400,
        "The key is reserved",
        cause="The key is reserved for the store's own records (docs/topic-format.md#reserved-keys).",
        remedy="Choose another key.",
    ),
    "lease-not-found": ProblemKind(
        404,
        "The lease does not exist",
        cause="The lease has expired, was revoked, never existed, or belongs to another user. If it was yours, its "
        "keys are gone.",
        remedy="Create a new lease, and write the keys again.",
    ),
    "log-unavailable": ProblemKind(
        503,
        "The log is not available at the moment",
        cause="The replica can't reach Kafka, or too many writes wait for it. Or the store has exceeded its Kafka "
        "quota. Or the store remembers its maximum of `Idempotency-Key`s. Or the log has another program's "
        "open Kafka transaction, or belongs to another store.",
        remedy="Retry; most reads continue. At the maximum, wait a few minutes, or write without a key. For the "
        "last two causes, see docs/operations.md#runbook.",
        retry=True,
    ),
    "method-not-allowed": ProblemKind(
        405,
        "The method is not allowed here",
        cause="The path does not support this method.",
        remedy="Use a method from `Allow`.",
    ),
    "no-leader": ProblemKind(
        503,
        "No leader can be reached",
        cause="No replica leads, or this replica can't reach the leader.",
        remedy="Retry until the failover has ended. Reads continue, also linearizable ones.",
        retry=True,
    ),
    "no-such-path": ProblemKind(
        404,
        "There is nothing at this path",
        cause="Nothing has this path.",
        remedy="Keys are below `/v1/kv/`. Probes and metrics are on the admin port.",
    ),
    "no-such-standby": ProblemKind(
        409,
        "No such replica is eligible to lead",
        cause="`POST /leader/transfer` of the admin port names a replica that is not eligible, or there is no other "
        "replica. The leader stays.",
        remedy="Choose one of the eligible replicas, which `detail` names.",
    ),
    "not-json": ProblemKind(
        406,
        "The value is not JSON",
        cause="The read asks for JSON, and the value is not JSON or is nested too deeply.",
        remedy="Correct the value, or read it as bytes.",
    ),
    "not-leading": ProblemKind(
        409,
        "This replica does not lead",
        cause="`POST /leader/transfer` of the admin port went to a replica that does not lead.",
        remedy="Send it to the leader, which `/status` names.",
    ),
    "not-ready": ProblemKind(
        503,
        "The replica is not ready",
        cause="The replica still reads the log, or has lost it. Or the store waits for a restore. Or the caller's "
        "rights have changed during a write.",
        remedy="Retry.",
        retry=True,
    ),
    "outcome-unknown": ProblemKind(
        504,
        "It is unknown whether the write happened",
        cause="The log did not answer in time. The write may be in the log, may still get there, or may be lost.",
        remedy="Retry with its `Idempotency-Key`, or if no one else writes the key (docs/http-api.md#retries). "
        "Otherwise make a linearizable read once the log answers.",
        may_have_written=True,
    ),
    "overloaded": ProblemKind(
        503,
        "The replica has too much to do",
        cause="The replica is short of memory, or has too many connections, overlapping watches or waiting lists. "
        "Or reads would make it fall behind the log (`reads.shedAtLagSeconds`).",
        remedy="Retry, and send fewer requests.",
        retry=True,
    ),
    "precondition-failed": ProblemKind(
        412,
        "The condition does not hold",
        cause="A condition does not hold, also in a transaction without `else`. `ETag` is the key's version. "
        "Without it, the key does not exist, or the answer is a replay.",
        remedy="Read again, and decide.",
    ),
    "read-only": ProblemKind(
        403,
        "This replica does not write",
        cause="A `ReadOnly` store serves a topic that another program writes.",
        remedy="Write through that program.",
    ),
    "read-timeout": ProblemKind(
        504,
        "The read's deadline came first",
        cause="The replica did not become as new as the token and the consistency level demand, or the log did not "
        "answer.",
        remedy="Retry. If an older state is good enough, read with `consistency=eventual` and without a token.",
        retry=True,
    ),
    "request-timeout": ProblemKind(
        408,
        "The request did not arrive in time",
        cause="The header or the body came too slowly. The replica closes the connection.",
        remedy="Retry.",
    ),
    "restore-refused": ProblemKind(
        409,
        "The store does not accept this step of a restore",
        cause="The store of a restore is not empty, or another restore has replaced this one.",
        remedy="Use a new store, and run one restore at a time.",
    ),
    "store-full": ProblemKind(
        507,
        "The store is full",
        cause="The write would exceed `maxBytes`, a quota, or the leader's memory; `detail` has the numbers if you "
        "may read the keys. Writes that add no bytes still work.",
        remedy="Delete keys, or have the limit raised (docs/operations.md#storefull).",
    ),
    "take-over-refused": ProblemKind(
        409,
        "The store can't be taken over",
        cause="`POST /take-over` of the admin port names a store that the log does not have, or another program "
        "still writes to the log.",
        remedy="Correct the name, or stop that program.",
    ),
    "token-invalid": ProblemKind(
        400,
        "The token is malformed",
        cause="`SLKV-Token` is malformed, or was sent twice.",
        remedy="Send tokens unchanged.",
    ),
    "token-of-another-log": ProblemKind(
        410,
        "The token belongs to another log",
        cause="The token is of another store, of a replaced topic, or of a write that Kafka has lost.",
        remedy="Discard it, and all that you have cached with it, also each `ETag`.",
    ),
    "too-many-requests": ProblemKind(
        429,
        "The caller exceeds its limits",
        cause="The caller exceeds a limit or a share at this replica (docs/limits.md#shares-of-users).",
        remedy="Retry.",
        retry=True,
    ),
    "transaction-too-large": ProblemKind(
        413,
        "The transaction is too large",
        cause="A transaction exceeds a limit (docs/limits.md#limits), or a lease has too many keys.",
        remedy="Split the transaction, or use several leases.",
    ),
    "unauthenticated": ProblemKind(
        401,
        "The credentials are missing or not valid",
        cause="The credentials are missing, invalid, expired, or of no user of this store. The replica closes the "
        "connection.",
        remedy="Send valid credentials.",
    ),
    "uri-too-long": ProblemKind(
        414,
        "The request target or its key is too long",
        cause="The key or the request target exceeds its limit.",
        remedy="Use a shorter key.",
    ),
    "value-too-large": ProblemKind(
        413,
        "The value is too large",
        cause="The value exceeds the replica's limit, or the topic's `max.message.bytes`. The replica may close the "
        "connection.",
        remedy="Split the value.",
    ),
}


_SLUGS: Final[dict[type[BaseException], str]] = {
    errors.ConsistencyUnavailable: "consistency-unavailable",
    errors.InvalidKey: "key-invalid",
    errors.InvalidToken: "token-invalid",
    errors.InvalidTransaction: "bad-request",
    errors.LeaseNotFound: "lease-not-found",
    errors.LogRefused: "log-unavailable",
    errors.EncryptionKeyMissing: "log-unavailable",
    errors.TopicNotEncrypted: "log-unavailable",
    errors.TopicEncrypted: "log-unavailable",
    errors.LogReplaced: "not-ready",
    errors.LogTruncated: "not-ready",
    errors.LogUnavailable: "log-unavailable",
    errors.NeedsLeaderMode: "conditions-unsupported",
    errors.NoLeader: "no-leader",
    errors.NoStandby: "no-such-standby",
    errors.NotReady: "not-ready",
    errors.OutcomeUnknown: "outcome-unknown",
    errors.QuotaExceeded: "store-full",
    errors.ReadOnlyStore: "read-only",
    errors.RecordTooLarge: "value-too-large",
    errors.RequestIdReused: "idempotency-key-reused",
    errors.ReservedKey: "key-reserved",
    errors.RestoreRefused: "restore-refused",
    errors.RightsChanged: "not-ready",
    errors.ShareUsedUp: "too-many-requests",
    errors.StoreFull: "store-full",
    errors.TakeOverRefused: "take-over-refused",
    errors.TokenOfAnotherLog: "token-of-another-log",
    errors.TokenOfLostWrite: "token-of-another-log",  # released clients know what to do
    errors.Overloaded: "overloaded",
    errors.TransactionTooLarge: "transaction-too-large",
    errors.WaitTimeout: "read-timeout",
    WritesStopped: "log-unavailable",
}


class RequestRefused(errors.ReplicaError):
    """A request is invalid or cannot be served. `response` is the response to it."""

    def __init__(self, slug: str, detail: str, *, headers: bytes = b"") -> None:
        super().__init__(slug, detail)
        self.response = problem(slug, detail, headers=headers)


def problem(
    slug: str,
    detail: str,
    *,
    headers: bytes = b"",
    state: bytes | None = None,
    close: bool = False,
    retry_after: bytes = RETRY_AFTER,
    **members: int | str,
) -> Response:
    """Return the response that reports the problem `slug`.

    Args:
        slug: a key of `PROBLEMS`.
        detail: the error in this case, with the value, and the remedy.
        headers: more header lines, each with its line end.
        state: see `Response.state`.
        close: whether to close the connection after this response.
        retry_after: the header line for a problem that may pass.
        members: further members of the document.
    """
    kind = PROBLEMS[slug]
    document = {"type": TYPE_PREFIX + slug, "title": kind.title, "status": kind.status, "detail": detail, **members}
    headers = CONTENT_TYPE + (retry_after if kind.retry else b"") + headers
    return Response(kind.status, headers, orjson.dumps(document), state=state, close=close)


def report_error(error: BaseException) -> Response:
    """Return the response to a request that ended with `error`. Log the error if it is a bug."""
    if isinstance(error, RequestRefused):
        return error.response
    if isinstance(error, errors.AccessDenied):
        return _report_denial(error)
    if isinstance(error, errors.HistoryGone):
        return problem("history-gone", str(error), oldestRevision=error.oldest_revision)
    if isinstance(error, errors.PastOutOfReach):
        if error.oldest_time is None:
            return problem("history-gone", str(error))
        return problem("history-gone", str(error), oldestTime=error.oldest_time, wasEmpty=error.was_empty)
    if isinstance(error, StoreLeft):  # the next connection may reach a replica of the new log
        return problem("log-unavailable", str(error), retry_after=b"Retry-After: 0\r\n")
    slug = _SLUGS.get(type(error))
    if slug is not None:
        return problem(slug, str(error))
    logger.error("a request failed on a bug", exc_info=error)
    return problem("internal-error", "this is a bug of the replica; its log says more", close=True)


def _report_denial(denial: errors.AccessDenied) -> Response:
    """Return a response without the store's state. A known caller within its connections keeps this one."""
    reasons, detail = errors.DenialReason, str(denial)
    if denial.reason in (reasons.FORBIDDEN, reasons.ORIGIN):
        return problem("forbidden", detail, state=b"", close=denial.reason is reasons.ORIGIN)
    if denial.reason in (reasons.REQUEST_LIMIT, reasons.CONNECTION_LIMIT, reasons.SHARE_LIMIT, reasons.WRITE_LIMIT):
        return problem("too-many-requests", detail, state=b"", close=denial.reason is reasons.CONNECTION_LIMIT)
    return problem("unauthenticated", detail, headers=_CHALLENGES, state=b"", close=True)


def refuse_fields(request: Request, fields: tuple[bytes, ...], reason: str) -> None:
    """Refuse `request` if it has one of the header `fields`, which must not be ignored.

    Raises:
        RequestRefused: the request has such a field. `reason` says why it is not supported.
    """
    for field in fields:
        if field in request.headers:
            raise RequestRefused("conditions-unsupported", f"{field.decode().title()} can't be honoured: {reason}")
