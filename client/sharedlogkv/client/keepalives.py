"""Renews any number of held leases with a bounded number of tasks.

A lease has a timer until its keepalive is due, and then waits in a queue. A few workers serve the queue, the most
urgent lease first. In an outage only the workers retry, so the load on the store does not grow with the leases.
"""

import asyncio
import heapq
import itertools
from collections.abc import Callable
from typing import Final

from sharedlogkv.client.errors import LeaseNotFound, StoreError
from sharedlogkv.client.messages import Answer, Request, percent_encode
from sharedlogkv.client.retries import backoff_seconds, logger
from sharedlogkv.client.transport import CONCURRENT_KEEPALIVES, Transport

KEEPALIVE_FRACTION: Final = 1 / 3
"""Fraction of the TTL between two keepalives, as in etcd's client."""

TRUSTED_FRACTION: Final = 0.9
"""Fraction of the TTL for which the holder relies on a keepalive. The rest is a margin in which the holder stops."""


def lease_path(lease_id: str) -> str:
    """Return the path of a lease in the HTTP API."""
    return f"/v1/leases/{percent_encode(lease_id)}"


class Renewal:
    """The state of one lease's keepalives.

    Attributes:
        lease_id: the lease.
        ttl_seconds: its time to live.
        confirmed_at: loop time at which the last confirmed grant or keepalive was sent.
        error: the failure of the last keepalive.
        has_ended: True if the lease gets no more keepalives.
        timer: makes the next keepalive due.
        on_change: called after a confirmation, and when the lease was not found.
    """

    def __init__(self, lease_id: str, ttl_seconds: int, confirmed_at: float) -> None:
        self.lease_id = lease_id
        self.ttl_seconds = ttl_seconds
        self.confirmed_at = confirmed_at
        self.error: StoreError | None = None
        self.has_ended = False
        self.timer: asyncio.TimerHandle | None = None
        self.on_change: Callable[[], None] = lambda: None

    @property
    def due_at(self) -> float:
        """Loop time of the next keepalive."""
        return self.confirmed_at + self.ttl_seconds * KEEPALIVE_FRACTION

    @property
    def trusted_until(self) -> float:
        """Loop time until which the holder may rely on the lease."""
        return self.confirmed_at + self.ttl_seconds * TRUSTED_FRACTION

    def end(self) -> None:
        """Stop the keepalives."""
        self.has_ended = True
        if self.timer is not None:
            self.timer.cancel()


class Keepalives:
    """Sends the keepalives of a store's leases."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._workers: set[asyncio.Task[None]] = set()
        self._due: list[tuple[float, int, Renewal]] = []  # a heap by `trusted_until`
        self._numbers = itertools.count()
        self._is_closed = False

    async def send(self, lease_id: str, timeout_seconds: float) -> Answer:
        """Send one keepalive with retries."""
        request = Request("POST", f"{lease_path(lease_id)}/keepalive")
        return await self._transport.send_keepalive(request, timeout_seconds)

    async def renew(self, renewal: Renewal) -> None:
        """Send one keepalive, and note its confirmation. A short TTL makes the retries quicker."""
        answer = await self.send(renewal.lease_id, min(renewal.ttl_seconds, self._transport.timeout_seconds))
        renewal.confirmed_at, renewal.error = answer.sent_at, None

    def add(self, renewal: Renewal) -> None:
        """Renew a lease until `Renewal.end` is called."""
        renewal.timer = asyncio.get_running_loop().call_at(renewal.due_at, self._enqueue, renewal)

    def explain_delay(self) -> str:
        """Return the reason for the loss of a lease whose keepalive has not failed, but was not confirmed either."""
        if not self._due:
            return "no keepalive was confirmed in time"
        return (
            f"no keepalive was confirmed in time, and {len(self._due)} others are overdue; unless the store is "
            "failing, this process holds too many leases for their TTL: use a longer TTL, or one lease for many keys"
        )

    async def close(self) -> None:
        """Stop all keepalives."""
        self._is_closed = True
        self._due.clear()
        for worker in self._workers:
            worker.cancel()
        if self._workers:
            await asyncio.wait(self._workers)
        self._workers.clear()

    def _enqueue(self, renewal: Renewal) -> None:
        if self._is_closed:
            return
        heapq.heappush(self._due, (renewal.trusted_until, next(self._numbers), renewal))
        if len(self._workers) < CONCURRENT_KEEPALIVES:
            self._workers.add(asyncio.create_task(self._work()))

    async def _work(self) -> None:
        pauses = backoff_seconds()
        try:
            while self._due:
                _, _, renewal = heapq.heappop(self._due)
                if renewal.has_ended:
                    continue
                try:
                    await self._serve(renewal)
                except StoreError as error:
                    renewal.error = error
                    logger.debug("retrying a request: %s", error)
                    await asyncio.sleep(error.retry_after_seconds + next(pauses))
                    self._enqueue(renewal)
                else:
                    pauses = backoff_seconds()
        finally:
            self._workers.discard(asyncio.current_task())

    async def _serve(self, renewal: Renewal) -> None:
        try:
            await self.renew(renewal)
        except LeaseNotFound as error:
            renewal.error = error
            renewal.end()
        if not renewal.has_ended:
            self.add(renewal)
        renewal.on_change()
