"""A write from its arrival to its answer. A write is a client's request that the leader must plan: any transaction.

All parts that handle a write share one `PendingWrite`: the server that answers the client, the write router, the
committer that appends it, and the connection to a leader on another replica. At any time, one part is responsible for
the write. It watches the deadline, and calls `set_result` or `fail_attempt`.
"""

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec

from sharedlogkv_replica.aio.completion import CompletionQueue, Promise
from sharedlogkv_replica.core.tenants.shares import NO_TENANT
from sharedlogkv_replica.core.writes.account_changes import AccountChange, change_bound_bytes
from sharedlogkv_replica.core.writes.branch_rules import branch_bound_bytes
from sharedlogkv_replica.core.writes.branches import Branch
from sharedlogkv_replica.core.writes.restores import BeginRestore, LoadBackup, LoadCopy, load_bound_bytes
from sharedlogkv_replica.core.writes.transactions import (
    Delete,
    Get,
    Operation,
    Put,
    Transaction,
    WriteResult,
    is_read_only,
)
from sharedlogkv_replica.errors import ReplicaError

_PART_BYTES: Final = 64
"""Upper bound of the encoded size of a transaction, a condition or an operation, without texts, bytes and versions."""
_VERSION_BYTES: Final = 9  # largest integer in msgpack


def transaction_bound_bytes(transaction: Transaction) -> int:
    """Return an upper bound of the size of `transaction` in a message to the leader."""
    size_bytes = _PART_BYTES + 4 * len(transaction.user)  # UTF-8 has at most four bytes a character
    size_bytes += _operations_bound_bytes(transaction.then) + _operations_bound_bytes(transaction.otherwise)
    size_bytes += len(transaction.writable)
    if transaction.lock is not None:
        ranges = transaction.lock.ranges or ()
        size_bytes += _PART_BYTES + sum([_PART_BYTES + len(start) + len(end or b"") for start, end in ranges])
    conditions, request = transaction.conditions, transaction.request
    for condition in conditions:
        size_bytes += _PART_BYTES + len(condition.key) + len(condition.value or b"")
        size_bytes += _VERSION_BYTES * (len(condition.match or ()) + len(condition.none_match or ()))
    return size_bytes if request is None else size_bytes + len(request.id) + len(request.fingerprint)


def _operations_bound_bytes(operations: tuple[Operation, ...]) -> int:
    size_bytes = _PART_BYTES * len(operations)
    for operation in operations:
        if isinstance(operation, Put):
            size_bytes += len(operation.key) + len(operation.value)
        elif isinstance(operation, (Delete, Get)):
            size_bytes += len(operation.key)
        elif isinstance(operation, Branch):
            size_bytes += branch_bound_bytes(operation)
        elif isinstance(operation, (LoadBackup, LoadCopy)):
            size_bytes += load_bound_bytes(operation)
        elif isinstance(operation, BeginRestore):
            size_bytes += len(msgspec.msgpack.encode(operation))
        elif isinstance(operation, AccountChange):
            size_bytes += change_bound_bytes(operation)
    return size_bytes


class PendingWrite(Promise[WriteResult]):
    """A write whose result is not known yet.

    Args:
        transaction: the transaction to carry out.
        deadline: time by which it must be answered (event loop's clock, seconds).
        completions: runs the callback of the server.
        on_failure: called with this object and the error after each failed attempt. It makes another attempt, or ends
            the write with `set_exception`. Without it, the first error ends the write.

    Attributes:
        size_bytes: size of the transaction, for the limits of queues and connections.
        tenant: the tenant in whose share of a queue it counts (`core/tenants/shares.py`).
        is_in_batch: True while the write is in a batch that was sent to the log.
        has_unknown_attempt: True if an earlier attempt may have written it.
        last_leader: the leader to which the write router has sent it last; None before.
        on_success: called after the write has succeeded.
    """

    __slots__ = (
        "deadline",
        "has_unknown_attempt",
        "is_in_batch",
        "last_leader",
        "on_failure",
        "on_success",
        "size_bytes",
        "tenant",
        "transaction",
    )

    def __init__(
        self,
        transaction: Transaction,
        deadline: float,
        completions: CompletionQueue,
        on_failure: "Callable[[PendingWrite, ReplicaError], object] | None" = None,
    ) -> None:
        super().__init__(completions)
        self.transaction = transaction
        self.tenant = NO_TENANT if transaction.is_admin else transaction.user
        self.deadline = deadline
        self.on_failure = on_failure
        self.on_success: Callable[[], object] | None = None
        self.last_leader: object = None
        self.is_in_batch = self.has_unknown_attempt = False
        self.size_bytes = transaction_bound_bytes(transaction)

    @property
    def is_repeatable(self) -> bool:
        """True if a second attempt does no harm: the write has a request id, or it is read-only."""
        return self.transaction.request is not None or is_read_only(self.transaction)

    def set_result(self, result: WriteResult) -> None:
        """End the write with its result."""
        super().set_result(result)
        if self.on_success is not None:
            asyncio.get_running_loop().call_soon(self.on_success)

    def fail_attempt(self, error: ReplicaError) -> None:
        """Report that this attempt failed with `error`.

        The write may be sent again, so the caller must drop it now.
        """
        if self.done():
            return
        if self.on_failure is None:
            self.set_exception(error)
        else:
            asyncio.get_running_loop().call_soon(self.on_failure, self, error)
