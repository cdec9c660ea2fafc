"""The committer in the write mode `Leaderless`: batches, barriers, deadlines and overload."""

import asyncio

import pytest

from sharedlogkv_replica.core.records import BARRIER_KEY
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.errors import LogRefused, LogUnavailable, OutcomeUnknown, RecordTooLarge
from sharedlogkv_replica.replication.commit.plain_committer import BARRIER_TIMEOUT_SECONDS
from sharedlogkv_replica.replication.commit.write_queue import QueueLimits, WriteCounters
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, FaultyLog, MemoryBroker
from tests.support.replica import transactions
from tests.support.replica.transactions import is_written, written
from tests.unit.replication.committer_bench import bench, keys_in


def put(number: int, size: int = 5) -> Transaction:
    return transactions.put(b"key-%d" % number, bytes(size))


@pytest.mark.asyncio
async def test_concurrent_writes_share_a_batch_and_keep_their_order() -> None:
    async with bench(needs_term=False) as made:
        results = await asyncio.gather(*(made.write(put(n)) for n in range(100)))
        assert results == [written(n + 1) for n in range(100)]
        assert made.committer.queue.counters == WriteCounters(batches=1, written=100)
        assert keys_in(made.broker) == [b"key-%d" % n for n in range(100)]


@pytest.mark.asyncio
async def test_a_barrier_does_not_wait_for_the_test_of_the_fence() -> None:
    async with bench(needs_term=False) as made:
        await made.committer.barrier()
        assert not made.committer.fence_gate.is_open
        await made.write(put(1))
        assert made.committer.fence_gate.is_open


@pytest.mark.asyncio
async def test_a_batch_never_exceeds_the_limit_of_the_log() -> None:
    async with bench(MemoryBroker(batch_limit_bytes=3_000), needs_term=False) as made:
        made.committer.queue.batch_limit_bytes = 3_000
        results = await asyncio.gather(*(made.write(put(n, 800)) for n in range(6)))
        assert results == [written(n + 1) for n in range(6)]
        assert made.committer.queue.counters.batches >= 3


@pytest.mark.asyncio
async def test_a_log_that_accepts_less_than_it_has_reported_gets_smaller_batches() -> None:
    async with bench(MemoryBroker(batch_limit_bytes=300), needs_term=False) as made:
        writes = [made.write(put(n)) for n in range(40)]
        assert await asyncio.gather(*writes) == [written(n + 1) for n in range(40)]


@pytest.mark.asyncio
async def test_batches_soon_grow_again_after_a_record_that_was_too_large() -> None:
    async with bench(MemoryBroker(batch_limit_bytes=50_000), needs_term=False) as made:
        writes = [made.write(put(n, 60_000 if n == 250 else 5)) for n in range(500)]
        results = await asyncio.gather(*writes, return_exceptions=True)
        assert [type(result) for result in results if not is_written(result)] == [RecordTooLarge]
        before = made.committer.queue.counters.batches
        await asyncio.gather(*(made.write(put(n)) for n in range(5_000)))
        assert made.committer.queue.counters.batches - before < 60


@pytest.mark.asyncio
async def test_a_lowered_batch_limit_fails_only_the_writes_above_it() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.UNREACHABLE
        first = made.write(put(0))
        await eventually(lambda: not made.committer.queue)
        large, small = made.write(put(1, 5_000)), made.write(put(2))
        made.committer.queue.batch_limit_bytes = 3_000
        made.broker.fault = None
        assert await first == written(1)
        with pytest.raises(RecordTooLarge):
            await large
        assert await small == written(2)


@pytest.mark.asyncio
async def test_in_an_outage_one_batch_tests_the_log_and_other_writes_are_refused_at_once() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.UNREACHABLE
        with pytest.raises(LogUnavailable):
            await made.write(put(0))
        await eventually(lambda: made.committer.in_flight is None, timeout_seconds=60)
        probe = made.write(put(1))
        await eventually(lambda: made.committer.in_flight is not None)
        refused = made.write(put(2))
        assert refused.done()
        assert isinstance(refused.exception(), LogUnavailable)
        assert isinstance(made.committer.barrier().exception(), LogUnavailable)
        made.broker.fault = None
        assert await probe == written(1)
        assert await made.write(put(3)) == written(2)


@pytest.mark.asyncio
async def test_in_an_outage_other_writes_are_refused_at_once_during_the_test_of_the_fence(monkeypatch) -> None:
    tests: asyncio.Queue[asyncio.Future[None]] = asyncio.Queue()

    async def check_fence(*_: object, **__: object) -> None:
        tests.put_nowait(result := asyncio.get_running_loop().create_future())
        await result

    monkeypatch.setattr(FaultyLog, "check_fence", check_fence)
    async with bench(needs_term=False) as made:
        first = made.write(put(0))
        (await tests.get()).set_exception(LogUnavailable("no broker"))
        with pytest.raises(LogUnavailable):
            await first
        probe = made.write(put(1))
        second_test = await tests.get()
        assert isinstance(made.write(put(2)).exception(), LogUnavailable)
        second_test.set_result(None)
        assert await probe == written(1)


@pytest.mark.asyncio
async def test_a_write_that_is_too_large_for_the_log_does_not_count_as_an_outage() -> None:
    async with bench(MemoryBroker(batch_limit_bytes=3_000), needs_term=False) as made:
        with pytest.raises(RecordTooLarge):
            await made.write(put(0, 5_000))
        made.broker.fault = Fault.UNREACHABLE
        first = made.write(put(1))
        await eventually(lambda: made.committer.in_flight is not None)
        second = made.write(put(2))
        made.broker.fault = None
        assert (await first, await second) == (written(1), written(2))


@pytest.mark.asyncio
async def test_at_the_deadline_only_a_sent_write_has_an_unknown_outcome() -> None:
    async with bench(needs_term=False, timeout_seconds=0.1) as made:
        made.broker.fault = Fault.RESPONSE_LOST
        sent = made.write(put(0))
        await eventually(lambda: made.broker.end == 1)
        waiting = made.write(put(1))
        made.broker.fault = Fault.UNREACHABLE
        with pytest.raises(OutcomeUnknown):
            await sent
        with pytest.raises(LogUnavailable, match="nothing was written"):
            await waiting
        counters = made.committer.queue.counters
        assert (counters.unknown, counters.unavailable) == (1, 1)


@pytest.mark.asyncio
async def test_a_full_queue_refuses_writes_with_the_number_of_waiting_writes() -> None:
    async with bench(needs_term=False, timeout_seconds=60, limits=QueueLimits(writes=10)) as made:
        made.broker.fault = Fault.UNREACHABLE
        waiting = [made.write(put(n)) for n in range(10)]
        with pytest.raises(LogUnavailable, match="10 writes"):
            await made.write(put(10))
        made.broker.fault = None
        assert await asyncio.gather(*waiting) == [written(n + 1) for n in range(10)]


@pytest.mark.asyncio
async def test_writes_that_have_expired_make_room_in_the_queue() -> None:
    async with bench(needs_term=False, timeout_seconds=1, limits=QueueLimits(writes=2)) as made:
        made.broker.fault = Fault.UNREACHABLE
        sent = made.write(put(0))
        await eventually(lambda: made.committer.in_flight is not None)
        expired = [made.write(put(n)) for n in (1, 2)]
        await asyncio.sleep(1.1)
        assert all(isinstance(write.exception(), LogUnavailable) for write in (sent, *expired))
        waiting = made.write(put(3))
        assert not waiting.done()
        made.broker.fault = None
        assert is_written(await waiting)
        assert b"key-1" not in keys_in(made.broker)


@pytest.mark.asyncio
async def test_a_write_that_the_log_refuses_fails_with_log_refused() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.WRITE_REFUSED
        with pytest.raises(LogRefused):
            await made.write(put(0))


@pytest.mark.asyncio
async def test_barriers_that_are_requested_together_share_one_record() -> None:
    async with bench(needs_term=False) as made:
        assert set(await asyncio.gather(*(made.committer.barrier() for _ in range(50)))) == {0}
        assert await made.committer.barrier() == 1
        assert made.committer.barriers == 51
        assert made.committer.queue.counters == WriteCounters(), "a barrier is not a write"
        assert keys_in(made.broker) == [BARRIER_KEY] * 2


@pytest.mark.asyncio
async def test_a_barrier_ends_with_the_next_batch_and_adds_no_record_to_writes() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.UNREACHABLE
        first = made.write(put(0))
        await eventually(lambda: made.committer.in_flight is not None)
        barrier, second = made.committer.barrier(), made.write(put(1))
        made.broker.fault = None
        assert (await first, await barrier, await second) == (written(1), 1, written(2))
        assert keys_in(made.broker) == [b"key-0", b"key-1"]


@pytest.mark.asyncio
async def test_a_barrier_fails_with_its_batch() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.WRITE_REFUSED
        with pytest.raises(LogRefused):
            await made.committer.barrier()


@pytest.mark.asyncio
async def test_a_barrier_survives_a_batch_that_is_too_large() -> None:
    async with bench(MemoryBroker(batch_limit_bytes=300), needs_term=False) as made:
        writes = [made.write(put(n)) for n in range(40)]
        assert await made.committer.barrier() >= 0
        assert len(await asyncio.gather(*writes)) == 40


@pytest.mark.asyncio
async def test_a_barrier_whose_answer_is_lost_delays_the_next_one_for_a_limited_time() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.RESPONSE_LOST
        began = asyncio.get_running_loop().time()
        with pytest.raises(OutcomeUnknown):
            await made.committer.barrier()
        assert asyncio.get_running_loop().time() - began == pytest.approx(BARRIER_TIMEOUT_SECONDS)
        made.broker.fault = None
        assert await made.committer.barrier() == 1


@pytest.mark.asyncio
async def test_a_barrier_in_flight_ends_when_the_committer_stops() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.REQUEST_LOST
        barrier = made.committer.barrier()
        await eventually(lambda: made.committer.in_flight is not None)
    assert isinstance(barrier.exception(), LogUnavailable)


@pytest.mark.asyncio
async def test_a_write_that_is_cancelled_before_it_is_sent_is_not_written() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.UNREACHABLE
        sent = made.write(put(0))
        await eventually(lambda: made.committer.in_flight is not None)
        cancelled, kept = made.write(put(1)), made.write(put(2))
        cancelled.cancel()
        made.broker.fault = None
        assert (await sent, await kept) == (written(1), written(2))
        assert keys_in(made.broker) == [b"key-0", b"key-2"]


@pytest.mark.asyncio
async def test_drain_returns_once_all_writes_are_acknowledged() -> None:
    async with bench(needs_term=False) as made:
        writes = [made.write(put(n)) for n in range(1_200)]
        await made.committer.drain()
        assert all(write.done() for write in writes)


@pytest.mark.asyncio
async def test_after_a_stop_only_sent_writes_have_an_unknown_outcome() -> None:
    async with bench(needs_term=False) as made:
        made.broker.fault = Fault.REQUEST_LOST
        sent = made.write(put(0))
        await eventually(lambda: made.committer.in_flight is not None)
        waiting = made.write(put(1))
    late = made.write(put(2))
    assert isinstance(sent.exception(), OutcomeUnknown)
    assert isinstance(waiting.exception(), LogUnavailable)
    assert isinstance(late.exception(), LogUnavailable)


@pytest.mark.asyncio
async def test_the_outcome_of_a_write_is_unknown_if_the_log_is_replaced() -> None:
    async with bench(needs_term=False) as made:
        await made.write(put(0))
        await made.write(put(1))
        await eventually(lambda: made.follower.state.position == 2)
        made.broker.fault = Fault.UNREACHABLE
        write = made.write(put(2))
        await eventually(lambda: made.committer.in_flight is not None)
        made.broker.recreate()
        made.broker.fault = None
        with pytest.raises(OutcomeUnknown):
            await write


@pytest.mark.asyncio
async def test_no_write_is_sent_while_the_log_is_not_followed() -> None:
    async with bench(needs_term=False) as made:
        await made.write(put(0))
        made.broker.recreate()
        await eventually(lambda: not made.follower.state.follows_log, timeout_seconds=60)
        with pytest.raises(LogUnavailable):
            await made.write(put(1))
        assert keys_in(made.broker) == []
