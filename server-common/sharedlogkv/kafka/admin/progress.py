"""Watches the attempts to connect, so that a query's timeout measures only the silence of brokers.

The time of a step that has succeeded does not count. A DNS look-up or a login does not count while it runs either: the
look-up asks no broker, and the login follows a broker's answer. A dead or frozen broker stops an attempt between these
two steps, so it gets no extra time.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.handshake import is_rejection
from sharedlogkv.kafka.cluster.link import Connect
from sharedlogkv.network.steps import Attempt, Step, StepFailed

EXTENSION_SECONDS: Final = 20.0
"""Two queries in a row must end before a replica counts as hung. A slower connection serves the next query."""

_SLOW_STEPS: Final = (Step.DNS, Step.LOGIN)


class ConnectionProgress:
    """The attempts of one client. Give its `connect` to `Brokers`. Times are by the event loop's clock."""

    def __init__(self, connect: Connect) -> None:
        self._connect = connect
        self._running: dict[Attempt, float] = {}  # with their beginnings
        # The following have the last outcome for each server.
        self._successes: dict[str, tuple[float, float]] = {}  # beginning and end
        self._failed_steps: dict[str, Step] = {}
        self._rejections: dict[str, tuple[float, StepFailed]] = {}

    async def connect(self, address: Address, attempt: Attempt) -> BrokerConnection:
        """Open a connection, and note the outcome."""
        loop, server = asyncio.get_running_loop(), attempt.server
        self._running[attempt] = began = loop.time()
        try:
            connection = await self._connect(address, attempt)
        except StepFailed as error:
            self._failed_steps[server] = error.step
            if is_rejection(error):
                self._rejections[server] = (loop.time(), error)
            raise
        finally:
            del self._running[attempt]
        self._successes[server] = (began, loop.time())
        self._failed_steps.pop(server, None)
        self._rejections.pop(server, None)
        return connection

    def find_rejection(self, *, since: float) -> StepFailed | None:
        """Return a rejection since this time, unless its broker has accepted a later connection."""
        return next((error for rejected_at, error in self._rejections.values() if rejected_at >= since), None)

    @asynccontextmanager
    async def timeout(self, seconds: float) -> AsyncIterator[None]:
        """Raise `TimeoutError` after `seconds` without progress. Progress adds `EXTENSION_SECONDS` at most."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        timer: asyncio.TimerHandle

        def check() -> None:
            nonlocal timer
            deadline = began + seconds + min(self._count_seconds(began, loop.time()), EXTENSION_SECONDS)
            if deadline > loop.time() + 0.01:
                timer = loop.call_at(deadline, check)
            else:
                timeout.reschedule(0)

        timer = loop.call_later(seconds, check)
        try:
            async with asyncio.timeout(None) as timeout:
                yield
        finally:
            timer.cancel()

    def _count_seconds(self, since: float, now: float) -> float:
        """Return the time of progress. Only the best attempt on each server counts, because a repetition is none."""
        seconds = {server: end - max(began, since) for server, (began, end) in self._successes.items() if end > since}
        for attempt, began in self._running.items():
            is_slow = attempt.step in _SLOW_STEPS and attempt.step is not self._failed_steps.get(attempt.server)
            end = now if is_slow else attempt.step_began
            seconds[attempt.server] = max(seconds.get(attempt.server, 0.0), end - max(began, since))
        return sum(seconds.values())
