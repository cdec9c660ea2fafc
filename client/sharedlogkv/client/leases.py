"""Leases: the requests of `/v1/leases`, and a context manager that keeps a lease alive."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass

from sharedlogkv.client import checks
from sharedlogkv.client.errors import LeaseLost, LeaseNotFound, OutcomeUnknown, StoreError
from sharedlogkv.client.keepalives import Keepalives, Renewal, lease_path
from sharedlogkv.client.messages import Answer, Request
from sharedlogkv.client.model import parse_key
from sharedlogkv.client.retries import backoff_seconds, logger
from sharedlogkv.client.transport import Transport


@dataclass(frozen=True, slots=True)
class Lease:
    """A lease. Its keys are deleted when it gets no keepalive for `ttl_seconds`."""

    id: str
    ttl_seconds: int


@dataclass(frozen=True, slots=True)
class LeaseStatus(Lease):
    """A lease with its remaining time at the leader. `keys` leaves out keys that the caller may not read."""

    remaining_seconds: float
    keys: tuple[str, ...]


class HeldLease:
    """A lease that `Leases.hold` keeps alive.

    Attributes:
        id: the id, for the argument `lease` of a put.
        ttl_seconds: the time to live.
    """

    def __init__(self, lease: Lease, granted_at: float) -> None:
        self.id = lease.id
        self.ttl_seconds = lease.ttl_seconds
        self._renewal = Renewal(lease.id, lease.ttl_seconds, granted_at)
        self._renewal.on_change = self._reschedule_timeout
        self._timeout: asyncio.Timeout | None = None  # interrupts the block; None outside of it
        self._revoke: Callable[[str, float], Awaitable[None]] | None = None

    @property
    def remaining_seconds(self) -> float:
        """Lower bound of the time until the lease expires. 0 means that the lease may be lost."""
        if self._renewal.has_ended or (self._timeout is not None and self._timeout.expired()):
            return 0.0
        return max(0.0, self._renewal.trusted_until - asyncio.get_running_loop().time())

    async def release(self) -> None:
        """Revoke the lease now, and let the block go on. A failure is only logged, because the lease then expires."""
        remaining_seconds = self.remaining_seconds
        if self._timeout is not None and not self._timeout.expired():
            self._timeout.reschedule(None)
        self._timeout = None
        self._renewal.end()
        if remaining_seconds and self._revoke is not None:
            await self._revoke(self.id, remaining_seconds)

    @contextlib.asynccontextmanager
    async def _keep(
        self, keepalives: Keepalives, revoke: Callable[[str, float], Awaitable[None]]
    ) -> AsyncIterator[None]:
        """Renew the lease during the block, interrupt the block if the lease may be lost, and release it afterwards."""
        timeout = self._timeout = asyncio.timeout_at(self._renewal.trusted_until)
        self._revoke = revoke
        keepalives.add(self._renewal)
        try:
            async with timeout:
                yield
        except TimeoutError:
            if not timeout.expired():
                raise
            error = LeaseLost(f"the lease {self.id} may be lost: {self._renewal.error or keepalives.explain_delay()}")
            error.lease_id = self.id
            raise error from self._renewal.error
        finally:
            if timeout.expired():
                self._renewal.end()
            self._timeout = None
            await self.release()

    def _reschedule_timeout(self) -> None:
        if self._timeout is not None and not self._timeout.expired():
            self._timeout.reschedule(asyncio.get_running_loop().time() + self.remaining_seconds)


class Leases:
    """The leases of a store: `Store.leases`. Methods with an id raise `LeaseNotFound` if the lease has ended."""

    def __init__(self, transport: Transport, keepalives: Keepalives | None = None) -> None:
        self._transport = transport
        self._keepalives = keepalives or Keepalives(transport)

    @contextlib.asynccontextmanager
    async def hold(self, ttl_seconds: int) -> AsyncIterator[HeldLease]:
        """Grant a lease, keep it alive during the block, and revoke it afterwards.

        A keepalive is sent after a third of the TTL, and is trusted for nine tenths of it. If another client revokes
        the lease, the holder learns this only with its next keepalive. A keepalive takes about 0.5 ms of processor
        time, so prefer one lease for many keys.

        Raises:
            LeaseLost: the lease was revoked, or no keepalive was confirmed in time. The block is cancelled, as by
                `asyncio.timeout`, before the lease can expire.
        """
        answer = await self._grant(ttl_seconds)
        lease = HeldLease(_parse_lease(answer), answer.sent_at)
        if asyncio.get_running_loop().time() >= lease._renewal.due_at:
            # A slow grant counts from its first attempt, so little of the TTL may be certain.
            try:
                await self._keepalives.renew(lease._renewal)
            except LeaseNotFound as error:
                raise LeaseLost(f"the lease {lease.id} has expired during its grant") from error
        if not lease.remaining_seconds:
            raise LeaseLost(f"the lease {lease.id} may be lost: the grant took most of its time to live")
        async with lease._keep(self._keepalives, self._try_revoke):
            yield lease

    async def _try_revoke(self, lease_id: str, remaining_seconds: float) -> None:
        """Revoke a lease. A failure is only logged, because the lease then expires."""
        request = Request("DELETE", lease_path(lease_id))
        try:
            await self._transport.call(request, min(remaining_seconds, self._transport.timeout_seconds))
        except LeaseNotFound:
            pass
        except StoreError as error:
            logger.warning("the lease %s was not revoked, and will expire: %s", lease_id, error)

    async def renewals(self, lease_id: str) -> AsyncIterator[Lease]:
        """Keep an existing lease alive while the caller iterates, and yield it after each confirmed keepalive.

        Unlike `hold`, this neither interrupts the caller nor revokes the lease.

        Raises:
            LeaseNotFound: the lease has ended.
            StoreError: the first keepalive failed, or none was confirmed for the TTL or the client's timeout, whichever
                is longer.
        """
        lease_id = checks.lease_id("lease_id", lease_id)
        answer = await self._keepalives.send(lease_id, self._transport.timeout_seconds)
        lease = _parse_lease(answer)
        renewal = Renewal(lease.id, lease.ttl_seconds, answer.sent_at)
        while True:
            yield lease
            await self._renew_when_due(renewal)

    async def _renew_when_due(self, renewal: Renewal) -> None:
        loop = asyncio.get_running_loop()
        await asyncio.sleep(renewal.due_at - loop.time())
        # A failover extends leases, so keep trying after a short TTL.
        deadline = renewal.confirmed_at + max(renewal.ttl_seconds, self._transport.timeout_seconds)
        for pause_seconds in backoff_seconds():
            try:
                await self._keepalives.renew(renewal)
                return
            except StoreError as error:
                if isinstance(error, LeaseNotFound) or loop.time() >= deadline:
                    raise
                logger.debug("retrying a request: %s", error)
                await asyncio.sleep(error.retry_after_seconds + pause_seconds)

    async def grant(self, ttl_seconds: int) -> Lease:
        """Create a lease. The caller must keep it alive."""
        return _parse_lease(await self._grant(ttl_seconds))

    async def _grant(self, ttl_seconds: int) -> Answer:
        query = {"ttl": checks.ttl_seconds("ttl_seconds", ttl_seconds)}
        return await self._transport.call(Request("POST", "/v1/leases", query).with_idempotency_key())

    async def keep_alive(self, lease_id: str) -> Lease:
        """Give a lease its full time to live again."""
        lease_id = checks.lease_id("lease_id", lease_id)
        return _parse_lease(await self._keepalives.send(lease_id, self._transport.timeout_seconds))

    async def revoke(self, lease_id: str) -> None:
        """End a lease, and delete its keys at one revision."""
        lease_id = checks.lease_id("lease_id", lease_id)
        try:
            await self._transport.call(Request("DELETE", lease_path(lease_id)).with_idempotency_key())
        except OutcomeUnknown as error:
            # If a retry did not find the lease, the lease has ended, whichever attempt ended it.
            if not isinstance(error.__cause__, LeaseNotFound):
                raise

    async def get(self, lease_id: str) -> LeaseStatus:
        """Return the remaining time and the keys of a lease."""
        lease_id = checks.lease_id("lease_id", lease_id)
        document = (await self._transport.call(Request("GET", lease_path(lease_id)))).json()
        keys = tuple(map(parse_key, document["keys"]))
        return LeaseStatus(document["id"], document["ttl"], document["remainingSeconds"], keys)

    async def list(self) -> tuple[Lease, ...]:
        """Return all leases of the caller."""
        leases: list[Lease] = []
        cursor = None
        while True:
            page = (await self._transport.call(Request("GET", "/v1/leases", {"limit": 1000, "cursor": cursor}))).json()
            leases.extend(Lease(lease["id"], lease["ttl"]) for lease in page["leases"])
            if (cursor := page.get("cursor")) is None:
                return tuple(leases)


def _parse_lease(answer: Answer) -> Lease:
    document = answer.json()
    return Lease(document["id"], document["ttl"])
