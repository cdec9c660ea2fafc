"""Reads the memory of a store, and its need for more, from the spec, the pods and the replicas' reports."""

import re
from dataclasses import dataclass, replace
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.children.memory import (
    MEBIBYTE,
    MIN_ADVISED_BYTES,
    parse_quantity,
    read_memory,
)
from sharedlogkv_operator.core.children.upgrade import GENERATION_LABEL
from sharedlogkv_operator.core.json_fields import get_object
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.pods import MEMORY_LABEL, PodView
from sharedlogkv_operator.core.model.resource import Resource

# Replicas of all releases state both amounts in the message of `MemoryTooLow`.
_NEEDED_LIMIT: Final = re.compile(r"needs (?:about )?(\d+) ?Mi")
_STORE_SIZE: Final = re.compile(r"a store of (\d+) ?Mi")


@dataclass(frozen=True, slots=True)
class PodMemory:
    """The memory of one pod.

    Attributes:
        limit_bytes: its limit, or the request of the spec if it has no limit.
        is_ready: it serves clients.
        is_starved: it can't start with this limit.
        needed_bytes: a lower bound of the limit that it needs; 0 if it does not lack memory.
    """

    limit_bytes: int
    is_ready: bool = True
    is_starved: bool = False
    needed_bytes: int = 0


@dataclass(frozen=True, slots=True)
class StoreMemory:
    """All that the rules know about one store.

    Attributes:
        base_bytes: the limit of the spec; otherwise the limit from a LimitRange; otherwise the request.
        ceiling_bytes: the larger of `base_bytes` and `maxMemory`.
        limit_bytes: the larger of `base_bytes` and the limit that the operator has set.
        is_unlimited: the pods have no limit yet. The first step gives them one.
        max_bytes: `spec.maxBytes`.
        size_bytes: size of the store; None if no replica knows it.
        pods: the pods that are not terminating.
        obstacle: the reason why Kubernetes does not start a larger pod; empty if there is none.
        is_spec_new: the spec has changed since the Deployment was written.
    """

    base_bytes: int
    ceiling_bytes: int
    limit_bytes: int
    is_unlimited: bool = False
    max_bytes: int | None = None
    size_bytes: int | None = None
    pods: tuple[PodMemory, ...] = ()
    obstacle: str = ""
    is_spec_new: bool = False

    @property
    def is_growing(self) -> bool:
        """True while a pod has less than the present limit."""
        return any(pod.limit_bytes < self.limit_bytes for pod in self.pods)


def read_grown_limit(resource: Resource, replicas: Replicas | None) -> int | None:
    """Return the limit that the operator has set. The Deployment has it, and the status has a copy."""
    if replicas is None:
        return parse_quantity(str(get_object(resource.status, "memory").get("limit")))
    return parse_quantity(str(replicas.deployment.labels.get(MEMORY_LABEL)))


def observe_memory(resource: Resource, replicas: Replicas | None) -> StoreMemory | None:
    """Return the state of the store's memory; None if it has not grown, and may not grow."""
    spec, grown = resource.spec, read_grown_limit(resource, replicas)
    if grown is None and spec.autoscaling.max_memory is None:
        return None
    request, limit = read_memory(spec, "requests") or 0, read_memory(spec, "limits")
    if not (limit or grown) and replicas is not None:
        # A LimitRange may have given the pods a limit. A limit below the request is from an earlier spec.
        smallest = min((_read_limit(pod) or 0 for pod in replicas.pods), default=0)
        limit = smallest if smallest >= request else None
    # Grown pods no longer show the LimitRange's limit. The guess stays below their limit, or it would undo the step.
    base = limit or request or min(MIN_ADVISED_BYTES, grown // 2 if grown else MIN_ADVISED_BYTES)
    memory = StoreMemory(
        base_bytes=base,
        ceiling_bytes=max(base, spec.autoscaling.max_memory or 0),
        limit_bytes=max(base, grown or 0),
        is_unlimited=not (limit or grown),
        max_bytes=spec.max_bytes,
    )
    if replicas is None:
        return memory
    memory = replace(memory, pods=tuple(_observe_pod(pod, replicas, base) for pod in replicas.pods))
    return replace(
        memory,
        size_bytes=_read_size(replicas),
        obstacle=_find_obstacle(memory, replicas),
        is_spec_new=replicas.deployment.labels.get(GENERATION_LABEL) != str(resource.identity.generation),
    )


def _read_limit(pod: PodView) -> int | None:
    return parse_quantity(pod.memory_limit or "")


def _observe_pod(pod: PodView, replicas: Replicas, base_bytes: int) -> PodMemory:
    limit, status = _read_limit(pod) or base_bytes, replicas.statuses.get(pod.name)
    reason, message = replicas.unready.get(pod.name, ("", ""))
    if reason == Reason.MEMORY_TOO_LOW.value or (pod.was_oom_killed and not pod.is_ready):
        needed = max(limit + 1, _read_amount(_NEEDED_LIMIT, message))
        return PodMemory(limit, is_ready=False, is_starved=True, needed_bytes=needed)
    is_short = pod.is_ready and status is not None and status.memory_short
    return PodMemory(limit, pod.is_ready, needed_bytes=limit + 1 if is_short else 0)


def _read_amount(pattern: re.Pattern[str], message: str) -> int:
    return int(found[1]) * MEBIBYTE if (found := pattern.search(message)) else 0


def _read_size(replicas: Replicas) -> int | None:
    """Return the size of the store. A replica that is loading has only a part of the data, so it does not count."""
    if sizes := [status.store.size_bytes for status in replicas.statuses.values() if status.ready]:
        return max(sizes)
    return max((_read_amount(_STORE_SIZE, message) for _, message in replicas.unready.values()), default=0) or None


def _find_obstacle(memory: StoreMemory, replicas: Replicas) -> str:
    has_succeeded = not memory.is_growing and any(pod.is_ready for pod in memory.pods)
    if memory.limit_bytes == memory.base_bytes or has_succeeded or replicas.wanted == 0:
        return ""
    larger = [pod for pod in replicas.pods if (_read_limit(pod) or 0) >= memory.limit_bytes]
    return next((pod.trouble for pod in larger if pod.is_unschedulable), replicas.deployment.failure)
