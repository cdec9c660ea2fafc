"""An event loop whose clock jumps to the next timer instead of waiting for it: long deadlines take no time."""

import asyncio
import functools
import selectors
from collections.abc import Coroutine
from typing import Any, TypeVar

from sharedlogkv_replica.aio import clock

T = TypeVar("T")

EPOCH_SECONDS = 1_800_000_000
"""The wall clock at the start of each loop."""


class _JumpingSelector(selectors.DefaultSelector):
    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        assert timeout is not None, "everybody waits, and no timer is set: a deadlock"
        self.now += max(timeout, 0.0)
        return super().select(0)


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """For code without sockets and threads. While the loop runs, the replica's clock follows it."""

    default_wait_seconds = 10.0
    """The timeout of `eventually`. It can be strict, because the machine's speed does not count."""

    def __init__(self) -> None:
        self._jumping = _JumpingSelector()
        super().__init__(self._jumping)

    def time(self) -> float:
        return self._jumping.now

    def unix_seconds(self) -> float:
        return EPOCH_SECONDS + self._jumping.now

    def run_forever(self) -> None:
        with clock.use(clock.Source(monotonic=self.time, unix_seconds=self.unix_seconds, slice_time=self.time)):
            super().run_forever()


def run(main: Coroutine[Any, Any, T]) -> T:
    """Runs `main` in a new loop with virtual time."""
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        return runner.run(main)


def in_virtual_time(test):
    """Make a coroutine function a test that runs with `run`."""

    @functools.wraps(test)
    def run_test(*arguments, **options):
        run(test(*arguments, **options))

    return run_test
