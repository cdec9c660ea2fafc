"""Our requests Produce and Metadata have the same bytes as in aiokafka and kio."""

import asyncio
import datetime
import importlib
import io
import uuid

import pytest
from aiokafka.protocol import produce as reference
from kio.serial import entity_writer

from sharedlogkv.kafka.cluster.connection import BrokerConnection, RequestUnsupported
from sharedlogkv.kafka.cluster.metadata import (
    METADATA_VERSIONS,
    NO_TOPIC_ID,
    Metadata,
    PartitionMetadata,
    build_metadata,
    parse_metadata,
)
from sharedlogkv.kafka.cluster.produce import NEWEST_VERSION, OLDEST_VERSION
from tests.support.log.virtual_cluster import FIRST, Wire, frame
from tests.support.virtual_time import in_virtual_time


async def exchange(request, answer, version):
    """Return the bytes of a request, and its result for this answer."""
    wire = Wire()
    connection = BrokerConnection(FIRST, wire.channel)
    connection.versions = dict.fromkeys(range(64), (version, version))
    asyncio.get_running_loop().call_soon(wire.channel.data_received, frame(b"\0\0\0\1" + answer))
    result = await request(connection)
    return wire.requests[0], result


def produce(connection):
    return connection.produce("topic", b"batch")


def describe(connection):
    return connection.describe("topic")


def build_produced(version, partition=0):
    fields = (partition, 47, 1 << 40, 1234, *([5] if version >= 5 else []))
    return getattr(reference, f"ProduceResponse_v{version}")([("topic", [fields])], 1500).encode()


def build_described(version):
    kio = importlib.import_module(f"kio.schema.metadata.v{version}.response")
    is_new = version >= 10
    partition = kio.MetadataResponsePartition(
        error_code=kio.ErrorCode.none,
        partition_index=0,
        leader_id=2,
        replica_nodes=(2, 3),
        isr_nodes=(2,),
        **({"leader_epoch": 9, "offline_replicas": (3,)} if is_new else {}),
    )
    extra = {"topic_id": uuid.UUID("fb" * 16), "topic_authorized_operations": 8} if is_new else {}
    topic = kio.MetadataResponseTopic(error_code=kio.ErrorCode.none, name="topic", partitions=(partition,), **extra)
    broker = kio.MetadataResponseBroker(node_id=2, host=FIRST.host, port=FIRST.port, rack="b")
    answer = kio.MetadataResponse(throttle_time=datetime.timedelta(seconds=1), brokers=(broker,), topics=(topic,))
    return encode(answer)


def encode(message):
    """Return a message of kio, after the tagged fields of its header."""
    buffer = io.BytesIO()
    entity_writer(type(message))(buffer, message)
    return b"\0" * message.__flexible__ + buffer.getvalue()


@pytest.mark.parametrize("version", range(OLDEST_VERSION, NEWEST_VERSION + 1))
@in_virtual_time
async def test_produce_has_the_bytes_of_aiokafka(version):
    request = getattr(reference, f"ProduceRequest_v{version}")(None, -1, 2250, [("topic", [(0, b"batch")])])
    expected = frame(request.build_request_header(correlation_id=1, client_id="mé").encode() + request.encode())
    assert await exchange(produce, build_produced(version), version) == (expected, (47, 1 << 40, 1234, 1.5))


@pytest.mark.parametrize("answer", [build_produced(7, partition=1), build_produced(3)[:-1], b"\xff" * 40, b""])
@in_virtual_time
async def test_no_other_message_passes_for_the_answer_to_a_batch(answer):
    with pytest.raises(ConnectionError, match="malformed"):
        await exchange(produce, answer, 7)


@pytest.mark.parametrize("version", METADATA_VERSIONS)
def test_metadata_has_the_bytes_of_kio_and_creates_no_topic(version):
    kio, is_new = importlib.import_module(f"kio.schema.metadata.v{version}.request"), version >= 10
    topic = kio.MetadataRequestTopic(name="topic", **({"topic_id": None} if is_new else {}))
    flags = {"include_topic_authorized_operations": True} if is_new else {}
    flags |= {"include_cluster_authorized_operations": False} if version == 10 else {}
    request = kio.MetadataRequest(topics=(topic,), allow_auto_topic_creation=False, **flags)
    assert build_metadata(version, "topic", with_operations=True) == encode(request)
    epoch, topic_id, operations = (9, "-_v7-_v7-_v7-_v7-_v7-w", 8) if is_new else (-1, NO_TOPIC_ID, 0)
    expected = Metadata({2: FIRST}, {0: PartitionMetadata(2, epoch, (2, 3), (2,))}, 0, topic_id, operations, {2: "b"})
    assert parse_metadata(version, ["topic"], build_described(version)) == ([expected], 1000)
    assert [expected.find_leader_rack(partition) for partition in (0, 1)] == ["b", ""]


@pytest.mark.parametrize("version", [4, 12])
@in_virtual_time
async def test_damaged_metadata_raises_only_connection_errors(version):
    answer = build_described(version)
    damaged = [answer[:at] + byte + answer[at + 1 :] for at in range(len(answer)) for byte in (b"", b"\0", b"\xff")]
    results = await asyncio.gather(*(exchange(describe, each, version) for each in damaged), return_exceptions=True)
    assert set(map(type, results)) == {tuple, ConnectionError}


@in_virtual_time
async def test_a_request_without_a_common_version_is_named():
    with pytest.raises(RequestUnsupported, match="first:9092 offers no version of the request FindCoordinator"):
        await exchange(lambda connection: connection.find_coordinator("id"), b"", 99)
