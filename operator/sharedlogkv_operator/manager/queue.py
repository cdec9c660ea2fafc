"""The queue of stores that need a pass. It has the semantics of k8s.io/client-go/util/workqueue.

A key is dirty if it was added during its pass.

| state           | add               | get      | done    |
|-----------------|-------------------|----------|---------|
| idle            | waiting           | -        | -       |
| waiting         | waiting           | running  | -       |
| running         | running and dirty | -        | idle    |
| running, dirty  | running and dirty | -        | waiting |

Invariants:
1. Only one worker has a key at a time.
2. A key that is added during its pass gets another pass.
3. If a key has several delays, the earliest one applies.
4. Changed keys (`add`) go before due keys (`add_after`), so regular checks do not delay changes. After
   `CHANGES_IN_A_ROW` changed keys, one due key gets its turn. Each lane is first in, first out.
5. While a changed key runs, a due key first waits for `HEAD_START_SECONDS`. So a short pass has the processor.
6. At most `group_limit` keys of one group run at a time. Its other keys keep their places, and occupy no worker.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from itertools import chain, takewhile
from typing import Final, NamedTuple

CHANGES_IN_A_ROW: Final = 8
HEAD_START_SECONDS: Final = 0.3
BACKOFF_FACTOR: Final = 2.0
JITTER: Final = 0.3


class QueueStopped(Exception):
    """The queue was stopped, so the worker must end."""


@dataclass(frozen=True, slots=True)
class Backoff:
    """Delay of a failing key. It starts at `base_seconds` and doubles up to `limit_seconds`."""

    base_seconds: float
    limit_seconds: float

    def delay_seconds(self, failures: int, *, chance: float) -> float:
        """Return the delay after 1 or more consecutive failures. `chance`, 0 to 1, shortens it by up to 30 %."""
        exponent = min(failures - 1, 60)  # Avoids an overflow.
        delay = min(self.base_seconds * BACKOFF_FACTOR**exponent, self.limit_seconds)
        return delay * (1 - JITTER * chance)


class _Run(NamedTuple):
    group: str
    has_changed: bool


class WorkQueue:
    """Keys to be reconciled, each by one worker at a time."""

    def __init__(
        self,
        *,
        backoff: Backoff,
        chance: Callable[[], float],
        find_group: Callable[[str], str] = lambda key: key,
        group_limit: int = 1,
        on_add: Callable[[], None] = lambda: None,
        on_retry: Callable[[], None] = lambda: None,
    ) -> None:
        """Create an empty queue in the running event loop.

        Args:
            backoff: delay of failing keys.
            chance: returns a random number from 0 to 1.
            find_group: returns the group of a key.
            group_limit: the most running keys of one group.
            on_add: called when a key begins to wait.
            on_retry: called when a key gets a back-off.
        """
        self._backoff = backoff
        self._chance = chance
        self._clock = asyncio.get_running_loop().time
        # The values are the times of insertion. A key is in at most one of these two dicts.
        self._changed: dict[str, float] = {}
        self._due: dict[str, float] = {}
        self._changes_in_a_row = 0
        self._running: dict[str, float] = {}  # The values are the start times.
        self._find_group = find_group
        self._group_limit = group_limit
        self._runs: dict[str, _Run] = {}
        self._dirty: dict[str, None] = {}
        self._delayed: dict[str, asyncio.TimerHandle] = {}
        self._failures: dict[str, int] = {}
        self._waiters: list[asyncio.Future[None]] = []
        self._is_stopped = False
        self._on_add = on_add
        self._on_retry = on_retry

    def add(self, key: str) -> None:
        """Queue the key for the next free worker. A stopped queue ignores it."""
        if self._is_stopped or key in self._changed:
            return
        if key in self._running:
            self._dirty[key] = None
        elif key in self._due:
            self._changed[key] = self._due.pop(key)
        else:
            self._changed[key] = self._clock()
            self._on_add()
            self._wake_one()

    def add_after(self, key: str, delay_seconds: float) -> None:
        """Add the key after a delay, unless it is already scheduled for an earlier time."""
        if self._is_stopped:
            return
        moment = self._clock() + delay_seconds
        earlier = self._delayed.get(key)
        if earlier is not None:
            if earlier.when() <= moment:
                return
            earlier.cancel()
        loop = asyncio.get_running_loop()
        self._delayed[key] = loop.call_at(moment, self._add_delayed, key)

    def add_backed_off(self, key: str) -> None:
        """Add the key after its back-off, which grows with each call until `forget`."""
        failures = self._failures.get(key, 0) + 1
        self._failures[key] = failures
        self._on_retry()
        self.add_after(key, self._backoff.delay_seconds(failures, chance=self._chance()))

    def forget(self, key: str) -> None:
        """Reset the key's back-off."""
        self._failures.pop(key, None)

    async def get(self) -> str:
        """Wait for the next key, which is running until `done`. A cancelled call takes no key.

        Raises:
            QueueStopped: the queue was stopped.
        """
        while (key := self._find_next()) is None:
            if self._is_stopped:
                raise QueueStopped
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._waiters.append(waiter)
            try:
                await waiter
            except asyncio.CancelledError:
                if waiter.done() and not waiter.cancelled():
                    self._wake_one()  # Pass the wake-up on to another worker.
                raise
            finally:
                if waiter in self._waiters:
                    self._waiters.remove(waiter)
        has_changed = key in self._changed
        self._changes_in_a_row = self._changes_in_a_row + 1 if has_changed else 0
        del (self._changed if has_changed else self._due)[key]
        self._running[key], self._runs[key] = self._clock(), _Run(self._find_group(key), has_changed)
        return key

    def has_changed(self, key: str) -> bool:
        """Return True if a running key was added as changed, and False if only its delay has ended."""
        return self._runs[key].has_changed

    def done(self, key: str) -> None:
        """End the key's pass. A dirty key is added again."""
        del self._running[key], self._runs[key]
        self._wake_one()  # Its group has room again.
        if key in self._dirty:
            del self._dirty[key]
            self.add(key)

    def stop(self) -> None:
        """Drop all waiting keys and accept no new keys. Running passes may still call `done`."""
        self._is_stopped = True
        self._changed.clear()
        self._due.clear()
        self._dirty.clear()
        for timer in self._delayed.values():
            timer.cancel()
        self._delayed.clear()
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)

    @property
    def depth(self) -> int:
        """Number of keys that wait for a worker."""
        return len(self._changed) + len(self._due)

    @property
    def oldest_wait_seconds(self) -> float:
        """Age of the oldest waiting key, or 0."""
        return max(self._age(self._changed), self._age(self._due))

    @property
    def longest_run_seconds(self) -> float:
        """Age of the oldest running pass, or 0."""
        return self._age(self._running)

    def _find_next(self) -> str | None:
        running = Counter(run.group for run in self._runs.values())
        latest = self._clock() - HEAD_START_SECONDS * any(run.has_changed for run in self._runs.values())
        due = takewhile(lambda key: self._due[key] <= latest, self._due)
        lanes = (self._changed, due) if self._changes_in_a_row < CHANGES_IN_A_ROW else (due, self._changed)
        return next((key for key in chain(*lanes) if running.get(self._find_group(key), 0) < self._group_limit), None)

    def _add_delayed(self, key: str) -> None:
        del self._delayed[key]
        if key in self._running:
            self._dirty[key] = None
        elif key not in self._changed and key not in self._due:
            self._due[key] = self._clock()
            self._on_add()
            self._wake_one()
            asyncio.get_running_loop().call_later(HEAD_START_SECONDS * 1.1, self._wake_one)

    def _wake_one(self) -> None:
        while self._waiters:
            waiter = self._waiters.pop(0)
            if not waiter.done():
                waiter.set_result(None)
                return

    def _age(self, moments: dict[str, float]) -> float:
        return self._clock() - min(moments.values()) if moments else 0.0
