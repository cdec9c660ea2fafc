"""The starts of replicas, from a peer or from the log. Replicas of earlier releases report none."""

from collections.abc import Mapping, Sequence
from typing import Final

from sharedlogkv.api.status import ReplicaStatus, StartStatus
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.pods import PodView

REPLAYING: Final = "Replaying"
"""The reason of a replica that loads its map, from a peer or from the log."""

PROGRESS_STEP_PERCENT: Final = 10
"""The status shows the progress in such steps, because each change is a write to the API server."""


def describe_progress(start: StartStatus | None) -> str:
    """Return the facts of a running start, as a suffix for the replica's message."""
    if start is None or start.is_done:
        return ""
    percent = _round_progress(start)
    facts = [start.phase if percent is None else f"{start.phase} {percent}%"]
    if start.donor:
        facts.append(f"from {start.donor}")
    if start.fallback_reason:
        facts.append(f"fell back: {start.fallback_reason}")
    return f" ({', '.join(facts)})"


def build_starts(
    pods: Sequence[PodView], statuses: Mapping[str, ReplicaStatus], *, previous: Sequence[JsonObject]
) -> list[JsonObject]:
    """Return `status.starts`. A running pod that has not answered keeps its previous item."""
    items = {str(item.get("pod")): item for item in previous}
    items |= {pod: _build_item(pod, status.start) for pod, status in statuses.items() if status.start is not None}
    return [items[pod.name] for pod in pods if pod.name in items and pod.ip is not None]


def _build_item(pod: str, start: StartStatus) -> JsonObject:
    fields = {
        "pod": pod,
        "source": start.source.capitalize(),
        "donor": start.donor,
        "phase": start.phase.capitalize(),
        "progressPercent": _round_progress(start),
        "seconds": round(start.seconds, 1) if start.is_done else None,
        "fallbackReason": start.fallback_reason,
    }
    return {name: value for name, value in fields.items() if value is not None}


def _round_progress(start: StartStatus) -> int | None:
    """Return the progress of the present phase in percent, rounded down to a step."""
    if start.is_done or start.progress is None:
        return None
    return int(100 * start.progress) // PROGRESS_STEP_PERCENT * PROGRESS_STEP_PERCENT
