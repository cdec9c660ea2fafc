"""Rates, averages, capacity formulas and the saved state."""

import pytest

from sharedlogkv_operator.core.autoscaler import model
from sharedlogkv_operator.core.autoscaler.model import IDLE_CPU, Estimates
from sharedlogkv_operator.core.autoscaler.observation import (
    Load,
    Observation,
    PodObservation,
    Sample,
    extend_history,
    measure_load,
    measure_ready,
)
from sharedlogkv_operator.core.autoscaler.state import Replacement, State, dump_state, load_state


def sample(uptime: float, **fields: float) -> Sample:
    whole: dict[str, float] = {
        "position": 1000 * uptime,
        "end": 1000 * uptime,
        "lag_seconds": 0.0,
        "apply_cpu_seconds": 0.1 * uptime,
        "applied_records": 1000 * uptime,
        "applied_bytes": 100_000 * uptime,
        "serve_cpu_seconds": (0.2 + IDLE_CPU) * uptime,
        "served_requests": 500 * uptime,
        "shed_requests": 0.0,
        "cpu_limit": 1.0,
        **fields,
    }
    return Sample(uptime_seconds=uptime, **whole)  # type: ignore[arg-type] # whole numbers as floats


def load(**fields: float) -> Load:
    return measure_load(sample(100.0), sample(105.0, **fields))


def seen(*samples: Sample | None) -> Observation:
    pods = tuple(PodObservation(f"pod-{number}", True, 100.0, False, each) for number, each in enumerate(samples))
    return Observation(len(pods), pods)


def test_a_load_is_measured_between_two_samples_by_uptime() -> None:
    found = measure_load(sample(100.0), sample(110.0, lag_seconds=5.0, end=110_500.0, position=110_000.0))
    assert (found.appended, found.applied, found.served) == (1050.0, 1000.0, 500.0)
    assert found.apply_cpu == pytest.approx(0.1)
    assert found.serve_cpu == pytest.approx(0.21)
    assert (found.lag_slope, found.lag_records) == (0.5, 500)
    assert found.utilization == pytest.approx(0.31)
    assert found.is_applying


def test_the_history_holds_three_intervals_and_forgets_pods_that_are_gone() -> None:
    history: dict[str, tuple[Sample, ...]] = {}
    for period in range(10):
        history = dict(extend_history(history, seen(sample(period * 5.0), sample(period * 5.0))))
    assert [each.uptime_seconds for each in history["pod-0"]] == [30.0, 35.0, 40.0, 45.0]
    assert set(extend_history(history, seen(sample(50.0)))) == {"pod-0"}


def test_a_restarted_replica_starts_a_new_history() -> None:
    history = extend_history({}, seen(sample(100.0)))
    history = extend_history(history, seen(sample(2.0)))
    assert history["pod-0"] == (sample(2.0),)
    assert measure_ready(history, seen(sample(2.0))) == {}


def test_an_unreachable_replica_has_no_load_but_keeps_its_history() -> None:
    history = extend_history(extend_history({}, seen(sample(100.0))), seen(sample(105.0)))
    history = extend_history(history, seen(None))
    assert measure_ready(history, seen(None)) == {}
    assert len(history["pod-0"]) == 2


def learn(*periods: list[Load], silent: int = 0) -> Estimates:
    known = Estimates()
    for number, loads in enumerate(periods):
        known = model.update(known, loads, silent=silent, utilization=0.75, now=100.0 + 5 * number)
    return known


def reading(cpu: float) -> Load:
    return load(serve_cpu_seconds=21.0 + 5 * (cpu + IDLE_CPU))


def test_reads_add_up_and_records_do_not() -> None:
    known = learn([load(), load()])
    assert (known.read_cpu, known.record_cpu, known.room) == pytest.approx((0.4, 0.1, 0.65))
    assert learn([load(), load()], silent=1).read_cpu == pytest.approx(0.6)


def test_neither_idle_cpu_nor_cpu_without_a_read_is_demand() -> None:
    assert learn([reading(0.0), load(served_writes=2_500.0)]).read_cpu == pytest.approx(0.0, abs=1e-9)


def test_refused_reads_count_at_the_cost_of_served_ones() -> None:
    assert learn([load()], [load(shed_requests=5_000.0)]).read_cpu == pytest.approx(0.6)


@pytest.mark.parametrize(("applied", "needed_cpu"), [(2_500.0, 1.4), (10_000.0, 0.35)])
def test_a_lagging_replica_needs_the_cpu_of_the_appended_records(applied, needed_cpu) -> None:
    lagging = load(lag_seconds=9.0, applied_records=100_000 + applied, apply_cpu_seconds=10.0 + 5 * 0.7)
    assert lagging.record_cpu == pytest.approx(needed_cpu)


@pytest.mark.parametrize("healthy", [1, 2, 3])
def test_a_throttled_replica_loses_only_its_own_room(healthy: int) -> None:
    throttled = load(cpu_limit=0.1, apply_cpu_seconds=10.0 + 5 * 0.03)
    known = learn([throttled] + [load()] * healthy)
    assert (known.cpu, known.record_cpu, known.lost_room_cpu) == pytest.approx((1.0, 0.1, 0.65 - 0.075 / 4))


@pytest.mark.parametrize("fields", [{"cpu_limit": 0.5}, {"cpu_wait_seconds": 5 * 0.31}], ids=str)
def test_the_room_falls_if_all_replicas_get_less_cpu(fields) -> None:
    assert learn([load(**fields)] * 2).room == pytest.approx(0.275)


def test_the_delays_of_waking_up_do_not_make_a_node_look_busy() -> None:
    idle = load(apply_cpu_seconds=10.05, serve_cpu_seconds=21.0, cpu_wait_seconds=0.5)
    assert idle.cpu == pytest.approx(0.9)


def test_a_new_topic_has_no_negative_append_rate() -> None:
    assert load(end=500.0).appended == 0


def test_the_first_sample_does_not_dominate_the_averages() -> None:
    assert learn([reading(0.5)], *[[reading(0.05)]] * 7).slow_read_cpu < (0.5 + 7 * 0.05) / 8


def test_a_jump_of_reads_counts_at_once_and_a_small_rise_is_averaged() -> None:
    assert 0.2 < learn([reading(0.2)], [reading(0.24)]).read_cpu < 0.235
    assert learn([reading(0.2)], [reading(0.4)]).read_cpu == pytest.approx(0.4)


def test_the_capacity_formulas_match_a_worked_example() -> None:
    known = Estimates(utilization=0.75, record_cpu=0.2, slow_record_cpu=0.2, read_cpu=1.1)
    assert known.room == pytest.approx(0.55)
    assert known.spare_cpu(2) == pytest.approx(0.25)
    assert known.spare_cpu(1) == pytest.approx(-0.15), "reads leave 5 % to records"


def test_the_trial_and_the_ban_of_an_earlier_release_are_dropped() -> None:
    assert load_state({"scaledAt": 1.0, "trial": {}, "blockedUntil": 700.0}) == State(scaled_at=1.0)


@pytest.mark.parametrize(
    "state",
    [
        State(),
        State(scaled_at=100.5),
        State(replaced_at=3.0),
        State(replacement=Replacement("a", base=3, started=4.5)),
    ],
    ids=lambda state: ",".join(dump_state(state)) or "nothing",
)
def test_the_saved_state_survives_a_restart(state: State) -> None:
    assert load_state(dump_state(state)) == state


@pytest.mark.parametrize("memory", [None, [], "x", {"scaledAt": "soon"}, {"replacement": {"pod": "a"}}])
def test_an_invalid_saved_state_is_discarded(memory: object) -> None:
    assert load_state(memory) == State()
