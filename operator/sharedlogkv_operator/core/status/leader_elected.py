"""Derives the condition `LeaderElected`."""

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import (
    FALSE,
    TRUE,
    UNKNOWN,
    Condition,
    ConditionStatus,
)
from sharedlogkv_operator.core.model.outcome import Replicas


def judge_leader(replicas: Replicas | None) -> Condition:
    """Return the condition of a store with the write mode Leader."""

    def condition(status: ConditionStatus, reason: Reason, message: str) -> Condition:
        return Condition("LeaderElected", status, reason.value, message)

    if replicas and replicas.successor:
        return condition(FALSE, Reason.MOVING, f"the store has left for {replicas.successor}")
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
