"""Reads that wait for an offset or a revision."""

import asyncio
import gc
import sys

import pytest

from sharedlogkv_replica.core.records import START, Offset, Position
from sharedlogkv_replica.errors import LogReplaced, WaitTimeout
from sharedlogkv_replica.replication.state.waiters import RELEASED_PER_TURN, Waiters
from tests.support.eventually import eventually
from tests.unit.replication.state.map_position import MapPosition

pytestmark = pytest.mark.asyncio


async def test_a_batch_releases_only_the_reads_below_its_position() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    early = waiters.wait(Offset(4), timeout_seconds=60)
    late = waiters.wait(Offset(5), timeout_seconds=60)
    store.position = Position(5)
    waiters.release()
    await early
    assert not late.done()
    store.position = Position(6)
    waiters.release()
    await late
    await eventually(lambda: len(waiters) == 0)


async def test_a_read_of_an_applied_offset_does_not_wait() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    store.position = Position(5)
    waiters.release()
    assert waiters.wait(Offset(4), timeout_seconds=60).done()
    assert not waiters.wait(Offset(5), timeout_seconds=60).done()


async def test_a_read_may_begin_to_wait_before_its_offset_is_known() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    read = waiters.begin(timeout_seconds=60)
    store.position = Position(5)
    waiters.release()
    assert len(waiters) == 1
    waiters.set_target(read, Offset(5))
    assert not read.done()
    store.position = Position(6)
    waiters.release()
    await read


async def test_reads_are_released_in_small_groups_in_the_order_of_their_offsets() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    latest_first = [waiters.wait(Offset(n), timeout_seconds=60) for n in reversed(range(3 * RELEASED_PER_TURN))]
    store.position = Position(3 * RELEASED_PER_TURN)
    waiters.release()
    for turn in (1, 2, 3):
        released = turn * RELEASED_PER_TURN
        assert [read.done() for read in reversed(latest_first)] == [n < released for n in range(len(latest_first))]
        await asyncio.sleep(0)
    await eventually(lambda: len(waiters) == 0)


async def test_a_release_includes_positions_reached_meanwhile() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    reads = [waiters.wait(Offset(n), timeout_seconds=60) for n in range(2 * RELEASED_PER_TURN)]
    store.position = Position(RELEASED_PER_TURN + 1)
    waiters.release()
    store.position = Position(2 * RELEASED_PER_TURN)
    waiters.release()
    await asyncio.gather(*reads)


async def test_a_wait_times_out_with_the_offset_of_the_map() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    store.position = Position(3)
    waiters.release()
    with pytest.raises(WaitTimeout, match=r"the map, at offset 2, did not get as far .* within 0\.01 s"):
        await waiters.wait(Offset(9), timeout_seconds=0.01)
    assert len(waiters) == 0


async def test_a_dropped_map_ends_all_waits() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    store.position = Position(3)
    waiters.release()
    reads = [waiters.wait(Offset(n), timeout_seconds=60) for n in range(3, 6)]
    store.position = START
    waiters.fail_all(LogReplaced("gone"))
    for read in reads:
        with pytest.raises(LogReplaced, match="gone"):
            await read
    assert not waiters.wait(Offset(0), timeout_seconds=60).done()


async def test_expired_waits_are_removed_from_the_heap() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    for _ in range(5):
        reads = [waiters.wait(Offset(10**9), timeout_seconds=0.001) for _ in range(1000)]
        results = await asyncio.gather(*reads, return_exceptions=True)
        assert all(isinstance(result, WaitTimeout) for result in results)
    assert len(waiters) == 0
    assert waiters.heap_size <= 2048


async def test_a_cancelled_wait_is_forgotten() -> None:
    store = MapPosition()
    waiters = Waiters("offset", lambda: store.position - 1)
    read = waiters.wait(Offset(1), timeout_seconds=60)
    read.cancel()
    with pytest.raises(asyncio.CancelledError):
        await read
    await eventually(lambda: len(waiters) == 0)
    store.position = Position(2)
    waiters.release()
    assert len(waiters) == 0


async def test_the_cost_of_a_release_does_not_depend_on_the_number_of_waiting_reads() -> None:
    """Count the function calls that apply a batch and release its reads. A measured time would vary."""
    store = MapPosition()

    def steps(waiters: Waiters) -> int:
        calls = 0
        store.position = START

        def count(_frame: object, event: str, _argument: object) -> None:
            nonlocal calls
            calls += event in ("call", "c_call")

        gc.disable()  # its callbacks would be counted, too
        sys.setprofile(count)
        try:
            for offset in range(50):
                read = waiters.wait(Offset(offset), timeout_seconds=60)
                store.position = Position(offset + 1)
                waiters.release()
                assert read.done()
        finally:
            sys.setprofile(None)
            gc.enable()
        return calls

    crowded = Waiters("offset", lambda: store.position - 1)
    crowd = [crowded.wait(Offset(10**9), timeout_seconds=60) for _ in range(100_000)]
    assert steps(crowded) == steps(Waiters("offset", lambda: store.position - 1))
    assert len(crowded) == 100_000 + 50, "ended reads are counted until the next turn of the loop"
    crowded.fail_all(LogReplaced("the test is over"))
    await asyncio.gather(*crowd, return_exceptions=True)
