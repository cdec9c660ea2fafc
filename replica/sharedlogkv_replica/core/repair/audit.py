"""The audit: decides whether the log can rebuild a map, from the sums of a scan (`log_sums.py`).

A loss leaves missing offsets, as compaction does. But after a loss, the later digests no longer match the log. A
wrong leader looks different: its digests match at first, and then stop matching without a missing offset between.

If the log no longer has a digest that has matched the map, each key of the map must have a record in the log.

If the log has lost the map's last record, it must also be proved to be a recent state (`common_prefix.py`).
"""

import enum
import math
from typing import Final, NamedTuple

from sharedlogkv_replica.core.digests import Sums
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.repair.common_prefix import CommonPrefix
from sharedlogkv_replica.core.repair.log_sums import LogSums

SHORT_TAIL_SECONDS: Final = 60
"""A replica gives up the changes of this time without a person. A power failure loses less: Linux writes a page to the
disk after about 30 s."""


class Finding(enum.Enum):
    """The result of an audit. The values appear in log messages."""

    CONFIRMED = "the log gives this map"
    REFUTED = "the log is whole, and gives another map"
    NO_LOSS = "the log lacks at most a short tail"
    DAMAGED = "the log contradicts its own digests, or lacks keys of the map"
    FORGOTTEN = "the log and its present leader lack keys that the map has"
    EMPTIED = "the log has none of the records that the map has read"
    ROLLED_BACK = "the log lacks older changes of the map, or is no state that the store has had"
    RETURNED = "the log has its lost end again, and each key of this outdated map"
    ACCEPTED = "a person has accepted a loss"

    @property
    def is_loss(self) -> bool:
        """True if the log lacks more than a short tail."""
        return self in (Finding.DAMAGED, Finding.FORGOTTEN, Finding.EMPTIED, Finding.ROLLED_BACK)


class MapMarks(NamedTuple):
    """The points at which an audit compares the log with a map.

    Attributes:
        compared_at: offset of the last digest that was compared with the map; None if there was none.
        sums: the map's sums there.
        confirmed_at: offset of the last digest that has matched the map. None for a map that lacks records.
        agreed_at: the same, for a digest that the map of another replica has matched too.
        accepted_at: offset of the last `LossAcceptance` that the map has applied; 0 if there is none.
        read_until_ms: the log's time of the map's last record. None if the map is empty, or still follows the log.
        has_lasting_record: True if the map has read a record that compaction never removes.
        is_log_suspect: True if an earlier audit has found a loss.
        is_only_end_lost: True if the last audit has found only a lost end, and the map has applied no `LogDamage`.
        followed_until_ms: the last time at which a detached map has followed the log.
        lost_end: `LogDamage.lost_end` if the map is outdated, because it has read a log that has gone back.
    """

    compared_at: Offset | None = None
    sums: Sums | None = None
    confirmed_at: Offset | None = None
    agreed_at: Offset | None = None
    accepted_at: int = 0
    read_until_ms: float | None = None
    has_lasting_record: bool = False
    is_log_suspect: bool = False
    is_only_end_lost: bool = False
    followed_until_ms: int = 0
    lost_end: int = 0

    @property
    def offsets(self) -> frozenset[int]:
        """The offsets of the digests that the scan must keep."""
        return frozenset(each for each in (self.compared_at, self.confirmed_at, self.agreed_at) if each is not None)


def judge(log: LogSums, marks: MapMarks) -> Finding:
    """Return the finding of a complete scan."""
    is_acceptance_newer = log.accepted_ms > (marks.read_until_ms or math.inf)  # its offset may be a lost one
    if log.accepted_at > marks.accepted_at or is_acceptance_newer:
        return Finding.ACCEPTED
    if _is_new(log, marks):
        return Finding.EMPTIED
    if marks.lost_end and log.prefix is not None:
        return Finding.RETURNED if log.end >= marks.lost_end and log.has_all_keys else Finding.DAMAGED
    if marks.is_only_end_lost and log.prefix is not None and log.prefix.is_undone:
        marks = marks._replace(is_log_suspect=False)
    finding = _judge_digests(log, marks)
    if log.prefix is None or finding.is_loss:
        return finding
    since_ms = find_start_of_loss(log, log.prefix)
    is_short = since_ms is not None and since_ms >= marks.followed_until_ms - SHORT_TAIL_SECONDS * 1000
    return finding if is_short else Finding.ROLLED_BACK


def find_start_of_loss(log: LogSums, prefix: CommonPrefix) -> float | None:
    """Return the earliest possible time of a lost change, in ms. None unless the prefix is a proved earlier state."""
    if prefix.is_undone:
        return prefix.lost.since_ms
    has_digest = any(log.gives(offset) for offset in log.samples if offset < prefix.position)
    is_proved = has_digest or (prefix.is_undone is None and not log.has_gap)
    return prefix.written_ms if is_proved and prefix.has_whole_transactions else None


def _judge_digests(log: LogSums, marks: MapMarks) -> Finding:
    if _has_lost_records(log, through=log.end):
        return Finding.DAMAGED
    gives_map = log.gives(marks.compared_at, marks.sums)
    if gives_map:
        return Finding.CONFIRMED
    # Later digests may match the log only because their leader has replayed it after the loss.
    has_shared_digest = any(log.gives(offset) for offset in log.samples if offset <= (marks.confirmed_at or 0))
    if log.lacks_keys and not has_shared_digest:
        return Finding.FORGOTTEN if log.gives(marks.compared_at) else Finding.DAMAGED
    if log.gives(marks.agreed_at) is False or _has_lost_records(log, through=marks.confirmed_at or 0):
        return Finding.DAMAGED
    if marks.is_log_suspect and not log.gives(marks.confirmed_at or marks.compared_at):
        return Finding.DAMAGED
    return Finding.NO_LOSS if gives_map is None else Finding.REFUTED


def _is_new(log: LogSums, marks: MapMarks) -> bool:
    """Return whether all records of the log are newer than the map."""
    if marks.read_until_ms is None or (log.has_gap and not marks.has_lasting_record):
        return False
    return log.end == 0 or (log.oldest_ms or 0) > marks.read_until_ms


def _has_lost_records(log: LogSums, *, through: int) -> bool:
    """Return True if, between the last missing offset and `through`, some digest differs and none matches."""
    results = {log.gives(offset) for offset in log.samples if offset <= through}
    return log.has_gap and False in results and True not in results
