"""A replica leads under a lease. `core/leadership/election.py` lists the invariants."""

from sharedlogkv_replica.core.control_records import ProducerIdentity, Resignation, Term
from sharedlogkv_replica.core.leadership.election_events import (
    BecomeLeader,
    ClaimLost,
    ClaimSent,
    ElectionEvent,
    RecordApplied,
    SendHeartbeat,
    StepDown,
    StepDownReason,
    Tick,
)
from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.core.records import Offset
from tests.unit.core.manual_election import (
    MINE,
    MY_CLAIM,
    OTHER_CLAIM,
    TERM,
    acknowledged,
    candidate,
    claim_of,
    leader,
)


def test_a_lease_counts_from_before_the_production_of_what_was_acknowledged() -> None:
    """Invariant 2; Ongaro section 6.4.1."""
    driver = leader()
    started = driver.now
    driver.now += 0.9
    driver.election.renew_lease(started)
    assert driver.election.read_lease_holds(started + 0.29)
    assert not driver.election.read_lease_holds(started + 0.3)
    assert driver.election.long_lease_holds(started + 2.99)
    assert not driver.election.long_lease_holds(started + 3)


def test_acknowledgements_out_of_order_do_not_shorten_a_lease() -> None:
    driver = leader()
    driver.election.renew_lease(driver.now)
    driver.election.renew_lease(driver.now - 1)
    assert driver.election.read_lease_holds(driver.now + 0.29)


def test_an_idle_leader_sends_heartbeats() -> None:
    driver = leader()
    assert driver.wait(0.99) == ()
    assert driver.wait(0.02) == (SendHeartbeat(TERM),)


def test_a_batch_is_a_heartbeat() -> None:
    driver = leader()
    for _ in range(20):
        assert driver.wait(0.9) == ()
        driver.election.renew_lease(driver.now)


def test_a_leader_without_acknowledgements_answers_no_reads_and_then_stands_down() -> None:
    """Invariants 2 and 4."""
    driver = leader()
    assert driver.wait(3) == (SendHeartbeat(TERM),) * 3
    assert not driver.election.read_lease_holds(driver.now)
    assert driver.election.may_append(driver.now)
    assert driver.wait(2.99) == (SendHeartbeat(TERM),) * 2
    assert driver.wait(0.02) == (StepDown(TERM, StepDownReason.NOT_ACKNOWLEDGED),)
    driver.claim_after_reading(TERM, within=0.5)


def test_a_leader_that_was_asleep_stands_down_before_it_writes() -> None:
    """Invariant 4."""
    driver = leader()
    driver.now += 60
    assert not driver.election.may_append(driver.now)
    driver.election.renew_lease(driver.now - 60)
    assert driver.step(Tick()) == (StepDown(TERM, StepDownReason.NOT_ACKNOWLEDGED),)
    assert driver.wait(3.1) == ()


def test_a_leader_that_sees_a_later_claim_follows_it() -> None:
    """Invariant 1."""
    driver = leader()
    assert driver.step(RecordApplied(Offset(200), claim_of("rival", ProducerIdentity(7, 6)))) == (
        StepDown(TERM, StepDownReason.SUPERSEDED),
    )
    assert not driver.election.read_lease_holds(driver.now)
    assert driver.election.view == LeaderView(Role.FOLLOWER, Term(200), "rival", "rival:8081")


def test_a_resignation_of_the_leader_before_that_is_read_late_does_not_end_our_own_term() -> None:
    driver = candidate()
    driver.step(acknowledged(driver))
    assert driver.step(RecordApplied(Offset(90), Resignation(Term(10), OTHER_CLAIM, ""))) == ()
    assert driver.step(RecordApplied(Offset(TERM), MY_CLAIM)) == (BecomeLeader(TERM), SendHeartbeat(TERM))


def test_a_fenced_leader_waits_for_the_claim_that_fenced_it() -> None:
    driver = leader()
    assert driver.step(ClaimLost(fenced=True)) == (StepDown(TERM, StepDownReason.CLAIM_LOST),)
    assert driver.wait(3.1) == ()
    driver.claim_after_reading(TERM, within=0.1)


def test_a_leader_that_does_not_know_what_became_of_its_batch_claims_anew_and_waits_for_nobody() -> None:
    """Invariant 3. A batch with an unknown outcome makes the claim invalid."""
    driver = leader()
    driver.step(ClaimLost(fenced=False))
    assert driver.election.view == LeaderView(Role.FOLLOWER)
    driver.claim_after_reading(TERM, within=0.6)
    driver.step(ClaimSent(ProducerIdentity(7, 6)), acknowledged(driver, offset=200, producer=ProducerIdentity(7, 6)))
    assert BecomeLeader(Term(200)) in driver.step(RecordApplied(Offset(200), claim_of("me", ProducerIdentity(7, 6))))


def test_a_healthy_leader_never_claims_again() -> None:
    """A claim needs the transaction coordinator, which may be away. Heartbeats keep the epoch known to the log."""
    driver = leader()
    for _ in range(24 * 3600):
        assert driver.wait(1) == (SendHeartbeat(TERM),)
        driver.election.renew_lease(driver.now)


def test_peers_are_told_the_truth() -> None:
    driver = leader()
    assert driver.election.holds_term(TERM, driver.now)
    assert not driver.election.holds_term(Term(10), driver.now)
    assert not driver.election.holds_term(TERM, driver.now + 3)


def test_a_claim_acknowledged_at_the_offset_of_another_claim_does_not_lead() -> None:
    """A coordinator that lost data assigned an epoch twice, so the log took the claim for a duplicate."""
    for is_applied_first in (True, False):
        driver = candidate()
        rival = RecordApplied(Offset(TERM), claim_of("rival", MINE))
        happened: list[ElectionEvent] = [rival, acknowledged(driver)]
        effects = driver.step(*(happened if is_applied_first else reversed(happened)))
        assert not any(isinstance(effect, BecomeLeader) for effect in effects)
        assert driver.election.view.name == "rival"
