"""Compares the autoscaler with other autoscalers in every simulated scenario and for every seed."""

from pathlib import Path

import pytest

from sharedlogkv_operator.core.autoscaler.decision import Rule
from sharedlogkv_operator.core.autoscaler.model import SLOW_RECORD_SECONDS
from sharedlogkv_operator.core.autoscaler.needs import NOISE_WINDOW_SECONDS
from sharedlogkv_operator.core.autoscaler.rules import WARM_UP_SECONDS
from tests.autoscaler.__main__ import bounds, result
from tests.autoscaler.clients import ZONES
from tests.autoscaler.foresight import BOOT_SECONDS, CATCH_UP_SECONDS
from tests.autoscaler.report import OURS, SEEDS, draw, render_table
from tests.autoscaler.scalers import SYNC_SECONDS, Ours, Restarted
from tests.autoscaler.scenarios import SCALERS, SCENARIOS, Scenario, play
from tests.autoscaler.world import REQUEST_COST

pytestmark = pytest.mark.slow

SIMULATION = Path(__file__).parents[1] / "autoscaler"
OTHERS = tuple(scaler for scaler in SCALERS if scaler != OURS)
WRITE_SURGE = "write surge above the ceiling"


each_seed = pytest.mark.parametrize("seed", SEEDS)
each_scenario = pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.name)


@each_seed
@each_scenario
def test_the_lag_bound_is_kept_with_a_boot_to_spare(scenario: Scenario, seed: int) -> None:
    assert result(scenario.name, OURS, seed).late_seconds <= (
        bounds(scenario.name, seed).least_late_seconds + CATCH_UP_SECONDS
    )


@each_seed
@each_scenario
def test_others_lag_less_only_above_the_apply_ceiling_and_with_twice_the_pods(scenario: Scenario, seed: int) -> None:
    """The tolerance is one start of a replica, because an autoscaler may take one more step by chance."""
    ours = result(scenario.name, OURS, seed)
    for other in OTHERS:
        theirs = result(scenario.name, other, seed)
        if ours.late_seconds > theirs.late_seconds + BOOT_SECONDS:
            assert scenario.name == WRITE_SURGE, other
            assert theirs.pod_minutes > 2 * ours.pod_minutes, other


@each_seed
def test_above_the_apply_ceiling_even_foresight_is_slower_with_half_the_pods(seed: int) -> None:
    known = bounds(WRITE_SURGE, seed)
    for other in OTHERS:
        theirs = result(WRITE_SURGE, other, seed)
        assert known.least_late_within(theirs.pod_minutes / 2) > theirs.late_seconds, other


@each_seed
def test_above_the_apply_ceiling_foresight_with_as_many_pods_is_hardly_quicker(seed: int) -> None:
    """A surge adds replicas after a minute, when the slow average has risen. They then need time to start.

    Until then, each of two replicas applies 2,000 records/s less than each of six or seven would. After the surge, the
    replicas catch up by 6,900 records/s.
    """
    ours = result(WRITE_SURGE, OURS, seed)
    least = bounds(WRITE_SURGE, seed).least_late_within(ours.pod_minutes)
    assert ours.late_seconds <= least + (SLOW_RECORD_SECONDS + BOOT_SECONDS) * 2_000 / 6_900


@each_seed
@each_scenario
def test_others_that_need_fewer_pods_lag_longer_or_refuse_more(scenario: Scenario, seed: int) -> None:
    ours = result(scenario.name, OURS, seed)
    for other in OTHERS:
        theirs = result(scenario.name, other, seed)
        if theirs.pod_minutes < ours.pod_minutes:
            assert theirs.late_seconds > ours.late_seconds or theirs.shed > ours.shed, other


@each_seed
@pytest.mark.parametrize("other", OTHERS)
def test_over_all_scenarios_others_waste_at_least_twice_as_much(other: str, seed: int) -> None:
    """Waste is the pod-minutes above foresight with the same reserve."""
    ours, theirs = (
        sum(max(0, bounds(each.name, seed).waste(result(each.name, scaler, seed))) for each in SCENARIOS)
        for scaler in (OURS, other)
    )
    assert ours <= theirs / 2


@each_seed
@each_scenario
def test_others_that_keep_the_lag_bound_use_twice_the_pods_unless_half_is_infeasible(
    scenario: Scenario, seed: int
) -> None:
    ours, known = result(scenario.name, OURS, seed).pod_minutes, bounds(scenario.name, seed)
    for other in OTHERS:
        theirs = result(scenario.name, other, seed)
        if known.is_kept(theirs) and theirs.pod_minutes / 2 >= known.foreseen.pod_minutes:
            assert ours <= theirs.pod_minutes / 2, other


@each_seed
def test_foresight_saves_at_most_a_seventh_in_total_and_a_replica_per_zone_in_each_scenario(seed: int) -> None:
    """Without foresight, replicas stay for the stabilization window. And each zone needs a whole number of them."""
    ours = [result(each.name, OURS, seed) for each in SCENARIOS]
    wastes = [bounds(each.name, seed).waste(found) for each, found in zip(SCENARIOS, ours, strict=True)]
    assert sum(wastes) <= sum(found.pod_minutes for found in ours) / 7
    for scenario, waste in zip(SCENARIOS, wastes, strict=True):
        assert waste <= len(ZONES) * scenario.seconds / 60, scenario.name


@each_scenario
def test_no_autoscaler_keeps_the_lag_bound_with_fewer_pods_than_foresight(scenario: Scenario) -> None:
    """This checks that foresight really is a lower bound."""
    for seed in SEEDS:
        known = bounds(scenario.name, seed)
        assert known.is_kept(known.foreseen)
        assert known.foreseen.pod_minutes <= known.reserved.pod_minutes
        for scaler in SCALERS:
            found = result(scenario.name, scaler, seed)
            assert found.pod_minutes >= known.foreseen.pod_minutes or not known.is_kept(found), scaler


@each_seed
@each_scenario
def test_scaling_reverses_at_most_twice_in_ten_minutes(scenario: Scenario, seed: int) -> None:
    assert result(scenario.name, OURS, seed).peak_reversals <= 2


@each_seed
@each_scenario
def test_the_cost_of_a_read_is_known_within_a_fifth_from_the_first_minute_on(scenario: Scenario, seed: int) -> None:
    """Costs vary by 30 % each second, and the simulated idle CPU is higher than the model assumes."""
    known = result(scenario.name, OURS, seed).scaler.estimates[60 // SYNC_SECONDS :]
    cost = REQUEST_COST if scenario.reads(0) else 0
    assert [estimates.read_cost for estimates in known] == pytest.approx([cost] * len(known), rel=0.2)


@each_seed
def test_clients_that_stay_lag_for_two_minutes_at_most(seed: int) -> None:
    assert result("clients that stay", OURS, seed).late_seconds <= 120


@each_seed
@each_scenario
def test_operator_restarts_cost_little_and_cause_no_flapping(scenario: Scenario, seed: int) -> None:
    """A restart loses the estimates, so a replica may stay two windows longer, or start later.

    The worst delay is the sum of the warm-up, the noise window, one sync period and the start of a pod.
    """
    found, uninterrupted = play(scenario, Restarted(), seed=seed), result(scenario.name, OURS, seed)
    assert found.peak_reversals <= 2
    assert found.pod_minutes <= 1.15 * uninterrupted.pod_minutes
    assert (
        found.late_seconds
        <= uninterrupted.late_seconds + WARM_UP_SECONDS + NOISE_WINDOW_SECONDS + SYNC_SECONDS + BOOT_SECONDS
    )


@pytest.mark.parametrize(
    ("scenario", "rule"),
    [
        ("read spike", Rule.READ_STEAL),
        ("write surge above the ceiling", Rule.WRITE_BOUND),
        ("write surge above the ceiling", Rule.CATCH_UP),
        ("one slow replica", Rule.STRAGGLER),
        ("boot storm", Rule.BOOTING),
        ("broker stall", Rule.APPLY_STALLED),
        ("slow brokers", Rule.FETCH_BOUND),
        ("metrics outage", Rule.METRICS_UNAVAILABLE),
        ("clients that stay", Rule.READ_STEAL),
        ("readers in one zone", Rule.CROSS_ZONE),
        ("busy nodes", Rule.READ_STEAL),
        ("writes alone", Rule.WRITE_BOUND),
        ("a day", Rule.DOWN),
    ],
)
def test_the_cause_is_found(scenario: str, rule: Rule) -> None:
    scaler = result(scenario, OURS, 1).scaler
    assert isinstance(scaler, Ours)
    assert rule in scaler.rules


def test_the_documentation_shows_what_is_simulated() -> None:
    """`make simulate` brings it up to date."""
    page = (SIMULATION / "README.md").read_text()
    assert render_table(result, bounds) in page
    assert draw(result, bounds) == (SIMULATION / "autoscaling.svg").read_text()
