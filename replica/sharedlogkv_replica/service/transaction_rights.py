"""The rights that a transaction needs, and the parts of its result that a caller may not know.

Both lists of operations are checked, whichever will run. A range must be allowed as a whole, so no result is filtered.
"""

import msgspec

from sharedlogkv_replica.core.access.authorization import Action, Caller, KeyRange, is_allowed, key_end
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.core.writes.branch_rules import exclusive_end
from sharedlogkv_replica.core.writes.branches import (
    Branch,
    DeleteRange,
    DeleteResult,
    NestedResult,
    Range,
    StepResult,
    Update,
)
from sharedlogkv_replica.core.writes.transactions import (
    BranchResult,
    Compact,
    Delete,
    DescribeLease,
    Get,
    LeaseState,
    Operation,
    OperationResult,
    Put,
    RaiseRevision,
    ReadLeaseTtl,
    RequestId,
    Transaction,
    TransactionResult,
    uses_lease,
)
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.permissions import READER_OR_WRITER, WRITER, WRITER_OF_ALL, is_admin


def build_command(caller: Caller, operation: Operation) -> Transaction:
    """Return the transaction of one checked operation. The leader refuses it if `caller` has lost a right since."""
    return with_caller(Transaction((operation,)), caller, None)


def with_caller(transaction: Transaction, caller: Caller, request: RequestId | None) -> Transaction:
    """Return `transaction` with a request id, and with the facts about `caller` that the leader checks."""
    then, otherwise, admin = transaction.then, transaction.otherwise, is_admin(caller)
    sends_ranges = not caller.auth_revision and not admin and uses_lease(then + otherwise)
    writable = caller.ranges[Action.WRITE].encode() if sends_ranges else b""
    conditions, lock = transaction.conditions, transaction.lock
    return Transaction(then, conditions, otherwise, request, caller.name, admin, caller.auth_revision, writable, lock)


def require_rights(guard: Guard, call: Call, transaction: Transaction) -> None:
    """Raise `AccessDenied` unless the caller has the rights for all conditions and operations."""
    for condition in transaction.conditions:
        guard.require(call, Action.READ, (condition.key, key_end(condition.key)))
    for operation in transaction.then + transaction.otherwise:
        if isinstance(operation, Branch):
            require_branch_rights(guard, call, operation)
        elif isinstance(operation, (Put, Delete, Get)):
            guard.require(call, Action.READ if isinstance(operation, Get) else Action.WRITE, _range_of(operation))
        elif isinstance(operation, (Compact, RaiseRevision)):
            guard.require_permission(call, WRITER_OF_ALL)
        elif isinstance(operation, ReadLeaseTtl) or (isinstance(operation, DescribeLease) and operation.of_any_user):
            guard.require_permission(call, READER_OR_WRITER)
        else:  # the leader checks the owner of the lease
            guard.require_permission(call, WRITER)


def require_branch_rights(guard: Guard, call: Call, branch: Branch) -> None:
    """Raise `AccessDenied` unless the caller has the rights for all compares and steps, at all levels."""
    for compare in branch.compares:
        guard.require(call, Action.READ, (compare.key, exclusive_end(compare.key, compare.end)))
    for step in branch.then + branch.otherwise:
        if isinstance(step, Range):
            guard.require(call, Action.READ, (step.key, exclusive_end(step.key, step.end)))
        elif isinstance(step, Update):
            key_range = step.key, key_end(step.key)
            guard.require(call, Action.WRITE, key_range)
            if step.returns_previous or step.keeps_value or step.keeps_lease:  # each tells whether the key exists
                guard.require(call, Action.READ, key_range)
        elif isinstance(step, DeleteRange):
            guard.require(call, Action.WRITE, (step.key, exclusive_end(step.key, step.end)))
            if step.returns_previous:
                guard.require(call, Action.READ, (step.key, exclusive_end(step.key, step.end)))
        else:
            require_branch_rights(guard, call, step)


def hide_unreadable(caller: Caller, transaction: Transaction, result: TransactionResult) -> TransactionResult:
    """Return `result` without data about unreadable keys: the counts of deletions, and such keys of a lease."""
    if is_allowed(caller, Action.READ, b"", None):
        return result
    if isinstance(result, BranchResult):
        branch = transaction.then[0]
        assert isinstance(branch, Branch), "only a branch has such a result"
        return msgspec.structs.replace(result, steps=_hide_steps(caller, branch, result.succeeded, result.steps))
    operations = transaction.then if result.succeeded else transaction.otherwise
    pairs = zip(operations, result.results, strict=False)  # a repetition has no results
    return msgspec.structs.replace(result, results=tuple([_hide_one(caller, *pair) for pair in pairs]))


def _hide_one(caller: Caller, operation: Operation, result: OperationResult) -> OperationResult:
    if isinstance(operation, Delete) and not is_allowed(caller, Action.READ, *_range_of(operation)):
        return None
    if isinstance(result, LeaseState):
        readable = [key for key in result.keys if is_allowed(caller, Action.READ, key, key_end(key))]
        return LeaseState(result.ttl_seconds, result.remaining_seconds, tuple(readable))
    return result


def _hide_steps(
    caller: Caller, branch: Branch, succeeded: bool, results: tuple[StepResult, ...]
) -> tuple[StepResult, ...]:
    visible: list[StepResult] = []
    for step, result in zip(branch.then if succeeded else branch.otherwise, results, strict=True):
        if isinstance(step, Branch) and isinstance(result, NestedResult):
            visible.append(NestedResult(result.succeeded, _hide_steps(caller, step, result.succeeded, result.steps)))
        elif (
            isinstance(step, DeleteRange)
            and isinstance(result, DeleteResult)
            and not is_allowed(caller, Action.READ, step.key, exclusive_end(step.key, step.end))
        ):
            visible.append(DeleteResult(result.revision, 0, [], result.next_key))
        else:
            visible.append(result)
    return tuple(visible)


def _range_of(operation: Put | Delete | Get) -> KeyRange:
    is_prefix = not isinstance(operation, Put) and operation.is_prefix
    return operation.key, prefix_end(operation.key) if is_prefix else key_end(operation.key)
