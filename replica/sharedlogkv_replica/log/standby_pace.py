"""Lets a replica without clients fetch several batches at once.

A fetch costs the replica and the broker about as much as the append costs the leader, however small the batch is. A
replica without clients gains nothing from prompt fetches. So in a long series of batches, it rests between them.

A request of a client, an open watch, or the notice of a handover ends the rest and the series. So only the
first `eventual` read in a series can see an older map because of a rest, by `REST_SECONDS` at most.
"""

import asyncio
import math
from collections.abc import Callable
from typing import Final

REST_SECONDS: Final = 0.02
"""Length of a rest, and the longest wait for a batch within a series. A rest can't join batches further apart."""

SERIES_FETCHES: Final = 100
"""Number of fetches in a series before its first rest."""


class StandbyPace:
    """Decides whether the reader rests at the end of the log.

    Attributes:
        is_watched: returns True while anything waits for the next records.
    """

    def __init__(self) -> None:
        self.is_watched: Callable[[], bool] = lambda: True
        self._fetches = 0  # of the current series
        self._asked_at = -math.inf  # when the last fetch began
        self._wake: asyncio.Event | None = None  # during a rest

    def wake(self) -> None:
        """End the rest and the series."""
        self._fetches = 0
        if self._wake is not None:
            self._wake.set()

    def note_fetched(self, now: float) -> bool:
        """Note that the reader has reached the end, at this time of the event loop. Return whether it should `rest`."""
        is_in_series = now < self._asked_at + REST_SECONDS and not self.is_watched()
        self._fetches = self._fetches + 1 if is_in_series else 0
        self._asked_at = now
        return self._fetches >= SERIES_FETCHES

    async def rest(self) -> None:
        """Return after `REST_SECONDS`, or at `wake`."""
        loop, self._wake = asyncio.get_running_loop(), asyncio.Event()
        timer = loop.call_later(REST_SECONDS, self._wake.set)
        try:
            await self._wake.wait()
        finally:
            timer.cancel()
            self._wake, self._asked_at = None, loop.time()
