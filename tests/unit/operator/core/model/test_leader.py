"""Finding the leader, and the deletion costs of pods."""

from msgspec import structs

from sharedlogkv.api.status import Leader, LeaderStatus
from sharedlogkv_operator.core.model.leader import (
    LEADER_COST,
    Leadership,
    find_deletion_costs,
    find_leadership,
)
from sharedlogkv_operator.core.model.pods import PodView
from tests.support.operator.statuses import build_replica_status, follows, leads


def find_leader(views: dict[str, LeaderStatus]) -> Leadership:
    return find_leadership({name: build_replica_status(leader=view) for name, view in views.items()})


def pod(name: str, cost: str | None = None) -> PodView:
    return PodView(name, "10.0.0.1", is_ready=True, trouble="", deletion_cost=cost)


def test_the_replica_with_a_valid_lease_is_the_leader() -> None:
    found = find_leader({"a": follows("b", 7), "b": leads("b", 7), "c": follows("b", 7)})
    assert (found.leader, found.is_reported, found.refusal) == (Leader("b", 7), True, "")


def test_the_highest_term_wins() -> None:
    assert find_leader({"a": leads("a", 9), "b": leads("b", 7)}).leader == Leader("a", 9)


def test_followers_name_a_leader_that_does_not_answer() -> None:
    assert find_leader({"a": follows("b", 7), "c": follows(None)}).leader == Leader("b", 7)


def test_a_former_leader_overrules_its_followers() -> None:
    assert find_leader({"a": follows("b", 7), "b": follows("b", 7)}).leader is None


def test_a_leader_whose_lease_has_lapsed_does_not_lead() -> None:
    assert find_leader({"a": follows("b"), "b": structs.replace(leads("b"), lease_holds=False)}).leader is None


def test_no_answer_differs_from_no_leader() -> None:
    assert not find_leader({}).is_reported
    assert find_leader({"a": follows(None)}).is_reported


def test_a_refusal_by_kafka_is_reported() -> None:
    found = find_leader({"a": follows(None), "b": follows(None, refusal="not fenced")})
    assert found.refusal == "not fenced"


def test_the_deletion_cost_moves_to_the_new_leader() -> None:
    pods = [pod("a", LEADER_COST), pod("b"), pod("c")]
    assert find_deletion_costs(pods, Leader("b", 7)) == {"a": None, "b": LEADER_COST}


def test_correct_and_foreign_costs_are_kept() -> None:
    assert find_deletion_costs([pod("a", LEADER_COST), pod("b", "-5")], Leader("a", 7)) == {}


def test_no_cost_changes_while_no_leader_is_known() -> None:
    assert find_deletion_costs([pod("a", LEADER_COST)], None) == {}
