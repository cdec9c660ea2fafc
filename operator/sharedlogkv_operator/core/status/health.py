"""Derives the conditions of a store from the outcome of a pass.

- `Available`: clients can read and write.
- `Ready`: the store is as its spec says.
- `Reconciling` and `Stalled`: a change is in progress, or a person must act. Source: kstatus, "The conditions".

A condition is False only for a fault that the operator has observed. If the operator can't observe something, the
condition stays as it was or becomes Unknown.

| situation | Ready | Available |
|---|---|---|
| Only the operator can't reach Kafka. | stays True; Unknown if it was not True for this spec | follows the replicas |
| The API server fails. | unchanged for a minute in an available store, then Unknown | the same |
| No replica answers the operator for 10 seconds. | follows the pods | Unknown with a leader; else follows the pods |
| No leader, or no replica reaches Kafka, for less than 10 seconds. | unchanged | unchanged |
| Such an outage lasts longer, in a store that takes writes. | False | False |
| Another state in `reasons.OUTAGES`, except for a suspension. | False | False |
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from typing import Final

from sharedlogkv.api.names import NEARLY_FULL_RATIO
from sharedlogkv.api.reasons import STALLED, Reason
from sharedlogkv_operator.core.backup.backups import judge_backups
from sharedlogkv_operator.core.children.rollout import describe_troubles, find_rollout
from sharedlogkv_operator.core.model.backup_status import parse_backup_status, parse_restore_status
from sharedlogkv_operator.core.model.conditions import (
    ENCRYPTION_LIMITED,
    FALSE,
    TOPIC_USABLE,
    TRUE,
    UNKNOWN,
    Condition,
    Finding,
    parse_conditions,
)
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.resource import PartialResource, Resource
from sharedlogkv_operator.core.move.report import describe_move
from sharedlogkv_operator.core.status.availability import SUSPENDED, find_outage, judge_availability
from sharedlogkv_operator.core.status.faults import mark_fault
from sharedlogkv_operator.core.status.fullness import NEARLY_FULL
from sharedlogkv_operator.core.status.leader_elected import judge_leader
from sharedlogkv_operator.core.status.notices import list_notices
from sharedlogkv_operator.core.status.previous import Previous
from sharedlogkv_operator.core.status.topic_ready import NOT_OBSERVED, describe_topic, judge_topic_ready
from sharedlogkv_operator.core.topic.last_copy import describe_last_copy
from sharedlogkv_operator.core.topic.rescue import describe_rescue
from sharedlogkv_operator.core.topic.topic_check import ROLLOUT_HELD

STALE_SECONDS: Final = 60
"""While requests to the API server fail, conditions stay unchanged for this time. Then they become Unknown."""

_POD_CHANGES: Final = (Reason.ROLLOUT_STALLED, Reason.ROLLING_OUT, Reason.SCALING_DOWN, Reason.PROGRESSING)

ETCD_UNSUPPORTED: Final = Finding(
    Reason.ETCD_UNSUPPORTED,
    "the replicas' image is too old for spec.etcd.enabled, so port 2379 refuses connections; remove spec.image, or set "
    "it to the operator's version",
)


def derive_conditions(resource: PartialResource, outcome: Outcome, *, now: datetime) -> tuple[Condition, ...]:
    """Return the conditions after a pass, except for the scaling conditions."""
    previous = Previous(parse_conditions(resource.raw), resource.identity.generation, now)
    topic = describe_topic(outcome)
    last_copy = _last_copy(resource, outcome, previous)
    ready = _add_next_step(resource, outcome, _ready(outcome, topic, previous), last_copy)
    ready = mark_fault(ready, outcome.replicas, previous)
    observed = [ready, judge_availability(outcome, topic, previous)]
    if outcome.wants_leader:
        observed.append(mark_fault(judge_leader(outcome.replicas), outcome.replicas, previous))
    if _is_brief_api_failure(outcome, ready, previous):
        observed = [previous.valid(condition.type) or condition for condition in observed]
    paused = [outcome.pause.to_condition("Paused", TRUE)] if outcome.pause else []
    shown = (
        *observed,
        judge_topic_ready(topic),
        *_backed_up(resource, outcome, previous),
        _reconciling(outcome, ready),
        _stalled(ready),
        *filter(None, [last_copy]),
        *paused,
    )
    return (*shown, *list_notices(resource, outcome, previous, shown=shown))


def _last_copy(resource: PartialResource, outcome: Outcome, previous: Previous) -> Condition | None:
    if not isinstance(resource, Resource) or outcome.binding is None:
        return previous.valid("LastCopy")
    if (last_copy := outcome.binding.last_copy) is None:
        return None
    return describe_last_copy(resource, last_copy, outcome).to_condition("LastCopy", TRUE)


def _add_next_step(
    resource: PartialResource, outcome: Outcome, ready: Condition, last_copy: Condition | None
) -> Condition:
    """Return `Ready` of a store that moves, or has held pods. Such a store does not follow its spec."""
    if isinstance(resource, Resource) and (rescue := _describe_move(resource, outcome, ready)) is not None:
        replicas = outcome.replicas
        if replicas is not None and rescue.reason is Reason.MOVING:  # A pod that merely starts is no trouble.
            replicas = replace(replicas, troubles=tuple(dict.fromkeys(pod.trouble for pod in replicas.pods)))
        troubles = describe_troubles(replicas) if replicas else ""
        problem = f". Also: {outcome.problem.message}" if outcome.problem else ""
        return Condition("Ready", FALSE, rescue.reason.value, rescue.message + troubles + problem)
    if last_copy is None:
        return ready
    if ready.reason in (Reason.TOPIC_LOST.value, Reason.TOPIC_REPLACED.value, Reason.ENCRYPTION_KEY_MISSING.value):
        return replace(ready, message=f"{last_copy.message}. The cause: {ready.message}")
    # A stalled rollout advises to resume the Deployment, which would end the pods.
    if ready.status is TRUE or (ready.status is FALSE and Reason(ready.reason) in _POD_CHANGES):
        return replace(last_copy, type="Ready", status=FALSE)
    return ready


def _describe_move(resource: Resource, outcome: Outcome, ready: Condition) -> Finding | None:
    """Return the state of a move or a rescue in place. Once the new topic is bound, its own problems come first."""
    has_problem = Reason(ready.reason) in STALLED and not resource.is_moving and resource.next_topic_name is None
    return describe_rescue(resource, outcome) or (None if has_problem else describe_move(resource))


def _backed_up(resource: PartialResource, outcome: Outcome, previous: Previous) -> Iterator[Condition]:
    """Yield the condition of a store with backups. The last known state counts if the pass has observed none."""
    if not isinstance(resource, Resource):
        yield from filter(None, [previous.valid("BackedUp")])
    elif resource.spec.backup is not None:
        backups = outcome.backups or parse_backup_status(resource.status)
        restore = outcome.restore or parse_restore_status(resource.status)
        yield judge_backups(resource.spec, backups, restore, problem=outcome.backup_problem, now=previous.now)


def _is_brief_api_failure(outcome: Outcome, ready: Condition, previous: Previous) -> bool:
    """Return True if the API server has prevented the observation of the replicas, but not for long.

    `Reconciling` shows the failure and so measures its duration, except in a paused store.
    """
    has_failed = outcome.problem is not None and ready.reason == Reason.KUBE_UNAVAILABLE.value
    was_observed = previous.was_true("Available")
    return (
        has_failed and was_observed and not outcome.pause and previous.seconds_in("Reconciling", TRUE) < STALE_SECONDS
    )


def _ready(outcome: Outcome, topic: Finding, previous: Previous) -> Condition:
    ready = _judge_readiness(outcome, topic, previous)
    if ready.status is TRUE and (encryption := outcome.notices.get(ENCRYPTION_LIMITED)) is not None:
        ready = _add_pending_encryption(ready, encryption)
    if outcome.pending_upgrade is ROLLOUT_HELD and ready.reason != ROLLOUT_HELD.reason.value:
        return replace(ready, message=f"{ready.message}. Also: {ROLLOUT_HELD.message}")
    return ready


def _add_pending_encryption(ready: Condition, encryption: Finding) -> Condition:
    """Return `Ready` of a healthy store. The wait for a rescue may be long, so it must fail no upgrade or pipeline."""
    if encryption.reason is not Reason.NEW_TOPIC_NEEDED:
        return encryption.to_condition("Ready", FALSE)
    reason = encryption.reason.value if ready.reason == Reason.SERVING.value else ready.reason
    return replace(ready, reason=reason, message=f"{ready.message}; {encryption.message}")


def _judge_readiness(outcome: Outcome, topic: Finding, previous: Previous) -> Condition:
    replicas = outcome.replicas
    if topic.reason in (Reason.BEGINNING_LOST, Reason.LOG_DAMAGED):
        problems = [finding.message for finding in (outcome.problem, outcome.access) if finding is not None]
        return Finding(topic.reason, ". Also: ".join([topic.message, *problems])).to_condition("Ready", FALSE)
    is_plan_pending = outcome.problem is not None and outcome.problem.reason in (Reason.PAUSED, Reason.PLANNING)
    problem = None if is_plan_pending and outcome.client_problem else outcome.problem
    encryption = outcome.notices.get(ENCRYPTION_LIMITED)
    key_problem = encryption if encryption is not None and encryption.reason in STALLED else None
    for finding in (problem, topic, key_problem, outcome.access, outcome.client_problem):
        if finding is not None and finding.reason not in TOPIC_USABLE | NOT_OBSERVED:
            return finding.to_condition("Ready", FALSE)
    if outcome.problem is not None or replicas is None:
        return (outcome.problem or topic).to_condition("Ready", UNKNOWN)
    if rollout := find_rollout(replicas, now=previous.now):
        return rollout.to_condition("Ready", FALSE)
    if replicas.wanted and (outage := find_outage("Ready", replicas, previous)) and outage.status is FALSE:
        return outage
    if outcome.incomplete is not None:
        return outcome.incomplete.to_condition("Ready", FALSE)
    if replicas.lacks_etcd_api:
        return ETCD_UNSUPPORTED.to_condition("Ready", FALSE)
    if replicas.unsupported_fields:
        message = (
            f"the replicas ignore {', '.join(replicas.unsupported_fields)}, because their image is too old; remove "
            f"spec.image, or set it to the operator's version"
        )
        return Finding(Reason.SETTINGS_UNSUPPORTED, message).to_condition("Ready", FALSE)
    # Each new spec must be checked against Kafka once. After that, the replicas show whether the topic works.
    if topic.reason in NOT_OBSERVED and not previous.was_true("Ready"):
        return topic.to_condition("Ready", UNKNOWN)
    return _describe_ready_store(replicas, outcome).to_condition("Ready", TRUE)


def _reconciling(outcome: Outcome, ready: Condition) -> Condition:
    if outcome.pause is not None:
        return outcome.pause.to_condition("Reconciling", FALSE)
    if Reason(ready.reason) in STALLED:
        return Condition("Reconciling", FALSE, ready.reason, "see Stalled")
    if ready.status is not TRUE:
        return Condition("Reconciling", TRUE, ready.reason, ready.message)
    if outcome.replicas is not None and outcome.replicas.deployment.replicas > outcome.replicas.wanted:
        return Condition("Reconciling", TRUE, Reason.SCALING_DOWN.value, "surplus replicas are being stopped")
    return Condition("Reconciling", FALSE, Reason.SETTLED.value, "")


def _stalled(ready: Condition) -> Condition:
    if Reason(ready.reason) in STALLED:
        return Condition("Stalled", TRUE, ready.reason, ready.message)
    return Condition("Stalled", FALSE, Reason.NOT_STALLED.value, "")


def _describe_ready_store(replicas: Replicas, outcome: Outcome) -> Finding:
    if replicas.wanted == 0:
        return SUSPENDED
    count = "1 replica serves" if replicas.wanted == 1 else f"{replicas.wanted} replicas serve"
    if replicas.size_ratio < NEARLY_FULL_RATIO or outcome.can_memory_grow:
        return outcome.pending_upgrade or Finding(Reason.SERVING, count)
    return Finding(Reason.STORE_NEARLY_FULL, f"{count}; {NEARLY_FULL}")
