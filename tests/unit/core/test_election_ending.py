"""A replica hands over, stops or loses its map. `core/leadership/election.py` lists the invariants."""

import pytest

from sharedlogkv_replica.core.control_records import BatchHeader, ProducerIdentity, Resignation, Term
from sharedlogkv_replica.core.leadership.election_events import (
    BecomeLeader,
    CheckLeader,
    ClaimLost,
    ClaimSent,
    ElectionEvent,
    EligibilityChanged,
    MapLost,
    RecordApplied,
    ResignationAcknowledged,
    ResignationFailed,
    SendResignation,
    StandbysRanked,
    StartClaim,
    StepDown,
    StepDownReason,
    StopRequested,
    TransferRequested,
)
from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.core.records import Offset, Revision
from tests.unit.core.manual_election import (
    ELECTION_TIMEOUT,
    MINE,
    MY_CLAIM,
    OTHER_CLAIM,
    SEVEN,
    TERM,
    acknowledged,
    candidate,
    claim_of,
    follower,
    leader,
)


def test_a_leader_hands_over_to_whom_a_person_names() -> None:
    driver = leader()
    assert driver.step(TransferRequested("third")) == (
        StepDown(TERM, StepDownReason.TRANSFERRED),
        SendResignation(TERM, MY_CLAIM, "third"),
    )
    assert not driver.election.read_lease_holds(driver.now), "it is given up before the resignation is sent"
    assert driver.step(ResignationAcknowledged()) == ()
    assert driver.wait(3.1) == (), "the successor has the first word"


def test_a_leader_hands_over_to_the_best_standby_where_nobody_is_named() -> None:
    driver = leader()
    driver.step(StandbysRanked(["me", "third", "fourth"]))
    assert driver.step(TransferRequested(""))[1] == SendResignation(TERM, MY_CLAIM, "third")


def test_a_follower_has_nothing_to_hand_over_and_a_leader_not_to_itself() -> None:
    assert follower().step(TransferRequested("third"), StandbysRanked(["x"])) == ()
    assert leader().step(TransferRequested("me")) == ()


@pytest.mark.parametrize(
    ("event", "reason"),
    [(StopRequested(), StepDownReason.STOPPING), (EligibilityChanged(False), StepDownReason.INELIGIBLE)],
)
def test_a_leader_that_stops_or_is_no_longer_eligible_resigns(event: ElectionEvent, reason: StepDownReason) -> None:
    driver = leader()
    driver.step(StandbysRanked(["third"]))
    assert driver.step(event) == (StepDown(TERM, reason), SendResignation(TERM, MY_CLAIM, "third"))
    assert driver.step(ResignationAcknowledged()) == ()
    assert driver.wait(3600) == ()


@pytest.mark.parametrize("event", [StopRequested(), EligibilityChanged(False)])
def test_a_claim_that_is_acknowledged_too_late_is_resigned_at_once(event: ElectionEvent) -> None:
    driver = candidate()
    assert driver.step(event) == ()
    effects = driver.step(acknowledged(driver))
    assert SendResignation(TERM, MY_CLAIM, "") in effects
    assert not any(isinstance(effect, BecomeLeader) for effect in effects)


def test_who_stops_never_claims_again() -> None:
    driver = follower()
    driver.step(StopRequested())
    assert (
        driver.step(EligibilityChanged(True), RecordApplied(Offset(12), Resignation(Term(10), OTHER_CLAIM, "me"))) == ()
    )
    assert driver.wait(3600) == ()


@pytest.mark.parametrize("event", [ResignationFailed(), ClaimLost(fenced=False)])
def test_where_a_resignation_failed_somebody_leads_again_soon(event: ElectionEvent) -> None:
    driver = leader()
    driver.step(TransferRequested("third"), event)
    driver.claim_after_reading(TERM, within=0.6)


def test_a_lost_map_ends_everything() -> None:
    driver = leader()
    assert driver.step(MapLost()) == (StepDown(TERM, StepDownReason.MAP_LOST),)
    assert driver.election.view == LeaderView(Role.FOLLOWER)
    assert driver.wait(3600) == ()
    assert driver.step(EligibilityChanged(True)) == (StartClaim(frozenset()),)


def test_a_claim_of_a_log_that_is_gone_is_not_led_with() -> None:
    driver = candidate()
    driver.step(MapLost(), EligibilityChanged(True))
    assert driver.wait(3600) == (), "one claim at most is on its way"
    assert driver.step(acknowledged(driver)) == (StartClaim(frozenset()),)


def test_a_lease_of_a_leader_outlives_the_log_that_told_of_it() -> None:
    """Invariant 3."""
    driver = follower()
    assert driver.step(MapLost(), EligibilityChanged(True)) == (StartClaim(frozenset()),)
    driver.step(ClaimSent(MINE), acknowledged(driver, offset=5))
    assert BecomeLeader(Term(5)) not in driver.step(RecordApplied(Offset(5), MY_CLAIM))
    assert BecomeLeader(Term(5)) in driver.wait(ELECTION_TIMEOUT)


def test_a_leader_of_the_next_log_has_not_waited_for_that_of_the_last_one() -> None:
    """Invariant 3."""
    driver, rival = follower(), claim_of("rival", MINE)
    driver.step(
        MapLost(),
        EligibilityChanged(False),
        RecordApplied(Offset(0), rival),
        RecordApplied(Offset(1), BatchHeader(Term(0), 1, 1, Revision(1))),
        EligibilityChanged(True),
    )
    assert StartClaim(SEVEN) in driver.step(RecordApplied(Offset(3), Resignation(Term(0), rival, "me")))
    driver.step(ClaimSent(ProducerIdentity(7, 6)), acknowledged(driver, offset=5, producer=ProducerIdentity(7, 6)))
    assert BecomeLeader(Term(5)) not in driver.step(RecordApplied(Offset(5), claim_of("me", ProducerIdentity(7, 6))))
    assert BecomeLeader(Term(5)) in driver.wait(ELECTION_TIMEOUT)


@pytest.mark.parametrize("event", [ClaimLost(), ResignationAcknowledged(), ResignationFailed()])
def test_what_does_not_fit_the_state_changes_nothing(event: ElectionEvent) -> None:
    driver = follower()
    assert driver.step(event) == ()
    assert driver.wait(3.1) == ()
    assert driver.wait(0.1) == (CheckLeader(Term(10), "other:8081"),)
