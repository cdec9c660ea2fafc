"""Connects the autoscaler with reconcile passes, which share the Deployment and the store's status.

The autoscaler writes the Deployment's `spec.replicas` as a separate field manager, and passes apply the manifest
without this field. The autoscaler must own the field before the first such apply. Otherwise the API server resets the
count to 1 (Kubernetes, "Server-Side Apply", Transferring ownership).

Only passes write the status. A pass registers an autoscaled store in the `ScalingRegistry`. The autoscaler
(`manager/autoscaling.py`) publishes a report there, and the next pass copies it into the status.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Final

from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.autoscaler.decision import Decision, Limit, Rule
from sharedlogkv_operator.core.autoscaler.state import dump_state
from sharedlogkv_operator.core.children.manifests import Manifest
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.conditions import Condition, ConditionStatus, Finding, format_time
from sharedlogkv_operator.core.model.resource import Spec
from sharedlogkv_operator.core.reasons import Reason, ScalingReason

SCALING_CONDITIONS: Final = ("ScalingActive", "ScalingLimited", "ScalingEffective")
HALTS: Final = frozenset(
    {Reason.SUSPENDED.value, Reason.PAUSED.value, Reason.PLANNING.value, Reason.BEGINNING_LOST.value}
)
"""The reasons of ScalingActive while the whole store is suspended or paused, or its replicas must stay."""

CHANGES_SHOWN: Final = 5
INEFFECTIVE_RULES: Final = frozenset({Rule.APPLY_STALLED, Rule.FETCH_BOUND, Rule.WRITE_BOUND, Rule.INEFFECTIVE})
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
    """The autoscaled stores and their latest reports, by `namespace/name`."""

    def __init__(self) -> None:
        self._reports: dict[str, ScalingReport | None] = {}

    @property
    def keys(self) -> tuple[str, ...]:
        """The registered stores."""
        return tuple(self._reports)

    def register(self, key: str) -> ScalingReport | None:
        """Registers the store if it is new. Returns its latest report, or None before the first decision."""
        return self._reports.setdefault(key, None)

    def forget(self, key: str) -> None:
        """Removes a store that is deleted or no longer autoscaled."""
        self._reports.pop(key, None)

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
    return live or spec.autoscaling.policy.clamp(spec.replicas)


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


def build_scaling_report(decision: Decision, previous: JsonObject, *, replicas: int, now: datetime) -> ScalingReport:
    """Returns the report of an applied decision.

    Args:
        decision: the decision.
        previous: the previous `status.scaling`.
        replicas: the replica count before the decision.
        now: the time of the decision.
    """
    status: dict[str, object] = {"desiredReplicas": decision.desired}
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
    return ScalingReport(_build_conditions(decision), status)


def build_pause_report(previous: JsonObject) -> ScalingReport:
    """Returns the report for a store with the pause-scaling annotation."""
    text = "scaling is paused by the annotation sharedlog.dev/pause-scaling"
    condition = Condition("ScalingActive", ConditionStatus.FALSE, ScalingReason.PAUSED.value, text)
    return ScalingReport((condition,), previous or None)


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


def _without_messages(scaling: ScalingReport) -> object:
    return [(c.type, c.status, c.reason) for c in scaling.conditions], scaling.status


def _build_conditions(decision: Decision) -> tuple[Condition, ...]:
    rule, message = decision.rule, decision.message
    active = ConditionStatus.FALSE if rule is Rule.METRICS_UNAVAILABLE else ConditionStatus.TRUE
    return (
        Condition("ScalingActive", active, rule.value, message),
        _build_limited_condition(decision.limit, message),
        Condition("ScalingEffective", ConditionStatus.FALSE, rule.value, message)
        if rule in INEFFECTIVE_RULES
        else Condition("ScalingEffective", ConditionStatus.TRUE, ScalingReason.EFFECTIVE.value, ""),
    )


def _build_limited_condition(limit: Limit | None, message: str) -> Condition:
    if limit is None:
        return Condition("ScalingLimited", ConditionStatus.FALSE, ScalingReason.WITHIN_LIMITS.value, "")
    return Condition("ScalingLimited", ConditionStatus.TRUE, limit.value, message)
