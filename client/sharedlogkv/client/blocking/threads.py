"""Background threads that a fork and the interpreter's exit can't catch in the middle of their work.

They are threads of the operating system, also under gevent. A greenlet would live on in a forked child, and its event
loop would count as running in all other greenlets, which makes Django refuse database queries.
"""

import atexit
import contextlib
import functools
import importlib
import os
import queue
import sys
from collections.abc import Callable
from typing import Any, Final, Generic, TypeVar

_T = TypeVar("_T")

LOOP_PAUSE_SECONDS: Final = 2.0
"""Longest wait for an event loop to end its turn, which usually takes microseconds."""

FORK_PAUSE_SECONDS: Final = 0.1
EXIT_PAUSE_SECONDS: Final = 1.0
"""Longest wait for a callback or the look-up of a host name, which can take any time."""


def get_original(module: str, name: str) -> Any:
    """Return a member of a standard module as it is without gevent's patches."""
    if (monkey := sys.modules.get("gevent.monkey")) is not None and hasattr(monkey, "get_original"):
        return monkey.get_original(module, name)
    return getattr(importlib.import_module(module), name)


_thread_state: Final = get_original("_thread", "_local")()


def start_thread(function: Callable[[], object]) -> None:
    """Run a function in a thread that does not delay the interpreter's exit."""

    def run() -> None:
        _thread_state.is_background = True
        function()

    get_original("_thread", "start_new_thread")(run, ())


class Mailbox(Generic[_T]):
    """A queue from any thread to the thread or greenlet that has created it.

    Attributes:
        put: adds a message.
    """

    def __init__(self) -> None:
        self.put: Callable[[_T], None]
        is_patched = bool(getattr(sys.modules.get("gevent.monkey"), "saved", None))
        # A background thread stays out of gevent's hub: if it woke there during the exit, the process would crash.
        if not is_patched or hasattr(_thread_state, "is_background"):
            self._queue: queue.SimpleQueue[_T] = get_original("queue", "SimpleQueue")()
            self.put = self._queue.put
        else:
            self._queue = importlib.import_module("gevent.queue").Queue()
            hub = importlib.import_module("gevent").get_hub()
            self.put = functools.partial(hub.loop.run_callback_threadsafe, self._queue.put)

    def get(self, timeout_seconds: float) -> _T | None:
        """Return the next message; None after the timeout. Signal handlers and other greenlets run meanwhile."""
        try:
            return self._queue.get(timeout=timeout_seconds)
        except queue.Empty:
            return None


class Activity:
    """Marks the times at which a background thread works. It may then hold a lock of OpenSSL, libc or a stream."""

    def __init__(self, *, is_loop: bool = False) -> None:
        self.is_loop = is_loop
        self._working = get_original("_thread", "RLock")()
        self._gate = get_original("_thread", "RLock")()  # Without it, a busy thread could starve `pause`.

    def __enter__(self) -> None:
        this_process().activities.add(self)
        with self._gate:
            self._working.acquire()

    def __exit__(self, *_: object) -> None:
        self._working.release()

    def end(self) -> None:
        """Declare that the thread works no more."""
        this_process().activities.discard(self)

    def pause(self, timeout_seconds: float) -> None:
        """Wait until the thread rests, and keep it from working. Give up after the timeout."""
        if self._gate.acquire(timeout=timeout_seconds) and not self._working.acquire(timeout=timeout_seconds):
            self._gate.release()

    def resume(self) -> None:
        """End a pause of the calling thread, if there is one."""
        with contextlib.suppress(RuntimeError):
            self._gate.release()
            self._working.release()


class Process:
    """Identifies a process, and has the state that its children must not inherit.

    Attributes:
        lock: guards the start of threads.
        activities: those of the background threads.
    """

    def __init__(self) -> None:
        self.lock = get_original("_thread", "RLock")()
        self.activities: set[Activity] = set()

    @property
    def is_running(self) -> bool:
        """False in a forked child, and at the end of the interpreter. The threads of this process are gone then."""
        return self is this_process() and not sys.is_finalizing()


_processes: Final[dict[int, Process]] = {}


def this_process() -> Process:
    """Return the present process. This also notices a fork that has run no hooks, as in uWSGI."""
    pid = os.getpid()
    return _processes.get(pid) or _processes.setdefault(pid, Process())


def _pause_all(timeout_seconds: float) -> None:
    # Loops come last, because a callback may wait for one.
    for activity in sorted(this_process().activities.copy(), key=lambda activity: activity.is_loop):
        activity.pause(LOOP_PAUSE_SECONDS if activity.is_loop else timeout_seconds)


def _resume_all() -> None:
    for activity in this_process().activities.copy():
        activity.resume()


# No lease is revoked at the exit, because a daemon thread may still work in its block.
atexit.register(_pause_all, EXIT_PAUSE_SECONDS)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=functools.partial(_pause_all, FORK_PAUSE_SECONDS),
        after_in_parent=_resume_all,
        after_in_child=_processes.clear,
    )
