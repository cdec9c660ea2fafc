"""The alarm and the reusable timeout, in virtual time."""

import asyncio

import pytest

from sharedlogkv_replica.aio.alarm import Alarm, ReusableTimeout
from tests.support import virtual_time


def now() -> float:
    return asyncio.get_running_loop().time()


@pytest.mark.parametrize(
    ("deadlines", "due_times"),
    [([2], [2]), ([2, 5], [5]), ([5, 2], [2]), ([2, None], []), ([2, None, 5], [5]), ([5, None, 2], [2])],
)
def test_an_alarm_is_due_at_its_last_deadline_only(deadlines: list[float | None], due_times: list[float]) -> None:
    async def main() -> list[float]:
        times: list[float] = []
        alarm = Alarm(lambda: times.append(now()))
        for deadline in deadlines:
            alarm.clear() if deadline is None else alarm.set(deadline)
        await asyncio.sleep(10)
        return times

    assert virtual_time.run(main()) == due_times


def test_each_block_has_its_own_deadline() -> None:
    async def main() -> None:
        timeout = ReusableTimeout()
        for _ in range(3):
            with timeout.until(now() + 3):
                await asyncio.sleep(2)
        await asyncio.sleep(4)
        for deadline in (11, 15):
            with pytest.raises(TimeoutError), timeout.until(deadline):
                await asyncio.sleep(100)
            assert now() == deadline

    virtual_time.run(main())


@pytest.mark.parametrize(
    ("expires", "cancels", "error"),
    [(True, False, TimeoutError), (False, True, asyncio.CancelledError), (True, True, asyncio.CancelledError)],
)
def test_a_cancellation_is_not_taken_for_a_timeout(expires: bool, cancels: bool, error: type[BaseException]) -> None:
    timeout = ReusableTimeout()

    async def wait() -> None:
        with timeout.until(50):
            await asyncio.sleep(100)

    async def main() -> None:
        waiting = asyncio.create_task(wait())
        await asyncio.sleep(1)
        if expires:
            timeout.expire()
        if cancels:
            waiting.cancel()
        with pytest.raises(error):
            await waiting
        assert now() == 1

    virtual_time.run(main())
