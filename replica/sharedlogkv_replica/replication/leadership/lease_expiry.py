"""The leader ends the leases whose deadline has passed, and writes the checkpoints of the others (`core/lease/`).

An expiry is a transaction in the leader's write queue. So a keepalive that has arrived before it still saves the lease,
and a keepalive behind it learns that the lease has ended.
"""

import asyncio
import itertools
import logging
from typing import Final

from sharedlogkv_replica.aio import clock, idle, long_work
from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.lease.leases import Leases
from sharedlogkv_replica.core.writes.transactions import CheckpointLease, ExpireLease, Transaction
from sharedlogkv_replica.errors import ReplicaError, TransactionTooLarge
from sharedlogkv_replica.replication.commit.committer import Committer
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite

logger = logging.getLogger(__name__)

CHECK_SECONDS: Final = 0.2
"""Interval of the checks. A lease ends up to twice this time late: its timer also starts at a check."""
IDLE_CHECK_SECONDS: Final = 5.0
"""Longest interval in an idle replica, while no deadline is near."""

EXPIRIES_AT_ONCE: Final = 500
"""Limit of the expiries in the queue, so that the writes of clients do not wait long when many leases end."""

CHECKPOINTS_PER_CHECK: Final = 100
"""Limit of the checkpoints in `CHECK_SECONDS`. Further ones wait, so their leases may end later."""


async def expire_leases(leases: Leases, committer: Committer) -> None:
    """End expired leases whenever this replica leads, until cancelled."""
    completions, next_checkpoints_at = CompletionQueue(), clock.monotonic()
    while True:
        timers, now = None if leases.is_paused else leases.timers, clock.monotonic()
        if timers is not None:
            expired = timers.poll_expired(now, limit=EXPIRIES_AT_ONCE)
            expired += itertools.islice(leases.orphans, EXPIRIES_AT_ONCE - len(expired))
            operations: list[ExpireLease | CheckpointLease] = [*map(ExpireLease, expired)]
            if now >= next_checkpoints_at:
                next_checkpoints_at = now + CHECK_SECONDS
                due = timers.poll_checkpoints(now, leases.checkpoint_count, limit=CHECKPOINTS_PER_CHECK)
                operations += map(CheckpointLease, due)
            await _carry_out(operations, committer, completions)
        if leases.garbage:  # one slice at a time, so that no expiry waits for all of them
            await long_work.take_turn()
            leases.garbage.free_slice()
        is_busy = bool(leases.garbage) or (timers is not None and timers.is_behind)
        free_seconds = IDLE_CHECK_SECONDS if timers is None else timers.next_poll_at - clock.monotonic()
        if is_busy:
            await asyncio.sleep(0)
        else:
            await idle.sleep(CHECK_SECONDS, idle_seconds=min(free_seconds, IDLE_CHECK_SECONDS))


async def _carry_out(
    operations: list[ExpireLease | CheckpointLease], committer: Committer, completions: CompletionQueue
) -> None:
    """Carry out each operation as a transaction. After a failure, the timers return its lease again."""
    deadline = asyncio.get_running_loop().time() + committer.append_timeout_seconds
    writes = [PendingWrite(Transaction((operation,)), deadline, completions) for operation in operations]
    for pending in writes:
        committer.queue.submit(pending)
    for operation, pending in zip(operations, writes, strict=True):
        try:
            await pending
        except TransactionTooLarge:
            remedy = "raise max.message.bytes of the topic, or delete some keys of the lease"
            logger.warning(
                "an expired lease is too large to be ended", extra={"lease": operation.lease, "detail": remedy}
            )
        except ReplicaError:
            continue
