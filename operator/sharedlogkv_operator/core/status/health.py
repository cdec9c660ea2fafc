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
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from sharedlogkv_operator.core.backup.backups import judge_backups
from sharedlogkv_operator.core.children.memory import describe_oversize
from sharedlogkv_operator.core.children.rollout import describe_troubles, find_rollout, has_old_pods
from sharedlogkv_operator.core.model.backup_status import parse_backup_status, parse_restore_status
from sharedlogkv_operator.core.model.conditions import (
    STEP_NOTICES,
    TOPIC_NOTICES,
    TOPIC_USABLE,
    Condition,
    ConditionStatus,
    Finding,
    parse_conditions,
)
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.replica_warnings import LOG_WARNINGS
from sharedlogkv_operator.core.model.resource import AccessMode, PartialResource, Resource, WriteMode
from sharedlogkv_operator.core.reasons import STALLED, Reason
from sharedlogkv_operator.core.status.ignored_fields import describe_ignored_fields
from sharedlogkv_operator.core.topic.first_offset import describe_lost_beginning
from sharedlogkv_operator.core.topic.last_copy import describe_damage, describe_last_copy
from sharedlogkv_operator.core.topic.rescue import describe_rescue
from sharedlogkv_operator.core.topic.topic_check import ROLLOUT_HELD

TRUE: Final = ConditionStatus.TRUE
FALSE: Final = ConditionStatus.FALSE
UNKNOWN: Final = ConditionStatus.UNKNOWN

OUTAGE_GRACE_SECONDS: Final = 10
"""A shorter time without a leader or without Kafka does not count as an outage.

Writes wait for 5 seconds, so clients do not notice a normal election or the restart of a broker.
"""

LOSS_GRACE_SECONDS: Final = 5
"""A missing topic counts as lost after this time. Brokers learn of a topic at different times."""

STALE_SECONDS: Final = 60
"""While requests to the API server fail, conditions stay unchanged for this time. Then they become Unknown."""

NEARLY_FULL_RATIO: Final = 0.8

NOT_OBSERVED: Final = frozenset(
    {Reason.PROGRESSING, Reason.KAFKA_UNAVAILABLE, Reason.KUBE_UNAVAILABLE, Reason.INTERNAL_ERROR}
)
"""These reasons describe the operator's own situation, and say nothing about the store."""

TOPIC_NOT_OBSERVED: Final = NOT_OBSERVED | {
    Reason.SECRET_INVALID,
    Reason.SERVICE_ACCOUNT_INVALID,
    Reason.KAFKA_LOGIN_FAILED,
}

SUSPENDED: Final = Finding(
    Reason.SUSPENDED,
    "no replica runs, because spec.suspend is true. The topic stays, even if this resource is deleted now",
)
ETCD_UNSUPPORTED: Final = Finding(
    Reason.ETCD_UNSUPPORTED,
    "the replicas' image is too old for spec.etcd.enabled, so port 2379 refuses connections; remove spec.image, or set "
    "it to the operator's version",
)


@dataclass(frozen=True, slots=True)
class _Previous:
    """The conditions before this pass, with the current generation and time."""

    conditions: Mapping[str, Condition]
    generation: int
    now: datetime

    def valid(self, type_: str) -> Condition | None:
        """Return the previous condition. `Ready` describes one spec, so a change of the spec invalidates it."""
        condition = self.conditions.get(type_)
        if condition is None or (type_ == "Ready" and condition.observed_generation != self.generation):
            return None
        return condition

    def was_true(self, type_: str) -> bool:
        condition = self.valid(type_)
        return condition is not None and condition.status is TRUE

    def seconds_in(self, type_: str, status: ConditionStatus) -> float:
        """Return the time for which a condition has had this status; 0 if it had another status."""
        condition = self.conditions.get(type_)
        if condition is None or condition.status is not status or condition.last_transition_time is None:
            return 0.0
        return (self.now - condition.last_transition_time).total_seconds()


def derive_conditions(resource: PartialResource, outcome: Outcome, *, now: datetime) -> tuple[Condition, ...]:
    """Return the conditions after a pass, except for the scaling conditions."""
    previous = _Previous(parse_conditions(resource.raw), resource.identity.generation, now)
    if _is_unconfirmed_loss(outcome.topic, previous):
        outcome = replace(outcome, topic=Finding(Reason.KAFKA_UNAVAILABLE, "a broker does not show the topic"))
    topic = _add_lost_records(outcome, _describe_topic(outcome))
    last_copy = _last_copy(resource, outcome, previous)
    ready = _add_next_step(resource, outcome, _ready(outcome, topic, previous), last_copy)
    observed = [ready, _available(outcome, topic, previous)]
    if outcome.wants_leader:
        observed.append(_leader_elected(outcome.replicas))
    if _is_brief_api_failure(outcome, ready, previous):
        observed = [previous.valid(condition.type) or condition for condition in observed]
    paused = [outcome.pause.to_condition("Paused", TRUE)] if outcome.pause else []
    return (
        *observed,
        _topic_ready(topic),
        *_backed_up(resource, outcome, previous),
        _reconciling(outcome, ready),
        _stalled(ready),
        *filter(None, [last_copy]),
        *paused,
        *_notices(resource, outcome.replicas),
        *_topic_notices(outcome, previous),
        *_step_notices(outcome, previous),
    )


def _step_notices(outcome: Outcome, previous: _Previous) -> Iterator[Condition]:
    for type_ in STEP_NOTICES:
        if type_ not in outcome.notices:
            yield from filter(None, [previous.valid(type_)])
        elif (finding := outcome.notices[type_]) is not None:
            yield finding.to_condition(type_, TRUE)


def _last_copy(resource: PartialResource, outcome: Outcome, previous: _Previous) -> Condition | None:
    if not isinstance(resource, Resource) or outcome.binding is None:
        return previous.valid("LastCopy")
    if (last_copy := outcome.binding.last_copy) is None:
        return None
    return describe_last_copy(resource, last_copy, is_paused=outcome.pause is not None).to_condition("LastCopy", TRUE)


def _add_next_step(
    resource: PartialResource, outcome: Outcome, ready: Condition, last_copy: Condition | None
) -> Condition:
    """Return `Ready` of a store that is being rescued, or has held pods. Such a store does not follow its spec."""
    if isinstance(resource, Resource) and (rescue := describe_rescue(resource, outcome)) is not None:
        troubles = describe_troubles(outcome.replicas) if outcome.replicas else ""
        problem = f". Also: {outcome.problem.message}" if outcome.problem else ""
        return Condition("Ready", FALSE, rescue.reason.value, rescue.message + troubles + problem)
    if last_copy is None:
        return ready
    if ready.reason in (Reason.TOPIC_LOST.value, Reason.TOPIC_REPLACED.value):
        return replace(ready, message=f"{last_copy.message}. The cause: {ready.message}")
    # A stalled rollout advises to resume the Deployment, which would end the pods.
    if ready.status is TRUE or ready.reason in (Reason.ROLLOUT_STALLED.value, Reason.ROLLING_OUT.value):
        return replace(last_copy, type="Ready", status=FALSE)
    return ready


def _topic_notices(outcome: Outcome, previous: _Previous) -> list[Condition]:
    """Return the conditions about the topic's settings. They stay as they are while the topic is not observed."""
    if outcome.topic_notices is None:
        return [previous.conditions[type_] for type_ in TOPIC_NOTICES if type_ in previous.conditions]
    return [finding.to_condition(type_, TRUE) for type_, finding in outcome.topic_notices.items()]


def _backed_up(resource: PartialResource, outcome: Outcome, previous: _Previous) -> Iterator[Condition]:
    """Yield the condition of a store with backups. The last known state counts if the pass has observed none."""
    if not isinstance(resource, Resource):
        yield from filter(None, [previous.valid("BackedUp")])
    elif resource.spec.backup is not None:
        backups = outcome.backups or parse_backup_status(resource.status)
        restore = outcome.restore or parse_restore_status(resource.status)
        yield judge_backups(resource.spec, backups, restore, problem=outcome.backup_problem, now=previous.now)


def _notices(resource: PartialResource, replicas: Replicas | None) -> Iterator[Condition]:
    """Yield the conditions that point out a choice in the spec. They exist only while they are True."""
    if not isinstance(resource, Resource):
        return
    if resource.spec.access.mode is AccessMode.OPEN:
        message = "every client that reaches the store may read and write all keys, because spec.access.mode is Open"
        yield Finding(Reason.ACCESS_OPEN, message).to_condition("Open", TRUE)
    if resource.deprecations:
        yield Finding(Reason.DEPRECATED_FIELDS, "; ".join(resource.deprecations)).to_condition("Deprecated", TRUE)
    if ignored := describe_ignored_fields(resource.ignored):
        yield ignored.to_condition("FieldsIgnored", TRUE)
    if warning := describe_oversize(resource.spec, replicas.pods if replicas else ()):
        yield Finding(Reason.MAX_BYTES_ABOVE_MEMORY, warning).to_condition("Oversized", TRUE)


def _is_unconfirmed_loss(topic: Finding | None, previous: _Previous) -> bool:
    """Return True if the topic is missing, but not for long. `TopicReady` is Unknown meanwhile."""
    if topic is None or topic.reason is not Reason.TOPIC_LOST:
        return False
    before = previous.valid("TopicReady")
    was_lost = before is not None and before.reason == Reason.TOPIC_LOST.value
    return not was_lost and previous.seconds_in("TopicReady", UNKNOWN) < LOSS_GRACE_SECONDS


def _is_brief_api_failure(outcome: Outcome, ready: Condition, previous: _Previous) -> bool:
    """Return True if the API server has prevented the observation of the replicas, but not for long.

    `Reconciling` shows the failure and so measures its duration, except in a paused store.
    """
    has_failed = outcome.problem is not None and ready.reason == Reason.KUBE_UNAVAILABLE.value
    was_observed = previous.was_true("Available")
    return (
        has_failed and was_observed and not outcome.pause and previous.seconds_in("Reconciling", TRUE) < STALE_SECONDS
    )


def _ready(outcome: Outcome, topic: Finding, previous: _Previous) -> Condition:
    ready = _judge_readiness(outcome, topic, previous)
    if outcome.pending_upgrade is ROLLOUT_HELD and ready.reason != ROLLOUT_HELD.reason.value:
        return replace(ready, message=f"{ready.message}. Also: {ROLLOUT_HELD.message}")
    return ready


def _judge_readiness(outcome: Outcome, topic: Finding, previous: _Previous) -> Condition:
    replicas = outcome.replicas
    if topic.reason in (Reason.BEGINNING_LOST, Reason.LOG_DAMAGED):
        problems = [finding.message for finding in (outcome.problem, outcome.access) if finding is not None]
        return Finding(topic.reason, ". Also: ".join([topic.message, *problems])).to_condition("Ready", FALSE)
    for finding in (outcome.problem, topic, outcome.client_problem, outcome.access):
        if finding is not None and finding.reason not in TOPIC_USABLE | NOT_OBSERVED:
            return finding.to_condition("Ready", FALSE)
    if outcome.problem is not None or replicas is None:
        return (outcome.problem or topic).to_condition("Ready", UNKNOWN)
    if rollout := find_rollout(replicas, now=previous.now):
        return rollout.to_condition("Ready", FALSE)
    if replicas.wanted and (outage := _find_write_outage("Ready", replicas, previous)) and outage.status is FALSE:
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


def _available(outcome: Outcome, topic: Finding, previous: _Previous) -> Condition:
    replicas = outcome.replicas
    if replicas is None:
        return Condition("Available", UNKNOWN, (outcome.problem or topic).reason.value, "see Ready")
    if replicas.deployment.ready == 0:
        no_replica = Finding(Reason.REPLICAS_NOT_READY, f"no replica serves{describe_troubles(replicas)}")
        return (no_replica if replicas.wanted else SUSPENDED).to_condition("Available", FALSE)
    if topic.reason is Reason.TOPIC_OWNED_ELSEWHERE:
        return topic.to_condition("Available", FALSE)
    if outcome.client_problem is not None:
        return outcome.client_problem.to_condition("Available", FALSE)
    if replicas.restore is not None and replicas.restore.is_pending:
        return Condition(
            "Available", FALSE, Reason.RESTORING.value, "clients are refused until the restore is complete"
        )
    if _is_read_only_for_mode_change(replicas, previous):
        message = "writes are refused until the replicas have the new write mode; reads continue"
        return Condition("Available", FALSE, Reason.WRITE_MODE_CHANGING.value, message)
    served = "reads" if replicas.write_mode is WriteMode.READ_ONLY else "reads and writes"
    serving = Condition("Available", TRUE, Reason.SERVING.value, f"the store serves {served}")
    return _find_write_outage("Available", replicas, previous) or serving


def _is_read_only_for_mode_change(replicas: Replicas, previous: _Previous) -> bool:
    """Return True during both rollouts of a change of the write mode: to ReadOnly, and from there to the new mode."""
    if replicas.write_mode is WriteMode.READ_ONLY:
        return replicas.awaited_mode is not None
    available = previous.valid("Available")
    return available is not None and available.reason == Reason.WRITE_MODE_CHANGING.value and has_old_pods(replicas)


def _find_write_outage(type_: str, replicas: Replicas, previous: _Previous) -> Condition | None:
    """Return the condition `type_` if writes fail (False), or if no replica has reported a leader (Unknown)."""
    if replicas.write_mode is WriteMode.READ_ONLY:
        return None
    for warning in replicas.warnings:
        if warning.reason in (Reason.TOPIC_LOST, Reason.WRITES_REFUSED):
            return Condition(type_, FALSE, warning.reason.value, str(warning))
    if replicas.are_writes_stopped:
        message = "a rescue has stopped the writes; finish or cancel it with `kubectl slkv rescue`"
        return Condition(type_, FALSE, Reason.WRITES_STOPPED.value, message)
    leader = _leader_elected(replicas) if replicas.leadership else None
    if leader is not None and leader.status is TRUE:
        is_unreachable = leader.reason == Reason.LEADER_UNREACHABLE.value
        return replace(leader, type=type_, status=FALSE) if is_unreachable else None
    if replicas.log_unavailable_seconds >= OUTAGE_GRACE_SECONDS:
        message = "no replica reaches Kafka: writes fail, and reads may return old values"
        causes = [str(warning) for warning in replicas.warnings if warning.reason is Reason.TOKEN_UNAVAILABLE]
        return Condition(type_, FALSE, Reason.LOG_UNAVAILABLE.value, "; ".join([message, *causes]))
    if leader is None:
        return None
    if previous.was_true(type_) and previous.seconds_in(leader.type, leader.status) < OUTAGE_GRACE_SECONDS:
        return None
    return replace(leader, type=type_)


def _leader_elected(replicas: Replicas | None) -> Condition:
    def condition(status: ConditionStatus, reason: Reason, message: str) -> Condition:
        return Condition("LeaderElected", status, reason.value, message)

    if replicas and replicas.topic_owner and replicas.topic_owner.refusal:
        return condition(FALSE, Reason.TOPIC_OWNED_ELSEWHERE, replicas.topic_owner.refusal)
    leadership = replicas.leadership if replicas else None
    if replicas and leadership and leadership.leader:
        elected = f"{leadership.leader.name} leads, term {leadership.leader.term}"
        unreachable = [str(warning) for warning in replicas.warnings if warning.reason is Reason.LEADER_UNREACHABLE]
        reason = Reason.LEADER_UNREACHABLE if unreachable else Reason.ELECTED
        return condition(TRUE, reason, "; ".join([elected, *unreachable]))
    if replicas and replicas.wanted == 0:
        return condition(FALSE, Reason.SUSPENDED, "the store is suspended")
    if replicas and leadership is None:
        return condition(FALSE, Reason.WRITE_MODE_CHANGING, "the replicas do not have the write mode Leader yet")
    if leadership is None or not leadership.is_reported:
        return condition(UNKNOWN, Reason.LEADER_UNKNOWN, "the operator could not ask any replica for the leader")
    if leadership.refusal:
        return condition(FALSE, Reason.LEADERSHIP_REFUSED, leadership.refusal)
    message = "no replica leads: writes wait for a leader, and reads continue"
    failure = f"; the last claim failed: {leadership.claim_failure}" if leadership.claim_failure else ""
    return condition(FALSE, Reason.NO_LEADER, message + failure)


def _topic_ready(topic: Finding) -> Condition:
    if topic.reason in TOPIC_USABLE:
        return topic.to_condition("TopicReady", TRUE)
    return topic.to_condition("TopicReady", UNKNOWN if topic.reason in TOPIC_NOT_OBSERVED else FALSE)


def _reconciling(outcome: Outcome, ready: Condition) -> Condition:
    if outcome.pause is not None:
        return outcome.pause.to_condition("Reconciling", FALSE)
    if Reason(ready.reason) in STALLED:
        return Condition("Reconciling", FALSE, ready.reason, "see Stalled")
    if ready.status is not TRUE:
        return Condition("Reconciling", TRUE, ready.reason, ready.message)
    if outcome.replicas is not None and outcome.replicas.deployment.replicas > outcome.replicas.wanted:
        return Condition("Reconciling", TRUE, Reason.ROLLING_OUT.value, "surplus replicas are being stopped")
    return Condition("Reconciling", FALSE, Reason.SETTLED.value, "")


def _stalled(ready: Condition) -> Condition:
    if Reason(ready.reason) in STALLED:
        return Condition("Stalled", TRUE, ready.reason, ready.message)
    return Condition("Stalled", FALSE, Reason.NOT_STALLED.value, "")


def _describe_topic(outcome: Outcome) -> Finding:
    """Combine the result of the topic step with the problems that replicas have found in the log."""
    topic, replicas = outcome.topic or Finding(Reason.PROGRESSING, "the topic was not checked yet"), outcome.replicas
    if replicas is None:
        return topic
    if outcome.wants_leader and replicas.foreign_records and topic.reason is Reason.TOPIC_BOUND:
        records = "1 record" if replicas.foreign_records == 1 else f"{replicas.foreign_records} records"
        advice = f"another program than the leader wrote {records} to it; keep other producers out with Kafka's ACLs"
        topic = Finding(Reason.FOREIGN_RECORDS, f"{topic.message}; {advice}")
    refusal = replicas.topic_owner.refusal if replicas.topic_owner else None
    if refusal is not None and topic.reason in TOPIC_USABLE | NOT_OBSERVED:
        topic = Finding(Reason.TOPIC_OWNED_ELSEWHERE, refusal)
    messages = {warning.reason: str(warning) for warning in replicas.warnings}
    if outcome.pending_skip is not None:
        messages[outcome.pending_skip.reason] = outcome.pending_skip.message
    warnings = [reason for reason in LOG_WARNINGS if reason in messages]
    reason = warnings[0] if warnings and topic.reason in TOPIC_USABLE else topic.reason
    # The warnings come first, because the topic's message may end with a command.
    return Finding(reason, "; ".join([*(messages[each] for each in warnings), topic.message]))


def _add_lost_records(outcome: Outcome, topic: Finding) -> Finding:
    """Put a lost beginning or middle before all other problems of the topic, unless the whole topic is lost."""
    binding = outcome.binding
    if binding is None or topic.reason in (Reason.TOPIC_LOST, Reason.TOPIC_REPLACED):
        return topic
    loss = (
        describe_lost_beginning(binding, outcome.first_offset) if binding.beginning_lost else describe_damage(binding)
    )
    if loss is None:
        return topic
    return (
        loss if topic.reason is Reason.TOPIC_BOUND else Finding(loss.reason, f"{loss.message}. Also: {topic.message}")
    )


def _describe_ready_store(replicas: Replicas, outcome: Outcome) -> Finding:
    if replicas.wanted == 0:
        return SUSPENDED
    count = "1 replica serves" if replicas.wanted == 1 else f"{replicas.wanted} replicas serve"
    if replicas.size_ratio < NEARLY_FULL_RATIO or outcome.can_memory_grow:
        return outcome.pending_upgrade or Finding(Reason.SERVING, count)
    # The message has no current size, because each change of the message is a write of the status.
    message = (
        f"{count}; the store has reached {NEARLY_FULL_RATIO:.0%} of its size limit: delete keys, or raise the "
        f"replicas' memory and spec.maxBytes"
    )
    return Finding(Reason.STORE_NEARLY_FULL, message)
