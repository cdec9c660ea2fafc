"""Judges the trial of one store: the rollout in its turn, and the soak time after it. The first matching row holds.

| observation | state |
|---|---|
| A new pod can't pull its image, crashes, or is refused by admission control. | `FAILED` |
| The rollout is complete, and the store serves. | `PASSED` after the soak time |
| The timeout has not passed since the trial began, or since a new replica's start last advanced. | `RUNNING` |
| The store has a problem of its own, such as no node, no quota or no Kafka. | `INCONCLUSIVE` after the soak time |
| The rollout is only slow: a new pod is ready, and the store serves. | `INCONCLUSIVE` after the soak time |
| Otherwise. | `FAILED` |

A failure is not final. The trial passes once its pods serve, for example after a missing image was pushed.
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
    """The chart's `upgrade` values. With a timeout of 0, no trial fails."""

    soak: timedelta
    timeout: timedelta
    max_wave_size: int


class TrialState(Enum):
    """The module's table has the meanings. A trial has a place in the wave while it is `RUNNING` or `FAILED`."""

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
        """True if the trial has a place in the wave."""
        return self.state in (TrialState.RUNNING, TrialState.FAILED)


@dataclass(frozen=True, slots=True)
class Circumstances:
    """The facts about a store that its Deployment does not show.

    Attributes:
        has_own_problem: the store has a problem that no image causes, or is paused.
        outage: the message of an outage that an image may cause although its pods are ready; otherwise empty.
        has_own_volumes: the spec adds volumes. A pod that can't mount a volume shows no problem, and never starts.
        advanced_at: see `Loading`.
    """

    has_own_problem: bool
    outage: str
    has_own_volumes: bool
    advanced_at: datetime | None


def judge_trial(
    deployment: JsonObject, pods: Sequence[PodView], circumstances: Circumstances, *, pace: Pace, now: datetime
) -> Trial:
    """Return the state of the Deployment's trial."""

    def after_soak(since: datetime, state: TrialState) -> Trial:
        return Trial(state if now >= since + pace.soak else TrialState.RUNNING)

    started = read_start_time(deployment)
    if started is None or read_label(deployment, TRIAL_LABEL) is None:
        return Trial(TrialState.NONE)
    progress, deadline = view_deployment(deployment), max(started, circumstances.advanced_at or started) + pace.timeout
    new_pods = [pod for pod in pods if (pod.created or started) >= started]
    is_complete = is_rolled_out(deployment) and not circumstances.outage
    if not pace.timeout:
        return after_soak(started, TrialState.PASSED if is_complete else TrialState.INCONCLUSIVE)
    if failure := _find_failure(progress, new_pods, started):
        return Trial(TrialState.FAILED, failure)
    if is_complete:
        # A pod that crashes soon after each start must not pass in between.
        recoveries = [pod.ready_since for pod in new_pods if pod.has_restarted and pod.ready_since]
        return after_soak(max([started, *_read_finish_times(deployment), *recoveries]), TrialState.PASSED)
    if now < deadline:
        return Trial(TrialState.RUNNING)
    is_hindered = circumstances.has_own_problem or _lacks_quota(progress) or any(map(_is_hindered, new_pods))
    may_lack_volume = circumstances.has_own_volumes and any(pod.ip is None for pod in new_pods)
    if is_hindered or may_lack_volume or (_has_ready_pod(new_pods) and not circumstances.outage):
        return after_soak(deadline, TrialState.INCONCLUSIVE)
    return Trial(
        TrialState.FAILED, circumstances.outage or f"no new pod is ready after {pace.timeout.total_seconds():g} s"
    )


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


def _has_ready_pod(new_pods: Sequence[PodView]) -> bool:
    """Return True if each ReplicaSet has a ready pod. The old ReplicaSet may also create pods during a rollout."""
    ready = {pod.replica_set for pod in new_pods if pod.is_ready}
    return bool(ready) and all(pod.replica_set in ready for pod in new_pods)


def _is_hindered(pod: PodView) -> bool:
    """Return True if the pod lacks a node, a Secret or a ConfigMap, or if only a container of the user fails."""
    reason = pod.trouble.partition(":")[0]
    is_missing = reason == "CreateContainerConfigError" and any(
        text in pod.trouble for text in ("not found", "couldn't find key")
    )
    return is_missing or pod.is_sidecar_failing or reason in ("Unschedulable", "SchedulingGated", "Unscheduled")


def _lacks_quota(progress: DeploymentView) -> bool:
    return any(text in progress.failure for text in ("exceeded quota", "failed quota"))


def _read_finish_times(deployment: JsonObject) -> list[datetime]:
    return [
        datetime.fromisoformat(str(condition["lastUpdateTime"]))
        for condition in get_objects(deployment, "status", "conditions")
        if condition.get("reason") == "NewReplicaSetAvailable"
    ]
