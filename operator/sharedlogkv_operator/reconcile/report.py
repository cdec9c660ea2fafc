"""The last step of a pass: writes the status and posts the events."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.manifests import Manifest
from sharedlogkv_operator.core.children.scaling import (
    HALTS,
    NO_SCALING,
    SCALING_CONDITIONS,
    ScalingRegistry,
    ScalingReport,
    build_halt_report,
    parse_scaling,
)
from sharedlogkv_operator.core.errors import KubeFailure
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.conditions import Condition, Finding, parse_conditions
from sharedlogkv_operator.core.model.events import build_event, derive_events, move_to_lease
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.resource import Identity, PartialResource, Resource, ScalingMode
from sharedlogkv_operator.core.status.health import derive_conditions
from sharedlogkv_operator.core.status.status import build_progressing_status, build_status
from sharedlogkv_operator.core.topic.last_copy import find_hold
from sharedlogkv_operator.logs import log


@dataclass(frozen=True)
class Reporter:
    """Writes statuses and events. A failed write of a status raises `KubeUnavailable` or `KubeRefused`.

    Attributes:
        kube: the API server.
        scaling_registry: the autoscaler's latest decisions.
        instance: the name of this process, for events.
        now: returns the current time in UTC.
        lease: namespace and name of the operator's Lease, if it has one.
    """

    kube: KubeClient
    scaling_registry: ScalingRegistry
    instance: str
    now: Callable[[], datetime]
    lease: tuple[str, str] | None = None

    async def acknowledge(self, resource: Resource) -> Resource:
        """Show in the status that work on a new generation has begun. Return the updated resource."""
        if resource.status.get("observedGeneration") == resource.identity.generation:
            return resource
        status = build_progressing_status(resource, now=self.now())
        written = await self.kube.write_status(resource.identity, status)
        return resource.after_write(written)

    async def conclude(self, resource: PartialResource, outcome: Outcome) -> tuple[JsonObject, tuple[Condition, ...]]:
        """Write the status if it has changed, and post the events of the outcome and of changed conditions.

        Returns:
            The new status, and its conditions.
        """
        now = self.now()
        scaling = self._find_scaling(resource, pause=outcome.pause or _describe_hold(resource, outcome))
        conditions = (*derive_conditions(resource, outcome, now=now), *scaling.conditions)
        status = build_status(resource, outcome, conditions, now=now)
        if scaling.status is not None:
            status["scaling"] = scaling.status
        if status != resource.status:
            await self.kube.write_status(resource.identity, status)
        await self.post(resource.identity, derive_events(parse_conditions(resource.raw), conditions, outcome.events))
        return status, conditions

    def _find_scaling(self, resource: PartialResource, *, pause: Finding | None) -> ScalingReport:
        """Register or unregister the store with the autoscaler, and return the scaling part of its status."""
        body, identity, key = resource.raw, resource.identity, resource.identity.key
        mode = resource.spec.autoscaling.mode if isinstance(resource, Resource) else ScalingMode.NONE
        if mode is not ScalingMode.BUILT_IN or identity.deletion_time is not None:
            self.scaling_registry.forget(key)
            if isinstance(resource, Resource) and resource.spec.is_load_observed and pause is None:
                self.scaling_registry.register(key, is_autoscaled=False)  # its clients still move
            return NO_SCALING
        if (halt := pause or _find_suspension(resource)) is not None:
            self.scaling_registry.forget(key)
            return build_halt_report(halt, parse_scaling(body))
        if (report := self.scaling_registry.register(key)) is not None:
            return report
        # The autoscaler has not decided yet. Keep its conditions, unless they describe a pause that has ended.
        before = parse_conditions(body)
        conditions = tuple(before[type_] for type_ in SCALING_CONDITIONS if type_ in before)
        was_halted = any(condition.reason in HALTS for condition in conditions)
        return ScalingReport(() if was_halted else conditions, parse_scaling(body) or None)

    async def post(self, identity: Identity, events: tuple[Event, ...]) -> None:
        """Log and post the events. A failure is only logged, because events are informational."""
        for event in events:
            write_log = log.warning if event.is_warning else log.info
            write_log("a resource changed", resource=identity.key, reason=event.reason, text=event.message)
            await self._send(identity, build_event(event, identity, now=self.now(), instance=self.instance))

    async def post_for_operator(self, identity: Identity, event: Event) -> None:
        """Post a store's event for the operator's Lease, where it outlives the store's namespace."""
        if self.lease is not None:
            event = replace(event, message=f"{constants.KIND} {identity.key}: {event.message}")
            manifest = build_event(event, identity, now=self.now(), instance=self.instance)
            await self._send(identity, move_to_lease(manifest, *self.lease))

    async def _send(self, identity: Identity, event: Manifest) -> None:
        try:
            await self.kube.post_event(event)
        except KubeFailure as error:
            log.warning("an event was not posted", resource=identity.key, reason=event["reason"], error=str(error))


def _describe_hold(resource: PartialResource, outcome: Outcome) -> Finding | None:
    if isinstance(resource, Resource) and (hold := find_hold(replace(resource, binding=outcome.binding))):
        return Finding(hold, "the replicas stay, because they may have the only copy of some keys")
    return None


def _find_suspension(resource: PartialResource) -> Finding | None:
    if isinstance(resource, Resource) and resource.spec.suspend:
        return Finding(Reason.SUSPENDED, "spec.suspend is true, so there is nothing to scale")
    return None
