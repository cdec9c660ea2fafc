"""Describes many topics with few requests: two for the descriptions, and two to each leader for the offsets.

Unlike `Partition`, this module does not confirm an answer (ADR 57). Use it only to find topics that need a closer look.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from confluent_kafka.admin import ResourceType

from sharedlogkv.kafka.admin.queries import Boundary, Config, read_configs, read_offsets
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.metadata import Metadata
from sharedlogkv.kafka.cluster.produce import PARTITION

OVERVIEW_LIMIT: Final = 100
"""The most topics in one request. Their settings take about 200 kB, and tens of milliseconds to decode."""


async def describe_topics(
    brokers: Brokers, connection: BrokerConnection, names: Sequence[str]
) -> dict[str, tuple[Metadata, Config]]:
    """Return the metadata and the settings of each topic that this broker shows without an error."""
    listed = await connection.describe_all(names, with_operations=True)
    brokers.check_cluster(connection, listed[0])
    brokers.believe(listed[0])
    shown = {name: metadata for name, metadata in zip(names, listed, strict=True) if metadata.error_code == 0}
    configs = await read_configs(connection, ResourceType.TOPIC, list(shown)) if shown else {}
    return {name: (shown[name], config) for name, (code, _, config) in configs.items() if code == 0 and name in shown}


async def find_offsets(
    brokers: Brokers, topics: Mapping[str, Metadata], *, timeout_seconds: float
) -> dict[str, tuple[int, int]]:
    """Return the first offset and the high watermark of each topic whose leader tells them in time."""
    epochs_by_leader: dict[Address, dict[str, int]] = {}
    for name, metadata in topics.items():
        if (partition := metadata.partitions.get(PARTITION)) and (leader := metadata.brokers.get(partition.leader_id)):
            epochs_by_leader.setdefault(leader, {})[name] = partition.leader_epoch
    offsets: dict[str, tuple[int, int]] = {}

    async def ask(leader: Address, epochs: Mapping[str, int]) -> None:
        with suppress(ConnectionError, TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                connection = await brokers.shared_link(leader).connection()
                firsts = await read_offsets(connection, epochs, PARTITION, Boundary.BEGINNING)
                ends = await read_offsets(connection, epochs, PARTITION, Boundary.HIGH_WATERMARK)
            for name in epochs:
                (first_code, first), (end_code, end) = firsts[name], ends[name]
                if first_code == end_code == 0:
                    offsets[name] = first, end

    await asyncio.gather(*(ask(leader, epochs) for leader, epochs in epochs_by_leader.items()))
    return offsets
