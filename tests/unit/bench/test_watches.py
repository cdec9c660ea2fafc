"""The benchmarks of watches do not report a good latency for runs that lost events or had an easier load."""

from dataclasses import replace

import pytest

from tests.bench.errors import BenchError
from tests.bench.figures import unmet
from tests.bench.load import Delivery
from tests.bench.watches import fan_out_figures, latency_figures

GOOD = Delivery(
    events=1000,
    missing=0,
    first_error="",
    writes_per_second=50.0,
    p50_ms=1.0,
    p99_ms=20.0,
    sent_p50_ms=5.0,
    sent_p99_ms=30.0,
    cpu_percent=40.0,
)


def test_one_missing_event_in_one_run_misses_the_target() -> None:
    pairs = [(GOOD, GOOD), (GOOD, replace(GOOD, missing=1)), (GOOD, GOOD)]
    assert [figure.name for figure in unmet(fan_out_figures(pairs))] == ["watch-fan-out-missing"]


def test_a_slow_etcd_misses_no_target() -> None:
    assert unmet(fan_out_figures([(replace(GOOD, missing=1, p99_ms=900.0, writes_per_second=30.0), GOOD)])) == []


def test_a_run_with_too_few_writes_misses_the_target() -> None:
    pairs = [(GOOD, GOOD), (GOOD, replace(GOOD, writes_per_second=30.0)), (GOOD, GOOD)]
    assert [figure.name for figure in unmet(fan_out_figures(pairs))] == ["watch-fan-out-writes"]


def test_the_latency_of_one_watcher_is_invalid_if_an_event_is_missing() -> None:
    with pytest.raises(BenchError, match="2 events did not reach"):
        latency_figures([(GOOD, replace(GOOD, missing=2))])
