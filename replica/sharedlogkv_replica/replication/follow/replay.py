"""A replay of the log from its beginning: its progress, its time limit, and the release of a dropped map."""

import logging
from dataclasses import dataclass

from sharedlogkv_replica.aio import long_work
from sharedlogkv_replica.core.reads.completeness import YOUNG_SECONDS
from sharedlogkv_replica.core.records import START, Position
from sharedlogkv_replica.core.storage.garbage import Garbage
from sharedlogkv_replica.errors import LogTruncated
from sharedlogkv_replica.replication.resources.meter import Meter

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class Replay:
    """The progress of a replay.

    Attributes:
        target: the end of the log that the replay must reach.
        started: start time (monotonic clock, seconds).
        seconds: duration of the replay; None until it has finished.
        records: number of records that the replay has applied.
        position: position of the map.
        revision: revision of the map.
        is_among_gaps: True if compaction has removed most of the last batch's offsets.
    """

    target: Position
    started: float
    seconds: float | None = None
    records: int = 0
    position: Position = START
    revision: int = 0
    is_among_gaps: bool = False

    @property
    def ratio(self) -> float:
        """A lower bound of the share of the records that is applied. It assumes a record at each remaining offset.

        The share of the offsets would mislead: compaction leaves few records in the old ones, which are most.
        """
        remaining = self.target - self.position
        return self.records / (self.records + remaining) if remaining > 0 else 1.0

    def advance(self, records: int, position: Position, revision: int) -> None:
        """Note that a batch with this many records has brought the map to `position` and `revision`."""
        self.is_among_gaps = 2 * records < position - self.position
        self.records, self.position, self.revision = self.records + records, position, revision

    def elapsed(self, now: float) -> float:
        """Return the duration of the replay until `now` (monotonic clock, seconds), or until its end."""
        return self.seconds if self.seconds is not None else now - self.started

    def records_per_second(self, now: float) -> float:
        """Return the average rate of the replay."""
        elapsed = self.elapsed(now)
        return self.records / elapsed if elapsed > 0 else 0.0

    def remaining_seconds(self, now: float) -> float | None:
        """Estimate the remaining time from `ratio`. None before the first record, and among gaps."""
        if self.position >= self.target:
            return 0.0
        if not self.records or self.is_among_gaps:
            return None
        return self.elapsed(now) * (self.target - self.position) / self.records

    def describe(self, now: float) -> dict[str, object]:
        """Return the progress as fields of a log message."""
        return {
            "records": self.records,
            "position": self.position,
            "target": self.target,
            "seconds": round(self.elapsed(now), 3),
            "records_per_second": round(self.records_per_second(now)),
            "remaining_seconds": self.remaining_seconds(now),
        }


class ReplayTimeCheck:
    """Checks after each replay that no deletion can have expired meanwhile. A second slow replay is accepted.

    Attributes:
        problem: explains why deletions may be missing after the last replay; empty if that replay was quick enough.
    """

    def __init__(self) -> None:
        self.problem = ""
        self._slow_replays = 0  # consecutive replays that took longer than the log keeps deletions

    def check(self, seconds: float, *, tombstone_seconds: float) -> None:
        """Check a replay that took `seconds`. The log keeps deletions for `tombstone_seconds`.

        Raises:
            LogTruncated: a deleted key could come back, so the log must be replayed again.
        """
        self.problem = ""
        if seconds <= max(tombstone_seconds, YOUNG_SECONDS):
            self._slow_replays = 0
            return
        self._slow_replays += 1
        problem = (
            f"the replay took {seconds:.0f} s, and the log keeps deletions for {tombstone_seconds:g} s, "
            "so a deleted key may have come back; raise delete.retention.ms of the topic"
        )
        if self._slow_replays == 1:
            raise LogTruncated(f"{problem}; the replay starts again")
        self.problem = problem
        logger.warning("deletions may be missing", extra={"detail": problem})


async def release_map(garbage: Garbage, meter: Meter) -> None:
    """Free a dropped map, so that its memory can go back to the kernel."""
    if garbage:
        while garbage:
            await long_work.take_turn()
            garbage.free_slice()
        # This also empties Python's lists of free tuples, which would keep nearly all arenas in use.
        meter.collect_garbage()
