"""Decides what a replica does about a difference (`digest_check.py`). A fresh replay shows who is wrong. See ADR 31.

A replica with a difference keeps serving, and has a report in the log:

    DIFFERS -> REPLAYS -> the new map matches: the report is deleted
                       -> the new map differs too: CONFIRMED. This replica is a *witness* against the leader.

The leader hands over to a witness. If the old leader was wrong, it now differs as a follower, and replays. A leader
with a damaged map hands over to any standby.

**Turns.** A replica writes `REPLAYS`, and reads the log up to this record. It drops its map only if no other replica
has this stage. If two have it, the later one in the log steps back. The report of a dead replica expires.

Invariants (tests/property/test_repair.py):
    1. A replica drops its map only after another replica has written as the leader, behind the report. So the leader
        and a lone replica keep their maps, and a difference never takes all replicas out of service.
    2. One replica replays at a time, as long as it can renew its report.
    3. A replica with a doubt neither drops its map nor hands over. Its map may be the only copy.
    4. A witness neither replays again nor gives way to another witness: two fresh replays that disagree prove nothing.
    5. Whatever the log says, a replica replays and hands over at most `MAX_ATTEMPTS` times each, until it has had no
        trouble for a day.
"""

import math
from dataclasses import dataclass
from typing import Final, TypeAlias, final

from sharedlogkv_replica.core.control_records import DifferenceEnd, DifferenceReport, RepairStage, Term
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.repair.difference_reports import EXPIRY_SECONDS, RENEW_SECONDS, DifferenceReports
from sharedlogkv_replica.core.repair.digest_check import FoundBy

MAX_ATTEMPTS: Final = 3
ATTEMPT_PAUSE_SECONDS: Final = 60.0
FORGET_ATTEMPTS_SECONDS: Final = 86_400.0

FRESH_SECONDS: Final = 60.0
"""A replay is fresh for this time after its end, or until a digest matches."""

MATCHED_TURN_SECONDS: Final = 5.0
UNCHECKED_TURN_SECONDS: Final = 30.0
"""A turn lasts this much longer than its replay. Meanwhile clients return to the replica, and digests judge its map."""

HAND_OVER_SECONDS: Final = 15.0
"""Time for the leader to give way to a new witness. No turn begins meanwhile, because the others may be right too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """The knowledge of a replica at the time `now` (monotonic clock, seconds).

    Attributes:
        map_number: changes when the map is read anew; None while there is no complete map.
        replayed_at: end of the replay of this map. None if the map came from a peer, or has matched since.
        found_by: the check that has found the present difference; None if there is no difference.
        is_matching: True if the last digest has matched.
        has_doubt: True if the map may be unlike the log for a known reason.
        term: the current term; None if there is no leader.
        is_leader: True if this replica leads.
        leader_wrote_at: offset of the current leader's last batch, if another replica leads. Otherwise None.
    """

    now: float
    map_number: int | None
    replayed_at: float | None
    found_by: FoundBy | None
    is_matching: bool
    has_doubt: bool
    term: Term | None
    is_leader: bool
    leader_wrote_at: Offset | None


@dataclass(frozen=True, slots=True)
class DropMap:
    """Drop the map, and replay the log. Call `note_drop` first."""


@dataclass(frozen=True, slots=True)
class HandOver:
    """Transfer the leadership; an empty name means the best standby. Call `note_hand_over` unless it is refused."""

    successor: str


Action: TypeAlias = DifferenceReport | DifferenceEnd | DropMap | HandOver
"""A record is to be appended, between calls of `note_sending` and `note_sent`."""


@final
class _Attempts:
    """Counts the replays or the hand-overs of one replica."""

    def __init__(self) -> None:
        self.count = 0
        self._last_at = -math.inf

    def allows(self, now: float) -> bool:
        return self.count < MAX_ATTEMPTS and now - self._last_at >= ATTEMPT_PAUSE_SECONDS

    def add(self, now: float) -> None:
        self.count, self._last_at = self.count + 1, now


@final
class Repair:
    """The decisions of the replica `name`. Call `plan` regularly, unless `is_at_rest`.

    Attributes:
        is_witness: True if a fresh replay of this replica has differed from a leader, and the dispute goes on.
    """

    def __init__(self, name: str, reports: DifferenceReports) -> None:
        self._name = name
        self._reports = reports
        self.is_witness = False
        self._map_number: int | None = None  # of the last complete map
        self._dropped_map: int | None = None  # from the drop to the end of the turn
        self._map_seen_at = self._troubled_at = self._disputed_at = -math.inf
        self._replays, self._hand_overs = _Attempts(), _Attempts()
        self._sent: DifferenceReport | DifferenceEnd = DifferenceEnd(name)
        self._sent_at = -math.inf
        self._sent_offset: Offset | None = Offset(-1)  # None until the log has acknowledged `_sent`

    @property
    def is_at_rest(self) -> bool:
        """True if there is nothing to do until a difference is found, or a report arrives."""
        return isinstance(self._sent, DifferenceEnd) and self._sent_offset is not None and not self._reports

    @property
    def has_given_up(self) -> bool:
        """True if this replica replays no more."""
        return self._replays.count >= MAX_ATTEMPTS

    def plan(self, situation: Situation) -> Action | None:
        """Return the next action; None if there is none now."""
        self._observe(situation)
        record = self._choose_record(situation)
        is_renewal_due = isinstance(record, DifferenceReport) and situation.now - self._sent_at >= RENEW_SECONDS
        if record != self._sent or self._sent_offset is None or is_renewal_due:
            return record
        if situation.is_leader:
            abandoned = self._reports.find_abandoned(situation.now)
            return self._plan_hand_over(situation) if abandoned is None else DifferenceEnd(abandoned)
        return DropMap() if self._dropped_map is None and self._has_turn(situation) else None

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
        self._dropped_map = self._map_number
        self._replays.add(now)

    def note_hand_over(self, now: float) -> None:
        """Note that this replica may have resigned."""
        self._hand_overs.add(now)

    def _observe(self, situation: Situation) -> None:
        now = situation.now
        if situation.map_number not in (None, self._map_number):
            self._map_number, self._map_seen_at, self.is_witness = situation.map_number, now, False
        if now - self._troubled_at > FORGET_ATTEMPTS_SECONDS:
            self._replays.count = self._hand_overs.count = 0
        # A leader always matches its own digests. So only the silence of the others ends its dispute.
        if now - self._disputed_at > EXPIRY_SECONDS or (situation.is_matching and not situation.is_leader):
            self.is_witness = False
        is_fresh = situation.replayed_at is not None and now - situation.replayed_at < FRESH_SECONDS
        if situation.found_by is not None:
            self.is_witness = situation.found_by is FoundBy.DIGEST and (self.is_witness or is_fresh)
        if situation.found_by is not None or self._find_witness(situation) is not None:
            self._troubled_at = now
        if situation.found_by is not None or self._reports.list_valid(now, except_of=self._name):
            self._disputed_at = now
        if self._dropped_map is not None and situation.map_number not in (None, self._dropped_map):
            seconds = MATCHED_TURN_SECONDS if situation.is_matching else UNCHECKED_TURN_SECONDS
            if situation.found_by is not None or now - self._map_seen_at >= seconds:
                self._dropped_map = None

    def _choose_record(self, situation: Situation) -> DifferenceReport | DifferenceEnd:
        """Return the record that the log should have about this replica."""
        if self._dropped_map is not None:
            return DifferenceReport(self._name, RepairStage.REPLAYS)
        if situation.found_by is None:
            return DifferenceEnd(self._name)
        if self.is_witness and situation.term is not None:
            return DifferenceReport(self._name, RepairStage.CONFIRMED, situation.term)
        wants_turn = self._may_replay(situation) and not self._must_wait(situation)
        return DifferenceReport(self._name, RepairStage.REPLAYS if wants_turn else RepairStage.DIFFERS)

    def _may_replay(self, situation: Situation) -> bool:
        has_other_leader = situation.map_number is not None and situation.leader_wrote_at is not None
        return has_other_leader and not situation.has_doubt and self._replays.allows(situation.now)

    def _must_wait(self, situation: Situation) -> bool:
        """Return whether another replica has asked for the turn first, or the leader is about to hand over."""
        now, asked_at = situation.now, self._find_own_request()
        rivals = self._reports.list_valid(now, except_of=self._name, stage=RepairStage.REPLAYS)
        witnesses = self._reports.list_valid(now, except_of=self._name, stage=RepairStage.CONFIRMED)
        return any(asked_at is None or rival.offset < asked_at for rival in rivals) or any(
            now - witness.began_at < HAND_OVER_SECONDS for witness in witnesses
        )

    def _find_own_request(self) -> Offset | None:
        """Return the offset of this replica's last record, if it has the stage `REPLAYS`."""
        return self._sent_offset if self._sent == DifferenceReport(self._name, RepairStage.REPLAYS) else None

    def _has_turn(self, situation: Situation) -> bool:
        asked_at = self._find_own_request()
        if asked_at is None or self._reports.find_offset(self._name) != asked_at:
            return False
        is_leader_alive = situation.leader_wrote_at is not None and situation.leader_wrote_at > asked_at
        return is_leader_alive and not self._is_other_replaying(situation.now)

    def _is_other_replaying(self, now: float) -> bool:
        return bool(self._reports.list_valid(now, except_of=self._name, stage=RepairStage.REPLAYS))

    def _find_witness(self, situation: Situation) -> str | None:
        """Return the newest witness against this replica as the leader; None if there is none."""
        confirmed = self._reports.list_valid(situation.now, except_of=self._name, stage=RepairStage.CONFIRMED)
        names = [seen.report.replica for seen in confirmed if seen.report.term == situation.term]
        return names[-1] if names and situation.is_leader else None

    def _plan_hand_over(self, situation: Situation) -> HandOver | None:
        if situation.has_doubt or self.is_witness or not self._hand_overs.allows(situation.now):
            return None
        witness = self._find_witness(situation)
        if witness is not None:
            return HandOver(witness)
        is_damaged = situation.found_by is FoundBy.RECOUNT
        return HandOver("") if is_damaged and not self._is_other_replaying(situation.now) else None
