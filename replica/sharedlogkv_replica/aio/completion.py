"""A promise is a result that is known later. It is a future that costs the event loop less.

An `asyncio.Future` schedules one callback of the event loop, with a context of its own, for each listener. A leader
completes hundreds of writes at once. With two futures for each write, a third of its time went into them.
`CompletionQueue` collects the promises that end in one turn of the event loop, and runs their callbacks together
afterwards (`same_turn.py`). Otherwise a promise behaves like a future, and can be awaited.

Invariants:
    1. A promise ends once: with a result, with an error, or cancelled by its caller.
    2. The callback runs once, after the call that ended the promise has returned. So a callback never interrupts the
       code that ends a promise. Callbacks run in the order in which their promises ended.
"""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, Generic, Protocol, TypeVar, cast

from sharedlogkv_replica.aio import same_turn

T = TypeVar("T")


class CompletionQueue:
    """Runs the callbacks of all promises that ended in one turn of the event loop, together.

    Args:
        on_run_end: called after the callbacks of each turn.
    """

    __slots__ = ("_ended", "_on_run_end")

    def __init__(self, on_run_end: Callable[[], None] | None = None) -> None:
        self._on_run_end = on_run_end
        self._ended: list[Promise[Any]] = []

    def add(self, promise: "Promise[Any]") -> None:
        """Schedule the callback of `promise`, which has ended."""
        if not self._ended:
            same_turn.call_soon(self._run)
        self._ended.append(promise)

    def _run(self) -> None:
        """Run all callbacks. This includes promises that end during the run."""
        ended = self._ended
        try:
            for promise in ended:  # also visits the promises that callbacks append
                promise.run_callback()
        finally:
            ended.clear()
        if self._on_run_end is not None:
            self._on_run_end()


class Promise(Generic[T]):
    """The result of an operation, known later; for use on one event loop.

    Args:
        completions: runs the callback.

    Attributes:
        value: the result; None while the promise is pending, and after an error.
    """

    __slots__ = ("_callback", "_completions", "_ended", "_error", "value")

    def __init__(self, completions: CompletionQueue) -> None:
        self._completions = completions
        self._ended = False
        self.value: T | None = None
        self._error: BaseException | None = None
        self._callback: Callable[[Promise[T]], object] | None = None

    def done(self) -> bool:
        """Return whether the promise has ended."""
        return self._ended

    def cancelled(self) -> bool:
        """Return whether the promise was cancelled."""
        return isinstance(self._error, asyncio.CancelledError)

    def result(self) -> T:
        """Return the result of a promise that has ended.

        Raises:
            BaseException: the error with which the promise ended.
        """
        assert self._ended, "it has not ended yet"
        if self._error is not None:
            raise self._error
        return cast("T", self.value)

    def exception(self) -> BaseException | None:
        """Return the error with which the promise ended; None after a result.

        Raises:
            asyncio.CancelledError: the promise was cancelled.
        """
        assert self._ended, "it has not ended yet"
        if isinstance(self._error, asyncio.CancelledError):
            raise self._error
        return self._error

    def set_result(self, result: T) -> None:
        """End the promise with a result."""
        assert not self._ended, "a promise ends once"
        self._ended, self.value = True, result
        if self._callback is not None:
            self._completions.add(self)

    def set_exception(self, error: BaseException) -> None:
        """End the promise with an error."""
        assert not self._ended, "a promise ends once"
        self._ended, self._error = True, error
        if self._callback is not None:
            self._completions.add(self)

    def end_like(self, other: "Promise[T]") -> None:
        """End the promise as `other` has ended, unless its caller has cancelled it."""
        if self._ended:
            return
        if other._error is None:
            self.set_result(other.result())
        else:
            self.set_exception(other._error)

    def cancel(self) -> bool:
        """Cancel the promise; return False if it has already ended."""
        if self._ended:
            return False
        self.set_exception(asyncio.CancelledError())
        return True

    def add_done_callback(self, callback: "Callable[[Promise[T]], object]") -> None:
        """Run `callback` with this promise once it has ended. A promise has one callback at most."""
        assert self._callback is None, "the promise already has a callback"
        self._callback = callback
        if self._ended:
            self._completions.add(self)

    def run_callback(self) -> None:
        """Run the callback; only for `CompletionQueue`. An exception is reported, and the other callbacks still run."""
        callback = self._callback
        assert callback is not None
        try:
            callback(self)
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 # as the loop does for its own callbacks
            context = {"message": "a promise's listener failed", "exception": error}
            asyncio.get_running_loop().call_exception_handler(context)

    def __await__(self) -> Generator[Any, None, T]:
        """Wait for the result. If the waiting task is cancelled, the promise is cancelled too."""
        if not self._ended:
            done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self.add_done_callback(lambda _: None if done.done() else done.set_result(None))
            try:
                yield from done
            except asyncio.CancelledError:
                self.cancel()
                raise
        return self.result()


def fail(future: "asyncio.Future[Any] | Promise[Any]", error: BaseException) -> None:
    """End `future` with `error` unless it has already ended.

    If the caller has stopped waiting, asyncio does not report the error.
    """
    if not future.done():
        future.set_exception(error)
        if isinstance(future, asyncio.Future):
            future.exception()  # marks the error as retrieved, so that asyncio does not report it


def wait_for_both(first: "asyncio.Future[None]", second: "asyncio.Future[None]") -> "asyncio.Future[None]":
    """Return a future that succeeds when `first` and `second` have succeeded.

    If one of the three futures fails or is cancelled, the other two end too.

    `asyncio.gather` does not fit. After an error, it leaves the other future pending. After a cancellation, it can make
    asyncio log "exception was never retrieved".
    """
    both: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def pass_on(ended: "asyncio.Future[None]") -> None:
        if ended.cancelled():
            both.cancel()
        elif (error := ended.exception()) is not None:
            fail(both, error)
        elif not both.done() and _has_result(first) and _has_result(second):
            both.set_result(None)

    def cancel_parts(_: object) -> None:
        first.cancel()
        second.cancel()

    first.add_done_callback(pass_on)
    second.add_done_callback(pass_on)
    both.add_done_callback(cancel_parts)
    return both


def _has_result(future: "asyncio.Future[None]") -> bool:
    return future.done() and not future.cancelled() and future.exception() is None


class FutureLike(Protocol):
    """Common interface of `asyncio.Future` and of our own `Promise`, which has a single listener."""

    def add_done_callback(self, listener: Callable[[Any], object], /) -> None:
        """Call `listener` with this future once it is done, but never from within this call."""
        ...

    def done(self) -> bool:
        """Return whether there is a result, an error or a cancellation."""
        ...

    def result(self) -> Any:
        """Return the result, or raise the error."""
        ...

    def cancel(self) -> bool:
        """Cancel it."""
        ...
