"""Requests at the moments when a stale read or a repeated write is most likely.

The ordinary clients would rarely hit these moments.
"""

import asyncio
import itertools
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager, closing, suppress
from typing import Any, Final, NamedTuple

from tests.chaos.history import Kind, Level
from tests.chaos.http_client import Connections, NoAnswer, NotSent, key_target
from tests.chaos.planned_requests import PlannedRequest
from tests.chaos.workload import REPEAT_SECONDS, Client, SharedState

_FIRST_CLIENT: Final = 1000
_REPLICATION_SECONDS: Final = 0.03
_REPEATED_WRITES: Final = 2
_PUT_SECONDS: Final = 2.0


class _Completed(NamedTuple):
    key: str
    etag: str
    sent_at: float


class Probes:
    """Sends each request from a client of its own, so that a silent replica holds up no other request."""

    def __init__(self, shared: SharedState, *, has_leader: bool) -> None:
        self._shared = shared
        self._has_leader = has_leader
        self._completed: list[_Completed] = []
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
        """Have the new leader write as early as it can. Then ask all replicas, among them the old leader.

        The new leader must also know the writes with an `Idempotency-Key` that its predecessors have completed.
        """

        async def probe() -> None:
            # Without an `Idempotency-Key`, the write could wait for the answer of the old leader.
            await self._send("put", claimant, idempotent=True)
            await asyncio.gather(*(self._send("get", name, "linearizable") for name in self._shared.hosts))

        self._start(probe())
        self._start(self._repeat_writes(claimant))

    def on_fault(self, victim: str) -> None:
        """Have the victim write. Ask it for the write as soon as other replicas may show it, acknowledged or not."""

        async def probe() -> None:
            await asyncio.sleep(_REPLICATION_SECONDS)
            others = [self._send("get", name, "eventual") for name in self._shared.hosts if name != victim]
            await asyncio.gather(*others)
            await self._send("get", victim, "linearizable")

        self._start(self._send("put", victim))
        self._start(probe())
        if self._has_leader:
            self._start(self._complete_a_write())

    async def _complete_a_write(self) -> None:
        """Write a new key with an `Idempotency-Key`, at any replica that answers."""
        key, sent_at = f"once.{next(self._numbers)}", self._loop.time()
        for replica in self._shared.hosts:
            if etag := await self._put_once(replica, key):
                self._completed.append(_Completed(key, etag, sent_at))
                return

    async def _repeat_writes(self, replica: str) -> None:
        for write in self._completed[-_REPEATED_WRITES:]:
            if self._loop.time() < write.sent_at + REPEAT_SECONDS:
                etag = await self._put_once(replica, write.key)
                if etag not in (None, write.etag):
                    self._shared.unexpected_answers.append(f"{write} was carried out again at {replica}, as {etag}")

    async def _put_once(self, replica: str, key: str) -> str | None:
        """Return the ETag of the write; None without a success."""
        host, options = self._shared.hosts[replica], {"headers": {"Idempotency-Key": key}, "body": key.encode()}
        with closing(Connections()) as connections, suppress(NotSent, NoAnswer):
            answer = await connections.request(host, "PUT", key_target(key), timeout_seconds=_PUT_SECONDS, **options)
            return answer.headers["etag"] if answer.status == 204 else None
        return None

    def _start(self, probe: Coroutine[Any, Any, None]) -> None:
        if self._tasks is None:
            probe.close()
        else:
            self._tasks.append(self._loop.create_task(probe))

    async def _send(self, kind: Kind, replica: str, level: Level | None = None, *, idempotent: bool = False) -> None:
        place = list(self._shared.hosts).index(replica)
        with closing(Client(self._shared, next(self._numbers))) as client:
            await client.do(PlannedRequest(kind=kind, key=0, replica=place, level=level, idempotent=idempotent))
