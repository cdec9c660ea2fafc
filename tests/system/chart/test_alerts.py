"""The chart's alerts: their unit tests, their metrics and their links."""

import re
from pathlib import Path

import yaml

from sharedlogkv.api.reasons import OUTAGES, Reason
from sharedlogkv_operator.core.model.conditions import CONDITION_TYPES
from tests.support.cluster.promtool import run_promtool
from tools.commands import run
from tools.project import CHART, REPOSITORY

UNIT_TESTS = Path(__file__).with_name("alerts_test.yaml")
RULES = yaml.safe_load((CHART / "files/alerts.yaml").read_text())["groups"][0]["rules"]
NAMES = [rule["alert"] for rule in RULES]
EXPRESSIONS = " ".join(rule["expr"] for rule in RULES)


def test_each_alert_passes_a_unit_test() -> None:
    assert set(re.findall(r"alertname: (\w+)", UNIT_TESTS.read_text())) == set(NAMES)
    run_promtool("test", "rules", str(UNIT_TESTS))


def test_each_outage_raises_one_critical_alert_unless_the_store_is_suspended(tmp_path: Path) -> None:
    reasons = [reason.value for reason in OUTAGES]
    series = 'slkv_operator_store_condition{{store="{0}", condition="Available", status="False", reason="{0}"}}'
    expected = [{"labels": f'{{store="{reason}"}}', "value": 1} for reason in reasons if reason != "Suspended"]
    firing = 'count by (store) (ALERTS{alertstate="firing", severity="critical"})'
    test = {
        "interval": "1m",
        "input_series": [{"series": series.format(reason), "values": "1x2"} for reason in reasons],
        "promql_expr_test": [{"expr": firing, "eval_time": "2m", "exp_samples": expected}],
    }
    file = tmp_path / "outages.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(CHART / "files/alerts.yaml")], "tests": [test]}))
    run_promtool("test", "rules", str(file))


def test_each_alert_links_to_its_runbook_entry() -> None:
    section = (REPOSITORY / "docs/operations.md").read_text().split("\n## Alerts\n")[1].split("\n## ")[0]
    entries = re.findall(r'^\| <a id="(\w+)"></a>`(\w+)` \|', section, re.MULTILINE)
    assert entries == [(name.lower(), name) for name in NAMES]
    for rule in RULES:
        assert rule["annotations"]["runbook_url"] == f"docs/operations.md#{rule['alert'].lower()}"


def test_the_alerts_use_existing_metrics_conditions_and_reasons() -> None:
    # Unit tests check that these two pages list exactly the exported metrics.
    pages = "".join(
        (REPOSITORY / "docs" / name).read_text() for name in ("reference/resource.md", "reference/replica.md")
    )
    assert set(re.findall(r"slkv_\w+", EXPRESSIONS)) <= set(re.findall(r"^\| `(slkv_\w+)`", pages, re.MULTILINE))
    for label, known in (("condition", CONDITION_TYPES), ("reason", [reason.value for reason in Reason])):
        used = "|".join(re.findall(rf'{label}[!=~]+"(.+?)"', EXPRESSIONS)).split("|")
        assert set(used) <= set(known)


def test_the_chart_installs_the_alerts_with_the_address_of_the_runbook() -> None:
    values = "metrics.prometheusRule.enabled=true,metrics.prometheusRule.runbookUrl=https://wiki.example/kv"
    options = ("--kube-version=1.34.0", "--show-only=templates/prometheusrule.yaml", f"--set={values}")
    (group,) = yaml.safe_load(run("helm", "template", str(CHART), *options))["spec"]["groups"]
    links = [rule["annotations"]["runbook_url"] for rule in group["rules"]]
    assert links == [f"https://wiki.example/kv#{name.lower()}" for name in NAMES]
