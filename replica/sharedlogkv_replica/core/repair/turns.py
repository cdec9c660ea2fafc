"""Keeps a replica's report in the log, and lets replicas with wrong maps replay one after the other.

| stage of the report | the replica | the others |
|---|---|---|
| `DIFFERS` | has a wrong map, and waits | |
| `REPLAYS` | asks for the turn, or has it | wait |
| `CONFIRMED` | is a *witness*: the log gives its map, and the leader's differs | the leader audits its own map |
| `LACKS` | has an incomplete map | audit the log, and answer with `KEEPS` |
| `KEEPS` | has a complete map | neither serve nor lead if theirs is incomplete |
| `AUDITS` | finds out how much the log has lost | do not lead yet, because their maps may be far older |

**Turns.** A replica writes `REPLAYS`, and reads the log up to this record. It drops its map only if no other replica
has this stage. If two have it, the later one in the log steps back. The report of a dead replica expires.

Invariants (tests/property/test_turns.py):
    1. A replica drops its map only after another replica has written as the leader, behind the report. So the leader
        and a lone replica keep their maps, and a difference never takes all replicas out of service.
    2. One replica replays at a time, as long as it can renew its report.
    3. A replica replays at most `MAX_REPLAYS` times, until it has had no trouble for a day.
"""

import math
from dataclasses import dataclass
from typing import Final, TypeAlias, final

from sharedlogkv_replica.core.control_records import DifferenceEnd, DifferenceReport, RepairStage
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.repair.difference_reports import RENEW_SECONDS, DifferenceReports

MAX_REPLAYS: Final = 3
REPLAY_PAUSE_SECONDS: Final = 60.0
FORGET_REPLAYS_SECONDS: Final = 86_400.0

MATCHED_TURN_SECONDS: Final = 5.0
UNCHECKED_TURN_SECONDS: Final = 30.0
"""A turn lasts this much longer than its replay. Meanwhile clients return to the replica, and digests judge its map."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """The knowledge of a replica at the time `now` (monotonic clock, seconds).

    Attributes:
        map_number: changes when the map is read anew; None during a replay.
        report: its report outside of its turn; None if it has nothing to report.
        wants_replay: True if the verdict (`rules.py`) is to drop the map in its turn.
        is_matching: True if the last digest has matched.
        is_leader: True if this replica leads.
        leader_wrote_at: offset of the current leader's last batch, if another replica leads. Otherwise None.
    """

    now: float
    map_number: int | None
    report: DifferenceReport | None
    wants_replay: bool
    is_matching: bool
    is_leader: bool
    leader_wrote_at: Offset | None


@dataclass(frozen=True, slots=True)
class DropMap:
    """Drop the map, and replay the log. Call `note_drop` first."""


Action: TypeAlias = DifferenceReport | DifferenceEnd | DropMap
"""A record is to be appended, between calls of `note_sending` and `note_sent`."""


@final
class Turns:
    """The reports and the turns of the replica `name`. Call `plan` regularly, unless `is_at_rest`."""

    def __init__(self, name: str, reports: DifferenceReports) -> None:
        self._name = name
        self._reports = reports
        self._map_number: int | None = None  # of the last complete map
        self._dropped_map: int | None = None  # from the drop to the end of the turn
        self._map_seen_at = self._troubled_at = self._dropped_at = -math.inf
        self._replays = 0
        self._sent: DifferenceReport | DifferenceEnd = DifferenceEnd(name)
        self._sent_at = -math.inf
        self._sent_offset: Offset | None = Offset(-1)  # None until the log has acknowledged `_sent`

    @property
    def is_at_rest(self) -> bool:
        """True if there is nothing to do until the verdict changes, or a report arrives."""
        return isinstance(self._sent, DifferenceEnd) and self._sent_offset is not None and not self._reports

    @property
    def has_given_up(self) -> bool:
        """True if this replica replays no more."""
        return self._replays >= MAX_REPLAYS

    def plan(self, situation: Situation) -> Action | None:
        """Return the next action; None if there is none now."""
        self._observe(situation)
        record = self._choose_record(situation)
        is_renewal_due = isinstance(record, DifferenceReport) and situation.now - self._sent_at >= RENEW_SECONDS
        if (
            record != self._sent
            or self._sent_offset is None
            or is_renewal_due
            or self._must_repeat_report(situation.now)
        ):
            return record
        if situation.is_leader:
            abandoned = self._reports.find_abandoned(situation.now)
            return None if abandoned is None else DifferenceEnd(abandoned)
        return DropMap() if self._dropped_map is None and self._has_turn(situation) else None

    def _must_repeat_report(self, now: float) -> bool:
        """Return whether a replica has reported `LACKS` after our `KEEPS`. The log may have lost our report."""
        if not isinstance(self._sent, DifferenceReport) or self._sent.stage is not RepairStage.KEEPS:
            return False
        lacking = self._reports.list_valid(now, except_of=self._name, stage=RepairStage.LACKS)
        return any(seen.offset > (self._sent_offset or 0) for seen in lacking)

    def note_sending(self, record: DifferenceReport | DifferenceEnd, now: float) -> None:
        """Note that `record` may reach the log from now on."""
        if record.replica == self._name:
            self._sent, self._sent_at, self._sent_offset = record, now, None

    def note_sent(self, record: DifferenceReport | DifferenceEnd, offset: Offset) -> None:
        """Note that the log has acknowledged `record`."""
        if record.replica == self._name:
            self._sent_offset = offset

    def note_drop(self, now: float) -> None:
        """Note that the map is dropped."""
        self._dropped_map, self._dropped_at = self._map_number, now
        self._replays += 1

    def _observe(self, situation: Situation) -> None:
        now = situation.now
        if situation.map_number not in (None, self._map_number):
            self._map_number, self._map_seen_at = situation.map_number, now
        if now - self._troubled_at > FORGET_REPLAYS_SECONDS:
            self._replays = 0
        if situation.wants_replay:
            self._troubled_at = now
        if self._dropped_map is not None and situation.map_number not in (None, self._dropped_map):
            seconds = MATCHED_TURN_SECONDS if situation.is_matching else UNCHECKED_TURN_SECONDS
            if situation.report is not None or now - self._map_seen_at >= seconds:
                self._dropped_map = None

    def _choose_record(self, situation: Situation) -> DifferenceReport | DifferenceEnd:
        """Return the record that the log should have about this replica."""
        if self._dropped_map is not None or (self._may_replay(situation) and not self._must_wait(situation.now)):
            return DifferenceReport(self._name, RepairStage.REPLAYS)
        return situation.report or DifferenceEnd(self._name)

    def _may_replay(self, situation: Situation) -> bool:
        has_other_leader = situation.map_number is not None and situation.leader_wrote_at is not None
        has_paused = situation.now - self._dropped_at >= REPLAY_PAUSE_SECONDS
        return situation.wants_replay and has_other_leader and has_paused and not self.has_given_up

    def _must_wait(self, now: float) -> bool:
        """Return whether another replica has asked for the turn first."""
        asked_at = self._find_own_request()
        rivals = self._reports.list_valid(now, except_of=self._name, stage=RepairStage.REPLAYS)
        return any(asked_at is None or rival.offset < asked_at for rival in rivals)

    def _find_own_request(self) -> Offset | None:
        """Return the offset of this replica's last record, if it has the stage `REPLAYS`."""
        return self._sent_offset if self._sent == DifferenceReport(self._name, RepairStage.REPLAYS) else None

    def _has_turn(self, situation: Situation) -> bool:
        asked_at = self._find_own_request()
        if asked_at is None or self._reports.find_offset(self._name) != asked_at:
            return False
        rivals = self._reports.list_valid(situation.now, except_of=self._name, stage=RepairStage.REPLAYS)
        return situation.leader_wrote_at is not None and situation.leader_wrote_at > asked_at and not rivals
