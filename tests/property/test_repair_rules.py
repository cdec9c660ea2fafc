"""The invariants of `core/repair/rules.py`, for every combination of facts."""

import itertools

from sharedlogkv_replica.core.repair.rules import RULES, Drop, Fact, May, decide

ALL_FACTS = [set(facts) for count in range(len(Fact) + 1) for facts in itertools.combinations(Fact, count)]
LOSSES = {Fact.TOPIC_LOST, Fact.BEGINNING_LOST, Fact.LOG_DAMAGED}


def test_each_fact_has_a_row():
    assert list(RULES) == list(Fact)


def test_a_map_is_dropped_only_if_the_log_can_rebuild_it_or_a_person_says_so():
    for facts, can_rebuild in itertools.product(ALL_FACTS, (False, True)):
        verdict = decide(facts, can_rebuild=can_rebuild, has_complete_peer=True)
        is_useless = bool(facts & {Fact.DETACHED, Fact.WRONG})
        may_drop = Fact.LOSS_ACCEPTED in facts or (can_rebuild and is_useless and not facts & LOSSES)
        assert (verdict.drop not in (Drop.NO, Drop.NEVER)) == may_drop, facts


def test_an_incomplete_or_wrong_map_never_leads_beside_a_complete_one_and_is_not_donated():
    for facts in ALL_FACTS:
        if facts & {Fact.INCOMPLETE, Fact.WRONG}:
            beside, unsure = (decide(facts, can_rebuild=False, has_complete_peer=each) for each in (True, None))
            assert (beside.lead, beside.donate, beside.is_complete) == (May.NO, False, False), facts
            assert not unsure.lead.allows(does_already=False), facts


def test_the_last_copy_warns_and_serves_if_it_is_complete():
    for facts in ALL_FACTS:
        verdict = decide(facts, can_rebuild=True, has_complete_peer=True)
        assert verdict.is_last_copy == (bool(facts & LOSSES) and Fact.LOSS_ACCEPTED not in facts), facts
        if verdict.is_last_copy:
            assert verdict.warnings, facts
            assert verdict.serve is May.YES or not verdict.is_complete, facts
