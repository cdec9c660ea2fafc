"""Notices that Kafka has deleted the oldest records of a topic, for example by retention or DeleteRecords.

Compaction never raises the first offset of a log. So the binding records this offset, and a higher one means that keys
may be gone from the log. Running replicas still have these keys, and new replicas lack them. The binding keeps the mark
`beginningLost` until a person accepts the loss, also while Kafka does not answer.

A binding of an earlier release has no first offset. A topic that the operator has created began at 0. An adopted topic
may have begun anywhere, so its present first offset is recorded.
"""

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event
from sharedlogkv_operator.core.model.resource import Resource, TopicBinding, WriteMode
from sharedlogkv_operator.core.topic.rescue import is_hold_requested


def check_first_offset(
    resource: Resource, binding: TopicBinding, first_offset: int
) -> tuple[TopicBinding, tuple[Event, ...]]:
    """Return the binding after the topic was seen to begin at `first_offset`, and the events about this."""
    recorded = structs.replace(binding, first_offset=first_offset, beginning_lost=False)
    if binding.first_offset is None and not binding.is_created:
        text = f"topic {binding.name} begins at offset {first_offset}; it is unknown if it did so at its adoption"
        return recorded, (Event(True, EventReason.FIRST_OFFSET_RECORDED.value, text),) if first_offset else ()
    if first_offset <= (binding.first_offset or 0) and not binding.beginning_lost:
        return structs.replace(binding, first_offset=binding.first_offset or 0), ()
    accepted = resource.annotations.get(constants.ACCEPT_LOSS_ANNOTATION)
    may_accept = resource.spec.topic.allow_data_loss and not is_hold_requested(resource)
    if may_accept and accepted == _name_loss(binding, first_offset):
        text = f"the loss of the records before offset {first_offset} of topic {binding.name} was accepted"
        recorded = structs.replace(recorded, skips_after_rollout=resource.spec.write_mode is not WriteMode.READ_ONLY)
        return recorded, (Event(True, EventReason.TOPIC_LOSS_ACCEPTED.value, text),)
    return structs.replace(binding, first_offset=binding.first_offset or 0, beginning_lost=True), ()


def describe_lost_beginning(binding: TopicBinding, first_offset: int | None) -> Finding:
    """Return the problem and its remedy. `first_offset` is None if Kafka has not told it."""
    lost, acceptance = "its oldest records", "The value for accepting the loss appears here when Kafka answers"
    if first_offset is not None:
        lost = f"the records before offset {first_offset}"
        acceptance = (
            "To give them up, set topic.allowDataLoss to true and annotate this SharedLogKV with "
            f"{constants.ACCEPT_LOSS_ANNOTATION}={_name_loss(binding, first_offset)}"
        )
    return Finding(
        Reason.BEGINNING_LOST,
        f"topic {binding.name} has lost {lost}, so the running replicas may have the only copy of some keys. Do not "
        f"restart them; the operator holds back rollouts, scaling and evictions. See the condition LastCopy for saving "
        f"the keys. {acceptance}",
    )


def _name_loss(binding: TopicBinding, first_offset: int) -> str:
    """Return the value of the annotation. It has the offset, so that it can't accept a later loss."""
    return f"{binding.id}@{first_offset}"
