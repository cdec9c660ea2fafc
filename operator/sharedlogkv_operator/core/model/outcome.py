"""The outcome of a pass. Each step adds to it, and `core.status` derives the status and the conditions from it."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from sharedlogkv.api.names import Feature
from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import KeysStatus, MapStatus, ReplicaStatus, Successor
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.backup_status import BackupStatus, RestoreStatus, merge_reports
from sharedlogkv_operator.core.model.client_trust import ClientTrust
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.encryption import EncryptionSpec
from sharedlogkv_operator.core.model.leader import Leadership, find_leadership
from sharedlogkv_operator.core.model.log_progress import Progress
from sharedlogkv_operator.core.model.pods import DeploymentView, PodView, has_current_first_offset
from sharedlogkv_operator.core.model.replica_settings import list_unsupported_fields
from sharedlogkv_operator.core.model.replica_warnings import (
    ReplicaWarning,
    parse_refusals,
    parse_warnings,
    select_warnings,
)
from sharedlogkv_operator.core.model.rescue import RescueStatus
from sharedlogkv_operator.core.model.resource import Consistency, Spec, TopicBinding, WriteMode
from sharedlogkv_operator.core.model.topic_owner import TopicOwner, find_topic_owner


@dataclass(frozen=True, slots=True)
class Event:
    """An event that is not posted yet."""

    is_warning: bool
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class Replicas:
    """The observed state of a store's replicas. The properties derive the store's facts from `statuses`.

    Attributes:
        wanted: desired number of replicas.
        deployment: the status of the Deployment.
        write_mode: the write mode in the Deployment's pod template.
        spec, binding: the resource's spec and topic at the time of the observation.
        owner: the resource's name as a topic owner; None if the store is ReadOnly or not bound.
        pods: the pods that are not terminating.
        statuses: the `/status` of each replica that has answered, by pod. Pods of a former topic are left out.
        troubles: the distinct causes for which replicas are not ready.
        deployment_version: the resource version of the observed Deployment.
        service_problem: why the Service does not lead clients to the replicas; empty if it does.
        template_topic_id: the topic in the Deployment's pod template.
        template_image: the replicas' image in this template.
        template_encryption: the Secret and the key in this template; None if it has none.
        has_etcd_port: True if this template has the etcd port.
        has_second_pods: True if `pods` includes pods of the second Deployment of a move, and that is not deleted.
        ending_pods: the terminating pods of the topic that may still serve. They are not asked.
    """

    wanted: int
    deployment: DeploymentView
    write_mode: WriteMode
    spec: Spec
    binding: TopicBinding | None = None
    owner: str | None = None
    pods: tuple[PodView, ...] = ()
    statuses: Mapping[str, ReplicaStatus] = field(default_factory=dict)
    troubles: tuple[str, ...] = ()
    deployment_version: str = ""
    service_problem: str = ""
    template_topic_id: str | None = None
    template_image: str | None = None
    template_encryption: EncryptionSpec | None = None
    has_etcd_port: bool = False
    has_second_pods: bool = False
    ending_pods: tuple[str, ...] = ()

    @property
    def addresses(self) -> dict[str, str]:
        """The address of each running pod."""
        return {pod.name: pod.ip for pod in self.pods if pod.ip is not None}

    @property
    def silent_pods(self) -> list[str]:
        """The pods that may run a replica, and have not answered."""
        return [*(pod for pod in self.addresses if pod not in self.statuses), *self.ending_pods]

    @property
    def is_log_followed(self) -> bool:
        """True if the map of a replica still follows the log."""
        return any(not state.detached for state in self.maps.values())

    @property
    def successor(self) -> Successor | None:
        """The topic for which the store has left the bound one; None unless a replica knows of one."""
        return next((status.successor for status in self.statuses.values() if status.successor), None)

    @property
    def is_switch_recorded(self) -> bool:
        """True if a replica has read the successor in the log, which then names another owner."""
        return any(
            each.successor and each.ownership and each.ownership.owner != self.owner for each in self.statuses.values()
        )

    @property
    def ready(self) -> dict[str, ReplicaStatus]:
        """The statuses of the replicas that Kubernetes and the replica itself call ready, by pod."""
        ready_pods = {pod.name for pod in self.pods if pod.is_ready}
        return {pod: status for pod, status in self.statuses.items() if status.ready and pod in ready_pods}

    @property
    def unready(self) -> dict[str, tuple[str, str]]:
        """The reason and the message of each replica that has said that it is not ready, by pod."""
        return {pod: (status.reason, status.message) for pod, status in self.statuses.items() if not status.ready}

    @property
    def awaited_mode(self) -> WriteMode | None:
        """The write mode in the spec, if the Deployment does not have it yet."""
        return None if self.write_mode is self.spec.write_mode else self.spec.write_mode

    @property
    def do_reads_need_log(self) -> bool:
        """True if a read with the default consistency fails without Kafka."""
        return self.spec.reads.default_consistency in (Consistency.BOUNDED, Consistency.LINEARIZABLE)

    @property
    def leadership(self) -> Leadership | None:
        """The result of the election; None if the write mode has no leader."""
        return find_leadership(self.statuses) if self.write_mode is WriteMode.LEADER else None

    @property
    def topic_owner(self) -> TopicOwner | None:
        """The owner of the topic; None if no replica has read it yet, or if the replicas do not write."""
        if self.owner is None or self.binding is None:
            return None
        return find_topic_owner(self.statuses.values(), owner=self.owner, topic_id=self.binding.id)

    @property
    def lag_seconds(self) -> float | None:
        """The largest lag of a ready replica; None if no ready replica has answered."""
        return max((status.log.lag_seconds for status in self.ready.values()), default=None)

    @property
    def log_unavailable_seconds(self) -> float:
        """The time for which no ready replica has reached Kafka."""
        return min((status.log.unavailable_seconds for status in self.ready.values()), default=0.0)

    @property
    def foreign_records(self) -> int:
        """The number of records that no leader wrote."""
        return max((status.foreign_records for status in self.statuses.values()), default=0)

    @property
    def size_ratio(self) -> float:
        """The size of the store divided by its limit, at the fullest replica."""
        return max((status.store.size_ratio for status in self.statuses.values()), default=0.0)

    @property
    def warnings(self) -> tuple[ReplicaWarning, ...]:
        """The problems that replicas report, the gravest first. A loss that was accepted is left out."""
        messages = {pod: parse_warnings(status.warnings) for pod, status in self.statuses.items() if status.warnings}
        for pod in self.pods:
            if self.binding is None or not has_current_first_offset(pod, self.binding):
                messages.get(pod.name, {}).pop(Reason.BEGINNING_LOST, None)
        return select_warnings(messages, ready_pods=self.ready)

    @property
    def damaged_pods(self) -> set[str]:
        """The pods that warn of `LogDamaged`."""
        return {pod for pod, status in self.statuses.items() if Reason.LOG_DAMAGED in parse_warnings(status.warnings)}

    @property
    def refusals(self) -> tuple[ReplicaWarning, ...]:
        """The causes for which ready replicas keep refusing requests, the gravest first."""
        messages = {pod: parse_refusals(status) for pod, status in self.ready.items()}
        return select_warnings(messages, ready_pods=messages)

    @property
    def are_all_overloaded(self) -> bool:
        """True if each ready replica that has answered refuses reads or connections."""
        return bool(self.ready) and all(Reason.OVERLOADED in parse_refusals(each) for each in self.ready.values())

    @property
    def restore(self) -> RestoreStatus | None:
        """The progress of a restore; None if no ready replica reports it."""
        return merge_reports(status.restore for status in self.ready.values())

    @property
    def has_decrypted_restore(self) -> bool:
        """True if a replica reports that a restore has put encrypted data into its plain topic."""
        return any(status.restore and status.restore.decrypted for status in self.ready.values())

    @property
    def are_writes_stopped(self) -> bool:
        """True if a ready replica refuses writes for a rescue."""
        return any(status.are_writes_stopped for status in self.ready.values())

    @property
    def accepts_writes(self) -> bool:
        """True if a ready replica supports a rescue, and has not stopped its writes."""
        return any(
            Feature.RESCUE in status.features and not status.are_writes_stopped for status in self.ready.values()
        )

    @property
    def unsupported_fields(self) -> tuple[str, ...]:
        """The fields of the spec that a ready replica is too old for."""
        return list_unsupported_fields(self.spec, [status.features for status in self.ready.values()])

    @property
    def lacks_etcd_api(self) -> bool:
        """True if the pod template has the etcd port, and a ready replica is too old to open it."""
        return self.has_etcd_port and any("etcd" not in status.apis for status in self.ready.values())

    @property
    def lacks_restore_api(self) -> bool:
        """True if a ready replica is too old to wait for a restore."""
        return any(status.restore is None for status in self.ready.values())

    @property
    def lacks_service_certificate(self) -> bool:
        """True if a ready replica is too old to serve a second certificate."""
        return any(Feature.SERVICE_CERTIFICATE not in status.features for status in self.ready.values())

    @property
    def lacks_encryption(self) -> bool:
        """True if a replica is too old for an encrypted topic."""
        return any(Feature.ENCRYPTION not in status.features for status in self.statuses.values())

    @property
    def logs(self) -> dict[str, ReplicaStatus]:
        """The statuses of the replicas that have opened their log, by pod."""
        return {pod: status for pod, status in self.statuses.items() if status.log.id is not None}

    @property
    def maps(self) -> dict[str, MapStatus]:
        """The state of each map, by pod. A ready replica of an earlier release has a map without reporting it."""
        return {pod: each.map or MapStatus() for pod, each in self.statuses.items() if each.map or each.ready}

    @property
    def keys(self) -> dict[str, KeysStatus]:
        """The keys of each replica that has a folder of keys, by pod."""
        return {pod: status.encryption for pod, status in self.statuses.items() if status.encryption}


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a pass.

    Attributes:
        topic: the result of the topic step; None if the step did not run.
        binding: the topic that the resource is bound to.
        topic_notices: the `TOPIC_NOTICES` that apply, by type; None if the pass has seen no usable topic.
        seen_topic: the topic as Kafka described it before this pass changed it; see `SettledStore.has_topic`.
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
        are_pods_held: True if the pods must stay, and no rollout can end one.
        eviction_problem: the reason why such pods can still be evicted.
        is_moving: True if the store is between its old and its new topic, so the pass has not asked Kafka.
        in_place_problem: the reason why a rescue has not moved the store to its new topic.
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
    seen_topic: object = None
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
    eviction_problem: Finding | None = None
    is_moving: bool = False
    in_place_problem: str | None = None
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
