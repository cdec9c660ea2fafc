"""Decides whether a rollout may start, or must wait for a check of the topic or for its turn in an upgrade.

New replicas can't start without the topic. And if the topic has lost its oldest records, the running replicas have the
only copy of some keys; see `core.topic.first_offset`.

So an upgrade waits for the check. A change of the spec is the user's decision, and may be the remedy. It waits only if
it replaces ready replicas, and either stops them first or the first offset was never recorded. A suspension never
waits.
"""

from enum import Enum, auto
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.children.diff import Child
from sharedlogkv_operator.core.children.manifests import Manifest
from sharedlogkv_operator.core.children.upgrade import has_other_template, is_only_upgrade
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.conditions import TOPIC_USABLE, Finding
from sharedlogkv_operator.core.model.pods import view_deployment
from sharedlogkv_operator.core.model.resource import Resource

ROLLOUT_HELD: Final = Finding(
    Reason.UPGRADE_PENDING,
    "the Deployment is not updated until Kafka shows the operator the topic and its first offset; check "
    "spec.kafka and the leader of the topic's partition",
)
WAITING_FOR_TURN: Final = Finding(
    Reason.UPGRADE_PENDING, "the replicas serve, and wait for their turn in the operator's upgrade"
)


class TopicCheck(Enum):
    """The result of asking the brokers of the spec for the bound topic."""

    PASSED = auto()
    OFFSET_UNREAD = auto()  # the topic is usable, but no broker told its first offset
    TOPIC_UNSEEN = auto()  # the brokers or the login may be wrong, so a Deployment keeps its own


class RolloutDecision(Enum):
    """The time at which an existing Deployment may change. The other children follow the spec in any case."""

    NOW = auto()  # a store that waits for an upgrade keeps its image in this change
    IN_TURN = auto()  # only an upgrade; until the store's turn, the pass reports `WAITING_FOR_TURN`
    AFTER_CHECK = auto()  # the pass reports `ROLLOUT_HELD`


def judge_topic(topic: Finding | None, first_offset: int | None) -> TopicCheck:
    """Return the result of the check. `first_offset` is the offset that this pass has read."""
    if topic is None or topic.reason not in TOPIC_USABLE:
        return TopicCheck.TOPIC_UNSEEN
    return TopicCheck.OFFSET_UNREAD if first_offset is None else TopicCheck.PASSED


def decide_rollout(resource: Resource, deployment: Child, check: TopicCheck) -> RolloutDecision:
    """Return the time at which the Deployment may change. A pass and its dry run both follow this decision."""
    wanted, live = deployment.wanted, deployment.live
    if wanted is None or live is None:
        return RolloutDecision.NOW
    is_unchecked = check is not TopicCheck.PASSED and not resource.spec.suspend
    if is_only_upgrade(resource, wanted, live):
        return RolloutDecision.AFTER_CHECK if is_unchecked else RolloutDecision.IN_TURN
    is_held = is_unchecked and _endangers_ready_replicas(resource, wanted, live)
    return RolloutDecision.AFTER_CHECK if is_held else RolloutDecision.NOW


def _endangers_ready_replicas(resource: Resource, wanted: Manifest, live: JsonObject) -> bool:
    progress = view_deployment(live)
    if progress.ready == 0:
        return False
    if resource.spec.rollout.stops_replicas_first:
        return has_other_template(wanted, live) or progress.updated < progress.replicas
    is_recorded = resource.binding is not None and resource.binding.first_offset is not None
    return has_other_template(wanted, live) and not is_recorded
