"""The client's errors. The class of an error says whether the store has carried out the request."""

from collections.abc import Mapping
from typing import Any, Final


class StoreError(Exception):
    """Base class of all errors of the client.

    Attributes:
        problem: the store's problem document (RFC 9457); empty if the store sent none.
        retry_after_seconds: the pause that the store asks for before the next attempt; 0 if it names none.
    """

    retry_after_seconds = 0.0

    def __init__(self, message: str, problem: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.problem: Mapping[str, Any] = problem or {}

    @property
    def code(self) -> str:
        """The name in docs/reference/errors.md, such as `store-full`; empty without a problem document."""
        return str(self.problem.get("type", "")).rpartition("/")[2]


class NotDone(StoreError):
    """The request has changed nothing, and will not change anything later."""


class OutcomeUnknown(StoreError):
    """The write may have happened, may still happen, or may be lost."""


class ResultsLost(StoreError):
    """The transaction was carried out once, but the answer with its results was lost."""


class LeaseLost(StoreError):
    """A held lease has ended, or may end before the next keepalive is confirmed.

    Attributes:
        lease_id: the lease whose block was interrupted; None if no block has begun.
    """

    lease_id: str | None = None


class LockLost(LeaseLost):
    """A lock, or the place in its queue, is lost or may be lost."""


class LockTimeout(NotDone, TimeoutError):
    """A lock was not acquired in time. The caller has left its queue.

    Attributes:
        holder: the `value` of the lock's holder when the caller last looked; None if the store has not answered.
    """

    holder: bytes | None = None


class Unavailable(NotDone):
    """No replica served the request in time. The same request may succeed later."""


class TooManyWatches(NotDone):
    """The watch needs a connection of its own, and the client has reached its limit of such connections."""


class Refused(NotDone):
    """The store refused the request. Repeating it does not help."""


class ConditionFailed(Refused):
    """A condition of the write does not hold."""


class Unauthenticated(Refused):
    """The credentials are missing, invalid or expired."""


class Forbidden(Refused):
    """The caller lacks a permission, or the readable part of a watched range has changed."""


class Unsupported(Refused):
    """Conditions, transactions and leases need a store with `writeMode: Leader`."""


class LeaseNotFound(Refused):
    """The lease has ended, never existed, or belongs to another user."""


class LogChanged(Refused):
    """The store's topic was replaced, or has lost a state that the client has seen. Discard revisions and tokens."""


class HistoryGone(Refused):
    """The revision is older than the replica's history."""

    @property
    def oldest_revision(self) -> int | None:
        """The oldest revision that the replica could serve, if it named one."""
        return self.problem.get("oldestRevision")


_CLASSES: Final[Mapping[str, type[StoreError]]] = {
    "conditions-unsupported": Unsupported,
    "forbidden": Forbidden,
    "history-gone": HistoryGone,
    "internal-error": OutcomeUnknown,
    "lease-not-found": LeaseNotFound,
    "outcome-unknown": OutcomeUnknown,
    "precondition-failed": ConditionFailed,
    "read-timeout": Unavailable,
    "restore-refused": ConditionFailed,
    "store-full": Refused,
    "token-of-another-log": LogChanged,
    "unauthenticated": Unauthenticated,
}


def build_error(status: int, problem: Mapping[str, Any], *, text: str = "") -> StoreError:
    """Return the error for an HTTP status and its problem document. A proxy or a TLS port may send `text` instead."""
    code = str(problem.get("type", "")).rpartition("/")[2]
    if code in _CLASSES:
        error_class = _CLASSES[code]
    elif status in (408, 429) or (status == 503 and code):
        error_class = Unavailable
    elif status >= 500:
        error_class = OutcomeUnknown  # A proxy may have passed the request on, or the problem is new to this client.
    else:
        error_class = Refused
    if not code:
        answer = f"with the text {text!r}" if text else "without a problem document"
        return error_class(f"HTTP status {status} {answer}; check the URL and any proxy")
    return error_class(f"{code}: {problem.get('detail') or problem.get('title')}", problem)
