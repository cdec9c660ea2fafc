"""The reader's requests against a real Kafka, in each of their versions."""

import pytest

from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.handshake import connect
from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.kafka.log import parse_location
from sharedlogkv_replica.log.kafka.read.fetch_codec import Fetch
from sharedlogkv_replica.log.kafka.read.fetch_requests import (
    EPOCH_END_KEY,
    FETCH_KEY,
    FETCH_VERSIONS,
    BrokerError,
    find_epoch_end,
    send_fetch,
)
from tests.support.log.record_batches import decode_all


@pytest.mark.asyncio
async def test_a_broker_understands_each_version(site):
    await site.produce([Entry(b"a", b"1"), Entry(b"b", b"2")])
    brokers = Brokers(parse_location(f"kafka://{site.cluster.bootstrap_servers}/{site.topic}").bootstrap, connect)
    try:
        address, epoch = await Partition(brokers, site.topic).find_leader()
        connection = await brokers.shared_link(address).connection()
        for version in FETCH_VERSIONS:
            connection.versions = {FETCH_KEY: (version, version)}
            fetched = await send_fetch(connection, site.topic, Fetch(1, 1000, 30), epoch=epoch, zone="")
            [batch] = decode_all(fetched.data, start=1)
            assert (batch.records, fetched.end) == ([(1, b"b", b"2", None)], 2)
        for version in (2, 3):
            connection.versions = {EPOCH_END_KEY: (version, version)}
            assert await find_epoch_end(connection, site.topic, epoch, current_epoch=epoch) == 2
            assert await find_epoch_end(connection, site.topic, epoch + 1, current_epoch=epoch) == -1
            with pytest.raises(BrokerError, match="UNKNOWN_LEADER_EPOCH"):
                await find_epoch_end(connection, site.topic, epoch, current_epoch=epoch + 1)
    finally:
        await brokers.close()
