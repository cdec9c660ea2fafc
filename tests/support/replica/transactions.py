"""Transactions with a single operation, and the results that a leader gives for them."""

from typing import TypeGuard

from sharedlogkv_replica.core.records import NO_LEASE, LeaseId, Revision
from sharedlogkv_replica.core.writes.transactions import (
    Condition,
    Delete,
    Put,
    RequestId,
    Transaction,
    TransactionResult,
)


def put(
    key: bytes, value: bytes, *conditions: Condition, request: RequestId | None = None, lease: LeaseId = NO_LEASE
) -> Transaction:
    """Return a transaction that writes one key."""
    return Transaction((Put(key, value, lease),), conditions, request=request)


def delete(key: bytes, *conditions: Condition, request: RequestId | None = None) -> Transaction:
    """Return a transaction that deletes one key."""
    return Transaction((Delete(key),), conditions, request=request)


def put_or_delete(
    key: bytes, value: bytes | None, *conditions: Condition, request: RequestId | None = None
) -> Transaction:
    """Return a transaction that writes one key, or deletes it if `value` is None."""
    return delete(key, *conditions, request=request) if value is None else put(key, value, *conditions, request=request)


def key_of(transaction: Transaction) -> bytes:
    """Return the key of a single put or delete."""
    (operation,) = transaction.then
    assert isinstance(operation, Put | Delete)
    return operation.key


def if_absent(key: bytes) -> Condition:
    """Return the condition that `key` does not exist."""
    return Condition(key, none_match=frozenset())


def if_version(key: bytes, *versions: int) -> Condition:
    """Return the condition that `key` has one of these versions. Without versions, the key must only exist."""
    return Condition(key, match=frozenset(Revision(version) for version in versions))


def written(revision: int) -> TransactionResult:
    """Return the result of a put that has taken `revision`."""
    return TransactionResult(Revision(revision), results=(None,), has_records=True)


def deleted(revision: int, *, keys: int = 1) -> TransactionResult:
    """Return the result of a delete that has removed this number of keys."""
    return TransactionResult(Revision(revision), results=(keys,), has_records=keys > 0)


def condition_failed(revision: int) -> TransactionResult:
    """Return the result of a transaction without an `otherwise` branch whose condition has failed at `revision`."""
    return TransactionResult(Revision(revision), succeeded=False)


def repeated(revision: int, *, succeeded: bool = True) -> TransactionResult:
    """Return the result of a repeated request."""
    return TransactionResult(Revision(revision), succeeded, repeated=True)


def is_written(result: object) -> TypeGuard[TransactionResult]:
    """Return whether `result` says that a write is in the log, by this request or by an earlier one with its id."""
    return isinstance(result, TransactionResult) and result.succeeded and (result.has_records or result.repeated)
