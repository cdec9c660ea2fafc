"""Read Deployments and pods: their progress, their problems, and the settings of their replicas.

The store's status quotes the problems, so that users need not search the pods for them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto
from typing import Final

from sharedlogkv.api import names
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.encryption import EncryptionSpec
from sharedlogkv_operator.core.model.resource import TopicBinding
from sharedlogkv_operator.core.text import shorten

_INVALID_SETTINGS_STATUS: Final = 2

DEFAULT_SCHEDULER: Final = "default-scheduler"
STARTING_REASONS: Final = frozenset({"ContainerCreating", "PodInitializing"})
TEXT_LIMIT: Final = 300
DEFAULT_DEADLINE_SECONDS: Final = 600
DELETION_COST: Final = "controller.kubernetes.io/pod-deletion-cost"
"""An annotation of pods. A scale-down deletes the pod with the lowest value first, so the leader has the highest."""

SECRETS_VERSION: Final = f"{names.GROUP}/secrets-version"
"""An annotation of pods that changes with their Secrets. The kubelet then updates their volumes at once, instead of
after about a minute."""

SECOND_UPDATE_SECONDS: Final = 2

MEMORY_LABEL: Final = f"{names.GROUP}/applied-memory"
"""A label of the Deployment: the memory limit that the operator has chosen, if it is above the spec's."""


class PendingChange(Enum):
    """The kind of change that the Deployment controller has not seen yet."""

    TEMPLATE = auto()
    OTHER = auto()  # such as the number of replicas
    UNKNOWN = auto()  # made before the operator started


@dataclass(frozen=True, slots=True)
class DeploymentView:
    """The progress of a Deployment.

    Attributes:
        is_observed: the Deployment controller has seen the latest spec.
        replicas: number of pods, old and new.
        updated: number of pods with the latest template.
        ready: number of ready pods.
        available: number of available pods.
        failure: the reason why pods can't be created, such as a quota. Empty if there is none.
        failing_since: the time since which `failure` exists; None if there is none.
        deadline_seconds: the progress deadline.
        is_overdue: the rollout has made no progress within the deadline.
        is_paused: no rollout proceeds until the Deployment is resumed.
        pending_change: meaningful only if `is_observed` is False; see `core.children.template_tracker`.
        labels: the Deployment's own labels.
    """

    is_observed: bool
    replicas: int
    updated: int
    ready: int
    available: int
    failure: str
    failing_since: datetime | None = None
    deadline_seconds: int = DEFAULT_DEADLINE_SECONDS
    is_overdue: bool = False
    is_paused: bool = False
    pending_change: PendingChange = PendingChange.TEMPLATE
    labels: JsonObject = field(default_factory=dict)

    @property
    def is_template_observed(self) -> bool:
        """True if the counts refer to the latest pod template."""
        return self.is_observed or self.pending_change is PendingChange.OTHER


@dataclass(frozen=True, slots=True)
class PodView:
    """The state of a pod.

    Attributes:
        name: name of the pod.
        ip: address of the pod; None while no container runs.
        is_ready: the pod's condition `Ready` is True.
        trouble: the reason why the pod does not run, as `reason: message`. Empty if it runs or is starting.
        created: creation time; None if it is missing.
        deletion_cost: value of the annotation `DELETION_COST`; None if it is not set.
        secrets_version: value of the annotation `SECRETS_VERSION`; empty if it is not set.
        topic_id: id of the topic that the replica serves; None if it is missing.
        first_offset: the offset at which the replica expects the topic to begin.
        replica_set: name of the pod's ReplicaSet.
        unready_since: the time since which the pod is not ready; None if it is ready.
        has_restarted: a container of the pod has ended before.
        memory_limit: the replica's limit, which may come from a LimitRange; None if it has none.
        launch_seconds: the time from the pod's creation until the replica's container ran; 0 after a restart.
        is_sidecar_failing: another container has a problem, and the replica's container has none.
        node: name of the pod's node; empty until it is scheduled.
        zone: the zone in the pod's labels, which Kubernetes sets from 1.35 on; otherwise empty.
        ready_since: the time since which the pod is ready; None if it is not ready.
        was_oom_killed: the latest end of the replica's container was a kill for lack of memory.
        refuses_settings: the replica's container is down, and has ended with the status for invalid settings.
        is_unschedulable: the scheduler has found no node for the pod.
        encryption: the Secret and the key that the pod was given; None if it has none.
        image: the replica's image.
    """

    name: str
    ip: str | None
    is_ready: bool
    trouble: str
    created: datetime | None = None
    deletion_cost: str | None = None
    secrets_version: str = ""
    topic_id: str | None = None
    first_offset: int = 0
    replica_set: str = ""
    unready_since: datetime | None = None
    has_restarted: bool = False
    memory_limit: str | None = None
    launch_seconds: float = 0.0
    is_sidecar_failing: bool = False
    node: str = ""
    zone: str = ""
    ready_since: datetime | None = None
    was_oom_killed: bool = False
    is_unschedulable: bool = False
    refuses_settings: bool = False
    encryption: EncryptionSpec | None = None
    image: str = ""


def view_deployment(deployment: JsonObject) -> DeploymentView:
    """Return the progress of the Deployment."""
    status = get_object(deployment, "status")
    metadata = get_object(deployment, "metadata")
    spec = get_object(deployment, "spec")
    conditions = {str(condition.get("type")): condition for condition in get_objects(status, "conditions")}
    failure = get_object(conditions, "ReplicaFailure")
    is_failing = failure.get("status") == "True"
    return DeploymentView(
        is_observed=_integer(status.get("observedGeneration")) >= _integer(metadata.get("generation")),
        replicas=_integer(status.get("replicas")),
        updated=_integer(status.get("updatedReplicas")),
        ready=_integer(status.get("readyReplicas")),
        available=_integer(status.get("availableReplicas")),
        failure=_to_short_line(f"{failure.get('reason')}: {failure.get('message')}") if is_failing else "",
        failing_since=_parse_time(failure.get("lastTransitionTime")) if is_failing else None,
        deadline_seconds=_integer(spec.get("progressDeadlineSeconds")) or DEFAULT_DEADLINE_SECONDS,
        is_overdue=get_object(conditions, "Progressing").get("reason") == "ProgressDeadlineExceeded",
        is_paused=bool(spec.get("paused")),
        labels=get_object(metadata, "labels"),
    )


def find_address(pod: JsonObject) -> str | None:
    """Return the address of the pod, or None while no container runs."""
    status = get_object(pod, "status")
    containers = get_objects(status, "containerStatuses")
    is_running = any("running" in get_object(container, "state") for container in containers)
    return str(status["podIP"]) if status.get("podIP") and is_running else None


def has_current_first_offset(pod: PodView, binding: TopicBinding) -> bool:
    """Return True if the pod's warning `BeginningLost` counts. An older pod also warns of an accepted loss."""
    return (pod.topic_id, pod.first_offset) == (binding.id, binding.first_offset or 0)


def list_ending_pods(pods: Sequence[JsonObject], *, topic_id: str, now: datetime) -> tuple[str, ...]:
    """Return the terminating pods of a topic that may still serve."""
    ending = (pod for pod in pods if _is_terminating(pod) and may_serve(pod, now=now))
    of_topic = (pod for pod in ending if read_variables(pod).get(names.ENV_TOPIC_ID) == topic_id)
    return tuple(str(get_object(pod, "metadata")["name"]) for pod in of_topic)


def view_pods(pods: Sequence[JsonObject], *, deployment_name: str) -> tuple[PodView, ...]:
    """Return the Deployment's pods, sorted by name, without terminating and ended pods."""
    views = [_view_pod(pod) for pod in pods if _belongs(pod, deployment_name) and not _is_terminating(pod)]
    return tuple(sorted(views, key=lambda view: view.name))


def choose_secrets_version(annotation: str, version: str, *, now: datetime) -> str:
    """Return the next value of a pod's annotation `SECRETS_VERSION`, if the mounted Secrets have this version.

    The kubelet watches pods and Secrets separately, so it may see the annotation before the new Secret. The annotation
    therefore changes twice: to `<version>@<Unix seconds>`, and a moment later to `<version>`.
    """
    seen, _, since = annotation.partition("@")
    if annotation and seen != version:
        return f"{version}@{int(now.timestamp())}"
    is_recent = since in {str(int(now.timestamp()) - age) for age in range(SECOND_UPDATE_SECONDS)}
    return annotation if is_recent else version


def is_ended(pod: JsonObject) -> bool:
    """Return True if the pod's containers have stopped and will not restart."""
    return get_object(pod, "status").get("phase") in ("Succeeded", "Failed")


def may_serve(pod: JsonObject, *, now: datetime) -> bool:
    """Return True if the pod runs. A deleted pod runs until its grace period ends, even if its node does not answer."""
    deadline = _parse_time(get_object(pod, "metadata").get("deletionTimestamp"))
    return find_address(pod) is not None and not is_ended(pod) and (deadline is None or now <= deadline)


def read_variables(pod: JsonObject) -> Mapping[str, str]:
    """Return the replica's environment variables that have a literal value. `pod` may also be a pod template.

    The container is found by its name, because a service mesh may insert a sidecar before it.
    """
    return {
        str(variable["name"]): str(variable["value"])
        for container in get_objects(pod, "spec", "containers")
        if container.get("name") == names.CONTAINER
        for variable in get_objects(container, "env")
        if "value" in variable
    }


def read_template_variables(owner: JsonObject) -> Mapping[str, str]:
    """Return `read_variables` for the pod template of a Deployment or ReplicaSet."""
    return read_variables(get_object(owner, "spec", "template"))


def read_first_offset(pod: JsonObject) -> int:
    """Return the offset at which the replica expects its topic to begin. `pod` may also be a pod template."""
    return read_number(pod, constants.ENV_FIRST_OFFSET) or 0


def read_encryption(pod: JsonObject) -> EncryptionSpec | None:
    """Return the replica's Secret and key, or None for a plain topic. `pod` may also be a pod template."""
    key = read_variables(pod).get(constants.ENV_ENCRYPTION_KEY)
    for volume in get_objects(pod, "spec", "volumes"):
        if key is not None and volume.get("name") == constants.KEYS_VOLUME:
            return EncryptionSpec(str(get_object(volume, "secret").get("secretName")), key)
    return None


def read_number(pod: JsonObject, variable: str) -> int | None:
    """Return the number in a variable of the replica, or None. `pod` may also be a pod template."""
    text = read_variables(pod).get(variable, "")
    return int(text) if text.isdecimal() else None


def _view_pod(pod: JsonObject) -> PodView:
    status = get_object(pod, "status")
    conditions = {str(condition.get("type")): condition for condition in get_objects(status, "conditions")}
    containers = [*get_objects(status, "initContainerStatuses"), *get_objects(status, "containerStatuses")]
    metadata = get_object(pod, "metadata")
    cost = get_object(metadata, "annotations").get(DELETION_COST)
    ready, created = get_object(conditions, "Ready"), _parse_time(metadata.get("creationTimestamp"))
    is_ready = ready.get("status") == "True"
    owners = [owner for owner in get_objects(metadata, "ownerReferences") if owner.get("kind") == "ReplicaSet"]
    replica = next((container for container in containers if container.get("name") == names.CONTAINER), {})
    return PodView(
        name=str(metadata.get("name")),
        ip=find_address(pod),
        is_ready=is_ready,
        trouble=_to_short_line(_describe_problem(get_object(pod, "spec"), conditions, containers)),
        created=created,
        deletion_cost=None if cost is None else str(cost),
        secrets_version=str(get_object(metadata, "annotations").get(SECRETS_VERSION, "")),
        topic_id=read_variables(pod).get(names.ENV_TOPIC_ID),
        first_offset=read_first_offset(pod),
        replica_set=str(owners[0].get("name")),
        unready_since=None if is_ready else _parse_time(ready.get("lastTransitionTime")) or created,
        has_restarted=any(container.get("restartCount") for container in containers),
        memory_limit=_read_memory_limit(pod),
        launch_seconds=_measure_launch(replica, created),
        is_sidecar_failing=_is_sidecar_failing(containers),
        node=str(get_object(pod, "spec").get("nodeName", "")),
        zone=str(get_object(metadata, "labels").get("topology.kubernetes.io/zone", "")),
        ready_since=_parse_time(ready.get("lastTransitionTime")) if is_ready else None,
        was_oom_killed=_read_last_end(replica).get("reason") == "OOMKilled",
        is_unschedulable=get_object(conditions, "PodScheduled").get("reason") == "Unschedulable",
        refuses_settings=_refuses_settings(replica),
        encryption=read_encryption(pod),
        image=str(_find_replica_container(pod).get("image", "")),
    )


def _read_last_end(container: JsonObject) -> JsonObject:
    return get_object(container, "state", "terminated") or get_object(container, "lastState", "terminated")


def _refuses_settings(replica: JsonObject) -> bool:
    is_down = "running" not in get_object(replica, "state")
    return is_down and _read_last_end(replica).get("exitCode") == _INVALID_SETTINGS_STATUS


def _measure_launch(replica: JsonObject, created: datetime | None) -> float:
    started = _parse_time(get_object(replica, "state", "running").get("startedAt"))
    if started is None or created is None or replica.get("restartCount"):
        return 0.0
    return max(0.0, (started - created).total_seconds())  # the node has another clock than the API server


def _find_replica_container(pod: JsonObject) -> JsonObject:
    return next((each for each in get_objects(pod, "spec", "containers") if each.get("name") == names.CONTAINER), {})


def _read_memory_limit(pod: JsonObject) -> str | None:
    limit = get_object(_find_replica_container(pod), "resources", "limits").get("memory")
    return None if limit is None else str(limit)


def _describe_problem(spec: JsonObject, conditions: Mapping[str, JsonObject], containers: Sequence[JsonObject]) -> str:
    scheduled, scheduler = get_object(conditions, "PodScheduled"), spec.get("schedulerName", DEFAULT_SCHEDULER)
    if not (containers or scheduled) and scheduler != DEFAULT_SCHEDULER:
        return f"Unscheduled: the pod waits for the scheduler {scheduler}"
    if not containers and scheduled.get("status") == "False":
        return f"{scheduled.get('reason', 'Unschedulable')}: {scheduled.get('message', '')}"
    for container in containers:
        state = get_object(container, "state")
        last_end = get_object(container, "lastState", "terminated")
        waiting = get_object(state, "waiting")
        ended = get_object(state, "terminated")
        if waiting and waiting.get("reason") not in STARTING_REASONS:
            text = f"{waiting.get('reason')}: {waiting.get('message', '')}"
            return f"{text} (it ended with {_describe_exit(last_end)})" if last_end else text
        if ended.get("exitCode"):  # init containers end with status 0
            return f"container {container.get('name')} ended with {_describe_exit(ended)}"
    return ""


def _is_sidecar_failing(containers: Sequence[JsonObject]) -> bool:
    failing = {each.get("name", names.CONTAINER) for each in containers if _describe_problem({}, {}, [each])}
    return bool(failing) and names.CONTAINER not in failing


def _describe_exit(terminated: JsonObject) -> str:
    return f"{terminated.get('reason', 'Error')}, exit status {terminated.get('exitCode')}"


def _belongs(pod: JsonObject, deployment_name: str) -> bool:
    """Return True if the pod belongs to the Deployment. Its ReplicaSets are named `<deployment>-<hash>`."""
    for reference in get_objects(pod, "metadata", "ownerReferences"):
        prefix, _, _ = str(reference.get("name")).rpartition("-")
        if reference.get("kind") == "ReplicaSet" and prefix == deployment_name:
            return True
    return False


def _is_terminating(pod: JsonObject) -> bool:
    return "deletionTimestamp" in get_object(pod, "metadata") or is_ended(pod)


def _to_short_line(text: str) -> str:
    return shorten(" ".join(text.split()).removesuffix(":"), TEXT_LIMIT)


def _parse_time(value: object) -> datetime | None:
    try:
        return datetime.fromisoformat(str(value))
    except ValueError:
        return None


def _integer(value: object) -> int:
    return value if isinstance(value, int) else 0
