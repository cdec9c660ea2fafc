"""The resource as it will be after a move. The parts that build and judge a store then serve the new topic too."""

from dataclasses import replace

from msgspec import structs

from sharedlogkv.api.topic_move import MoveStatus
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.resource import Resource, TopicBinding, TopicOrigin, WriteMode
from sharedlogkv_operator.core.topic.encryption import reset_encryption, take_encryption


def build_target(resource: Resource, topic: str, *, topic_id: str | None = None) -> Resource:
    """Return the resource with this topic, and with the spec's encryption. Without `topic_id`, it is not bound."""
    topic_spec = structs.replace(resource.spec.topic, name=topic, move_from=None)
    spec = structs.replace(resource.spec, topic=topic_spec, write_mode=WriteMode.LEADER)
    binding = None if topic_id is None else TopicBinding(topic, topic_id, first_offset=0, rescued=True)
    return reset_encryption(replace(resource, spec=spec, binding=binding, next_topic_name=None))


def bind_target(resource: Resource, move: MoveStatus, new: Replicas, *, former_servers: str) -> Resource:
    """Return the resource with the binding to the topic of `move`, which the replicas `new` serve."""
    former = resource.binding
    assert former is not None
    assert move.topic_id is not None
    binding = TopicBinding(
        move.topic,
        move.topic_id,
        TopicOrigin.CREATED if move.is_topic_created else TopicOrigin.ADOPTED,
        store_id=new.topic_owner.store_id if new.topic_owner else None,
        exempt_from_prefixes=former.exempt_from_prefixes and move.topic == former.name,
        first_offset=0,
        rescued=True,
        former_servers=former.former_servers if former_servers == move.bootstrap_servers else former_servers,
    )
    return take_encryption(resource.bind(binding), new.template_encryption)
