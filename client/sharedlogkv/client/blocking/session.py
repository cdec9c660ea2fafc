"""An open `Store` on a background thread, and calls from other threads into it."""

import asyncio
import contextlib
import contextvars
import functools
import sys
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, TypeAlias, TypeVar

from sharedlogkv.client.blocking.loop import BackgroundLoop
from sharedlogkv.client.blocking.threads import Activity, Mailbox, get_original, start_thread, this_process
from sharedlogkv.client.errors import OutcomeUnknown
from sharedlogkv.client.store import Store

_T = TypeVar("_T")

Errands: TypeAlias = Mailbox[Callable[[], object]]
"""Functions that a caller runs while it waits."""

RECHECK_SECONDS: Final = 1.0
"""At this interval, a waiting caller checks that the thread still exists. Its signal handler may have forked."""

CLOSED: Final = "the store is closed; create a new BlockingStore"


class CallAbandoned(OutcomeUnknown):
    """The store was closed during a call."""


class Session:
    """The thread, the event loop and the connections of a store in one process.

    A forked child never touches the parent's session. It does not finalize it either, which would end leases and log
    warnings: CPython never releases the frames of the threads that a child lacks, and `_run` has the session in its
    frame. The same holds at the exit of the interpreter.

    Attributes:
        store: the asyncio client, for code on the loop.
        process: the process of the thread.
    """

    def __init__(self, store: Store) -> None:
        self.store = store
        self.process = this_process()
        self._activity = Activity(is_loop=True)
        self._tasks: set[asyncio.Task[Any]] = set()
        self._stopping = asyncio.Event()
        self._closers: list[Mailbox[bool]] = []
        self._has_ended = False
        started = get_original("queue", "SimpleQueue")()
        start_thread(functools.partial(self._run, started.put))
        loop: BackgroundLoop | OSError = started.get()
        if isinstance(loop, OSError):
            raise loop
        self._loop = loop

    @property
    def is_running(self) -> bool:
        """False if the session has ended or belongs to another process."""
        return not self._has_ended and self.process.is_running

    @property
    def is_stopping(self) -> bool:
        """True once all tasks are being cancelled. A second cancellation would interrupt their cleanup."""
        return self._stopping.is_set()

    @property
    def _is_own_thread(self) -> bool:
        return asyncio._get_running_loop() is self._loop

    def call(self, function: Callable[[], Awaitable[_T]], errands: Errands | None = None) -> _T:
        """Run an async function on the loop, and return its result. An exception such as Ctrl-C cancels it.

        Raises:
            CallAbandoned: the session has ended during the call.
        """
        if self._has_ended or not self.process.is_running:
            raise RuntimeError(CLOSED)
        if self._is_own_thread:
            raise RuntimeError("the store can't be called from its own thread, as by a log handler or `bearer_token`")
        errands = errands or Mailbox()
        tasks: list[asyncio.Task[_T]] = []

        async def run() -> _T:
            return await function()

        def begin() -> None:
            tasks.append(self.spawn(run()))
            tasks[0].add_done_callback(lambda _: errands.put(_do_nothing))

        try:
            self.call_soon(begin)
            while (errand := errands.get(RECHECK_SECONDS)) is not _do_nothing:
                if errand is not None:
                    errand()
                elif not self.is_running:
                    break
        except BaseException:
            self.call_soon(lambda: [task.cancel() for task in tasks])
            raise
        if not tasks or not tasks[0].done() or tasks[0].cancelled():
            raise CallAbandoned("the store was closed, or the process has forked, during the call")
        return tasks[0].result()

    def call_soon(self, function: Callable[[], object]) -> None:
        """Run a function on the loop if the session still runs. This never blocks, so finalizers may use it."""
        if self.is_running:
            self._activity.resume()  # An exit handler of the program may run after ours.
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                self._loop.call_soon_threadsafe(function, context=contextvars.Context())

    def spawn(self, coroutine: Coroutine[Any, Any, _T]) -> asyncio.Task[_T]:
        """Return a task that ends with the session. Call it on the loop."""
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        if self.is_stopping:
            task.cancel()
        return task

    def stop(self) -> None:
        """Begin to cancel all calls, release all leases and close the connections."""
        self.call_soon(self._stopping.set)

    def close(self) -> None:
        """Stop, and wait for the end."""
        self._closers.append(ended := Mailbox[bool]())
        self.stop()
        while self.is_running and not self._is_own_thread:
            ended.get(RECHECK_SECONDS)

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()  # Retrieve it, or asyncio logs the error of a call whose caller has left.

    def _run(self, report: Callable[[BackgroundLoop | OSError], None]) -> None:
        try:
            with self._activity:
                try:
                    loop = BackgroundLoop(self._activity)
                except OSError as error:
                    report(error)
                    return
                with contextlib.closing(loop):
                    serving = loop.create_task(self._serve())
                    report(loop)
                    loop.run_until_complete(serving)
        finally:
            self._activity.end()
            self._has_ended = True
            for closer in self._closers:
                closer.put(True)

    async def _serve(self) -> None:
        async with self.store:
            await self._stopping.wait()
            for task in self._tasks:
                task.cancel()
            while self._tasks:
                await asyncio.wait(self._tasks)
            await asyncio.get_running_loop().shutdown_asyncgens()


def _do_nothing() -> None:
    """The last errand of a call."""


class Sessions:
    """Gives each process its own session, at the first use. The session stops when nothing refers to this object.

    Attributes:
        store: the client of the latest session, which has the consistency token.
        is_closed: True after `close`.
    """

    def __init__(self, store: Store) -> None:
        self.store = store
        self.is_closed = False
        self._session: Session | None = None

    def get(self) -> Session:
        """Return the session of this process."""
        process = this_process()
        with process.lock:
            if self.is_closed or sys.is_finalizing():
                raise RuntimeError(CLOSED)
            if self._session is None or self._session.process is not process:
                self.store = self.store._clone()
                self._session = Session(self.store)
                weakref.finalize(self, self._session.stop).atexit = False
            return self._session

    def close(self) -> None:
        """End the session of this process."""
        with this_process().lock:
            self.is_closed = True
        if self._session is not None and self._session.is_running:
            self._session.close()
