"""The parts of the spec that are copied into children, on a real API server."""

import pytest

from tests.support.cluster.live_store import NO_NODE, Manifest, Store
from tests.support.operator.jobs import BACKUP

pytestmark = pytest.mark.asyncio

# The API server drops, rewrites or completes many of these values.
SIDECAR = {
    "name": "proxy",
    "image": "proxy",
    "imagePullPolicy": "",
    "stdin": False,
    "args": [],
    "ports": [{"containerPort": 8443}],
    "resources": {"limits": {"cpu": "0.5"}},
    "readinessProbe": {"tcpSocket": {"port": 8443}, "initialDelaySeconds": 0, "periodSeconds": 0},
}
TEMPLATE = {
    "containers": [SIDECAR],
    "initContainers": [{"name": "setup", "image": "setup"}],
    "env": [{"name": "SLKV_REPLICA_LOG_LEVEL", "value": "debug"}, {"name": "EMPTY", "value": ""}],
    "volumes": [{"name": "scratch", "emptyDir": {"sizeLimit": "1024Mi"}}],
    "volumeMounts": [{"name": "scratch", "mountPath": "/scratch", "readOnly": False}],
    "securityContext": {"fsGroup": 7},
    "serviceAccountName": "mine",
    "dnsPolicy": "None",
    "dnsConfig": {"nameservers": ["10.0.0.1"], "searches": ["a.example"], "options": [{"name": "ndots", "value": "1"}]},
    "hostAliases": [{"ip": "fd00::1", "hostnames": ["kafka.example"]}],
}


async def read_plan(store: Store) -> list[str]:
    """Return the changes that another pass would make."""
    await store.annotate({"sharedlog.dev/plan": "true"})
    await store.reconcile()
    await store.annotate({"sharedlog.dev/plan": None})
    return list((await store.read())["status"]["plan"])


async def read_version(store: Store) -> tuple[int, int]:
    _, version = await store.api.request("GET", "/version")
    return int(version["major"]), int(version["minor"].rstrip("+"))


async def read_pod_spec(store: Store) -> Manifest:
    return dict((await store.read("Deployment"))["spec"]["template"]["spec"])


async def test_a_pod_template_is_applied_once_and_can_be_removed(store: Store) -> None:
    await store.create()
    await store.reconcile()
    default = await read_pod_spec(store)
    await store.change(podTemplate=TEMPLATE)
    await store.reconcile()
    assert [container["name"] for container in (await read_pod_spec(store))["containers"]] == ["replica", "proxy"]
    pod = await read_pod_spec(store)
    assert all(pod[name] == TEMPLATE[name] for name in ("dnsPolicy", "dnsConfig", "hostAliases"))
    assert await read_plan(store) == []
    await store.change(podTemplate=dict.fromkeys(TEMPLATE))
    await store.reconcile()
    assert await read_pod_spec(store) == default


@pytest.mark.parametrize(
    ("template", "words"),
    [
        ({"containers": [{**SIDECAR, "imag": "x"}]}, "imag: field not declared"),
        ({"containers": [{**SIDECAR, "ports": ["80"]}]}, "ports"),
        ({"env": [{"name": "A", "value": 1}]}, "expected string"),
        ({"volumes": [{"name": "a", "emptyDir": {"sizeLimit": "much"}}]}, "quantities must match"),
        ({"volumeMounts": [{"name": "absent", "mountPath": "/a"}]}, 'Not found: "absent"'),
    ],
)
async def test_a_mistake_in_the_pod_template_is_reported_and_no_child_is_written(
    store: Store, template: Manifest, words: str
) -> None:
    await store.create(podTemplate={**NO_NODE, **template})
    await store.reconcile()
    message = await store.message()
    assert await store.condition("Stalled") == ("True", "ChildRefused"), message
    assert words in message
    assert "Check spec.podTemplate" in message
    assert await store.children() == set()


async def test_a_scheduler_and_a_user_namespace_reach_all_pods_or_no_child_is_written(store: Store) -> None:
    fields = {"schedulerName": "packer", "hostUsers": False}
    await store.create(podTemplate={**NO_NODE, **fields}, backup=BACKUP)
    await store.reconcile()
    if await read_version(store) < (1, 33):  # The feature gate is off by default.
        assert await store.condition("Stalled") == ("True", "ChildRefused")
        assert "this Kubernetes drops hostUsers" in await store.message()
        assert await store.children() == set()
        return
    job = (await store.read("CronJob"))["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    for pod in (await read_pod_spec(store), job):
        assert {name: pod[name] for name in fields} == fields
    assert await read_plan(store) == []
    await store.change(podTemplate=dict.fromkeys(fields))
    await store.reconcile()
    pod = await read_pod_spec(store)
    assert (pod["schedulerName"], pod.get("hostUsers")) == ("default-scheduler", None)


async def test_prefer_same_zone_reaches_the_service_under_a_name_that_kubernetes_knows(store: Store) -> None:
    await store.create(service={"trafficDistribution": "PreferSameZone"})
    await store.reconcile()
    if (version := await read_version(store)) < (1, 31):
        assert await store.condition("Stalled") == ("True", "ChildRefused")
        assert "trafficDistribution" in await store.message()
        return
    expected = "PreferSameZone" if version >= (1, 34) else "PreferClose"
    assert (await store.read("Service"))["spec"]["trafficDistribution"] == expected
    assert await read_plan(store) == []


async def test_a_load_balancer_is_applied_once_and_can_become_a_cluster_ip(store: Store) -> None:
    await store.create(service={"type": "LoadBalancer", "loadBalancerClass": "a.example/b", "annotations": {"c": "d"}})
    await store.reconcile()
    service = await store.read("Service")
    assert (service["spec"]["loadBalancerClass"], service["metadata"]["annotations"]["c"]) == ("a.example/b", "d")
    assert (await store.read())["status"]["endpoint"] == f"https://store.{store.namespace}.svc"
    assert await read_plan(store) == []
    await store.change(service=None)
    await store.reconcile()
    assert (await store.read("Service"))["spec"]["type"] == "ClusterIP"
    assert await read_plan(store) == []


@pytest.mark.parametrize("later_type", ["LoadBalancer", "ClusterIP"])
async def test_the_network_settings_of_a_service_are_applied_once_and_can_be_removed(
    store: Store, later_type: str
) -> None:
    settings = {
        "externalTrafficPolicy": "Local",
        "loadBalancerSourceRanges": ["10.0.0.0/8", "fd00::/8"],
        "ipFamilyPolicy": "PreferDualStack",
        "ipFamilies": ["IPv4"],
    }
    await store.create(service={"type": "LoadBalancer", **settings})
    await store.reconcile()
    service = (await store.read("Service"))["spec"]
    assert {name: service[name] for name in settings} == settings
    assert await read_plan(store) == []
    await store.change(service={"type": later_type, **dict.fromkeys(settings)})
    await store.reconcile()
    service = (await store.read("Service"))["spec"]
    traffic_policy = "Cluster" if later_type == "LoadBalancer" else None
    assert [service.get(name) for name in settings] == [traffic_policy, None, "SingleStack", ["IPv4"]]
    assert await read_plan(store) == []


async def test_restored_children_are_adopted_and_lose_what_the_spec_no_longer_has(store: Store) -> None:
    await store.create(podTemplate={**NO_NODE, **TEMPLATE}, inheritedMetadata={"labels": {"team": "a"}})
    await store.reconcile()
    names = {"Deployment": "store", "Service": "store", "Secret": "store-admin"}
    for kind, name in names.items():
        saved = await store.api.get(kind, store.namespace, name)
        saved["metadata"] = {key: saved["metadata"].get(key) for key in ("name", "namespace", "labels", "annotations")}
        saved.get("spec", {}).pop("clusterIP", None)
        saved.get("spec", {}).pop("clusterIPs", None)
        await store.api.delete(kind, store.namespace, name)
        await store.api.create(kind, saved)
    await store.reconcile()
    await store.change(podTemplate=dict.fromkeys(TEMPLATE), inheritedMetadata=None, tls={"mode": "Disabled"})
    await store.reconcile()
    restored = {kind: await store.api.get(kind, store.namespace, name) for kind, name in names.items()}
    for child in restored.values():
        assert [owner["name"] for owner in child["metadata"]["ownerReferences"]] == ["store"]
        assert "team" not in child["metadata"]["labels"]
    assert restored["Secret"]["data"]["SLKV_TOKEN"] == saved["data"]["SLKV_TOKEN"]
    assert [container["name"] for container in (await read_pod_spec(store))["containers"]] == ["replica"]
    assert [port["port"] for port in restored["Service"]["spec"]["ports"]] == [80]
