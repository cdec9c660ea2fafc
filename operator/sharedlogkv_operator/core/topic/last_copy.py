"""Decides which pods may have data that the topic can't give back. No step may end these pods (ADR 42).

| a running pod of the bound topic | may have the last copy if |
|---|---|
| answers | it says so, or it has a map and Kafka has lost the topic or its beginning |
| does not answer | it had the last copy before, or Kafka has lost the topic or its beginning |

A pod also counts while it may have the only copy of an encryption key; see `core.topic.encryption`.

The result is part of the binding. So it outlives a restart of the operator, and ends with a new binding.
"""

from dataclasses import replace
from datetime import datetime

from msgspec import structs

from sharedlogkv.api.reasons import LOSSES, Reason
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.model.conditions import TOPIC_USABLE, Finding
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.pods import PodView, has_current_first_offset
from sharedlogkv_operator.core.model.replica_warnings import parse_warnings
from sharedlogkv_operator.core.model.resource import LastCopy, Resource, TopicBinding, WriteMode
from sharedlogkv_operator.core.topic.rescue import (
    format_rescue_command,
    is_hold_requested,
    is_in_place_switch_requested,
)


def find_hold(resource: Resource) -> Reason | None:
    """Return the reason why the store's pods must stay; None if they may end."""
    binding = resource.binding
    if binding is not None and binding.last_copy is not None:
        return parse_cause(binding.last_copy)
    if binding is not None and binding.beginning_lost:
        return Reason.BEGINNING_LOST
    return Reason.RESCUING if is_hold_requested(resource) else None


def parse_cause(last_copy: LastCopy) -> Reason:
    """Return the recorded cause. A later release may have written an unknown one."""
    return next((cause for cause in LOSSES if cause.value == last_copy.reason), Reason.LOSS_SUSPECTED)


def update_last_copy(resource: Resource, outcome: Outcome, *, now: datetime) -> Outcome:
    """Return the outcome with the present `lastCopy` in its binding."""
    binding, replicas = outcome.binding, outcome.replicas
    if binding is None or (replicas is None and outcome.problem is not None):
        return outcome
    causes = {} if replicas is None else _find_causes(resource, outcome, binding, replicas)
    last_copy = binding.last_copy if causes else None
    if causes:
        cause = min(causes.values(), key=LOSSES.index)
        if last_copy is None or last_copy.since is None or LOSSES.index(cause) < LOSSES.index(parse_cause(last_copy)):
            last_copy = LastCopy(cause.value, since=now.replace(microsecond=0))
        last_copy = structs.replace(last_copy, reason=cause.value, pods=sorted(causes))
    return replace(outcome, binding=structs.replace(binding, last_copy=last_copy))


def name_damage(binding: TopicBinding) -> str | None:
    """Return the annotation's value that accepts `LogDamaged`. It has the time, so it can't accept a later loss."""
    last_copy = binding.last_copy
    if last_copy is None or last_copy.since is None or parse_cause(last_copy) is not Reason.LOG_DAMAGED:
        return None
    return f"{binding.id}@{last_copy.since:%Y%m%dT%H%M%SZ}"


def describe_damage(binding: TopicBinding) -> Finding | None:
    """Return the problem of a topic that contradicts the replicas; None if it does not."""
    if (name := name_damage(binding)) is None:
        return None
    return Finding(
        Reason.LOG_DAMAGED,
        f"topic {binding.name} lacks records, at least on one broker. See the condition LastCopy for saving them. To "
        f"give them up, set topic.allowDataLoss to true and annotate this SharedLogKV with "
        f"{constants.ACCEPT_LOSS_ANNOTATION}={name}",
    )


def describe_last_copy(resource: Resource, last_copy: LastCopy, outcome: Outcome) -> Finding:
    """Return the condition `LastCopy`, which ends with the next command."""
    guard = "holds back rollouts, scaling and evictions"
    if outcome.pause is not None:
        guard = "is paused, and does not guard them"
    elif outcome.eviction_problem is not None:
        guard = f"holds back rollouts and scaling, but can't prevent evictions ({outcome.eviction_problem.message})"
    backup = "" if last_copy.backup_job is None else f" It has started the backup Job {last_copy.backup_job}."
    identity = resource.identity
    field = f"set topic.moveFrom to {outcome.binding.id}, or " if outcome.binding and not outcome.is_moving else ""
    command = f"{field}run: {format_rescue_command(identity)}"
    if resource.spec.write_mode is WriteMode.READ_ONLY:
        command = f"run: kubectl slkv backup {identity.name} FILE --consistency eventual -n {identity.namespace}"
    cause, copy, remedy = parse_cause(last_copy), "some data", "To save the data,"
    if cause is Reason.ENCRYPTION_KEY_MISSING:
        copy = "an encryption key"
        remedy = "Put the key back into the Secret. If it is lost, name a new key in spec.encryption, and"
    return Finding(
        cause,
        f"{', '.join(last_copy.pods) or 'the pods'} may have the only copy of {copy}. Do not restart the pods. The "
        f"operator {guard}.{backup} {remedy} {command}",
    )


def _find_causes(resource: Resource, outcome: Outcome, binding: TopicBinding, replicas: Replicas) -> dict[str, Reason]:
    """Return the cause for each pod that may have the last copy."""
    topic, known = None if outcome.topic is None else outcome.topic.reason, binding.last_copy
    was_gone = known is not None and parse_cause(known) is Reason.TOPIC_LOST
    if was_gone and (topic in TOPIC_USABLE or outcome.first_offset is not None):
        known, was_gone = None, False  # The spec had the wrong brokers, or a broker had outdated metadata.
    # During a move, the spec may name a Kafka that has never had the topic.
    is_gone = was_gone or (
        topic in (Reason.TOPIC_LOST, Reason.TOPIC_REPLACED) and not is_in_place_switch_requested(resource)
    )
    loss = Reason.TOPIC_LOST if is_gone else Reason.BEGINNING_LOST if binding.beginning_lost else None
    pods = [pod for pod in replicas.pods if pod.ip is not None and pod.topic_id == binding.id]
    if loss is None and not all(has_current_first_offset(pod, binding) for pod in pods):
        # A person has accepted a lost beginning. Until the rollout has ended, only a further loss counts.
        damaged = replicas.damaged_pods
        pods = [pod for pod in pods if pod.is_ready and pod.name in damaged and has_current_first_offset(pod, binding)]
    causes = {pod.name: cause for pod in pods if (cause := _judge_pod(pod, replicas, loss, known)) is not None}
    return _add_key_holders(resource, outcome, replicas, causes)


def _add_key_holders(
    resource: Resource, outcome: Outcome, replicas: Replicas, causes: dict[str, Reason]
) -> dict[str, Reason]:
    """Return the causes with the pods that keep a key. A key that is only missing in a former Secret holds no pod."""
    missing, holders = Reason.ENCRYPTION_KEY_MISSING, outcome.key_holders
    if holders is None:
        known = outcome.binding.last_copy if outcome.binding else None
        holders = frozenset(known.pods if known and parse_cause(known) is missing else ())
    secret = resource.encryption and resource.encryption.secret_name
    former = {pod.name for pod in replicas.pods if pod.encryption and pod.encryption.secret_name != secret}
    others = {pod: cause for pod, cause in causes.items() if cause is not missing or pod not in former}
    return dict.fromkeys(holders, missing) | others


def _judge_pod(pod: PodView, replicas: Replicas, loss: Reason | None, known: LastCopy | None) -> Reason | None:
    status = replicas.statuses.get(pod.name)
    if status is None:
        return loss or (parse_cause(known) if known and (not known.pods or pod.name in known.pods) else None)
    warnings = parse_warnings(status.warnings)
    if status.version.startswith("0.4.") and Reason.RECORD_LOST in warnings and Reason.FORGED_RECORDS in warnings:
        return loss or Reason.RECORD_DISPLACED  # this release has no name for it, and does not report the last copy
    if status.is_last_copy or Reason.LOG_DAMAGED in warnings or (loss is not None and pod.name in replicas.maps):
        return next(cause for cause in LOSSES if cause in (loss, *warnings, Reason.LOSS_SUSPECTED))
    return None
