"""Reads that wait until the map has reached an offset or a revision, the *target* of the read.

A waiting read is a future with a timer, not a task. A heap holds the reads in the order of their targets. So a batch
touches only the reads that it releases, even if a hundred thousand others wait for later targets. Reads are released in
small groups, so that other work runs in between.
"""

import asyncio
import functools
import heapq
import itertools
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.errors import ReplicaError, WaitTimeout

RELEASED_PER_TURN: Final = 100
"""Number of reads released in one turn of the event loop. Answering them takes one or two milliseconds."""

_REBUILD_FROM: Final = 1024  # a smaller heap is not worth a rebuild
_ADVICE: Final = {
    "offset": "retry, or read with consistency=eventual",
    "revision": "the store may not have reached the requested revision yet; check the revision or the token, or retry",
    "compact revision": "the compaction is in the log, and takes effect at this replica later",
}


class Waiters:
    """Waiting reads as futures; for use on one event loop. A caller that gives up cancels its future.

    Args:
        unit: a key of `_ADVICE`, for messages.
        reached: returns the highest target that the map has reached.

    Attributes:
        has_targets: True if a read may wait for a known target, so that `release` is required after each batch.
    """

    __slots__ = ("_heap", "_order", "_reached", "_releasing", "_unit", "_waiting", "has_targets")

    def __init__(self, unit: str, reached: Callable[[], int]) -> None:
        self._unit = unit
        self._reached = reached
        self.has_targets = False
        self._heap: list[tuple[int, int, asyncio.Future[None]]] = []
        self._order = itertools.count()  # orders equal targets, because futures can't be compared
        self._waiting = 0
        self._releasing = False

    def __len__(self) -> int:
        return self._waiting

    @property
    def heap_size(self) -> int:
        """Number of heap entries, including ended reads. Bounded by twice the waiting reads, or by `_REBUILD_FROM`."""
        return len(self._heap)

    def begin(self, *, timeout_seconds: float) -> "asyncio.Future[None]":
        """Start the wait of a read whose target is not known yet. `set_target` sets it.

        The future's errors:
            WaitTimeout: the wait took longer than `timeout_seconds`.
            ReplicaError: the error given to `fail_all`.
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = loop.create_future()
        timer = loop.call_later(timeout_seconds, self._expire, future, timeout_seconds)
        self._waiting += 1
        future.add_done_callback(functools.partial(self._end, timer))
        return future

    def set_target(self, future: "asyncio.Future[None]", target: int) -> None:
        """Set the target for a future from `begin`. If the map has reached it, the wait ends at once."""
        if future.done():
            return
        if target <= self._reached():
            future.set_result(None)
        else:
            self.has_targets = True
            heapq.heappush(self._heap, (target, next(self._order), future))

    def wait(self, target: int, *, timeout_seconds: float) -> "asyncio.Future[None]":
        """Wait until the map has reached `target`. For the future's errors see `begin`."""
        future = self.begin(timeout_seconds=timeout_seconds)
        self.set_target(future, target)
        return future

    def _expire(self, future: "asyncio.Future[None]", timeout_seconds: float) -> None:
        error = WaitTimeout(
            f"the map, at {self._unit} {self._reached()}, did not get as far as this read needs within "
            f"{timeout_seconds:g} s; {_ADVICE[self._unit]}"
        )
        fail(future, error)

    def _end(self, timer: asyncio.TimerHandle, future: "asyncio.Future[None]") -> None:
        """Stop the timer of a read that has ended. Rebuild the heap if most of its entries are ended reads.

        A client may send a token with a revision that the store never reaches. Without a rebuild such entries would
        pile up.
        """
        del future
        timer.cancel()
        self._waiting -= 1
        if len(self._heap) > max(_REBUILD_FROM, 2 * self._waiting):
            self._heap = [entry for entry in self._heap if not entry[2].done()]
            heapq.heapify(self._heap)

    def release(self) -> None:
        """End the wait of all reads whose target the map has reached: some now, the others in the next turns."""
        if not self._releasing:
            self._release_some()

    def _release_some(self) -> None:
        heap, reached = self._heap, self._reached()
        released = 0
        while heap and heap[0][0] <= reached and released < RELEASED_PER_TURN:
            future = heapq.heappop(heap)[2]
            if not future.done():
                future.set_result(None)
                released += 1
        self._releasing = released == RELEASED_PER_TURN
        self.has_targets = bool(heap)
        if self._releasing:
            asyncio.get_running_loop().call_soon(self._release_some)

    def fail_all(self, error: ReplicaError) -> None:
        """End all reads that wait for a known target with `error`, because the map was dropped."""
        for _, _, future in self._heap:
            fail(future, error)
        self._heap.clear()
