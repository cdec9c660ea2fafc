"""Writes: checks a caller's transaction, sends it to the leader, and hides what the caller may not know of its result.

    `check` -> `send` -> `take_result`

A protocol may wait between `check` and `send`, until the memory budget has room for `CheckedWrite.result_bytes`. Then
it calls `confirm` first. The write of a caller with `writeBytesPerSecond` may wait after `send` (`tenants/`).
"""

from typing import final

import msgspec

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.core.access.authorization import ANONYMOUS_REVISION, Action, key_end
from sharedlogkv_replica.core.keys import check_key, check_prefix
from sharedlogkv_replica.core.writes.branches import Branch, Update
from sharedlogkv_replica.core.writes.transactions import (
    Delete,
    Get,
    Put,
    Transaction,
    TransactionResult,
    WriteResult,
    check_transaction,
    is_read_only,
)
from sharedlogkv_replica.errors import AccessDenied, DenialReason, ReplicaError, RequestIdReused, ShareUsedUp, StoreFull
from sharedlogkv_replica.replication.commit.write_room import WriteRoom
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.resources.load import WRITES
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.counters import ServiceCounters
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.past import refuse_doubted_ranges
from sharedlogkv_replica.service.permissions import is_admin
from sharedlogkv_replica.service.request_ids import build_request_id
from sharedlogkv_replica.service.result_sizes import estimate_result_bytes
from sharedlogkv_replica.service.sizes import hide_sizes
from sharedlogkv_replica.service.state import StoreState
from sharedlogkv_replica.service.tenants.hidden_past import HiddenPast
from sharedlogkv_replica.service.tenants.refusal_brake import RefusalBrake
from sharedlogkv_replica.service.tenants.shares import tenant_of
from sharedlogkv_replica.service.tenants.write_limiter import WriteLimiter
from sharedlogkv_replica.service.transaction_rights import hide_unreadable, require_rights, with_caller


@final
class CheckedWrite:
    """A transaction that its caller may send.

    Attributes:
        transaction: the transaction, with its user and its request id.
        result_bytes: the size that the result may have. From `LARGE_BYTES` on, rendering it is long work.
        deadline: the deadline of its call.
    """

    __slots__ = ("deadline", "result_bytes", "transaction")

    def __init__(self, transaction: Transaction, result_bytes: int, deadline: float) -> None:
        self.transaction = transaction
        self.result_bytes = result_bytes
        self.deadline = deadline


@final
class Writes:
    """Writes through one replica."""

    def __init__(
        self, replica: Replica, state: StoreState, guard: Guard, hidden: HiddenPast, counters: ServiceCounters
    ) -> None:
        self._replica = replica
        self._store = replica.store
        self._load = replica.state.load
        self._state = state
        self._guard = guard
        self._hidden = hidden
        self._counters = counters
        room = WriteRoom(replica.queue_limits.writes, replica.queue_limits.size_bytes)
        self._limiter = WriteLimiter(replica, counters, room)
        self._brake = RefusalBrake(room)
        guard.policy_listeners.append(self._limiter.follow_policy)

    def check(self, call: Call, transaction: Transaction, *, idempotency_key: str | None = None) -> CheckedWrite:
        """Check `transaction` for the caller of an admitted call.

        A read-only transaction gets no request id, so each repetition reads again.

        Raises:
            NotReady, ReadOnlyStore, NeedsLeaderMode: this replica can't carry out such a transaction.
            InvalidKey, InvalidTransaction, TransactionTooLarge: the transaction is not valid.
            AccessDenied: the caller lacks the right for a condition, or for an operation of either branch.
        """
        self._load.book_to(WRITES)
        if idempotency_key is None and _is_plain(transaction):
            self._state.require_writable()
        else:
            self._state.require_leader("transactions")
        _check_keys(transaction)
        check_transaction(transaction)
        self._require_rights(call, transaction)
        caller, request_id = call.require_caller(), None
        if idempotency_key is not None and not is_read_only(transaction):
            request_id = build_request_id(idempotency_key, user=caller.name, transaction=transaction)
        transaction = with_caller(transaction, caller, request_id)
        return CheckedWrite(transaction, estimate_result_bytes(self._store, transaction), call.deadline)

    def confirm(self, call: Call, write: CheckedWrite) -> None:
        """Check a write again after time has passed. Raises `AccessDenied` if its caller may no longer send it."""
        self._guard.admit_again(call)
        self._require_rights(call, write.transaction)
        write.transaction = with_caller(write.transaction, call.require_caller(), write.transaction.request)

    def _require_rights(self, call: Call, transaction: Transaction) -> None:
        require_rights(self._guard, call, transaction)
        for operation in transaction.then:
            if isinstance(operation, Branch):
                self._hidden.require_branch(call, operation)
                refuse_doubted_ranges(self._replica, operation)

    def send(self, write: CheckedWrite) -> FutureLike:
        """Start a write, and return the future for `take_result`. Raises `NotReady` if the map was dropped."""
        self._state.require_ready()
        return self._send(write.transaction, write.deadline)

    def _send(self, transaction: Transaction, deadline: float) -> FutureLike:
        bytes_per_second = self._guard.policy.limits_of(transaction.user).write_bytes_per_second
        if bytes_per_second:
            attempt = self._limiter.send(transaction, bytes_per_second=bytes_per_second, deadline=deadline)
        else:
            attempt = self._replica.write(transaction)
        return self._brake.apply(attempt, deadline)

    def send_plain(self, call: Call, key: bytes, value: bytes | None) -> FutureLike:
        """Start a put of one key, or its deletion if `value` is None.

        This is a fast path for `check` and `send`: the transaction needs neither further checks nor a request id.
        Under load, it saves a compiled leader about 15 % of the processor time of a put.
        """
        self._load.book_to(WRITES)
        self._state.require_writable()
        self._guard.require(call, Action.WRITE, (check_key(key), key_end(key)))
        operations = (Delete(key) if value is None else Put(key, value),)
        if self._guard.unlimited_caller is not None:
            return self._replica.write(Transaction(operations, auth_revision=ANONYMOUS_REVISION))
        caller = call.require_caller()
        transaction = Transaction(operations, (), (), None, caller.name, is_admin(caller), caller.auth_revision)
        return self._send(transaction, call.deadline)

    def take_result(
        self, call: Call, future: FutureLike, *, began_at: float, write: CheckedWrite | None = None
    ) -> TransactionResult:
        """Return the result of a write that is done, without the data that the caller may not read.

        Args:
            call: the call.
            future: the result of `send` or `send_plain`.
            began_at: time of that call, in monotonic seconds.
            write: the argument of `send`. Without it, the result tells nothing about single operations.

        Raises:
            AccessDenied: the caller exceeds its `writeBytesPerSecond`.
            RequestIdReused: the idempotency key belongs to another write.
            ReplicaError: an error of `Replica.write`.
        """
        self._load.book_to(WRITES)
        self._counters.write_seconds.observe(clock.monotonic() - began_at)
        try:
            result: WriteResult = future.result()
        except AccessDenied as denial:
            self._note_denial(call, denial)
            raise
        except ShareUsedUp as share:
            self._note_denial(call, AccessDenied(DenialReason.SHARE_LIMIT, str(share), user=call.require_caller().name))
            raise
        except StoreFull as full:
            self._brake.note_refusal(tenant_of(call.require_caller()))
            raise hide_sizes(call.require_caller(), full) from None
        except ReplicaError as error:
            raise self._replica.explain(error) from None
        if not isinstance(result, TransactionResult) or (
            write is not None
            and result.repeated
            and self._hidden.hides_write(call.require_caller(), write.transaction, result.revision)
        ):
            raise RequestIdReused(
                "an earlier write had this Idempotency-Key, and asked for something else; take a new one per write"
            )
        self._state.note_told(call, result.revision)
        if write is None:
            return result if result.results == (None,) else msgspec.structs.replace(result, results=())
        return hide_unreadable(call.require_caller(), write.transaction, result)

    def _note_denial(self, call: Call, denial: AccessDenied) -> None:
        self._guard.audit.record_refusal(call, denial, key=b"")
        self._brake.note_refusal(tenant_of(call.require_caller()))


def _is_plain(transaction: Transaction) -> bool:
    """Return whether a store without a leader can carry out `transaction`: it puts or deletes one key."""
    if transaction.conditions or transaction.otherwise or transaction.lock is not None or len(transaction.then) != 1:
        return False
    operation = transaction.then[0]
    return (
        not operation.lease if isinstance(operation, Put) else isinstance(operation, Delete) and not operation.is_prefix
    )


def _check_keys(transaction: Transaction) -> None:
    for condition in transaction.conditions:
        check_key(condition.key)
    for operation in transaction.then + transaction.otherwise:
        if isinstance(operation, (Delete, Get)) and operation.is_prefix:
            check_prefix(operation.key)
        elif isinstance(operation, (Put, Delete, Get)):
            check_key(operation.key)
        elif isinstance(operation, Branch):
            _check_written_keys(operation)


def _check_written_keys(branch: Branch) -> None:
    """Check the keys of all updates. Any bytes may bound a range, which has only the keys of users."""
    for step in branch.then + branch.otherwise:
        if isinstance(step, Update):
            check_key(step.key)
        elif isinstance(step, Branch):
            _check_written_keys(step)
