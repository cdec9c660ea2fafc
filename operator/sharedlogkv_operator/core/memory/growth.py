"""Chooses the memory of a store's replicas, from `spec.resources` up to `spec.autoscaling.maxMemory` (ADR 44).

A store may fill half of the memory limit. The limit doubles until none of these rows applies:

| observation | when it applies |
|---|---|
| The store has 70% of that half. | after the previous step has replaced all pods |
| The store has a third of that half, and would be full before a rollout ends. | the same |
| A replica refuses clients for lack of memory. | the same |
| A replica can't start: `MemoryTooLow`, or killed for its memory. | if its pod has the present limit |

The first two rows stop at the memory that an explicit `maxBytes` needs. Memory shrinks only if a person lowers or
removes `maxMemory`, and only when no row applies to the lower limit, or when the larger pods can't start.
"""

from dataclasses import replace
from typing import Final

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.children.memory import (
    MEBIBYTE,
    MIN_ADVISED_BYTES,
    OVERHEAD_BYTES,
    format_quantity,
    read_memory,
)
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.memory.store_memory import StoreMemory
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.resource import Resource, Spec

GROW_RATIO: Final = 0.7
EARLY_GROW_RATIO: Final = 1 / 3
REACTION_SECONDS: Final = 30
"""Time until the operator has noticed a size and started a rollout."""
POD_SECONDS: Final = 30
"""Time to replace a pod of an empty store."""
LOAD_BYTES_PER_SECOND: Final = 5 * MEBIBYTE
"""A low estimate of the speed at which a new replica gets its data."""


def choose_limit(memory: StoreMemory, *, bytes_per_second: float = 0) -> int:
    """Return the memory limit that the replicas should have now, if the store fills at this rate."""
    limit, ceiling = memory.limit_bytes, memory.ceiling_bytes
    if limit > ceiling:
        return ceiling if _fits_ceiling(memory) or _is_step_withdrawn(memory) else limit
    if _awaits_rollout(memory) or (memory.is_unlimited and not _fits_ceiling(memory)):
        return limit
    chosen = min(ceiling, _find_need(memory, limit, bytes_per_second))
    # Twice a small request would be a first limit under which no replica runs.
    return limit if memory.is_unlimited and chosen < MIN_ADVISED_BYTES else chosen


def could_fill_soon(memory: StoreMemory, *, bytes_per_second: float) -> bool:
    """Return True if the store can still grow, and at this rate would be full before a rollout ends."""
    can_grow = memory.limit_bytes < memory.ceiling_bytes and bytes_per_second > 0
    return can_grow and _predict_size(memory, bytes_per_second) >= memory.limit_bytes / 2


def _awaits_rollout(memory: StoreMemory) -> bool:
    """Return True while a step may still succeed. Another step would delay the leader, whose size limit counts."""
    has_failed = any(pod.is_starved and pod.limit_bytes >= memory.limit_bytes for pod in memory.pods)
    return memory.is_growing and not has_failed


def _fits_ceiling(memory: StoreMemory) -> bool:
    return memory.size_bytes is not None and _find_need(memory, memory.ceiling_bytes) == memory.ceiling_bytes


def _is_step_withdrawn(memory: StoreMemory) -> bool:
    """Return True if larger pods can't start, and a pod serves with no more memory than the ceiling.

    If no pod serves, the data may not fit. Then only a change of the spec counts, because a node may come soon.
    """
    limits = [pod.limit_bytes for pod in memory.pods if pod.is_ready]
    return bool(memory.obstacle) and (min(limits) <= memory.ceiling_bytes if limits else memory.is_spec_new)


def _find_need(memory: StoreMemory, least_bytes: int, bytes_per_second: float = 0) -> int:
    """Return the limit to which no row of the module's table applies, from `least_bytes` upwards."""
    size = memory.size_bytes or 0
    room = max(size / GROW_RATIO, min(size / EARLY_GROW_RATIO, _predict_size(memory, bytes_per_second)))
    for_data = _double_until(least_bytes, 2 * room)
    if memory.max_bytes is not None:
        # Updates may exceed `maxBytes` by a tenth. A larger store is from before a lower `maxBytes`.
        most = memory.max_bytes if size <= memory.max_bytes * 1.1 else _double_until(memory.max_bytes, size)
        for_data = min(for_data, _round_up(most + max(most, OVERHEAD_BYTES)))
    return max(for_data, _double_until(least_bytes, max((pod.needed_bytes for pod in memory.pods), default=0)))


def _predict_size(memory: StoreMemory, bytes_per_second: float) -> float:
    """Return the size at the end of a rollout. The leader refuses the writes, and it is replaced last."""
    size = memory.size_bytes or 0
    seconds = REACTION_SECONDS + len(memory.pods) * (POD_SECONDS + size / LOAD_BYTES_PER_SECOND)
    return size + bytes_per_second * seconds


def _double_until(limit_bytes: int, needed_bytes: float) -> int:
    while limit_bytes < needed_bytes:
        limit_bytes *= 2
    return limit_bytes


def _round_up(amount_bytes: int) -> int:
    return -(-amount_bytes // MEBIBYTE) * MEBIBYTE


def apply_limit(resource: Resource, memory: StoreMemory, limit_bytes: int) -> Resource:
    """Return the resource as if its spec had this limit. Old pods stop only after larger pods are ready."""
    if limit_bytes <= memory.base_bytes:
        return resource
    spec, amounts = resource.spec, build_memory_status(resource.spec, limit_bytes)
    resources = {
        **spec.resources,
        "requests": {**get_object(spec.resources, "requests"), "memory": amounts["request"]},
        "limits": {**get_object(spec.resources, "limits"), "memory": amounts["limit"]},
    }
    rollout = spec.rollout
    if any(pod.limit_bytes < limit_bytes and not pod.is_starved for pod in memory.pods):
        surge = 1 if rollout.max_surge in (0, "0%") else rollout.max_surge
        rollout = structs.replace(rollout, max_surge=surge, max_unavailable=0)
    spec = structs.replace(spec, resources=resources, rollout=rollout)
    return replace(resource, spec=spec, grown_memory=format_quantity(limit_bytes))


def build_memory_status(spec: Spec, limit_bytes: int) -> JsonObject:
    """Return `status.memory`. The request has the same share of the limit as in the spec."""
    request, limit = read_memory(spec, "requests"), read_memory(spec, "limits")
    share = _round_up(limit_bytes * request // limit) if request is not None and limit else limit_bytes
    return {"request": format_quantity(min(share, limit_bytes)), "limit": format_quantity(limit_bytes)}


def can_grow(memory: StoreMemory, replicas: Replicas) -> bool:
    """Return True if the store gets more room without a person. `memory` is the state after the pass's writes."""
    if memory.obstacle or (memory.max_bytes is not None and replicas.size_ratio >= GROW_RATIO):
        return False
    if memory.is_growing:
        return not (replicas.deployment.is_overdue or replicas.deployment.is_paused)
    is_step_missing = _find_need(memory, memory.limit_bytes) > memory.limit_bytes
    return memory.limit_bytes < memory.ceiling_bytes and not is_step_missing


def describe_limitation(memory: StoreMemory) -> Finding | None:
    """Return the finding for `MemoryLimited`. It has no current size, because each new message is a write."""
    limit, ceiling = format_quantity(memory.limit_bytes), format_quantity(memory.ceiling_bytes)
    if memory.obstacle:
        effect = ", so the old pods serve on" if any(pod.is_ready for pod in memory.pods) else ""
        return Finding(
            Reason.MEMORY_UNAVAILABLE,
            f"a pod with {limit} of memory can't start{effect}: {memory.obstacle}. Make room for one more pod of this "
            f"size, or lower spec.autoscaling.maxMemory. To replace the pods as spec.rollout says, set "
            f"spec.resources.limits.memory to {limit}",
        )
    if _find_need(memory, memory.ceiling_bytes) == memory.ceiling_bytes:
        return None
    text = f"the store needs more than {ceiling} of memory"
    if memory.is_unlimited:
        text += ", so its replicas get no memory limit"
    elif memory.limit_bytes > memory.ceiling_bytes:
        text += f", so its replicas keep {limit} until it fits"
    elif not any(pod.needed_bytes for pod in memory.pods):
        text += " to keep growing"
    return Finding(Reason.AT_MAX_MEMORY, f"{text}; raise spec.autoscaling.maxMemory, or delete keys")
