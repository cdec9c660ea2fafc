"""Writes of a leader after a lost acknowledgement, a lost term, a replaced log or a deadline."""

import asyncio
from collections.abc import Sequence
from typing import cast

import pytest

from sharedlogkv_replica.core.control_records import CLAIM_KEY, BatchHeader, encode_control_record, term_of
from sharedlogkv_replica.core.records import Entry, Offset, Revision
from sharedlogkv_replica.errors import LogUnavailable, NoLeader, OutcomeUnknown, RecordTooLarge
from sharedlogkv_replica.log.fenced_writer import FencedWriter
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.transactions import is_written, put, written
from tests.unit.replication.committer_bench import bench, keys_in


@pytest.mark.asyncio
async def test_without_an_acknowledgement_a_write_is_answered_once_the_log_shows_it() -> None:
    async with bench() as made:
        await made.take_over()
        made.broker.fault = Fault.RESPONSE_LOST
        write = made.write(put(b"k", b"1"))
        assert await write == written(2)
        assert keys_in(made.broker)[-1] == b"k"


@pytest.mark.asyncio
async def test_a_later_claim_shows_that_a_lost_batch_was_not_written() -> None:
    async with bench(timeout_seconds=60) as made, bench(made.broker) as successor:
        await made.take_over()
        made.broker.fault = Fault.REQUEST_LOST
        write = made.write(put(b"k", b"1"))
        await eventually(lambda: len(made.committer.in_doubt) == 1)
        made.broker.fault = None
        await successor.claim()
        with pytest.raises(NoLeader, match="nothing was written"):
            await write
        assert b"k" not in keys_in(made.broker)


@pytest.mark.asyncio
async def test_a_written_batch_whose_header_was_compacted_is_not_reported_as_unwritten() -> None:
    async with bench(timeout_seconds=60) as made:
        await made.take_over()
        made.broker.fault = Fault.REQUEST_LATE
        write = made.write(put(b"k", b"1"))
        await eventually(lambda: len(made.committer.in_doubt) == 1)
        made.broker.deliver_late()
        claim_offset = made.broker.append(made.build_claim(made.broker.next_epoch()))
        made.broker.append([encode_control_record(BatchHeader(term_of(claim_offset), 1, 0, Revision(2)))])
        made.broker.compact()
        with pytest.raises(OutcomeUnknown, match="does not show the outcome"):
            await write
        assert b"k" in keys_in(made.broker)


@pytest.mark.asyncio
async def test_after_a_new_claim_the_failure_of_the_last_term_refuses_no_writes() -> None:
    async with bench() as made:
        await made.take_over()
        made.broker.fault = Fault.RESPONSE_LOST
        made.write(put(b"k", b"1"))
        await eventually(lambda: made.callbacks.lost, timeout_seconds=60)
        made.broker.fault = None
        await made.take_over()
        made.broker.fault = Fault.UNREACHABLE
        first = made.write(put(b"k", b"2"))
        await eventually(lambda: made.committer.in_flight is not None)
        second = made.write(put(b"k", b"3"))
        made.broker.fault = None
        assert is_written(await first)
        assert is_written(await second)


@pytest.mark.asyncio
async def test_the_outcome_of_a_sent_write_is_unknown_at_its_deadline() -> None:
    async with bench(timeout_seconds=0.1) as made:
        await made.take_over()
        made.broker.fault = Fault.REQUEST_LOST
        with pytest.raises(OutcomeUnknown):
            await made.write(put(b"k", b"1"))
        assert made.committer.queue.counters.unknown == 1


@pytest.mark.asyncio
async def test_a_write_that_was_not_sent_before_its_deadline_fails_with_log_unavailable() -> None:
    async with bench(timeout_seconds=0.1) as made:
        await made.take_over()
        made.broker.fault = Fault.REQUEST_LOST
        sent = made.write(put(b"k", b"1"))
        await eventually(lambda: len(made.committer.in_doubt) == 1)
        with pytest.raises(LogUnavailable, match="nothing was written"):
            await made.write(put(b"k", b"2"))
        with pytest.raises(OutcomeUnknown):
            await sent


@pytest.mark.asyncio
async def test_a_fenced_leader_writes_nothing() -> None:
    async with bench() as old, bench(old.broker) as new:
        await old.take_over()
        await new.claim()
        with pytest.raises(NoLeader):
            await old.write(put(b"k", b"zombie"))
        assert old.callbacks.lost == [True]
        assert b"k" not in keys_in(old.broker)


@pytest.mark.asyncio
async def test_a_suspended_leader_sends_nothing() -> None:
    async with bench(timeout_seconds=0.1) as made:
        await made.take_over()
        made.callbacks.can_append = False
        end = made.broker.end
        write = made.write(put(b"k", b"1"))
        await asyncio.sleep(0)
        made.committer.end_term("the process was suspended")
        with pytest.raises(NoLeader, match="the process was suspended"):
            await write
        assert made.broker.end == end


@pytest.mark.asyncio
async def test_writes_that_were_not_sent_fail_at_the_end_of_the_term() -> None:
    async with bench() as made:
        await made.take_over()
        write = made.write(put(b"k", b"1"))
        made.committer.end_term("the leadership was transferred")
        with pytest.raises(NoLeader, match="transferred; nothing was written"):
            await write
        late = made.write(put(b"k", b"2"))
        assert late.done(), "a write after the end of the term does not wait for its deadline"
        with pytest.raises(NoLeader, match="does not lead; nothing was written"):
            late.result()


class SlowRefusal:
    """A fenced writer that refuses every batch as too large, once the test says so."""

    def __init__(self) -> None:
        self.refuse = asyncio.Event()

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        """Refuse the batch, later."""
        await self.refuse.wait()
        raise RecordTooLarge(f"{len(entries)} records are too many")

    async def close(self) -> None:
        """Do nothing."""


@pytest.mark.asyncio
async def test_writes_of_a_too_large_batch_are_not_sent_again_after_the_end_of_the_term() -> None:
    async with bench() as made:
        await made.take_over()
        writer = SlowRefusal()
        made.committer._fenced_writer = cast(FencedWriter, writer)
        writes = [made.write(put(b"%d" % n, b"1")) for n in range(2)]
        await eventually(lambda: made.committer.in_flight is not None)
        made.committer.end_term("another replica leads")
        writer.refuse.set()
        for write in writes:
            with pytest.raises(NoLeader, match="nothing was written"):
                await write
        assert keys_in(made.broker) == [CLAIM_KEY]


@pytest.mark.asyncio
async def test_drain_returns_after_a_stop_during_a_claim() -> None:
    async with bench() as made:
        made.broker.fault = Fault.UNREACHABLE
        for _ in range(2):
            made.committer.claim(made.build_claim, open_producer_ids=())
        await eventually(lambda: made.committer.append_age_seconds)
    await asyncio.wait_for(made.committer.drain(), timeout=1)


@pytest.mark.asyncio
async def test_the_outcome_of_a_batch_is_unknown_if_the_log_was_replaced() -> None:
    async with bench(timeout_seconds=60) as made:
        await made.take_over()
        made.broker.fault = Fault.REQUEST_LOST
        write = made.write(put(b"k", b"1"))
        await eventually(lambda: len(made.committer.in_doubt) == 1)
        made.committer.map_lost()
        with pytest.raises(OutcomeUnknown, match="replaced"):
            await write
