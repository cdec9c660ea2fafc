"""Sends DescribeConfigs and ListOffsets on one connection. An error in the answer raises `RequestFailed`.

Source: the Kafka protocol guide. aiokafka's request ListOffsets gives the leader's epoch a wrong size.
"""

import enum
import struct
from typing import Final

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


class Boundary(enum.Enum):
    """An offset of a partition. The value has the timestamp and the isolation level that ask for it."""

    BEGINNING = (-2, 0)
    HIGH_WATERMARK = (-1, 0)
    LAST_STABLE = (-1, 1)


async def read_offset(connection: BrokerConnection, topic: str, number: int, boundary: Boundary, *, epoch: int) -> int:
    """Return an offset of the partition `number`. The broker answers only if it leads in this `epoch` (KIP-320)."""
    version = connection.choose_version("ListOffsets", LIST_OFFSETS_KEY, LIST_OFFSETS_VERSIONS)
    has_epoch = version >= _FIRST_VERSION_WITH_EPOCH
    timestamp, isolation_level = boundary.value
    body = struct.pack(">ibi", _CONSUMER_ID, isolation_level, 1) + encode_string(topic) + struct.pack(">ii", 1, number)
    body += struct.pack(">iq", epoch, timestamp) if has_epoch else struct.pack(">q", timestamp)

    def parse(answer: bytes) -> int:
        response = (OffsetResponse_v4 if has_epoch else OffsetResponse_v2).decode(answer)
        connection.note_pause(response.throttle_time_ms / 1000)
        [(_, [(_, code, _, offset, *_)])] = response.topics
        _check(connection, code)
        return int(offset)

    return connection.parse(parse, await connection.channel.send(LIST_OFFSETS_KEY, version, body))


async def read_config(connection: BrokerConnection, kind: ResourceType, name: str) -> dict[str, str | None]:
    """Return all settings of a topic, or of this broker. A secret value is None."""
    response = await connection.ask(DescribeConfigsRequest([(kind.value, name, None)]))
    if len(response.resources or ()) != 1:
        raise ConnectionError(f"the answer of {connection} does not fit the request")
    [(code, detail, _, _, entries)] = response.resources
    _check(connection, code, detail)
    return {key: value for key, value, *_ in entries or () if key}


def _check(connection: BrokerConnection, code: int, detail: str | None = None) -> None:
    if code == KafkaError.TOPIC_AUTHORIZATION_FAILED:
        connection.distrust()
    if code != 0:
        raise RequestFailed(code, detail)
