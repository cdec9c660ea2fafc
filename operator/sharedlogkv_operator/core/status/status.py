"""Builds the `status` of a SharedLogKV.

The status of an idle store must not change, because each change is a write to the API server.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from sharedlogkv.api.reasons import GRACE_SECONDS, Reason
from sharedlogkv_operator.core.children.manifests import build_endpoint, build_etcd_endpoint, build_selector_text
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.backup_status import RestoreState, parse_restore_status
from sharedlogkv_operator.core.model.conditions import (
    CONDITION_TYPES,
    TIMED_CONDITIONS,
    Condition,
    ConditionStatus,
    Finding,
    format_time,
    list_raw_conditions,
)
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.resource import PartialResource, Resource, TlsMode
from sharedlogkv_operator.core.model.starts import build_starts
from sharedlogkv_operator.core.text import shorten
from sharedlogkv_operator.core.topic.rescue import choose_rescue_status

# The CRD refuses a status that exceeds these limits.
MAX_MESSAGE_LENGTH: Final = 32768
MAX_PLAN_ITEM_LENGTH: Final = 4096
MAX_PLAN_ITEMS: Final = 64

MIN_LAG_SECONDS: Final = 5
"""A smaller lag is shown as 0."""

KEPT_FIELDS: Final = (
    "endpoint",
    "etcdEndpoint",
    "topic",
    "encryption",
    "decrypted",
    "progress",
    "replicas",
    "readyReplicas",
    "replicaSummary",
    "starts",
    "backup",
    "restore",
    "rescue",
    "move",
    "tls",
    "memory",
)
"""These fields keep their value if a pass could not observe them."""


def build_progressing_status(resource: PartialResource, *, now: datetime) -> dict[str, object]:
    """Return the status that announces work on a new generation.

    `Ready` keeps its old `observedGeneration`, so that `kubectl wait` does not return too early.
    """
    generation = resource.identity.generation
    previous = {item["type"]: item for item in list_raw_conditions(resource.raw)}
    progressing = Finding(Reason.PROGRESSING, f"the operator is working on generation {generation} of the spec")
    missing = [type_ for type_ in ("Ready", "Available", "TopicReady") if type_ not in previous]
    changed = [
        *(progressing.to_condition(type_, ConditionStatus.UNKNOWN) for type_ in missing),
        progressing.to_condition("Reconciling", ConditionStatus.TRUE),
        Condition("Stalled", ConditionStatus.FALSE, Reason.NOT_STALLED.value, ""),
    ]
    conditions = previous | {condition.type: _build_condition(condition, resource, now) for condition in changed}
    return {
        **_build_initial_fields(resource),
        **resource.status,
        "observedGeneration": generation,
        "conditions": list(conditions.values()),
    }


def build_status(
    resource: PartialResource, outcome: Outcome, conditions: Sequence[Condition], *, now: datetime
) -> dict[str, object]:
    """Return the status after a pass, without `scaling`. Conditions of other programs are kept."""
    previous = resource.status
    foreign = [item for item in list_raw_conditions(resource.raw) if item["type"] not in CONDITION_TYPES]
    status: dict[str, object] = {
        **_build_initial_fields(resource),
        **{name: previous[name] for name in KEPT_FIELDS if name in previous},
        "observedGeneration": resource.identity.generation,
        "conditions": [*(_build_condition(condition, resource, now) for condition in conditions), *foreign],
    }
    if isinstance(resource, Resource):
        status = add_encryption(status, resource)
        status["endpoint"] = build_endpoint(resource)
        status.pop("etcdEndpoint", None)
        if (etcd_endpoint := build_etcd_endpoint(resource)) is not None:
            status["etcdEndpoint"] = etcd_endpoint
        if resource.spec.tls.mode is TlsMode.DISABLED:
            status.pop("tls", None)
        _update_backup_fields(status, resource, outcome)
        status.pop("rescue", None)
        if (rescue := choose_rescue_status(resource, outcome)) is not None:
            status["rescue"] = rescue.to_json()
    if outcome.binding is not None:
        status["topic"] = outcome.binding.to_json()
    if outcome.progress is not None:
        status["progress"] = outcome.progress.to_json()
    if outcome.client_trust is not None:
        status["tls"] = outcome.client_trust.to_json()
    if outcome.memory:
        status["memory"] = outcome.memory
    elif outcome.memory is not None:
        status.pop("memory", None)
    if outcome.replicas is not None:
        status.pop("starts", None)
        status |= _build_replica_fields(outcome.replicas, previous)
        if outcome.replicas.has_decrypted_restore and isinstance(resource, Resource) and resource.encryption is None:
            status["decrypted"] = True
    if outcome.plan is not None:
        status["plan"] = [shorten(change, MAX_PLAN_ITEM_LENGTH) for change in outcome.plan[:MAX_PLAN_ITEMS]]
    return status


def add_encryption(status: JsonObject, resource: Resource) -> dict[str, object]:
    """Return the status with the encryption that is in force. A plain store has no such field.

    Each change of the topic passes here, so this also records that a plain topic has replaced an encrypted one. Without
    `neededKeys`, the spec had only asked for encryption.
    """
    others = {name: value for name, value in status.items() if name not in ("encryption", "decrypted")}
    if resource.encryption is not None:
        return {**others, "encryption": resource.encryption.to_json()}
    is_decrypted = status.get("decrypted") or get_object(status, "encryption").get("neededKeys")
    return {**others, "decrypted": True} if is_decrypted else others


def _update_backup_fields(status: dict[str, object], resource: Resource, outcome: Outcome) -> None:
    """Set `backup` and `restore`. A store that uses neither has none of these fields."""
    if resource.spec.backup is None:
        status.pop("backup", None)
    elif outcome.backups is not None:
        status["backup"] = outcome.backups.to_json()
    restore = outcome.restore or parse_restore_status(resource.status)
    if restore is None or (restore.state is RestoreState.NONE and resource.spec.bootstrap is None):
        status.pop("restore", None)
    else:
        status["restore"] = restore.to_json()


def _build_initial_fields(resource: PartialResource) -> dict[str, object]:
    return {
        "replicas": 0,
        "readyReplicas": 0,
        "selector": build_selector_text(resource.identity),
    }


def _build_replica_fields(replicas: Replicas, previous: JsonObject) -> dict[str, object]:
    ready = replicas.deployment.ready
    if replicas.has_second_pods:  # They serve while the Deployment replaces all its pods.
        ready = max(ready, min(len(replicas.ready), replicas.wanted))
    fields: dict[str, object] = {
        "replicas": replicas.deployment.replicas,
        "readyReplicas": ready,
        # A printer column can only show one field.
        "replicaSummary": f"{ready}/{replicas.wanted}",
    }
    if starts := build_starts(replicas.pods, replicas.statuses, previous=get_objects(previous, "starts")):
        fields["starts"] = starts
    if replicas.lag_seconds is not None:
        fields["lagSeconds"] = _round_lag(replicas.lag_seconds, shown=previous.get("lagSeconds"))
    is_foreign = replicas.topic_owner is not None and replicas.topic_owner.refusal is not None
    if not is_foreign and replicas.leadership is not None and (leader := replicas.leadership.leader) is not None:
        fields["leader"] = {"name": leader.name, "term": leader.term}
    return fields


def _round_lag(lag_seconds: float, *, shown: object) -> int:
    """Return the lag in whole seconds. The shown value stays until it is wrong by half."""
    if isinstance(shown, int) and 0.5 * shown <= lag_seconds <= 1.5 * shown:
        return shown
    return int(lag_seconds) if lag_seconds >= MIN_LAG_SECONDS else 0


def _build_condition(condition: Condition, resource: PartialResource, now: datetime) -> JsonObject:
    """Return the condition as JSON. `lastTransitionTime` changes with the status, or when a grace period begins."""
    is_timed = condition.type in TIMED_CONDITIONS and condition.reason in GRACE_SECONDS
    earlier = [item for item in list_raw_conditions(resource.raw) if not is_timed or item["reason"] == condition.reason]
    times = {(item["type"], item["status"]): item["lastTransitionTime"] for item in earlier}
    return {
        "type": condition.type,
        "status": condition.status.value,
        "reason": condition.reason,
        "message": shorten(condition.message, MAX_MESSAGE_LENGTH),
        "lastTransitionTime": times.get((condition.type, condition.status.value), format_time(now)),
        "observedGeneration": resource.identity.generation,
    }
