"""The ConfigMap with the chart's dashboard. tests/recipes/test_dashboard.py runs the dashboard's queries."""

import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.system.chart.rendering import parse_manifests
from tools.commands import run
from tools.project import CHART


def render_config_maps(folder: Path, dashboard: dict[str, Any], chart: Path = CHART) -> list[dict[str, Any]]:
    """Return the ConfigMaps of a release in the namespace `ops`. `dashboard` has values of the dashboard."""
    values = folder / "given.yaml"
    values.write_text(yaml.safe_dump({"metrics": {"grafanaDashboard": dashboard}} if dashboard else {}))
    text = run("helm", "template", "shop", str(chart), "--namespace=ops", "--kube-version=1.34.0", f"--values={values}")
    return [manifest for manifest in parse_manifests(text) if manifest["kind"] == "ConfigMap"]


def test_the_dashboard_is_off_by_default(tmp_path: Path) -> None:
    assert render_config_maps(tmp_path, {}) == []


def test_the_config_map_has_the_unchanged_file_and_the_label_of_the_sidecar(tmp_path: Path) -> None:
    (config_map,) = render_config_maps(tmp_path, {"enabled": True})
    assert config_map["data"] == {"sharedlogkv.json": (CHART / "files/dashboard.json").read_text()}
    assert config_map["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert config_map["metadata"]["namespace"] == "ops"


def test_values_set_the_namespace_the_labels_and_the_annotations(tmp_path: Path) -> None:
    labels, annotations = {"dashboards": "true"}, {"grafana_folder": "Storage"}
    values = {"enabled": True, "namespace": "monitoring", "labels": labels, "annotations": annotations}
    (config_map,) = render_config_maps(tmp_path, values)
    metadata = config_map["metadata"]
    assert (metadata["namespace"], metadata["annotations"]) == ("monitoring", annotations)
    assert metadata["labels"]["dashboards"] == "true"
    assert "grafana_dashboard" not in metadata["labels"]


@pytest.mark.parametrize("dashboard", [{}, {"enabled": True}], ids=["off", "on"])
def test_reused_values_without_the_dashboard_render_like_the_defaults(
    tmp_path: Path, dashboard: dict[str, Any]
) -> None:
    chart = shutil.copytree(CHART, tmp_path / "chart")
    values = yaml.safe_load((chart / "values.yaml").read_text())
    del values["metrics"]["grafanaDashboard"]
    (chart / "values.yaml").write_text(yaml.safe_dump(values))
    assert render_config_maps(tmp_path, dashboard, chart) == render_config_maps(tmp_path, dashboard)
