"""The SharedLogKV resource as typed values.

Each struct mirrors an object of the CRD, with `snake_case` for `camelCase`. The CRD describes and validates the fields
and fills in their defaults. So a field has a default here only if it may be absent from a stored resource.
The type of a field also selects the parser for its text; see `spec_forms`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from enum import Enum
from typing import Annotated, Final, Literal, Self, TypeVar

import msgspec
from msgspec import inspect, structs

from sharedlogkv.api.topic_move import MoveStatus, Step
from sharedlogkv.inputs.addresses import parse_origin
from sharedlogkv.inputs.typed import parse_size, parse_word
from sharedlogkv.kafka.topic_settings import MIN_COMPACTION_LAG
from sharedlogkv_operator.core.autoscaler.policy import Policy
from sharedlogkv_operator.core.errors import ResourceGone, SpecInvalid
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject, get_object
from sharedlogkv_operator.core.model.backup_spec import BackupSpec, BootstrapSpec, JobTemplate
from sharedlogkv_operator.core.model.encryption import EncryptionSpec, EncryptionStatus
from sharedlogkv_operator.core.model.kafka_spec import KafkaSpec, SecretKey, SecretName
from sharedlogkv_operator.core.model.spec_forms import REMEDY, Bytes, Seconds, list_forms, normalize, parsed_by
from sharedlogkv_operator.core.model.zones import has_topology_mode

T = TypeVar("T")

# These objects stay raw, so the access file also gets the members of a newer CRD.
Limits = Annotated[JsonObject, parsed_by(parse_size, "readBytesPerSecond", "writeBytesPerSecond")]
Rule = Annotated[JsonObject, parsed_by(lambda text: parse_word(text, ("read", "write", "admin", "monitor")), "actions")]


class WriteMode(Enum):
    """Selects the replicas that write to the topic."""

    LEADER = "Leader"
    LEADERLESS = "Leaderless"
    READ_ONLY = "ReadOnly"


class Consistency(Enum):
    """Consistency level of a read."""

    EVENTUAL = "Eventual"
    BOUNDED = "Bounded"
    LINEARIZABLE = "Linearizable"
    SESSION = "Session"  # deprecated: `reconcile.legacy` replaces it


class StartSource(Enum):
    """Source of a new replica's data."""

    PEER = "Peer"
    LOG = "Log"


class ReclaimPolicy(Enum):
    """Policy for the topic of a deleted resource."""

    RETAIN = "Retain"
    DELETE = "Delete"


class AdoptionPolicy(Enum):
    """Policy for a topic that existed before the resource."""

    NEVER = "Never"
    IF_COMPATIBLE = "IfCompatible"
    ALWAYS = "Always"


class DriftPolicy(Enum):
    """Policy for topic settings that differ from the spec."""

    ENFORCE = "Enforce"
    WARN = "Warn"


class LossPolicy(Enum):
    """Policy for a topic that is lost while replicas have its data."""

    WAIT = "Wait"
    RESCUE = "Rescue"


class ScalingMode(Enum):
    """Source of the replica count."""

    NONE = "None"
    BUILT_IN = "BuiltIn"
    EXTERNAL = "External"  # deprecated: `reconcile.legacy` replaces it


class AccessMode(Enum):
    """Tells if the data port needs credentials."""

    AUTHENTICATED = "Authenticated"
    OPEN = "Open"


class TlsMode(Enum):
    """Tells if the data port has TLS."""

    ENABLED = "Enabled"
    DISABLED = "Disabled"


class SecretRole(Enum):
    """The Secrets that a store owns, in the order of writing. `core.access.store_secrets` describes them."""

    OPERATOR = "operator"
    ADMIN = "admin"
    REPLICA = "replica"


class TopicSpec(ApiStruct, frozen=True):
    """`spec.topic`."""

    replication_factor: int
    min_in_sync_replicas: int
    adoption_policy: AdoptionPolicy
    drift_policy: DriftPolicy
    reclaim_policy: ReclaimPolicy
    allow_data_loss: bool
    name: str = ""  # `parse_resource` fills in "<namespace>.<name>"
    config: Mapping[str, str] = {}  # `parse_resource` adds the setting for `spec.history`
    declared_config: Mapping[str, str] = {}
    move_from: str | None = None
    on_loss: LossPolicy = LossPolicy.WAIT

    @property
    def is_reclaimed(self) -> bool:
        """True if the topic is deleted together with the resource."""
        return self.allow_data_loss and self.reclaim_policy is ReclaimPolicy.DELETE


class LeaderSpec(ApiStruct, frozen=True):
    """`spec.leader`."""

    lease_seconds: Seconds


class ReadsSpec(ApiStruct, frozen=True):
    """`spec.reads`."""

    default_consistency: Consistency
    max_lag_seconds: Seconds
    shed_at_lag_seconds: Seconds
    max_lag_ms: int | None = None  # deprecated: `reconcile.legacy` replaces it


class ScaleUp(ApiStruct, frozen=True):
    """`spec.autoscaling.behavior.scaleUp`."""

    stabilization_window_seconds: Seconds


class ScaleDown(ApiStruct, frozen=True):
    """`spec.autoscaling.behavior.scaleDown`."""

    stabilization_window_seconds: Seconds
    period_seconds: Seconds


class ScalingBehavior(ApiStruct, frozen=True):
    """`spec.autoscaling.behavior`."""

    scale_up: ScaleUp
    scale_down: ScaleDown


class Autoscaling(ApiStruct, frozen=True):
    """`spec.autoscaling`."""

    mode: ScalingMode
    min_replicas: int
    max_replicas: int
    target_lag_seconds: Seconds
    catch_up_seconds: Seconds
    read_utilization: int
    behavior: ScalingBehavior
    max_broker_egress_bytes_per_second: Bytes | None = None
    max_memory: Bytes | None = None


class PodTemplate(ApiStruct, frozen=True):
    """`spec.podTemplate`."""

    labels: Mapping[str, str] = {}
    annotations: Mapping[str, str] = {}
    topology_spread_constraints: Sequence[JsonObject] | None = None
    node_selector: JsonObject | None = None
    tolerations: Sequence[JsonObject] | None = None
    affinity: JsonObject | None = None
    priority_class_name: str | None = None
    image_pull_secrets: Sequence[JsonObject] | None = None
    service_account_name: str | None = None
    automount_service_account_token: bool = False
    runtime_class_name: str | None = None
    scheduler_name: str | None = None
    host_users: bool | None = None
    dns_policy: str | None = None
    dns_config: JsonObject | None = None
    host_aliases: Sequence[JsonObject] | None = None
    security_context: Mapping[str, object] = {}
    container_security_context: Mapping[str, object] = {}
    env: Sequence[JsonObject] = ()
    volumes: Sequence[JsonObject] = ()
    volume_mounts: Sequence[JsonObject] = ()
    containers: Sequence[JsonObject] = ()
    init_containers: Sequence[JsonObject] = ()


class RolloutSpec(ApiStruct, frozen=True):
    """`spec.rollout`. A text is a percentage."""

    max_surge: int | str = 1
    max_unavailable: int | str = 0
    progress_deadline_seconds: Seconds | None = None

    @property
    def stops_replicas_first(self) -> bool:
        """True if a replica may stop before its successor is ready."""
        return self.max_unavailable not in (0, "0%")


class DisruptionBudgetSpec(ApiStruct, frozen=True):
    """`spec.disruptionBudget`. A text is a percentage."""

    enabled: bool = True
    max_unavailable: int | str = 1


class InheritedMetadata(ApiStruct, frozen=True):
    """`spec.inheritedMetadata`."""

    labels: Mapping[str, str] = {}
    annotations: Mapping[str, str] = {}


class ServiceSpec(ApiStruct, frozen=True):
    """`spec.service`."""

    type: Literal["ClusterIP", "NodePort", "LoadBalancer"]
    traffic_distribution: Literal["PreferSameZone", "PreferClose", "None"] | None = None
    move_clients: bool = True
    annotations: Mapping[str, str] = {}
    load_balancer_class: str | None = None
    load_balancer_source_ranges: Sequence[str] = ()
    external_traffic_policy: Literal["Cluster", "Local"] | None = None
    ip_family_policy: Literal["SingleStack", "PreferDualStack", "RequireDualStack"] | None = None
    ip_families: Sequence[Literal["IPv4", "IPv6"]] = ()


class EtcdSpec(ApiStruct, frozen=True):
    """`spec.etcd`."""

    enabled: bool = False
    user_management: bool = False
    max_txn_ops: int | None = None


class ConsoleSpec(ApiStruct, frozen=True):
    """`spec.console`."""

    enabled: bool = True


class HistorySpec(ApiStruct, frozen=True):
    """`spec.history`."""

    retention_seconds: Seconds | None = None
    record_users: bool = True


class NetworkPolicySpec(ApiStruct, frozen=True):
    """`spec.networkPolicy`."""

    enabled: bool
    clients: Sequence[JsonObject] | None = None


class ServiceAccount(ApiStruct, frozen=True):
    """An item of `spec.access.users[].serviceAccounts`."""

    name: str
    namespace: str | None = None


class User(ApiStruct, frozen=True):
    """An item of `spec.access.users`."""

    name: str
    rules: Sequence[Rule]
    secret_name: str | None = None
    token_secret_refs: Sequence[SecretKey] = ()
    token_hashes: Sequence[str] = ()
    common_names: Sequence[str] = ()
    service_accounts: Sequence[ServiceAccount] = ()
    limits: Limits | None = None


class Quota(ApiStruct, frozen=True):
    """An item of `spec.access.quotas`."""

    prefix: str
    max_bytes: Bytes


class HistoryStart(ApiStruct, frozen=True):
    """An item of `spec.access.historyStarts`."""

    prefix: str
    revision: int


class AccessSpec(ApiStruct, frozen=True):
    """`spec.access`."""

    mode: AccessMode
    users: Sequence[User] = ()
    limits: Limits = msgspec.field(default_factory=dict)
    quotas: Sequence[Quota] = ()
    default_quota_bytes: Bytes | None = None
    history_starts: Sequence[HistoryStart] = ()
    cors_origins: Sequence[Annotated[str, parsed_by(parse_origin)]] = ()

    @property
    def has_service_accounts(self) -> bool:
        """True if a user logs in with the token of a service account."""
        return any(user.service_accounts for user in self.users)


class TlsSpec(ApiStruct, frozen=True):
    """`spec.tls`."""

    mode: TlsMode
    ca_overlap_seconds: Seconds
    secret_ref: SecretName | None = None
    dns_names: Sequence[str] = ()
    client_ca_secret_ref: SecretKey | None = msgspec.field(default=None, name="clientCASecretRef")

    @property
    def scheme(self) -> str:
        """The URL scheme of the data port."""
        return "https" if self.mode is TlsMode.ENABLED else "http"

    @property
    def secret_names(self) -> list[str]:
        """The names of the referenced Secrets."""
        return [source.name for source in (self.secret_ref, self.client_ca_secret_ref) if source is not None]


class Spec(ApiStruct, frozen=True, kw_only=True):
    """`spec`."""

    kafka: KafkaSpec
    topic: TopicSpec
    write_mode: WriteMode
    leader: LeaderSpec
    reads: ReadsSpec
    max_lag_seconds: int | None = None  # deprecated: `reconcile.legacy` replaces it
    suspend: bool
    replicas: int  # `parse_resource` sets 0 for a suspended store
    autoscaling: Autoscaling
    start_from: StartSource | None = None
    log_snapshots: bool | None = None
    max_bytes: Bytes | None = None
    image: str | None = None
    resources: Mapping[str, object] = {}
    pod_template: PodTemplate = PodTemplate()
    rollout: RolloutSpec = RolloutSpec()
    disruption_budget: DisruptionBudgetSpec = DisruptionBudgetSpec()
    inherited_metadata: InheritedMetadata = InheritedMetadata()
    service: ServiceSpec
    etcd: EtcdSpec = EtcdSpec()
    network_policy: NetworkPolicySpec
    access: AccessSpec
    tls: TlsSpec
    console: ConsoleSpec = ConsoleSpec()
    history: HistorySpec = HistorySpec()
    encryption: EncryptionSpec | None = None
    backup: BackupSpec | None = None
    bootstrap: BootstrapSpec | None = None
    job_template: JobTemplate = JobTemplate()

    @property
    def is_autoscaled(self) -> bool:
        """True if the built-in autoscaler sets the replica count."""
        return self.autoscaling.mode is ScalingMode.BUILT_IN and self.replicas > 0

    @property
    def scaling_policy(self) -> Policy:
        """The settings in the autoscaler's units."""
        scaling, service = self.autoscaling, self.service
        return Policy(
            min_replicas=scaling.min_replicas,
            max_replicas=scaling.max_replicas,
            target_lag_seconds=scaling.target_lag_seconds,
            catch_up_seconds=scaling.catch_up_seconds,
            read_utilization=scaling.read_utilization / 100,
            max_broker_egress_bytes_per_second=scaling.max_broker_egress_bytes_per_second,
            scale_up_window_seconds=scaling.behavior.scale_up.stabilization_window_seconds,
            scale_down_window_seconds=scaling.behavior.scale_down.stabilization_window_seconds,
            scale_down_period_seconds=scaling.behavior.scale_down.period_seconds,
            moves_clients=service.move_clients,
            is_routing_automatic=service.traffic_distribution is None and not has_topology_mode(service.annotations),
        )

    @property
    def is_load_observed(self) -> bool:
        """True if the operator follows the replicas' load, to scale them or to move their clients."""
        return self.is_autoscaled or (self.service.move_clients and self.replicas > 1)

    @property
    def starts_from_peers(self) -> bool:
        """True if a new replica tries to get its data from a running replica."""
        return self.write_mode is WriteMode.LEADER and self.start_from is not StartSource.LOG


FORMS: Final = dict(list_forms(inspect.type_info(Spec)))


class TopicOrigin(Enum):
    """Tells if the operator created the topic for this resource. An adopted topic is never deleted."""

    CREATED = "Created"
    ADOPTED = "Adopted"


class LastCopy(ApiStruct, frozen=True):
    """`status.topic.lastCopy`; see `core.topic.last_copy`. After a lost status, it has only a reason."""

    reason: str
    since: datetime | None = None
    pods: Sequence[str] = []  # A tuple would never equal the stored status.
    backup_job: str | None = None


class TopicBinding(ApiStruct, frozen=True):
    """`status.topic`: the topic that the resource is bound to."""

    name: str
    id: str
    origin: TopicOrigin | None = None
    store_id: str | None = None  # None until a replica has read it in the log
    exempt_from_prefixes: bool = False  # True if the namespace's topic prefixes do not apply to this topic
    first_offset: int | None = None  # None until the operator has recorded it; see `core.topic.first_offset`
    beginning_lost: bool = False
    skips_after_rollout: bool = False  # For these three fields, see `core.topic.lost_revisions`.
    pending_skip: int | None = None
    lost_revision: int | None = None
    last_copy: LastCopy | None = None
    rescued: bool = False  # True if a move or a rescue fills or has filled the topic
    cluster_id: str | None = None
    former_servers: str | None = None  # the Kafka that the store has left last

    @property
    def is_created(self) -> bool:
        """True if the operator created the topic for this resource."""
        return self.origin is TopicOrigin.CREATED


class Identity(ApiStruct, frozen=True):
    """`metadata`: identifies the resource and its version. `topic_id` is the topic that this version is bound to."""

    namespace: str
    name: str
    uid: str
    generation: int
    resource_version: str
    finalizers: tuple[str, ...] = ()
    deletion_time: datetime | None = msgspec.field(default=None, name="deletionTimestamp")
    creation_timestamp: str = ""  # RFC 3339 in UTC, so the text sorts like the time
    annotations: Mapping[str, str] = {}
    topic_id: str | None = None

    @property
    def key(self) -> str:
        """`<namespace>/<name>`."""
        return f"{self.namespace}/{self.name}"

    @property
    def host(self) -> str:
        """The DNS name of the store's Service."""
        return f"{self.name}.{self.namespace}.svc"

    def name_secret(self, role: SecretRole) -> str:
        """Return the name of one of the store's own Secrets."""
        return f"{self.name}-{role.value}"

    @property
    def secret_names(self) -> list[str]:
        """The names of the three Secrets that every store has."""
        return [self.name_secret(role) for role in SecretRole]


@dataclass(frozen=True, slots=True)
class PartialResource:
    """A SharedLogKV without its spec. This is enough to write the status, also if the spec can't be parsed.

    Attributes:
        raw: the object as the API server sent it.
        identity: its metadata.
    """

    raw: JsonObject
    identity: Identity

    @property
    def annotations(self) -> Mapping[str, str]:
        """`metadata.annotations`."""
        return self.identity.annotations

    @property
    def status(self) -> JsonObject:
        """The raw status; empty before the first pass."""
        return get_object(self.raw, "status")


@dataclass(frozen=True, slots=True)
class IgnoredFields:
    """The paths of the fields that another release has written, and that have no effect now.

    Attributes:
        unknown: stored fields that this operator does not know.
        pruned: fields that an older CRD has removed; see `core.model.saved_spec`.
        error: the reason why the pruned fields were not written back; empty if the CRD still lacks them.
    """

    unknown: tuple[str, ...] = ()
    pruned: tuple[str, ...] = ()
    error: str = ""

    def has_any_in(self, section: str) -> bool:
        """Return True if a field below this path is ignored."""
        return any(path.startswith(f"{section}.") for path in (*self.unknown, *self.pruned))


@dataclass(frozen=True, slots=True)
class Resource(PartialResource):
    """A SharedLogKV.

    Attributes:
        spec: the desired state.
        binding: the topic that the resource is bound to; None if it is not bound yet.
        deprecations: advice for each deprecated field or value in the stored spec.
        ignored: the fields that have no effect.
        next_topic_name: the stored `topic.name` if it is not the bound topic, as during a move. `spec` always names
            the bound topic, so no step acts on the other one by mistake.
        is_kafka_outdated: True if the stored `kafka` is not the bound one any more. `spec` then has the pods' Kafka.
        grown_memory: the memory limit in `spec.resources` if the operator has put it there; see `core.memory`.
        encryption: the encryption that is in force; None for a plain topic. See `core.topic.encryption`.
    """

    spec: Spec
    binding: TopicBinding | None
    deprecations: tuple[str, ...] = ()
    ignored: IgnoredFields = IgnoredFields()
    next_topic_name: str | None = None
    is_kafka_outdated: bool = False
    grown_memory: str | None = None
    encryption: EncryptionStatus | None = None

    @property
    def move(self) -> MoveStatus | None:
        """`status.move`: the latest move; None if there was none."""
        stored = self.status.get("move")
        return None if stored is None else _convert(stored, MoveStatus, path="status.move")

    @property
    def is_moving(self) -> bool:
        """True from the beginning of a move until it has bound the new topic, or is cancelled."""
        move = self.move
        return move is not None and self.binding is not None and move.is_leaving(self.binding.id)

    @property
    def is_mid_move(self) -> bool:
        """True while a move has stopped the writes. A pause must wait, or they would stay stopped."""
        return self.is_moving and self.move is not None and self.move.step is not Step.PREPARING

    def bind(self, binding: TopicBinding) -> Self:
        """Return the resource with this binding. A rescued topic has skipped revisions, so it needs a leader."""
        spec, name = self.spec, self.next_topic_name or self.spec.topic.name
        needs_leader = binding.rescued and spec.write_mode is WriteMode.LEADERLESS
        spec = structs.replace(
            spec,
            topic=structs.replace(spec.topic, name=binding.name),
            write_mode=WriteMode.LEADER if needs_leader else spec.write_mode,
        )
        return replace(self, spec=spec, binding=binding, next_topic_name=None if name == binding.name else name)

    @property
    def encryption_secret_names(self) -> set[str]:
        """The names of the Secrets with the topic's keys: the one in force, and the one in the spec."""
        return {each.secret_name for each in (self.encryption, self.spec.encryption) if each is not None}

    @property
    def access_secret_names(self) -> list[str]:
        """The names of the store's own Secrets, of those in `spec.access` and `spec.tls`, and of the topic's keys."""
        tokens = (source.name for user in self.spec.access.users for source in user.token_secret_refs)
        generated = (user.secret_name for user in self.spec.access.users if user.secret_name)
        mounted = (*self.spec.tls.secret_names, *self.encryption_secret_names)
        return sorted({*self.identity.secret_names, *tokens, *generated, *mounted})

    def after_write(self, written: JsonObject | None) -> Self:
        """Return this resource with the status, finalizers and version from the API server's response to a write.

        A pass acts on one generation, so the spec stays. If a user changed the spec meanwhile, the version stays too.
        Conditional writes then fail, and the next pass acts on the new spec.

        Raises:
            ResourceGone: `written` is None.
        """
        if written is None:
            raise ResourceGone(f"{self.identity.key} was deleted")
        latest = parse_partial_resource(written)
        identity = structs.replace(self.identity, topic_id=latest.identity.topic_id)
        if latest.identity.generation == identity.generation:
            identity = structs.replace(
                identity, resource_version=latest.identity.resource_version, finalizers=latest.identity.finalizers
            )
        raw = {**self.raw, "status": latest.status}
        return replace(self, raw=raw, identity=identity, binding=_parse_binding(latest))


def parse_partial_resource(raw: JsonObject) -> PartialResource:
    """Parse only the metadata of a SharedLogKV.

    Raises:
        SpecInvalid: the metadata is incomplete.
    """
    identity = _convert(raw.get("metadata"), Identity, path="metadata")
    topic_id = get_object(raw, "status", "topic").get("id")
    return PartialResource(raw, structs.replace(identity, topic_id=str(topic_id) if topic_id else None))


def parse_resource(raw: JsonObject) -> Resource:
    """Parse a SharedLogKV.

    Raises:
        SpecInvalid: a field is missing or has a wrong type, so the installed CRD is of another version.
    """
    partial = parse_partial_resource(raw)
    identity, spec = partial.identity, _convert(normalize(raw.get("spec"), FORMS), Spec, path="spec")
    binding, name = _parse_binding(partial), spec.topic.name or f"{identity.namespace}.{identity.name}"
    topic = structs.replace(spec.topic, name=name)
    if (seconds := spec.history.retention_seconds) is not None:
        topic = structs.replace(topic, config={**topic.config, MIN_COMPACTION_LAG: str(round(seconds * 1000))})
    spec = structs.replace(spec, topic=topic, replicas=0 if spec.suspend else spec.replicas)
    stored = partial.status.get("encryption")
    encryption = None if stored is None else _convert(stored, EncryptionStatus, path="status.encryption")
    resource = Resource(raw, identity, spec, None, encryption=encryption)
    return resource if binding is None else resource.bind(binding)


def _parse_binding(resource: PartialResource) -> TopicBinding | None:
    topic = resource.status.get("topic")
    return None if topic is None else _convert(topic, TopicBinding, path="status.topic")


def _convert(value: object, struct: type[T], *, path: str) -> T:
    try:
        return msgspec.convert(value, struct)
    except msgspec.ValidationError as error:
        problem = str(error).replace("`$", f"`{path}")
        raise SpecInvalid(f"{path} can't be read ({problem}): {REMEDY}") from error
