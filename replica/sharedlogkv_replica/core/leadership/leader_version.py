"""Decides whether a leader of an earlier release can carry out a transaction.

A leader announces its version in its claim (`core/control_records.py`). The version changes only with the leader.

| version | what a leader of a lower version would do |
|---|---|
| 2 | check conditions on keys that begin with a zero byte wrongly, and confirm their deletion without a record |
| 3 | end the connection at an operation of etcd's API, or at a value above the limit of the HTTP API |
| 4 | end the connection at a `RaiseRevision` |
| 5 | end the connection at a step of a restore |
| 6 | end the connection at a change of users or roles, and leave them out of a restore |
| 7 | end the connection at a step of a move's copy |
"""

from sharedlogkv_replica.core.control_records import (
    ACCOUNTS_VERSION,
    ETCD_API_VERSION,
    MOVE_VERSION,
    RAISE_REVISION_VERSION,
    RESTORE_VERSION,
    ZERO_BYTE_KEYS_VERSION,
)
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.account_changes import AccountChange
from sharedlogkv_replica.core.writes.branches import Branch
from sharedlogkv_replica.core.writes.restores import CopyStep, RestoreStep, changes_accounts
from sharedlogkv_replica.core.writes.transactions import (
    Compact,
    Put,
    RaiseRevision,
    ReadLeaseTtl,
    Transaction,
    has_zero_byte_key,
)


def find_missing_feature(transaction: Transaction, store: Store, *, version: int, value_limit_bytes: int) -> str | None:
    """Return what a leader of `version` lacks for `transaction`, for a message; None if it lacks nothing.

    Args:
        transaction: the transaction to send.
        store: the map of this replica.
        version: the version in the leader's claim.
        value_limit_bytes: size of the largest value that the HTTP API accepts.
    """
    if version < MOVE_VERSION and any(isinstance(each, CopyStep) for each in transaction.then):
        return "moves"
    if version < ACCOUNTS_VERSION and any(
        isinstance(each, AccountChange) or changes_accounts(each) for each in transaction.then
    ):
        return "users and roles"
    if version < RESTORE_VERSION and any(isinstance(each, RestoreStep) for each in transaction.then):
        return "restores"
    if version < RAISE_REVISION_VERSION and any(isinstance(each, RaiseRevision) for each in transaction.then):
        return "imports from etcd"
    if version < ETCD_API_VERSION and _is_of_etcd_api(transaction, value_limit_bytes):
        return "etcd's API"
    if version < ZERO_BYTE_KEYS_VERSION:
        has_such_keys = any(True for _ in store.scan_keys(b"\x00", b"\x01"))
        if has_zero_byte_key(transaction, counts_empty_prefix=has_such_keys):
            return "keys that begin with a zero byte"
    return None


def _is_of_etcd_api(transaction: Transaction, value_limit_bytes: int) -> bool:
    return any(
        len(operation.value) > value_limit_bytes
        if isinstance(operation, Put)
        else isinstance(operation, (Branch, Compact, ReadLeaseTtl))
        for operation in transaction.then + transaction.otherwise
    )
