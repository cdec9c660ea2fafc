"""The share of each tenant in the idempotency window (`core/tenants/shares.py`).

The log does not name the user of a request. So a leader knows only the holdings of the requests that it has planned
itself. After a failover, the shares begin again in the room that is left.
"""

from sharedlogkv_replica.core.tenants.shares import Pool
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.errors import LogUnavailable, ShareUsedUp


class RequestShares:
    """Counts requests in periods as long as the window. A request counts for two periods."""

    def __init__(self, window: IdempotencyWindow) -> None:
        self._window = window
        self._pool = Pool("remembered Idempotency-Keys", lambda: window.max_requests)
        self._period = 0.0
        self._counts: dict[str, int] = {}  # of the current period, by user

    def require_room(self, transaction: Transaction, *, now: float) -> None:
        """Raise `ShareUsedUp` or `LogUnavailable` unless the user may add a request. `now` is in monotonic seconds."""
        period = now * 1000 // max(1.0, self._window.window_ms)
        if period != self._period:
            self._pool.clear()
            if period == self._period + 1:
                for user, count in self._counts.items():
                    self._pool.add(user, count)
            self._counts, self._period = {}, period
        if transaction.is_admin or self._pool.allows(transaction.user, 1, len(self._window)):
            return
        if self._pool.holds_much(transaction.user):
            raise ShareUsedUp(self._pool.explain_refusal(transaction.user))
        raise LogUnavailable(
            f"{len(self._window)} Idempotency-Keys are remembered, which is near the limit; retry later"
        )

    def add(self, user: str) -> None:
        """Count a request that `require_room` has just admitted, and that the window will remember."""
        self._pool.add(user, 1)
        self._counts[user] = self._counts.get(user, 0) + 1
