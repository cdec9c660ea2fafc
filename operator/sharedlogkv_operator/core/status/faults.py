"""Tells a normal change from a fault with the same reason.

Each start, scale-up, rollout or hand-over passes through reasons such as `NoLeader`. Such a reason is a fault if a
replica has crashed, if a Ready store loses all replicas, or if the store has made no progress for the reason's
`grace_seconds`. The message then gets `FAULT_PREFIX` until the reason ends. The prefix records the Warning event, so a
restarted operator repeats none.
"""

from dataclasses import replace
from datetime import datetime

from sharedlogkv.api.reasons import GRACE_SECONDS, Reason
from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv_operator.core.model.conditions import FAULT_PREFIX, Condition
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.pods import PodView
from sharedlogkv_operator.core.model.starts import REPLAYING
from sharedlogkv_operator.core.status.previous import Previous


def mark_fault(condition: Condition, replicas: Replicas | None, previous: Previous) -> Condition:
    """Return one of the `TIMED_CONDITIONS`, with `FAULT_PREFIX` if it describes a fault."""
    if replicas is None or condition.reason not in GRACE_SECONDS:
        return condition
    has_lost_all = previous.had_reason("Ready", Reason.SERVING) and replicas.deployment.ready == 0
    is_fault = has_lost_all or any(pod.has_restarted and not pod.is_ready for pod in replicas.pods)
    before = previous.conditions.get(condition.type)
    if before is not None and before.reason == condition.reason:
        pauses = [_seconds_since_progress(pod, replicas.statuses.get(pod.name), previous.now) for pod in replicas.pods]
        idle_seconds = min([previous.seconds_in(before.type, before.status), *pauses])
        is_fault = is_fault or before.is_fault or idle_seconds >= GRACE_SECONDS[condition.reason]
    return replace(condition, message=FAULT_PREFIX + condition.message) if is_fault else condition


def _seconds_since_progress(pod: PodView, status: ReplicaStatus | None, now: datetime) -> float:
    """Return the time since the pod became ready, or else since it loaded its map; 0 while it loads.

    A new pod is no progress, because pods that never start may be replaced again and again.
    """
    if pod.ready_since is not None:
        return (now - pod.ready_since).total_seconds()
    if status is not None and status.reason == REPLAYING:
        return 0.0
    if status is not None and status.ready and status.load is not None and status.start is not None:
        return status.load.uptime_seconds - status.start.seconds
    return float("inf")
