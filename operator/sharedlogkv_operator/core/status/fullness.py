"""Decides whether a store is full, or nearly so. No message has the size, because each change is a write."""

from typing import Final

from sharedlogkv.api.names import NEARLY_FULL_RATIO
from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import (
    Finding,
)
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.status.previous import Previous

FULL_RATIO: Final = 0.99
FULL_ROOM_BYTES: Final = 1 << 20
"""A store beyond `FULL_RATIO` with less room than the largest default value is full, even if no replica says so.

A new leader has refused no write yet, and replicas of earlier releases report no refusals.
"""

RECOVERED_RATIO: Final = 0.98
"""A full store stays full down to this share, so that expiring keys do not make the conditions flap."""

_REMEDY: Final = "delete keys, or raise the replicas' memory and spec.maxBytes"

STORE_FULL: Final = Finding(
    Reason.STORE_FULL,
    f"writes that add data are refused, because the store has reached its size limit or has no memory left; reads and "
    f"deletions work: {_REMEDY}",
)
NEARLY_FULL: Final = f"the store has reached {NEARLY_FULL_RATIO:.0%} of its size limit: {_REMEDY}"


def is_full(replicas: Replicas, previous: Previous) -> bool:
    """Return True if a store that takes writes refuses to grow."""
    if any(refusal.reason is Reason.STORE_FULL for refusal in replicas.refusals):
        return True
    ratio, room_bytes = _measure(replicas)
    if previous.had_reason("Available", Reason.STORE_FULL):
        return ratio >= RECOVERED_RATIO
    return ratio >= FULL_RATIO and room_bytes < FULL_ROOM_BYTES


def _measure(replicas: Replicas) -> tuple[float, int]:
    """Return the used share and the free bytes at the fullest replica that decides on writes."""
    leader = replicas.leadership.leader if replicas.leadership else None
    measures = [
        (status.store.size_ratio, status.store.max_bytes - status.store.size_bytes)
        for pod, status in replicas.statuses.items()
        if status.store.max_bytes and status.ready and (leader is None or pod == leader.name)
    ]
    return max(measures, default=(0.0, 0))
