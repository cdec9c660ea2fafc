"""Tells a normal change from a fault with the same reason.

Each start, scale-up, rollout or hand-over passes through reasons such as `NoLeader`. Such a reason is a fault if a
replica has crashed, or if the store has made no progress for the reason's `grace_seconds`. The message then gets
`FAULT_PREFIX` until the reason ends. The prefix records the Warning event, so a restarted operator repeats none.
"""

from dataclasses import replace
from datetime import datetime

from sharedlogkv.api.reasons import GRACE_SECONDS
from sharedlogkv_operator.core.model.conditions import FAULT_PREFIX, Condition
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.pods import PodView
from sharedlogkv_operator.core.model.starts import REPLAYING
from sharedlogkv_operator.core.status.previous import Previous


def mark_fault(condition: Condition, replicas: Replicas | None, previous: Previous) -> Condition:
    """Return one of the `TIMED_CONDITIONS`, with `FAULT_PREFIX` if it describes a fault."""
    if replicas is None or condition.reason not in GRACE_SECONDS:
        return condition
    is_fault = any(pod.has_restarted and not pod.is_ready for pod in replicas.pods)
    before = previous.conditions.get(condition.type)
    if before is not None and before.reason == condition.reason:
        pauses = [_seconds_since_progress(pod, replicas, previous.now) for pod in replicas.pods]
        idle_seconds = min([previous.seconds_in(before.type, before.status), *pauses])
        is_fault = is_fault or before.is_fault or idle_seconds >= GRACE_SECONDS[condition.reason]
    return replace(condition, message=FAULT_PREFIX + condition.message) if is_fault else condition


def _seconds_since_progress(pod: PodView, replicas: Replicas, now: datetime) -> float:
    """Return the time since the pod was created or became ready; 0 while it loads its map."""
    reason, _ = replicas.unready.get(pod.name, ("", ""))
    awaits_probe = pod.name in replicas.maps and not (reason or pod.is_ready or pod.trouble)
    if reason == REPLAYING or awaits_probe:
        return 0.0
    moment = pod.ready_since or pod.created
    return float("inf") if moment is None else (now - moment).total_seconds()
