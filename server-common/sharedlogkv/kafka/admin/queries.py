"""Sends DescribeConfigs and ListOffsets on one connection. For one topic, an error raises `RequestFailed`.

Source: the Kafka protocol guide. aiokafka's request ListOffsets gives the leader's epoch a wrong size.
"""

import enum
import struct
from collections.abc import Mapping, Sequence
from typing import Final, TypeAlias

from aiokafka.protocol.admin import DescribeConfigsRequest
from aiokafka.protocol.offset import OffsetResponse_v2, OffsetResponse_v4
from confluent_kafka import KafkaError
from confluent_kafka.admin import ResourceType

from sharedlogkv.kafka.admin.errors import RequestFailed
from sharedlogkv.kafka.cluster.channel import encode_string
from sharedlogkv.kafka.cluster.connection import BrokerConnection

LIST_OFFSETS_KEY: Final = 2
LIST_OFFSETS_VERSIONS: Final = (5, 4, 3, 2)
_FIRST_VERSION_WITH_EPOCH: Final = 4
_CONSUMER_ID: Final = -1

Config: TypeAlias = Mapping[str, str | None]
"""Settings by name. A secret value is None."""


class Boundary(enum.Enum):
    """An offset of a partition. The value has the timestamp and the isolation level that ask for it."""

    BEGINNING = (-2, 0)
    HIGH_WATERMARK = (-1, 0)
    LAST_STABLE = (-1, 1)


async def read_offset(connection: BrokerConnection, topic: str, number: int, boundary: Boundary, *, epoch: int) -> int:
    """Return an offset of the partition `number`. The broker answers only if it leads in this `epoch` (KIP-320)."""
    code, offset = (await read_offsets(connection, {topic: epoch}, number, boundary))[topic]
    _check(connection, code)
    return offset


async def read_offsets(
    connection: BrokerConnection, epochs: Mapping[str, int], number: int, boundary: Boundary
) -> dict[str, tuple[int, int]]:
    """Return the error code and the offset for each topic. `epochs` has the leader epochs by topic."""
    version = connection.choose_version("ListOffsets", LIST_OFFSETS_KEY, LIST_OFFSETS_VERSIONS)
    has_epoch = version >= _FIRST_VERSION_WITH_EPOCH
    timestamp, isolation_level = boundary.value
    body = struct.pack(">ibi", _CONSUMER_ID, isolation_level, len(epochs))
    for topic, epoch in epochs.items():
        body += encode_string(topic) + struct.pack(">ii", 1, number)
        body += struct.pack(">iq", epoch, timestamp) if has_epoch else struct.pack(">q", timestamp)

    def parse(answer: bytes) -> dict[str, tuple[int, int]]:
        response = (OffsetResponse_v4 if has_epoch else OffsetResponse_v2).decode(answer)
        connection.note_pause(response.throttle_time_ms / 1000)
        found = {topic: (code, offset) for topic, [(_, code, _, offset, *_)] in response.topics}
        if found.keys() != epochs.keys():
            raise ValueError("the answer has other topics")
        return found

    return connection.parse(parse, await connection.channel.send(LIST_OFFSETS_KEY, version, body))


async def read_config(connection: BrokerConnection, kind: ResourceType, name: str) -> Config:
    """Return all settings of a topic, or of this broker."""
    [(code, detail, config)] = (await read_configs(connection, kind, [name])).values()
    _check(connection, code, detail)
    return config


async def read_configs(
    connection: BrokerConnection, kind: ResourceType, names: Sequence[str]
) -> dict[str, tuple[int, str | None, Config]]:
    """Return the error code, the error's message and the settings for each name."""
    response = await connection.ask(DescribeConfigsRequest([(kind.value, name, None) for name in names]))
    found: dict[str, tuple[int, str | None, Config]] = {
        name: (code, detail, {key: value for key, value, *_ in entries or () if key})
        for code, detail, _, name, entries in response.resources or ()
    }
    if len(found) != len(names):
        raise ConnectionError(f"the answer of {connection} does not fit the request")
    return found


def _check(connection: BrokerConnection, code: int, detail: str | None = None) -> None:
    if code == KafkaError.TOPIC_AUTHORIZATION_FAILED:
        connection.distrust()
    if code != 0:
        raise RequestFailed(code, detail)
