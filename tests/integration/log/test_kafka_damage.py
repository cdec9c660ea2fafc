"""A byte that was damaged on its way from the broker, with librdkafka's mock broker."""

import asyncio
from contextlib import aclosing

import pytest
from confluent_kafka import Producer

from sharedlogkv_replica.core.records import START
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from tests.support.tcp_proxy import tcp_proxy

HOST = "127.0.0.1"
TOPIC = "damaged"
RECORDS = 10


@pytest.mark.asyncio
async def test_a_byte_that_is_damaged_on_its_way_loses_no_record() -> None:
    producer = Producer({"test.mock.num.brokers": 1, "linger.ms": 50, "log_level": 0})
    (broker,) = producer.list_topics(timeout=5).brokers.values()
    keys = [b"key-%d" % number for number in range(RECORDS)]
    for key in keys:
        producer.produce(TOPIC, key=key, value=b"value-of-" + key, partition=0)
    producer.flush(10)
    async with tcp_proxy() as proxy:
        port = await proxy.port_to(HOST, broker.port)
        proxy.replace_port(HOST, broker.port, port)
        proxy.damage(b"value-of-key-3")
        log = KafkaLog(parse_location(f"kafka://{HOST}:{port}/{TOPIC}"))
        read: list[bytes | None] = []
        async with asyncio.timeout(30), aclosing(log.read(START)) as batches:
            async for batch in batches:
                read += [key for _, key, _, _ in batch.records]
                if batch.position == RECORDS:
                    break
        await log.close()
    assert proxy.damaged_answers == 1
    assert read == keys
    assert log.counters.undecodable_records == 0
    assert log.counters.read_errors > 0
