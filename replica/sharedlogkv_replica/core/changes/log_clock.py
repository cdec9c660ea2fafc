"""Notes where the times of the applied records fall, as they do after a broker's clock was set back.

A fall from 60 to 10 means that the clock passes each moment from 10 to 59 twice. For any other moment, all records up
to it come before all later ones. So a binary search in the history finds it (`moments.py`).
"""

from collections.abc import Sequence
from typing import Final, final

from sharedlogkv_replica.core.records import Origin

MAX_FALLS: Final = 64
"""Beyond this number, the two oldest falls count as one, with the time between them."""


@final
class LogClock:
    """The times of one map's records, in ms since the epoch.

    Attributes:
        last_ms: time of the last record; 0 if there is none.
        history_begins_ms: time of a record after which the history has all changes; 0 if none is known.
        falls: the ranges `[start_ms, end_ms)` that the clock passes twice, because it has jumped back.
    """

    def __init__(self, last_ms: int = 0, history_begins_ms: int = 0, falls: Sequence[tuple[int, int]] = ()) -> None:
        self.last_ms = last_ms
        self.history_begins_ms = history_begins_ms
        self.falls: Final = list(falls)

    def observe(self, origins: Sequence[Origin]) -> None:
        """Note the next records of the log."""
        for origin in origins:
            if origin.time_ms < self.last_ms:
                self._add_fall(origin.time_ms, self.last_ms)
            self.last_ms = origin.time_ms
        if origins and not self.history_begins_ms:
            self.history_begins_ms = origins[0].time_ms

    def is_passed_twice(self, time_ms: int) -> bool:
        """Return whether a record after this moment may come before a record up to it."""
        return any(first_ms <= time_ms < end_ms for first_ms, end_ms in self.falls)

    def _add_fall(self, first_ms: int, end_ms: int) -> None:
        falls = self.falls
        falls.append((first_ms, end_ms))
        if len(falls) > MAX_FALLS:
            falls[:2] = [(min(falls[0][0], falls[1][0]), max(falls[0][1], falls[1][1]))]
