"""Enforces `readBytesPerSecond`: to a tenant above its limit, the replica looks like a slow network.

The bytes that a tenant's connections send add to its *debt*, which falls by the limit each second. Above a debt of
`BURST_SECONDS`, the tenant's lists, large values and events wait in the queues of `transfers.py`, until the debt has
fallen to `RESUME_SECONDS`.

Short answers never wait, so that the tenant keeps its leases. They do not count while its other work waits. Otherwise
they could stop its watches for ever.
"""

import asyncio
from collections.abc import Callable
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.tenants.rate_limiter import LeakyBucket, RateLimiter

BURST_SECONDS: Final = 0.25
RESUME_SECONDS: Final = BURST_SECONDS / 2
"""With `BURST_SECONDS` here, one short answer could begin the next wait before a waiting job has had its turn."""


@final
class _Debt(LeakyBucket):
    """The debt of one tenant.

    Attributes:
        timer: ends the tenant's wait; None if it does not wait.
        waits: number of its waits that have ended.
    """

    def __init__(self) -> None:
        super().__init__()
        self.timer: asyncio.TimerHandle | None = None
        self.waits = 0

    def is_idle(self, now: float) -> bool:
        return self.timer is None and super().is_idle(now)


@final
class ReadLimiter:
    """The debts of all tenants.

    Args:
        on_resume: called when a tenant need no longer wait, with the number of its waits so far.

    Attributes:
        find_limit: returns the bytes a second that a tenant may get; 0 means no limit.
    """

    def __init__(self, on_resume: Callable[[int], None]) -> None:
        self.find_limit: Callable[[str], int] = lambda _: 0
        self._on_resume = on_resume
        self._debts = RateLimiter(_Debt)

    def must_wait(self, tenant: str) -> bool:
        """Return whether `tenant` is above its limit."""
        debt = self._debts.buckets.get(tenant)
        return debt is not None and debt.timer is not None

    def count(self, size_bytes: int, tenant: str) -> None:
        """Count bytes that were sent to `tenant`."""
        limit = self.find_limit(tenant)
        if not limit or (size_bytes < LARGE_BYTES and self.must_wait(tenant)):
            return
        now = clock.monotonic()
        debt = self._debts.find_bucket(tenant, limit, now)
        debt.add(size_bytes, now)
        debt_seconds = debt.find_debt_seconds(now)
        if debt_seconds > BURST_SECONDS:
            if debt.timer is not None:
                debt.timer.cancel()
            debt.timer = asyncio.get_running_loop().call_later(debt_seconds - RESUME_SECONDS, self._resume, debt)

    def follow_policy(self) -> None:
        """Forget all debts, because the limits may have changed."""
        for debt in self._debts.buckets.values():
            if debt.timer is not None:
                debt.timer.cancel()
        self._debts = RateLimiter(_Debt)
        self._on_resume(0)

    def _resume(self, debt: _Debt) -> None:
        debt.timer = None
        debt.waits += 1
        self._on_resume(debt.waits)
