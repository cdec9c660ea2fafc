"""Scale-downs and the order in which pods are removed."""

import pytest

from sharedlogkv_operator.core.autoscaler.decision import Rule
from sharedlogkv_operator.core.autoscaler.policy import Policy
from sharedlogkv_operator.core.autoscaler.state import State
from tests.support.operator.fleet import SETTLED, Fleet


def test_down_takes_one_at_a_time_after_the_window() -> None:
    fleet = Fleet(5, served=1_000.0)
    falls = []
    for sync in range(200):
        decision = fleet.sync()
        if decision.desired != fleet.replicas:
            falls.append((sync, fleet.replicas, decision.desired, decision.rule))
            fleet.apply(decision)
            fleet.set_all(served=5_000.0 / fleet.replicas)
    # 5,000 requests take 1 CPU: with the reserve 2 replicas are enough.
    assert [(before, after) for _, before, after, _ in falls] == [(5, 4), (4, 3), (3, 2)]
    assert {rule for *_, rule in falls} == {Rule.DOWN}
    assert falls[0][0] >= 59, "the window"
    assert falls[1][0] - falls[0][0] >= 6, "the period"


def test_down_keeps_a_reserve() -> None:
    # 5,400 requests take 1.08 CPU, which 2 replicas would just take.
    fleet = Fleet(3, served=5_400.0 / 3)
    assert {fleet.sync().desired for _ in range(SETTLED)} == {3}


def test_down_waits_while_any_replica_lags() -> None:
    fleet = Fleet(5, served=10.0)
    fleet.set_all(lag=3.0)
    fleet.pods["store-1"].lag = 6.0
    assert {fleet.sync().desired for _ in range(SETTLED)} == {5}


@pytest.mark.parametrize("free", ["store-1", "store-2", "store-3"])
def test_down_removes_a_pod_without_unresumable_streams(free) -> None:
    fleet = Fleet(3, served=10.0)
    fleet.set_all(unresumable_streams=1)
    held = fleet.sync(SETTLED)
    assert (held.rule, held.desired) == (Rule.UNRESUMABLE_STREAMS, 3)
    fleet.pods[free].unresumable_streams = 0
    decision = fleet.sync()
    assert (decision.desired, decision.removal_order[0]) == (2, free)


def test_the_streams_of_the_fullest_zone_do_not_keep_the_pods_of_another() -> None:
    fleet = Fleet(5, policy=Policy(), served=10.0)
    fleet.set_each(zone=list("aaabb"), unresumable_streams=[1, 1, 1, 1, 0])
    decision = next(each for each in (fleet.sync() for _ in range(SETTLED)) if each.desired != 5)
    assert (decision.desired, decision.removal_order[0]) == (4, "store-5")


@pytest.mark.parametrize("silent", ["store-1", "store-3"])
def test_a_ready_pod_without_metrics_may_have_streams_and_is_removed_last(silent) -> None:
    fleet = Fleet(3, policy=Policy(max_replicas=2), served=10.0)
    fleet.pods[silent].is_reported = False
    decision = fleet.sync()
    assert (decision.desired, decision.removal_order[-1]) == (2, silent)


def test_a_lower_maximum_removes_a_pod_with_unresumable_streams() -> None:
    fleet = Fleet(3, policy=Policy(max_replicas=2), served=10.0)
    fleet.set_all(unresumable_streams=1)
    assert fleet.sync().desired == 2


def test_down_ends_at_the_minimum() -> None:
    fleet = Fleet(2, policy=Policy(min_replicas=2), served=1.0)
    assert {fleet.sync().desired for _ in range(SETTLED)} == {2}


def test_a_restarted_operator_waits_a_whole_window_before_scaling_down() -> None:
    fleet = Fleet(5, served=10.0)
    fleet.sync(58)
    fleet.state = State()
    assert {fleet.sync().desired for _ in range(59)} == {5}
    assert fleet.sync(2).desired == 4


def test_the_youngest_pod_is_removed_first_and_the_leader_last() -> None:
    fleet = Fleet(4, served=10.0)
    fleet.pods["store-1"].is_leader = True
    fleet.pods["store-3"].age = 5_000.0
    fleet.pods["store-4"].age = 100.0
    removal_order = next(decision.removal_order for decision in iter(fleet.sync, None) if decision.removal_order)
    assert removal_order == ("store-4", "store-2", "store-3", "store-1")


@pytest.mark.parametrize("room", ["occupancy", "user_occupancy"])
@pytest.mark.parametrize(("watchers", "desired"), [(125, 3), (60, 2)])
def test_down_leaves_room_for_the_connections(room, watchers, desired):
    fleet = Fleet(3, served=0.0, **{room: watchers / 3 / 50})
    assert min(fleet.sync().desired for _ in range(SETTLED)) == desired


@pytest.mark.parametrize("place", ["zone", "node"])
@pytest.mark.parametrize("leader", range(1, 7))
def test_every_scale_down_keeps_the_spread(place, leader):
    fleet = Fleet(6, policy=Policy(min_replicas=1, max_replicas=3), served=10.0)
    fleet.set_each(age=[900.0, 800.0, 700.0, 600.0, 500.0, 400.0], **{place: list("aaabbc")})
    fleet.pods[f"store-{leader}"].is_leader = True
    fleet.apply(fleet.sync())
    assert sorted(getattr(pod, place) for pod in fleet.pods.values()) == list("abc")
    assert f"store-{leader}" in fleet.pods


def test_down_waits_a_whole_window_after_an_outage_of_the_metrics():
    fleet = Fleet(5, served=10.0)
    fleet.sync(5)
    fleet.set_all(is_reported=False)
    fleet.sync(SETTLED)
    fleet.set_all(is_reported=True)
    assert {fleet.sync().desired for _ in range(59)} == {5}
    assert fleet.sync(2).desired == 4


@pytest.mark.parametrize(
    "columns",
    [
        pytest.param({"served": [3_600.0, 0.0, 0.0], "occupancy": [0.7] * 3}, id="stuck clients"),
        pytest.param({"refused": [1.0, 0.0, 0.0], "occupancy": [1.0, 0.1, 0.1]}, id="a full replica"),
        pytest.param({"served": [2_550.0, 1_250.0, 1_300.0], "zone": list("abc")}, id="the clients of a lost zone"),
    ],
)
def test_no_scale_down_that_the_next_scale_up_would_undo(columns):
    fleet = Fleet(3)
    fleet.set_each(**columns)
    assert {fleet.sync().desired for _ in range(2 * SETTLED)} == {3}
