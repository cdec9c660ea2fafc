"""Creates a topic, and changes its settings, on a Kafka that may refuse or ignore some of them."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka.topic_creation import complete_topic, create_topic, find_ignored
from sharedlogkv.kafka.topic_settings import format_settings
from sharedlogkv_operator.clients.kafka import KafkaAdmin
from sharedlogkv_operator.core.errors import KafkaRefused, KafkaSettingsRefused, KafkaUnavailable
from sharedlogkv_operator.core.model.resource import Resource, Spec
from sharedlogkv_operator.core.topic.topic import CreateTopic, ObservedTopic, build_topic_config, describe_needs

CREATION_MEMORY: Final = timedelta(seconds=120)
"""A topic that appears within this time after the operator created it counts as created.

Brokers learn of a new topic at different times, and the client does not return the id from the creation.
"""


@dataclass(frozen=True, slots=True)
class _Creation:
    time: datetime
    sent: Collection[str]
    topic_id: str | None = None  # None until the topic was seen and completed


class TopicCreator:
    """Creates topics, and remembers them until their resources are bound.

    A new topic may be refused for a long time, for example until its settings are declared. It still counts as created
    afterwards, unless the operator has restarted.
    """

    def __init__(self, now: Callable[[], datetime]) -> None:
        self._now = now
        self._creations: dict[tuple[str, str, str], _Creation] = {}

    async def create(self, admin: KafkaAdmin, resource: Resource, wanted: CreateTopic) -> bool:
        """Create the topic with the settings that Kafka accepts. Return False if it existed already."""
        is_created = False

        async def send(replication_factor: int, config: Mapping[str, str]) -> None:
            nonlocal is_created
            is_created = await admin.create_topic(CreateTopic(wanted.name, replication_factor, config))

        defaults, chosen = await admin.describe_topic_defaults(), resource.spec.topic.config
        try:
            done = await create_topic(send, wanted.replication_factor, wanted.config, defaults=defaults, chosen=chosen)
        except KafkaSettingsRefused as error:
            needs = describe_needs(resource.spec, {name: wanted.config[name] for name in chosen})
            copies = f"topic.replicationFactor is {wanted.replication_factor}"
            raise KafkaRefused(f"{error} ({'; '.join(filter(None, [copies, needs]))})") from error
        if is_created:
            self._creations[_key(resource)] = _Creation(self._now(), set(done.config))
        return is_created

    async def complete(
        self, admin: KafkaAdmin, resource: Resource, observed: ObservedTopic | None
    ) -> ObservedTopic | None:
        """Give a topic that was just created its missing settings, once. Return the topic as it is then."""
        if observed is None or not self.has_created(resource, observed):
            return observed
        creation, topic = self._creations[_key(resource)], resource.spec.topic
        if creation.topic_id is not None:
            return observed
        latest = observed

        async def describe() -> Mapping[str, str]:
            nonlocal latest
            latest = await _require_topic(admin, topic.name)
            return latest.config

        await complete_topic(
            partial(admin.alter_topic, topic.name),
            describe,
            build_topic_config(topic, is_encrypted=resource.spec.encryption is not None),
            reported=observed.config,
            replication_factor=observed.replication_factor,
            sent=creation.sent,
            chosen=topic.config,
            refusals=(KafkaRefused,),
        )
        self._creations[_key(resource)] = replace(creation, topic_id=observed.id)
        return latest

    def has_created(self, resource: Resource, observed: ObservedTopic | None) -> bool:
        """Return True if the observed topic was created for this resource, which is not bound to it yet."""
        oldest = self._now() - CREATION_MEMORY
        self._creations = {key: each for key, each in self._creations.items() if each.topic_id or each.time >= oldest}
        creation = self._creations.get(_key(resource))
        return creation is not None and observed is not None and creation.topic_id in (None, observed.id)

    def forget(self, resource: Resource) -> None:
        """Forget the creation, because the resource's binding records it now."""
        self._creations.pop(_key(resource), None)


async def change_settings(admin: KafkaAdmin, spec: Spec, settings: Mapping[str, str]) -> None:
    """Change settings that the store needs or the user has asked for, and wait until Kafka reports them.

    Raises:
        KafkaRefused: Kafka refuses the change, or accepts it without effect.
    """
    name = spec.topic.name

    async def describe() -> Mapping[str, str]:
        return (await _require_topic(admin, name)).config

    try:
        await admin.alter_topic(name, settings)
    except KafkaSettingsRefused as error:
        raise KafkaRefused(f"{error} ({describe_needs(spec, settings)})") from error
    if ignored := await find_ignored(describe, settings):
        raise KafkaRefused(
            f"{spec.kafka.bootstrap_servers} accepts {format_settings(ignored)} for topic {name}, but keeps the former "
            f"value ({describe_needs(spec, ignored)}). Ask for the value that the topic has, or use another Kafka.",
            reason=Reason.KAFKA_UNSUPPORTED,
        )


async def _require_topic(admin: KafkaAdmin, name: str) -> ObservedTopic:
    if (topic := await admin.describe_topic(name)) is None:
        raise KafkaUnavailable(f"a broker does not show topic {name}")
    return topic


def _key(resource: Resource) -> tuple[str, str, str]:
    return resource.identity.uid, resource.spec.kafka.bootstrap_servers, resource.spec.topic.name
