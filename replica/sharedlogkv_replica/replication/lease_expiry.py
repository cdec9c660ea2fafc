"""The leader ends the leases whose deadline has passed (`core/leases.py`).

An expiry is a transaction in the leader's write queue. So a keepalive that has arrived before it still saves the lease,
and a keepalive behind it learns that the lease has ended.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.leases import Leases
from sharedlogkv_replica.core.transactions import ExpireLease, Transaction
from sharedlogkv_replica.errors import ReplicaError, TransactionTooLarge
from sharedlogkv_replica.replication.committer import APPEND_TIMEOUT_SECONDS, Committer
from sharedlogkv_replica.replication.pending_write import PendingWrite

logger = logging.getLogger(__name__)

CHECK_SECONDS: Final = 0.2
"""Interval of the checks. A lease ends up to twice this time late: its timer also starts at a check."""

EXPIRIES_AT_ONCE: Final = 500
"""Limit of the expiries in the queue, so that the writes of clients do not wait long when many leases end."""


async def expire_leases(leases: Leases, committer: Committer, *, clock: Callable[[], float]) -> None:
    """End expired leases whenever this replica leads, until cancelled. `clock` is the clock of the committer."""
    completions, loop = CompletionQueue(), asyncio.get_running_loop()
    while True:
        expired = [] if committer.term is None else leases.timers.poll_expired(clock(), limit=EXPIRIES_AT_ONCE)
        deadline = loop.time() + APPEND_TIMEOUT_SECONDS
        writes = [PendingWrite(Transaction((ExpireLease(lease_id),)), deadline, completions) for lease_id in expired]
        for pending in writes:
            committer.queue.submit(pending)
        for lease_id, pending in zip(expired, writes, strict=True):
            try:
                await pending
            except TransactionTooLarge:
                remedy = "raise max.message.bytes of the topic, or delete some keys of the lease"
                logger.warning("an expired lease is too large to be ended", extra={"lease": lease_id, "detail": remedy})
            except ReplicaError:
                continue  # the timers return this lease again
        await asyncio.sleep(0 if len(expired) == EXPIRIES_AT_ONCE else CHECK_SECONDS)
