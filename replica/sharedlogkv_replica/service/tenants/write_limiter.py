"""Enforces `writeBytesPerSecond` at the replica that receives a write. `core/writes/write_cost.py` has the costs.

A write adds its cost to its caller's *debt*, which falls by the limit each second. It begins once the earlier writes
owe no more than one second. So a write of any size is possible, and the following ones pay for it.

| write | above the limit |
|---|---|
| has a put, or grants a lease | waits behind earlier ones; refused if that takes more than `WAIT_SHARE` of its time |
| only deletes | counts, but never waits: it frees room, so it may pass a waiting put |
| any other, such as a keepalive | is free |

Waiting comes first, because etcd's clients do not repeat a refused write. A write that changes nothing gets its cost
back. One that exceeds a quota does not, so that the limit also slows a flood of them.
"""

import asyncio
import functools
import math
from collections import deque
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import CompletionQueue, Promise
from sharedlogkv_replica.core.tenants.rate_limiter import LeakyBucket, RateLimiter
from sharedlogkv_replica.core.writes.transactions import Transaction, TransactionResult, WriteResult
from sharedlogkv_replica.core.writes.write_cost import WriteCost
from sharedlogkv_replica.errors import AccessDenied, DenialReason, OutcomeUnknown, StoreFull
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.write_room import WriteRoom
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.counters import ServiceCounters

WAIT_SHARE: Final = 0.5
"""Part of a write's timeout, or of the time until its call's deadline, for which it may wait. A failover needs the
rest."""


@final
class _SlowedWrite:
    """A write that waits. The times are in monotonic seconds."""

    def __init__(self, write: PendingWrite, cost_bytes: int, arrived_at: float, due_at: float) -> None:
        self.write = write
        self.cost_bytes = cost_bytes
        self.arrived_at = arrived_at
        self.due_at = due_at


@final
class _Debt(LeakyBucket):
    """The bytes that one caller has written ahead of its limit, and the writes that wait because of them."""

    def __init__(self) -> None:
        super().__init__()
        self.line: deque[_SlowedWrite] = deque()
        self.timer: asyncio.TimerHandle | None = None  # for the first write of `line`

    def is_idle(self, now: float) -> bool:
        return not self.line and super().is_idle(now)

    def find_wait_seconds(self, now: float) -> float:
        """Return the wait of a new put. After a refund, it still must not pass the line."""
        line_seconds = self.line[-1].due_at - now if self.line else 0.0
        return max(0.0, self.find_debt_seconds(now) - 1, line_seconds)


@final
class WriteLimiter:
    """Sends the writes of callers that have a limit. Those that wait count in `room`."""

    def __init__(self, replica: Replica, counters: ServiceCounters, room: WriteRoom) -> None:
        self._replica = replica
        self._counters = counters
        self._debts = RateLimiter(_Debt)  # by user; a new connection or policy does not reset them
        self._completions = CompletionQueue()
        self._room = room

    def follow_policy(self) -> None:
        """Start all waiting writes, because the later writes of their callers may have no limit any more."""
        for debt in self._debts.buckets.values():
            self._start_waiting(debt, math.inf)

    def send(self, transaction: Transaction, *, bytes_per_second: int, deadline: float) -> PendingWrite:
        """Like `Replica.write`. The promise may also end with `AccessDenied`. `deadline` is the call's."""
        replica = self._replica
        assert replica.committer is not None, "the replica writes"
        cost = WriteCost(replica.store, transaction, batch_bytes=replica.committer.queue.batch_limit_bytes)
        if not cost.size_bytes:
            return replica.write(transaction)
        now = clock.monotonic()
        debt = self._debts.find_bucket(transaction.user, bytes_per_second, now)
        wait_seconds = debt.find_wait_seconds(now)
        write = PendingWrite(transaction, min(deadline, now + replica.write_timeout_seconds), self._completions)
        if not (cost.adds_data and (wait_seconds or debt.line)):
            debt.add(cost.size_bytes, now)
            self._start(write, debt, cost.size_bytes, 0.0)
        elif wait_seconds <= WAIT_SHARE * (write.deadline - now) and self._room.fits(write):
            debt.add(cost.size_bytes, now)
            self._hold(_SlowedWrite(write, cost.size_bytes, now, now + wait_seconds), debt)
        else:
            detail = (
                f"this caller may write {bytes_per_second} bytes a second through a replica, and is "
                f"{wait_seconds:.1f} s ahead; nothing was written; write less, or raise writeBytesPerSecond"
            )
            write.set_exception(AccessDenied(DenialReason.WRITE_LIMIT, detail, user=transaction.user))
        return write

    def _hold(self, slowed: _SlowedWrite, debt: _Debt) -> None:
        self._counters.slowed_writes += 1
        self._room.add(slowed.write)
        debt.line.append(slowed)
        if debt.timer is None:
            self._set_timer(debt)

    def _set_timer(self, debt: _Debt) -> None:
        due_at = debt.line[0].due_at
        debt.timer = asyncio.get_running_loop().call_later(
            due_at - clock.monotonic(), self._start_waiting, debt, due_at
        )

    def _start_waiting(self, debt: _Debt, due_at: float) -> None:
        """Start the writes that are due by now or by `due_at`, in their order."""
        if debt.timer is not None:
            debt.timer.cancel()
            debt.timer = None
        now = clock.monotonic()
        while debt.line and debt.line[0].due_at <= max(now, due_at):
            slowed = debt.line.popleft()
            self._room.remove(slowed.write)
            self._start(slowed.write, debt, slowed.cost_bytes, now - slowed.arrived_at)
        if debt.line:
            self._set_timer(debt)

    def _start(self, write: PendingWrite, debt: _Debt, cost_bytes: int, waited_seconds: float) -> None:
        attempt = self._replica.write(write.transaction, waited_seconds)
        attempt.add_done_callback(functools.partial(_finish, write, debt, cost_bytes))


def _finish(write: PendingWrite, debt: _Debt, cost_bytes: int, attempt: Promise[WriteResult]) -> None:
    error, result = attempt.exception(), attempt.value
    has_records = isinstance(result, TransactionResult) and result.has_records
    if not (has_records or isinstance(error, (OutcomeUnknown, StoreFull))):
        debt.add(-cost_bytes, clock.monotonic())
    write.end_like(attempt)
