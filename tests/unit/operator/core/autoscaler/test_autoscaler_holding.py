"""The rules that keep the count: the load is steady or unknown, or more replicas would not help."""

import pytest

from sharedlogkv_operator.core.autoscaler.decision import Rule
from sharedlogkv_operator.core.autoscaler.observation import MeasuredStart, Observation
from sharedlogkv_operator.core.autoscaler.policy import Policy
from sharedlogkv_operator.core.autoscaler.rules import decide
from sharedlogkv_operator.core.autoscaler.state import State
from tests.support.operator.fleet import EPOCH, SETTLED, Fleet, Pod


def test_a_store_that_keeps_up_is_left_alone() -> None:
    decision = Fleet(2).sync(SETTLED)
    assert (decision.rule, decision.desired, decision.limit) == (Rule.STEADY, 2, None)


@pytest.mark.parametrize(("replicas", "desired"), [(1, 2), (2, 2), (10, 10), (12, 10)])
def test_out_of_bounds_goes_to_the_bound_at_once_with_or_without_metrics(replicas: int, desired: int) -> None:
    fleet = Fleet(replicas, policy=Policy(min_replicas=2, max_replicas=10))
    fleet.set_all(is_reported=False)
    assert fleet.sync().desired == desired


def test_nothing_is_decided_in_the_first_seconds() -> None:
    fleet = Fleet(2, served=6_000.0)
    assert [fleet.sync().rule for _ in range(3)] == [Rule.METRICS_UNAVAILABLE] * 3
    assert fleet.sync().rule is Rule.READ_STEAL


def test_the_count_holds_when_over_a_third_of_the_metrics_are_missing() -> None:
    fleet = Fleet(6, served=6_000.0)
    fleet.sync(4)
    fleet.pods["store-1"].is_reported = fleet.pods["store-2"].is_reported = False
    assert fleet.sync().rule is Rule.READ_STEAL, "a third is not more than a third"
    fleet.pods["store-3"].is_reported = False
    decision = fleet.sync()
    assert (decision.rule, decision.desired) == (Rule.METRICS_UNAVAILABLE, 6)
    assert "3 of 6 ready replicas do not report their load: store-1" in decision.message


def test_missing_metrics_never_take_a_replica_away() -> None:
    fleet = Fleet(5, served=10.0)
    fleet.set_all(is_reported=False)
    assert all(fleet.sync().desired == 5 for _ in range(SETTLED))


def test_booting_holds_the_count_and_ignores_the_lag_of_new_replicas() -> None:
    fleet = Fleet(3)
    fleet.pods["store-3"] = Pod(is_ready=False, age=0.0, uptime=1.0, lag=300.0)
    decision = fleet.sync(6)
    assert (decision.rule, decision.desired) == (Rule.BOOTING, 3)
    assert decision.message.startswith("2 of 3 replicas ready")


def test_booting_allows_a_scale_up_if_the_reads_need_even_more_replicas() -> None:
    fleet = Fleet(3, served=6_000.0)
    fleet.pods["store-3"] = Pod(is_ready=False, age=0.0, uptime=1.0)
    decision = fleet.sync(6)
    assert decision.rule is Rule.READ_STEAL
    assert decision.desired > 3


@pytest.mark.parametrize(
    ("peer_seconds", "log_seconds", "has_donor", "is_running", "wait_seconds"),
    [
        pytest.param(None, None, False, False, 600, id="an earlier release"),
        pytest.param(5, 300, True, False, 120, id="a quick start from a peer"),
        pytest.param(50, 300, True, False, 150, id="a slow start from a peer"),
        pytest.param(5, 300, False, False, 900, id="no donor"),
        pytest.param(None, 60, True, False, 180, id="no start from a peer yet"),
        pytest.param(5, 300, True, True, 900, id="a running replica may have fallen back"),
        pytest.param(5, 5, True, True, 600, id="the store may have grown"),
        pytest.param(None, 36_000, True, False, 1800, id="a start that has waited for a node or for Kafka"),
    ],
)
def test_booting_ends_after_a_time_that_follows_the_measured_starts(
    peer_seconds, log_seconds, has_donor, is_running, wait_seconds
) -> None:
    fleet = Fleet(3)
    fleet.has_donor = has_donor
    fleet.pods["store-1"].start = log_seconds and MeasuredStart(is_from_peer=False, seconds=log_seconds)
    fleet.pods["store-2"].start = peer_seconds and MeasuredStart(is_from_peer=True, seconds=peer_seconds)
    fleet.pods["store-3"] = Pod(is_ready=False, age=0.0, uptime=1.0, is_first_run=is_running)
    assert fleet.sync(wait_seconds // 5 - 1).rule is Rule.BOOTING
    assert fleet.sync(2).rule is not Rule.BOOTING


def test_a_store_without_ready_replicas_is_booting() -> None:
    fleet = Fleet(3)
    fleet.set_all(is_ready=False)
    assert fleet.sync(SETTLED).rule is Rule.BOOTING
    assert decide(Observation(2, ()), Policy(), State(), now=EPOCH).rule is Rule.BOOTING


def test_apply_stalled_is_no_reason_for_more_replicas() -> None:
    fleet = Fleet(3)
    fleet.sync(6)
    fleet.set_all(applied=0.0, lag=20.0, lag_slope=1.0)
    decision = fleet.sync(6)
    assert (decision.rule, decision.desired) == (Rule.APPLY_STALLED, 3)
    assert "check the brokers" in decision.message


def test_fetch_bound_blames_the_brokers() -> None:
    fleet = Fleet(3)
    fleet.sync(6)
    fleet.set_all(applied=500.0, lag=6.0, lag_slope=0.5)
    decision = fleet.sync(3)
    assert (decision.rule, decision.desired) == (Rule.FETCH_BOUND, 3)
    assert "lag is 13.5 s and grows while replicas use 26% of their CPU" in decision.message


def test_write_bound_reports_the_capacity_and_the_needed_cpu() -> None:
    fleet = Fleet(3, appends=9_500.0, lag=20.0, lag_slope=0.3, served=40.0)
    decision = fleet.sync(10)
    assert (decision.rule, decision.desired) == (Rule.WRITE_BOUND, 3)
    assert decision.message.startswith(
        "writes of 9,500 records/s need 95% of the 1 CPU of store-1: more replicas can't"
    )
    assert decision.message.endswith("split the store")


@pytest.mark.parametrize(("served", "rule", "desired"), [(900.0, Rule.WRITE_BOUND, 3), (1_800.0, Rule.READ_STEAL, 6)])
def test_the_count_follows_the_reads_although_records_take_the_target_utilization(served, rule, desired) -> None:
    decision = Fleet(3, appends=7_200.0, served=served).sync(10)
    assert (decision.rule, decision.desired) == (rule, desired)


def test_a_wait_for_the_cpu_is_not_blamed_on_the_brokers() -> None:
    fleet = Fleet(3, appends=6_000.0, served=0.0, lag=6.0, lag_slope=0.5)
    fleet.set_all(applied=3_000.0, cpu_wait=0.69)
    decision = fleet.sync(10)
    assert (decision.rule, decision.desired) == (Rule.WRITE_BOUND, 3)
    assert decision.message.endswith("the nodes are busy, so raise the CPU request")


@pytest.mark.parametrize("zones", [["", ""], ["a", "b"]])
def test_one_heavy_connection_is_named_and_changes_neither_count_nor_routing(zones) -> None:
    fleet = Fleet(2, policy=Policy())
    fleet.set_each(served=[3_950.0, 0.0], heaviest_share=[1.0, 0.0], zone=zones)
    decision = fleet.sync(SETTLED)
    assert (decision.rule, decision.desired, decision.state.is_cross_zone) == (Rule.HEAVY_CONNECTION, 2, False)
    assert decision.message.startswith("store-1 uses 100% of its CPU, and one connection causes 100%")


def test_pinned_load_is_named_and_adds_no_replica() -> None:
    fleet = Fleet(2, policy=Policy(), served=3_950.0)
    fleet.set_all(pinned_share=0.95)
    decisions = [fleet.sync() for _ in range(SETTLED)]
    assert ({decision.desired for decision in decisions}, decisions[-1].rule) == ({2}, Rule.PINNED_LOAD)
    assert "clients that can't be moved safely cause 95% of its reads" in decisions[-1].message


def test_a_lag_beside_pinned_load_adds_no_replica() -> None:
    fleet = Fleet(3, policy=Policy(), served=4_000.0)
    fleet.set_all(pinned_share=1.0, lag=20.0, lag_slope=0.2)
    assert {fleet.sync().desired for _ in range(2 * SETTLED)} == {3}


def test_the_load_beside_the_pinned_one_adds_replicas() -> None:
    fleet = Fleet(2, policy=Policy(), served=3_950.0)
    fleet.set_all(pinned_share=0.6)
    assert fleet.sync(SETTLED).desired > 2


def surging(*, served: float) -> Fleet:
    """Returns two replicas at the start of a write surge of twice their capacity."""
    fleet = Fleet(2, served=served)
    fleet.sync(SETTLED)
    fleet.appends = 20_000.0
    fleet.set_all(applied=7_000.0, lag_slope=0.6)
    return fleet


def test_a_short_write_surge_adds_no_replicas() -> None:
    fleet = surging(served=1_500.0)
    assert {fleet.sync().rule for _ in range(5)} <= {Rule.STEADY, Rule.WRITE_BOUND}
    fleet.appends = 2_000.0
    fleet.set_all(applied=2_000.0, lag=0.0, lag_slope=0.0)
    assert all(fleet.sync().desired == 2 for _ in range(40))


def test_a_long_write_surge_spreads_the_reads_and_then_holds() -> None:
    fleet = surging(served=1_500.0)
    for _ in range(30):
        fleet.apply(fleet.sync(), serves=True)
        fleet.set_all(served=3_000.0 / fleet.replicas, applied=10_000 - 6_000 / fleet.replicas, lag=30.0)
    # Reads take 0.6 CPU. Each of two replicas applies 7,000 records/s, each of six 9,000. A seventh gains too little.
    held = [fleet.sync() for _ in range(20)]
    assert {(decision.rule, decision.desired) for decision in held} == {(Rule.WRITE_BOUND, 6)}


def test_a_long_write_surge_without_reads_adds_no_replicas() -> None:
    fleet = surging(served=0.0)
    assert {fleet.sync().desired for _ in range(60)} == {2}


def test_one_saturated_replica_is_reported_although_none_is_idle() -> None:
    fleet = Fleet(4, policy=Policy(moves_clients=False))
    fleet.set_each(served=[3_900.0, 1_500.0, 1_500.0, 1_500.0])
    decision = fleet.sync(10)
    assert decision.rule is Rule.INEFFECTIVE
    assert "set spec.service.moveClients to true" in decision.message


def test_stuck_clients_are_no_longer_reported_once_their_replica_has_room() -> None:
    fleet = Fleet(2, policy=Policy())
    for served, rule in ((3_600.0, Rule.INEFFECTIVE), (2_600.0, Rule.STEADY)):
        fleet.set_each(served=[served, 0.0])
        assert fleet.sync(15).rule is rule


def test_a_busy_leader_does_not_hide_slow_brokers() -> None:
    fleet = Fleet(2, lag=6.0, lag_slope=0.5)
    fleet.set_each(applied=[500.0, 500.0], write_cpu=[0.4, 0.0])
    assert fleet.sync(6).rule is Rule.FETCH_BOUND
