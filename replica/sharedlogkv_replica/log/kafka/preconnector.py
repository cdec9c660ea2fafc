"""Keeps a writer's connections open while it writes nothing.

A connection with TLS and SCRAM takes six round trips. A standby must not spend them on a failover, nor a replica
without a leader on a rare write.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

from sharedlogkv.kafka.cluster.partition import TopicError
from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.errors import LogRefused

ROUND_SECONDS: Final = 10.0
"""Interval at which each connection is tested. A writer connects by itself if one was lost in between."""


class Preconnector:
    """Calls each function of `connects` regularly. Such a function opens a connection, or tests the open one."""

    def __init__(self, connects: Sequence[Callable[[], Awaitable[None]]]) -> None:
        self._connects = connects
        self._task: asyncio.Task[None] | None = None
        self._has_tried = asyncio.Event()

    def start(self) -> None:
        """Begin to connect in the background. A second call does nothing, nor does a call after `stop`."""
        if self._task is None and not self._has_tried.is_set():
            self._task = asyncio.create_task(self._run(), name="preconnector")

    async def wait_for_first_round(self) -> None:
        """Return once each connection was opened, or has failed to open."""
        self.start()
        await self._has_tried.wait()

    def stop(self) -> None:
        """Stop connecting. This closes no connection."""
        self._has_tried.set()
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        while True:
            try:
                await asyncio.gather(*map(_try, self._connects))
            finally:
                self._has_tried.set()
            await idle.sleep(ROUND_SECONDS)


async def _try(connect: Callable[[], Awaitable[None]]) -> None:
    with suppress(ConnectionError, LogRefused, TopicError):  # The writer meets the same fault, and reports it.
        await connect()
