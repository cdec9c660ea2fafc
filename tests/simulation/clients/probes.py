"""Requests at the moments when a stale read is most likely.

The ordinary clients would rarely hit these moments.
"""

import asyncio
import itertools
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager, closing
from typing import Any, Final

from tests.chaos.history import Kind, Level
from tests.chaos.planned_requests import PlannedRequest
from tests.chaos.workload import Client, SharedState

_FIRST_CLIENT: Final = 1000
_REPLICATION_SECONDS: Final = 0.03


class Probes:
    """Sends each request from a client of its own, so that a silent replica holds up no other request."""

    def __init__(self, shared: SharedState) -> None:
        self._shared = shared
        self._numbers = itertools.count(_FIRST_CLIENT)
        self._loop = asyncio.get_running_loop()
        self._tasks: list[asyncio.Task[None]] | None = None

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Accept events during the block, and then wait for the answers."""
        self._tasks = tasks = []
        yield
        self._tasks = None
        await asyncio.gather(*tasks)

    def on_claim(self, claimant: str) -> None:
        """Have the new leader write as early as it can. Then ask all replicas, among them the old leader."""

        async def probe() -> None:
            # Without an `Idempotency-Key`, the write could wait for the answer of the old leader.
            await self._send("put", claimant, idempotent=True)
            await asyncio.gather(*(self._send("get", name, "linearizable") for name in self._shared.hosts))

        self._start(probe())

    def on_fault(self, victim: str) -> None:
        """Have the victim write. Ask it for the write as soon as other replicas may show it, acknowledged or not."""

        async def probe() -> None:
            await asyncio.sleep(_REPLICATION_SECONDS)
            others = [self._send("get", name, "eventual") for name in self._shared.hosts if name != victim]
            await asyncio.gather(*others)
            await self._send("get", victim, "linearizable")

        self._start(self._send("put", victim))
        self._start(probe())

    def _start(self, probe: Coroutine[Any, Any, None]) -> None:
        if self._tasks is None:
            probe.close()
        else:
            self._tasks.append(self._loop.create_task(probe))

    async def _send(self, kind: Kind, replica: str, level: Level | None = None, *, idempotent: bool = False) -> None:
        place = list(self._shared.hosts).index(replica)
        with closing(Client(self._shared, next(self._numbers))) as client:
            await client.do(PlannedRequest(kind=kind, key=0, replica=place, level=level, idempotent=idempotent))
