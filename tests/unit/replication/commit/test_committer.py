"""A leader's batches: group commit, conditions, repeated requests, heartbeats and resignations."""

import asyncio
from collections.abc import Sequence
from typing import cast

import pytest

from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    CLAIM_KEY,
    NUMBERING_KEY,
    BatchHeader,
    Claim,
    Resignation,
    decode_control_record,
)
from sharedlogkv_replica.core.records import Entry, Offset, Revision
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import (
    Get,
    Put,
    RequestId,
    RequestMismatch,
    Transaction,
    TransactionResult,
)
from sharedlogkv_replica.errors import LogUnavailable, NoLeader, RecordTooLarge, StoreFull
from sharedlogkv_replica.log.fenced_writer import FencedWriter
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.replica.transactions import (
    condition_failed,
    delete,
    deleted,
    if_absent,
    is_written,
    put,
    repeated,
    written,
)
from tests.unit.replication.committer_bench import bench, keys_in, records_in


@pytest.mark.asyncio
async def test_a_replica_that_does_not_lead_writes_nothing() -> None:
    async with bench() as made:
        with pytest.raises(NoLeader):
            await made.write(put(b"a", b"1"))
        assert keys_in(made.broker) == []


@pytest.mark.asyncio
async def test_concurrent_writes_share_one_batch_with_one_batch_header() -> None:
    async with bench() as made:
        term = await made.take_over()
        results = await asyncio.gather(*(made.write(put(b"key-%d" % n, b"v")) for n in range(3)))
        assert results == [written(2), written(3), written(4)]
        assert keys_in(made.broker) == [CLAIM_KEY, BATCH_HEADER_KEY, NUMBERING_KEY, b"key-0", b"key-1", b"key-2"]
        batch_header = decode_control_record(BATCH_HEADER_KEY, records_in(made.broker)[1][2])
        assert batch_header == BatchHeader(term, 1, 4, Revision(4))
        assert [rev for _, _, _, rev in records_in(made.broker)[3:]] == [b"2", b"3", b"4"]


@pytest.mark.asyncio
async def test_the_map_of_the_leader_contains_every_answered_write() -> None:
    async with bench() as made:
        await made.take_over()
        for number in range(50):
            result = await made.write(put(b"key", b"%d" % number))
            assert is_written(result)
            found = made.follower.state.store.get(b"key")
            assert found is not None
            assert (revision_of(found[0]), found[1]) == (result.revision, b"%d" % number)


@pytest.mark.asyncio
async def test_foreign_records_are_applied_in_the_order_of_the_log() -> None:
    async with bench() as made:
        await made.take_over()
        made.broker.append([Entry(b"key", b"foreign"), Entry(b"other", b"foreign")])
        await made.write(put(b"key", b"ours"))
        await eventually(lambda: made.follower.state.position == made.broker.end)
        values = {key: value for key, (_, value) in made.follower.state.store.scan(b"", None)}
        assert values == {b"key": b"ours", b"other": b"foreign"}


@pytest.mark.asyncio
async def test_writes_that_exceed_one_batch_are_split_into_several() -> None:
    async with bench() as made:
        await made.take_over()
        large = made.committer.queue.batch_limit_bytes * 6 // 10
        results = await asyncio.gather(*(made.write(put(b"%d" % n, bytes(large))) for n in range(3)))
        assert all(is_written(result) for result in results)
        assert made.committer.queue.counters.batches == 3


@pytest.mark.asyncio
async def test_only_one_of_several_concurrent_creations_of_a_key_succeeds() -> None:
    async with bench() as made:
        await made.take_over()
        creations = [Transaction((Put(b"k", b"%d" % n),), (if_absent(b"k"),), (Get(b"k"),)) for n in range(10)]
        results = await asyncio.gather(*map(made.write, creations))
        failed = TransactionResult(Revision(2), succeeded=False, results=([(b"k", b"2", b"0")],))
        assert results == [written(2)] + [failed] * 9


@pytest.mark.asyncio
async def test_with_a_lease_a_failed_condition_is_answered_at_once() -> None:
    async with bench() as made:
        await made.take_over()
        result = await made.write(put(b"k", b"1"))
        assert is_written(result)
        end = made.broker.end
        failed = condition_failed(result.revision)
        assert await made.write(put(b"k", b"2", if_absent(b"k"))) == failed
        assert made.broker.end == end


@pytest.mark.asyncio
async def test_without_a_lease_a_failed_condition_is_answered_after_the_next_batch() -> None:
    async with bench() as made:
        await made.take_over()
        result = await made.write(put(b"k", b"1"))
        made.callbacks.has_lease = False
        end = made.broker.end
        failed = await made.write(put(b"k", b"2", if_absent(b"k")))
        assert is_written(result)
        assert failed == condition_failed(result.revision)
        assert made.broker.end == end + 1


@pytest.mark.asyncio
async def test_a_repeated_request_is_written_once_and_gets_the_first_result() -> None:
    async with bench() as made:
        await made.take_over()
        request = RequestId("id", "print")
        first = await made.write(put(b"k", b"1", request=request))
        assert is_written(first)
        assert await made.write(put(b"k", b"1", request=request)) == repeated(first.revision)
        other = RequestId("id", "another")
        assert await made.write(put(b"k", b"2", request=other)) == RequestMismatch()
        assert keys_in(made.broker).count(b"k") == 1


@pytest.mark.asyncio
async def test_a_request_whose_condition_failed_is_not_carried_out_when_the_condition_holds_later() -> None:
    async with bench() as made:
        await made.take_over()
        creation = put(b"k", b"2", if_absent(b"k"), request=RequestId("id", "print"))
        assert await made.write(put(b"k", b"1")) == written(2)
        assert await made.write(creation) == condition_failed(2)
        assert await made.write(delete(b"k")) == deleted(3)
        assert await made.write(creation) == repeated(2, succeeded=False)


@pytest.mark.asyncio
async def test_a_full_idempotency_window_refuses_only_new_requests() -> None:
    async with bench(window=IdempotencyWindow(max_requests=1)) as made:
        await made.take_over()
        request = RequestId("id", "print")
        first = await made.write(put(b"k", b"1", request=request))
        assert is_written(first)
        await eventually(lambda: made.window.is_full)
        assert await made.write(put(b"k", b"1", request=request)) == repeated(first.revision)
        with pytest.raises(LogUnavailable, match="retry later"):
            await made.write(put(b"k", b"1", request=RequestId("other", "print")))


@pytest.mark.asyncio
async def test_a_heartbeat_is_a_batch_header_and_needs_no_started_term() -> None:
    async with bench() as made:
        term = await made.claim()
        made.committer.standbys = ("b", "c")
        made.committer.send_heartbeat(term)
        await eventually(lambda: made.callbacks.committed == 1)
        batch_header = decode_control_record(BATCH_HEADER_KEY, records_in(made.broker)[1][2])
        assert batch_header == BatchHeader(term, 1, 1, Revision(1), standbys=("b", "c"))


@pytest.mark.asyncio
async def test_a_resignation_is_appended_and_reported() -> None:
    async with bench() as made:
        term = await made.take_over()
        made.committer.end_term("the leadership was transferred")
        resign = Resignation(term, Claim(made.callbacks.claimed[0].producer, "me", "", 3000), "successor")
        made.committer.resign(resign)
        await eventually(lambda: made.callbacks.resigned == [None])
        assert decode_control_record(CLAIM_KEY, records_in(made.broker)[-1][2]) == resign


@pytest.mark.asyncio
async def test_a_record_above_the_batch_limit_is_refused_at_once() -> None:
    async with bench() as made:
        await made.take_over()
        with pytest.raises(RecordTooLarge):
            await made.write(put(b"k", bytes(100_000)))


@pytest.mark.asyncio
async def test_a_record_that_the_log_refuses_as_too_large_is_not_sent_again() -> None:
    async with bench() as made:
        await made.take_over()
        await made.write(put(b"k", b"1"))
        made.callbacks.has_lease = False  # so the failed condition waits for a batch
        made.broker.batch_limit_bytes = 3_000
        small, large = made.write(put(b"k", b"2", if_absent(b"k"))), made.write(put(b"k", bytes(5_000)))
        with pytest.raises(RecordTooLarge):
            await large
        assert small.done()


@pytest.mark.asyncio
@pytest.mark.parametrize("needs_term", [True, False], ids=["Leader", "Leaderless"])
async def test_a_full_store_refuses_new_keys_until_a_key_is_deleted(needs_term: bool) -> None:
    async with bench(needs_term=needs_term) as made:
        if needs_term:
            await made.take_over()
        made.follower.state.store.max_bytes = 1_000
        writes = [made.write(put(b"key-%d" % n, b"v")) for n in range(5)]  # one batch
        results = await asyncio.gather(*writes, return_exceptions=True)
        assert all(is_written(result) for result in results[:3])
        assert [type(result) for result in results[3:]] == [StoreFull, StoreFull]
        await eventually(lambda: len(made.follower.state.store) == 3)
        with pytest.raises(StoreFull, match="has 918 bytes, and the write would add 306"):
            await made.write(put(b"key-3", b"v"))
        await made.write(delete(b"key-0"))
        await eventually(lambda: len(made.follower.state.store) == 2)
        await made.write(put(b"key-3", b"v"))
        counters = made.committer.queue.counters
        assert (counters.written, counters.store_full) == (5, 3)


def test_a_single_client_never_waits_for_the_commit_delay() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        async with bench() as made:
            term = await made.take_over()
            began = loop.time()
            for number in range(20):
                if number % 3 == 0:
                    made.committer.send_heartbeat(term)
                await made.write(put(b"k", b"%d" % number))
            assert loop.time() == began

    virtual_time.run(main())


class SlowWriter:
    """A writer that appends after ten turns of the event loop."""

    def __init__(self, producer: FencedWriter) -> None:
        self.writer = producer
        self.appended_ms = 0

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        """Append after ten turns."""
        for _ in range(10):
            await asyncio.sleep(0)
        return await self.writer.append(entries, timeout_seconds=timeout_seconds)


@pytest.mark.asyncio
async def test_clients_that_write_again_after_each_answer_share_one_batch() -> None:
    async with bench() as made:
        await made.take_over()
        writer = SlowWriter(cast(FencedWriter, made.committer._fenced_writer))
        made.committer._fenced_writer = cast(FencedWriter, writer)

        async def write_twenty(number: int) -> None:
            for _ in range(5 * (number % 2)):
                await asyncio.sleep(0)  # these clients begin while a batch is in flight
            for _ in range(20):
                await made.write(put(b"%d" % number, b"1"))

        await asyncio.gather(*map(write_twenty, range(8)))
        assert made.committer.queue.counters.written == 160
        assert made.committer.queue.counters.batches <= 25, "two alternating half-full batches would make 40"


@pytest.mark.asyncio
async def test_a_write_is_answered_and_then_applied_in_one_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    async with bench() as made:
        await made.take_over()
        append, events = made.committer._append, []

        async def append_and_mark_next_turn(batch: object) -> Offset:
            first = await append(batch)
            asyncio.get_running_loop().call_soon(lambda: events.append(("next turn", len(made.follower.state.store))))
            return first

        def note_state(_: object) -> None:
            events.append(("callback", len(made.follower.state.store)))

        monkeypatch.setattr(made.committer, "_append", append_and_mark_next_turn)
        made.write(put(b"a", b"1")).add_done_callback(note_state)
        await eventually(lambda: len(events) == 2)
        assert events == [("callback", 0), ("next turn", 1)]
