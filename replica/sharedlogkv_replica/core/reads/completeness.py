"""Decides when records that a replica has read may be shown, so that reads only see states that the log went through.

A replica reads the log in parts. Three things could show a state that never existed:

- **Parts of a batch.** A leader appends several writes as one atomic batch. The reader may deliver it in two parts.
- **Compaction.** It removes a record after a later record with the same key. A replica that reads late misses the first
  record, and has not read the later one yet. So its map lacks a key that always existed, or has an old value.
- **Repeated records.** A copying tool may append records again after a restart. The follower sees this at a batch
  header with a lower revision. It holds records back until a header reaches the highest revision seen before. It can't
  see repeated records before their first header, or after compaction has removed the newer headers.

Kafka assigns consecutive offsets. Missing offsets (a *gap*) are removed records or markers of transactions. The
follower can't see which. It decides by the time since it had last read the whole log:

| time | the gap may hide | the follower |
|---|---|---|
| less than `YOUNG_SECONDS` | only markers, because compaction keeps records this young | shows the records at once |
| longer | removed values | holds the records back until it reaches a *recent end* |
| longer than `delete.retention.ms` | also removed deletions | drops the map, and replays the log |

An end of the log is recent if the follower reaches it within `YOUNG_SECONDS` after asking for it, or without a gap
since the answer. Then the map is complete: a removed record has a later one with the same key, which is older than
`min.compaction.lag.ms`. So the later record was in the log before the question, and is below the end.

This needs a compaction lag of at least `MIN_COMPACTION_LAG_SECONDS`, and an answer in less time than that (the log's
`query_timeout_seconds`). Leaders refuse a shorter lag, and the operator raises it on every topic that a store writes.
With a shorter lag, every gap counts as compaction. Then reads may lack a record that was compacted within 5 s of its
append. This is unlikely, because Kafka never compacts the active segment.

A replay holds nothing back, because no read can see its map before the first recent end.

Time is measured by three clocks, and the longest time counts. A suspended machine may stop its own clocks, but not the
clock of the log.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, cast

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, BatchHeader, decode_control_record
from sharedlogkv_replica.core.records import START, Batch, LogRecord, Offset, Position

YOUNG_SECONDS: Final = 5.0
MIN_COMPACTION_LAG_SECONDS: Final = 10.0
MAX_YOUNG_SECONDS: Final = 600.0
"""Older records count as compacted even under a longer compaction lag, because it may have been raised since."""
MAX_CLOCK_SKEW_MS: Final = 60_000  # between a broker and this machine


@dataclass(frozen=True, slots=True)
class Moment:
    """A moment by both clocks of this machine: monotonic in seconds, and wall clock in ms since the epoch."""

    monotonic: float
    wall_ms: int

    def seconds_until(self, later: "Moment", *, log_ms: int = 0) -> float:
        """Return the time until `later`, by the clock that shows the longest time.

        `log_ms` is a timestamp of the log, taken between the two moments; 0 if there is none.
        """
        wall_ms = max(later.wall_ms, log_ms - MAX_CLOCK_SKEW_MS) - self.wall_ms
        return max(later.monotonic - self.monotonic, wall_ms / 1000)


class Completeness:
    """Tracks the records that one run of the follower has read, and decides whether they may be shown.

    Attributes:
        position: next offset to read.
        may_lack_deletions: True if a gap may have contained deletions that are gone, so that a replay is required.
        gapless_from: from this position on, there was no gap.
        intact_from: from this position on, no record is repeated, and all gaps were younger than `YOUNG_SECONDS`.
        repeated_from: offset of the first repeated batch header, until the repetition has ended. Otherwise None.
        last_headers: the batch headers of the last `add`, by their JSON, so that the map need not decode them again.
    """

    def __init__(self, *, compaction_lag_seconds: float, tombstone_seconds: float, has_log_clock: bool = True) -> None:
        """Begin at the start of the log, whose settings are the arguments (see `LogDescription`)."""
        self.position = START
        self.may_lack_deletions = False
        self.gapless_from = self.intact_from = START
        self.repeated_from: Offset | None = None
        self.last_headers: dict[bytes, BatchHeader] = {}
        self._newest_header: BatchHeader | None = None
        self._ignored_gap_seconds = YOUNG_SECONDS if compaction_lag_seconds >= MIN_COMPACTION_LAG_SECONDS else 0.0
        self._deletions_seconds = max(tombstone_seconds, YOUNG_SECONDS)
        self._has_log_clock = has_log_clock
        self._batch_start = self._batch_end = START  # of the newest batch of a leader
        self._may_lack_records = True
        self._complete_at: Moment | None = None  # everything that was in the log at this time was read
        self._awaited_end: tuple[Position, Moment] | None = None  # an end that is not reached yet; time of the question
        self._had_gap = False  # since the log reported `_awaited_end`

    @property
    def is_visible(self) -> bool:
        """Return whether everything up to `position` may be shown."""
        return not self._may_lack_records and self.position >= self._batch_end and self.repeated_from is None

    @property
    def needs_end(self) -> bool:
        """True if nothing can become visible before the log is asked for its end."""
        return self._may_lack_records and self._awaited_end is None

    def restart(self, position: Position) -> None:
        """Continue to read at `position`, because the reader has failed. Everything after it is read again."""
        if position < self.position:  # compaction may remove these records before they are read again
            self._may_lack_records = True
            if self.repeated_from is None:  # the reader delivers the headers again, and they are no duplicates
                self._newest_header = None
        self.position = self._batch_end = position
        self._awaited_end = None

    def rewind(self, position: Position) -> None:
        """Continue to read at `position`, and forget all that was read beyond it. The log may have lost that."""
        self.restart(position)
        self.gapless_from, self.intact_from = min(self.gapless_from, position), min(self.intact_from, position)
        self.repeated_from = self._newest_header = None

    def resume(self, position: Position, *, gapless_from: Position, intact_from: Position, complete_at: Moment) -> None:
        """Continue after a snapshot, whose donor had read the whole log at `complete_at`, and then up to `position`."""
        self.position = self._batch_end = position
        self.gapless_from, self.intact_from = gapless_from, intact_from
        self._may_lack_records, self._complete_at, self._awaited_end = True, complete_at, None

    def add(self, batch: Batch, now: Moment, *, is_damaged: bool = False) -> None:
        """Note that `batch` was read. `is_damaged` is True if the reader has ever skipped a damaged record."""
        records = batch.records
        if (
            not records
            or Position(records[0][0]) != self.position
            or records[-1][0] - records[0][0] + 1 != len(records)
            or Position(records[-1][0] + 1) != batch.position
        ):
            is_young = self._add_gap(now, batch.timestamp_ms)
            if is_damaged or not is_young:
                self.intact_from = max(self.intact_from, _find_end_of_last_gap(batch, self.position))
            self.gapless_from = batch.position
        self.last_headers = {}
        for fields in cast("Sequence[tuple[bytes | None, ...]]", records):  # so compiled code visits only the key
            key = fields[1]
            if key is not None and key == BATCH_HEADER_KEY:
                offset, _, value, _ = cast("LogRecord", fields)
                header = decode_control_record(key, value)
                if value is not None and isinstance(header, BatchHeader):
                    self.last_headers[value] = header
                    self._add_header(offset, header)
        if self.repeated_from is not None:
            self.intact_from = batch.position
        self.position = batch.position
        self._check_end(now)

    def _add_header(self, offset: Offset, header: BatchHeader) -> None:
        self._batch_start = Position(offset)
        self._batch_end = Position(offset + 1 + header.records)
        newest = self._newest_header or header
        if self.repeated_from is not None or (header.records and header == self._newest_header):
            self.intact_from = max(self.intact_from, Position(offset))
        if header.revision >= newest.revision or (header.term, header.batch) >= (newest.term, newest.batch):
            self._newest_header = header
            self.repeated_from = None
        elif self.repeated_from is None:
            self.repeated_from = offset

    def _add_gap(self, now: Moment, log_ms: int) -> bool:
        """Note a gap, and return whether it is younger than `YOUNG_SECONDS`."""
        self._had_gap = True
        if self._complete_at is None:  # during a replay
            return False
        seconds = self._complete_at.seconds_until(now, log_ms=log_ms if self._has_log_clock else 0)
        self._may_lack_records = self._may_lack_records or seconds >= self._ignored_gap_seconds
        self.may_lack_deletions = self.may_lack_deletions or seconds > self._deletions_seconds
        return seconds < YOUNG_SECONDS

    def observe_end(self, end: Position, *, asked_at: Moment, now: Moment) -> None:
        """Note the log's answer `end` to a question from `asked_at`."""
        if self._batch_start < end < self._batch_end:  # the log is a copy, and lacks the rest of the batch
            self._batch_end = end
        if self._awaited_end is None:
            self._awaited_end = end, asked_at
            self._had_gap = False
        self._check_end(now)

    def _check_end(self, now: Moment) -> None:
        if self._awaited_end is None or self.position < self._awaited_end[0]:
            return
        _, asked_at = self._awaited_end
        self._awaited_end = None
        is_recent = not self._had_gap or asked_at.seconds_until(now) <= YOUNG_SECONDS
        if is_recent:
            self._may_lack_records = False
        if not self._may_lack_records:
            self._complete_at = asked_at


def _find_end_of_last_gap(batch: Batch, position: Position) -> Position:
    """Return the position after the last gap in `batch`, which follows `position`; `START` if it has no gap."""
    end = batch.position
    for record in reversed(batch.records):
        if record[0] + 1 != end:
            return end
        end = Position(record[0])
    return START if end == position else end
