"""Encodes the request Metadata, and decodes its answer.

aiokafka ends at version 5. The versions 10 to 12 add the topic's id (KIP-516), the leader's epoch (KIP-320) and our
rights (KIP-430). Source: the Kafka protocol guide, "Metadata API".
"""

import base64
import io
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from aiokafka.protocol.metadata import MetadataRequest_v4, MetadataResponse_v4
from aiokafka.protocol.types import Boolean, CompactArray, CompactString, Int16, Int32, Int64, Schema, TaggedFields

from sharedlogkv.kafka.cluster.address import Address

METADATA_KEY: Final = 3
METADATA_VERSIONS: Final = (12, 11, 10, 4)
"""The versions that this module knows, the best first. Version 4 serves to tell that a broker is too old."""

NO_TOPIC_ID: Final = "AAAAAAAAAAAAAAAAAAAAAA"
NO_EPOCH: Final = -1


@dataclass(frozen=True, slots=True)
class PartitionMetadata:
    """A partition. Brokers are named by their ids. `leader_id` is -1 if there is no leader."""

    leader_id: int
    leader_epoch: int = NO_EPOCH
    replicas: Sequence[int] = ()
    in_sync: Sequence[int] = ()


@dataclass(frozen=True, slots=True)
class Metadata:
    """A broker's answer about the cluster and one topic.

    Attributes:
        brokers: the addresses of the live brokers, by id.
        partitions: the topic's partitions, by number.
        error_code: Kafka's error code for the topic.
        topic_id: in the URL-safe base64 that Kafka's tools print; `NO_TOPIC_ID` if the broker has no ids.
        operations: a bit for the code of each ACL operation that we may use on the topic; 0 if they are not known.
        racks: `broker.rack` of the brokers that have one, by id. It is empty if no topic was asked for.
        cluster_id: None if the broker names none. Some services name a different one in each answer.
    """

    brokers: Mapping[int, Address]
    partitions: Mapping[int, PartitionMetadata]
    error_code: int = 0
    topic_id: str = NO_TOPIC_ID
    operations: int = 0
    racks: Mapping[int, str] = field(default_factory=dict)
    cluster_id: str | None = None

    def find_leader_rack(self, partition: int) -> str:
        """Return the rack of the broker that leads a partition; empty if it has none, or if no broker leads."""
        found = self.partitions.get(partition)
        return "" if found is None else self.racks.get(found.leader_id, "")


_STRING: Final = CompactString("utf-8")
_UUID: Final = Schema(("high", Int64), ("low", Int64))
_IDS: Final = CompactArray(Int32)
_TAGS: Final = ("tags", TaggedFields)
_NO_TAGS: Final = b"\0"

_ASKED_TOPICS: Final = CompactArray(("id", _UUID), ("name", _STRING), _TAGS)
_PARTITIONS: Final = CompactArray(
    ("error_code", Int16),
    ("number", Int32),
    ("leader_id", Int32),
    ("leader_epoch", Int32),
    ("replicas", _IDS),
    ("in_sync", _IDS),
    ("offline", _IDS),
    _TAGS,
)
_TOPICS: Final = CompactArray(
    ("error_code", Int16),
    ("name", _STRING),
    ("id", _UUID),
    ("is_internal", Boolean),
    ("partitions", _PARTITIONS),
    ("operations", Int32),
    _TAGS,
)
_ANSWER: Final = Schema(
    ("header_tags", TaggedFields),
    ("throttle_time_ms", Int32),
    ("brokers", CompactArray(("id", Int32), ("host", _STRING), ("port", Int32), ("rack", _STRING), _TAGS)),
    ("cluster_id", _STRING),
    ("controller_id", Int32),
    ("topics", _TOPICS),
)


def build_metadata(version: int, *topics: str, with_operations: bool) -> bytes:
    """Return the request's body. It never lets the broker create a missing topic."""
    if version == 4:
        return bytes(MetadataRequest_v4(topics=topics, allow_auto_topic_creation=False).encode())
    may_create = with_cluster_operations = False
    flags = [may_create, with_cluster_operations, with_operations] if version == 10 else [may_create, with_operations]
    return b"".join([_NO_TAGS, _ASKED_TOPICS.encode([((0, 0), name, {}) for name in topics]), bytes(flags), _NO_TAGS])


def parse_metadata(version: int, topics: Sequence[str], answer: bytes) -> tuple[list[Metadata], int]:
    """Return the metadata of each topic, or of the brokers alone; and the pause in ms that a quota demands."""
    schema = MetadataResponse_v4.SCHEMA if version == 4 else _ANSWER
    *_, pause_ms, nodes, cluster_id, _, listed = schema.decode(io.BytesIO(answer))
    brokers = {node_id: Address(host, port) for node_id, host, port, *_ in nodes if host and 0 < port < 1 << 16}
    if not topics:
        return [Metadata(brokers, {}, cluster_id=cluster_id)], pause_ms
    parse = _parse_old_topic if version == 4 else _parse_topic
    found = {fields[1]: parse(brokers, fields) for fields in listed}
    if not found.keys() >= set(topics):
        raise ValueError("the answer lacks a topic")
    racks = {node_id: rack for node_id, _, _, rack, *_ in nodes if rack}
    return [replace(found[topic], racks=racks, cluster_id=cluster_id) for topic in topics], pause_ms


def _parse_topic(brokers: Mapping[int, Address], fields: Sequence[Any]) -> Metadata:
    code, _, uuid, _, listed, operations, _ = fields
    partitions = {
        number: PartitionMetadata(leader_id, epoch, tuple(replicas), tuple(in_sync))
        for _, number, leader_id, epoch, replicas, in_sync, *_ in listed or ()
    }
    topic_id = base64.urlsafe_b64encode(_UUID.encode(uuid)).decode().rstrip("=")
    return Metadata(brokers, partitions, code, topic_id, max(0, operations))


def _parse_old_topic(brokers: Mapping[int, Address], fields: Sequence[Any]) -> Metadata:
    code, _, _, listed = fields
    partitions = {
        number: PartitionMetadata(leader_id, NO_EPOCH, tuple(replicas), tuple(in_sync))
        for _, number, leader_id, replicas, in_sync in listed or ()
    }
    return Metadata(brokers, partitions, code)
