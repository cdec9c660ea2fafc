"""Keeps an `async with` block open on the loop while another thread runs its `with` block."""

import asyncio
import contextlib
import contextvars
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, Generic, TypeVar

from sharedlogkv.client.blocking.session import CallAbandoned, Errands, Session, Sessions
from sharedlogkv.client.errors import LeaseLost
from sharedlogkv.client.store import Store

_T = TypeVar("_T")

CLEANUP_SECONDS: Final = 1.0
"""After Ctrl-C, a caller waits this long for its lease to be revoked, because the process may be about to end."""


class Block(Generic[_T]):
    """An entered context manager. One task enters and leaves it, because its timeouts belong to that task.

    Attributes:
        session: the session of the task.
        value: the target of `as`.
        is_open: True until the block is left, or cancelled because a lease is lost or the store is closed.
        is_interrupted: True if it was cancelled.
    """

    value: _T

    def __init__(self, session: Session, create: Callable[[Store], contextlib.AbstractAsyncContextManager[_T]]) -> None:
        self.session = session
        self.is_open = self.is_interrupted = False
        self._create = create
        self._task: asyncio.Task[None] | None = None
        self._settled = asyncio.Event()
        self._leaving = asyncio.Event()
        try:
            session.call(self._enter)
        except BaseException:
            self.leave_soon()
            with contextlib.suppress(CallAbandoned, RuntimeError):
                session.call(lambda: self._wait_for_end(CLEANUP_SECONDS))
            raise

    def leave_soon(self) -> None:
        """Begin to leave the block. This never blocks."""
        self.session.call_soon(self._leave)

    def wait(self) -> BaseException | None:
        """Wait for the end of the block, and return the error that has ended it."""
        with contextlib.suppress(CallAbandoned, RuntimeError):
            self.session.call(lambda: self._wait_for_end(None))
        task = self._task
        return task.exception() if task is not None and task.done() and not task.cancelled() else None

    async def _enter(self) -> None:
        self._task = task = self.session.spawn(self._hold())
        task.add_done_callback(lambda _: self._settled.set())
        await self._settled.wait()
        if task.done():
            task.result()

    async def _hold(self) -> None:
        async with self._create(self.session.store) as self.value:
            self.is_open = True
            self._settled.set()
            try:
                await self._leaving.wait()
            except asyncio.CancelledError:
                self.is_interrupted = True
                raise
            finally:
                self.is_open = False

    def _leave(self) -> None:
        self._leaving.set()
        if self._task is not None and not self._settled.is_set() and not self.session.is_stopping:
            self._task.cancel()

    async def _wait_for_end(self, timeout_seconds: float | None) -> None:
        if self._task is not None:
            await asyncio.wait([self._task], timeout=timeout_seconds)


_loss_checks: Final[contextvars.ContextVar[tuple[Callable[[], None], ...]]] = contextvars.ContextVar(
    "loss_checks", default=()
)
"""One function for each lease and lock whose block this thread or greenlet is in."""


@contextlib.contextmanager
def hold(
    sessions: Sessions, create: Callable[[Store], contextlib.AbstractAsyncContextManager[_T]], lost: type[LeaseLost]
) -> Iterator[Block[_T]]:
    """Hold a lease or a lock. A thread can't be cancelled, so a loss is raised by its next call, and at the end.

    In a forked child, the block ends without any effect, because the lease stays with the parent.
    """
    block, is_inside = Block(sessions.get(), create), True

    def check() -> None:
        if block.is_interrupted and is_inside and block.session.process.is_running:
            raise block.wait() or lost("the lease has ended, because the store was closed")

    try:
        _loss_checks.set((*_loss_checks.get(), check))
        try:
            yield block
        finally:
            block.leave_soon()
            block.wait()
        check()
    finally:
        is_inside = False
        _loss_checks.set(tuple(each for each in _loss_checks.get() if each is not check))


def raise_loss() -> None:
    """Raise `LeaseLost` or `LockLost` if the caller is in the block of a lease or a lock that may be lost."""
    for check in _loss_checks.get():
        check()


def call_store(sessions: Sessions, function: Callable[[Store], Awaitable[_T]], errands: Errands | None = None) -> _T:
    """Return the result of a request, unless the caller has lost a lease."""
    raise_loss()
    session = sessions.get()
    return session.call(lambda: function(session.store), errands)
