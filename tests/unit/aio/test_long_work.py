"""Long jobs run in order, in slices, and leave turns of the loop to short work."""

import asyncio
import functools
import time

import pytest

from sharedlogkv_replica.aio.long_work import FREE_TURNS, SLICE_SECONDS, WorkQueue, take_turn
from tests.support.eventually import eventually

pytestmark = pytest.mark.asyncio


def fill_a_slice(done: list[str], name: str) -> None:
    time.sleep(SLICE_SECONDS)
    done.append(name)


async def test_a_turn_has_one_slice_and_the_queues_take_turns() -> None:
    first, second, done = WorkQueue(), WorkQueue(), []
    for queue, name in ((first, "a1"), (first, "a2"), (first, "a3"), (second, "b1")):
        queue.add(functools.partial(fill_a_slice, done, name))
    while len(done) < 4:
        before = len(done)
        await asyncio.sleep(0)
        assert len(done) <= before + 1
    assert done == ["a1", "b1", "a2", "a3"]


async def test_short_work_gets_several_turns_between_two_slices(replace_clocks) -> None:
    queue, turns, seen = WorkQueue(), 0, []
    replace_clocks(slice_time=lambda: float(len(seen)))  # only jobs take time

    def job(_: int) -> None:
        seen.append(turns)

    for number in range(3):
        queue.add(functools.partial(job, number))
    while len(seen) < 3:
        await asyncio.sleep(0)
        turns += 1
    assert seen[2] - seen[0] > 4


async def test_jobs_wait_for_their_condition_and_run_once_unless_discarded() -> None:
    done, is_open = [], False
    queue = WorkQueue(lambda _: is_open)
    kept, dropped = functools.partial(done.append, "kept"), functools.partial(done.append, "dropped")
    for job in (kept, dropped, kept):
        queue.add(job)
    await asyncio.sleep(0)
    assert done == []
    queue.discard(dropped)
    is_open = True
    queue.resume()
    await eventually(lambda: not queue)
    assert done == ["kept"]


async def test_a_job_that_fails_does_not_stop_the_others() -> None:
    queue, done, errors = WorkQueue(), [], []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context["exception"]))
    queue.add(functools.partial(int, "x"))
    queue.add(functools.partial(done.append, "next"))
    await eventually(lambda: done == ["next"])
    assert [type(error) for error in errors] == [ValueError]


async def test_short_work_gets_several_turns_between_two_steps_of_a_coroutine(replace_clocks) -> None:
    turns, seen = 0, []
    replace_clocks(slice_time=lambda: len(seen) * SLICE_SECONDS / 2)  # only steps take time

    async def work() -> None:
        for _ in range(2):
            await take_turn()
            seen.append(turns)

    task = asyncio.create_task(work())
    while not task.done():
        await asyncio.sleep(0)
        turns += 1
    assert seen[1] - seen[0] > FREE_TURNS


async def test_a_cancelled_turn_is_skipped() -> None:
    errors: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    take_turn().cancel()
    await take_turn()
    assert not errors


@pytest.mark.parametrize(
    ("is_urgent", "turn_ms", "jobs"), [(False, 200, 1), (True, 4, 1), (True, 200, 17), (True, 9_000, 167)]
)
async def test_an_urgent_queue_gets_a_share_of_a_long_turn(replace_clocks, is_urgent, turn_ms, jobs) -> None:
    queue, done, waited_ms = WorkQueue(is_urgent=is_urgent), [], 0
    replace_clocks(slice_time=lambda: (waited_ms + 3 * len(done)) / 1000)
    for number in range(200):
        queue.add(functools.partial(done.append, number))
    waited_ms = turn_ms
    await asyncio.sleep(0)
    assert len(done) == jobs
