"""The arithmetic of all rate limits, and the table of the tenants' buckets. Times are in monotonic seconds.

Each limit has its own policy for a tenant above it. `service/tenants/` lists them.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, Generic, TypeVar, final

_SWEPT_BUCKETS: Final = 2  # for each new bucket; with more than one, the table can shrink


class LeakyBucket:
    """A *debt* of events or bytes, which falls by `per_second` each second. The rate may be changed at any time."""

    def __init__(self, per_second: int = 0) -> None:
        self.per_second = per_second
        self._debt = 0.0
        self._updated_at = 0.0

    def add(self, amount: int, now: float) -> None:
        """Add to the debt, however large it is. A negative amount is a refund."""
        self._debt = max(0.0, self._find_debt(now) + amount)
        self._updated_at = now

    def take(self, now: float) -> bool:
        """Count one event. Return False, and count nothing, if the debt would exceed one second."""
        self._debt = min(self._debt, float(self.per_second))  # the rate may have been higher
        is_allowed = self._find_debt(now) + 1 <= self.per_second
        self.add(1 if is_allowed else 0, now)
        return is_allowed

    def find_debt_seconds(self, now: float) -> float:
        """Return the time until the debt is paid. The rate must be above 0."""
        return self._find_debt(now) / self.per_second

    def is_idle(self, now: float) -> bool:
        """Return whether a new bucket could replace this one. A subclass with more state extends this."""
        return self._find_debt(now) == 0

    def _find_debt(self, now: float) -> float:
        return max(0.0, self._debt - (now - self._updated_at) * self.per_second)


_Bucket = TypeVar("_Bucket", bound=LeakyBucket)


@final
class RateLimiter(Generic[_Bucket]):
    """One bucket for each tenant. No call takes longer because of other tenants.

    Tenants come and go. So before a bucket is added, a few others are checked, and dropped if they are idle.

    Attributes:
        buckets: the buckets by tenant. Only this class changes the dict.
    """

    def __init__(self, create_bucket: Callable[[], _Bucket]) -> None:
        self.buckets: dict[str, _Bucket] = {}
        self._create_bucket = create_bucket
        self._sweep_order: deque[str] = deque()

    def find_bucket(self, tenant: str, per_second: int, now: float) -> _Bucket:
        """Return the tenant's bucket, which has this rate from now on."""
        bucket = self.buckets.get(tenant)
        if bucket is None:
            self._sweep(now)
            bucket = self.buckets[tenant] = self._create_bucket()
            self._sweep_order.append(tenant)
        if bucket.per_second != per_second:
            bucket.add(0, now)  # the former rate holds until now
            bucket.per_second = per_second
        return bucket

    def _sweep(self, now: float) -> None:
        for _ in range(min(_SWEPT_BUCKETS, len(self._sweep_order))):
            tenant = self._sweep_order.popleft()
            if self.buckets[tenant].is_idle(now):
                del self.buckets[tenant]
            else:
                self._sweep_order.append(tenant)
