"""Renders dist/install.yaml, which installs the operator without helm, from the chart."""

import re
from pathlib import Path

from tools.commands import run
from tools.project import CHART, REPOSITORY

PATH = REPOSITORY / "dist/install.yaml"
NAMESPACE = "sharedlogkv-system"
HEADER = f"""\
# The SharedLogKV operator, for all namespaces of a cluster. docs/getting-started.md shows how to use this file.
# `make manifests IMAGE=...` sets the image. All else is rendered from charts/sharedlogkv.
apiVersion: v1
kind: Namespace
metadata:
  name: {NAMESPACE}
"""
# Without helm, the annotations, labels and comments by which helm finds its objects say nothing.
HELM_LINE = re.compile(r"^(# Source: .*| *helm\.sh/chart: .*| *app\.kubernetes\.io/managed-by: Helm)\n", re.MULTILINE)


def render_install_manifest(helm: Path) -> str:
    """Return the text of dist/install.yaml for the chart's default values."""
    words = ("--namespace", NAMESPACE, "--kube-version", "1.34.0", "--set", "crds.keep=false", "--no-hooks")
    rendered = run(str(helm), "template", "sharedlogkv", str(CHART), *words)
    return HEADER + HELM_LINE.sub("", rendered)
