"""Long work shares the event loop with short work, and short work goes first.

Short work is a commit, a heartbeat, or the read of one key. It runs at once. Long work is a page of a list, a large
value, a delivery to many watches, or a TLS handshake. It waits in a `WorkQueue`:

    a slice of one queue -> some turns of the loop without long work -> a slice of the next queue -> ...

So a turn of the loop has one slice at most, however many clients ask for long work. A commit needs several turns, and
gets them without a slice in between. If there is no short work, these turns take microseconds.

A coroutine does long work in steps, and awaits `take_turn` before each one.
"""

import asyncio
import functools
import weakref
from collections.abc import Callable
from typing import Final, TypeAlias, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.same_turn import SameTurn
from sharedlogkv_replica.aio.turns import Turns

SLICE_SECONDS: Final = 0.002
"""A slice starts no further job after this time. One job should take no longer than a few slices."""

FREE_TURNS: Final = 8
"""Turns without long work after a slice. They end early once they have taken as long as the slice. So long work gets
its share even if short work alone could fill the processor."""

URGENT_SHARE: Final = 0.25
MAX_URGENT_SECONDS: Final = 0.5
"""The slice of an urgent queue grows to this share of the time that it has waited, up to this limit. In a saturated
replica, one turn can take hundreds of slices."""

Job: TypeAlias = Callable[[], None]


@final
class WorkQueue:
    """Jobs that run once each. Tenants take turns, and the jobs of one tenant run in the order of their arrival.

    Args:
        may_run: a tenant's jobs wait while this returns False for it. Call `resume` when the result may have changed.
        is_urgent: True if its jobs have deadlines, so that it needs a share of the time even if turns are long.
    """

    def __init__(self, may_run: Callable[[str], bool] = lambda _: True, *, is_urgent: bool = False) -> None:
        self.is_urgent = is_urgent
        self._may_run = may_run
        self._jobs: Turns[Job] = Turns()

    def __len__(self) -> int:
        return len(self._jobs)

    @property
    def has_work(self) -> bool:
        """True if there is a job that may run."""
        return len(self._jobs) > 0 and self._jobs.find_first(self._may_run) is not None

    def add(self, job: Job, tenant: str = "") -> None:
        """Run `job` in a later turn of the loop. A job that already waits keeps its place."""
        self._jobs.add(job, tenant)
        self.resume()

    def discard(self, job: Job) -> None:
        """Remove `job` if it waits."""
        self._jobs.discard(job)

    def resume(self) -> None:
        """Ask for a slice if there is a job that may run."""
        if self.has_work:
            _find_scheduler().add(self)

    def run_until(self, deadline: float) -> None:
        """Run at least one job, and further ones until `deadline`, a time of `clock.slice_time`."""
        for _ in range(len(self._jobs)):  # so a job that adds itself again does not fill the slice
            job = self._jobs.find_first(self._may_run)
            if job is None:
                return
            self._jobs.discard(job)
            job()
            if clock.slice_time() >= deadline:
                return


@final
class _Scheduler:
    """Gives slices to the queues of one event loop, in turns."""

    def __init__(self) -> None:
        self._queues: dict[WorkQueue, float] = {}  # an urgent one has the start of its wait
        self._is_scheduled = False
        self._free_turns = 0
        self._free_until = 0.0

    def add(self, queue: WorkQueue) -> None:
        if queue not in self._queues:
            self._queues[queue] = clock.slice_time() if queue.is_urgent else 0.0
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._take_turn)

    def _take_turn(self) -> None:
        began = clock.slice_time()
        try:
            if self._free_turns and began < self._free_until:
                self._free_turns -= 1
            else:
                with SameTurn():  # its output leaves before other work runs
                    self._run_slice(began)
        finally:
            self._is_scheduled = bool(self._queues)
            if self._is_scheduled:
                asyncio.get_running_loop().call_soon(self._take_turn)

    def _run_slice(self, began: float) -> None:
        queue = next(iter(self._queues))
        owed_seconds = URGENT_SHARE * (began - self._queues[queue]) if queue.is_urgent else 0.0
        try:
            queue.run_until(began + max(SLICE_SECONDS, min(owed_seconds, MAX_URGENT_SECONDS)))
        finally:
            del self._queues[queue]
            queue.resume()  # behind the other queues
        if clock.slice_time() - began >= SLICE_SECONDS:
            self._begin_free_turns(began)
        else:
            self._free_turns = 0

    def wake(self, turn: "asyncio.Future[None]") -> None:
        """Give a slice to the task that awaits `turn`. It runs in the next turn of the loop, before this scheduler."""
        if not turn.cancelled():
            turn.set_result(None)
            asyncio.get_running_loop().call_soon(self._begin_free_turns, clock.slice_time())

    def _begin_free_turns(self, slice_began: float) -> None:
        ended = clock.slice_time()
        self._free_turns = FREE_TURNS
        self._free_until = ended + (ended - slice_began)


_schedulers: Final["weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Scheduler]"] = weakref.WeakKeyDictionary()


def take_turn() -> "asyncio.Future[None]":
    """Return a future that is done when the caller has a slice. The slice lasts until the caller waits again."""
    turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    WorkQueue().add(functools.partial(_find_scheduler().wake, turn))
    return turn


def _find_scheduler() -> _Scheduler:
    loop = asyncio.get_running_loop()
    scheduler = _schedulers.get(loop)
    if scheduler is None:
        scheduler = _schedulers[loop] = _Scheduler()
    return scheduler
