"""A replica follows a leader, and detects its failure.

The docstrings of the election's tests name an invariant of `core/leadership/election.py`, or the source of the rule.
"""

import dataclasses

import pytest

from sharedlogkv_replica.core.control_records import BatchHeader, ProducerIdentity, Resignation, Term
from sharedlogkv_replica.core.leadership.election_events import (
    CHECK_TIMEOUT_SECONDS,
    BecomeLeader,
    CheckLeader,
    ClaimAcknowledged,
    ClaimSent,
    EligibilityChanged,
    LeaderChecked,
    RecordApplied,
    StartClaim,
    Tick,
)
from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.core.records import Offset, Revision
from tests.unit.core.manual_election import (
    CONFIG,
    ELECTION_TIMEOUT,
    MINE,
    MY_CLAIM,
    OTHER_CLAIM,
    SEVEN,
    ManualElection,
    claim_of,
    follower,
)


def test_a_replica_that_is_not_eligible_never_claims() -> None:
    driver = ManualElection()
    assert driver.step(RecordApplied(Offset(10), OTHER_CLAIM)) == ()
    assert driver.election.next_tick_at(driver.now) is None
    assert driver.step(Tick(), after=3600) == ()


def test_where_the_log_knows_no_leader_the_claims_are_spread_by_chance_alone() -> None:
    driver = ManualElection(dataclasses.replace(CONFIG, jitter=0.5))
    assert driver.step(EligibilityChanged(True)) == ()
    assert driver.wait(0.09) == ()
    assert driver.wait(0.02) == (StartClaim(frozenset()),)


@pytest.mark.parametrize(
    ("standbys", "seconds"), [((), 3.15), (("me", "x"), 3.15), (("x", "me"), 3.35), (("x", "y", "z"), 3.75)]
)
def test_silence_is_suspected_after_a_lease_in_the_order_of_the_standbys(
    standbys: tuple[str, ...], seconds: float
) -> None:
    driver = follower()
    driver.step(RecordApplied(Offset(12), BatchHeader(Term(10), 2, 0, Revision(1), standbys=standbys)))
    assert driver.wait(seconds - 0.01) == ()
    assert driver.wait(0.02) == (CheckLeader(Term(10), "other:8081"),)


@pytest.mark.parametrize(("standbys", "seconds"), [(("me", "x"), 3.15), (("x", "me"), 3.35), (("x",), 3.548)])
def test_chance_delays_only_a_replica_that_is_no_standby(standbys: tuple[str, ...], seconds: float) -> None:
    """Otherwise two standbys could claim together, and the second one would have to wait for a lease."""
    driver = follower(dataclasses.replace(CONFIG, jitter=0.99))
    driver.step(RecordApplied(Offset(12), BatchHeader(Term(10), 2, 0, Revision(1), standbys=standbys)))
    assert driver.wait(seconds - 0.01) == ()
    assert driver.wait(0.02) == (CheckLeader(Term(10), "other:8081"),)


def test_every_batch_of_the_leader_is_a_sign_of_life() -> None:
    driver = follower()
    for batch in range(2, 20):
        assert driver.wait(3) == ()
        driver.step(RecordApplied(Offset(10 + batch), BatchHeader(Term(10), batch, 0, Revision(1))))


def test_the_lease_that_counts_is_the_one_in_the_claim() -> None:
    driver = follower()
    driver.step(RecordApplied(Offset(20), dataclasses.replace(OTHER_CLAIM, lease_ms=10_000)))
    assert driver.wait(10.4) == ()
    assert driver.wait(0.2) != ()


def test_a_leader_that_answers_keeps_the_candidate_waiting_for_another_lease() -> None:
    """Invariant 8; Ongaro section 9.6."""
    driver = follower()
    driver.wait(ELECTION_TIMEOUT)
    assert driver.step(LeaderChecked(Term(10), is_gone=False)) == ()
    assert driver.wait(3.1) == ()
    assert driver.wait(0.1) == (CheckLeader(Term(10), "other:8081"),)


def test_a_leader_that_is_gone_is_succeeded() -> None:
    driver = follower()
    driver.wait(ELECTION_TIMEOUT)
    assert driver.step(LeaderChecked(Term(10), is_gone=True)) == (StartClaim(SEVEN),)
    assert driver.election.view == LeaderView(Role.CANDIDATE)


def test_a_check_without_a_result_is_repeated_after_another_election_timeout() -> None:
    driver = follower()
    driver.wait(ELECTION_TIMEOUT)
    assert driver.wait(CHECK_TIMEOUT_SECONDS + 3.1) == ()
    assert driver.wait(0.1) == (CheckLeader(Term(10), "other:8081"),)


def test_a_heartbeat_that_comes_while_the_leader_is_asked_clears_it() -> None:
    driver = follower()
    driver.wait(ELECTION_TIMEOUT)
    driver.step(RecordApplied(Offset(12), BatchHeader(Term(10), 2, 0, Revision(1))))
    assert driver.step(LeaderChecked(Term(10), is_gone=True)) == ()
    assert driver.wait(3.1) == ()


def test_an_answer_about_another_term_says_nothing() -> None:
    driver = follower()
    driver.wait(ELECTION_TIMEOUT)
    assert driver.step(LeaderChecked(Term(9), is_gone=True), LeaderChecked(Term(11), is_gone=True)) == ()


def test_a_leader_without_an_address_is_not_asked() -> None:
    driver = follower()
    driver.step(RecordApplied(Offset(20), dataclasses.replace(OTHER_CLAIM, address="")))
    driver.claim_after_reading(Term(20), within=ELECTION_TIMEOUT)


def test_who_was_asleep_does_not_suspect_for_what_it_did_not_hear() -> None:
    """Invariant 4."""
    driver = follower()
    assert driver.step(Tick(), after=60) == ()
    assert driver.wait(3.1) == ()
    assert driver.wait(0.1) == (CheckLeader(Term(10), "other:8081"),)


def test_who_fell_asleep_while_asking_begins_anew() -> None:
    """Invariant 4."""
    driver = follower()
    driver.wait(ELECTION_TIMEOUT)
    assert driver.step(LeaderChecked(Term(10), is_gone=True), after=60) == ()


def test_silence_counts_from_when_a_replica_became_eligible() -> None:
    driver = follower()
    driver.step(EligibilityChanged(False))
    driver.step(EligibilityChanged(True), after=60)
    assert driver.wait(3.1) == ()


def test_the_view_shows_the_leader_that_the_log_tells_of() -> None:
    assert follower().election.view == LeaderView(Role.FOLLOWER, Term(10), "other", "other:8081")


def test_a_record_of_an_earlier_term_says_nothing() -> None:
    """Readers check the term too, in addition to the log's fence."""
    driver = follower()
    driver.step(RecordApplied(Offset(20), claim_of("third", MINE)))
    driver.wait(3)
    driver.step(
        RecordApplied(Offset(21), BatchHeader(Term(10), 2, 0, Revision(1))),
        RecordApplied(Offset(22), Resignation(Term(10), OTHER_CLAIM, "me")),
    )
    assert driver.wait(0.2) == (CheckLeader(Term(20), "third:8081"),)


def test_a_batch_without_a_known_claim_counts_as_a_lease() -> None:
    """Compaction has removed the claim of a living leader, because another replica has claimed, and resigned."""
    driver = ManualElection()
    other = claim_of("short", ProducerIdentity(7, 4))
    driver.step(
        RecordApplied(Offset(100), BatchHeader(Term(10), 50, 1, Revision(1))),
        RecordApplied(Offset(101), other),
        RecordApplied(Offset(102), Resignation(Term(101), other, "me")),
    )
    assert driver.step(EligibilityChanged(True)) == (StartClaim(SEVEN),)
    driver.step(ClaimSent(MINE), ClaimAcknowledged(Offset(103), MINE, driver.now))
    assert driver.step(RecordApplied(Offset(103), MY_CLAIM)) == ()
    driver.wait(3.0)
    assert not driver.election.may_append(driver.now)
    driver.wait(0.2)
    assert driver.election.may_append(driver.now)


def test_after_a_resignation_nobody_waits_for_the_lease_of_its_term() -> None:
    driver = ManualElection()
    driver.step(
        RecordApplied(Offset(100), BatchHeader(Term(10), 50, 1, Revision(1))),
        RecordApplied(Offset(101), Resignation(Term(10), OTHER_CLAIM, "")),
    )
    assert driver.step(EligibilityChanged(True)) == (CheckLeader(Term(10), ""),)
    assert driver.step(LeaderChecked(Term(10), is_gone=True)) == (StartClaim(SEVEN),)
    driver.step(ClaimSent(MINE), ClaimAcknowledged(Offset(102), MINE, driver.now))
    assert BecomeLeader(Term(102)) in driver.step(RecordApplied(Offset(102), MY_CLAIM))
