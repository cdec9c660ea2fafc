"""Each zone's clients get help: by routing across zones, or by replicas."""

import pytest

from sharedlogkv_operator.core.autoscaler.decision import Limit, Rule
from sharedlogkv_operator.core.autoscaler.policy import Policy
from tests.support.operator.fleet import SETTLED, Fleet


def in_zones(zones, served, **policy):
    fleet = Fleet(len(zones), policy=Policy(**policy))
    fleet.set_each(zone=list(zones), served=served)
    return fleet


@pytest.mark.parametrize("zones", ["ab", "abc", "abbbbbbb"])
def test_readers_in_one_zone_are_routed_to_the_idle_replicas(zones):
    decision = in_zones(zones, [3_600.0] + [0.0] * (len(zones) - 1)).sync(4)
    assert (decision.rule, decision.desired, decision.state.is_cross_zone) == (Rule.CROSS_ZONE, len(zones), True)


def test_the_routing_returns_only_when_one_replica_was_enough_for_the_window():
    fleet = in_zones("ab", [3_600.0, 0.0])
    fleet.sync(4)
    fleet.set_all(served=1_800.0)
    assert fleet.sync(2 * SETTLED).state.is_cross_zone
    fleet.set_all(served=100.0)
    assert fleet.sync(60).state.is_cross_zone
    assert not fleet.sync(20).state.is_cross_zone


def test_readers_in_all_zones_get_replicas_and_stay_in_their_zones():
    decision = in_zones("aab", [1_800.0, 1_800.0, 3_600.0]).sync(4)
    assert (decision.rule, decision.desired, decision.state.is_cross_zone) == (Rule.READ_STEAL, 4, False)


@pytest.mark.parametrize(("maximum", "desired", "limit"), [(10, 4, None), (2, 2, Limit.MAXIMUM)])
def test_a_routing_that_the_user_has_chosen_stays_and_the_zone_gets_replicas(maximum, desired, limit):
    decision = in_zones("ab", [3_600.0, 0.0], is_routing_automatic=False, max_replicas=maximum).sync(4)
    assert (decision.desired, decision.limit, decision.state.is_cross_zone) == (desired, limit, False)


def test_a_zone_in_which_no_replica_starts_is_reported():
    fleet = in_zones("ab", [3_600.0, 0.0], is_routing_automatic=False)
    for _ in range(2 * SETTLED):
        fleet.apply(decision := fleet.sync(), serves=True, served=0.0, zone="b")
    assert (decision.rule, fleet.replicas) == (Rule.ZONE_BOUND, 6)


def test_a_scale_down_leaves_the_busy_zone_its_replicas():
    fleet = in_zones("aabb", [1_800.0, 1_800.0, 0.0, 0.0], is_routing_automatic=False)
    for _ in range(2 * SETTLED):
        fleet.apply(fleet.sync())
    assert [pod.zone for pod in fleet.pods.values()] == list("aab")


def test_an_idle_replica_in_one_zone_does_not_hold_back_the_help_for_another():
    assert in_zones("aabb", [3_600.0, 0.0, 3_900.0, 3_900.0], is_routing_automatic=False).sync(20).desired == 8


def test_the_leaders_work_in_one_zone_does_not_double_the_store():
    fleet = in_zones("ab", [1_900.0, 1_900.0])
    fleet.set_each(write_cpu=[0.25, 0.0])
    assert (fleet.sync(4).rule, fleet.sync(SETTLED).desired) == (Rule.CROSS_ZONE, 2)
