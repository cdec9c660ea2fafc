"""A timer and a timeout for waits that are frequent, and nearly always end in time.

`asyncio.timeout` starts and cancels a timer of the event loop for each wait. Here one timer serves many waits in a row.
It keeps running when a wait ends. When it fires, it is started again for the deadline of the current wait.
"""

import asyncio
import math
from collections.abc import Callable
from types import TracebackType
from typing import Any, Final

RESOLUTION_SECONDS: Final = 0.001
"""uvloop rounds the time of a timer to milliseconds, so a timer may fire this much before its time."""


class Alarm:
    """Calls `on_due` at a deadline, unless the deadline is cleared or replaced before. For use on one event loop."""

    def __init__(self, on_due: Callable[[], object]) -> None:
        self._on_due = on_due
        self._deadline = math.inf
        self._timer: asyncio.Handle | None = None
        self._timer_at = math.inf
        self._loop: asyncio.AbstractEventLoop | None = None  # cached, because `get_running_loop` makes a system call

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The event loop."""
        if self._loop is None:
            self._loop = asyncio.get_running_loop()
        return self._loop

    def set_after(self, seconds: float) -> None:
        """Set the deadline to `seconds` from now."""
        self.set(self.loop.time() + seconds)

    def set(self, deadline: float) -> None:
        """Replace the deadline. It is a time of the event loop's clock, in seconds."""
        if deadline < self._timer_at:
            self.stop()
            self._timer, self._timer_at = self.loop.call_at(deadline, self._fire), deadline
        self._deadline = deadline

    def clear(self) -> None:
        """Remove the deadline. The timer keeps running for the next one."""
        self._deadline = math.inf

    def stop(self) -> None:
        """Remove the deadline, and cancel the timer."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._timer_at, self._deadline = None, math.inf, math.inf

    def _fire(self) -> None:
        deadline = self._deadline
        is_due = deadline <= max(self._timer_at, self.loop.time()) + RESOLUTION_SECONDS
        self.stop()
        if is_due:
            self._on_due()
        else:
            self.set(deadline)


class ReusableTimeout:
    """Like `asyncio.timeout_at`, for one block after the other: `with timeout.until(deadline): await …`."""

    def __init__(self) -> None:
        self._alarm = Alarm(self._cancel_block)
        self._task: asyncio.Task[Any] | None = None  # runs the current block
        self._cancellations = 0  # of the task, before the block
        self._is_expired = False

    def until(self, deadline: float) -> "ReusableTimeout":
        """Set the deadline of the next block, by the event loop's clock. Then the block raises `TimeoutError`."""
        assert self._task is None, "one block at a time"
        self._alarm.set(deadline)
        return self

    def expire(self) -> None:
        """End the current block as if its time were up, and cancel the timer."""
        self._alarm.stop()
        self._cancel_block()

    def _cancel_block(self) -> None:
        if self._task is not None and not self._is_expired:
            self._is_expired = True
            self._task.cancel()

    def __enter__(self) -> None:
        task = asyncio.current_task(self._alarm.loop)
        assert task is not None, "a timeout needs a task"
        self._task, self._cancellations, self._is_expired = task, task.cancelling(), False

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        task, self._task = self._task, None
        assert task is not None
        self._alarm.clear()
        if self._is_expired and task.uncancel() <= self._cancellations and isinstance(error, asyncio.CancelledError):
            raise TimeoutError from error
