"""The operator's tables judge each target by the right runs, and name a baseline that was overloaded."""

import json

import pytest

from tests.bench.operator.__main__ import main
from tools.generate import operator_performance
from tools.generate.operator_performance import format_targets

CONDITIONS = {"date": "2000-01-01", "machine": "2 cores", "versions": "Kafka 4"}


def run(side, state, stores, **figures):
    defaults = {"restart_peak_mib": 100, "completed_passes": 4 * stores}
    return {"side": side, "state": state, "stores": stores, **defaults, **figures}


def build_results(**baseline):
    runs = [
        run("ours", "running", 1, edit_ms=100),
        run("ours", "running", 100, cpu_percent=1, rest_mib=100),
        run("ours", "running", 300, cpu_percent=15),
        run("baseline", "running", 300, cpu_percent=50, **baseline),
        run("ours", "suspended", 300, cpu_percent=6),
        run("baseline", "suspended", 300, cpu_percent=20),
        run("ours", "running", 1000, cpu_percent=13, rest_mib=400, creation_peak_mib=600, edit_ms=200),
    ]
    return {"conditions": CONDITIONS, "baseline": "abc", "is_idle": False, "limit_mib": 500, "runs": runs}


def test_each_target_gets_its_ratio_and_its_verdict():
    rows = [line.strip("| ").split(" | ") for line in format_targets(build_results()).splitlines()[2:]]
    assert [(row[3], row[4], row[5]) for row in rows] == [
        ("0.30", "≤ 0.2", "**missed**"),
        ("0.30", "≤ 0.4", "met"),
        ("1.30", "≤ 1.2", "**missed**"),
        ("0.40", "≤ 1.2", "met"),
        ("1.20", "≤ 1", "**missed**"),
        ("2.00", "≤ 2", "met"),
    ]


@pytest.mark.parametrize(
    ("figures", "ending"),
    [
        ({"creation_peak_mib": 257}, "needs more than 256 MiB."),
        ({"completed_passes": 1000}, "does not keep its interval of 15 s."),
    ],
)
def test_a_size_that_the_baseline_does_not_hold_is_named(figures, ending):
    assert format_targets(build_results(**figures)).endswith(f"\n\nWith 300 running stores, abc {ending}")


def test_the_manual_shows_the_published_runs_of_this_checkout(tmp_path, monkeypatch):
    (tmp_path / "results").write_text(json.dumps(build_results()))
    monkeypatch.setattr(operator_performance, "RESULTS", tmp_path / "published")
    assert main(["publish", f"--results={tmp_path / 'results'}"]) == 0
    header, _, cpu, *_ = operator_performance.BLOCKS["operator"]().splitlines()
    assert header == "| Stores | 1 running | 100 running | 300 running | 1,000 running | 300 suspended |"
    assert cpu == "| CPU at rest, % of a core |  | 1 | 15 | 13 | 6 |"
