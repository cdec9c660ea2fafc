"""Writing under a producer quota of a real broker."""

import asyncio
import uuid

import pytest

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from tests.support.log.fenced_contract import claim
from tests.support.log.kafka import KafkaSite
from tests.support.log.quotas import set_producer_quota
from tests.support.log.site import DEADLINE_SECONDS


@pytest.mark.asyncio
async def test_the_pause_of_a_quota_is_reported_and_holds_up_neither_heartbeats_nor_claims(site: KafkaSite) -> None:
    client_id = f"throttled-{uuid.uuid4().hex}"
    log = site.keep(KafkaLog(parse_location(site.url), client_id=client_id))
    await log.open()
    writer = log.fenced_writer()
    await claim(writer, "a")
    await set_producer_quota(parse_location(site.url).bootstrap[0], client_id, bytes_per_second=100)
    async with asyncio.timeout(DEADLINE_SECONDS):
        while not log.counters.quota_throttled_appends:  # the broker learns of the quota a little later
            await writer.append([Entry(b"large", bytes(100_000))], timeout_seconds=DEADLINE_SECONDS)
    assert log.throttle.until - log.throttle.since > 10
    resends = log.counters.resends
    for _ in range(5):
        await writer.append([Entry(b"heartbeat", b"")], timeout_seconds=DEADLINE_SECONDS)
    await claim(writer, "a")
    assert log.counters.resends - resends < 7  # on a paused connection, each of the seven batches would time out
