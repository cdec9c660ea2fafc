"""The log in memory: the contract of every log, and the faults of the test broker."""

import asyncio
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.records import START, Entry, Position
from sharedlogkv_replica.errors import LogRefused, LogTruncated, LogUnavailable, OutcomeUnknown
from sharedlogkv_replica.log.memory import COMPACT_FROM_RECORDS, COMPACTION_STEP_RECORDS, MemoryLog, MemoryPartition
from tests.support.log.contract import LogContract, TransactionContract
from tests.support.log.memory import SHORT_SECONDS, Fault, MemorySite
from tests.support.log.site import append, numbered, opened, read_to


@pytest_asyncio.fixture(name="site")
async def _site() -> AsyncIterator[MemorySite]:
    site = MemorySite()
    yield site
    await site.close()


class TestMemoryLog(LogContract):
    """The contract, on memory."""


class TestMemoryTransactions(TransactionContract):
    """The contract of open transactions, on the test broker."""


@pytest.mark.asyncio
async def test_calls_with_a_deadline_fail_while_the_broker_is_unreachable(site: MemorySite) -> None:
    log = await opened(site)
    site.broker.fault = Fault.UNREACHABLE
    for query in (log.open, log.end, log.identify):
        with pytest.raises(LogUnavailable):
            await query()
    with pytest.raises(LogUnavailable):
        await log.append(numbered(1), timeout_seconds=SHORT_SECONDS)
    site.broker.fault = None
    assert await log.end() == 0
    assert (log.counters.failed_appends["unavailable"], log.counters.query_failures) == (1, 3)


@pytest.mark.asyncio
async def test_an_append_waits_for_an_unreachable_broker_until_its_deadline(site: MemorySite) -> None:
    log = await opened(site)
    site.broker.fault = Fault.UNREACHABLE
    waiting = asyncio.create_task(append(log, *numbered(1)))
    await asyncio.sleep(0)
    assert not waiting.done()
    site.broker.fault = None
    assert await waiting == 0


@pytest.mark.asyncio
async def test_a_reader_waits_during_an_outage_and_continues_at_its_position(site: MemorySite) -> None:
    log = await opened(site)
    await append(log, *numbered(2))
    site.broker.fault = Fault.UNREACHABLE
    reading = asyncio.create_task(read_to(log, Position(3)))
    site.broker.append(numbered(1, "meanwhile"))
    await asyncio.sleep(0)
    assert not reading.done()
    site.broker.fault = None
    assert [key for _, key, _, _ in await reading] == [b"key-0", b"key-1", b"meanwhile-0"]


@pytest.mark.parametrize(("fault", "written"), [(Fault.REQUEST_LOST, 0), (Fault.RESPONSE_LOST, 1)])
@pytest.mark.asyncio
async def test_the_outcome_is_unknown_after_a_lost_request_and_after_a_lost_response(
    site: MemorySite, fault: Fault, written: int
) -> None:
    log = await opened(site)
    site.broker.fault = fault
    with pytest.raises(OutcomeUnknown):
        await log.append(numbered(1), timeout_seconds=SHORT_SECONDS)
    assert await log.end() == written


@pytest.mark.asyncio
async def test_a_refused_write_is_not_written(site: MemorySite) -> None:
    log = await opened(site)
    site.broker.fault = Fault.WRITE_REFUSED
    with pytest.raises(LogRefused):
        await append(log, *numbered(1))
    assert await log.end() == 0


@pytest.mark.asyncio
async def test_a_log_that_lost_acknowledged_records_can_be_used_after_it_was_opened_again(site: MemorySite) -> None:
    log = await opened(site)
    await append(log, *numbered(10))
    site.broker.lose_from(Position(4))
    with pytest.raises(OutcomeUnknown, match="lost records"):
        await append(log, Entry(b"a", b"1"))
    with pytest.raises(LogTruncated):
        await log.identify()
    with pytest.raises(LogTruncated):
        await log.end()
    with pytest.raises(LogUnavailable):
        await append(log, Entry(b"b", b"1"))
    await log.open()
    assert (await log.identify(), await log.end()) == (site.broker.log_id, 5)
    assert await append(log, Entry(b"c", b"1")) == 5
    assert [key for _, key, _, _ in await read_to(log, Position(6))][4:] == [b"a", b"c"]


@pytest.mark.asyncio
async def test_reading_a_deleted_log_is_refused(site: MemorySite) -> None:
    log = await opened(site)
    site.broker.delete()
    with pytest.raises(LogRefused):
        await read_to(log, Position(1))


@pytest.mark.asyncio
async def test_compaction_keeps_the_newest_record_of_each_key_at_its_offset(site: MemorySite) -> None:
    log = await opened(site)
    await append(log, Entry(b"a", b"1"), Entry(b"b", b"1"), Entry(b"a", b"2"), Entry(b"c", None))
    site.broker.compact()
    assert await read_to(log, Position(4)) == [
        (1, b"b", b"1", None),
        (2, b"a", b"2", None),
        (3, b"c", None, None),
    ]


@pytest.mark.asyncio
async def test_compaction_drops_a_deletion_after_the_tombstone_time() -> None:
    now_ms = 1_000_000
    partition = MemoryPartition(tombstone_seconds=10, now_ms=lambda: now_ms)
    log = MemoryLog(partition)
    await append(log, Entry(b"a", None), Entry(b"b", b"1"))
    now_ms += 10_000
    partition.compact()
    assert await read_to(log, Position(2), start=START) == [(1, b"b", b"1", None)]


@pytest.mark.asyncio
async def test_overwriting_one_key_takes_a_bounded_amount_of_memory() -> None:
    partition = MemoryPartition()
    log = MemoryLog(partition)
    for _ in range(1_100):
        partition.append(Entry(b"same", b"value") for _ in range(100))
    end = await log.end()
    assert end == 110_000
    assert len(await read_to(log, end)) < 100_000


def test_a_compaction_takes_several_appends_and_keeps_their_records() -> None:
    partition = MemoryPartition()
    partition.append([Entry(b"key", b"")] * COMPACT_FROM_RECORDS)
    assert partition.fetch(START).records[0][0] == 0
    later = numbered(COMPACT_FROM_RECORDS // COMPACTION_STEP_RECORDS)
    for entry in later:
        partition.append([entry])
    assert [key for _, key, _, _ in partition.fetch(START).records] == [b"key", *(entry.key for entry in later)]
