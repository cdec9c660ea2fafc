"""Build the manifests of a store's children, with one function for each kind.

The operator uses server-side apply. So other programs and the API server may set any field that a manifest omits.
"""

import base64
import hashlib
import json
from collections.abc import Mapping, Sequence
from typing import Final, Literal

from sharedlogkv.api.names import ADMIN_PORT, CONTAINER, ENV_TOPIC_ID, ETCD_PORT, HTTP_PORT, STORE_LABEL
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children import kafka_settings
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.pods import MEMORY_LABEL, read_template_variables
from sharedlogkv_operator.core.model.replica_settings import Scope, build_variables
from sharedlogkv_operator.core.model.resource import Identity, PodTemplate, Resource, SecretRole, TlsMode, WriteMode

Manifest = dict[str, object]
Variables = Mapping[str, str | JsonObject | None]
"""The text or the `valueFrom` of each variable. None leaves the variable out."""

COMPONENT_LABEL: Final = "app.kubernetes.io/component"
REPLICAS_SELECTOR: Final = f"app.kubernetes.io/managed-by={constants.FIELD_MANAGER},{COMPONENT_LABEL}=replica"
"""Selects the pods of all stores."""
TERMINATION_GRACE_SECONDS = 30

SERVICE_PORTS: Final = {"http": 80, "https": 443}
MOUNT_ROOT: Final = "/etc/sharedlogkv"
"""Each volume of the operator is mounted in this folder, under its name. The CRD reserves the folder and the names."""

REPLICA_VOLUME, TLS_VOLUME, CLIENT_CA_VOLUME = "replica", "tls", "client-ca"

SHARED_POD_FIELDS: Final = (
    *("serviceAccountName", "runtimeClassName", "hostUsers", "imagePullSecrets"),
    *("schedulerName", "priorityClassName", "nodeSelector", "tolerations"),
    *("dnsPolicy", "dnsConfig", "hostAliases"),
)
"""The fields of `spec.podTemplate` that the pods of replicas and of Jobs get unchanged."""


class PodMonitorSettings(ApiStruct, frozen=True):
    """The scrape interval of all PodMonitors, and the labels by which Prometheus selects them."""

    interval: str = "30s"
    labels: Mapping[str, str] = {}


def build_deployment(resource: Resource, *, topic_id: str, owner: str, default_image: str) -> Manifest:
    """Return the Deployment of the replicas. They serve only the topic with the id `topic_id`."""
    labels = build_labels(resource.identity)
    template = resource.spec.pod_template
    pod_metadata: Manifest = {"labels": {**template.labels, **labels}}
    if template.annotations:
        pod_metadata["annotations"] = dict(template.annotations)
    manifest = _build_child(
        resource.identity,
        api_version="apps/v1",
        kind="Deployment",
        spec={
            # With built-in autoscaling, the autoscaler's field manager owns the count.
            **({} if resource.spec.is_autoscaled else {"replicas": resource.spec.replicas}),
            "selector": {"matchLabels": build_selector(resource.identity)},
            **_build_rollout_fields(resource),
            "revisionHistoryLimit": 3,
            "template": {
                "metadata": pod_metadata,
                "spec": _build_pod_spec(
                    resource, topic_id=topic_id, owner=owner, image=resource.spec.image or default_image
                ),
            },
        },
    )
    return add_metadata(manifest, "labels", {MEMORY_LABEL: resource.grown_memory} if resource.grown_memory else {})


def build_service(
    resource: Resource, *, kubernetes_version: tuple[int, int], live: JsonObject | None = None
) -> Manifest:
    """Return the Service through which clients reach the ready replicas. `live` is the stored Service."""
    service, scheme = resource.spec.service, resource.spec.tls.scheme
    ports = [
        {"name": scheme, "port": SERVICE_PORTS[scheme], "protocol": "TCP", "targetPort": "http", "appProtocol": scheme}
    ]
    if resource.spec.etcd.enabled:
        # The target is a name, so that a rollout sends no client to a pod without the port.
        # There is no appProtocol, because the port has both gRPC and HTTP/1.1.
        ports.append({"name": "etcd", "port": ETCD_PORT, "protocol": "TCP", "targetPort": "etcd"})
    spec: Manifest = {"type": service.type, "selector": build_selector(resource.identity), "ports": ports}
    optional = {
        "loadBalancerClass": service.load_balancer_class,
        "loadBalancerSourceRanges": list(service.load_balancer_source_ranges),
        "externalTrafficPolicy": service.external_traffic_policy,
        # The API server keeps a policy that is no longer applied. A policy that a user has set by hand stays.
        "ipFamilyPolicy": service.ip_family_policy or ("SingleStack" if _owns_ip_family_policy(live or {}) else None),
        "ipFamilies": list(service.ip_families),
        "trafficDistribution": _choose_traffic_distribution(service.traffic_distribution, kubernetes_version),
    }
    spec |= {name: value for name, value in optional.items() if value}
    manifest = _build_child(resource.identity, api_version="v1", kind="Service", spec=spec)
    return add_metadata(manifest, "annotations", service.annotations) if service.annotations else manifest


def _choose_traffic_distribution(chosen: str | None, version: tuple[int, int]) -> str | None:
    """Return the Service's `trafficDistribution` for this version of Kubernetes.

    The field exists since 1.31 (KEP-4444), and the value `PreferSameZone` since 1.34 (KEP-3015). Before 1.31, this
    value is sent anyway, so that the dry run reports the problem.
    """
    if chosen == "PreferSameZone":
        return "PreferClose" if (1, 31) <= version < (1, 34) else chosen
    return "PreferClose" if chosen != "None" and version >= (1, 31) else None


def _owns_ip_family_policy(service: JsonObject) -> bool:
    return any(
        entry.get("manager") == constants.FIELD_MANAGER
        and "f:ipFamilyPolicy" in get_object(entry, "fieldsV1", "f:spec")
        for entry in get_objects(service, "metadata", "managedFields")
    )


def build_endpoint(resource: Resource) -> str:
    """Return the URL of the Service inside the cluster."""
    return f"{resource.spec.tls.scheme}://{resource.identity.host}"


def build_etcd_endpoint(resource: Resource) -> str | None:
    """Return the URL of etcd's API inside the cluster, or None if the store does not serve it."""
    return f"{build_endpoint(resource)}:{ETCD_PORT}" if resource.spec.etcd.enabled else None


def build_network_policy(
    resource: Resource, *, admin_clients: Sequence[JsonObject] | None, jobs: Sequence[JsonObject] = ()
) -> Manifest:
    """Return the policy for connections to the store's pods.

    With `admin_clients=None`, the admin port is open. `jobs` may reach the data port even if the spec limits clients.
    """
    template = resource.spec.pod_template
    own_pods = {"podSelector": {"matchLabels": build_selector(resource.identity)}}
    sidecar_ports = [
        {"port": port["containerPort"], "protocol": port.get("protocol", "TCP")}
        for container in (*template.containers, *template.init_containers)
        for port in get_objects(container, "ports")
        # A sidecar's port must never open the other two ports. A rule without a number would open all ports.
        if port.get("containerPort") not in (None, constants.PEER_PORT, ADMIN_PORT)
    ]
    etcd_ports = [{"port": ETCD_PORT}] if resource.spec.etcd.enabled else []
    rules = [
        *_allow(resource.spec.network_policy.clients, {"port": HTTP_PORT}, *etcd_ports, *sidecar_ports),
        *([] if resource.spec.network_policy.clients is None else _allow(jobs, {"port": HTTP_PORT})),
        # In every write mode, because pods of the previous mode may still run. It includes pods that are not Ready.
        *_allow([own_pods], {"port": constants.PEER_PORT}),
        *_allow(admin_clients, {"port": ADMIN_PORT}),
    ]
    spec: Manifest = {**own_pods, "policyTypes": ["Ingress"], "ingress": rules}
    return _build_child(resource.identity, api_version="networking.k8s.io/v1", kind="NetworkPolicy", spec=spec)


def _allow(sources: Sequence[JsonObject] | None, *ports: JsonObject) -> list[Manifest]:
    """Return the ingress rule for these sources; None means all sources."""
    if sources is not None and not sources:
        return []  # Kubernetes reads an empty `from` as all sources.
    return [{"from": list(sources or ()), "ports": [{"protocol": "TCP", **port} for port in ports]}]


def build_secret(identity: Identity, name: str, entries: Mapping[str, bytes]) -> Manifest:
    """Return a Secret that the store owns."""
    data = {entry: base64.b64encode(value).decode() for entry, value in entries.items()}
    content: Manifest = {"type": "Opaque", "data": data}
    return build_object(identity, api_version="v1", kind="Secret", name=name, content=content)


def build_pod_monitor(identity: Identity, settings: PodMonitorSettings) -> Manifest:
    """Return the PodMonitor with which Prometheus scrapes the replicas. Each store has its own CA and token."""
    token = {"name": identity.name_secret(SecretRole.OPERATOR), "key": constants.MONITOR_TOKEN_ENTRY}
    bundle = {"name": identity.name_secret(SecretRole.REPLICA), "key": constants.CA_ENTRY}
    # etcd's alerts select jobs with "etcd" in their names. `up` keeps its job, because a store needs no quorum.
    etcd_job = {
        "action": "replace",
        "sourceLabels": ["__name__"],
        "regex": "etcd_.+",
        "targetLabel": "job",
        "replacement": f"{identity.key}/etcd",
    }
    endpoint = {
        "port": "admin",
        "path": "/metrics",
        "interval": settings.interval,
        "scheme": "https",
        "tlsConfig": {"serverName": identity.host, "ca": {"secret": bundle}},
        "authorization": {"credentials": token},
        "metricRelabelings": [etcd_job],
    }
    spec: Manifest = {
        "selector": {"matchLabels": build_selector(identity)},
        "podTargetLabels": [STORE_LABEL],
        "podMetricsEndpoints": [endpoint],
    }
    manifest = _build_child(identity, api_version="monitoring.coreos.com/v1", kind="PodMonitor", spec=spec)
    return add_metadata(manifest, "labels", {**settings.labels, **build_selector(identity)})


def build_pod_disruption_budget(resource: Resource) -> Manifest | None:
    """Return the budget for evictions, or None if it is switched off or could never forbid an eviction."""
    budget = resource.spec.disruption_budget
    if not budget.enabled or resource.spec.replicas < (1 if budget.max_unavailable in (0, "0%") else 2):
        return None
    return _build_child(
        resource.identity,
        api_version="policy/v1",
        kind="PodDisruptionBudget",
        spec={
            "maxUnavailable": budget.max_unavailable,
            "selector": {"matchLabels": build_selector(resource.identity)},
            # Replicas keep no data of their own, so an unready replica can always be evicted.
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
        },
    )


def build_eviction_ban(resource: Resource) -> Manifest:
    """Return a budget that allows no eviction, not even of an unready replica."""
    spec: Manifest = {
        "maxUnavailable": 0,
        "selector": {"matchLabels": build_selector(resource.identity)},
        "unhealthyPodEvictionPolicy": "IfHealthyBudget",
    }
    return _build_child(resource.identity, api_version="policy/v1", kind="PodDisruptionBudget", spec=spec)


def build_labels(identity: Identity) -> dict[str, str]:
    """Return the labels of all children and pods.

    The store's own labels are not copied, because tools such as Argo CD track their objects by labels.
    """
    return {
        "app.kubernetes.io/name": "sharedlogkv",
        "app.kubernetes.io/instance": identity.name,
        "app.kubernetes.io/managed-by": constants.FIELD_MANAGER,
        **build_selector(identity),
    }


def build_owner_reference(identity: Identity) -> Manifest:
    """Return the reference that makes the store the controller of a child."""
    return {
        "apiVersion": constants.API_VERSION,
        "kind": constants.KIND,
        "name": identity.name,
        "uid": identity.uid,
        "controller": True,
        "blockOwnerDeletion": True,
    }


def build_selector(identity: Identity) -> dict[str, str]:
    """Return the labels that select the store's pods. Never change them: a Deployment's selector is immutable."""
    return {COMPONENT_LABEL: "replica", STORE_LABEL: identity.name}


def build_selector_text(identity: Identity) -> str:
    """Return the selector as text, for the scale subresource and for list requests."""
    return ",".join(f"{key}={value}" for key, value in sorted(build_selector(identity).items()))


def build_log_url(bootstrap_servers: str, topic_name: str) -> str:
    """Return the URL by which a replica finds its topic."""
    return f"kafka://{bootstrap_servers}/{topic_name}"


def parse_log_url(variables: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the brokers and the topic in a replica's variables, or None if they have none."""
    scheme, _, rest = variables.get(constants.ENV_LOG, "").partition("://")
    brokers, slash, topic = rest.rpartition("/")
    return (brokers, topic) if scheme == "kafka" and slash else None


def parse_bootstrap_servers(deployment: JsonObject) -> str | None:
    """Return the brokers in the Deployment's pod template, or None if it has no replica container."""
    place = parse_log_url(read_template_variables(deployment))
    return None if place is None else place[0]


def add_metadata(manifest: Manifest, field: Literal["labels", "annotations"], values: JsonObject) -> Manifest:
    """Return a copy of the manifest with additional labels or annotations."""
    metadata = get_object(manifest, "metadata")
    return {**manifest, "metadata": {**metadata, field: {**get_object(metadata, field), **values}}}


def compute_digest(value: object) -> str:
    """Return a hash of a JSON value that fits into a label."""
    text = json.dumps(value, sort_keys=True, separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def build_pod_settings(template: PodTemplate) -> Manifest:
    """Return the fields of the pod spec that replicas and Jobs share."""
    given = template.to_json()
    optional = {name: given.get(name) for name in SHARED_POD_FIELDS}
    # The API server fills in this alias. Unless we own it too, it brings back a removed serviceAccountName.
    optional["serviceAccount"] = template.service_account_name
    return {
        "enableServiceLinks": False,
        # No user or group id: the image has its own, and OpenShift refuses ids that it has not assigned.
        "securityContext": {
            "runAsNonRoot": True,
            "seccompProfile": {"type": "RuntimeDefault"},
            **template.security_context,
        },
        **{name: value for name, value in optional.items() if value or value is False},
    }


def build_container_security_context(template: PodTemplate) -> Manifest:
    """Return the security context of the operator's containers. The defaults pass the level `restricted`."""
    return {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
        **template.container_security_context,
    }


def _build_child(identity: Identity, *, api_version: str, kind: str, spec: Manifest) -> Manifest:
    """Return a child that has the name of the store."""
    return build_object(identity, api_version=api_version, kind=kind, name=identity.name, content={"spec": spec})


def build_object(identity: Identity, *, api_version: str, kind: str, name: str, content: Manifest) -> Manifest:
    """Return an object that the store owns. `content` holds its top-level fields, such as `spec`."""
    return {
        "apiVersion": api_version,
        "kind": kind,
        "metadata": {
            "name": name,
            "namespace": identity.namespace,
            "labels": build_labels(identity),
            "ownerReferences": [build_owner_reference(identity)],
        },
        **content,
    }


def _build_rollout_fields(resource: Resource) -> Manifest:
    rollout = resource.spec.rollout
    limits = {"maxSurge": rollout.max_surge, "maxUnavailable": rollout.max_unavailable}
    fields: Manifest = {"strategy": {"type": "RollingUpdate", "rollingUpdate": limits}}
    if rollout.progress_deadline_seconds is not None:
        fields["progressDeadlineSeconds"] = round(rollout.progress_deadline_seconds)
    return fields


def _build_pod_spec(resource: Resource, *, topic_id: str, owner: str, image: str) -> Manifest:
    template = resource.spec.pod_template
    optional = {
        "initContainers": list(template.init_containers),
        "volumes": [*_build_volumes(resource), *template.volumes],
        "affinity": template.affinity,
        "topologySpreadConstraints": _build_spread_constraints(resource),
    }
    return {
        "automountServiceAccountToken": template.automount_service_account_token,
        "terminationGracePeriodSeconds": TERMINATION_GRACE_SECONDS,
        **build_pod_settings(template),
        "containers": [_build_container(resource, topic_id=topic_id, owner=owner, image=image), *template.containers],
        **{name: value for name, value in optional.items() if value},
    }


def _build_container(resource: Resource, *, topic_id: str, owner: str, image: str) -> Manifest:
    spec = resource.spec
    variables = _build_environment(resource, topic_id=topic_id, owner=owner)
    environment = [
        {"name": name, "value" if isinstance(value, str) else "valueFrom": value}
        for name, value in variables.items()
        if value is not None
    ]
    ports = {"http": HTTP_PORT, "admin": ADMIN_PORT}
    if spec.write_mode is WriteMode.LEADER:
        ports["peer"] = constants.PEER_PORT
    if constants.ENV_ETCD_PORT in variables:
        ports["etcd"] = ETCD_PORT
    container: Manifest = {
        "name": CONTAINER,
        "image": image,
        "command": ["sharedlogkv-replica"],
        "env": [*environment, *spec.pod_template.env],
        "ports": [{"name": name, "containerPort": port, "protocol": "TCP"} for name, port in ports.items()],
        "volumeMounts": [*_build_volume_mounts(resource), *spec.pod_template.volume_mounts],
        # On a busy node, Python may take longer to start than the liveness probe allows.
        "startupProbe": _build_probe("/livez", period_seconds=1, timeout_seconds=5, failures=600),
        "livenessProbe": _build_probe("/livez", period_seconds=10, timeout_seconds=5),
        # A period of 1 s would shorten a start by half a second on average, but double the probe's TLS handshakes.
        "readinessProbe": _build_probe("/readyz", period_seconds=2, timeout_seconds=2),
        "securityContext": build_container_security_context(spec.pod_template),
    }
    if resource.encryption is not None:
        # An earlier release would ignore the variables, and write plain data. An unknown option ends it.
        container["args"] = [f"--encryption-key={resource.encryption.key}"]
    if spec.resources:
        container["resources"] = dict(spec.resources)
    return container


def _build_volumes(resource: Resource) -> list[Manifest]:
    """Return the volumes of the Secrets that a replica reads.

    They are separate, because the kubelet does not update a volume while one of its Secrets is missing.
    """
    tls = resource.spec.tls
    sources: dict[str, Manifest] = {REPLICA_VOLUME: {"secretName": resource.identity.name_secret(SecretRole.REPLICA)}}
    if tls.secret_ref is not None:
        sources[TLS_VOLUME] = {"secretName": tls.secret_ref.name}
    if (client_ca := tls.client_ca_secret_ref) is not None:
        # Only this entry, because the Secret may also have the CA's key.
        items = [{"key": client_ca.key, "path": constants.CA_ENTRY}]
        sources[CLIENT_CA_VOLUME] = {"secretName": client_ca.name, "items": items}
    if resource.encryption is not None:
        # Not optional: the kubelet would empty the volume when the Secret is deleted.
        sources[constants.KEYS_VOLUME] = {"secretName": resource.encryption.secret_name}
    volumes: list[Manifest] = [{"name": name, "secret": source} for name, source in sources.items()]
    return [*volumes, *kafka_settings.build_volumes(resource.spec.kafka)]


def _build_volume_mounts(resource: Resource) -> list[Manifest]:
    names = [volume["name"] for volume in _build_volumes(resource)]
    return [{"name": name, "mountPath": f"{MOUNT_ROOT}/{name}", "readOnly": True} for name in names]


def _build_environment(resource: Resource, *, topic_id: str, owner: str) -> Variables:
    """Return the replica's variables. Keep their order, because another order restarts every store."""
    spec, binding, encryption = resource.spec, resource.binding, resource.encryption
    has_own_zone = any(variable["name"] == constants.ENV_ZONE for variable in spec.pod_template.env)
    return {
        constants.ENV_LOG: build_log_url(spec.kafka.bootstrap_servers, spec.topic.name),
        ENV_TOPIC_ID: topic_id,
        constants.ENV_OWNER: owner,
        constants.ENV_WRITE_MODE: spec.write_mode.value,
        "SLKV_REPLICA_NAME": _refer_to_pod("metadata.name"),
        "SLKV_REPLICA_HTTP_PORT": str(HTTP_PORT),
        "SLKV_REPLICA_ADMIN_PORT": str(ADMIN_PORT),
        "SLKV_REPLICA_SHED_AT_LAG_SECONDS": f"{spec.reads.shed_at_lag_seconds:g}",
        "SLKV_REPLICA_DEFAULT_CONSISTENCY": spec.reads.default_consistency.value.lower(),
        "SLKV_REPLICA_DEFAULT_MAX_LAG_SECONDS": str(spec.reads.max_lag_seconds),
        **kafka_settings.build_environment(spec.kafka),
        **_build_access_environment(resource),
        "SLKV_REPLICA_ENCRYPTION_KEYS_DIR": f"{MOUNT_ROOT}/{constants.KEYS_VOLUME}" if encryption else None,
        constants.ENV_ENCRYPTION_KEY: encryption.key if encryption else None,
        # Kubernetes 1.35 and newer copies this label from the node (KEP-4742, feature gate
        # PodTopologyLabelsAdmission). Without it, the variable is empty.
        constants.ENV_ZONE: None if has_own_zone else _refer_to_pod("metadata.labels['topology.kubernetes.io/zone']"),
        constants.ENV_FIRST_OFFSET: str(binding.first_offset) if binding and binding.first_offset else None,
        constants.ENV_LOST_REVISION: str(binding.lost_revision) if binding and binding.lost_revision else None,
        **build_variables(spec, Scope.ALL),
        **(_build_leader_environment(resource) if spec.write_mode is WriteMode.LEADER else {}),
    }


def _build_access_environment(resource: Resource) -> Variables:
    """Return the variables for TLS and for the access rules."""
    tls, own = resource.spec.tls, f"{MOUNT_ROOT}/{REPLICA_VOLUME}"
    values = {
        "SLKV_REPLICA_ACCESS_FILE": f"{own}/{constants.ACCESS_ENTRY}",
        "SLKV_REPLICA_INTERNAL_TLS_CERTIFICATE_FILE": f"{own}/{constants.CERTIFICATE_ENTRY}",
        "SLKV_REPLICA_INTERNAL_TLS_KEY_FILE": f"{own}/{constants.KEY_ENTRY}",
        "SLKV_REPLICA_INTERNAL_TLS_CA_FILE": f"{own}/{constants.CA_ENTRY}",
        "SLKV_REPLICA_INTERNAL_TLS_NAME": resource.identity.host,
    }
    if tls.mode is TlsMode.ENABLED:
        folder = own if tls.secret_ref is None else f"{MOUNT_ROOT}/{TLS_VOLUME}"
        values[constants.ENV_TLS_CERTIFICATE_FILE] = f"{folder}/{constants.CERTIFICATE_ENTRY}"
        values["SLKV_REPLICA_TLS_KEY_FILE"] = f"{folder}/{constants.KEY_ENTRY}"
    if tls.client_ca_secret_ref is not None:
        values["SLKV_REPLICA_TLS_CLIENT_CA_FILE"] = f"{MOUNT_ROOT}/{CLIENT_CA_VOLUME}/{constants.CA_ENTRY}"
    return values


def _build_leader_environment(resource: Resource) -> Variables:
    """Return the variables for the election, for connections between replicas, and for all that needs a leader."""
    spec, is_rescued = resource.spec, resource.binding is not None and resource.binding.rescued
    values: Variables = {
        "SLKV_REPLICA_LEASE_SECONDS": f"{spec.leader.lease_seconds:g}",
        "SLKV_REPLICA_PEER_PORT": str(constants.PEER_PORT),
        "POD_IP": _refer_to_pod("status.podIP"),  # Kubernetes expands only a variable that is defined earlier.
        "SLKV_REPLICA_PEER_ADDRESS": "$(POD_IP)",
        "SLKV_REPLICA_PEER_SECRET_FILE": f"{MOUNT_ROOT}/{REPLICA_VOLUME}/{constants.PEER_SECRET_ENTRY}",
        **build_variables(spec, Scope.LEADER_MODE),
        constants.ENV_AWAIT_RESTORE: "true" if spec.bootstrap is not None or is_rescued else None,
    }
    # The replicas are ReadOnly while the write mode changes, and can't serve etcd's API then.
    if (endpoint := build_etcd_endpoint(resource)) is None:
        return values
    etcd = {constants.ENV_ETCD_PORT: str(ETCD_PORT), "SLKV_REPLICA_ETCD_ADVERTISE_URLS": endpoint}
    return {**values, **etcd, **build_variables(spec, Scope.ETCD_API)}


def _refer_to_pod(field_path: str) -> JsonObject:
    return {"fieldRef": {"fieldPath": field_path}}


def _build_probe(path: str, *, period_seconds: int, timeout_seconds: int, failures: int = 3) -> Manifest:
    return {
        "httpGet": {"path": path, "port": "admin", "scheme": "HTTPS"},
        "periodSeconds": period_seconds,
        "timeoutSeconds": timeout_seconds,
        "failureThreshold": failures,
    }


def _build_spread_constraints(resource: Resource) -> list[Manifest]:
    """Return the user's constraints, or by default a soft spread over zones and nodes."""
    selector = {"matchLabels": build_selector(resource.identity)}
    own = resource.spec.pod_template.topology_spread_constraints
    if own is not None:
        return [{"labelSelector": selector, **constraint} for constraint in own]
    return [
        {
            "maxSkew": 1,
            "topologyKey": key,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": selector,
            "matchLabelKeys": ["pod-template-hash"],  # otherwise pods of the old template would skew a rollout
        }
        for key in ("topology.kubernetes.io/zone", "kubernetes.io/hostname")
    ]
