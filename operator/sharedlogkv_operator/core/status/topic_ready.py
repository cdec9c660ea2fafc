"""Derives the condition `TopicReady` from the topic step and from the replicas' reports about the log."""

from typing import Final

from sharedlogkv.api.reasons import LOG_WARNINGS, Mark, Reason, select
from sharedlogkv_operator.core.model.conditions import (
    FALSE,
    TOPIC_USABLE,
    TRUE,
    UNKNOWN,
    Condition,
    Finding,
)
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.resource import WriteMode
from sharedlogkv_operator.core.topic.first_offset import describe_lost_beginning
from sharedlogkv_operator.core.topic.last_copy import describe_damage

NOT_OBSERVED: Final = frozenset(select(Mark.UNOBSERVED))
TOPIC_NOT_OBSERVED: Final = frozenset(select(Mark.UNOBSERVED, Mark.NO_LOGIN))


def describe_topic(outcome: Outcome) -> Finding:
    """Return the gravest problem of the topic, with all others in the message."""
    return _add_lost_records(outcome, _add_replica_reports(outcome))


def judge_topic_ready(topic: Finding) -> Condition:
    """Return the condition for the result of `describe_topic`."""
    if topic.reason in TOPIC_USABLE:
        return topic.to_condition("TopicReady", TRUE)
    return topic.to_condition("TopicReady", UNKNOWN if topic.reason in TOPIC_NOT_OBSERVED else FALSE)


def _add_replica_reports(outcome: Outcome) -> Finding:
    """Combine the result of the topic step with the problems that replicas have found in the log."""
    topic, replicas = outcome.topic or Finding(Reason.PROGRESSING, "the topic was not checked yet"), outcome.replicas
    if replicas is None:
        return topic
    if outcome.wants_leader and replicas.foreign_records and topic.reason is Reason.TOPIC_BOUND:
        records = "1 record" if replicas.foreign_records == 1 else f"{replicas.foreign_records} records"
        advice = f"another program than the leader wrote {records} to it; keep other producers out with Kafka's ACLs"
        topic = Finding(Reason.FOREIGN_RECORDS, f"{topic.message}; {advice}")
    refusal = replicas.topic_owner.refusal if replicas.topic_owner else None
    if (successor := replicas.successor) is not None:
        if not outcome.is_moving and outcome.binding is not None:
            advice = f"set topic.name and kafka to that topic, and topic.moveFrom to {outcome.binding.id}"
            if replicas.write_mode is WriteMode.READ_ONLY:
                advice = "this topic gets no more writes, so create this store again with that one"
            topic = Finding(Reason.TOPIC_LEFT, f"the store has left this topic for {successor}; {advice}")
    elif refusal is not None and topic.reason in TOPIC_USABLE | NOT_OBSERVED:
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
