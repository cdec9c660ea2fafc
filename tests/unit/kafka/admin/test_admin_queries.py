"""ListOffsets, against the codecs that kio generates from Kafka's own schemas."""

import asyncio
import importlib
import io
from datetime import timedelta

import pytest
from kio.schema.errors import ErrorCode
from kio.serial import entity_reader, entity_writer

from sharedlogkv.kafka.admin.queries import LIST_OFFSETS_KEY, LIST_OFFSETS_VERSIONS, Boundary, read_offset
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from tests.support.log.virtual_cluster import FIRST, Wire, frame


@pytest.mark.asyncio
@pytest.mark.parametrize("version", LIST_OFFSETS_VERSIONS)
async def test_each_version_of_list_offsets_has_kafkas_layout(version):
    schema, wire = importlib.import_module(f"kio.schema.list_offsets.v{version}"), Wire()
    connection = BrokerConnection(FIRST, wire.channel)
    connection.versions = {LIST_OFFSETS_KEY: (0, version)}
    offset = asyncio.create_task(read_offset(connection, "topic", 2, Boundary.LAST_STABLE, epoch=9))
    await asyncio.sleep(0)
    sent = wire.requests[0][4:]
    header, header_bytes = entity_reader(schema.ListOffsetsRequest.__header_schema__)(sent, 0)
    request, body_bytes = entity_reader(schema.ListOffsetsRequest)(sent, header_bytes)
    [asked] = request.topics[0].partitions
    assert (header.request_api_version, request.isolation_level, header_bytes + body_bytes) == (version, 1, len(sent))
    assert (asked.partition_index, asked.timestamp, getattr(asked, "current_leader_epoch", 9)) == (2, -1, 9)

    found = schema.response.ListOffsetsPartitionResponse(partition_index=2, error_code=ErrorCode.none, offset=7)
    topic, answer = schema.response.ListOffsetsTopicResponse(name="topic", partitions=(found,)), io.BytesIO()
    response = schema.ListOffsetsResponse(throttle_time=timedelta(), topics=(topic,))
    entity_writer(schema.ListOffsetsResponse)(answer, response)
    wire.channel.data_received(frame(header.correlation_id.to_bytes(4) + answer.getvalue()))
    assert await offset == 7
