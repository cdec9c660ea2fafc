"""Runs several processes in one thread, in virtual time. Each process is an event loop with clocks of its own.

All of them share one processor. A process runs for one turn of its loop, which costs a little time, and then the next
one has its turn. If no process has work, the time jumps to the next timer.
"""

import asyncio
import gc
import heapq
import itertools
import random
import traceback
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, Final

EPOCH_SECONDS: Final = 1_800_000_000
"""The wall clock at the start of a simulation."""

_TURN_SECONDS: Final = 40e-6  # at most


class Stuck(AssertionError):
    """Everybody waits, and no timer is set."""


class _Task(asyncio.Task):
    """A task whose place in a set does not depend on its address. A `TaskGroup` cancels its tasks in this order."""

    def __init__(self, coro: Coroutine[Any, Any, Any], serial: int, **options: Any) -> None:
        self._serial = serial
        super().__init__(coro, **options)

    def __hash__(self) -> int:
        return self._serial


class Scheduler:
    """The true time, and all that waits for it.

    Attributes:
        chance: the source of all decisions about timing.
        now: seconds since the start.
        processes: all processes, also killed ones.
        errors: the exceptions of callbacks. `end_all` adds those that nobody has taken from a task.
        failed_tasks: the tasks with an exception. They are kept, so that no report depends on the garbage collector.
    """

    def __init__(self, chance: random.Random) -> None:
        self.chance = chance
        self.now = 0.0
        self.processes: list[Process] = []
        self.errors: list[str] = []
        self.failed_tasks: list[asyncio.Task[Any]] = []
        self._timers: list[tuple[float, int, Callable[[Any], None], Any]] = []
        self._order = itertools.count()
        self._runnable: deque[Process] = deque()

    def call_at(self, when: float, callback: Callable[[Any], None], argument: Any) -> None:
        """Call `callback(argument)` at a true time, outside all processes."""
        heapq.heappush(self._timers, (when, next(self._order), callback, argument))

    def give_turn(self, process: "Process") -> None:
        """Let the process run after those that wait already."""
        self._runnable.append(process)

    def run_until(self, is_done: Callable[[], bool]) -> None:
        """Run the processes until `is_done` returns True.

        Raises:
            Stuck: nothing can happen any more.
        """
        timers, runnable, draw = self._timers, self._runnable, self.chance.random
        while not is_done():
            if runnable:
                runnable.popleft().take_turn()
                self.now += draw() * _TURN_SECONDS
            elif timers:
                self.now = max(self.now, timers[0][0])
            else:
                raise Stuck(f"at {self.now:.3f} s, everybody waits and no timer is set")
            while timers and timers[0][0] <= self.now:
                _, _, callback, argument = heapq.heappop(timers)
                callback(argument)

    def end_all(self) -> None:
        """Cancel the tasks of all processes, also of killed ones, and let them clean up. Their errors do not count."""
        for task in self.failed_tasks:
            if task._log_traceback:
                task.get_loop().call_exception_handler({"message": "a task has failed", "exception": task.exception()})
        gc.collect()  # asyncio reports a future's unread error only when the future is freed
        errors, self.errors = self.errors, []
        tasks = [task for process in self.processes for task in process.tasks]
        for task in tasks:
            task.cancel()
        for process in self.processes:
            process.resume()
        deadline = self.now + 60
        self.call_at(deadline, lambda _: None, None)
        self.run_until(lambda: self.now >= deadline or not any(process.tasks for process in self.processes))
        for process in self.processes:
            process.kill()
        self._timers.clear()
        self.errors = errors


class Process(asyncio.AbstractEventLoop):
    """The event loop of one process. It has no threads and no files: these methods raise `NotImplementedError`.

    Args:
        scheduler: runs it.
        name: for messages.
        clock_rate: seconds that its clocks advance in a true second.
        booted_seconds: its monotonic clock at the true time 0.

    Attributes:
        wall_offset_seconds: error of its wall clock. It may change at any time.
        is_paused: True while it gets no turn, as after SIGSTOP. Its clocks go on.
        tasks: the tasks that have not ended. They are kept, so that the `finally` blocks of a killed process never run.
    """

    default_wait_seconds = 10.0
    """The timeout of `eventually`."""

    def __init__(
        self, scheduler: Scheduler, name: str, *, clock_rate: float = 1.0, booted_seconds: float = 0.0
    ) -> None:
        self.scheduler = scheduler
        self.name = name
        self.wall_offset_seconds = 0.0
        self.is_paused = False
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self._clock_rate = clock_rate
        self._booted_seconds = booted_seconds
        self._ready: list[asyncio.Handle] = []
        self._task_serials = itertools.count()
        self._has_turn = False
        scheduler.processes.append(self)

    def pause(self) -> None:
        """Run no more callbacks. They wait for `resume`."""
        self.is_paused = True

    def resume(self) -> None:
        """Run the callbacks again."""
        self.is_paused = False
        self._ask_for_turn()

    def kill(self) -> None:
        """Pause for ever."""
        self.pause()

    def unix_seconds(self) -> float:
        """Return the wall clock."""
        return EPOCH_SECONDS + self.scheduler.now * self._clock_rate + self.wall_offset_seconds

    def take_turn(self) -> None:
        """Run the callbacks that are ready. Those that they add wait for the next turn."""
        self._has_turn = False
        if self.is_paused:
            return
        ready, self._ready = self._ready, []
        asyncio._set_running_loop(self)
        try:
            for handle in ready:
                if not handle._cancelled:
                    handle._run()
        finally:
            asyncio._set_running_loop(None)

    def _add_ready(self, handle: asyncio.Handle) -> None:
        if not handle._cancelled:
            self._ready.append(handle)
            self._ask_for_turn()

    def _ask_for_turn(self) -> None:
        if not self._has_turn:
            self._has_turn = True
            self.scheduler.give_turn(self)

    # --- asyncio's interface -----------------------------------------------------------------------------------------

    def time(self) -> float:
        return self._booted_seconds + self.scheduler.now * self._clock_rate

    def call_soon(self, callback, *args, context=None) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self, context)
        self._ready.append(handle)
        if not self._has_turn:
            self._ask_for_turn()
        return handle

    def call_later(self, delay, callback, *args, context=None) -> asyncio.TimerHandle:
        return self.call_at(self.time() + delay, callback, *args, context=context)

    def call_at(self, when, callback, *args, context=None) -> asyncio.TimerHandle:
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        self.scheduler.call_at((when - self._booted_seconds) / self._clock_rate, self._add_ready, handle)
        return handle

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task(self, coro: Coroutine[Any, Any, Any], **options: Any) -> asyncio.Task[Any]:
        task = _Task(coro, next(self._task_serials), loop=self, **options)
        self.tasks[task] = None
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[Any]) -> None:
        del self.tasks[task]
        if task._log_traceback:
            self.scheduler.failed_tasks.append(task)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        error = context.get("exception")
        details = "".join(traceback.format_exception(error)) if error else ""
        self.scheduler.errors.append(f"{self.name} at {self.scheduler.now:.3f} s: {context['message']}\n{details}")

    def add_signal_handler(self, sig, callback, *args) -> None:
        """Do nothing. A simulation calls `App.stop` instead of sending a signal."""

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def is_closed(self) -> bool:
        return False

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        """Do nothing. The timer is dropped when it is due."""
