"""The state of a store, read from its Kubernetes objects and from the `/status` of its replicas.

`kubectl slkv status --output json` prints these classes with camelCase names, so scripts rely on their fields.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Final

import msgspec

from sharedlogkv.api.names import CONTAINER, ENV_TOPIC_ID, MOVE_LABEL
from sharedlogkv.api.status import (
    KeyRef,
    Leader,
    QuotaStatus,
    ReplicaStatus,
    ReportedProblem,
    StartStatus,
    StoreStatus,
    find_leader,
)
from sharedlogkv.api.topic_move import MoveStatus
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.terminal.text import format_count

EVENTS_SHOWN: Final = 5
SERVING: Final = "Serving"

_WRITE_MODES: Final = {mode.lower(): mode for mode in ("Leader", "Leaderless", "ReadOnly")}


class _Part(msgspec.Struct, frozen=True, rename="camel"):
    """An object of the output."""


class Condition(_Part, frozen=True):
    """A condition of the resource. `since` is the time of its last change."""

    type: str
    status: str
    reason: str
    message: str
    since: datetime


class ResourceEvent(_Part, frozen=True):
    """An event of the resource. `time` is its last occurrence."""

    time: datetime
    type: str
    reason: str
    message: str
    count: int


class Topic(_Part, frozen=True):
    """The store's topic. `id` and `origin` are None until the operator has bound the store to it."""

    name: str
    bootstrap_servers: str
    id: str | None
    origin: str | None


class Encryption(_Part, frozen=True):
    """`status.encryption`."""

    secret_name: str
    key: str
    needed_keys: Sequence[KeyRef] = ()


class StoreSize(_Part, frozen=True):
    """The size of the store, according to the replica with the highest revision."""

    revision: int
    keys: int
    size_bytes: int
    max_bytes: int


class Quota(_Part, frozen=True):
    """The use of a quota. `range_end` is None unless the quota is for a range that is no prefix."""

    prefix: str
    used_bytes: int
    max_bytes: int
    range_end: str | None = None

    @property
    def used_ratio(self) -> float:
        """The used share. It is above 1 if the quota was set below the size of its keys."""
        return self.used_bytes / self.max_bytes


class Backup(_Part, frozen=True):
    """The last good backup. `time` is the end of its Job. The other fields are None if the result was lost."""

    time: datetime
    location: str | None
    revision: int | None
    size_bytes: int | None
    warnings: Sequence[str] = ()


class GrownMemory(_Part, frozen=True):
    """The memory that the operator has given to each replica, such as `1Gi`, and `spec.autoscaling.maxMemory`."""

    request: str | None
    limit: str | None
    maximum: str | None


class Replica(_Part, frozen=True):
    """A pod of the store. `role` and the fields after it are None if the replica has not answered.

    Attributes:
        state: the replica's own reason, such as `Serving` or `Replaying`; otherwise the state of the pod.
        message: details of a state other than `Serving`.
        memory_limit: the container's limit as in the pod, such as `512Mi`.
        start: also None for a replica of an earlier release, like `digest`.
        digest: the result of comparing the map with the digest in the log: `matches`, `unchecked` or `differs`.
    """

    name: str
    ready: bool
    state: str
    message: str
    restarts: int
    created: datetime
    node: str | None
    memory_limit: str | None
    role: str | None = None
    revision: int | None = None
    lag_seconds: float | None = None
    memory_bytes: int | None = None
    start: StartStatus | None = None
    digest: str | None = None
    warnings: Sequence[ReportedProblem] = ()


class Report(_Part, frozen=True):
    """The state of a store.

    Attributes:
        reconciled: the conditions describe the present spec.
        replicas: None if the pods could not be listed.
        events: the last events, the oldest first; None if they could not be listed.
        gaps: one sentence for each part that could not be read, with the cause.
        quotas: the fullest first. A replica reports only the fullest of all `quota_count` quotas.
        move: `status.move`; missing unless a move runs.
    """

    name: str
    namespace: str
    created: datetime
    write_mode: str
    suspended: bool
    deleting: bool
    reconciled: bool
    endpoint: str | None
    etcd_endpoint: str | None
    replica_summary: str | None
    leader: Leader | None
    topic: Topic
    data: StoreSize | None
    conditions: Sequence[Condition]
    plan: Sequence[str]
    replicas: Sequence[Replica] | None
    events: Sequence[ResourceEvent] | None
    gaps: Sequence[str]
    last_backup: Backup | None = None
    quotas: Sequence[Quota] = ()
    quota_count: int = 0
    memory: GrownMemory | None = None
    encryption: Encryption | None = None
    move: MoveStatus | msgspec.UnsetType = msgspec.UNSET

    def find_condition(self, type_: str) -> Condition | None:
        """Return the condition of this type, or None."""
        return next((condition for condition in self.conditions if condition.type == type_), None)


def build_report(
    resource: Manifest,
    *,
    pods: Sequence[Manifest] | None,
    statuses: Mapping[str, ReplicaStatus],
    events: Sequence[Manifest] | None,
    gaps: Sequence[str],
) -> Report:
    """Return the state of a store. `statuses` has the `/status` of each pod that has answered, by its name."""
    metadata, spec, status = resource["metadata"], resource["spec"], resource.get("status", {})
    bound = status.get("topic", {})
    topic_name = (bound or spec.get("topic", {})).get("name", f"{metadata['namespace']}.{metadata['name']}")
    replicas = [_parse_replica(pod, statuses.get(pod["metadata"]["name"])) for pod in pods or ()]
    standby = {pod["metadata"]["name"] for pod in pods or () if is_standby(pod, resource)}
    statuses = {pod: each for pod, each in statuses.items() if pod not in standby}
    move = find_move(resource)
    is_leaving = move is not None and move.is_leaving(bound.get("id", ""))
    servers = (is_leaving and find_bootstrap_servers(pods or ())) or spec["kafka"]["bootstrapServers"]
    ready = [each for each in statuses.values() if each.ready]
    newest = max(ready, key=lambda each: each.store.revision or 0, default=None)
    quotas = [] if newest is None else _sort_quotas(newest.quotas or ())
    return Report(
        name=metadata["name"],
        namespace=metadata["namespace"],
        created=datetime.fromisoformat(metadata["creationTimestamp"]),
        write_mode=_WRITE_MODES.get(spec.get("writeMode", "leader").lower(), spec.get("writeMode")),
        suspended=spec.get("suspend", False),
        deleting="deletionTimestamp" in metadata,
        reconciled=is_reconciled(resource),
        endpoint=status.get("endpoint"),
        etcd_endpoint=status.get("etcdEndpoint"),
        replica_summary=status.get("replicaSummary"),
        leader=_find_leader(status, statuses),
        topic=Topic(topic_name, servers, bound.get("id"), bound.get("origin")),
        data=None if newest is None else _measure(newest.store),
        conditions=[_parse_condition(condition) for condition in status.get("conditions", ())],
        plan=status.get("plan", []),
        replicas=None if pods is None else sorted(replicas, key=lambda replica: replica.name),
        events=None if events is None else _parse_last_events(events),
        gaps=gaps,
        last_backup=_parse_last_backup(status),
        quotas=quotas,
        quota_count=(newest and newest.quota_count) or len(quotas),
        memory=_parse_memory(spec, status),
        encryption=msgspec.convert(status.get("encryption"), Encryption | None),
        move=move or msgspec.UNSET,
    )


def find_move(resource: Manifest) -> MoveStatus | None:
    """Return `status.move`, unless it is over."""
    move: MoveStatus | None = msgspec.convert(resource.get("status", {}).get("move"), MoveStatus | None)
    return None if move is None or move.step.is_over else move


def describe_move(move: MoveStatus) -> str:
    """Return the step of a move, with its progress."""
    copied = "" if move.keys is None else f", {move.copied_keys or 0:,} of {format_count(move.keys, 'key')} copied"
    return f"{move.step}: to {move.topic} at {move.bootstrap_servers}{copied}"


def is_standby(pod: Manifest, resource: Manifest) -> bool:
    """Return True for a pod that a move has started, while its topic is not bound."""
    bound_id = resource.get("status", {}).get("topic", {}).get("id")
    return MOVE_LABEL in pod["metadata"].get("labels", {}) and read_topic_id(pod) != bound_id


def read_topic_id(pod: Manifest) -> str:
    """Return the id of a pod's topic."""
    return _read_variable(pod, ENV_TOPIC_ID)


def find_bootstrap_servers(pods: Sequence[Manifest]) -> str | None:
    """Return the Kafka of the store's own pods. During a move, the spec may name another one."""
    urls = (
        _read_variable(pod, "SLKV_REPLICA_LOG") for pod in pods if MOVE_LABEL not in pod["metadata"].get("labels", {})
    )
    return next(urls, "").removeprefix("kafka://").rpartition("/")[0] or None


def _read_variable(pod: Manifest, name: str) -> str:
    variables = _find_container(pod["spec"]["containers"]).get("env", ())
    return next((each.get("value", "") for each in variables if each["name"] == name), "")


def is_running(pod: Manifest) -> bool:
    """Return True if the replica's container runs."""
    return "running" in _find_container(pod.get("status", {}).get("containerStatuses", ())).get("state", {})


def is_ready(pod: Manifest) -> bool:
    """Return True if the Service sends requests to the pod."""
    return "deletionTimestamp" not in pod["metadata"] and find_condition(pod, "Ready").get("status") == "True"


def _find_container(containers: Sequence[Manifest]) -> Manifest:
    return next((container for container in containers if container["name"] == CONTAINER), {})


def find_condition(manifest: Manifest, type_: str) -> Manifest:
    """Return a condition of a Kubernetes object; empty if it is missing."""
    conditions: Sequence[Manifest] = manifest.get("status", {}).get("conditions", ())
    return next((condition for condition in conditions if condition["type"] == type_), {})


def is_reconciled(resource: Manifest) -> bool:
    """Return True if the condition `Ready` describes the current generation.

    `status.observedGeneration` is not used, because the operator sets it before the result is known.
    """
    return bool(find_condition(resource, "Ready").get("observedGeneration") == resource["metadata"]["generation"])


def _find_leader(status: Manifest, statuses: Mapping[str, ReplicaStatus]) -> Leader | None:
    """Return the leader according to the replicas. The resource is the second choice, because it may be outdated."""
    return find_leader(statuses) if statuses else msgspec.convert(status.get("leader"), Leader | None)


def _sort_quotas(reported: Sequence[QuotaStatus]) -> list[Quota]:
    quotas = [
        Quota(each.prefix, each.used_bytes, each.max_bytes, None if each.range_end is msgspec.UNSET else each.range_end)
        for each in reported
    ]
    return sorted(quotas, key=lambda quota: (-quota.used_ratio, quota.prefix))


def _measure(store: StoreStatus) -> StoreSize:
    return StoreSize(store.revision or 0, store.keys, store.size_bytes, store.max_bytes)


def _parse_memory(spec: Manifest, status: Manifest) -> GrownMemory | None:
    if not (memory := status.get("memory")):
        return None
    maximum = spec.get("autoscaling", {}).get("maxMemory")
    return GrownMemory(memory.get("request"), memory.get("limit"), None if maximum is None else str(maximum))


def _parse_last_backup(status: Manifest) -> Backup | None:
    last = status.get("backup", {}).get("lastSuccess")
    if last is None:
        return None
    time = datetime.fromisoformat(last["completionTime"])
    return Backup(time, last.get("location"), last.get("revision"), last.get("sizeBytes"), last.get("warnings", ()))


def _parse_condition(condition: Manifest) -> Condition:
    since = datetime.fromisoformat(condition["lastTransitionTime"])
    return Condition(condition["type"], condition["status"], condition["reason"], condition["message"], since)


def _parse_last_events(events: Sequence[Manifest]) -> list[ResourceEvent]:
    # Times are whole seconds, so `resourceVersion` breaks ties. Comparing its length first sorts it as a number.
    def order(event: Manifest) -> tuple[datetime, int, str]:
        version = event["involvedObject"].get("resourceVersion", "")
        return _parse_event_time(event), len(version), version

    return [
        ResourceEvent(
            time=_parse_event_time(event),
            type=event.get("type", ""),
            reason=event.get("reason", ""),
            message=event.get("message", ""),
            count=event.get("count", 1),
        )
        for event in sorted(events, key=order)[-EVENTS_SHOWN:]
    ]


def _parse_event_time(event: Manifest) -> datetime:
    return datetime.fromisoformat(event.get("lastTimestamp") or event["metadata"]["creationTimestamp"])


def _parse_replica(pod: Manifest, status: ReplicaStatus | None) -> Replica:
    container = _find_container(pod.get("status", {}).get("containerStatuses", ()))
    resources = _find_container(pod["spec"]["containers"]).get("resources", {})
    state, message = _describe_state(pod, container, status)
    replica = Replica(
        name=pod["metadata"]["name"],
        ready=is_ready(pod),
        state=state,
        message=message,
        restarts=container.get("restartCount", 0),
        created=datetime.fromisoformat(pod["metadata"]["creationTimestamp"]),
        node=pod["spec"].get("nodeName"),
        memory_limit=resources.get("limits", {}).get("memory"),
    )
    if status is None:
        return replica
    return msgspec.structs.replace(
        replica,
        role=status.leader.role,
        revision=status.store.revision,
        lag_seconds=status.log.lag_seconds,
        memory_bytes=None if status.load is None else status.load.memory_bytes,
        start=status.start,
        digest=status.digest.state,
        warnings=status.warnings + status.refusals,
    )


def _describe_state(pod: Manifest, container: Manifest, status: ReplicaStatus | None) -> tuple[str, str]:
    """Return the state of a replica, and its details."""
    if "deletionTimestamp" in pod["metadata"]:
        return "Terminating", ""
    if status is not None:
        is_healthy = status.reason == SERVING and not status.log.unavailable_seconds
        return status.reason, "" if is_healthy else status.message
    state = container.get("state", {})
    if stopped := state.get("waiting") or state.get("terminated"):
        reason, last_end = stopped.get("reason", "Waiting"), container.get("lastState", {}).get("terminated", {})
        is_out_of_memory = reason == "CrashLoopBackOff" and last_end.get("reason") == "OOMKilled"
        return "OOMKilled" if is_out_of_memory else reason, stopped.get("message", "")
    if (scheduled := find_condition(pod, "PodScheduled")).get("status") == "False":
        return scheduled.get("reason", "Pending"), scheduled.get("message", "")
    pod_status = pod.get("status", {})
    return pod_status.get("reason") or pod_status.get("phase", "Pending"), pod_status.get("message", "")
