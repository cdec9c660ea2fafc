"""Estimates how fast a store fills, from the sizes that its replicas have reported."""

from dataclasses import dataclass
from datetime import datetime
from itertools import pairwise
from typing import Final

MIN_INTERVAL_SECONDS: Final = 4
INTERVALS: Final = 2


@dataclass(frozen=True, slots=True)
class FillRate:
    """The latest sizes of one store in bytes, with their times, the oldest first."""

    samples: tuple[tuple[datetime, int], ...] = ()

    def add(self, size_bytes: int, *, now: datetime) -> "FillRate":
        """Return the estimate with another sample. A sample soon after the previous one is left out."""
        if self.samples and abs((now - self.samples[-1][0]).total_seconds()) < MIN_INTERVAL_SECONDS:
            return self
        earlier = [sample for sample in self.samples[-INTERVALS:] if sample[0] < now]  # the clock may have stepped back
        return FillRate((*earlier, (now, size_bytes)))

    @property
    def latest_bytes_per_second(self) -> float:
        """The rate in the latest interval."""
        return self._list_rates()[-1]

    @property
    def steady_bytes_per_second(self) -> float:
        """The lowest rate of all intervals. Memory is never given back, so a single burst must not count."""
        return min(self._list_rates())

    def _list_rates(self) -> list[float]:
        pairs = pairwise(self.samples)
        rates = [max(0, new - old) / (end - start).total_seconds() for (start, old), (end, new) in pairs]
        return [0.0] * (INTERVALS - len(rates)) + rates
