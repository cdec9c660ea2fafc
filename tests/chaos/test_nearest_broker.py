"""Reading from the broker in the replica's zone. This needs three brokers, like the chaos runs."""

import asyncio
import os
import re
from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import aclosing

import pytest

from sharedlogkv_replica.core.records import START, Batch, Entry
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from tests.support.eventually import eventually
from tests.support.log.kafka import KafkaCluster, KafkaSite
from tools.commands import run
from tools.environment import Environment
from tools.testbed import layout

pytestmark = [pytest.mark.faults, pytest.mark.timeout(600), pytest.mark.asyncio]

VALUE_BYTES = 500_000
WAIT_SECONDS = 60.0


def received_bytes() -> Counter[str]:
    """Return the bytes that the open connections of this process have received, by IP address of the sender."""
    sockets = run("ss", "--tcp", "--info", "--numeric", "--processes", "--oneline", timeout_seconds=WAIT_SECONDS)
    received: Counter[str] = Counter()
    for address, count in re.findall(rf"([\d.]+):\d+ +users:.*pid={os.getpid()},.*bytes_received:(\d+)", sockets):
        received[address] += int(count)
    return received


def is_in_sync(topic: str) -> bool:
    """Return True if each broker reports three in-sync replicas.

    One answer is not enough, because a broker that was cut off still reports the state before the cut.
    """
    addresses = (f"{layout.broker_ip(number)}:{layout.KAFKA_PORT}" for number in (1, 2, 3))
    return all(KafkaCluster(address).in_sync(topic) == 3 for address in addresses)


async def append_and_read(log: KafkaLog, batches: AsyncGenerator[Batch, None]) -> str:
    """Append a large record and read it. Return the IP address of the broker that has delivered it."""
    before = received_bytes()
    offset = await log.append([Entry(b"key", bytes(VALUE_BYTES))], timeout_seconds=WAIT_SECONDS)
    async with asyncio.timeout(WAIT_SECONDS):
        while (await anext(batches)).position <= offset:
            pass
    [(address, _)] = (received_bytes() - before).most_common(1)
    return address


async def test_the_broker_in_the_zone_delivers_the_records_while_it_is_in_sync(
    environment: Environment, kafka_cluster: KafkaCluster
) -> None:
    assert environment.testbed, "this cuts brokers off, so it needs a testbed with `--brokers 3`"
    site = KafkaSite(kafka_cluster, replication_factor=3)
    await site.create()
    leader = kafka_cluster.leader(site.topic)
    near = leader % 3 + 1
    log = site.keep(KafkaLog(parse_location(site.url), zone=layout.zone(near)))
    try:
        await log.open()
        await log.append([Entry(b"key", b"all brokers copy the partition")], timeout_seconds=WAIT_SECONDS)
        async with aclosing(log.read(START)) as batches:
            # The leader delivers until the connection to the broker in the zone is open.
            senders: list[str] = []
            async with asyncio.timeout(WAIT_SECONDS):
                while senders[-3:] != [layout.broker_ip(near)] * 3:
                    senders.append(await append_and_read(log, batches))

            # The broker still answers the reader, but it has no new records.
            for other in {1, 2, 3} - {near}:
                run(environment.testbed, "fault", "cut", layout.broker_name(near), layout.broker_name(other))
            assert await append_and_read(log, batches) != layout.broker_ip(near)
    finally:
        run(environment.testbed, "fault", "heal", layout.broker_name(near))
        await eventually(lambda: is_in_sync(site.topic), timeout_seconds=WAIT_SECONDS, every_seconds=0.5)
        await site.close()
