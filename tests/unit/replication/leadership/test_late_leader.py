"""The leader's read index and a barrier compete, once the leader is late. In virtual time."""

import asyncio

import pytest

from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.errors import LogUnavailable
from sharedlogkv_replica.replication.leadership.read_index import find_read_index
from tests.support import virtual_time

LEADER, BARRIER = 7, 8


def find(*, answer, answer_seconds, barrier_seconds, error=None):
    """Return the read index, the time that it took, and the number of barriers."""

    async def main():
        loop, barriers = asyncio.get_running_loop(), []

        def end(barrier):
            if error is not None:
                fail(barrier, error)
            elif not barrier.done():
                barrier.set_result(BARRIER)

        def append_barrier():
            barriers.append(loop.create_future())
            loop.call_later(barrier_seconds, end, barriers[-1])
            return barriers[-1]

        began = loop.time()
        index = await find_read_index(lambda: asyncio.sleep(answer_seconds, answer), append_barrier, leader_seconds=0.5)
        seconds = loop.time() - began
        await asyncio.sleep(60)  # nothing that was left behind may cancel this task, or append
        return index, round(seconds, 3), len(barriers)

    return virtual_time.run(main())


@pytest.mark.parametrize(
    ("answer", "answer_seconds", "barrier_seconds", "expected"),
    [
        pytest.param(LEADER, 0.4, 0.0, (LEADER, 0.4, 0), id="the leader is in time"),
        pytest.param(None, 0.1, 0.6, (BARRIER, 0.7, 1), id="the leader has no index"),
        pytest.param(LEADER, 30.0, 0.1, (BARRIER, 0.6, 1), id="the leader is frozen"),
        pytest.param(LEADER, 0.6, 0.6, (LEADER, 0.6, 1), id="the log is slow"),
        pytest.param(None, 0.6, 0.6, (BARRIER, 1.1, 1), id="the late leader has no index"),
    ],
)
def test_the_first_result_counts(answer, answer_seconds, barrier_seconds, expected):
    assert find(answer=answer, answer_seconds=answer_seconds, barrier_seconds=barrier_seconds) == expected


def test_a_failed_barrier_ends_the_question_to_the_leader():
    with pytest.raises(LogUnavailable):
        find(answer=LEADER, answer_seconds=30.0, barrier_seconds=0.1, error=LogUnavailable("no broker"))
