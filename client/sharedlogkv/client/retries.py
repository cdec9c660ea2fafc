"""The attempts of one call: when the next one begins, and what their outcomes mean together.

| the latest attempt | the next one begins |
|---|---|
| fails for a passing reason | at once at the next URL; after the last URL, after `Retry-After` and a back-off |
| is silent for the hedge delay | at once, beside it, if the request is repeatable |
| is refused | never |

A hung replica can't be told from a slow store. So a silent attempt goes on, and the first answer wins. These are the
hedged requests of Dean and Barroso, "The Tail at Scale".
"""

import asyncio
import logging
import math
import random
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass, replace
from typing import Any, Final

from sharedlogkv.client.errors import ConditionFailed, OutcomeUnknown, Refused, StoreError, Unavailable
from sharedlogkv.client.messages import Answer, Request

logger: Final = logging.getLogger("sharedlogkv.client")

ATTEMPTS_PER_TIMEOUT: Final = 3
"""An attempt of a repeatable request gets a third of the timeout."""

PARALLEL_ATTEMPTS: Final = 3
"""Limit of the attempts, and so of the connections, that one call has at a time."""

HEDGED_BODY_BYTES: Final = 128 << 10
"""A request with a larger body is not hedged. On a slow network, its attempts would slow each other down."""

RESERVED_FRACTION: Final = 0.05
"""No attempt but the first begins in this last fraction of a call's timeout."""


def backoff_seconds() -> Iterator[float]:
    """Yield pauses that double from 50 ms to 2 s. Jitter keeps clients from retrying at the same moment."""
    limit = 0.05
    while True:
        yield random.uniform(limit / 2, limit)
        limit = min(2 * limit, 2.0)


class Endpoints:
    """The choice among the URLs of a store. Requests go to `current` until it fails, and then to the next."""

    def __init__(self, count: int) -> None:
        self.count = count
        self.current = 0

    def fail_over(self, endpoint: int) -> None:
        """Switch from the failed `endpoint` to the next URL, unless another request has already switched."""
        if self.current == endpoint:
            self.current = (endpoint + 1) % self.count


@dataclass(slots=True)
class Attempt:
    """One attempt. `started_at` is a loop time. The sender sets `has_header` when the answer begins to arrive."""

    endpoint: int
    started_at: float
    timeout_seconds: float
    has_header: bool = False


class Call:
    """One request with all its attempts.

    Args:
        request: the request.
        send: carries out an attempt within its timeout.
        endpoints: the choice of the URL, which all calls share.
        on_trouble: called with an attempt that has failed or is silent, before the next one begins.
        pauses: the back-off.
        timeout_seconds: the time for all attempts.
        hedge_seconds: the silence after which another attempt begins.
    """

    def __init__(
        self,
        request: Request,
        send: Callable[[Attempt], Coroutine[Any, Any, Answer]],
        endpoints: Endpoints,
        *,
        on_trouble: Callable[[Attempt], None],
        pauses: Iterator[float],
        timeout_seconds: float,
        hedge_seconds: float,
    ) -> None:
        self._request = request
        self._send = send
        self._endpoints = endpoints
        self._on_trouble = on_trouble
        self._pauses = pauses
        self._loop = asyncio.get_running_loop()
        self._started_at = self._loop.time()
        self._deadline = self._started_at + timeout_seconds
        self._last_start_at = self._deadline - timeout_seconds * RESERVED_FRACTION
        self._attempt_seconds = timeout_seconds / (ATTEMPTS_PER_TIMEOUT if request.is_repeatable else 1)
        is_hedged = request.is_repeatable and len(request.body or b"") <= HEDGED_BODY_BYTES
        self._hedge_seconds = hedge_seconds if is_hedged else math.inf
        self._running: dict[asyncio.Task[Answer], Attempt] = {}  # the oldest first
        self._next_at = math.inf  # the start of the next attempt
        self._failures = 0
        self._retry_at = -math.inf  # the end of the latest `Retry-After`
        self._error: StoreError | None = None  # a refusal, or else the latest failure
        self._is_in_doubt = False

    async def run(self) -> Answer:
        """Return the first successful answer.

        Raises:
            NotDone: no attempt has changed anything.
            OutcomeUnknown: an attempt of a write may have reached the store, and no other attempt has settled it.
        """
        try:
            self._start_attempt()
            while self._running or self._next_at < math.inf:
                task = await self._wait(self._next_at)
                if task is None:
                    self._start_next_attempt()
                elif (answer := self._settle(task)) is not None:
                    return await self._complete(answer)
            raise self._build_error()
        finally:
            for task in list(self._running):
                self._cancel(task)

    async def _wait(self, until: float) -> asyncio.Task[Answer] | None:
        """Return an attempt that has ended, or None at the loop time `until`."""
        seconds = until - self._loop.time()
        if not self._running:
            await asyncio.sleep(seconds)
            return None
        timeout = None if seconds == math.inf else max(0.0, seconds)
        await asyncio.wait(self._running, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        return next((task for task in self._running if task.done()), None)

    def _start_attempt(self) -> None:
        now = self._loop.time()
        attempt = Attempt(self._endpoints.current, now, min(self._attempt_seconds, self._deadline - now))
        self._running[self._loop.create_task(self._send(attempt))] = attempt
        self._schedule(now + self._hedge_seconds, expected_seconds=self._attempt_seconds)

    def _schedule(self, start_at: float, *, expected_seconds: float) -> None:
        """Plan the next attempt if there is time. The deadline must not interrupt a write, and so put it in doubt."""
        needed_seconds = expected_seconds if self._request.is_write and not self._is_in_doubt else 0.0
        self._next_at = start_at if start_at + needed_seconds < self._last_start_at else math.inf

    def _start_next_attempt(self) -> None:
        self._next_at = math.inf
        if self._running:
            attempts = list(self._running.values())
            is_full = len(attempts) == PARALLEL_ATTEMPTS
            # Cancelling an attempt would leave the write's outcome unknown, so wait for an attempt to end.
            if any(attempt.has_header for attempt in attempts) or (is_full and self._request.is_write):
                return
            self._avoid(attempts[-1])
            if is_full:
                self._cancel(list(self._running)[1])  # The oldest attempt stays, in case the store is slow.
        self._start_attempt()

    def _avoid(self, attempt: Attempt) -> None:
        self._endpoints.fail_over(attempt.endpoint)
        self._on_trouble(attempt)

    def _settle(self, task: asyncio.Task[Answer]) -> Answer | None:
        """Return the answer of an attempt that has ended. If it has failed, plan the next attempt."""
        attempt = self._running.pop(task)
        try:
            return task.result()
        except Refused as error:
            # The store looks up the idempotency key before it checks conditions, so `ConditionFailed` is final.
            # Any other refusal may precede the lookup, and says nothing about the other attempts of a write.
            if isinstance(error, ConditionFailed) or not self._request.is_write:
                raise
            self._error, self._next_at = error, math.inf
        except (Unavailable, OutcomeUnknown) as error:
            self._avoid(attempt)
            self._is_in_doubt |= self._request.is_write and isinstance(error, OutcomeUnknown)
            if not isinstance(self._error, Refused):
                self._error = error
                self._plan_retry(attempt, error)
        return None

    def _plan_retry(self, attempt: Attempt, error: StoreError) -> None:
        if self._is_in_doubt and not self._request.is_repeatable:
            return
        start_at = now = self._loop.time()
        self._failures += 1
        self._retry_at = max(self._retry_at, now + error.retry_after_seconds)
        if self._failures % self._endpoints.count == 0:
            start_at = self._retry_at + next(self._pauses)
        self._schedule(start_at, expected_seconds=now - attempt.started_at)
        is_starting = error.code == "not-ready" and self._failures == 1  # as right after `slkv serve &`
        if self._next_at < math.inf and not is_starting:
            logger.debug("retrying a request: %s", error)

    async def _complete(self, answer: Answer) -> Answer:
        """Return the call's answer. A replay waits briefly for the attempt that has the results of the write."""
        until = min(self._deadline, self._loop.time() + self._hedge_seconds)
        while answer.is_replayed and self._running and (task := await self._wait(until)) is not None:
            del self._running[task]
            if task.exception() is None:
                answer = task.result()
        if self._running:
            self._endpoints.current = answer.endpoint
        # Any attempt may have done the write, so report the start of the first.
        return replace(answer, sent_at=self._started_at) if self._request.is_write else answer

    def _cancel(self, task: asyncio.Task[Answer]) -> None:
        """End an attempt. It closes its connection in the next turn of the event loop."""
        del self._running[task]
        task.cancel()
        task.add_done_callback(_drop_outcome)

    def _build_error(self) -> StoreError:
        cause = self._error
        assert cause is not None
        error: StoreError
        if self._is_in_doubt:
            refusal = ", and its retry was refused" if isinstance(cause, Refused) else ""
            error = OutcomeUnknown(f"the write may have happened{refusal}: {cause}", cause.problem)
        elif isinstance(cause, Refused):
            return cause
        else:
            error = Unavailable(str(cause), cause.problem)
        error.retry_after_seconds = max(0.0, self._retry_at - self._loop.time())
        error.__cause__ = cause
        return error


def _drop_outcome(task: asyncio.Task[Answer]) -> None:
    if not task.cancelled() and task.exception() is None:
        task.result().close()
