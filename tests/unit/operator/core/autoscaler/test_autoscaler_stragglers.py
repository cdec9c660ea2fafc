"""The replacement of a single lagging replica."""

from dataclasses import replace

import pytest

from sharedlogkv_operator.core.autoscaler.decision import Rule
from sharedlogkv_operator.core.autoscaler.policy import Policy
from tests.support.operator.fleet import SETTLED, Fleet


def straggling() -> Fleet:
    """Returns three replicas. The second has just begun to lag."""
    fleet = Fleet(3, policy=Policy(min_replicas=1, max_replicas=3))
    fleet.sync(SETTLED)
    fleet.pods["store-2"].lag, fleet.pods["store-2"].lag_slope, fleet.pods["store-2"].applied = 20.0, 0.5, 1_000.0
    return fleet


def test_a_straggler_is_removed_after_its_replacement_is_ready() -> None:
    fleet = straggling()
    watched = fleet.sync(3)
    assert (watched.rule, watched.desired) == (Rule.STRAGGLER, 3)
    surge = fleet.sync()
    assert (surge.rule, surge.desired) == (Rule.STRAGGLER, 4), "one above the maximum, as in a rollout"
    fleet.apply(surge)
    assert fleet.sync().rule is Rule.BOOTING
    newcomer = next(pod for pod in fleet.pods.values() if not pod.is_ready)
    newcomer.is_ready = True
    swap = fleet.sync()
    assert (swap.rule, swap.desired, swap.removal_order) == (Rule.STRAGGLER, 3, ("store-2",))
    fleet.apply(swap)
    fleet.sync()
    assert fleet.state.replacement is None
    assert fleet.sync(10).rule is Rule.STEADY


def test_a_straggler_with_unresumable_streams_is_left_to_a_person() -> None:
    fleet = straggling()
    fleet.pods["store-2"].unresumable_streams = 1
    held = fleet.sync(20)
    assert (held.rule, held.desired) == (Rule.STRAGGLER, 3)
    assert held.message.endswith("delete the pod to replace it anyway")


def test_a_straggler_that_gets_an_unresumable_stream_during_its_replacement_stays() -> None:
    fleet = straggling()
    fleet.apply(fleet.sync(4), serves=True)
    fleet.pods["store-2"].unresumable_streams = 1
    cancelled = fleet.sync()
    assert (cancelled.desired, cancelled.removal_order[-1], cancelled.state.replacement) == (3, "store-2", None)


def test_a_straggler_with_flapping_readiness_is_replaced() -> None:
    fleet = straggling()
    slow = fleet.pods["store-2"]
    rules = []
    for is_ready in (True, True, True, False, False):
        slow.is_ready = is_ready
        rules.append(fleet.sync().rule)
    assert rules[:3] == [Rule.STRAGGLER] * 3
    assert rules[-1] is not Rule.STRAGGLER
    slow.is_ready = True
    assert fleet.sync().desired == 4


@pytest.mark.parametrize("count", [2, 3, 4])
def test_a_throttled_replica_is_a_straggler_and_not_write_bound(count: int) -> None:
    # 20,000 records/s are written. A replica can apply 36,000 at 0.1 CPU, and very few at 0.012 CPU.
    fleet = Fleet(count, policy=Policy(min_replicas=count), appends=20_000.0, limit=0.1, apply_cpu=0.055, served=0.0)
    fleet.sync(SETTLED)
    slow = fleet.pods["store-2"]
    slow.limit, slow.apply_cpu, slow.applied, slow.lag_slope = 0.012, 0.008, 2_000.0, 0.9
    rules = set()
    while (surge := fleet.sync()).desired == count:
        rules.add(surge.rule)
    assert rules == {Rule.STEADY, Rule.STRAGGLER}
    assert (surge.rule, surge.desired) == (Rule.STRAGGLER, count + 1)
    fleet.apply(surge, serves=True, limit=0.1, apply_cpu=0.055, served=0.0)
    assert fleet.sync().removal_order == ("store-2",)


@pytest.mark.parametrize(("maximum", "rule"), [(4, Rule.READ_STEAL), (2, Rule.STRAGGLER)])
def test_read_overload_causes_a_scale_up_instead_of_a_replacement(maximum: int, rule: Rule) -> None:
    """At the maximum count, the lagging replica is replaced despite the overload."""
    fleet = Fleet(2, served=3_400.0, policy=Policy(min_replicas=1, max_replicas=maximum))
    fleet.pods["store-2"].lag, fleet.pods["store-2"].lag_slope = 6.0, 0.3
    decisions = [fleet.sync() for _ in range(12)]
    assert next(decision.rule for decision in decisions if decision.desired != 2) is rule


def test_the_next_straggler_has_to_wait() -> None:
    fleet = straggling()
    fleet.sync(3)
    fleet.apply(fleet.sync(), serves=True)
    fleet.apply(fleet.sync())
    fleet.sync()
    fleet.pods["store-3"].lag, fleet.pods["store-3"].lag_slope = 20.0, 0.5
    assert {fleet.sync().desired for _ in range(35)} == {3}
    assert 4 in {fleet.sync().desired for _ in range(3)}


def test_a_straggler_that_leads_stays() -> None:
    fleet = straggling()
    fleet.pods["store-2"].is_leader = True
    decision = fleet.sync(20)
    assert (decision.rule, decision.desired) == (Rule.STRAGGLER, 3)
    assert "transfer the leadership" in decision.message


def test_the_replacement_is_cancelled_if_the_straggler_becomes_leader() -> None:
    fleet = straggling()
    fleet.apply(fleet.sync(4), serves=True)
    fleet.pods["store-2"].is_leader = True
    decision = fleet.sync()
    assert (decision.rule, decision.desired, decision.state.replacement) == (Rule.STRAGGLER, 3, None)
    assert decision.removal_order[-1] == "store-2"
    assert "became the leader" in decision.message


def test_a_replica_that_catches_up_is_no_straggler() -> None:
    fleet = straggling()
    fleet.set_all(lag_slope=-1.0)
    fleet.pods["store-2"].lag = 60.0
    assert {fleet.sync().desired for _ in range(10)} == {3}


def test_a_replacement_that_never_becomes_ready_is_cancelled() -> None:
    fleet = straggling()
    fleet.apply(fleet.sync(4))
    decision = fleet.sync(122)
    assert decision.state.replacement is None
    assert decision.desired == 3


def test_the_replacement_ends_if_the_straggler_disappears() -> None:
    fleet = straggling()
    fleet.apply(fleet.sync(4), serves=True)
    fleet.pods["successor"] = fleet.pods.pop("store-2")  # the Deployment makes another at once
    decision = fleet.sync()
    assert (decision.rule, decision.desired, decision.state.replacement) == (Rule.STRAGGLER, 3, None)


def test_the_replacement_is_cancelled_if_the_wrong_pod_was_removed() -> None:
    fleet = straggling()
    fleet.apply(fleet.sync(4), serves=True)
    swap = fleet.sync()
    assert swap.removal_order == ("store-2",)
    fleet.apply(replace(swap, removal_order=("store-1",)))
    assert "to terminate" in fleet.sync(12).message
    assert fleet.state.replacement is not None
    decision = fleet.sync()
    assert (decision.rule, decision.desired, decision.state.replacement) == (Rule.STRAGGLER, 3, None)
    fleet.set_all(lag=0.0, lag_slope=0.0)
    assert fleet.sync(10).rule is Rule.STEADY


def test_a_replacement_waits_for_the_scale_up_window() -> None:
    fleet = straggling()
    fleet.policy = replace(fleet.policy, scale_up_window_seconds=100.0)
    assert {fleet.sync().desired for _ in range(20)} == {3}
    assert fleet.sync().desired == 4
