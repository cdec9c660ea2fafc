"""Scale-ups, their limits, and clients that do not move."""

import pytest

from sharedlogkv_operator.core.autoscaler.decision import Limit, Rule
from sharedlogkv_operator.core.autoscaler.observation import MeasuredStart
from sharedlogkv_operator.core.autoscaler.policy import Policy
from tests.support.operator.fleet import SETTLED, Fleet


def test_read_steal_scales_to_the_target_utilization() -> None:
    fleet = Fleet(2)
    fleet.sync(4)
    fleet.set_all(served=5_000.0, shed=1_000.0)
    decision = fleet.sync(10)
    # 12,000 requests a second take 2.4 CPU, and each replica has 0.75 - 0.2 for them.
    assert (decision.rule, decision.desired, decision.limit) == (Rule.READ_STEAL, 5, None)
    assert decision.message == (
        "reads need 2.40 CPU in total, and a replica has 0.55 of its 1 CPU for them: this takes 5 replicas"
    )


def test_a_small_shortage_must_last_half_a_minute() -> None:
    fleet = Fleet(4, served=2_500.0)
    fleet.sync(SETTLED)
    fleet.set_all(served=3_200.0)  # which takes 2.56 CPU, and 4.7 replicas
    assert {fleet.sync().desired for _ in range(6)} == {4}
    assert 5 in {fleet.sync().desired for _ in range(6)}


def test_a_brief_small_shortage_adds_no_replicas() -> None:
    fleet = Fleet(4, served=2_500.0)
    fleet.sync(SETTLED)
    for served in (3_200.0, 2_500.0) * 10:
        fleet.set_all(served=served)
        assert fleet.sync(2).desired == 4


def test_idle_cpu_adds_no_replicas_when_headroom_is_small() -> None:
    fleet = Fleet(1, appends=690.0, limit=0.1, served=0.4)
    assert {fleet.sync().desired for _ in range(20)} == {1}


def test_max_replicas_limits_a_scale_up() -> None:
    fleet = Fleet(2, policy=Policy(min_replicas=1, max_replicas=3), served=6_000.0)
    decision = fleet.sync(4)
    assert (decision.desired, decision.limit) == (3, Limit.MAXIMUM)
    fleet.apply(decision, serves=True, age=700.0, served=6_000.0)
    held = fleet.sync(4)
    assert (held.rule, held.desired, held.limit) == (Rule.READ_STEAL, 3, Limit.MAXIMUM)


def test_broker_egress_limits_a_scale_up() -> None:
    # Each replica fetches 2,000 records of 100 bytes a second.
    policy = Policy(min_replicas=1, max_broker_egress_bytes_per_second=650_000)
    decision = Fleet(2, policy=policy, served=6_000.0).sync(4)
    assert (decision.desired, decision.limit) == (3, Limit.EGRESS)


def test_the_scale_up_window_delays_a_scale_up() -> None:
    fleet = Fleet(2, policy=Policy(min_replicas=1, scale_up_window_seconds=30.0))
    fleet.sync(SETTLED)
    fleet.set_all(served=6_000.0)
    assert {fleet.sync().desired for _ in range(6)} == {2}
    assert fleet.sync(3).desired > 2


def test_catch_up_adds_replicas_only_as_far_as_fewer_reads_speed_it_up() -> None:
    policy = Policy(min_replicas=1, read_utilization=0.9, catch_up_seconds=10)
    fleet = Fleet(2, policy=policy, served=2_500.0, lag=120.0)
    decision = fleet.sync(4)
    # Reads take 1 CPU. Two replicas catch up by 3,000 records/s, and nine by 6,900. Both are too slow for 10 s, but a
    # tenth replica gains too little.
    assert (decision.rule, decision.desired) == (Rule.CATCH_UP, 9)
    assert "lag is 120.0 s, 240,000 records" in decision.message


@pytest.mark.parametrize(("youngest_start_seconds", "desired"), [(70, 9), (90, 2)])
def test_catch_up_adds_no_replica_that_would_start_after_the_others_have_caught_up(youngest_start_seconds, desired):
    """As above, two replicas need 80 s."""
    policy = Policy(min_replicas=1, read_utilization=0.9, catch_up_seconds=10)
    fleet = Fleet(2, policy=policy, served=2_500.0, lag=120.0)
    fleet.pods["store-1"].start = MeasuredStart(is_from_peer=False, seconds=1)
    fleet.pods["store-2"].start = MeasuredStart(is_from_peer=False, seconds=youngest_start_seconds)
    fleet.pods["store-2"].age = 1_000.0
    assert fleet.sync(4).desired == desired


def test_catch_up_holds_where_it_is_quick_enough() -> None:
    fleet = Fleet(2, lag=20.0, lag_slope=-0.5, served=500.0)
    decision = fleet.sync(4)
    assert (decision.rule, decision.desired) == (Rule.CATCH_UP, 2)


def test_catch_up_adds_nothing_where_there_are_no_reads_to_share() -> None:
    fleet = Fleet(2, lag=600.0, lag_slope=-1.0, served=0.0, serve_cpu=0.001)
    decision = fleet.sync(4)
    assert (decision.rule, decision.desired) == (Rule.CATCH_UP, 2)


def scaled_up(*, reads: float = 4_000.0, **newcomers: float) -> Fleet:
    """Returns a fleet scaled up from two replicas with `reads` each. `newcomers` is the load of the new pods."""
    fleet = Fleet(2, served=reads)
    fleet.apply(fleet.sync(4), serves=True, age=1.0, **newcomers)
    return fleet


def test_clients_that_do_not_move_are_reported_and_one_idle_replica_waits_for_them() -> None:
    fleet = scaled_up(served=0.0)
    assert (fleet.replicas, fleet.sync(3).rule) == (4, Rule.REBALANCING)
    counts = []
    for _ in range(300):
        fleet.apply(decision := fleet.sync())
        counts.append(fleet.replicas)
    assert counts == [4] * counts.index(3) + [3] * counts.count(3)
    assert counts.index(3) >= 60, "the scale-down window"
    assert decision.rule is Rule.INEFFECTIVE
    assert {"store-1", "store-2"} < set(fleet.pods)
    fleet.set_all(served=4_000.0)
    assert fleet.sync().desired > 3, "a later scale-up is still possible"


def test_a_scale_up_that_helped_stays() -> None:
    fleet = scaled_up(served=2_000.0)
    count = fleet.replicas
    fleet.set_all(served=8_000.0 / count)
    assert {fleet.sync().desired for _ in range(20)} == {count}


def test_sticky_clients_do_not_turn_the_old_replicas_into_stragglers() -> None:
    fleet = scaled_up(reads=7_000.0, served=0.0)
    assert fleet.replicas > 4, "most are new"
    for number, slope in ((1, 0.3), (2, 0.4)):
        fleet.pods[f"store-{number}"].lag, fleet.pods[f"store-{number}"].lag_slope = 20.0, slope
    decisions = [fleet.sync() for _ in range(20)]
    assert Rule.STRAGGLER not in {decision.rule for decision in decisions}
    assert (decisions[-1].rule, decisions[-1].desired) == (Rule.INEFFECTIVE, fleet.replicas)


def test_a_stuck_scale_up_blocks_a_replacement_for_ten_minutes_at_most() -> None:
    fleet = scaled_up(served=0.0)
    for name, pod in fleet.pods.items():
        pod.is_ready = name in ("store-1", "store-2")
    count = fleet.replicas
    fleet.pods["store-2"].lag, fleet.pods["store-2"].served = 20.0, 2_500.0
    assert {fleet.sync().rule for _ in range(119)} == {Rule.BOOTING}
    surge = next(decision for decision in (fleet.sync() for _ in range(5)) if decision.desired != count)
    assert (surge.rule, surge.desired) == (Rule.STRAGGLER, count + 1)


def test_a_scale_up_during_which_load_grew_is_not_blamed_for_it() -> None:
    fleet = scaled_up()
    fleet.set_all(served=4_400.0)
    assert fleet.sync(7).rule is not Rule.INEFFECTIVE


@pytest.mark.parametrize("count", [1, 2, 3, 5])
@pytest.mark.parametrize("served", [0.0, 200.0])
def test_writes_that_saturate_every_replica_add_none(count, served):
    fleet = Fleet(count, policy=Policy(min_replicas=count), served=served)
    fleet.sync(SETTLED)
    fleet.set_all(writes=5_000.0, write_cpu=0.75)
    decisions = [fleet.sync() for _ in range(120)]
    assert ({each.desired for each in decisions}, decisions[-1].rule) == ({count}, Rule.WRITE_BOUND)


def test_the_work_of_the_leader_takes_its_room_for_reads():
    fleet = Fleet(2, served=2_500.0)
    assert fleet.sync(SETTLED).desired == 2
    fleet.set_each(write_cpu=[0.5, 0.0], served=[1_300.0, 3_700.0])
    assert fleet.sync(20).desired == 3


def test_saturated_replicas_get_help_at_the_highest_target_utilization():
    assert Fleet(2, policy=Policy(read_utilization=0.95), served=3_900.0).sync(SETTLED).desired == 3


@pytest.mark.parametrize("load", [{"occupancy": 0.95}, {"refused": 2.0, "occupancy": 0.85}])
def test_full_replicas_get_help_without_any_read(load):
    decision = Fleet(2, served=0.0, **load).sync(10)
    assert (decision.rule, decision.desired > 2) == (Rule.CONNECTIONS, True)


@pytest.mark.parametrize("load", [{"served": 6_000.0}, {"occupancy": 1.0}, {"lag": 600.0}], ids=str)
@pytest.mark.parametrize("syncs_before", [0, SETTLED])
def test_the_scale_up_window_holds_for_every_cause_and_after_a_restart(load, syncs_before):
    fleet = Fleet(2, policy=Policy(scale_up_window_seconds=200.0))
    if syncs_before:
        fleet.sync(syncs_before)
    fleet.set_all(**load)
    assert {fleet.sync().desired for _ in range(40)} == {2}
    assert fleet.sync(2).desired > 2


def test_a_peak_that_ends_within_the_window_adds_nothing_afterwards():
    fleet = Fleet(2, policy=Policy(scale_up_window_seconds=130.0))
    fleet.sync(SETTLED)
    for served, syncs in ((20_000.0, 24), (1_000.0, 60)):
        fleet.set_all(served=served)
        assert {fleet.sync().desired for _ in range(syncs)} == {2}


def test_a_burst_of_refused_connections_that_is_over_adds_no_replica():
    assert Fleet(2, refused=1.0).sync(10).desired == 2


@pytest.mark.parametrize("room", ["occupancy", "user_occupancy"])
def test_an_idle_replica_without_room_for_connections_holds_back_no_scale_up(room):
    fleet = Fleet(2)
    fleet.set_each(served=[7_000.0, 0.0], **{room: [0.5, 0.9]})
    assert fleet.sync(10).desired > 2
