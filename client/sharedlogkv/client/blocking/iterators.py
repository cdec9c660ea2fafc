"""Watches and other endless iterators for blocking callers."""

import asyncio
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Self, TypeVar

from sharedlogkv.client import checks
from sharedlogkv.client.blocking.block import Block, raise_loss
from sharedlogkv.client.blocking.session import CallAbandoned, Session, Sessions
from sharedlogkv.client.model import Change
from sharedlogkv.client.store import Store
from sharedlogkv.client.watch import Watch

_T = TypeVar("_T")


def iterate(sessions: Sessions, create: Callable[[Store], AsyncIterator[_T]]) -> Iterator[_T]:
    """Yield the members of an endless async generator. The loop closes it when it is dropped."""
    session = sessions.get()
    generator = create(session.store)
    while True:
        if not session.process.is_running:
            raise RuntimeError("this iterator belongs to the parent process; start a new one after the fork")
        member = session.call(lambda: anext(generator))
        raise_loss()
        yield member


class _Reader:
    """Reads a watch in a task of its own. So a caller's timeout or Ctrl-C loses no change and ends no reconnection.

    Attributes:
        watch: the watch.
        change: the next change, until the caller resets this attribute.
    """

    def __init__(self, watch: Watch) -> None:
        self.watch = watch
        self.change: Change | None = None
        self._task: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        await self.watch.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._task is not None:
            self._task.cancel()
        await self.watch.__aexit__()

    async def wait(self, session: Session, timeout_seconds: float | None) -> None:
        """Return when there is a change, or after the timeout. Raise the error that has ended the watch."""
        if self.change is None:
            task = self._task = self._task or session.spawn(self._read())
            await asyncio.wait([task], timeout=timeout_seconds)
            if task.done():
                task.result()

    async def _read(self) -> None:
        self.change, self._task = await anext(self.watch), None


class BlockingWatch:
    """A running `Watch`, as an iterator of `Change`s for one thread. `BlockingStore.watch` starts it.

    `close`, also from another thread, ends the iteration. A forked child must start its own watch.
    """

    def __init__(self, sessions: Sessions, create: Callable[[Store], Watch]) -> None:
        self._sessions = sessions  # The watch keeps the store open.
        self._block = Block(sessions.get(), lambda store: _Reader(create(store)))
        self._reader = self._block.value
        self._watch = self._reader.watch
        self._leave_soon = weakref.finalize(self, self._block.leave_soon)
        self._leave_soon.atexit = False

    @property
    def revision(self) -> int:
        """See `Watch.revision`."""
        revision, change = self._watch.revision, self._reader.change
        return revision if change is None else change.revision - 1

    @property
    def token(self) -> str:
        """See `Watch.token`."""
        return f"{self._watch.token.rpartition(':')[0]}:{self.revision}"

    @property
    def complete(self) -> bool:
        """See `Watch.complete`."""
        return self._watch.complete

    @property
    def staleness_seconds(self) -> float:
        """See `Watch.staleness_seconds`."""
        return self._watch.staleness_seconds

    @property
    def access_filter(self) -> str | None:
        """See `Watch.access_filter`."""
        return self._watch.access_filter

    def get(self, timeout_seconds: float | None = None) -> Change | None:
        """Return the next change; None after the timeout, or if the watch is closed."""
        timeout_seconds = checks.optional(checks.seconds, "timeout_seconds", timeout_seconds)
        if not self._block.session.process.is_running:
            raise RuntimeError("this watch belongs to the parent process; start a new one with `after=watch.token`")
        try:
            self._block.session.call(lambda: self._reader.wait(self._block.session, timeout_seconds))
        except (CallAbandoned, RuntimeError):
            if self._block.is_open and not self._sessions.is_closed:
                raise
            return None
        raise_loss()
        if (change := self._reader.change) is not None:
            self._reader.change = None
        return change

    def close(self) -> None:
        """End the watch. Idempotent."""
        self._leave_soon()
        self._block.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change:
        if (change := self.get()) is None:
            raise StopIteration
        return change
