"""dist/install.yaml is the chart, rendered."""

import pytest

from tools.install_manifest import PATH, render_install_manifest


def test_install_yaml_is_what_the_chart_renders() -> None:
    if PATH.read_text() != render_install_manifest():
        pytest.fail("dist/install.yaml is out of date: run `python3 -m tools.install_manifest`, with helm on PATH")
