"""The chart shows which side is better, whether a figure is a rate or a cost."""

import json
from xml.etree import ElementTree

import pytest

from tests.bench.chart import BARS, compute_advantages, draw_chart
from tests.bench.errors import BenchError

SVG = "{http://www.w3.org/2000/svg}"


def results(**fields):
    return [json.dumps({"machine": "any"}), *(json.dumps({"name": bar.figure, **fields}) for bar in BARS)]


def test_a_higher_rate_is_an_advantage_and_a_higher_cost_is_a_disadvantage():
    advantages = compute_advantages(results(ours=8, peers=2, ratio=None))
    assert advantages["Puts a second, 64 clients, 3 servers"] == 4
    assert advantages["Resident memory for a key"] == 0.25


def test_the_ratio_of_pairs_counts_before_the_ratio_of_the_medians():
    assert compute_advantages(results(ours=8, peers=2, ratio=3))["Puts a second, 64 clients, 3 servers"] == 3


def test_a_missing_figure_is_named():
    with pytest.raises(BenchError, match="the results lack start:"):
        compute_advantages(results(ours=1, peers=1, ratio=1)[:-1])


def test_equal_factors_give_equal_bars_on_opposite_sides_of_the_axis():
    chart = ElementTree.fromstring(draw_chart({"better": 4, "worse": 0.25}))
    axis_x = int(chart.find(f"{SVG}line").get("x1"))
    ours, etcd = (chart.find(f"{SVG}rect[@class='{side}']").attrib for side in ("ours", "etcd"))
    assert int(ours["x"]) == axis_x == int(etcd["x"]) + int(etcd["width"])
    assert ours["width"] == etcd["width"] != "0"
    assert [text.text for text in chart.iter(f"{SVG}text")][2:] == ["better", "4.0x", "worse", "4.0x"]
