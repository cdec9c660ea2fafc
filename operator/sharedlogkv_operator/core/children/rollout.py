"""Describes how the pods of a store differ from its spec, and decides if a person must act.

Kubernetes applies its progress deadline only to a new template. The same deadline holds here for pods that a scale-up
or a failure leaves missing. A replica that loads its map makes progress, however long it takes.
"""

from datetime import datetime, timedelta
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.pods import PendingChange, PodView
from sharedlogkv_operator.core.model.starts import REPLAYING

MAX_TROUBLES_SHOWN: Final = 3


def find_rollout(replicas: Replicas, *, now: datetime) -> Finding | None:
    """Describe how the pods differ from the spec. Return None if all desired pods are up to date and available."""
    progress = _describe_progress(replicas)
    if progress is None or replicas.wanted == 0 or not replicas.deployment.is_template_observed:
        return progress
    for pod in _select_latest_pods(replicas):
        reason, message = replicas.unready.get(pod.name, ("", ""))
        if reason == Reason.MEMORY_TOO_LOW.value:
            return Finding(Reason.MEMORY_TOO_LOW, f"pod {pod.name} can't serve: {message}")
    if replicas.deployment.is_paused and has_old_pods(replicas):
        text = "the Deployment is paused; run kubectl rollout resume"
        return Finding(Reason.ROLLOUT_STALLED, f"{text}: {progress.message}")
    if _is_overdue(replicas, now):
        text = f"no progress for {replicas.deployment.deadline_seconds} s"
        return Finding(Reason.ROLLOUT_STALLED, f"{text}: {progress.message}")
    return progress


def _select_latest_pods(replicas: Replicas) -> list[PodView]:
    """Return the pods in the ReplicaSet of the youngest pod. The user may have corrected the others' problem."""
    if replicas.deployment.updated == 0 or not replicas.pods:
        return []
    youngest = max(replicas.pods, key=lambda pod: pod.created.timestamp() if pod.created else 0)
    return [pod for pod in replicas.pods if pod.replica_set == youngest.replica_set]


def _is_overdue(replicas: Replicas, now: datetime) -> bool:
    deployment = replicas.deployment
    replaying = [
        pod
        for pod in replicas.pods
        if replicas.unready.get(pod.name, ("", ""))[0] == REPLAYING and not pod.has_restarted
    ]
    if deployment.is_overdue and not replaying:
        return True
    if has_old_pods(replicas):
        return False
    times = [deployment.failing_since, *(pod.unready_since for pod in replicas.pods if pod not in replaying)]
    return any(time is not None and now - time >= timedelta(seconds=deployment.deadline_seconds) for time in times)


def _describe_progress(replicas: Replicas) -> Finding | None:
    deployment, wanted, troubles = replicas.deployment, replicas.wanted, describe_troubles(replicas)
    updated, available = min(deployment.updated, wanted), min(deployment.available, wanted)
    if wanted == 0:
        stopping = Finding(Reason.SCALING_DOWN, "the replicas are being stopped, because spec.suspend is true")
        return None if deployment.is_observed and deployment.replicas == 0 else stopping
    if replicas.awaited_mode is not None:
        message = (
            f"all replicas change to ReadOnly before writeMode {replicas.awaited_mode.value}, so that two modes never "
            f"write at the same time; {updated} of {wanted} have changed"
        )
        return Finding(Reason.WRITE_MODE_CHANGING, message + troubles)
    if deployment.pending_change is PendingChange.UNKNOWN and 0 < deployment.replicas == deployment.updated:
        return Finding(Reason.PROGRESSING, "Kubernetes has not seen the latest change of the Deployment yet")
    if has_old_pods(replicas):
        old = deployment.replicas - deployment.updated if deployment.is_template_observed else deployment.replicas
        message = f"{old} of {deployment.replicas} pods still have an earlier template"
        return Finding(Reason.ROLLING_OUT, message + troubles)
    if not deployment.is_template_observed or min(updated, available) < wanted:
        return Finding(Reason.REPLICAS_NOT_READY, f"{available} of {wanted} replicas serve{troubles}")
    return None


def has_old_pods(replicas: Replicas) -> bool:
    """Return True if a pod may have an earlier template."""
    deployment = replicas.deployment
    return deployment.replicas > 0 and (not deployment.is_template_observed or deployment.updated < deployment.replicas)


def describe_troubles(replicas: Replicas) -> str:
    """Return the causes for which pods are missing or not ready, as a suffix for a message."""
    troubles = (replicas.deployment.failure, *replicas.troubles[:MAX_TROUBLES_SHOWN])
    return "".join(f"; {trouble}" for trouble in troubles if trouble)
