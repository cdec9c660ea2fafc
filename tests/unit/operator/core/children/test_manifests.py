"""The manifests of a resource's children."""

import json
from pathlib import Path

import pytest

from sharedlogkv_operator.core.children.manifests import (
    build_deployment,
    build_network_policy,
    build_pod_disruption_budget,
    build_selector_text,
    build_service,
    parse_bootstrap_servers,
)
from tests.support.operator.objects import UID, Manifest, build_resource

TEMPLATES = Path(__file__).with_name("pod_templates.json")


def deployment(**arguments: object) -> Manifest:
    return build_deployment(
        build_resource(**arguments), topic_id="topic-1", owner="c/demo/store", default_image="image:1"
    )


def pod_spec(**arguments: object) -> Manifest:
    found: Manifest = deployment(**arguments)["spec"]["template"]["spec"]
    return found


def test_a_replica_gets_its_log_topic_id_write_mode_and_name() -> None:
    environment = {item["name"]: item for item in pod_spec()["containers"][0]["env"]}
    assert environment["SLKV_REPLICA_LOG"]["value"] == "kafka://kafka:9092/demo.store"
    assert environment["SLKV_REPLICA_TOPIC_ID"]["value"] == "topic-1"
    assert environment["SLKV_REPLICA_WRITE_MODE"]["value"] == "Leader"
    assert environment["SLKV_REPLICA_NAME"]["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.name"


def test_leader_mode_adds_the_lease_and_the_peer_settings() -> None:
    spec = pod_spec(spec={"writeMode": "Leader", "leader": {"leaseSeconds": 5}})
    (container,) = spec["containers"]
    names = [item["name"] for item in container["env"]]
    environment = {item["name"]: item.get("value") for item in container["env"]}
    assert environment["SLKV_REPLICA_LEASE_SECONDS"] == "5"
    assert environment["SLKV_REPLICA_PEER_PORT"] == "8081"
    assert environment["SLKV_REPLICA_PEER_ADDRESS"] == "$(POD_IP)"
    assert names.index("POD_IP") < names.index("SLKV_REPLICA_PEER_ADDRESS"), "otherwise it is not expanded"
    assert environment["SLKV_REPLICA_PEER_SECRET_FILE"] == "/etc/sharedlogkv/replica/peer-secret"
    assert {"name": "peer", "containerPort": 8081, "protocol": "TCP"} in container["ports"]


def test_a_replica_gets_the_owner_of_its_topic() -> None:
    assert {"name": "SLKV_REPLICA_OWNER", "value": "c/demo/store"} in pod_spec()["containers"][0]["env"]


@pytest.mark.parametrize("mode", ["Leaderless", "ReadOnly"])
def test_replicas_without_a_leader_have_no_peers(mode: str) -> None:
    assert "PEER" not in str(pod_spec(spec={"writeMode": mode})["containers"])


def test_disabled_tls_concerns_only_the_data_port() -> None:
    spec = {"tls": {"mode": "Disabled"}}
    assert "SLKV_REPLICA_TLS_" not in str(pod_spec(spec=spec))
    assert "SLKV_REPLICA_INTERNAL_TLS_KEY_FILE" in str(pod_spec(spec=spec))
    service: Manifest = build_service(build_resource(spec=spec), kubernetes_version=(1, 34))
    assert [(port["port"], port["appProtocol"]) for port in service["spec"]["ports"]] == [(80, "http")]


def test_referenced_certificates_are_mounted_without_the_key_of_the_client_ca() -> None:
    spec = pod_spec(spec={"tls": {"secretRef": {"name": "a"}, "clientCASecretRef": {"name": "b", "key": "tls.crt"}}})
    assert spec["volumes"][1:] == [
        {"name": "tls", "secret": {"secretName": "a"}},
        {"name": "client-ca", "secret": {"secretName": "b", "items": [{"key": "tls.crt", "path": "ca.crt"}]}},
    ]
    environment = {item["name"]: item.get("value") for item in spec["containers"][0]["env"]}
    assert environment["SLKV_REPLICA_TLS_KEY_FILE"] == "/etc/sharedlogkv/tls/tls.key"
    assert environment["SLKV_REPLICA_TLS_CLIENT_CA_FILE"] == "/etc/sharedlogkv/client-ca/ca.crt"
    assert environment["SLKV_REPLICA_INTERNAL_TLS_KEY_FILE"] == "/etc/sharedlogkv/replica/tls.key"


def test_a_zone_in_the_pod_template_replaces_the_zone_of_the_node() -> None:
    zone = {"name": "SLKV_REPLICA_ZONE", "value": "rack-1"}
    (container,) = pod_spec(spec={"podTemplate": {"env": [zone]}})["containers"]
    assert [item for item in container["env"] if item["name"] == zone["name"]] == [zone]


def test_a_replica_gets_the_read_defaults() -> None:
    reads = {"defaultConsistency": "Bounded", "maxLagSeconds": 0.25, "shedAtLagSeconds": 30}
    environment = {item["name"]: item.get("value") for item in pod_spec(spec={"reads": reads})["containers"][0]["env"]}
    assert environment["SLKV_REPLICA_DEFAULT_CONSISTENCY"] == "bounded"
    assert environment["SLKV_REPLICA_DEFAULT_MAX_LAG_SECONDS"] == "0.25"


def test_a_replica_gets_a_size_limit_only_if_the_spec_sets_it() -> None:
    variable = {"name": "SLKV_REPLICA_MAX_BYTES", "value": "2147483648"}
    assert variable in pod_spec(spec={"maxBytes": 2 << 30})["containers"][0]["env"]
    assert "MAX_BYTES" not in str(pod_spec())


def test_the_pods_meet_the_restricted_pod_security_standard() -> None:
    spec = pod_spec()
    assert spec["securityContext"]["runAsNonRoot"] is True
    assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    container = spec["containers"][0]["securityContext"]
    assert container["allowPrivilegeEscalation"] is False
    assert container["capabilities"] == {"drop": ["ALL"]}
    assert container["readOnlyRootFilesystem"] is True
    assert spec["automountServiceAccountToken"] is False


def test_a_rollout_never_has_fewer_replicas_than_the_spec_promises() -> None:
    assert deployment()["spec"]["strategy"]["rollingUpdate"] == {"maxSurge": 1, "maxUnavailable": 0}


def test_replicas_spread_softly_over_zones_and_nodes_unless_the_user_says_otherwise() -> None:
    constraints = pod_spec()["topologySpreadConstraints"]
    assert [item["topologyKey"] for item in constraints] == ["topology.kubernetes.io/zone", "kubernetes.io/hostname"]
    assert {item["whenUnsatisfiable"] for item in constraints} == {"ScheduleAnyway"}


def test_custom_spread_constraints_replace_the_defaults_and_get_a_selector() -> None:
    hard = {"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}
    other = {**hard, "labelSelector": {"matchLabels": {"a": "b"}}}
    constraints = pod_spec(spec={"podTemplate": {"topologySpreadConstraints": [hard, other]}})[
        "topologySpreadConstraints"
    ]
    assert constraints[0]["labelSelector"]["matchLabels"]["sharedlog.dev/store"] == "store"
    assert constraints[1] == other


def test_an_empty_list_removes_the_spread_constraints() -> None:
    assert "topologySpreadConstraints" not in pod_spec(spec={"podTemplate": {"topologySpreadConstraints": []}})


def test_pod_template_fields_reach_the_pods() -> None:
    template = {
        "labels": {"team": "a"},
        "annotations": {"note": "b"},
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"operator": "Exists"}],
        "affinity": {"nodeAffinity": {}},
        "priorityClassName": "high",
        "serviceAccountName": "mine",
        "automountServiceAccountToken": True,
        "runtimeClassName": "gvisor",
        "schedulerName": "packer",
        "hostUsers": False,
        "initContainers": [{"name": "setup"}],
        "imagePullSecrets": [{"name": "registry"}],
    }
    manifest = deployment(spec={"podTemplate": template})
    pod = manifest["spec"]["template"]
    assert pod["metadata"]["labels"]["team"] == "a"
    assert pod["metadata"]["annotations"] == {"note": "b"}
    for field in template.keys() - {"labels", "annotations"}:
        assert pod["spec"][field] == template[field]
    assert manifest["spec"]["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
    assert "team" not in manifest["metadata"]["labels"]


def test_spec_image_overrides_the_default_image() -> None:
    assert pod_spec()["containers"][0]["image"] == "image:1"
    assert pod_spec(spec={"image": "mine:2"})["containers"][0]["image"] == "mine:2"


def test_children_are_owned_by_the_store_and_do_not_copy_its_labels() -> None:
    resource = build_resource(metadata={"labels": {"argocd": "app"}})
    for manifest in (
        build_deployment(resource, topic_id="t", owner="c/demo/store", default_image="i"),
        build_service(resource, kubernetes_version=(1, 29)),
        build_pod_disruption_budget(resource),
    ):
        assert manifest is not None
        metadata: Manifest = manifest["metadata"]  # type: ignore[assignment]  # a manifest's values are opaque
        assert metadata["name"] == "store"
        (owner,) = metadata["ownerReferences"]
        assert (owner["uid"], owner["controller"]) == (UID, True)
        assert "argocd" not in metadata["labels"]


@pytest.mark.parametrize(("replicas", "expected"), [(1, False), (2, True), (3, True)])
def test_a_disruption_budget_exists_from_two_replicas_up(replicas: int, expected: bool) -> None:
    budget = build_pod_disruption_budget(build_resource(spec={"replicas": replicas}))
    assert (budget is not None) == expected


def test_the_service_sends_to_the_replicas_http_port() -> None:
    spec: Manifest = build_service(build_resource(), kubernetes_version=(1, 29))["spec"]  # type: ignore[assignment]  # a manifest's values are opaque
    assert spec["ports"][0]["port"] == 443
    assert spec["ports"][0]["targetPort"] == "http"
    assert build_selector_text(build_resource().identity) == (
        "app.kubernetes.io/component=replica,sharedlog.dev/store=store"
    )


@pytest.mark.parametrize("servers", ["kafka:9092", "a:1,b:2", "[fd00::1]:9092,kafka:9092"])
def test_the_brokers_are_read_back_from_the_deployment(servers: str) -> None:
    assert parse_bootstrap_servers(deployment(spec={"kafka": {"bootstrapServers": servers}})) == servers


@pytest.mark.parametrize("containers", [None, [], [{}], [{"env": []}], [{"env": [{"name": "SLKV_REPLICA_LOG"}]}]])
def test_a_foreign_deployment_has_no_brokers(containers: object) -> None:
    assert parse_bootstrap_servers({"spec": {"template": {"spec": {"containers": containers}}}}) is None
    assert parse_bootstrap_servers({}) is None


@pytest.mark.parametrize("mode", ["Leader", "Leaderless", "ReadOnly"])
def test_the_pod_template_changes_only_on_purpose(mode: str) -> None:
    """A change of pod_templates.json restarts every store at the next upgrade. Mention it in the changelog."""
    spec = {"writeMode": mode, "image": "image:1"}
    template = deployment(spec=spec)["spec"]["template"]
    assert template == json.loads(TEMPLATES.read_text())[mode]
    other_version = build_deployment(
        build_resource(spec=spec), topic_id="topic-1", owner="c/demo/store", default_image="image:2"
    )
    assert template == other_version["spec"]["template"]  # type: ignore[index]  # a manifest's values are opaque


def test_the_lists_of_the_pod_template_follow_the_operator_s_items() -> None:
    item = {"name": "mine"}
    spec = pod_spec(spec={"podTemplate": {name: [item] for name in ("env", "volumes", "volumeMounts", "containers")}})
    default = pod_spec()
    replica, sidecar = spec["containers"]
    assert sidecar == item
    assert spec["volumes"] == [*default["volumes"], item]
    for name in ("env", "volumeMounts"):
        assert replica[name] == [*default["containers"][0][name], item]


def test_security_contexts_are_merged_with_the_defaults() -> None:
    template = {"securityContext": {"runAsUser": 7}, "containerSecurityContext": {"readOnlyRootFilesystem": False}}
    spec = pod_spec(spec={"podTemplate": template})
    assert spec["securityContext"] == {**pod_spec()["securityContext"], "runAsUser": 7}
    container = spec["containers"][0]["securityContext"]
    assert (container["readOnlyRootFilesystem"], container["allowPrivilegeEscalation"]) == (False, False)


@pytest.mark.parametrize(
    ("value", "minor", "expected"),
    [
        *(("PreferClose", 31, "PreferClose"), ("PreferClose", 30, None), ("PreferClose", 35, "PreferClose")),
        *(("PreferSameZone", 31, "PreferClose"), ("PreferSameZone", 33, "PreferClose")),
        *(("PreferSameZone", 34, "PreferSameZone"), ("None", 31, None)),
    ],
)
def test_traffic_distribution_is_set_only_if_kubernetes_supports_it(value: str, minor: int, expected: object) -> None:
    resource = build_resource(spec={"service": {"type": "ClusterIP", "trafficDistribution": value}})
    service: Manifest = build_service(resource, kubernetes_version=(1, minor))
    assert service["spec"].get("trafficDistribution") == expected


OPERATOR = [{"podSelector": {"matchLabels": {"app": "operator"}}}]


def list_admitted(**spec: object) -> list[tuple[int, object]]:
    policy: Manifest = build_network_policy(build_resource(spec=spec), admin_clients=OPERATOR)
    return [(port["port"], rule["from"]) for rule in policy["spec"]["ingress"] for port in rule["ports"]]


def test_by_default_only_the_data_port_is_open_to_all_sources() -> None:
    own_pods = [{"podSelector": deployment()["spec"]["selector"]}]
    assert list_admitted() == [(8080, []), (8081, own_pods), (9090, OPERATOR)]


def test_an_empty_list_of_clients_closes_the_data_port() -> None:
    assert list_admitted(networkPolicy={"enabled": True, "clients": []}) == list_admitted()[1:]


def test_clients_reach_the_ports_of_sidecars_but_never_the_admin_port() -> None:
    clients = [{"ipBlock": {"cidr": "10.0.0.0/8"}}]
    sidecar = {"name": "proxy", "ports": [{"containerPort": 8443}, {"containerPort": 9090}, {}, "80"]}
    admitted = list_admitted(networkPolicy={"enabled": True, "clients": clients}, podTemplate={"containers": [sidecar]})
    assert [port for port, sources in admitted if sources == clients] == [8080, 8443]
