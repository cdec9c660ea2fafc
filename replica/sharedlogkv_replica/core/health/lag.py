"""Lag of the map behind the log, in records and in seconds.

The lag in seconds is the age of the oldest record that is not applied yet. A replica can't know this age before it has
fetched the record, so it uses an upper bound. The record is newer than the last applied record. It is also newer than
the last moment at which the map had applied the whole log.
"""

import math
from dataclasses import dataclass

from sharedlogkv_replica.core.reads.completeness import Moment
from sharedlogkv_replica.core.records import START, Position


@dataclass(slots=True)
class LagMeter:
    """Measures the lag from the applied records and the observed ends of the log.

    Attributes:
        position: every record below it is applied.
        end: the highest end of the log seen so far.
        caught_up_ms: the last time at which the map is known to have applied the whole log (ms since the epoch).
        applied_ms: the log's timestamp of the last applied record (ms since the epoch); 0 before the first.
        awaited: an end of the log that the map has not reached yet, and the time of the request for it (ms since the
            epoch).
    """

    position: Position = START
    end: Position = START
    caught_up_ms: int = 0
    applied_ms: int = 0
    awaited: tuple[Position, int] | None = None

    def observe_applied(self, position: Position, timestamp_ms: int) -> None:
        """Record that the map has reached `position`.

        `timestamp_ms` is the log's timestamp of the last applied record, or 0 if there is none.
        """
        self.position = position
        self.end = max(self.end, position)
        self.applied_ms = max(self.applied_ms, timestamp_ms)
        if self.awaited is not None and position >= self.awaited[0]:
            self.caught_up_ms = max(self.caught_up_ms, self.awaited[1])
            self.awaited = None

    def observe_end(self, end: Position, *, asked_at_ms: int) -> None:
        """Record the log's answer `end` to a request that was sent at `asked_at_ms` (ms since the epoch)."""
        self.end = max(self.end, end)
        if self.position >= end:
            self.caught_up_ms = max(self.caught_up_ms, asked_at_ms)
        elif self.awaited is None:
            self.awaited = (end, asked_at_ms)

    @property
    def lag_records(self) -> int:
        """Number of offsets between the map and the end of the log.

        This is an upper bound of the unapplied records, because compaction leaves gaps.
        """
        return max(0, self.end - self.position)

    def lag_seconds(self, now_ms: int) -> float:
        """Return an upper bound of the age of the oldest unapplied record; 0 if no unapplied record is known.

        Records that were appended after the last `observe_end` are not known. While the log does not answer,
        `seconds_since_caught_up` is the better measure.
        """
        if self.position >= self.end:
            return 0.0
        return max(0, now_ms - max(self.applied_ms, self.caught_up_ms)) / 1000

    def seconds_since_caught_up(self, now_ms: int) -> float:
        """Return the time since the map is known to have applied the whole log.

        The lag can't be longer than this, even if the log has not answered since.
        """
        return max(0, now_ms - self.caught_up_ms) / 1000


@dataclass(slots=True)
class Freshness:
    """Time at which the map was last complete, by the clocks of this replica. Bounded reads use it.

    When the log is asked for its end, the answer is above every record acknowledged before the request. Once the map
    has reached this end, it contains every write acknowledged before the request. The clocks of other machines do not
    matter. The wall clock counts too, because the monotonic clock stops while the machine is suspended.

    Attributes:
        complete_as_of: the map contains every write acknowledged before this time. None if no time is known.
        awaited: the oldest observed end of the log that the map has not reached yet, and the time of the request for
            it.
    """

    complete_as_of: Moment | None = None
    awaited: tuple[Position, Moment] | None = None

    def observe_end(self, end: Position, *, position: Position, asked_at: Moment) -> None:
        """Record the log's answer `end` to a request that was sent at `asked_at`, with the map at `position`."""
        if position >= end:
            self._complete(asked_at)
        elif self.awaited is None:
            self.awaited = (end, asked_at)

    def observe_applied(self, position: Position) -> None:
        """Record that the map has reached `position`."""
        if self.awaited is not None and position >= self.awaited[0]:
            self._complete(self.awaited[1])
            self.awaited = None

    def _complete(self, asked_at: Moment) -> None:
        if self.complete_as_of is None or asked_at.monotonic >= self.complete_as_of.monotonic:
            self.complete_as_of = asked_at

    def staleness_ms(self, now: Moment) -> int | None:
        """Return the time since the map was last known to be complete, rounded up; None if it never was."""
        return None if self.complete_as_of is None else math.ceil(self.complete_as_of.seconds_until(now) * 1000)
