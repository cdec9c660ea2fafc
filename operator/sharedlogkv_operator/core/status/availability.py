"""Derives the condition `Available`. `reasons.OUTAGES` lists all states in which clients can't read or write."""

from dataclasses import replace
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.children.rollout import describe_troubles, has_old_pods
from sharedlogkv_operator.core.model.conditions import (
    FALSE,
    TRUE,
    UNKNOWN,
    Condition,
    Finding,
)
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.replica_warnings import OUTAGE_GRACE_SECONDS
from sharedlogkv_operator.core.model.resource import WriteMode
from sharedlogkv_operator.core.status.fullness import STORE_FULL, is_full
from sharedlogkv_operator.core.status.leader_elected import judge_leader
from sharedlogkv_operator.core.status.previous import Previous

SUSPENDED: Final = Finding(
    Reason.SUSPENDED,
    "no replica runs, because spec.suspend is true. The topic stays, even if this resource is deleted now",
)


def judge_availability(outcome: Outcome, topic: Finding, previous: Previous) -> Condition:
    """Return the condition `Available`."""
    replicas, cause = outcome.replicas, (outcome.problem or topic).reason
    if replicas is None:
        if outcome.lacks_deployment and cause in (Reason.CHILD_CONFLICT, Reason.CHILD_REFUSED):
            return Condition("Available", FALSE, Reason.REPLICAS_NOT_READY.value, "the store has no Deployment")
        return Condition("Available", UNKNOWN, cause.value, "see Ready")
    if (finding := _find_store_outage(outcome, replicas, topic, previous)) is not None:
        return finding.to_condition("Available", FALSE)
    served = "reads" if replicas.write_mode is WriteMode.READ_ONLY else "reads and writes"
    serving = Condition("Available", TRUE, Reason.SERVING.value, f"the store serves {served}")
    return find_outage("Available", replicas, previous) or serving


def _find_store_outage(outcome: Outcome, replicas: Replicas, topic: Finding, previous: Previous) -> Finding | None:
    """Return an outage that `find_outage` leaves out, because `Ready` reports it with more detail."""
    if replicas.deployment.ready == 0 and not (replicas.has_second_pods and replicas.ready):
        no_replica = Finding(Reason.REPLICAS_NOT_READY, f"no replica serves{describe_troubles(replicas)}")
        return no_replica if replicas.wanted else SUSPENDED
    if topic.reason in (Reason.TOPIC_OWNED_ELSEWHERE, Reason.TOPIC_LEFT):
        return topic
    if outcome.client_problem is not None:
        return outcome.client_problem
    if replicas.restore is not None and replicas.restore.is_pending:
        return Finding(Reason.RESTORING, "clients are refused until the restore is complete")
    if _is_read_only_for_mode_change(replicas, previous):
        message = "writes are refused until the replicas have the new write mode; reads continue"
        return Finding(Reason.WRITE_MODE_CHANGING, message)
    return None


def _is_read_only_for_mode_change(replicas: Replicas, previous: Previous) -> bool:
    """Return True during both rollouts of a change of the write mode: to ReadOnly, and from there to the new mode."""
    if replicas.write_mode is WriteMode.READ_ONLY:
        return replicas.awaited_mode is not None
    return previous.had_reason("Available", Reason.WRITE_MODE_CHANGING) and has_old_pods(replicas)


def find_outage(type_: str, replicas: Replicas, previous: Previous) -> Condition | None:
    """Return the condition `type_` if requests to ready replicas fail (False), or the leader is unknown (Unknown)."""
    finding = _find_outage_before_election(replicas)
    election = None if finding else _find_leader_outage(type_, replicas, previous)
    if election is not None and election.status is FALSE:
        return election
    finding = finding or _find_refusal(replicas, previous)
    return finding.to_condition(type_, FALSE) if finding else election


def _find_outage_before_election(replicas: Replicas) -> Finding | None:
    """Return an outage that no election would end."""
    if replicas.service_problem:
        return Finding(Reason.SERVICE_UNUSABLE, replicas.service_problem)
    takes_writes = replicas.write_mode is not WriteMode.READ_ONLY
    if not takes_writes and not replicas.do_reads_need_log:
        return None
    for warning in replicas.warnings:
        if warning.reason in (Reason.TOPIC_LOST, Reason.WRITES_REFUSED):
            return Finding(warning.reason, str(warning))
    if takes_writes and replicas.are_writes_stopped:
        message = "the writes are stopped while the store moves to another topic; see Ready"
        return Finding(Reason.WRITES_STOPPED, message)
    if replicas.log_unavailable_seconds >= OUTAGE_GRACE_SECONDS and judge_leader(replicas).status is not TRUE:
        effect = "writes fail, and reads may return old values" if takes_writes else "only eventual reads work"
        causes = [str(warning) for warning in replicas.warnings if warning.reason is Reason.TOKEN_UNAVAILABLE]
        return Finding(Reason.LOG_UNAVAILABLE, "; ".join([f"no replica reaches Kafka: {effect}", *causes]))
    for refusal in replicas.refusals:
        if refusal.reason is Reason.FOREIGN_TRANSACTION:
            return Finding(refusal.reason, str(refusal))
    return None


def _find_leader_outage(type_: str, replicas: Replicas, previous: Previous) -> Condition | None:
    if replicas.leadership is None:
        return None
    leader = judge_leader(replicas)
    if leader.status is TRUE:
        is_unreachable = leader.reason == Reason.LEADER_UNREACHABLE.value
        return replace(leader, type=type_, status=FALSE) if is_unreachable else None
    if previous.was_true(type_) and previous.seconds_in(leader.type, leader.status) < OUTAGE_GRACE_SECONDS:
        return None
    return replace(leader, type=type_)


def _find_refusal(replicas: Replicas, previous: Previous) -> Finding | None:
    """Return the gravest cause for which replicas refuse requests. They report only causes that last."""
    found = {refusal.reason: Finding(refusal.reason, str(refusal)) for refusal in replicas.refusals}
    if failure := found.get(Reason.WRITES_REFUSED) or found.get(Reason.WRITES_FAILING):
        return failure
    is_restoring = replicas.restore is not None and replicas.restore.is_pending  # it reports a lack of room itself
    if replicas.write_mode is not WriteMode.READ_ONLY and not is_restoring and is_full(replicas, previous):
        return STORE_FULL
    if replicas.are_all_overloaded:
        return Finding(Reason.OVERLOADED, f"all replicas are overloaded; {found[Reason.OVERLOADED].message}")
    return found.get(Reason.IDEMPOTENCY_WINDOW_FULL)
