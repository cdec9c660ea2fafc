"""Reads the Jobs that run `slkv backup` and `slkv restore`: their progress, their result and their errors.

The command writes its result to the container's termination message. If it fails, the kubelet puts the end of the log
there. So the operator needs no access to logs or to the object storage.

The command decides the outcome, and not the Job. An injected sidecar can keep a Job from ending, or make it fail.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

import msgspec

from sharedlogkv_operator.core.backup.job_manifests import BACKUP, RESTORE, read_destination_digest
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.pods import STARTING_REASONS, is_ended
from sharedlogkv_operator.core.text import shorten

TEXT_LIMIT: Final = 2048

GRACE: Final = timedelta(seconds=30)
"""Time for a Job to get its pod, for a sidecar to end by itself, and for all replicas to read the end of a restore."""

START_LIMIT: Final = timedelta(minutes=5)
"""A pod that takes longer to start is reported, even if no event names a cause."""

_COMMAND_ERROR: Final = re.compile(r"slkv( [a-z]+)?: (?P<text>.*)")
_NO_ENCRYPTION: Final = re.compile(
    r"unrecognized arguments: .*--(recipient|identity|clone-key)=|has the format version 3"
)
_EXCEPTION: Final = re.compile(r"[\w.]+(Error|Exception)(?=:|$)")
_CREDENTIALS: Final = re.compile(
    r"(?<=header value ).+|(?<=[ (=])b['\"].+|(?<=://)[^/\s]+(?=@)|(?<=Bearer )\S+|(?<=Credential=)\S+"
    r"|(?<=Signature=)\S+|(?<=Token=)\S+",
    re.IGNORECASE,
)
"""The forms in which libraries quote credentials. The command of an older `spec.image` passes these messages on."""


class CommandResult(ApiStruct, frozen=True):
    """The content of the commands' `--result-file`."""

    location: str
    time: datetime
    revision: int
    keys: int
    size_bytes: int
    warnings: Sequence[str] = []


@dataclass(frozen=True, slots=True)
class Delay:
    """A Job that has no pod, or a pod that does not start. Only their events have the cause.

    Attributes:
        uid: uid of the Job or of the pod.
        fallback: the obstacle to report if no event has a cause; empty if the delay may be normal.
    """

    uid: str
    fallback: str


@dataclass(frozen=True, slots=True)
class JobView:
    """The state of a Job and of its pods.

    Attributes:
        name: name of the Job.
        created: creation time.
        destination_digest: identifies the object storage and the URL in the command.
        is_active: True until Kubernetes has marked the Job as complete or as failed.
        ended: the time at which the command has succeeded, or has failed for good; None before.
        failure: the reason why no attempt follows; empty unless the command has failed for good.
        is_held: True if the command has ended, and a sidecar keeps the Job active.
        result: None until the command has succeeded, and after its pod is gone.
        error: the cause of the last failed attempt; empty if no pod shows one.
        failed_attempts: number of failed runs of the containers in the existing pods.
        obstacle: the reason why a pod can't start; empty if there is none.
        delay: set if the command should have started, and the pods show no obstacle.
        is_running: True if a command runs.
    """

    name: str
    created: datetime
    destination_digest: str
    is_active: bool
    ended: datetime | None
    failure: str
    is_held: bool
    result: CommandResult | None
    error: str
    failed_attempts: int
    obstacle: str
    delay: Delay | None
    is_running: bool

    @property
    def has_succeeded(self) -> bool:
        """True if the command has succeeded."""
        return self.ended is not None and not self.failure


def view_job(job: JsonObject, pods: Sequence[JsonObject], *, now: datetime) -> JobView:
    """Return the state of the Job. `pods` may include the pods of other Jobs."""
    metadata = get_object(job, "metadata")
    created = datetime.fromisoformat(str(metadata["creationTimestamp"]))
    own = [pod for pod in pods if is_dependent(pod, job)]
    own.sort(key=lambda pod: str(get_object(pod, "metadata").get("creationTimestamp", "")))
    live = [pod for pod in own if not is_ended(pod) and "deletionTimestamp" not in get_object(pod, "metadata")]
    containers = [container for pod in own for container in _list_containers(pod) if _is_ours(container)]
    conditions = {each["type"]: each for each in get_objects(job, "status", "conditions") if each["status"] == "True"}
    final = conditions.get("Complete") or conditions.get("Failed")
    success = next((end for end in map(_find_command_end, reversed(own)) if end and not end.get("exitCode")), None)
    held = next((_find_command_end(pod) for pod in live if _has_running_sidecar(pod)), None) if final is None else None
    if success is None and get_object(job, "spec", "template", "spec").get("restartPolicy") == "OnFailure":
        held = None  # The kubelet repeats the command beside the sidecar.

    failure = ""
    if success is None and held:
        failure = _describe_end(held)
    elif success is None and (failed := conditions.get("Failed")):
        failure = f"{failed.get('reason')}: {failed.get('message', '')}"
    ended = None
    if success or held or final:
        time = (success or held or {}).get("finishedAt") or (final or {}).get("lastTransitionTime")
        ended = max(created, datetime.fromisoformat(str(time))) if time else created  # The node's clock may be behind.
    obstacle = "" if ended else next(filter(None, map(_describe_obstacle, live)), "")
    return JobView(
        name=str(metadata["name"]),
        created=created,
        destination_digest=read_destination_digest(job),
        is_active=final is None,
        ended=ended,
        failure=failure,
        is_held=bool(held),
        result=_parse_result(success) if success else None,
        error=shorten(["", *(error for pod in own for error in _list_errors(pod))][-1], TEXT_LIMIT),
        failed_attempts=sum(map(_count_failures, containers)),
        obstacle=shorten(obstacle, TEXT_LIMIT),
        delay=None if ended or obstacle else _find_delay(job, live, created=created, now=now),
        is_running=any("running" in get_object(container, "state") for container in containers),
    )


def explain_delay(job: JobView, events: Sequence[JsonObject]) -> JobView:
    """Return the Job with the obstacle that the newest event of its delayed object names."""
    assert job.delay is not None
    newest = max(events, key=lambda event: int(str(get_object(event, "metadata")["resourceVersion"])), default={})
    cause = f"{newest.get('reason')}: {newest.get('message', '')}" if newest.get("type") == "Warning" else ""
    return replace(job, obstacle=shorten(cause or job.delay.fallback, TEXT_LIMIT))


def is_dependent(dependent: JsonObject, owner: JsonObject) -> bool:
    """Return True if the first object has an owner reference to the second."""
    uid = get_object(owner, "metadata")["uid"]
    return any(each.get("uid") == uid for each in get_objects(dependent, "metadata", "ownerReferences"))


def _list_containers(pod: JsonObject) -> list[JsonObject]:
    return [*get_objects(pod, "status", "initContainerStatuses"), *get_objects(pod, "status", "containerStatuses")]


def _is_ours(container: JsonObject) -> bool:
    """Return False for a container that a webhook has added."""
    return container.get("name") in (BACKUP, RESTORE)


def _find_command_end(pod: JsonObject) -> JsonObject:
    """Return the end of the pod's last command; empty before it. The init container of a clone only prepares it."""
    ours = filter(_is_ours, get_objects(pod, "status", "containerStatuses"))
    return get_object(next(ours, {}), "state", "terminated")


def _has_running_sidecar(pod: JsonObject) -> bool:
    """Return True if an added container has not ended. The kubelet itself stops sidecars that are init containers."""
    added = [each for each in get_objects(pod, "status", "containerStatuses") if not _is_ours(each)]
    return any("terminated" not in get_object(each, "state") for each in added)


def _count_failures(container: JsonObject) -> int:
    """Return the number of failed runs. `restartCount` includes a failure only when the next run has begun."""
    state = get_object(container, "state")
    is_backing_off = get_object(state, "waiting").get("reason") == "CrashLoopBackOff"
    has_just_failed = bool(get_object(state, "terminated").get("exitCode"))
    return int(str(container.get("restartCount", 0))) + (is_backing_off or has_just_failed)


def _parse_result(terminated: JsonObject) -> CommandResult | None:
    try:
        result = msgspec.json.decode(str(terminated.get("message", "")), type=CommandResult)
    except msgspec.DecodeError:
        return None
    return msgspec.structs.replace(result, warnings=list(map(_hide_credentials, result.warnings)))


def _list_errors(pod: JsonObject) -> Iterator[str]:
    """Yield the causes of the pod's failed attempts, the most telling one last."""
    yield from filter(None, map(_describe_added_failure, get_objects(pod, "status", "initContainerStatuses")))
    for container in filter(_is_ours, _list_containers(pod)):
        ends = (get_object(container, state, "terminated") for state in ("lastState", "state"))
        yield from (_describe_end(end) for end in ends if end.get("exitCode"))
    status = get_object(pod, "status")
    if status.get("phase") == "Failed" and status.get("reason"):  # The kubelet has evicted or refused the pod.
        yield f"{status['reason']}: {status.get('message', '')}"


def _describe_end(terminated: JsonObject) -> str:
    """Return the command's own error. Other lines of the log may have credentials, so only an exception is named."""
    reason = terminated.get("reason", "Error")
    last_line = ["", *str(terminated.get("message", "")).strip().splitlines()][-1]
    if reason == "Error" and _NO_ENCRYPTION.search(last_line):
        return "the store's image is too old for encrypted backups; update or remove spec.image, or await its upgrade"
    if reason == "Error" and (error := _COMMAND_ERROR.fullmatch(last_line)):
        return _hide_credentials(error["text"])
    exception = _EXCEPTION.match(last_line)
    return f"{reason}, exit status {terminated.get('exitCode')}" + (f": {exception[0]}" if exception else "")


def _hide_credentials(text: str) -> str:
    return _CREDENTIALS.sub("...", text)


def _describe_added_failure(container: JsonObject) -> str:
    """Return the failure of an added container, without its log; empty if it runs or has not failed."""
    state = get_object(container, "state")
    code = (get_object(state, "terminated") or get_object(container, "lastState", "terminated")).get("exitCode")
    is_failing = code and not _is_ours(container) and "running" not in state
    return f"the added container {container.get('name')} ended with exit status {code}" if is_failing else ""


def _describe_obstacle(pod: JsonObject) -> str:
    before_command = get_objects(pod, "status", "initContainerStatuses")
    containers = [*before_command, *filter(_is_ours, get_objects(pod, "status", "containerStatuses"))]
    states = [get_object(container, "state", "waiting") for container in containers]
    states += [
        condition
        for condition in get_objects(pod, "status", "conditions")
        if (condition.get("type"), condition.get("status")) == ("PodScheduled", "False")
    ]
    for state in filter(None, states):
        if state.get("reason") not in {*STARTING_REASONS, "CrashLoopBackOff"}:
            return f"{state.get('reason')}: {state.get('message', '')}"
    return "" if _has_started(pod) else next(filter(None, map(_describe_added_failure, before_command)), "")


def _has_started(pod: JsonObject) -> bool:
    """Return True if the first of the operator's containers runs, or has run."""
    first = next(filter(_is_ours, _list_containers(pod)), {})
    return bool(first.get("lastState") or get_object(first, "state").keys() & {"running", "terminated"})


def _find_delay(job: JsonObject, live: Sequence[JsonObject], *, created: datetime, now: datetime) -> Delay | None:
    if live:
        metadata = get_object(live[-1], "metadata")
        age = now - datetime.fromisoformat(str(metadata.get("creationTimestamp", created)))
        advice = f"`kubectl describe pod {metadata['name']}` shows what it waits for" if age >= START_LIMIT else ""
        return None if age < GRACE or _has_started(live[-1]) else Delay(str(metadata.get("uid")), advice)
    metadata, status = get_object(job, "metadata"), get_object(job, "status")
    had_pod = any(status.get(count) for count in ("active", "terminating", "failed", "succeeded"))
    advice = "" if had_pod else f"it was not created; `kubectl describe job {metadata['name']}` shows the cause"
    return Delay(str(metadata["uid"]), advice) if now >= created + GRACE else None
