"""The step of a pass that lets the replicas' memory grow. `core.memory` has the rules, and `children` writes."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from sharedlogkv_operator.core.children.memory import format_quantity
from sharedlogkv_operator.core.errors import KubeFailure
from sharedlogkv_operator.core.json_fields import get_object
from sharedlogkv_operator.core.memory import growth
from sharedlogkv_operator.core.memory.fill_rate import FillRate
from sharedlogkv_operator.core.memory.store_memory import observe_memory, read_grown_limit
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome, Replicas
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.reconcile.replicas import ReplicaObserver
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS


class MemoryStep:
    """Chooses and reports the memory of all stores. A restart of the operator loses only their fill rates."""

    def __init__(self, observer: ReplicaObserver, *, now: Callable[[], datetime]) -> None:
        """Create the step. All stores share it."""
        self._observer = observer
        self._now = now
        self._rates: dict[str, FillRate] = {}

    def resize(self, resource: Resource, replicas: Replicas | None) -> Resource:
        """Return the resource with the memory that its replicas should have, for building the children."""
        if (memory := observe_memory(resource, replicas)) is None:
            return resource
        rate = self._rates.get(resource.identity.key, FillRate())
        if memory.size_bytes is not None:
            rate = self._rates[resource.identity.key] = rate.add(memory.size_bytes, now=self._now())
        limit_bytes = growth.choose_limit(memory, bytes_per_second=rate.steady_bytes_per_second)
        return growth.apply_limit(resource, memory, limit_bytes)

    def would_resize(self, resource: Resource, replicas: Replicas | None) -> bool:
        """Return True if the replicas should have another limit than the one in the status."""
        return self.resize(resource, replicas).grown_memory != get_object(resource.status, "memory").get("limit")

    async def plan(self, resource: Resource) -> Resource:
        """Return the result of `resize` for a dry run."""
        replicas = None
        if observe_memory(resource, None) is not None:
            with suppress(KubeFailure):  # The dry run reports such a failure.
                replicas = await self._observer.observe(resource)
        return self.resize(resource, replicas)

    def report(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Add the memory that the Deployment has now. A step that was not written is not reported."""
        if (replicas := outcome.replicas) is None:
            return outcome
        memory = observe_memory(resource, replicas)
        before, after = read_grown_limit(resource, None), read_grown_limit(resource, replicas)
        outcome = replace(
            outcome,
            memory={} if after is None else growth.build_memory_status(resource.spec, after),
            can_memory_grow=memory is not None and growth.can_grow(memory, replicas),
            notices={**outcome.notices, "MemoryLimited": growth.describe_limitation(memory) if memory else None},
        )
        if before != after:
            amount = "the memory of spec.resources" if after is None else f"a memory limit of {format_quantity(after)}"
            event = Event(False, EventReason.MEMORY_CHANGED.value, f"the replicas get {amount}")
            outcome = replace(outcome, events=(*outcome.events, event))
        rate = self._rates.get(resource.identity.key, FillRate())
        if memory is not None and growth.could_fill_soon(memory, bytes_per_second=rate.latest_bytes_per_second):
            outcome = replace(outcome, requeue_seconds=min(outcome.requeue_seconds or SOON_SECONDS, SOON_SECONDS))
        return outcome

    def forget(self, namespace: str, name: str) -> None:
        """Drop the fill rate of a store that no longer exists."""
        self._rates.pop(f"{namespace}/{name}", None)
