"""Transactions and their results. Both APIs, the peers and the leader exchange these values.

Every write is a transaction: a plain `PUT` has one operation and no condition. Requests about leases are transactions,
too. `core/writes/batch_planner.py` carries them out.

The classes are msgspec structs, so that a replica sends them to the leader without a conversion (`peers/messages.py`).
An old leader ignores a new field, and ends the connection at a new tag. So a new meaning needs a new tag, and
`core/leadership/leader_version.py` must know it. `core/writes/branches.py` has the tags 10 to 13,
`core/writes/restores.py` 17 to 19 and 32 to 34, and `core/writes/account_changes.py` 20 to 31.
"""

from collections.abc import Sequence
from typing import Final, TypeAlias

import msgspec

from sharedlogkv_replica.core.records import NO_LEASE, LeaseId, Revision
from sharedlogkv_replica.core.writes.account_changes import AccountChange
from sharedlogkv_replica.core.writes.branch_rules import MAX_OPERATIONS, check_branch, only_reads
from sharedlogkv_replica.core.writes.branches import Branch, Item, StepResult, Update
from sharedlogkv_replica.core.writes.restores import RestoreStep
from sharedlogkv_replica.errors import InvalidTransaction, TransactionTooLarge

REQUEST_ID_LIMIT_BYTES: Final = 128
MAX_RAISED_REVISION: Final = 1 << 52
"""Limit of `RaiseRevision`. It leaves room below 2^53, from which on many parsers of JSON round numbers."""


class Condition(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A condition on one key. All parts must hold, and a part that is None always holds.

    The version of a key is the revision that last wrote it.

    Attributes:
        key: the key.
        match: the key has one of these versions. An empty set means that the key exists, as in `If-Match: *`.
        none_match: the key has none of these versions. An empty set means that the key does not exist, as in
            `If-None-Match: *`.
        value: the key exists, and has this value.
        lease: the key exists, and has this lease.
    """

    key: bytes
    match: frozenset[Revision] | None = None
    none_match: frozenset[Revision] | None = None
    value: bytes | None = None
    lease: LeaseId | None = None


class Put(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=1):
    """Write a key. The result is None.

    Attributes:
        key: the key.
        value: the value.
        lease: the lease whose end deletes the key. With `NO_LEASE`, the key leaves the lease that it has.
        ttl_seconds: if above 0, `lease` is granted first with this time to live, and ends with its last key.
    """

    key: bytes
    value: bytes
    lease: LeaseId = NO_LEASE
    ttl_seconds: int = 0


class Delete(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=2):
    """Delete a key, or all keys with a prefix. The result is the number of deleted keys."""

    key: bytes
    is_prefix: bool = False


class Get(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=3):
    """Read a key, or all keys with a prefix. The result is a list of `Item`. With `keys_only`, values are empty."""

    key: bytes
    is_prefix: bool = False
    keys_only: bool = False


class GrantLease(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=4):
    """Create a lease. The result is None."""

    lease: LeaseId
    ttl_seconds: int


class KeepLeaseAlive(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=5):
    """Give a lease its whole time to live again. The result is a `LeaseState` without keys."""

    lease: LeaseId


class DescribeLease(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=6):
    """Read a lease. The result is a `LeaseState`. A leader of an earlier release ignores `of_any_user`."""

    lease: LeaseId
    of_any_user: bool = False


class RevokeLease(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=7):
    """End a lease, and delete its keys. The result is None."""

    lease: LeaseId


class ExpireLease(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=8):
    """Revoke a lease if it still exists and its deadline has passed. The result is None."""

    lease: LeaseId


class CheckpointLease(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=9):
    """Record the remaining time of a lease, if it still exists. The result is None. It is never sent to a peer.

    With `NO_LEASE`, record the lease clock (`core/lease/leases.py`).
    """

    lease: LeaseId


class Compact(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=14):
    """Make etcd's API refuse reads and watches below `revision`. The store's revision stays. The result is None."""

    revision: int


class ReadLeaseTtl(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=15):
    """Read a lease of any user. The result is a `LeaseState` without keys."""

    lease: LeaseId


class RaiseRevision(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=16):
    """If the store is below `revision`, skip to this revision and `Compact` there. The result is None."""

    revision: int


LeaseOperation: TypeAlias = (
    GrantLease | KeepLeaseAlive | DescribeLease | ReadLeaseTtl | RevokeLease | ExpireLease | CheckpointLease
)

Operation: TypeAlias = (
    Put | Delete | Get | Branch | Compact | RaiseRevision | RestoreStep | AccountChange | LeaseOperation
)
"""A `Branch`, a `RaiseRevision`, a `RestoreStep` or an `AccountChange` must be the only operation of its transaction.

A `Branch` has a `BranchResult`.
"""


class RequestId(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Identity of a client's request, by which the leader recognizes a repetition.

    Attributes:
        id: digest of the user and its `Idempotency-Key`; 1 to `REQUEST_ID_LIMIT_BYTES` bytes of visible ASCII.
        fingerprint: digest of the conditions and operations. A repetition has the same fingerprint.
    """

    id: str
    fingerprint: str


class LockRequest(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Names the lock of a plan (`core/writes/plan_locks.py`). It takes the lock if it has `ranges`."""

    id: str
    ranges: tuple[tuple[bytes, bytes | None], ...] | None = None
    releases: bool = False


class Transaction(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Everything that one request changes. All changes get the same revision.

    Attributes:
        then: the operations to run if all conditions hold.
        conditions: the conditions.
        otherwise: the operations to run if a condition fails.
        request: identity of the request; None if the client sent no id.
        user: the caller's name, for the records of its changes. A lease belongs to the user that has created it.
        is_admin: True if the caller may use the leases of all users.
        auth_revision: `Caller.auth_revision`. Unless it is 0, the leader checks that the caller still has its rights.
        writable: the encoded `KeyRanges` that a user of the access file may write, if the transaction uses a lease.
            The leader's own copy of this file may be older. Earlier releases neither send nor read the field.
        lock: the transaction runs only while this lock is held. A leader of an earlier release ignores it.
    """

    then: tuple[Operation, ...]
    conditions: tuple[Condition, ...] = ()
    otherwise: tuple[Operation, ...] = ()
    request: RequestId | None = None
    user: str = ""
    is_admin: bool = False
    auth_revision: int = 0
    writable: bytes = b""
    lock: LockRequest | None = None


class LeaseState(msgspec.Struct, frozen=True, gc=False):
    """A lease as the leader sees it."""

    ttl_seconds: int
    remaining_seconds: float
    keys: tuple[bytes, ...] = ()


OperationResult: TypeAlias = int | list[Item] | LeaseState | None


class TransactionResult(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=1):
    """A transaction was carried out.

    Attributes:
        revision: revision of the store after the transaction. It is the new version of all written keys.
        succeeded: True if all conditions held.
        results: one result for each operation that ran. Empty for a repetition.
        has_records: True if the transaction has added records to the log.
        repeated: True if an earlier request with the same id carried the transaction out.
    """

    revision: Revision
    succeeded: bool = True
    results: tuple[OperationResult, ...] = ()
    has_records: bool = False
    repeated: bool = False


class RequestMismatch(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=2):
    """An earlier request had the same id but another fingerprint, so nothing was written."""


class BranchResult(TransactionResult, frozen=True, array_like=True, gc=False, tag=3):
    """A `Branch` was carried out. `succeeded` is about its compares, and `steps` takes the place of `results`."""

    steps: tuple[StepResult, ...] = ()


class LockResult(TransactionResult, frozen=True, array_like=True, gc=False, tag=4):
    """Answers a transaction whose lock is not held, or that has only a lock. See `PlanLocks.find_last_revision`."""

    last_plan_revision: int = 0


WriteResult: TypeAlias = TransactionResult | BranchResult | LockResult | RequestMismatch


def is_read_only(transaction: Transaction) -> bool:
    """Return whether `transaction` changes no key and grants or ends no lease, so that it may be repeated."""
    return all(
        only_reads(operation)
        if isinstance(operation, Branch)
        else isinstance(operation, (Get, KeepLeaseAlive, DescribeLease, ReadLeaseTtl))
        for operation in transaction.then + transaction.otherwise
    )


def uses_lease(operations: Sequence[object]) -> bool:
    """Return whether one of these operations, or of their steps, needs the right to use a lease."""
    for each in operations:
        if isinstance(each, Branch):
            if uses_lease(each.then + each.otherwise):
                return True
        elif isinstance(each, (Update, Put, KeepLeaseAlive, DescribeLease, RevokeLease)) and each.lease:
            return True
    return False


def has_zero_byte_key(transaction: Transaction, *, counts_empty_prefix: bool) -> bool:
    """Return whether a key or a prefix of `transaction` begins with a zero byte, or is an empty prefix that counts."""
    parts = (*transaction.conditions, *transaction.then, *transaction.otherwise)
    keys = (part.key for part in parts if isinstance(part, (Condition, Put, Delete, Get)))
    return any(key[0] == 0 if key else counts_empty_prefix for key in keys)


def check_transaction(transaction: Transaction) -> None:
    """Check the rules that do not depend on the content of the store.

    Raises:
        TransactionTooLarge: there are too many conditions or operations.
        InvalidTransaction: a branch changes a key twice, so the key would have two values at one revision.
    """
    if len(transaction.then) == 1 and isinstance(transaction.then[0], Branch):
        check_branch(transaction.then[0])
    check_lengths(transaction.conditions, transaction.then, transaction.otherwise)
    for branch in (transaction.then, transaction.otherwise):
        key = _find_key_changed_twice(branch) if len(branch) > 1 else None
        if key is not None:
            raise InvalidTransaction(f"one branch changes the key {key[:80]!r} twice; change each key once")


def check_lengths(*lists: Sequence[object]) -> None:
    """Raise `TransactionTooLarge` if one of the lists of a transaction has too many conditions or operations."""
    longest = max(len(each) for each in lists)
    if longest > MAX_OPERATIONS:
        raise TransactionTooLarge(
            f"the transaction has a list of {longest} conditions or operations; the limit is {MAX_OPERATIONS}"
        )


def _find_key_changed_twice(branch: Sequence[Operation]) -> bytes | None:
    deleted_prefixes = tuple(each.key for each in branch if isinstance(each, Delete) and each.is_prefix)
    changed: set[bytes] = set()
    for operation in branch:
        if isinstance(operation, Put) or (isinstance(operation, Delete) and not operation.is_prefix):
            if operation.key in changed or (isinstance(operation, Put) and operation.key.startswith(deleted_prefixes)):
                return operation.key
            changed.add(operation.key)
    return None
