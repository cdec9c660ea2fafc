"""Reads that need the same answer share one request.

Some reads must first find out which offset the map has to reach. This takes a request to the leader or to the log. The
answer is valid for every read that began before the request was sent. For a later read, the answer may lack a write
that was acknowledged in between. So one request is in flight at a time, and all reads that arrive meanwhile share the
next one.

A failed request ends its reads. If the fault may pass, *patient* reads join the next request instead.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.errors import LogUnavailable, WaitTimeout
from sharedlogkv_replica.replication.state.waiters import Waiters

RETRY_PAUSE_SECONDS: Final = 0.05
"""Pause before a read asks again, because a request may fail at once."""

_JOINED_PER_TURN: Final = 500
"""Number of reads that receive the answer in one turn of the event loop. Other work runs between the turns."""


class Singleflight:
    """Sends one request at a time for all reads that need its answer.

    Args:
        ask: sends the request, and returns the offset that the map must have applied. Its errors end the reads.
        waiters: the reads wait here until the map has applied the offset.
    """

    def __init__(self, ask: Callable[[], Awaitable[Offset]], waiters: Waiters) -> None:
        self._ask = ask
        self._waiters = waiters
        self._callers: dict[asyncio.Future[None], bool] = {}  # True for the patient reads
        self._task: asyncio.Task[None] | None = None

    def join(self, *, timeout_seconds: float, is_patient: bool = False) -> "asyncio.Future[None]":
        """Return a future that ends when the map has applied the answer of the next request.

        The future ends with an error if the request fails. For its other errors see `Waiters.begin`.
        `timeout_seconds` is the longest time for all requests and the wait.
        """
        future = self._waiters.begin(timeout_seconds=timeout_seconds)
        self._callers[future] = is_patient
        if self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._run(), name="singleflight")
        return future

    async def _run(self) -> None:
        """Send requests until no read needs an answer."""
        try:
            while self._callers:
                callers, self._callers = self._callers, {}
                if not all(future.done() for future in callers):
                    await self._ask_for(callers)
        finally:
            self._task = None

    async def _ask_for(self, callers: "dict[asyncio.Future[None], bool]") -> None:
        failure: Exception | None = None
        index = Offset(-1)
        try:
            index = await self._ask()
        except Exception as error:  # noqa: BLE001 # the reads must end, even if the error is a bug
            failure = error
        may_pass = isinstance(failure, (LogUnavailable, WaitTimeout))
        for number, (future, is_patient) in enumerate(callers.items(), start=1):
            if failure is None:
                self._waiters.set_target(future, index)
            elif may_pass and is_patient and not future.done():
                self._callers[future] = True
            else:
                fail(future, failure)
            if number % _JOINED_PER_TURN == 0:
                await asyncio.sleep(0)
        if may_pass and any(self._callers.values()):
            await asyncio.sleep(RETRY_PAUSE_SECONDS)
