"""A replica prepares a claim, gets a resignation directly, or claims again after an outage of the log."""

import pytest

from sharedlogkv_replica.core.control_records import ProducerIdentity, ProducerOpened, Resignation, Term
from sharedlogkv_replica.core.leadership import election_events as events
from sharedlogkv_replica.core.records import Offset
from tests.unit.core.manual_election import CONFIG, OTHER_CLAIM, SEVEN, TERM, claim_of, follower, leader

ANNOUNCED = events.HandoverAnnounced(Term(10))
RESIGNATION = Resignation(Term(10), OTHER_CLAIM, "me")
RESIGNED = events.RecordApplied(Offset(20), RESIGNATION)
THIRD_CLAIM = claim_of("third", ProducerIdentity(7, 9))


@pytest.mark.parametrize(
    ("later", "is_prepared"),
    [
        ([RESIGNED], True),
        ([events.ResignationReceived(RESIGNATION)], True),
        ([events.RecordApplied(Offset(20), Resignation(Term(15), THIRD_CLAIM, "me"))], False),
        ([events.RecordApplied(Offset(12), ProducerOpened(8)), RESIGNED], False),
        ([events.MapLost(), RESIGNED, events.EligibilityChanged(True)], False),
    ],
)
def test_a_prepared_epoch_is_used_only_after_the_same_term_with_the_same_producer_ids(later, is_prepared):
    manual = follower()
    assert manual.step(ANNOUNCED) == (events.PrepareClaim(Term(10)),)
    assert [claim.is_prepared for claim in manual.step(*later)] == [is_prepared]


@pytest.mark.parametrize(
    "before", [events.StopRequested(), events.EligibilityChanged(False), events.RecordApplied(Offset(15), THIRD_CLAIM)]
)
def test_a_replica_raises_no_epoch_that_it_could_not_use(before):
    assert follower().step(before, ANNOUNCED) == ()


def test_the_resignation_of_another_claim_at_the_same_offset_is_ignored():
    assert follower().step(events.ResignationReceived(Resignation(Term(10), THIRD_CLAIM, "me"))) == ()


def test_after_an_outage_the_last_leader_checks_at_once_but_pauses_after_a_failed_check():
    manual, check = leader(), (events.CheckLeader(TERM, ""),)
    assert manual.wait(6.1)[-1] == events.StepDown(TERM, events.StepDownReason.NOT_ACKNOWLEDGED)
    manual.step(events.EligibilityChanged(False))
    assert manual.step(events.EligibilityChanged(True), after=3) == check
    assert manual.step(events.LeaderChecked(TERM, is_gone=False)) == ()
    assert manual.wait(CONFIG.grace_seconds + 0.001) == check
    assert manual.step(events.LeaderChecked(TERM, is_gone=True)) == (events.StartClaim(SEVEN),)
