"""A token bucket limits the rate of events."""

from typing import final


@final
class TokenBucket:
    """Allows `per_second` events a second on average, and as many at once. The rate may be changed at any time."""

    __slots__ = ("_updated_at", "_used", "per_second")

    def __init__(self, per_second: int) -> None:
        self.per_second = per_second
        self._used = 0.0
        self._updated_at = 0.0

    def take(self, now: float) -> bool:
        """Count an event at the monotonic time `now`. Return False, and count nothing, if it exceeds the rate."""
        rate = float(self.per_second)
        self._used = max(0.0, min(self._used, rate) - (now - self._updated_at) * rate)
        self._updated_at = now
        if self._used + 1 > rate:
            return False
        self._used += 1
        return True
