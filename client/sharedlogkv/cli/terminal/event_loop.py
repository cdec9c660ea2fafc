"""Runs a command in an event loop that a signal can end at any moment.

An exception in asyncio's own code can lose the wake-up of a task, and the loop would then wait for this task forever.
So a signal that interrupts asyncio raises `Signalled` later, as a callback of the loop. The code of a task gets the
exception at once, because a prompt or a full pipe may block it.
"""

import asyncio
import signal
import sys
from collections.abc import Coroutine
from functools import partial
from types import FrameType

from sharedlogkv.cli.errors import Signalled
from sharedlogkv.cli.terminal.signals import IS_POSIX, list_handled, raise_signalled


def run_until_signalled(command: Coroutine[object, None, None]) -> None:
    """Run the command like `asyncio.run`.

    Raises:
        Signalled: a signal has arrived. All tasks have ended.
    """
    numbers, report_unraisable = list_handled(), sys.unraisablehook

    def raise_again(unraisable: "sys.UnraisableHookArgs") -> None:
        """Python drops an exception that is raised in a finalizer."""
        if isinstance(unraisable.exc_value, Signalled) and loop.is_running():
            loop.call_soon_threadsafe(raise_signalled, unraisable.exc_value.number)
        else:
            report_unraisable(unraisable)

    try:
        with asyncio.Runner() as runner:
            loop = runner.get_loop()
            sys.unraisablehook = raise_again
            for number in numbers:
                if IS_POSIX:  # Makes the signal wake a loop that is about to sleep. Windows' loop does so by itself.
                    loop.add_signal_handler(number, lambda: None)
                signal.signal(number, partial(_interrupt, loop))
            try:
                runner.run(command)
            finally:
                _end_tasks_beside_a_starting_process(loop)
    finally:
        sys.unraisablehook = report_unraisable
        for number in numbers:
            signal.signal(number, raise_signalled)


def _end_tasks_beside_a_starting_process(loop: asyncio.AbstractEventLoop) -> None:
    """Cancel all tasks but those that connect the pipes of a new subprocess, if there are any.

    The runner would cancel these too. `create_subprocess_exec` would then wait forever for the pipes to close.
    """
    tasks = asyncio.all_tasks(loop)
    connecting = {task for task in tasks if getattr(task.get_coro(), "__name__", "") == "_connect_pipes"}
    if connecting:
        for task in tasks - connecting:
            task.cancel()
        loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))


def _interrupt(loop: asyncio.AbstractEventLoop, number: int, frame: FrameType | None) -> None:
    if loop.is_closed() or _is_in_code_of(asyncio.current_task(loop), frame):
        raise_signalled(number)
    loop.call_soon_threadsafe(raise_signalled, number)


def _is_in_code_of(task: asyncio.Task[object] | None, frame: FrameType | None) -> bool:
    """Return whether the task's coroutine has called `frame`, with no function of asyncio in between."""
    outermost = None if task is None else getattr(task.get_coro(), "cr_frame", None)
    while frame is not None and frame.f_globals.get("__package__") != "asyncio":
        if frame is outermost:
            return True
        frame = frame.f_back
    return False
