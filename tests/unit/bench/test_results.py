"""A run's results survive a failed measurement, and reach the manual's tables without flattering either side."""

import json

import pytest

from tests.bench.__main__ import main
from tests.bench.errors import BenchError
from tests.bench.figures import compare_sides, longest_note, summarize_runs
from tests.bench.results import Results
from tools.generate import performance
from tools.generate.__main__ import PAGES_WITH_FIGURES, fill_tables
from tools.project import REPOSITORY

CONDITIONS = {"date": "2000-01-01", "machine": "2 cores", "versions": "etcd 3", "product": "abc"}


def compare(name, unit, *pairs):
    etcd, ours = zip(*pairs, strict=True)
    return compare_sides({"etcd": etcd, "ours": ours}, name=name, title=name, unit=unit)


def publish(tmp_path, *figures):
    results = Results(CONDITIONS)
    results.measure("all", lambda: figures, tmp_path / "results")
    return json.loads(Results.read(tmp_path / "results").format_published(["all"]))


def fail_after_one_figure():
    yield compare("put-3-1", "/s", (1, 2))
    raise OSError("no space")


def test_a_failed_measurement_is_named_and_costs_no_other_figure(tmp_path):
    results, path = Results(CONDITIONS), tmp_path / "results"
    results.measure("puts", fail_after_one_figure, path)
    results.measure("footprint", lambda: [compare("memory", "MiB", (1, 2))], path)
    saved = Results.read(path)
    assert (list(saved.figures), saved.failed) == (["put-3-1", "memory"], {"puts": "OSError: no space"})
    published = json.loads(saved.format_published(["puts", "footprint"]))
    assert performance.format_conditions(published).endswith("missing: puts.")


def test_a_repeated_measurement_joins_only_results_of_the_same_conditions(tmp_path):
    path = tmp_path / "results"
    Results(CONDITIONS).measure("puts", fail_after_one_figure, path)
    assert Results.resume(path, CONDITIONS | {"product": "other"}).figures == {}
    resumed = Results.resume(path, CONDITIONS)
    resumed.measure("puts", lambda: [compare("put-1-1", "/s", (1, 2))], path)
    assert (list(resumed.figures), resumed.failed) == (["put-3-1", "put-1-1"], {})


@pytest.mark.parametrize(
    ("unit", "pairs", "cells"),
    [
        ("/s", [(1000, 2000), (1234, 3702), (2000, 3000)], "1,230/s | 2.0 (1.5 to 3.0) | SharedLogKV"),
        ("/s", [(100, 50), (100, 90)], "100/s | 0.70 (0.50 to 0.90) | etcd"),
        ("/s", [(100, 200), (100, 200), (100, 99)], "100/s | 2.0 (0.99 to 2.0) | no clear winner"),
        ("s", [(1, 2)], "1.0 s | 2.0 | etcd"),
        ("ms", [(-0.1, 0.3)], "-0.10 ms |  | etcd"),
        ("", [(0, 0)], "0 |  | no clear winner"),
    ],
)
def test_a_side_is_better_only_if_it_is_better_in_every_pair(tmp_path, unit, pairs, cells):
    table = performance.format_section("writes", publish(tmp_path, compare("put-3-1", unit, *pairs)))
    assert table.endswith(f" | {cells} |")


def test_the_headline_also_names_the_rows_that_etcd_wins_outside_its_table(tmp_path):
    results = publish(
        tmp_path,
        compare("put-3-1000", "/s", (1, 2)),
        compare("start-alone", "s", (1, 2)),
        summarize_runs([9.0], name="broker-loss", title="", unit="s"),
    )
    table, sentence, losses = performance.format_headline(results).split("\n\n")
    assert ("cold" in table, "| 9.0 s | needs no broker |" in table) == (False, True)
    assert sentence.startswith("etcd is better in 1 of the [2 comparisons]")
    assert losses == "- cold start with a million keys: **2.0**"


def test_the_headline_groups_lost_rows_by_kind_with_the_range_of_their_factors(tmp_path):
    results = publish(
        tmp_path,
        compare("put-3-1", "/s", (300, 100)),
        compare("put-1-1", "/s", (104, 100)),
        compare("put-3-flush-1", "/s", (100, 900)),
        compare("watch-acknowledged", "ms", (-1, 1)),
        compare("failover-stop", "s", (2, 1)),
        compare("failover-freeze", "s", (2, 3)),
    )
    assert performance.format_headline(results).split("\n\n")[-1].splitlines() == [
        "- writes of a single client: **1.04 to 3.0**",
        "- median time from a put's acknowledgement to 1 watcher",
        "- pause when the leader freezes: **1.5**",
    ]
    assert {name for names in performance.KINDS.values() for name in names} <= set(performance.FIGURES)


@pytest.mark.parametrize(
    ("etcd", "ours", "cells", "ratio"),
    [
        (1.46, 1.52, "1.52 s | 1.46 s", "1.04"),
        (9.96, 10.2, "10.2 s | 9.96 s", "1.02"),
        (10_801, 10_803, "10,803 s | 10,801 s", "1.0002"),
    ],
)
def test_a_row_with_a_winner_shows_different_figures(tmp_path, etcd, ours, cells, ratio):
    results = publish(tmp_path, compare("failover-freeze", "s", (etcd, ours)))
    assert f"| {cells} | etcd |" in performance.format_headline(results)
    assert f"| {cells} | {ratio} | etcd |" in performance.format_section("leader", results)


@pytest.mark.parametrize(
    ("pauses", "cell"),
    [([1.55, 1.551, 1.56], "1.55 s (longest 1.56 s)"), ([1.53, 1.541, 1.544], "1.54 s (longest 1.54 s)")],
)
def test_a_median_pause_never_looks_longer_than_the_longest(tmp_path, pauses, cell):
    figure = summarize_runs(pauses, name="kafka-cut", title="", unit="s", our_note=longest_note(pauses))
    assert performance.format_section("kafka", publish(tmp_path, figure)).endswith(f"| {cell} |")


def test_publishing_a_whole_run_replaces_every_figure_and_the_notes_on_other_runs(tmp_path, monkeypatch):
    publish(tmp_path, *(compare(name, "s", (7, 7)) for name in performance.FIGURES))
    monkeypatch.setattr(performance, "RESULTS", tmp_path / "published")
    performance.RESULTS.write_text(json.dumps({"table_conditions": {"encryption": CONDITIONS}, "figures": {}}))
    monkeypatch.setattr("sys.argv", ["bench", "publish", "--results", str(tmp_path / "results")])
    assert main() == 0
    blocks = {name: fill() for name, fill in performance.BLOCKS.items()}
    assert "another run" not in blocks.pop("conditions")
    assert [name for name, text in blocks.items() if "| 7.0 s |" not in text] == []


def test_the_published_results_have_every_figure():
    assert list(json.loads(performance.RESULTS.read_text())["figures"]) == list(performance.FIGURES)


def test_the_floor_stands_beside_both_puts_and_is_no_further_comparison(tmp_path):
    append = summarize_runs([1.8], name="append-3", title="", unit="ms")
    results = publish(tmp_path, append, compare("put-3-1-p50", "ms", (1.6, 4)), compare("put-3-1", "/s", (600, 250)))
    assert performance.format_floor(results).splitlines()[2:] == ["| 3 brokers, 3 servers | 1.8 ms | 4.0 ms | 1.6 ms |"]
    assert "1 of the [1 comparisons]" in performance.format_headline(results)


def test_one_table_is_published_beside_an_earlier_run_only_if_it_is_complete(tmp_path):
    earlier = publish(tmp_path, compare("put-3-1", "/s", (1, 2)))
    later = Results(CONDITIONS | {"product": "def", "date": "2000-02-02"})
    with pytest.raises(BenchError, match="encrypted-start"):
        later.replace_table(json.dumps(earlier), "encryption")
    names = ["put-3-1", *(row.figure for row in performance.TABLES["encryption"])]
    later.measure("all", lambda: [compare(name, "s", (100, 114)) for name in names], tmp_path / "later")
    both = json.loads(later.replace_table(json.dumps(earlier), "encryption"))
    assert performance.format_encryption(both).endswith("| 114 s | 100 s | 1.14 |")
    assert performance.format_headline(both) == performance.format_headline(earlier)
    assert performance.format_conditions(both).endswith("encryption is from another run: 2000-02-02.")


def test_each_row_on_age_names_its_peer_and_is_no_comparison_with_etcd(tmp_path):
    put = summarize_runs([3.0], name="age-put", title="", unit="ms", our_note="no snapshot")
    results = publish(tmp_path, compare("age-undo-recent", "s", (20, 0.3)), put)
    undo_row, put_row = performance.format_age_costs(results).splitlines()[2:]
    assert undo_row.endswith("| 0.30 s | release 0.4: 20 s | 0.015 |")
    assert put_row.endswith("| 3.0 ms (no snapshot) |  |  |")
    assert "0 of the [0 comparisons]" in performance.format_headline(results)


@pytest.mark.parametrize("page", PAGES_WITH_FIGURES)
def test_the_tables_show_the_published_results(page):
    text = (REPOSITORY / page).read_text()
    assert fill_tables(text) == text, "run `make generate`"


def test_the_page_has_every_table():
    text = (REPOSITORY / "docs/performance.md").read_text()
    assert [name for name in performance.TABLES if f"<!-- generated: {name} -->" not in text] == []
