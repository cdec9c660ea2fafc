"""The measurements of old and large stores: their selection, and the figures that they make of metrics and timings."""

import pytest

from tests.bench.__main__ import AGE, main, select_measurements
from tests.bench.age.cold_start import YOUNG, Start, compare_starts
from tests.bench.age.counters import NO_SNAPSHOT, LogCounters, compare_bytes
from tests.bench.age.snapshot import Sample, compare_puts, find_snapshots
from tests.bench.errors import BenchError
from tests.bench.figures import format_table, unmet
from tests.bench.load import Span
from tests.bench.results import Results

RELEASED_METRICS = """# TYPE slkv_replica_log_appended_bytes_total counter
slkv_replica_log_appended_bytes_total 1.2e+07
slkv_replica_log_read_records_total 7
"""
METRICS = f"""{RELEASED_METRICS}slkv_replica_log_snapshots_total 3
slkv_replica_log_snapshot_bytes_total 2e+06
slkv_replica_log_snapshot_writing 1
"""


def test_age_selects_each_part_once_and_a_part_runs_alone():
    assert select_measurements(["reads", "age", "age-old"], scale=1) == ["reads", *AGE]
    assert select_measurements(["age-large"], scale=0.01) == ["age-large"]


@pytest.mark.parametrize(("names", "scale"), [(["age", "reads"], 0.5), ([], 0.5), (["age"], 0), (["age"], 2)])
def test_a_scale_that_a_measurement_would_not_follow_is_refused(names, scale):
    with pytest.raises(BenchError, match="--scale"):
        select_measurements(names, scale=scale)


def test_a_scaled_run_is_not_published(tmp_path, monkeypatch, capsys):
    Results({"scale": "0.01", "product": ""}).measure("age-old", list, tmp_path / "results")
    monkeypatch.setattr("tools.generate.performance.RESULTS", tmp_path / "published")
    monkeypatch.setattr("sys.argv", ["bench", "publish", "--results", str(tmp_path / "results")])
    assert (main(), (tmp_path / "published").exists()) == (1, False)
    assert "--scale 0.01" in capsys.readouterr().err


def test_the_bytes_of_snapshots_are_compared_with_those_of_the_other_records():
    counters = LogCounters.parse(METRICS)
    figure = compare_bytes(counters, name="old", store="a store")
    assert (counters.snapshots, counters.is_writing_snapshot, counters.read_records) == (3, True, 7)
    assert (figure.our_runs, figure.peer_runs, figure.ratio, figure.is_met) == ([2], [10], 0.2, False)


def test_a_replica_without_the_metrics_has_written_no_snapshot_and_its_row_says_so():
    figure = compare_bytes(LogCounters.parse(RELEASED_METRICS), name="old", store="a store")
    assert f"| 0 MB ({NO_SNAPSHOT}) | other records: 12 MB | 0.000 |" in format_table([figure])


@pytest.mark.parametrize(("peer", "peer_runs", "ratio"), [(YOUNG, [1, 1], 3), ("etcd", [10, 10], 0.3)])
def test_each_row_of_a_cold_start_publishes_its_own_peer(peer, peer_runs, ratio):
    runs = {"ours": [Start(4, "slow"), Start(2, "fast")], YOUNG: [Start(1)] * 2, "etcd": [Start(10)] * 2}
    figure = compare_starts(runs, peer=peer, name="old", store="a store")
    assert (figure.peer_runs, figure.ratio, figure.our_note) == (peer_runs, pytest.approx(ratio), "slow")


@pytest.mark.parametrize(
    ("counts", "writing", "spans"),
    [
        pytest.param("2222", "0000", [], id="only earlier snapshots"),
        pytest.param("0011", "0000", [(1, 2.5)], id="between two samples"),
        pytest.param("000011", "001100", [(1, 4.5)], id="counted at its end"),
        pytest.param("001111", "001100", [(1, 4.5)], id="counted at its beginning"),
        pytest.param("0111", "1000", [(0, 1.5)], id="begun before the first sample"),
        pytest.param("001112", "010000", [(0, 2.5), (4, 5.5)], id="two snapshots"),
    ],
)
def test_a_snapshot_lasts_from_the_last_sample_before_it_to_the_first_after_it(counts, writing, spans):
    samples = [
        Sample(Span(second, second + 0.5), LogCounters(int(count), 0, flag == "1", 0, 0))
        for second, (count, flag) in enumerate(zip(counts, writing, strict=True))
    ]
    assert find_snapshots(samples) == spans


def test_a_put_that_waits_into_a_snapshot_counts_for_it_and_puts_at_other_times_count_for_nothing():
    long_before, before, waiting, after = Span(1, 3), Span(8, 8.1), Span(9.9, 10.2), Span(12, 14)
    figure = compare_puts([long_before, before, waiting, Span(10.5, 10.6), after], [Span(10, 11)])
    assert (figure.ours, figure.peers, figure.ratio) == pytest.approx((300, 100, 3))


def test_the_delay_of_puts_misses_its_target_if_no_snapshot_was_written():
    figure = compare_puts([Span(0, 0.001)], [])
    assert (figure.our_note, figure.ratio, unmet([figure])) == (NO_SNAPSHOT, None, [figure])


def test_a_snapshot_without_puts_before_it_is_no_figure():
    with pytest.raises(BenchError, match="0 before them"):
        compare_puts([Span(0, 0.001)], [Span(0, 1)])
