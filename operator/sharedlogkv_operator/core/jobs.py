"""Reads the Jobs that run `slkv backup` and `slkv restore`: their progress, their result and their errors.

The command writes its result to the container's termination message. If it fails, the kubelet puts the end of the log
there. So the operator needs no access to logs or to the object storage.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

import msgspec

from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject, get_object, get_objects
from sharedlogkv_operator.core.pods import STARTING_REASONS, is_ended
from sharedlogkv_operator.core.text import shorten

ERROR_PREFIX: Final = "slkv: "
TEXT_LIMIT: Final = 1000


class CommandResult(ApiStruct, frozen=True):
    """The content of the commands' `--result-file`."""

    location: str
    time: datetime
    revision: int
    keys: int
    size_bytes: int


@dataclass(frozen=True, slots=True)
class JobView:
    """The state of a Job and of its pods.

    Attributes:
        name: name of the Job.
        created: creation time.
        ended: the time at which the Job has succeeded or failed for good; None while it is active.
        failure: Kubernetes' reason for giving up; empty unless the Job has failed.
        result: None until the command has succeeded, and after its pod is gone.
        error: the cause of the last failed attempt; empty if no pod shows one.
        failed_attempts: number of failed runs of the containers in the existing pods.
        obstacle: the reason why a pod can't start; empty if there is none.
        has_pod: True if the Job has a pod.
        is_running: True if a container runs.
    """

    name: str
    created: datetime
    ended: datetime | None
    failure: str
    result: CommandResult | None
    error: str
    failed_attempts: int
    obstacle: str
    has_pod: bool
    is_running: bool


def view_job(job: JsonObject, pods: Sequence[JsonObject]) -> JobView:
    """Return the state of the Job. `pods` may include the pods of other Jobs."""
    metadata = get_object(job, "metadata")
    own = [pod for pod in pods if is_dependent(pod, job)]
    containers = [container for pod in own for container in _list_containers(pod)]
    ends = [get_object(each, state, "terminated") for each in containers for state in ("lastState", "state")]
    ends = sorted(filter(None, ends), key=lambda end: str(end.get("finishedAt") or ""))
    conditions = {each["type"]: each for each in get_objects(job, "status", "conditions") if each["status"] == "True"}
    failed = conditions.get("Failed")
    final = conditions.get("Complete") or failed
    errors = [_describe_end(end) for end in ends if end.get("exitCode")]
    results = [_parse_result(end) for end in ends if not end.get("exitCode")]
    return JobView(
        name=str(metadata["name"]),
        created=datetime.fromisoformat(str(metadata["creationTimestamp"])),
        ended=None if final is None else datetime.fromisoformat(str(final["lastTransitionTime"])),
        failure="" if failed is None else f"{failed.get('reason')}: {failed.get('message', '')}",
        result=next(filter(None, reversed(results)), None),
        error=shorten(errors[-1], TEXT_LIMIT) if errors else "",
        failed_attempts=sum(map(_count_failures, containers)),
        obstacle=shorten(next(filter(None, map(_describe_obstacle, own)), ""), TEXT_LIMIT),
        has_pod=bool(own),
        is_running=any("running" in get_object(container, "state") for container in containers),
    )


def is_dependent(dependent: JsonObject, owner: JsonObject) -> bool:
    """Return True if the first object has an owner reference to the second."""
    uid = get_object(owner, "metadata")["uid"]
    return any(each.get("uid") == uid for each in get_objects(dependent, "metadata", "ownerReferences"))


def _list_containers(pod: JsonObject) -> list[JsonObject]:
    """Return the statuses of the operator's containers. A service mesh may have added others."""
    statuses = [*get_objects(pod, "status", "initContainerStatuses"), *get_objects(pod, "status", "containerStatuses")]
    return [status for status in statuses if status.get("name") in ("backup", "restore")]


def _count_failures(container: JsonObject) -> int:
    """Return the number of failed runs. `restartCount` includes a failure only when the next run has begun."""
    state = get_object(container, "state")
    is_backing_off = get_object(state, "waiting").get("reason") == "CrashLoopBackOff"
    has_just_failed = bool(get_object(state, "terminated").get("exitCode"))
    return int(str(container.get("restartCount", 0))) + (is_backing_off or has_just_failed)


def _parse_result(terminated: JsonObject) -> CommandResult | None:
    try:
        return msgspec.json.decode(str(terminated.get("message", "")), type=CommandResult)
    except msgspec.DecodeError:
        return None


def _describe_end(terminated: JsonObject) -> str:
    reason = terminated.get("reason", "Error")
    lines = str(terminated.get("message", "")).strip().splitlines()
    if reason == "Error" and lines and lines[-1].startswith(ERROR_PREFIX):
        return lines[-1].removeprefix(ERROR_PREFIX)
    return ": ".join([f"{reason}, exit status {terminated.get('exitCode')}", *lines[-1:]])


def _describe_obstacle(pod: JsonObject) -> str:
    if is_ended(pod):
        return ""
    states = [get_object(container, "state", "waiting") for container in _list_containers(pod)]
    states += [
        condition
        for condition in get_objects(pod, "status", "conditions")
        if (condition.get("type"), condition.get("status")) == ("PodScheduled", "False")
    ]
    for state in filter(None, states):
        if state.get("reason") not in {*STARTING_REASONS, "CrashLoopBackOff"}:
            return f"{state.get('reason')}: {state.get('message', '')}"
    return ""
