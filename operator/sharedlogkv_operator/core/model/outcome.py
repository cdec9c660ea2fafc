"""The outcome of a pass. Each step adds to it, and `core.status` derives the status and the conditions from it."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.backup_status import BackupStatus, RestoreStatus
from sharedlogkv_operator.core.model.client_trust import ClientTrust
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.encryption import EncryptionSpec, KeyReport
from sharedlogkv_operator.core.model.leader import Leadership
from sharedlogkv_operator.core.model.log_progress import LogReport, Progress
from sharedlogkv_operator.core.model.pods import DeploymentView, PodView
from sharedlogkv_operator.core.model.replica_warnings import MapReport, ReplicaWarning
from sharedlogkv_operator.core.model.rescue import RescueStatus
from sharedlogkv_operator.core.model.resource import TopicBinding, WriteMode
from sharedlogkv_operator.core.model.size_report import SizeReport
from sharedlogkv_operator.core.model.starts import Start
from sharedlogkv_operator.core.model.topic_owner import TopicOwner


@dataclass(frozen=True, slots=True)
class Event:
    """An event that is not posted yet."""

    is_warning: bool
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class Replicas:
    """The observed state of a store's replicas.

    Attributes:
        wanted: desired number of replicas.
        deployment: the status of the Deployment.
        troubles: the distinct causes for which replicas are not ready.
        lag_seconds: the largest lag of a ready replica; None if no ready replica has answered.
        write_mode: the write mode in the Deployment's pod template.
        pods: the pods that are not terminating.
        leadership: None if the write mode has no leader.
        foreign_records: number of records that no leader wrote.
        size_ratio: size of the store divided by its limit, at the fullest replica.
        log_unavailable_seconds: time for which no ready replica has reached Kafka.
        awaited_mode: the write mode in the spec, if the Deployment does not have it yet.
        topic_owner: None if no replica has read the owner yet, or if the replicas do not write.
        warnings: problems that replicas report, the gravest first.
        unready: the reason and the message of each replica that has said that it is not ready, by pod.
        lacks_etcd_api: True if the pod template has the etcd port, and a ready replica is too old to open it.
        unsupported_fields: the fields of the spec that a ready replica is too old for.
        restore: the progress of a restore; None if no ready replica reports it.
        lacks_restore_api: True if a ready replica is too old to wait for a restore.
        logs: the place of each replica in its log, by pod.
        starts: the latest start of each replica that has reported it, by pod.
        maps: the report of each replica that has answered, by pod.
        are_writes_stopped: True if a ready replica refuses writes for a rescue.
        accepts_writes: True if a ready replica could stop its writes, and has not.
        deployment_version: the resource version of the observed Deployment.
        refusals: the causes for which ready replicas keep refusing requests, the gravest first.
        are_all_overloaded: True if each ready replica that has answered refuses reads or connections.
        service_problem: why the Service does not lead clients to the replicas; empty if it does.
        do_reads_need_log: True if a read with the default consistency fails without Kafka.
        lacks_service_certificate: True if a ready replica is too old to serve a second certificate.
        sizes: the report of each replica that has answered, by pod.
        keys: the report of each replica that has answered and has a folder of keys, by pod.
        lacks_encryption: True if a replica is too old for an encrypted topic.
        template_topic_id: the topic in the Deployment's pod template.
        template_image: the replicas' image in this template.
        template_encryption: the Secret and the key in this template; None if it has none.
    """

    wanted: int
    deployment: DeploymentView
    troubles: tuple[str, ...]
    lag_seconds: float | None
    write_mode: WriteMode
    pods: tuple[PodView, ...] = ()
    leadership: Leadership | None = None
    foreign_records: int = 0
    size_ratio: float = 0.0
    log_unavailable_seconds: float = 0.0
    awaited_mode: WriteMode | None = None
    topic_owner: TopicOwner | None = None
    warnings: tuple[ReplicaWarning, ...] = ()
    unready: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    lacks_etcd_api: bool = False
    unsupported_fields: tuple[str, ...] = ()
    restore: RestoreStatus | None = None
    lacks_restore_api: bool = False
    logs: Mapping[str, LogReport] = field(default_factory=dict)
    starts: Mapping[str, Start] = field(default_factory=dict)
    maps: Mapping[str, MapReport] = field(default_factory=dict)
    are_writes_stopped: bool = False
    accepts_writes: bool = False
    deployment_version: str = ""
    refusals: tuple[ReplicaWarning, ...] = ()
    are_all_overloaded: bool = False
    service_problem: str = ""
    do_reads_need_log: bool = False
    lacks_service_certificate: bool = False
    sizes: Mapping[str, SizeReport] = field(default_factory=dict)
    keys: Mapping[str, KeyReport] = field(default_factory=dict)
    lacks_encryption: bool = False
    template_topic_id: str | None = None
    template_image: str | None = None
    template_encryption: EncryptionSpec | None = None


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a pass.

    Attributes:
        topic: the result of the topic step; None if the step did not run.
        binding: the topic that the resource is bound to.
        topic_notices: the `TOPIC_NOTICES` that apply, by type; None if the pass has seen no usable topic.
        first_offset: the offset at which the topic begins now; None if it was not read.
        problem: the problem that ended the pass early, such as an invalid spec or a refused child.
        replicas: None if the replicas were not observed. Then `topic`, `problem` or `pause` has the cause.
        wants_leader: True if the spec has the write mode Leader.
        access: set if credentials or certificates of the spec are unusable.
        pending_upgrade: set while the store waits for its turn in an operator upgrade, or a rollout waits for Kafka.
        pause: the cause of a dry run; None in a normal pass.
        plan: the pending changes; None unless a user has asked for them.
        events: events about the actions of the pass.
        finished_annotations: annotations to remove, because their requests have ended.
        requeue_seconds: delay until the next pass, if a step waits for something.
        backups: the state of the backups; None if it was not observed.
        backup_problem: the reason why the CronJob can't be applied, or its Jobs can't be read. Only `BackedUp` has it.
        restore: the state of a restore; None if it is not known.
        incomplete: set while the store may lack the data of a restore.
        progress: a point that the log has reached; None if it was not observed.
        pending_skip: set while the replicas have not skipped revisions that the operator knows to be lost.
        client_trust: the CAs that clients must trust; None if they were not observed.
        are_pods_held: True if the pods must stay, and neither a rollout nor an eviction can end one.
        move_problem: the reason why a rescue has not moved the store to its new topic.
        rescue: the new state of a rescue; None if it stays or has ended.
        is_rescue_over: True if the pass has found that no rescue runs.
        notices: the `STEP_NOTICES` by type. A finding sets the condition, None removes it, and a missing type keeps it.
        memory: the new `status.memory`.
        can_memory_grow: True while the operator can give the replicas more memory.
        lacks_deployment: True if the pass has found that a bound store has no Deployment.
        client_problem: set if clients with the store's own Secrets can't connect or log in.
        key_holders: the pods that may have the only copy of an encryption key; None if the keys were not checked.
    """

    topic: Finding | None
    binding: TopicBinding | None
    problem: Finding | None = None
    replicas: Replicas | None = None
    wants_leader: bool = False
    access: Finding | None = None
    pending_upgrade: Finding | None = None
    pause: Finding | None = None
    plan: tuple[str, ...] | None = None
    events: tuple[Event, ...] = ()
    finished_annotations: tuple[str, ...] = ()
    requeue_seconds: float | None = None
    first_offset: int | None = None
    backups: BackupStatus | None = None
    backup_problem: str | None = None
    restore: RestoreStatus | None = None
    incomplete: Finding | None = None
    progress: Progress | None = None
    pending_skip: Finding | None = None
    client_trust: ClientTrust | None = None
    topic_notices: Mapping[str, Finding] | None = None
    are_pods_held: bool = False
    move_problem: str | None = None
    rescue: RescueStatus | None = None
    is_rescue_over: bool = False
    notices: Mapping[str, Finding | None] = field(default_factory=dict)
    memory: JsonObject | None = None
    can_memory_grow: bool = False
    lacks_deployment: bool = False
    client_problem: Finding | None = None
    key_holders: frozenset[str] | None = None

    @property
    def is_beginning_lost(self) -> bool:
        """True if the running replicas may have the only copy of some keys. The operator must not end them."""
        return self.binding is not None and self.binding.beginning_lost
