"""Judges the trial of one store: the rollout in its turn, and the pause after it. The first matching row holds.

| observation | state |
|---|---|
| A new pod can't pull its image, crashes, or is refused by admission control. | `FAILED` |
| The rollout is complete, and the store serves. | `PASSED` after the pause |
| The timeout has not passed. | `RUNNING` |
| The store has a problem of its own, such as no node, no quota or no Kafka. | `INCONCLUSIVE` after the pause |
| The rollout is only slow: a new pod is ready, and the store serves. | `INCONCLUSIVE` after the pause |
| Otherwise. | `FAILED` |

No state is final. A failed trial passes once its pods serve, for example after a missing image was pushed.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum, auto

from sharedlogkv_operator.core.children.scaling import read_replicas
from sharedlogkv_operator.core.children.upgrade import TRIAL_LABEL, read_label, read_start_time
from sharedlogkv_operator.core.json_fields import JsonObject, get_objects
from sharedlogkv_operator.core.model.pods import DeploymentView, PodView, view_deployment


@dataclass(frozen=True, slots=True)
class Pace:
    """The operator's settings for upgrades. With a timeout of 0, no trial is judged, and only the pause holds."""

    pause: timedelta
    timeout: timedelta


class TrialState(Enum):
    """The module's table has the meanings. The other stores wait while a trial is `RUNNING` or `FAILED`."""

    NONE = auto()
    RUNNING = auto()
    PASSED = auto()
    FAILED = auto()
    INCONCLUSIVE = auto()


@dataclass(frozen=True, slots=True)
class Trial:
    """The state of a trial, and the cause if it has failed."""

    state: TrialState
    cause: str = ""

    @property
    def is_blocking(self) -> bool:
        """True if the other stores must wait."""
        return self.state in (TrialState.RUNNING, TrialState.FAILED)


@dataclass(frozen=True, slots=True)
class Problems:
    """The problems in a store's status.

    Attributes:
        is_own: the store has a problem that no image causes, or is paused.
        outage: the message of an outage that an image may cause although its pods are ready; otherwise empty.
    """

    is_own: bool
    outage: str


def judge_trial(
    deployment: JsonObject, pods: Sequence[PodView], problems: Problems, *, pace: Pace, now: datetime
) -> Trial:
    """Return the state of the Deployment's trial."""

    def after_pause(since: datetime, state: TrialState) -> Trial:
        return Trial(state if now >= since + pace.pause else TrialState.RUNNING)

    started = read_start_time(deployment)
    if started is None or read_label(deployment, TRIAL_LABEL) is None:
        return Trial(TrialState.NONE)
    progress, deadline = view_deployment(deployment), started + pace.timeout
    new_pods = [pod for pod in pods if (pod.created or started) >= started]
    is_complete = is_rolled_out(deployment) and not problems.outage
    if not pace.timeout:
        return after_pause(started, TrialState.PASSED if is_complete else TrialState.INCONCLUSIVE)
    if failure := _find_failure(progress, new_pods, started):
        return Trial(TrialState.FAILED, failure)
    if is_complete:
        # A pod that crashes soon after each start must not pass in between.
        recoveries = [pod.ready_since for pod in new_pods if pod.has_restarted and pod.ready_since]
        return after_pause(max([started, *_read_finish_times(deployment), *recoveries]), TrialState.PASSED)
    if now < deadline:
        return Trial(TrialState.RUNNING)
    is_hindered = problems.is_own or _lacks_quota(progress) or any(map(_is_hindered, new_pods))
    is_slow = any(pod.is_ready for pod in new_pods) and not problems.outage
    if is_hindered or is_slow:
        return after_pause(deadline, TrialState.INCONCLUSIVE)
    return Trial(TrialState.FAILED, problems.outage or f"no new pod is ready after {pace.timeout.total_seconds():g} s")


def is_rolled_out(deployment: JsonObject) -> bool:
    """Return True if the Deployment has all its pods, and they are available and have the latest template."""
    progress, wanted = view_deployment(deployment), read_replicas(deployment) or 0
    return progress.is_observed and progress.updated == progress.replicas and 0 < wanted <= progress.available


def _find_failure(progress: DeploymentView, new_pods: Sequence[PodView], started: datetime) -> str:
    for pod in new_pods:
        if pod.trouble and not _is_hindered(pod):
            return f"pod {pod.name}: {pod.trouble}"
    is_refused = progress.is_observed and (progress.failing_since or started) >= started and not _lacks_quota(progress)
    return progress.failure if is_refused else ""


def _is_hindered(pod: PodView) -> bool:
    """Return True if the pod lacks a node, or a Secret or ConfigMap of its store."""
    reason = pod.trouble.partition(":")[0]
    is_missing = reason == "CreateContainerConfigError" and any(
        text in pod.trouble for text in ("not found", "couldn't find key")
    )
    return is_missing or reason in ("Unschedulable", "SchedulingGated")


def _lacks_quota(progress: DeploymentView) -> bool:
    return any(text in progress.failure for text in ("exceeded quota", "failed quota"))


def _read_finish_times(deployment: JsonObject) -> list[datetime]:
    return [
        datetime.fromisoformat(str(condition["lastUpdateTime"]))
        for condition in get_objects(deployment, "status", "conditions")
        if condition.get("reason") == "NewReplicaSetAvailable"
    ]
