"""Decides whether a store moves, and to which topic.

| request | the store moves if |
|---|---|
| `topic.moveFrom` names the bound topic | the spec has another place or encryption, or the topic has lost data |
| `topic.onLoss` is Rescue | the topic is lost |
| the resource was created again over kept pods | the topic has lost data |

The last two are automatic rescues. They accept no risk, and never use other brokers than the pods do.
"""

from datetime import datetime, timedelta
from typing import Final, NamedTuple

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.rescue import name_next_topic
from sharedlogkv.api.topic_move import MoveStatus, Step
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.errors import MoveBlocked
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.resource import LossPolicy, Resource, TopicBinding, WriteMode
from sharedlogkv_operator.core.topic.last_copy import parse_cause
from sharedlogkv_operator.core.topic.rescue import is_hold_requested

AUTOMATIC_LIMIT: Final = 3
AUTOMATIC_PERIOD: Final = timedelta(days=1)
"""Within this time, the operator begins at most `AUTOMATIC_LIMIT` automatic rescues of one store."""

FIRST_RETRY_SECONDS: Final = 5
LONGEST_RETRY_SECONDS: Final = 3600
"""Each attempt stops the writes, so the pause between failed attempts grows fourfold up to this limit."""

LATE_STOP_TIME: Final = timedelta(hours=1)


class TopicMoveRequest(NamedTuple):
    """A request to move.

    Attributes:
        topic: the name of the new topic.
        fallback_topic: its name if `topic` is taken; None if the bound topic is still usable. See `choose_topic`.
        is_explicit: True if `topic.moveFrom` has made the request.
    """

    topic: str
    fallback_topic: str | None
    is_explicit: bool


class FoundTopic(NamedTuple):
    """The topic that has a name now, with the id None if there is none, and the id of its Kafka cluster."""

    id: str | None
    has_records: bool
    cluster_id: str | None


def may_move(resource: Resource) -> bool:
    """Return True if a pass might begin or continue a move."""
    binding = resource.binding
    has_cause = binding is not None and (resource.spec.topic.move_from == binding.id or bool(binding.last_copy))
    return has_cause or resource.is_moving


def find_request(
    resource: Resource, replicas: Replicas, *, bound_servers: str, is_recreated: bool
) -> TopicMoveRequest | None:
    """Return the request of a bound store; None if it stays. `bound_servers` are the brokers that its pods use."""
    binding, topic = resource.binding, resource.spec.topic
    assert binding is not None, "only a bound store has replicas"
    if is_hold_requested(resource) or _accepts_loss(resource, binding):
        return None
    cause = parse_cause(binding.last_copy) if binding.last_copy else Reason.LOSS_SUSPECTED
    is_lost = cause is Reason.TOPIC_LOST and not replicas.is_log_followed
    is_damaged = cause not in (Reason.TOPIC_LOST, Reason.LOSS_SUSPECTED)
    if topic.move_from != binding.id:
        is_due = (is_lost and topic.on_loss is LossPolicy.RESCUE) or (is_recreated and (is_lost or is_damaged))
        fallback = name_next_topic(binding.name) if is_damaged else None
        return TopicMoveRequest(binding.name, fallback, is_explicit=False) if is_due else None
    name = resource.next_topic_name or binding.name
    has_other_place = (resource.spec.kafka.bootstrap_servers, name) != (bound_servers, binding.name)
    needs_fresh_topic = is_damaged or _changes_encryption(resource) or (is_lost and not has_other_place)
    fallback = name_next_topic(name) if needs_fresh_topic else None
    return TopicMoveRequest(name, fallback, is_explicit=True) if has_other_place or needs_fresh_topic else None


def choose_topic(resource: Resource, request: TopicMoveRequest, move: MoveStatus, found: FoundTopic) -> str | None:
    """Return the name of the new topic; None if the spec names the bound topic, and the store may stay there.

    The name is taken if the bound topic has it, or a topic with records that has replaced the bound one.
    """
    binding = resource.binding
    assert binding is not None
    is_in_bound_place = (request.topic, found.cluster_id) == (binding.name, binding.cluster_id or found.cluster_id)
    is_replaced = is_in_bound_place and found.has_records and found.id != move.topic_id
    is_taken = found.id == binding.id or (is_replaced and request.fallback_topic is not None)
    return request.fallback_topic if is_taken else request.topic


def is_requested(move: MoveStatus, resource: Resource, request: TopicMoveRequest | None) -> bool:
    """Return True if the request is for the topic of this move."""
    is_same_kafka = move.bootstrap_servers == resource.spec.kafka.bootstrap_servers
    return request is not None and is_same_kafka and move.topic in (request.topic, request.fallback_topic)


def draft_move(resource: Resource, topic: str) -> MoveStatus:
    """Return a move that has not begun. It may use the topic of the last move if that was cancelled."""
    assert resource.binding is not None
    last, servers = resource.move, resource.spec.kafka.bootstrap_servers
    move = MoveStatus(step=Step.PREPARING, from_topic_id=resource.binding.id, topic=topic, bootstrap_servers=servers)
    if last is None:
        return move
    if (last.from_topic_id, last.topic, last.bootstrap_servers) == (move.from_topic_id, topic, servers):
        return structs.replace(last, step=Step.PREPARING)
    return structs.replace(move, automatic_rescue_times=last.automatic_rescue_times)


def require_movable(resource: Resource, request: TopicMoveRequest, *, bound_servers: str) -> None:
    """Raise `MoveBlocked` if the spec forbids the move."""
    spec = resource.spec
    if spec.write_mode is WriteMode.READ_ONLY:
        raise MoveBlocked("a ReadOnly store fills no topic; to read another one, create the store again")
    if spec.suspend:
        raise MoveBlocked("spec.suspend is true, so no replica has the data; resume the store")
    if not request.is_explicit and spec.kafka.bootstrap_servers != bound_servers:
        raise MoveBlocked(f"kafka.bootstrapServers has changed from {bound_servers}")
    if not request.is_explicit and resource.encryption is not None and spec.encryption is None:
        raise MoveBlocked("the topic is encrypted, but a new topic would be plain without spec.encryption")


def require_bound_cluster(resource: Resource, request: TopicMoveRequest, cluster_id: str | None) -> None:
    """Raise `MoveBlocked` if an automatic rescue might fork the store, because another Kafka has taken the address."""
    bound_id = resource.binding and resource.binding.cluster_id
    if not request.is_explicit and (bound_id is None or cluster_id != bound_id):
        raise MoveBlocked(
            f"the Kafka cluster has the id {cluster_id}, but the topic's was {bound_id or 'not recorded'}"
        )


def count_automatic_rescue(move: MoveStatus, request: TopicMoveRequest, *, now: datetime) -> list[datetime]:
    """Return the times of the recent automatic rescues, with a new one. Raises `MoveBlocked` at the limit."""
    if request.is_explicit:
        return []
    recent = [time for time in move.automatic_rescue_times if now - time < AUTOMATIC_PERIOD]
    if len(recent) >= AUTOMATIC_LIMIT:
        raise MoveBlocked(f"the store was rescued {len(recent)} times within a day; find out what deletes its topic")
    return [*recent, now]


def count_failure(move: MoveStatus, *, generation: int, now: datetime) -> MoveStatus:
    """Return the move with one more failed attempt for this generation of the spec."""
    failures = move.failures + 1 if move.failed_generation == generation else 1
    return structs.replace(move, failures=failures, stop_time=now, failed_generation=generation)


def is_backing_off(move: MoveStatus, *, generation: int, now: datetime) -> bool:
    """Return True if it is too early for another attempt. A change of the spec ends the wait."""
    if move.stop_time is None or move.failed_generation != generation:
        return False
    seconds = min(FIRST_RETRY_SECONDS << 2 * (move.failures - 1), LONGEST_RETRY_SECONDS)
    return now < move.stop_time + timedelta(seconds=seconds)


def may_have_late_stop(move: MoveStatus, *, now: datetime) -> bool:
    """Return True if a stop of the writes may stem from this cancelled move. A cut-off pod records its stop late."""
    return move.step is Step.CANCELLED and move.stop_time is not None and now < move.stop_time + LATE_STOP_TIME


def _accepts_loss(resource: Resource, binding: TopicBinding) -> bool:
    """Return True if a person has chosen another way out of the loss."""
    is_accepted = resource.annotations.get(constants.ACCEPT_LOSS_ANNOTATION, "").partition("@")[0] == binding.id
    is_taken_over = resource.annotations.get(constants.TAKE_OVER_ANNOTATION, "") == binding.store_id
    return resource.spec.topic.allow_data_loss and (is_accepted or is_taken_over)


def _changes_encryption(resource: Resource) -> bool:
    """Return True if the bound topic is not encrypted as a new one would be: with the spec's key alone."""
    wanted, current = resource.spec.encryption, resource.encryption
    if wanted is None or current is None:
        return (wanted is None) != (current is None)
    return {current.key, *(key.name for key in current.needed_keys)} != {wanted.key}
