"""Tests for the rules of `SharedLog`. Each implementation runs all of them on its own `LogSite`.

A subclass of `LogContract` that defines the fixture `site` gets all tests.
"""

import asyncio
import itertools
import time
from contextlib import aclosing

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.keys import is_reserved
from sharedlogkv_replica.core.reads.token import Token, parse_token
from sharedlogkv_replica.core.records import BARRIER, START, Entry, LogRecord, Offset, Origin, Position, Revision
from sharedlogkv_replica.errors import (
    LogRefused,
    LogReplaced,
    LogTruncated,
    LogUnavailable,
    OutcomeUnknown,
    RecordTooLarge,
)
from sharedlogkv_replica.log.base import batch_bound_bytes
from tests.support.log.encrypted import PREAMBLE_RECORDS
from tests.support.log.site import (
    DEADLINE_SECONDS,
    LogSite,
    TransactionSite,
    append,
    as_records,
    numbered,
    opened,
    read_origins,
    read_to,
)

KEYS = st.binary(min_size=1, max_size=40).filter(lambda key: not is_reserved(key))
ENTRIES = st.lists(st.builds(Entry, KEYS, st.none() | st.binary(max_size=100)), min_size=1, max_size=20)
OPERATIONS = st.lists(
    st.tuples(st.sampled_from(["first", "second", "produce", "commit", "abort"]), ENTRIES), max_size=8
)


class LogContract:
    """The tests. `site` is a fixture of the subclass."""

    @pytest.mark.asyncio
    async def test_a_new_log_has_at_most_a_preamble(self, site: LogSite) -> None:
        log = await opened(site)
        assert await log.end() == (0 if log.keyring is None else PREAMBLE_RECORDS)

    @pytest.mark.asyncio
    async def test_open_and_identify_return_the_same_id(self, site: LogSite) -> None:
        log = site.handle()
        description = await log.open()
        assert description.log_id == await log.identify()
        token = Token(description.log_id, Revision(0))
        assert parse_token(str(token)) == token
        assert description.tombstone_seconds > 0
        assert description.batch_limit_bytes > 1000

    @pytest.mark.asyncio
    async def test_an_appended_batch_is_read_back_in_order_with_consecutive_offsets(self, site: LogSite) -> None:
        log = await opened(site)
        entries = numbered(500)
        first = await append(log, *entries)
        assert await read_to(log, Position(first + 500)) == as_records(first, entries)

    @pytest.mark.asyncio
    async def test_a_scan_beside_a_read_has_all_records_with_their_times(self, site: LogSite) -> None:
        log, times_ms = await opened(site), [time.time_ns() // 1_000_000]
        start = await log.end()
        for entries in (numbered(3), numbered(2)):
            await append(log, *entries)
            times_ms.append(time.time_ns() // 1_000_000)
        scanned: list[tuple[LogRecord, Origin]] = []
        async with aclosing(log.read(START)) as reading, aclosing(log.scan(start)) as scanning:
            await anext(reading)
            while len(scanned) < 5:
                batch = await asyncio.wait_for(anext(scanning), DEADLINE_SECONDS)
                scanned += zip(batch.records, batch.origins, strict=True)
        assert [record for record, _ in scanned] == await read_to(log, Position(start + 5))
        assert all(times_ms[0] <= origin.logged_ms <= times_ms[1] for _, origin in scanned[:3])
        assert all(times_ms[1] <= origin.logged_ms <= times_ms[2] for _, origin in scanned[3:])
        async with aclosing(log.scan(Position(start + 4))) as scanning:
            batch = await asyncio.wait_for(anext(scanning), DEADLINE_SECONDS)
        assert list(zip(batch.records, batch.origins, strict=True)) == scanned[4:]

    @pytest.mark.asyncio
    async def test_each_record_is_read_with_its_user_and_time(self, site: LogSite) -> None:
        log, restored = await opened(site), Entry(b"d", b"", b"3", b"ada", 1234)
        await append(log, Entry(b"a", b"", b"1", b"ada"), Entry(b"b", None, None, "zoë".encode()), Entry(b"c", b""))
        last = await append(log, restored)
        origins = await read_origins(log, Position(last - 2), Position(last + 1))
        assert [origin.user for origin in origins] == ["zoë", "", "ada"]
        assert [origin.time_ms for origin in origins] == [origins[0].logged_ms, origins[0].logged_ms, 1234]
        assert origins[2].logged_ms >= origins[0].logged_ms > 1234

    @pytest.mark.asyncio
    async def test_batches_are_read_back_in_the_order_of_their_appends(self, site: LogSite) -> None:
        log = await opened(site)
        expected: list[LogRecord] = []
        for number in range(20):
            entries = numbered(number % 3 + 1, f"batch-{number}")
            expected += as_records(await append(log, *entries), entries)
        assert await read_to(log, await log.end()) == expected

    @pytest.mark.asyncio
    async def test_an_empty_value_and_no_value_stay_different(self, site: LogSite) -> None:
        log = await opened(site)
        entries = [Entry(b"empty", b""), Entry(b"deleted", None)]
        first = await append(log, *entries)
        assert await read_to(log, Position(first + 2)) == as_records(first, entries)

    @pytest.mark.asyncio
    async def test_the_header_with_the_revision_is_read_back(self, site: LogSite) -> None:
        log = await opened(site)
        entries = [Entry(b"put", b"value", b"2"), Entry(b"put", b"", b"3 2 2"), Entry(b"put", None, b"4 2 2")]
        first = await append(log, *entries)
        assert await read_to(log, Position(first + 3)) == as_records(first, entries)

    @pytest.mark.asyncio
    async def test_keys_and_values_are_any_bytes(self, site: LogSite) -> None:
        log = await opened(site)
        entries = [Entry(bytes([byte]), bytes(range(byte + 1))) for byte in range(256)]
        entries += [BARRIER, Entry(b"\xff" * 4096, b"\x00" * 5000)]
        first = await append(log, *entries)
        assert await read_to(log, Position(first + len(entries))) == as_records(first, entries)

    @pytest.mark.asyncio
    async def test_a_value_of_one_mebibyte_is_accepted_if_the_limit_allows_it(self, site: LogSite) -> None:
        await site.recreate(batch_limit_bytes=1_100_000)
        log = site.handle()
        assert (await log.open()).batch_limit_bytes == 1_100_000
        entry = Entry(b"large", bytes(1 << 20))
        first = await append(log, entry)
        assert await read_to(log, Position(first + 1)) == [(first, b"large", entry.value, None)]

    @pytest.mark.asyncio
    async def test_a_batch_whose_size_bound_equals_the_limit_is_accepted(self, site: LogSite) -> None:
        await site.recreate(batch_limit_bytes=40_000)
        log = site.handle()
        description, entries = await log.open(), numbered(200)
        limit_bytes = description.batch_limit_bytes - (len(entries) + 1) * description.record_growth_bytes
        entries.append(Entry(b"filler", bytes(limit_bytes - batch_bound_bytes([*entries, Entry(b"filler", b"")]))))
        assert batch_bound_bytes(entries) == limit_bytes
        await append(log, *entries)

    @pytest.mark.asyncio
    async def test_a_batch_above_the_limit_is_refused_as_a_whole(self, site: LogSite) -> None:
        await site.recreate(batch_limit_bytes=20_000)
        log = await opened(site)
        with pytest.raises(RecordTooLarge):
            await append(log, Entry(b"small", b"1"), Entry(b"large", bytes(20_000)))
        first = await append(log, Entry(b"after", b"2"))
        assert await read_to(log, Position(first + 1)) == [(first, b"after", b"2", None)]
        assert log.counters.failed_appends["too_large"] == 1

    @pytest.mark.asyncio
    async def test_a_reader_starts_at_any_position(self, site: LogSite) -> None:
        log = await opened(site)
        entries = numbered(50)
        first = await append(log, *entries)
        start = Position(first + 17)
        assert await read_to(log, Position(first + 50), start=start) == as_records(first, entries)[17:]

    @pytest.mark.asyncio
    async def test_two_readers_see_the_same_records(self, site: LogSite) -> None:
        log, other = await opened(site), await opened(site)
        entries = numbered(10)
        first = await append(log, *entries)
        end = Position(first + 10)
        assert await read_to(log, end) == await read_to(other, end) == as_records(first, entries)

    @pytest.mark.asyncio
    async def test_the_end_is_above_every_acknowledged_record_of_any_writer(self, site: LogSite) -> None:
        log, other = await opened(site), await opened(site)
        for _ in range(20):
            offset = await append(log, Entry(b"key", b"value"))
            assert await other.end() > offset
        before = await other.end()
        await site.produce(numbered(3))
        assert await other.end() == before + 3

    @pytest.mark.asyncio
    async def test_a_waiting_reader_receives_new_records(self, site: LogSite) -> None:
        log, other = await opened(site), await opened(site)
        first = await append(other, Entry(b"first", b"1"))
        seen: list[LogRecord] = []
        async with asyncio.timeout(DEADLINE_SECONDS), aclosing(log.read(Position(first))) as reading:
            async for batch in reading:
                seen += batch.records
                if batch.records:
                    if len(seen) == 3:
                        break
                    await append(other, Entry(f"after-{len(seen)}".encode(), b"2"))
        assert [key for _, key, _, _ in seen] == [b"first", b"after-1", b"after-2"]

    @pytest.mark.asyncio
    async def test_the_position_passes_a_committed_transaction_and_its_marker(self, site: LogSite) -> None:
        log = await opened(site)
        first = await append(log, Entry(b"before", b"1"))
        await site.transact(numbered(3), commit=True)
        end = await log.end()
        assert end > first + 4, "the marker takes an offset"
        records = await read_to(log, end)
        assert records == [(first, b"before", b"1", None), *as_records(Offset(first + 1), numbered(3))]

    @pytest.mark.asyncio
    async def test_the_position_passes_an_aborted_transaction_without_its_records(self, site: LogSite) -> None:
        log = await opened(site)
        first = await append(log, Entry(b"before", b"1"))
        await site.transact(numbered(3), commit=False)
        end = await log.end()
        assert end > first + 1
        assert await read_to(log, end) == [(first, b"before", b"1", None)]
        last = await append(log, Entry(b"after", b"2"))
        assert await read_to(log, Position(last + 1), start=end) == [(last, b"after", b"2", None)]

    @pytest.mark.asyncio
    async def test_concurrent_writers_lose_no_record_and_keep_their_order(self, site: LogSite) -> None:
        logs = [await opened(site), await opened(site), await opened(site)]

        async def write(number: int) -> list[LogRecord]:
            written: list[LogRecord] = []
            for turn in range(30):
                entries = numbered(turn % 4 + 1, f"{number}-{turn}")
                written += as_records(await append(logs[number], *entries), entries)
            return written

        per_writer = await asyncio.gather(*(write(number) for number in range(3)))
        assert all(written == sorted(written) for written in per_writer)
        assert await read_to(logs[0], await logs[0].end()) == sorted(itertools.chain(*per_writer))

    @settings(max_examples=10, deadline=None, suppress_health_check=list(HealthCheck))
    @given(operations=OPERATIONS)
    @pytest.mark.asyncio
    async def test_any_sequence_of_operations_is_read_back(
        self, site: LogSite, operations: list[tuple[str, list[Entry]]]
    ) -> None:
        logs = {"first": await opened(site), "second": await opened(site)}
        start = await logs["first"].end()
        expected: list[LogRecord] = []
        for who, entries in operations:
            offset = Offset(await logs["second"].end())
            match who:
                case "first" | "second":
                    assert await append(logs[who], *entries) == offset
                case "produce":
                    await site.produce(entries)
                case _:
                    await site.transact(entries, commit=who == "commit")
            if who != "abort":
                expected += as_records(offset, entries)
        end = await logs["first"].end()
        assert await read_to(logs["first"], end, start=start) == expected
        assert await read_to(logs["second"], end, start=start) == expected
        for log in logs.values():
            await log.close()

    @pytest.mark.asyncio
    async def test_a_recreated_log_has_another_id(self, site: LogSite) -> None:
        log = await opened(site)
        before = await log.identify()
        await site.recreate()
        after = await log.identify()
        assert after is not None
        assert after != before

    @pytest.mark.asyncio
    async def test_a_deleted_log_has_no_id_and_is_refused(self, site: LogSite) -> None:
        log = await opened(site)
        await site.delete()
        assert await log.identify() is None
        with pytest.raises(LogRefused):
            await site.handle().open()

    @pytest.mark.asyncio
    async def test_a_handle_opens_only_the_log_with_the_expected_id(self, site: LogSite) -> None:
        log_id = (await site.handle().open()).log_id
        await site.handle(expected_id=log_id).open()
        await site.recreate()
        with pytest.raises(LogReplaced, match=log_id):
            await site.handle(expected_id=log_id).open()

    @pytest.mark.asyncio
    async def test_a_handle_stays_bound_to_the_first_id_that_it_opened(self, site: LogSite) -> None:
        log = site.handle()
        log_id = (await log.open()).log_id
        assert (await log.open()).log_id == log_id
        await site.recreate()
        for _ in range(2):
            with pytest.raises(LogReplaced, match=log_id):
                await log.open()

    @pytest.mark.asyncio
    async def test_a_failed_open_does_not_bind_the_handle(self, site: LogSite) -> None:
        log = site.handle()
        await site.delete()
        with pytest.raises(LogRefused):
            await log.open()
        await site.recreate()
        assert (await log.open()).log_id == await log.identify()

    @pytest.mark.asyncio
    async def test_after_an_append_to_a_shorter_new_log_all_calls_fail_until_the_log_is_opened_again(
        self, site: LogSite
    ) -> None:
        """Kafka accepts the first batch, at an offset that the old log had already acknowledged."""
        log = await opened(site)
        await append(log, *numbered(10))
        await site.recreate()
        with pytest.raises((OutcomeUnknown, LogUnavailable), match="created again") as first:
            await append(log, *numbered(1))
        for _ in range(2):
            with pytest.raises(LogTruncated, match="created again"):
                await log.identify()
            with pytest.raises(LogTruncated, match="created again"):
                await log.end()
            with pytest.raises(LogUnavailable, match=r"opened .*again"):
                await append(log, *numbered(1))
            with pytest.raises(LogReplaced):
                await log.open()
        new = await opened(site)
        assert len(await read_to(new, await new.end())) == (1 if first.type is OutcomeUnknown else 0)

    @pytest.mark.asyncio
    async def test_reading_above_the_end_raises_truncation(self, site: LogSite) -> None:
        log = await opened(site)
        end = Position(await append(log, *numbered(10)) + 10)
        await site.recreate()
        with pytest.raises(LogTruncated):
            await read_to(await opened(site), Position(end + 1), start=end)

    @pytest.mark.asyncio
    async def test_reading_below_the_beginning_raises_truncation(self, site: LogSite) -> None:
        log = await opened(site)
        first = await append(log, *numbered(10))
        await site.delete_before(Position(first + 5))
        with pytest.raises(LogTruncated) as raised:
            await read_to(log, Position(first + 10), start=Position(first + 2))
        assert raised.type is LogTruncated, "the follower crashes on a class that it does not know"

    @pytest.mark.asyncio
    async def test_a_reader_that_may_skip_deleted_records_continues_at_the_new_beginning(self, site: LogSite) -> None:
        log = await opened(site)
        first = await append(log, *numbered(10))
        assert await log.beginning() == START
        await site.delete_before(Position(first + 5))
        assert await log.beginning() == first + 5
        async with aclosing(log.read_remaining(Position(first + 2), may_skip=lambda: True)) as reading:
            assert (await anext(reading)).position == first + 5
            assert (await anext(reading)).records[0] == as_records(first, numbered(10))[5]
        assert log.counters.deleted_unread_offsets == 3
        with pytest.raises(LogTruncated):  # the log ends before this position
            await anext(log.read_remaining(Position(first + 11), may_skip=lambda: True))

    @pytest.mark.asyncio
    async def test_reading_from_the_start_begins_at_the_first_record_that_is_left(self, site: LogSite) -> None:
        log = await opened(site)
        first = await append(log, *numbered(10))
        await site.delete_before(Position(first + 5))
        assert await read_to(log, Position(first + 10)) == as_records(first, numbered(10))[5:]

    @pytest.mark.asyncio
    async def test_closing_ends_a_waiting_reader_without_an_error(self, site: LogSite) -> None:
        log = await opened(site)
        offset = await append(log, Entry(b"key", b"value"))
        reached = asyncio.Event()

        async def follow() -> None:
            async with aclosing(log.read(START)) as reading:
                async for batch in reading:
                    if batch.position > offset:
                        reached.set()

        async with asyncio.timeout(DEADLINE_SECONDS):
            follower = asyncio.create_task(follow())
            await reached.wait()
            await log.close()
            await follower

    @pytest.mark.asyncio
    async def test_a_new_reader_can_begin_after_another_one_stopped_early(self, site: LogSite) -> None:
        log = await opened(site)
        first = await append(log, *numbered(10))
        for _ in range(3):
            assert await read_to(log, Position(first + 10)) == as_records(first, numbered(10))

    @pytest.mark.asyncio
    async def test_a_closed_handle_appends_nothing_and_can_be_closed_again(self, site: LogSite) -> None:
        log, other = await opened(site), await opened(site)
        await append(log, Entry(b"key", b"value"))
        end = await other.end()
        await log.close()
        await log.close()
        with pytest.raises(LogUnavailable):
            await append(log, Entry(b"key", b"value"))
        assert await other.end() == end

    @pytest.mark.asyncio
    async def test_a_cancelled_append_leaves_the_handle_usable(self, site: LogSite) -> None:
        log = await opened(site)
        for number in range(20):
            cancelled = asyncio.create_task(append(log, Entry(b"cancelled", str(number).encode())))
            for _ in range(number):
                await asyncio.sleep(0)
            cancelled.cancel()
            await asyncio.gather(cancelled, return_exceptions=True)
            await append(log, Entry(b"acknowledged", str(number).encode()))
        records = await read_to(log, await log.end())
        acknowledged = [int(value or b"") for _, key, value, _ in records if key == b"acknowledged"]
        assert acknowledged == list(range(20))
        newest = -1
        for _, key, value, _ in records:
            if key == b"acknowledged":
                newest = int(value or b"")
            elif key == b"cancelled":  # and not the barrier that fences it
                assert int(value or b"") == newest + 1, "a cancelled batch came after a later acknowledged one"

    @pytest.mark.asyncio
    async def test_appends_and_reads_are_counted(self, site: LogSite) -> None:
        start = await (await opened(site)).end()
        log = await opened(site)
        await append(log, *numbered(3))
        await append(log, *numbered(2))
        counters = log.counters
        assert (counters.appends, sum(counters.failed_appends.values())) == (2, 0)
        assert counters.appended_bytes > 0
        await read_to(log, await log.end(), start=start)
        assert counters.read_records == 5


class TransactionContract:
    """Tests for logs on which another program can leave a transaction open. `site` is a fixture of the subclass."""

    @pytest.mark.parametrize("commit", [True, False])
    @pytest.mark.asyncio
    async def test_readers_wait_before_an_open_transaction_until_it_ends(
        self, site: TransactionSite, commit: bool
    ) -> None:
        log = await opened(site)
        inside_at = Position(await append(log, Entry(b"before", b"1")) + 1)
        await site.begin_transaction([Entry(b"inside", b"2")])
        after = await append(log, Entry(b"after", b"3"))
        assert (await log.stable_end(), await log.end()) == (inside_at, after + 1)
        reading = asyncio.create_task(read_to(log, Position(after + 1)))
        assert [key for _, key, _, _ in await read_to(await opened(site), inside_at)] == [b"before"]
        assert not reading.done()
        await site.end_transaction(commit=commit)
        inside = [b"inside"] if commit else []
        assert [key for _, key, _, _ in await reading] == [b"before", *inside, b"after"]
        assert await log.stable_end() == await log.end()
