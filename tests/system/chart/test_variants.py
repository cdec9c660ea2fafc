"""Every chart value changes the manifests, and a real API server accepts the result."""

import json
from typing import Any

import pytest

from tests.support.cluster.kubectl import Cluster, Manifest
from tests.system.chart.rendering import render_chart
from tools.generate.chart_values import VALUES, leaves

# For each path: a value that differs from the default, and the other values that it needs to take effect.
VARIANTS: dict[str, tuple[Any, dict[str, Any]]] = {
    "crds.enabled": (False, {}),
    "crds.keep": (False, {}),
    "image.repository": ("registry.example/kv", {}),
    "image.tag": ("v9", {}),
    "image.digest": ("sha256:" + "0123456789abcdef" * 4, {}),
    "image.pullPolicy": ("Always", {}),
    "imagePullSecrets": ([{"name": "pull"}], {}),
    "replicaImage": ("registry.example/kv:1", {}),
    "replicas": (1, {}),
    "podDisruptionBudget.enabled": (False, {}),
    "clusterName": ("prod", {}),
    "watchNamespaces": (["default"], {}),
    "topicPrefixes": ([], {}),
    "extraTopicPrefixes": ({"reports": ["shop."]}, {}),
    "extraEnv": ([{"name": "NO_PROXY", "value": "example.test"}], {}),
    "workers": (3, {}),
    "resyncSeconds": (60, {}),
    "logLevel": ("debug", {}),
    "networkPolicy.enabled": (False, {}),
    "networkPolicy.monitoring": ([], {}),
    "upgrade.pauseSeconds": (0, {}),
    "upgrade.timeoutSeconds": (60, {}),
    "upgrade.maxWaveSize": (10, {}),
    "rbac.create": (False, {}),
    "rbac.aggregateRoles": (False, {}),
    "rbac.outliveNamespaces": (True, {"watchNamespaces": ["default"]}),
    "rbac.serviceAccountTokens": (False, {}),
    "serviceAccount.create": (False, {}),
    "serviceAccount.name": ("mine", {}),
    "serviceAccount.annotations": ({"eks.amazonaws.com/role-arn": "arn"}, {}),
    "httpPort": (9999, {}),
    "metrics.service.enabled": (True, {}),
    "metrics.service.annotations": ({"prometheus.io/scrape": "true"}, {"metrics.service.enabled": True}),
    "metrics.podMonitor.enabled": (True, {}),
    "metrics.podMonitor.interval": ("5s", {"metrics.podMonitor.enabled": True}),
    "metrics.podMonitor.labels": ({"release": "prometheus"}, {"metrics.podMonitor.enabled": True}),
    "metrics.grafanaDashboard.enabled": (True, {}),
    "metrics.grafanaDashboard.namespace": ("kube-system", {"metrics.grafanaDashboard.enabled": True}),
    "metrics.grafanaDashboard.labels": ({"dashboards": "true"}, {"metrics.grafanaDashboard.enabled": True}),
    "metrics.grafanaDashboard.annotations": ({"grafana_folder": "Storage"}, {"metrics.grafanaDashboard.enabled": True}),
    "metrics.prometheusRule.enabled": (True, {}),
    "metrics.prometheusRule.runbookUrl": ("https://wiki.example/kv", {"metrics.prometheusRule.enabled": True}),
    "metrics.prometheusRule.labels": ({"release": "prometheus"}, {"metrics.prometheusRule.enabled": True}),
    "resources": ({"limits": {"cpu": 1}}, {}),
    "podSecurityContext": ({"runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 1000}, {}),
    "securityContext": ({"readOnlyRootFilesystem": False}, {}),
    "podLabels": ({"team": "kv"}, {}),
    "podAnnotations": ({"note": "1"}, {}),
    "nodeSelector": ({"disk": "none"}, {}),
    "tolerations": ([{"key": "spot", "operator": "Exists", "effect": "NoSchedule"}], {}),
    "affinity": ({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}}, {}),
    "topologySpreadConstraints": ([], {}),
    "priorityClassName": ("system-cluster-critical", {}),
}


def render(values: dict[str, Any]) -> list[Manifest]:
    return render_chart("variant", "default", values)


def assert_accepted(cluster: Cluster, manifests: list[Manifest]) -> None:
    known = [m for m in manifests if m["kind"] not in ("PodMonitor", "PrometheusRule", "CustomResourceDefinition")]
    if known:
        words = ("apply", "--dry-run=server", "--validate=strict", "--filename", "-")
        taken = cluster.kubectl(*words, stdin="\n".join(map(json.dumps, known)))
        assert taken.count("server dry run") == len(known)


def test_the_api_server_accepts_the_defaults(cluster: Cluster) -> None:
    assert_accepted(cluster, render({}))


def test_there_is_a_variant_of_every_value() -> None:
    assert set(VARIANTS) == set(leaves(VALUES))


@pytest.mark.parametrize("path", VARIANTS)
def test_a_value_has_an_effect_that_the_api_server_accepts(cluster: Cluster, path: str) -> None:
    value, needs = VARIANTS[path]
    manifests = render({**needs, path: value})
    assert manifests != render(needs)
    defaults = render({})
    assert_accepted(cluster, [manifest for manifest in manifests if manifest not in defaults])
