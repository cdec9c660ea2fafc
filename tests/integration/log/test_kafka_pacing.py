"""A leader's reader on a real Kafka: it rests while the records are its own, and loses none."""

from contextlib import aclosing

import pytest

from sharedlogkv_replica.core.records import START, Entry, Position
from sharedlogkv_replica.log import own_batches
from tests.support.background import in_background
from tests.support.eventually import eventually
from tests.support.log.fenced_contract import claim
from tests.support.log.kafka import KafkaSite
from tests.support.log.site import DEADLINE_SECONDS, opened


@pytest.mark.asyncio
async def test_a_resting_reader_wakes_for_a_foreign_record(site: KafkaSite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_batches, "REST_SECONDS", 10 * DEADLINE_SECONDS)
    log = await opened(site)
    writer = log.fenced_writer()
    end = (await claim(writer)).offset + 1
    log.own_batches.announce(Position(end))  # so the claim counts as own, and the reader rests after it
    offsets: list[int] = []

    async def read() -> None:
        async with aclosing(log.read(START)) as batches:
            async for batch in batches:
                offsets.extend(offset for offset, _, _, _ in batch.records)

    async def append_own() -> None:
        nonlocal end
        end += 1
        log.own_batches.announce(Position(end))
        assert await writer.append([Entry(b"own", b"v")], timeout_seconds=DEADLINE_SECONDS) == end - 1

    async with in_background(read):
        try:
            await eventually(lambda: len(offsets) == end, timeout_seconds=DEADLINE_SECONDS)
            read_before_rest = len(offsets)
            for _ in range(20):
                await append_own()
            await site.produce([Entry(b"foreign", b"v")])
            assert len(offsets) == read_before_rest
            assert await log.end() == end + 1
            await eventually(lambda: len(offsets) > end, timeout_seconds=DEADLINE_SECONDS)
        finally:
            log.own_batches.withdraw()
    assert offsets == list(range(end + 1))
