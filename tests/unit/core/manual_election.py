"""An election for unit tests. The test passes the events and sets the time.

All replicas have a long lease of 3 s, a read lease of 0.3 s, a heartbeat interval of 1 s, a grace time of 0.5 s, and
an election timeout of 3.15 s.
"""

from sharedlogkv_replica.core.control_records import BatchHeader, Claim, ProducerIdentity, Term
from sharedlogkv_replica.core.leadership.election import Election
from sharedlogkv_replica.core.leadership.election_events import (
    BecomeLeader,
    CheckLeader,
    ClaimAcknowledged,
    ClaimSent,
    Effect,
    ElectionConfig,
    ElectionEvent,
    EligibilityChanged,
    LeaderChecked,
    RecordApplied,
    SendHeartbeat,
    StartClaim,
    Tick,
)
from sharedlogkv_replica.core.records import Offset, Revision

CONFIG = ElectionConfig("me", "me:8081", jitter=0.0)
ELECTION_TIMEOUT = 3.151
"""Seconds after which a follower suspects the leader."""

OTHER = ProducerIdentity(7, 4)
MINE = ProducerIdentity(7, 5)
SEVEN = frozenset({7})
"""The producer id of both identities."""

TERM = Term(100)
"""Term of the replica that `leader()` returns. The leader "other" has the term 10."""


def claim_of(name: str, producer: ProducerIdentity) -> Claim:
    """Return the claim of a replica with a long lease of 3 s, and a read lease of 0.3 s."""
    return Claim(producer, name, f"{name}:8081", 3000, read_lease_ms=300)


OTHER_CLAIM = claim_of("other", OTHER)
MY_CLAIM = claim_of("me", MINE)


class ManualElection:
    """An election, and its current time in seconds."""

    def __init__(self, config: ElectionConfig = CONFIG) -> None:
        self.election = Election(config)
        self.now = 1000.0

    def step(self, *events: ElectionEvent, after: float = 0.0) -> tuple[Effect, ...]:
        """Pass the events `after` seconds after the previous ones, and return the effects."""
        self.now += after
        return tuple(effect for event in events for effect in self.election.step(event, self.now))

    def wait(self, seconds: float) -> tuple[Effect, ...]:
        """Let time pass without an event except the due ticks, and return the effects."""
        end = self.now + seconds
        effects: list[Effect] = []
        while (due := self.election.next_tick_at(self.now)) is not None and due <= end:
            self.now = due
            effects += self.election.step(Tick(), due)
        self.now = end
        return tuple(effects)

    def claim_after_reading(self, term: Term, *, within: float) -> None:
        """Expect a check of `term` in which nobody is asked, and after it a claim."""
        assert self.wait(within) == (CheckLeader(term, ""),)
        assert self.step(LeaderChecked(term, is_gone=True)) == (StartClaim(SEVEN),)


def follower(config: ElectionConfig = CONFIG, *, claim: Claim = OTHER_CLAIM) -> ManualElection:
    """Return an eligible replica that has just read a heartbeat of the leader "other"."""
    manual = ManualElection(config)
    manual.step(
        RecordApplied(Offset(10), claim),
        RecordApplied(Offset(11), BatchHeader(Term(10), 1, 0, Revision(1))),
        EligibilityChanged(True),
    )
    return manual


def candidate() -> ManualElection:
    """Return a replica with a claim in flight, after the election timeout."""
    manual = follower()
    assert manual.wait(ELECTION_TIMEOUT) == (CheckLeader(Term(10), "other:8081"),)
    assert manual.step(LeaderChecked(Term(10), is_gone=True)) == (StartClaim(SEVEN),)
    manual.step(ClaimSent(MINE))
    return manual


def acknowledged(manual: ManualElection, *, offset: int = TERM, producer: ProducerIdentity = MINE) -> ClaimAcknowledged:
    """Return the immediate acknowledgement of our claim."""
    return ClaimAcknowledged(Offset(offset), producer, manual.now)


def leader() -> ManualElection:
    """Return a replica that leads in `TERM`. Its lease begins now."""
    manual = candidate()
    assert manual.step(acknowledged(manual)) == ()
    assert manual.step(RecordApplied(Offset(TERM), MY_CLAIM)) == (BecomeLeader(TERM), SendHeartbeat(TERM))
    manual.election.renew_lease(manual.now)
    assert manual.election.read_lease_holds(manual.now)
    return manual
