"""The checks of a run with lost writes accept a correct history, and find each planted fault."""

import pytest

from tests.chaos.lost_writes.checks import check_final_maps, check_no_loss_reported, check_observations
from tests.chaos.lost_writes.observations import Cache, Change, Line, Listing, Observations, Write

KEPT = Change(2, "a", "kept")
LOST = Change(3, "b", "lost")
NEW = Change(1001, "c", "new")  # after a skip to 1000
TOPIC = [KEPT, NEW]
BEFORE_LOSS = Listing("ada", 3, {"a": KEPT, "b": LOST})
AFTER_SKIP = Listing("ada", 1000, {"a": KEPT})


@pytest.fixture
def seen():
    return Observations(
        writes=[Write("ada", KEPT), Write("ada", LOST, may_be_lost=True), Write("bob", NEW)],
        listings=[BEFORE_LOSS, AFTER_SKIP],
        caches=[
            Cache("ada", Listing("ada", 2, {"a": KEPT}), [Line(3, (LOST,))], is_ended=True),
            Cache("ada", AFTER_SKIP, [Line(1000), Line(1001, (NEW,))]),
        ],
    )


def test_a_loss_with_a_skip_and_ended_watches_is_no_breach(seen):
    assert check_observations(seen, TOPIC) == []


@pytest.mark.parametrize(
    "witness",
    [
        Observations(writes=[Write("ada", LOST, may_be_lost=True)]),
        Observations(listings=[Listing("ada", 7, {"b": LOST})]),
        Observations(caches=[Cache("ada", Listing("ada", 1, {}), [Line(7, (LOST,))], is_ended=True)]),
    ],
    ids=["write", "list", "watch"],
)
def test_a_revision_that_the_topic_uses_again_is_found_in_any_answer(witness):
    breaches = check_observations(witness, [KEPT, Change(3, "c", "new")])
    assert breaches == ["revision 3 has two meanings: b=lost for ada, and c=new for the topic"]


def test_a_revision_is_found_whose_meanings_are_both_lost(seen):
    seen.writes.append(Write("bob", Change(3, "b", None), may_be_lost=True))
    assert check_observations(seen, TOPIC) == ["revision 3 has two meanings: b=lost for ada, and b=None for bob"]


@pytest.mark.parametrize(("revision", "witness"), [(1000, "the topic"), (3, "ada")])
def test_two_states_of_one_revision_are_found(seen, revision, witness):
    state = BEFORE_LOSS.state if revision == 1000 else AFTER_SKIP.state
    seen.listings.append(Listing("bob", revision, state))
    assert check_observations(seen, TOPIC) == [f"a list of bob at revision {revision} differs from {witness} in ['b']"]


def test_a_compare_with_a_lost_revision_must_fail():
    swap = Change(1001, "b", "swapped")
    (breach,) = check_observations(Observations(writes=[Write("bob", swap, compared=LOST)]), [KEPT, swap])
    assert breach == f"bob compared with {LOST}, and replaced None"


def test_a_compare_with_a_revision_that_has_survived_may_hold():
    swap = Change(1001, "a", "swapped")
    assert check_observations(Observations(writes=[Write("bob", swap, compared=KEPT)]), [KEPT, swap]) == []


def test_only_a_nemesis_may_lose_a_write(seen):
    seen.writes.append(Write("bob", Change(1002, "d", "late")))
    (breach,) = check_observations(seen, TOPIC)
    assert "of bob is not in the topic" in breach


@pytest.mark.parametrize("line", [Line(1000), Line(1001, (NEW,))], ids=["progress", "event"])
@pytest.mark.parametrize("is_ended", [False, True])
def test_a_watch_that_continues_with_a_lost_key_is_found(seen, line, is_ended):
    seen.caches.append(Cache("bob", BEFORE_LOSS, [line], is_ended))
    breaches = check_observations(seen, TOPIC)
    assert breaches == [f"a watch of bob has missed changes of ['b'], at revision {line.revision}"]


def test_a_watch_that_stays_silent_is_found(seen):
    seen.caches.append(Cache("bob", BEFORE_LOSS))
    assert check_observations(seen, TOPIC) == ["a watch of bob stays at revision 3, but the topic ends at 1001"]


def test_a_replica_that_keeps_a_lost_key_is_found():
    maps = {"right": {"a": KEPT, "c": NEW}, "wrong": {"a": KEPT, "b": LOST, "c": NEW}}
    assert check_final_maps(maps, TOPIC) == ["wrong differs from the topic in ['b']"]


def test_a_warning_or_a_skip_without_a_loss_is_found():
    statuses = {
        "calm": {"warnings": [{"reason": "RecordLost"}], "store": {"skippedTo": 0}},
        "earlier": {"warnings": [], "store": {}},
        "warning": {"warnings": [{"reason": "WritesLost"}], "store": {"skippedTo": 0}},
        "skipping": {"warnings": [], "store": {"skippedTo": 1000}},
    }
    assert [breach.split()[0] for breach in check_no_loss_reported(statuses)] == ["warning", "skipping"]
