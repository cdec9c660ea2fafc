"""The benchmarks of watches do not report a good latency for runs that lost events."""

from dataclasses import replace

import pytest

from tests.bench.errors import BenchError
from tests.bench.load import Delivery
from tests.bench.watches import fan_out_figures, latency_figures

GOOD = Delivery(
    events=1000,
    missing=0,
    first_error="",
    p50_ms=1.0,
    sent_p50_ms=5.0,
    sent_p99_ms=30.0,
    cpu_percent=40.0,
)


def test_one_missing_event_in_one_run_is_counted_and_leaves_no_latency() -> None:
    [missing] = fan_out_figures({"etcd": [GOOD] * 3, "ours": [GOOD, replace(GOOD, missing=1), GOOD]})
    assert (missing.ours, missing.peers) == (1, 0)


def test_the_latency_of_one_watcher_is_invalid_if_an_event_is_missing() -> None:
    with pytest.raises(BenchError, match="2 events did not reach"):
        latency_figures({"etcd": [GOOD], "ours": [replace(GOOD, missing=2)]})
