"""Knows whether a person has chosen this replica as the leader.

A choice belongs to the replica, not to a term. It ends with the next choice, or when another replica has led for
`SETTLE_SECONDS`. The record `Placement` keeps it through a restart.

A resignation of an earlier release names no cause, so it counts as a choice. The exception is a leader that then
reports that it can't lead, or that returns with a zone: it has resigned because it stopped.
"""

import math

from sharedlogkv_replica.core.control_records import Claim, ControlRecord, Placement, Resignation, ResignationCause
from sharedlogkv_replica.core.placement.broker_zone import SETTLE_SECONDS


class Choice:
    """The state of the replica `name`.

    Attributes:
        holds: True if this replica is the chosen one.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self.holds = False
        self._follows_since = math.inf
        self._predecessor = ""  # has resigned without a cause, and its reports count until `_doubt_until`
        self._doubt_until = -math.inf

    def choose(self, name: str) -> None:
        """Note that a person has chosen the replica `name`."""
        self.holds, self._follows_since, self._predecessor = name == self._name, math.inf, ""

    def apply(self, record: ControlRecord, now: float, *, is_replay: bool) -> None:
        """Apply a control record. After the replay, this replica knows better than a `Placement`, which may be late."""
        match record:
            case Resignation(cause=ResignationCause.CHOSEN):
                self.choose(record.successor)
            case Resignation(cause=ResignationCause.UNKNOWN):
                self.choose(record.successor)
                if self.holds and not is_replay:
                    self._predecessor, self._doubt_until = record.claim.replica, now + SETTLE_SECONDS
            case Placement() if is_replay:
                self.choose(record.chosen)
            case Claim() if is_replay and record.replica != self._name:
                self.holds = False

    def note_report(self, name: str, now: float, *, zone: str, is_eligible: bool) -> None:
        """Note the report of a peer. An earlier release reports no zone."""
        if name == self._predecessor and now < self._doubt_until:
            self.holds = False
            if is_eligible and not zone:
                self.choose(self._name)

    def observe(self, now: float, *, follows_peer: bool) -> None:
        """Note whether another replica leads."""
        self._follows_since = min(self._follows_since, now) if follows_peer else math.inf
        if now >= self._follows_since + SETTLE_SECONDS:
            self.holds = False
