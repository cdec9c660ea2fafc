"""The rendered chart, and its installation on a real API server."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from sharedlogkv_operator.clients.kube import KINDS
from sharedlogkv_operator.config import parse_config
from sharedlogkv_operator.core.children.manifests import PodMonitorSettings
from sharedlogkv_operator.manager.watch import WATCHED_KINDS
from tests.support.cluster.kubectl import Cluster, Manifest
from tests.system.chart.rendering import parse_manifests, render_chart
from tools.commands import CommandFailed
from tools.project import CHART, REPOSITORY, VERSION

CRD = "sharedlogkvs.sharedlog.dev"
DIGEST = "sha256:" + "0123456789abcdef" * 4


def render(**values: Any) -> list[Manifest]:
    """Return the manifests for these values. `__` stands for a dot: `metrics__service__enabled=True`."""
    return render_chart("shop", "ops", {name.replace("__", "."): value for name, value in values.items()})


def one(manifests: list[Manifest], kind: str, name: str | None = None) -> Manifest:
    """Return the only object of a kind (and name)."""
    found = [m for m in manifests if m["kind"] == kind and name in (None, m["metadata"]["name"])]
    assert len(found) == 1, (kind, name, len(found))
    return found[0]


def container(manifests: list[Manifest]) -> dict[str, Any]:
    """Return the operator's container."""
    found: dict[str, Any] = one(manifests, "Deployment")["spec"]["template"]["spec"]["containers"][0]
    return found


def variables(manifests: list[Manifest]) -> dict[str, str]:
    """Return the operator's environment."""
    return {variable["name"]: variable["value"] for variable in container(manifests)["env"]}


def test_the_chart_passes_helm_lint(cluster: Cluster) -> None:
    assert "0 chart(s) failed" in cluster.helm("lint", "--strict", str(CHART))


def test_the_default_is_two_cluster_wide_operators_with_leader_election() -> None:
    manifests = render()
    assert sorted(m["kind"] for m in manifests) == [
        "ClusterRole",
        "ClusterRole",
        "ClusterRole",
        "ClusterRole",
        "ClusterRoleBinding",
        "CustomResourceDefinition",
        "Deployment",
        "PodDisruptionBudget",
        "Role",
        "Role",
        "RoleBinding",
        "RoleBinding",
        "ServiceAccount",
    ]
    deployment = one(manifests, "Deployment")["spec"]
    assert deployment["replicas"] == 2
    assert variables(manifests)["SLKV_OPERATOR_LEASE"] == "ops/shop-sharedlogkv"
    assert variables(manifests)["SLKV_OPERATOR_NAMESPACES"] == ""


def test_the_pod_is_restricted() -> None:
    manifests = render()
    pod = one(manifests, "Deployment")["spec"]["template"]["spec"]
    assert pod["securityContext"]["runAsNonRoot"] is True
    assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    security = container(manifests)["securityContext"]
    assert security["capabilities"] == {"drop": ["ALL"]}
    assert security["allowPrivilegeEscalation"] is False
    assert security["readOnlyRootFilesystem"] is True


def test_service_links_are_disabled() -> None:
    pod = one(render(), "Deployment")["spec"]["template"]["spec"]
    assert pod["enableServiceLinks"] is False


def test_the_selector_matches_the_pod_and_does_not_change_with_the_version() -> None:
    deployment = one(render(podLabels={"team": "kv"}), "Deployment")["spec"]
    labels = deployment["template"]["metadata"]["labels"]
    selector = deployment["selector"]["matchLabels"]
    assert selector == {"app.kubernetes.io/name": "sharedlogkv-operator", "app.kubernetes.io/instance": "shop"}
    assert selector.items() <= labels.items()
    assert labels["team"] == "kv"


def test_pod_labels_cannot_override_the_labels_of_the_chart() -> None:
    own = one(render(), "Deployment")["spec"]["template"]["metadata"]["labels"]
    for label in own:
        with pytest.raises(CommandFailed, match=label):
            render(podLabels={label: "mine"})
    pod = one(render(podLabels={"team": "kv"}), "Deployment")["spec"]["template"]["metadata"]
    assert pod["labels"] == {**own, "team": "kv"}


def test_with_namespaces_the_operator_has_rights_there_and_nowhere_else() -> None:
    manifests = render(clusterName="prod", watchNamespaces=["a", "b"], rbac__aggregateRoles=False)
    assert not [m for m in manifests if m["kind"] in ("ClusterRole", "ClusterRoleBinding")]
    assert [m["metadata"]["namespace"] for m in manifests if m["kind"] == "Role"] == ["a", "b", "ops"]
    bindings = [m for m in manifests if m["kind"] == "RoleBinding"]
    assert [m["metadata"]["namespace"] for m in bindings] == ["a", "b", "ops"]
    (lease,) = [m for m in manifests if m["kind"] == "Role" and m["metadata"]["namespace"] == "ops"]
    assert {resource for rule in lease["rules"] for resource in rule["resources"]} == {"leases", "events"}
    account = one(manifests, "ServiceAccount")["metadata"]
    for binding in bindings:
        assert binding["subjects"] == [
            {"kind": "ServiceAccount", "name": account["name"], "namespace": account["namespace"]}
        ]
    assert variables(manifests)["SLKV_OPERATOR_NAMESPACES"] == "a,b"
    assert variables(manifests)["SLKV_OPERATOR_CLUSTER_NAME"] == "prod"


def test_permissions_that_outlive_namespaces_cover_only_stores() -> None:
    manifests = render(watchNamespaces=["a"], rbac__outliveNamespaces=True, rbac__aggregateRoles=False)
    role, binding = one(manifests, "ClusterRole"), one(manifests, "ClusterRoleBinding")
    granted = {resource: rule["verbs"] for rule in role["rules"] for resource in rule["resources"]}
    assert granted == {"sharedlogkvs": ["get", "list", "watch", "patch"], "sharedlogkvs/status": ["patch"]}
    assert {group for rule in role["rules"] for group in rule["apiGroups"]} == {"sharedlog.dev"}
    assert binding["roleRef"]["name"] == role["metadata"]["name"]
    assert binding["subjects"][0]["name"] == one(manifests, "ServiceAccount")["metadata"]["name"]
    wide = render(rbac__outliveNamespaces=True)
    assert wide == render(), "an operator for the whole cluster has these rights anyway"


@pytest.mark.parametrize("setting", ["workers=8", "metrics.prometheusRule.enabled=true", "networkPolicy.enabled=false"])
def test_the_reused_values_of_the_first_chart_render_like_the_present_defaults(cluster, tmp_path, setting):
    chart = shutil.copytree(CHART, tmp_path / "chart")
    values = yaml.safe_load((chart / "values.yaml").read_text())
    for name in ("clusterName", "topicPrefixes", "extraTopicPrefixes", "upgrade", "networkPolicy"):
        del values[name]
    del values["metrics"]["prometheusRule"]
    (chart / "values.yaml").write_text(yaml.safe_dump(values))
    old, new = (
        cluster.helm("template", str(each), "--kube-version=1.34.0", "--set", setting) for each in (chart, CHART)
    )
    assert old == new


@pytest.mark.parametrize(
    ("reused", "settings", "wave_size"),
    [
        (None, [], 50),
        (None, ["upgrade.pauseSeconds=30"], 1),
        ({"pauseSeconds": 30, "timeoutSeconds": 900}, [], 1),
        ({"pauseSeconds": 30, "timeoutSeconds": 900}, ["upgrade.maxWaveSize=8"], 8),
    ],
)
def test_a_pace_that_is_set_or_reused_means_one_store_at_a_time(cluster, tmp_path, reused, settings, wave_size):
    chart = shutil.copytree(CHART, tmp_path / "chart")
    values = yaml.safe_load((chart / "values.yaml").read_text())
    (chart / "values.yaml").write_text(yaml.safe_dump({**values, "upgrade": reused or values["upgrade"]}))
    text = cluster.helm("template", str(chart), "--kube-version=1.34.0", *(f"--set={each}" for each in settings))
    assert parse_config([], variables(parse_manifests(text))).upgrade_pace.max_wave_size == wave_size


def test_roles_and_cluster_role_hold_the_same_rules() -> None:
    wide = one(render(), "ClusterRole", "shop-sharedlogkv")["rules"]
    narrow = one(render(watchNamespaces=["a"]), "Role", "shop-sharedlogkv")["rules"]
    assert wide == narrow


def test_the_rules_have_no_wildcards_and_no_excess_verbs() -> None:
    granted = {
        (group, resource): set(rule["verbs"])
        for manifest in render()
        if manifest["kind"] == "ClusterRole"
        for rule in manifest["rules"]
        for group in rule["apiGroups"]
        for resource in rule["resources"]
    }
    assert not any("*" in {group, resource, *verbs} for (group, resource), verbs in granted.items())
    of_core = {"events", "pods", "secrets", "services", "serviceaccounts", "serviceaccounts/token"}
    assert {resource for group, resource in granted if group == ""} == of_core
    assert (granted["", "serviceaccounts"], granted["", "serviceaccounts/token"]) == ({"get"}, {"create"})
    for api_version, plural in (KINDS[kind] for kind in WATCHED_KINDS if kind != "SharedLogKV"):
        assert {"list", "watch"} <= granted[api_version.rpartition("/")[0], plural], plural
    assert granted["", "secrets"] == {"get", "list", "watch", "create", "patch", "delete"}
    assert "delete" not in granted["", "services"] | granted["", "pods"]


def test_the_crd_is_the_source_with_labels_and_the_keeping_annotation() -> None:
    source = yaml.safe_load((REPOSITORY / f"crds/{CRD}.yaml").read_text())
    kept = one(render(), "CustomResourceDefinition")
    assert kept["spec"] == source["spec"]
    assert kept["metadata"]["name"] == source["metadata"]["name"]
    assert kept["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    loose = one(render(crds__keep=False), "CustomResourceDefinition")
    assert loose["spec"] == source["spec"]
    assert "helm.sh/resource-policy" not in loose["metadata"].get("annotations", {})
    assert not [m for m in render(crds__enabled=False) if m["kind"] == "CustomResourceDefinition"]


@pytest.mark.parametrize(
    ("image", "reference"),
    [
        ({"repository": "r/kv"}, f"r/kv:{VERSION}"),
        ({"repository": "r/kv", "tag": "v9"}, "r/kv:v9"),
        ({"repository": "r/kv", "tag": "v9", "digest": DIGEST}, f"r/kv@{DIGEST}"),
    ],
    ids=["version", "tag", "digest"],
)
def test_the_image_uses_the_app_version_the_tag_or_the_digest(image: dict[str, str], reference: str) -> None:
    manifests = render(image=image)
    assert container(manifests)["image"] == reference
    assert variables(manifests)["SLKV_OPERATOR_REPLICA_IMAGE"] == reference


def test_replicas_may_have_another_image() -> None:
    assert variables(render(replicaImage="r/replica:2"))["SLKV_OPERATOR_REPLICA_IMAGE"] == "r/replica:2"


def test_every_pod_setting_reaches_the_pod() -> None:
    tolerations = [{"key": "spot", "operator": "Exists", "effect": "NoSchedule"}]
    affinity: dict[str, Any] = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}}
    manifests = render(
        nodeSelector={"disk": "none"},
        tolerations=tolerations,
        affinity=affinity,
        priorityClassName="system-cluster-critical",
        imagePullSecrets=[{"name": "pull"}],
        podAnnotations={"note": "1"},
        resources={"limits": {"cpu": 1}},
        httpPort=9999,
        logLevel="debug",
        workers=3,
        resyncSeconds=60,
    )
    template = one(manifests, "Deployment")["spec"]["template"]
    pod = template["spec"]
    assert pod["nodeSelector"] == {"disk": "none"}
    assert pod["tolerations"] == tolerations
    assert pod["affinity"] == affinity
    assert pod["priorityClassName"] == "system-cluster-critical"
    assert pod["imagePullSecrets"] == [{"name": "pull"}]
    assert template["metadata"]["annotations"] == {"note": "1"}
    assert container(manifests)["resources"]["limits"]["cpu"] == 1
    assert container(manifests)["ports"] == [{"name": "http", "containerPort": 9999}]
    shown = variables(manifests)
    assert (shown["SLKV_OPERATOR_HTTP_PORT"], shown["SLKV_OPERATOR_LOG_LEVEL"]) == ("9999", "debug")
    assert (shown["SLKV_OPERATOR_WORKERS"], shown["SLKV_OPERATOR_RESYNC_SECONDS"]) == ("3", "60")


def test_replicas_of_the_operator_are_spread_and_drained_one_at_a_time() -> None:
    manifests = render()
    deployment = one(manifests, "Deployment")["spec"]
    selector = deployment["selector"]
    assert one(manifests, "PodDisruptionBudget")["spec"]["selector"] == selector
    (spread,) = deployment["template"]["spec"]["topologySpreadConstraints"]
    assert (spread["topologyKey"], spread["whenUnsatisfiable"]) == ("kubernetes.io/hostname", "ScheduleAnyway")
    assert spread["labelSelector"] == selector


def test_a_single_operator_has_no_budget_that_could_block_a_drain() -> None:
    assert not [m for m in render(replicas=1) if m["kind"] == "PodDisruptionBudget"]
    disabled = render(podDisruptionBudget__enabled=False)
    assert not [m for m in disabled if m["kind"] == "PodDisruptionBudget"]


def test_custom_spread_constraints_replace_the_default() -> None:
    hard = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}
    other = {**hard, "labelSelector": {"matchLabels": {"a": "b"}}}
    deployment = one(render(topologySpreadConstraints=[hard, other]), "Deployment")["spec"]
    first, second = deployment["template"]["spec"]["topologySpreadConstraints"]
    assert first == {**hard, "labelSelector": deployment["selector"]}
    assert second == other
    none = one(render(topologySpreadConstraints=[]), "Deployment")["spec"]["template"]["spec"]
    assert "topologySpreadConstraints" not in none


def test_an_existing_service_account_is_used_and_bound() -> None:
    manifests = render(serviceAccount={"create": False, "name": "mine"})
    assert not [m for m in manifests if m["kind"] == "ServiceAccount"]
    assert one(manifests, "Deployment")["spec"]["template"]["spec"]["serviceAccountName"] == "mine"
    assert one(manifests, "ClusterRoleBinding")["subjects"][0]["name"] == "mine"


def test_the_metrics_service_reaches_the_operator_s_port() -> None:
    manifests = render(metrics__service__enabled=True, httpPort=9999)
    service = one(manifests, "Service")["spec"]
    assert service["selector"] == one(manifests, "Deployment")["spec"]["selector"]["matchLabels"]
    assert service["ports"] == [{"name": "http", "port": 9999, "targetPort": "http"}]


def test_pod_monitors_reach_the_operator_and_the_replicas_it_serves() -> None:
    enabled = {"metrics__podMonitor__enabled": True, "metrics__podMonitor__labels": {"release": "prometheus"}}
    manifests = render(**enabled, watchNamespaces=["a"])
    operator = one(manifests, "PodMonitor", "shop-sharedlogkv")
    assert operator["spec"]["podMetricsEndpoints"][0]["port"] == "http"
    assert parse_config([], variables(manifests)).pod_monitor == PodMonitorSettings("30s", {"release": "prometheus"})
    assert ["podmonitors"] in [rule["resources"] for rule in one(manifests, "Role", "shop-sharedlogkv")["rules"]]
    assert operator["metadata"]["labels"]["release"] == "prometheus"


def test_a_value_that_the_chart_does_not_know_is_refused_by_name() -> None:
    with pytest.raises(CommandFailed, match="nosuchvalue"):
        render(nosuchvalue=True)
    with pytest.raises(CommandFailed, match=r"chatty|logLevel"):
        render(logLevel="chatty")


@pytest.fixture
def release(cluster: Cluster, namespace: str) -> Iterator[str]:
    """The name of a release. It is uninstalled after the test, including its cluster roles."""
    yield "chart"
    cluster.helm("uninstall", "chart", "--namespace", namespace, "--ignore-not-found")


@pytest.mark.parametrize("values", [{}, {"watchNamespaces": True, "metrics": {"service": {"enabled": True}}}], ids=str)
def test_the_release_can_be_installed_and_upgraded(
    cluster: Cluster, namespace: str, release: str, values: dict[str, Any], tmp_path: Path
) -> None:
    """The cluster may have no nodes, so the test checks the objects and does not wait for pods."""
    if "watchNamespaces" in values:
        values = {**values, "watchNamespaces": [namespace]}
    file = tmp_path / "values.yaml"
    # Other tests share the installed CRD, so this release must not own it.
    file.write_text(yaml.safe_dump({**values, "crds": {"enabled": False}}))
    words = (release, str(CHART), "--namespace", namespace, "--values", str(file))
    cluster.helm("install", *words)
    cluster.helm("upgrade", *words, "--set", "logLevel=debug")
    deployment = cluster.get("deployment", "chart-sharedlogkv", namespace=namespace)
    environment = deployment["spec"]["template"]["spec"]["containers"][0]["env"]
    assert {"name": "SLKV_OPERATOR_LOG_LEVEL", "value": "debug"} in environment
    account = f"system:serviceaccount:{namespace}:chart-sharedlogkv"
    question = ("auth", "can-i", "patch", "sharedlogkvs.sharedlog.dev", f"--as={account}")
    assert cluster.kubectl(*question, namespace=namespace).strip() == "yes"
    elsewhere = "yes" if "watchNamespaces" not in values else "no"
    try:
        answer = cluster.kubectl(*question, namespace="kube-public").strip()
    except CommandFailed:  # `kubectl auth can-i` exits with 1 for "no"
        answer = "no"
    assert answer == elsewhere


def test_an_upgrade_brings_the_crd_up_to_date_and_an_uninstall_keeps_it(
    cluster: Cluster, namespace: str, release: str, tmp_path: Path
) -> None:
    source = REPOSITORY / f"crds/{CRD}.yaml"
    chart = Path(shutil.copytree(CHART, tmp_path / "chart"))
    crd = yaml.safe_load(source.read_text())
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["description"] = "Upgraded."
    changed = yaml.safe_dump(crd)
    # Other tests have installed the CRD without helm.
    words = (release, str(chart), "--namespace", namespace, "--take-ownership")
    try:
        cluster.helm("install", *words)
        (chart / f"files/crds/{CRD}.yaml").write_text(changed)
        cluster.helm("upgrade", *words)
        cluster.helm("uninstall", release, "--namespace", namespace)
        assert "Upgraded." in cluster.kubectl("get", "crd", CRD, "--output", "yaml")
    finally:
        cluster.kubectl("apply", "--server-side", "--force-conflicts", "--filename", str(source))


def test_the_api_server_accepts_the_rendered_crd(cluster: Cluster) -> None:
    crd = one(render(), "CustomResourceDefinition")
    words = ("apply", "--server-side", "--force-conflicts", "--dry-run=server", "--filename", "-")
    assert CRD in cluster.kubectl(*words, stdin=json.dumps(crd))


STORES = sorted(set((REPOSITORY / "examples").glob("*.yaml")) - {REPOSITORY / "examples/kafka.yaml"})
"""The examples that can be applied in any namespace."""


@pytest.mark.parametrize("example", [*STORES, REPOSITORY / "examples/expose/ingress.yaml"], ids=lambda path: path.name)
def test_the_api_server_accepts_each_example(cluster: Cluster, namespace: str, example: Path) -> None:
    words = ("apply", "--dry-run=server", "--validate=strict", "--filename", str(example))
    assert "created (server dry run)" in cluster.kubectl(*words, namespace=namespace)


def test_stores_are_aggregated_into_the_view_edit_and_admin_roles() -> None:
    manifests = render()
    view, edit, admin = (
        one(manifests, "ClusterRole", f"shop-sharedlogkv-{role}") for role in ("view", "edit", "admin")
    )
    prefix = "rbac.authorization.k8s.io/aggregate-to-"
    assert {k for k in view["metadata"]["labels"] if k.startswith(prefix)} == {
        prefix + r for r in ("view", "edit", "admin")
    }
    assert {k for k in edit["metadata"]["labels"] if k.startswith(prefix)} == {prefix + r for r in ("edit", "admin")}
    assert {k for k in admin["metadata"]["labels"] if k.startswith(prefix)} == {prefix + "admin"}
    assert {verb for rule in view["rules"] for verb in rule["verbs"]} == {"get", "list", "watch"}
