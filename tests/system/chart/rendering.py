"""Renders the chart. Many tests need the same values, so helm runs once for each set of arguments."""

import functools
import json
from collections.abc import Mapping
from typing import Any

import yaml

from tests.support.cluster.kubectl import Manifest
from tools.commands import run
from tools.project import CHART


def parse_manifests(text: str) -> list[Manifest]:
    """Return the manifests in helm's output. With the CRD, PyYAML's default parser takes longer than helm."""
    return [manifest for manifest in yaml.load_all(text, yaml.CSafeLoader) if manifest]


def render_chart(release: str, namespace: str, values: Mapping[str, Any]) -> list[Manifest]:
    """Return the manifests of a release. The keys of `values` are paths with dots.

    Raises:
        CommandFailed: helm refuses the values.
    """
    return parse_manifests(_template(release, namespace, json.dumps(_nest(values))))


@functools.cache
def _template(release: str, namespace: str, values: str) -> str:
    words = (release, str(CHART), f"--namespace={namespace}", "--kube-version=1.34.0", "--values=-")
    return run("helm", "template", *words, stdin=values)


def _nest(values: Mapping[str, Any]) -> dict[str, Any]:
    nested: dict[str, Any] = {}
    for path, value in values.items():
        *parents, name = path.split(".")
        inner = nested
        for parent in parents:
            inner = inner.setdefault(parent, {})
        inner[name] = value
    return nested
