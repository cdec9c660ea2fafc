"""The commit delay, in virtual time."""

import asyncio
from collections.abc import Coroutine

import pytest

from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from tests.support import virtual_time

MILLISECOND = 0.001


def run(main: Coroutine[None, None, None]) -> None:
    virtual_time.run(main)


def commit_delay() -> tuple[CommitDelay, asyncio.Event]:
    wake = asyncio.Event()
    return CommitDelay(wake), wake


async def waited_seconds(delay: CommitDelay, wake: asyncio.Event) -> float:
    """Wait for more writes, and return the duration of the wait."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    with delay:
        await wake.wait()
    return loop.time() - began


@pytest.mark.parametrize(
    ("writes", "queued", "now_queued", "is_useful"),
    [
        (32, 32, 32, True),
        (32, 32, 59, True),
        (32, 32, 60, False),  # a sixteenth of the clients may have stopped
        (2, 0, 1, False),
        (500, 500, 480, False),  # limited to one batch
        (500, 10, 477, True),
    ],
)
def test_the_next_batch_expects_about_the_answered_and_the_queued_writes(
    writes: int, queued: int, now_queued: int, is_useful: bool
) -> None:
    delay, _ = commit_delay()
    delay.batch_committed(writes, queued=queued, batch_writes=500, duration_seconds=0)
    assert delay.is_useful(now_queued) == is_useful


def test_after_a_batch_of_one_write_there_is_no_delay() -> None:
    delay, _ = commit_delay()
    assert not delay.is_useful(1)
    delay.batch_committed(1, queued=0, batch_writes=500, duration_seconds=0)
    assert not delay.is_useful(1)
    # The queued writes are there already, and one more write is not worth a delay.
    delay.batch_committed(1, queued=30, batch_writes=500, duration_seconds=0)
    assert not delay.is_useful(30)


def test_the_delay_ends_when_the_expected_writes_are_queued() -> None:
    async def main() -> None:
        delay, wake = commit_delay()
        delay.batch_committed(8, queued=0, batch_writes=500, duration_seconds=MILLISECOND)
        waiting = asyncio.create_task(waited_seconds(delay, wake))
        await asyncio.sleep(MILLISECOND / 2)
        delay.write_queued(6)
        await asyncio.sleep(0)
        assert not wake.is_set()
        delay.write_queued(7)
        assert await waiting == pytest.approx(MILLISECOND / 2)

    run(main())


@pytest.mark.parametrize(
    ("writes", "duration_seconds", "delay_milliseconds"),
    [(64, 0.0001, 1), (64, 0.003, 1), (200, 5.0, 3), (500, 0.005, 5), (500, 5.0, 8)],
    ids=["few, quick", "few", "some, slow", "many", "many, slow"],
)
def test_the_delay_is_limited_if_no_writes_arrive(
    writes: int, duration_seconds: float, delay_milliseconds: int
) -> None:
    async def main() -> None:
        delay, wake = commit_delay()
        delay.batch_committed(writes, queued=0, batch_writes=500, duration_seconds=duration_seconds)
        assert await waited_seconds(delay, wake) == pytest.approx(delay_milliseconds * MILLISECOND)
        assert not delay.is_useful(1)

    run(main())


def test_other_work_ends_the_delay() -> None:
    async def main() -> None:
        delay, wake = commit_delay()
        delay.batch_committed(8, queued=0, batch_writes=500, duration_seconds=MILLISECOND)
        asyncio.get_running_loop().call_later(MILLISECOND / 4, wake.set)
        assert await waited_seconds(delay, wake) == pytest.approx(MILLISECOND / 4)

    run(main())


@pytest.mark.parametrize(
    ("writes", "earlier_seconds", "last_seconds", "delay_milliseconds"),
    [(9, 0.05, 0.05, 1), (9, 0.001, 5, 1), (9, 5, 0.001, 1), (9, 0.07, 5, 10), (9, 5, 5, 26), (1000, 5, 5, 125)],
    ids=["not slow", "one stall", "fast again", "hardly slow", "few clients", "many clients"],
)
def test_the_delay_is_long_only_after_two_slow_appends(
    writes: int, earlier_seconds: float, last_seconds: float, delay_milliseconds: int
) -> None:
    async def main() -> None:
        delay, wake = commit_delay()
        for seconds in (earlier_seconds, last_seconds):
            delay.batch_committed(writes, queued=0, batch_writes=5000, duration_seconds=seconds)
        assert delay.is_useful(1, is_batch_due=True) == (delay_milliseconds > 1)
        assert await waited_seconds(delay, wake) == pytest.approx(delay_milliseconds * MILLISECOND)
        assert not delay.is_useful(1, is_batch_due=True)

    run(main())


def test_the_long_delay_outlasts_other_work_and_counts_from_the_acknowledgement() -> None:
    async def main() -> None:
        delay, wake = commit_delay()
        for _ in range(2):
            delay.batch_committed(9, queued=0, batch_writes=500, duration_seconds=0.25)
        await asyncio.sleep(10 * MILLISECOND)
        asyncio.get_running_loop().call_later(10 * MILLISECOND, wake.set)
        assert await waited_seconds(delay, wake) == pytest.approx(10 * MILLISECOND)
        assert delay.is_useful(1, is_batch_due=True)
        assert await waited_seconds(delay, wake) == pytest.approx(6 * MILLISECOND)

    run(main())
