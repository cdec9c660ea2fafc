"""Connects the autoscaler with reconcile passes, which share the Deployment and the store's status.

The autoscaler writes the Deployment's `spec.replicas` as a separate field manager, and passes apply the manifest
without this field. The autoscaler must own the field before the first such apply. Otherwise the API server resets the
count to 1 (Kubernetes, "Server-Side Apply", Transferring ownership).

Only passes write the status. A pass registers an autoscaled store in the `ScalingRegistry`. The autoscaler
(`manager/autoscaling.py`) publishes a report there, and the next pass copies it into the status.
"""

from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from msgspec import structs

from sharedlogkv.api.reasons import LOSSES, Reason, ScalingReason
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.autoscaler.decision import Decision, Limit, Rule
from sharedlogkv_operator.core.autoscaler.state import State, dump_state, load_state
from sharedlogkv_operator.core.children.manifests import Manifest
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.conditions import Condition, ConditionStatus, Finding, format_time
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event
from sharedlogkv_operator.core.model.resource import Resource, ServiceSpec, Spec

SCALING_CONDITIONS: Final = ("ScalingActive", "ScalingLimited", "ScalingEffective")
HALTS: Final = frozenset(
    reason.value for reason in (Reason.SUSPENDED, Reason.PAUSED, Reason.PLANNING, Reason.RESCUING, *LOSSES)
)
"""The reasons of ScalingActive while the whole store is suspended or paused, or its replicas must stay."""

CHANGES_SHOWN: Final = 5
INEFFECTIVE_RULES: Final = frozenset(
    {
        Rule.APPLY_STALLED,
        Rule.FETCH_BOUND,
        Rule.WRITE_BOUND,
        Rule.PINNED_LOAD,
        Rule.HEAVY_CONNECTION,
        Rule.INEFFECTIVE,
        Rule.ZONE_BOUND,
    }
)
"""The rules that mean that more replicas would not help."""


@dataclass(frozen=True, slots=True)
class ScalingReport:
    """The autoscaler's part of a store's status.

    Attributes:
        conditions: ScalingActive, and after a decision also ScalingLimited and ScalingEffective.
        status: `status.scaling`, or None to omit it.
    """

    conditions: tuple[Condition, ...]
    status: JsonObject | None


NO_SCALING: Final = ScalingReport((), None)


class ScalingRegistry:
    """The stores whose load is observed, and their latest reports, by `namespace/name`."""

    def __init__(self) -> None:
        self._reports: dict[str, ScalingReport | None] = {}
        self._is_autoscaled: dict[str, bool] = {}

    @property
    def keys(self) -> tuple[str, ...]:
        """The registered stores."""
        return tuple(self._reports)

    def register(self, key: str, *, is_autoscaled: bool = True) -> ScalingReport | None:
        """Registers the store if it is new. Returns its latest report, or None before the first decision."""
        self._is_autoscaled[key] = is_autoscaled
        return self._reports.setdefault(key, None)

    def is_autoscaled(self, key: str) -> bool:
        """Returns True if the autoscaler scales the store, and does not only move its clients."""
        return self._is_autoscaled.get(key, False)

    def choose_service(self, resource: Resource) -> ServiceSpec:
        """Returns `spec.service` with the autoscaler's latest routing, which may not be in the status yet."""
        spec, report = resource.spec, self._reports.get(resource.identity.key)
        scaling = parse_scaling(resource.raw) if report is None else report.status or {}
        if spec.is_autoscaled and spec.scaling_policy.is_routing_automatic and scaling.get("crossZone"):
            return structs.replace(spec.service, traffic_distribution="None")
        return spec.service

    def forget(self, key: str) -> None:
        """Removes a store that is deleted or no longer observed."""
        self._reports.pop(key, None)
        self._is_autoscaled.pop(key, None)

    def publish(self, key: str, scaling: ScalingReport) -> bool:
        """Saves the report. Returns False if it is unchanged or the store is not registered."""
        if key not in self._reports or self._reports[key] == scaling:
            return False
        self._reports[key] = scaling
        return True


def count_replicas(spec: Spec, deployment: JsonObject | None) -> int:
    """Returns the desired replica count: the Deployment's count with autoscaling, and the spec's count without.

    A new or resumed autoscaled store starts with the spec's count, within the bounds.
    """
    if not spec.is_autoscaled:
        return spec.replicas
    live = None if deployment is None else read_replicas(deployment)
    return live or spec.scaling_policy.clamp(spec.replicas)


def read_replicas(deployment: JsonObject) -> int | None:
    """Returns the Deployment's `spec.replicas`, or None if it is missing."""
    replicas = get_object(deployment, "spec").get("replicas")
    return replicas if isinstance(replicas, int) else None


def autoscaler_owns_replicas(deployment: JsonObject) -> bool:
    """Returns True if the autoscaler's field manager owns the Deployment's `spec.replicas`."""
    entries = get_objects(deployment, "metadata", "managedFields")
    return any(
        entry.get("manager") == constants.SCALE_MANAGER and "f:replicas" in get_object(entry, "fieldsV1", "f:spec")
        for entry in entries
    )


def add_initial_replicas(manifest: Manifest, replicas: int) -> Manifest:
    """Returns the manifest of a new Deployment with its initial replica count."""
    spec = manifest["spec"]
    assert isinstance(spec, dict)
    return {**manifest, "spec": {"replicas": replicas, **spec}}


def build_scaling_report(
    decision: Decision, previous: JsonObject, *, replicas: int, spec_replicas: int, now: datetime
) -> ScalingReport:
    """Returns the report of an applied decision.

    Args:
        decision: the decision.
        previous: the previous `status.scaling`.
        replicas: the replica count before the decision.
        spec_replicas: the store's `spec.replicas`.
        now: the time of the decision.
    """
    status: dict[str, object] = {"desiredReplicas": decision.desired, "specReplicas": spec_replicas}
    if decision.state.is_cross_zone:
        status["crossZone"] = True
    changes = previous.get("changes", [])
    assert isinstance(changes, list)
    if decision.desired != replicas:
        change = {
            "time": format_time(now),
            "from": replicas,
            "to": decision.desired,
            "reason": decision.rule.value,
            "message": decision.message,
        }
        changes = [change, *changes][:CHANGES_SHOWN]
    if changes:
        status["changes"] = changes
    if memory := dump_state(decision.state):
        status["memory"] = memory
    if decision.rule is Rule.MANUAL:
        return build_pause_report(status, replicas=decision.desired, spec_replicas=spec_replicas)
    note = "" if spec_replicas == decision.desired else f"; spec.replicas ({spec_replicas}) is only the initial count"
    return ScalingReport(_build_conditions(decision, note), status)


def restore_state(scaling: JsonObject) -> State:
    """Returns the autoscaler's state from `status.scaling`."""
    return replace(load_state(scaling.get("memory")), is_cross_zone=bool(scaling.get("crossZone")))


def is_scale_requested(spec: Spec, scaling: JsonObject) -> bool:
    """Returns True if `spec.replicas` has changed since this `status.scaling`, as by `kubectl scale`."""
    return scaling.get("specReplicas", spec.replicas) != spec.replicas


def build_pause_report(previous: JsonObject, *, replicas: int, spec_replicas: int) -> ScalingReport:
    """Returns the report for a store with the pause-scaling annotation."""
    text = (
        f"scaling is paused by the annotation {constants.PAUSE_SCALING_ANNOTATION}: "
        f"the count stays at {replicas} until spec.replicas changes from {spec_replicas}"
    )
    condition = Condition("ScalingActive", ConditionStatus.FALSE, ScalingReason.PAUSED.value, text)
    return ScalingReport((condition,), {**previous, "desiredReplicas": replicas, "specReplicas": spec_replicas})


def build_refusal_report(desired: int, error: str, previous: JsonObject) -> ScalingReport:
    """Returns the report for a replica count that the API server refused."""
    text = f"the API server refuses the replica count {desired}: {error}"
    return ScalingReport(
        (Condition("ScalingActive", ConditionStatus.FALSE, ScalingReason.REFUSED.value, text),), previous or None
    )


def build_halt_report(halt: Finding, previous: JsonObject) -> ScalingReport:
    """Returns the report for a store with a reason in `HALTS`. It keeps `status.scaling`."""
    return ScalingReport(
        (Condition("ScalingActive", ConditionStatus.FALSE, halt.reason.value, halt.message),), previous or None
    )


def parse_scaling(body: JsonObject) -> JsonObject:
    """Returns the store's `status.scaling`, or an empty object."""
    return get_object(body, "status", "scaling")


def differs_beyond_messages(scaling: ScalingReport, previous: ScalingReport | None) -> bool:
    """Returns True if the reports differ in more than their messages, which contain fluctuating figures."""
    if previous is None:
        return True
    return _without_messages(scaling) != _without_messages(previous)


def derive_scaling_events(decision: Decision, before: ScalingReport | None, *, replicas: int) -> tuple[Event, ...]:
    """Returns an event for a changed count or routing, or for a new problem that more replicas cannot solve."""
    rule = decision.rule
    if decision.desired != replicas:
        text = f"{replicas} → {decision.desired} replicas, {rule.value}: {decision.message}"
        return (Event(False, EventReason.SCALED.value, text),)
    known = {condition.reason for condition in before.conditions} if before is not None else set()
    if (rule in INEFFECTIVE_RULES or rule is Rule.CROSS_ZONE) and rule.value not in known:
        return (Event(rule in INEFFECTIVE_RULES, rule.value, decision.message),)
    return ()


def build_ignored_scale_event(*, spec_replicas: int, desired: int) -> Event:
    """Returns the warning for a change of `spec.replicas` that the autoscaler overrides."""
    text = (
        f"spec.replicas has changed to {spec_replicas}, but the autoscaler sets the count to {desired}: change "
        f"minReplicas or maxReplicas, or annotate {constants.PAUSE_SCALING_ANNOTATION}=true before you scale"
    )
    return Event(True, EventReason.SCALE_IGNORED.value, text)


def _without_messages(scaling: ScalingReport) -> object:
    return [(c.type, c.status, c.reason) for c in scaling.conditions], scaling.status


def _build_conditions(decision: Decision, note: str) -> tuple[Condition, ...]:
    rule, message = decision.rule, decision.message
    active = ConditionStatus.FALSE if rule is Rule.METRICS_UNAVAILABLE else ConditionStatus.TRUE
    return (
        Condition("ScalingActive", active, rule.value, message + note),
        _build_limited_condition(decision.limit, message),
        Condition("ScalingEffective", ConditionStatus.FALSE, rule.value, message)
        if rule in INEFFECTIVE_RULES
        else Condition("ScalingEffective", ConditionStatus.TRUE, ScalingReason.EFFECTIVE.value, ""),
    )


def _build_limited_condition(limit: Limit | None, message: str) -> Condition:
    if limit is None:
        return Condition("ScalingLimited", ConditionStatus.FALSE, ScalingReason.WITHIN_LIMITS.value, "")
    return Condition("ScalingLimited", ConditionStatus.TRUE, limit.value, message)
