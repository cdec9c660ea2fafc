"""The checks of the scratch topic: its creation, its id, its settings and its copies."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from sharedlogkv.kafka.topic_creation import Creation, complete_topic, create_topic, select_topic_defaults
from sharedlogkv.kafka.topic_settings import (
    CLEANUP_POLICY,
    TIMESTAMP_TYPE,
    KnownConfig,
    SettingsRefused,
    build_config,
    merge_declared,
)
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.kafka_check import settings
from sharedlogkv_replica.kafka_check.admin import AccessDenied, TopicAdmin, TopicExists
from sharedlogkv_replica.kafka_check.results import Outcome, Result
from sharedlogkv_replica.log.kafka.topic_settings import parse_topic_id


@dataclass(eq=False, repr=False)
class ScratchTopic:
    """Treats a topic as the operator does. Each check returns its result, or raises the cause of its failure.

    Attributes:
        creation: the creation of the topic, which no cancellation ends; None before it has begun.
    """

    admin: TopicAdmin
    topic: str
    replication_factor: int | None
    min_in_sync_replicas: int | None
    declared: Mapping[str, str]
    creation: asyncio.Task[Creation] | None = None
    _copies: settings.Copies = field(default_factory=lambda: settings.Copies(1, 1))
    _refusals: Mapping[str, str] = field(default_factory=dict)

    async def check_creation(self, *, brokers: int) -> Result:
        """Create the topic."""
        self._copies = settings.choose_copies(
            brokers, replication_factor=self.replication_factor, min_in_sync_replicas=self.min_in_sync_replicas
        )
        factor = self._copies.replication_factor
        if factor > brokers:
            raise LogRefused(
                f"the replication factor {factor} needs {factor} brokers, not {brokers}; add brokers, or lower it"
            )
        defaults = select_topic_defaults(await self.admin.describe_broker_config())
        self.creation = asyncio.create_task(create_topic(self.admin.create, factor, self._config, defaults=defaults))
        try:
            created = await asyncio.shield(self.creation)  # After a cancellation, the clean-up needs the outcome.
        except TopicExists as error:
            raise LogRefused(f"{error}, and is left alone; choose another name, or use --prefix") from error
        except AccessDenied as error:
            raise LogRefused(f"{error}; if the ACLs cover only some names, use --prefix or --topic") from error
        except SettingsRefused as error:
            least = (
                f"one partition, {CLEANUP_POLICY}={self._config[CLEANUP_POLICY]} and the replication factor {factor}"
            )
            raise LogRefused(f"{error}; Kafka must accept {least}, or choose another --replication-factor") from error
        text = f"the scratch topic {self.topic} is created (ACL Create)"
        if created.refusals:
            text += f", though not at the first attempt: {'; '.join(created.refusals)}"
        return Result("create", Outcome.OK, text)

    @property
    def _config(self) -> dict[str, str]:
        return build_config(self._copies.min_in_sync_replicas)

    async def check_id(self) -> str:
        """Read the topic's id."""
        topic = await self.admin.describe()
        return f"the topic has the id {parse_topic_id(self.topic, topic.topic_id)} (ACL Describe)"

    async def check_alteration(self) -> Result | str:
        """Complete the settings as the operator does. Then set one to the value that it has, to test the right."""
        assert self.creation is not None, "this check builds on the creation"
        sent = self.creation.result().config
        with suppress(LogRefused):  # The check of the settings reports that they can't be read.
            self._refusals = await complete_topic(
                self.admin.alter,
                self.admin.describe_config,
                self._config,
                reported=await self.admin.describe_config(),
                replication_factor=await self._count_copies(),
                sent=sent,
                refusals=(LogRefused,),
            )
        name = TIMESTAMP_TYPE if TIMESTAMP_TYPE in sent else CLEANUP_POLICY  # some services fix the latter at creation
        try:
            await self.admin.alter({name: sent[name]})
        except LogRefused as error:
            text = f"{error}; otherwise you must maintain the topic's settings yourself"
            return Result("alter", Outcome.WARNING, text)
        return "Kafka accepts changes of the settings (ACL AlterConfigs)"

    async def check_settings(self) -> Result:
        """Judge the settings that the topic has now."""
        known = await self._read_known_config()
        return settings.judge_settings(self.topic, known, copies=self._copies, refusals=self._refusals)

    async def check_copies(self) -> Result:
        """Judge the replication factor and `min.insync.replicas`."""
        factor, known = await self._count_copies(), await self._read_known_config()
        return settings.judge_copies(self._copies, replication_factor=factor, known=known)

    async def _count_copies(self) -> int:
        topic = await self.admin.describe()
        return min(len(partition.replicas) for partition in topic.partitions.values())

    async def _read_known_config(self) -> KnownConfig:
        return merge_declared(await self.admin.describe_config(), self.declared)
