"""Decides when the leader hands over to a replica in the zone of the partition's broker.

The leader moves only if all of this holds:

1. No person has chosen it (`choice.py`).
2. It has a zone, and the partition has settled in another one (`broker_zone.py`).
3. For `SETTLE_SECONDS`, it has led without trouble, no peer has joined or left, and a peer in that zone has been fit
   (`successors.py`).
4. The backoff after the last move is over. It doubles with each move, so a successor that keeps failing costs ever
   fewer elections. Every replica counts the moves in the log, so a change of the leader does not end the backoff.
   A leader that its peers could not reach counts as a successor that has failed.

A leader that hands over anyway prefers a fit peer in the partition's zone without any wait. The order of the standbys
stays as it is: if a zone fails with the leader, a standby in the same zone would delay the failover.
"""

import enum
import math
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.control_records import (
    Claim,
    ControlRecord,
    Placement,
    Resignation,
    ResignationCause,
    Term,
)
from sharedlogkv_replica.core.placement.broker_zone import SETTLE_SECONDS, BrokerZone
from sharedlogkv_replica.core.placement.choice import Choice
from sharedlogkv_replica.core.placement.successors import Successors

FIRST_BACKOFF_SECONDS: Final = 300.0
LAST_BACKOFF_SECONDS: Final = 6 * 3600.0
CALM_SECONDS: Final = 3600.0
"""The backoff begins anew if no move was needed for this time after its end."""
QUICK_ATTEMPTS: Final = 3
"""The backoff also begins after this many attempts that have left the leader in place, and so have paused no write."""


class PlacementState(enum.Enum):
    """The reason why the leader is where it is. The values appear in `/status`."""

    NO_ZONE = "NoZone"
    CHOSEN = "Chosen"
    IN_ZONE = "InZone"
    NO_REPLICA_IN_ZONE = "NoReplicaInZone"
    PARTITION_SETTLING = "PartitionSettling"
    BACKING_OFF = "BackingOff"
    REPLICAS_SETTLING = "ReplicasSettling"


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """One replica's state.

    Attributes:
        broker_zone: see `BrokerZone.current`.
        position: position of its map.
        healthy_term: its term if it leads without trouble; otherwise None.
        follows_peer: True if another replica leads.
    """

    broker_zone: str
    position: int
    healthy_term: Term | None
    follows_peer: bool


class PlacementPolicy:
    """The state of the replica `name` in `zone`. Caller's duty: call `observe` each second while there is a map.

    Attributes:
        zone: empty if the replica has none.
        broker_zone, choice, successors: the parts.
        handover_cause: the cause of the resignation before the newest claim; `UNKNOWN` if there was none.
    """

    def __init__(self, name: str, zone: str) -> None:
        self._name = name
        self.zone = zone
        self.broker_zone = BrokerZone()
        self.choice = Choice(name)
        self.successors = Successors()
        self.handover_cause = self._next_cause = ResignationCause.UNKNOWN
        self._recorded = Placement("", "")
        self._has_observed = False
        self._term: Term | None = None
        self._healthy_since = math.inf
        self._failed_attempts = 0
        self._backoff_seconds = 0.0
        self._backoff_until = -math.inf
        self._moved_term: Term | None = None  # the term that the last move has ended
        self._last_successor = ""  # of this move

    def apply(self, record: ControlRecord, now: float, *, is_replay: bool) -> None:
        """Apply a control record. Only the first replay brings news."""
        if isinstance(record, Placement):
            self._recorded = record
        elif isinstance(record, Resignation):
            self._next_cause = record.cause
        elif isinstance(record, Claim):
            self.handover_cause, self._next_cause = self._next_cause, ResignationCause.UNKNOWN
        if is_replay and self._has_observed:
            return
        self.choice.apply(record, now, is_replay=is_replay)
        match record:
            case Placement():
                self.broker_zone.home = record.zone
            case Resignation(cause=ResignationCause.ZONE) if not is_replay:
                self.note_move(record.term, record.successor, now)
            case Resignation(cause=ResignationCause.UNREACHABLE) if not is_replay:
                self.note_move(record.term, record.claim.replica, now)

    def observe(self, situation: Situation, now: float) -> None:
        """Note the present state."""
        self._has_observed = True
        self.broker_zone.observe(situation.broker_zone, now)
        self.choice.observe(now, follows_peer=situation.follows_peer)
        self.successors.observe(situation.position, now)
        if situation.healthy_term != self._term:
            self._term = situation.healthy_term
            self._healthy_since = math.inf if self._term is None else now

    def note_report(self, name: str, now: float, *, zone: str, position: int, is_eligible: bool) -> None:
        """Note the report of a peer."""
        self.choice.note_report(name, now, zone=zone, is_eligible=is_eligible)
        is_usable = is_eligible and name != self._name
        self.successors.note_report(name, now, zone=zone, position=position, is_eligible=is_usable)

    def note_failed_attempt(self, term: Term, successor: str, now: float) -> None:
        """Note that this replica still leads `term`, although it has tried to move."""
        self.successors.note_failure(successor)
        self._failed_attempts += 1
        if self._failed_attempts >= QUICK_ATTEMPTS:
            self.note_move(term, successor, now)

    def note_move(self, term: Term, successor: str, now: float) -> None:
        """Begin the backoff, because the leader of `term` has moved. Its own call and its record count once."""
        if term == self._moved_term and now < self._backoff_until:
            return
        is_first = now >= self._backoff_until + CALM_SECONDS
        seconds = FIRST_BACKOFF_SECONDS if is_first else min(2 * self._backoff_seconds, LAST_BACKOFF_SECONDS)
        self._backoff_seconds, self._backoff_until = seconds, now + seconds
        self._moved_term, self._last_successor, self._failed_attempts = term, successor, 0

    def judge(self, now: float) -> PlacementState:
        """Return why this replica, as the leader, has not moved."""
        zone = self.broker_zone.current
        states = (
            (PlacementState.NO_ZONE, not self.zone or not zone),
            (PlacementState.CHOSEN, self.choice.holds),
            (PlacementState.IN_ZONE, zone == self.zone),
            (PlacementState.NO_REPLICA_IN_ZONE, not self.successors.has_zone(zone)),
            (PlacementState.PARTITION_SETTLING, not self.broker_zone.is_settled),
            (PlacementState.BACKING_OFF, now < self._backoff_until),
        )
        return next((state for state, holds in states if holds), PlacementState.REPLICAS_SETTLING)

    def find_move(self, now: float) -> str | None:
        """Return the peer to which this replica should hand over now; None if it stays."""
        is_calm = now >= self._healthy_since + SETTLE_SECONDS and self.successors.are_settled(now)
        if not is_calm or self.judge(now) is not PlacementState.REPLICAS_SETTLING:
            return None
        fit = self.successors.list_fit(self.broker_zone.current, now, for_seconds=SETTLE_SECONDS)
        return min(fit, key=lambda name: name == self._last_successor, default=None)

    def find_preferred(self, now: float) -> str | None:
        """Return the successor for a leader that hands over anyway; None leaves it to the order of the standbys."""
        if not self.broker_zone.home:
            return None
        failed = self._last_successor if now < self._backoff_until else ""
        fit = self.successors.list_fit(self.broker_zone.home, now, for_seconds=0.0)
        return next((name for name in fit if name != failed), None)

    def find_missing_record(self) -> Placement | None:
        """Return the record that this replica should append; None if the log needs none."""
        home = self.broker_zone.home
        if self._term is None or not home:
            return None
        record = Placement(home, self._name if self.choice.holds else "")
        matters = home == self.zone or self.successors.has_zone(home) or record.chosen != self._recorded.chosen
        return record if matters and record != self._recorded else None
