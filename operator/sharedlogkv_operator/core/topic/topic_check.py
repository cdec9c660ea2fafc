"""Decides whether a rollout must wait, because the pass could not check the topic.

New replicas can't start without the topic. And if the topic has lost its oldest records, the running replicas have the
only copy of some keys; see `core.topic.first_offset`.

So an upgrade waits. A change of the spec is the user's decision, and may be the remedy. It waits only if it replaces
ready replicas, and either stops them first or the first offset was never recorded. A suspension never waits.
"""

from enum import Enum, auto
from typing import Final

from sharedlogkv_operator.core.children.diff import Child
from sharedlogkv_operator.core.children.upgrade import has_other_template, is_upgrade
from sharedlogkv_operator.core.model.conditions import TOPIC_USABLE, Finding
from sharedlogkv_operator.core.model.pods import view_deployment
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.reasons import Reason

ROLLOUT_HELD: Final = Finding(
    Reason.UPGRADE_PENDING,
    "the Deployment is not updated until Kafka shows the operator the topic and its first offset; check "
    "spec.kafka and the leader of the topic's partition",
)


class TopicCheck(Enum):
    """The result of asking the brokers of the spec for the bound topic."""

    PASSED = auto()
    OFFSET_UNREAD = auto()  # the topic is usable, but no broker told its first offset
    TOPIC_UNSEEN = auto()  # the brokers or the login may be wrong, so a Deployment keeps its own


def judge_topic(topic: Finding | None, first_offset: int | None) -> TopicCheck:
    """Return the result of the check. `first_offset` is the offset that this pass has read."""
    if topic is None or topic.reason not in TOPIC_USABLE:
        return TopicCheck.TOPIC_UNSEEN
    return TopicCheck.OFFSET_UNREAD if first_offset is None else TopicCheck.PASSED


def must_hold_rollout(resource: Resource, deployment: Child, check: TopicCheck) -> bool:
    """Return True if the Deployment must stay as it is."""
    wanted, live = deployment.wanted, deployment.live
    if check is TopicCheck.PASSED or wanted is None or live is None or resource.spec.suspend:
        return False
    if is_upgrade(resource, wanted, live):
        return True
    progress = view_deployment(live)
    if progress.ready == 0:
        return False
    if resource.spec.rollout.stops_replicas_first:
        return has_other_template(wanted, live) or progress.updated < progress.replicas
    is_recorded = resource.binding is not None and resource.binding.first_offset is not None
    return has_other_template(wanted, live) and not is_recorded
