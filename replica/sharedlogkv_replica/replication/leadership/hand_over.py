"""Decides whether a leader is cut off from the log, so that it hands over to a standby that is not.

Such a leader can't append a resignation, so the hand-over runs over the peers' connection:

1. The leader's append has had no result for a read lease. Its answers to pings say so (`Hint.STALLED`).
2. A standby reads the log to its end within `STANDBY_SECONDS`, and then asks the leader to hand over.
3. The leader asks the log for its end, too. If neither this question nor the append ends within `LEADER_SECONDS`, it
   steps down. Only one standby learns this, and claims.

| fault | the leader stays, because |
|---|---|
| the log is down, or the partition has no leader | the standby gets no answer |
| the outage has just ended | the leader has time to connect again |
| appends are slow: a large batch, a quota, a broker that lags | the leader's question is answered |

A wrong verdict costs an election, but no write and no read: the claim fences the batch in flight, and the new leader
waits for the end of the read lease.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from sharedlogkv_replica.errors import ReplicaError

STANDBY_SECONDS: Final = 0.5
LEADER_SECONDS: Final = 0.75
"""A writer needs up to 0.4 s longer than Kafka to find the partition's new leader. Both limits grow with the
distance from the log."""

_TICKS: Final = 3  # after a stall of this process, the log's answer may still be unread at the first one


async def is_cut_off(append: "asyncio.Future[None]", ask_end: Callable[[], Awaitable[object]], seconds: float) -> bool:
    """Return True if neither the append in flight nor a new question to the log ends within `seconds`."""

    async def ask() -> None:
        with contextlib.suppress(ReplicaError):  # a refusal is an answer
            await ask_end()

    question = asyncio.create_task(ask(), name="cut-off-question")
    try:
        for _ in range(_TICKS):
            await asyncio.wait([append, question], timeout=seconds / _TICKS, return_when=asyncio.FIRST_COMPLETED)
            if append.done() or question.done():
                return False
    finally:
        question.cancel()
    return True
