"""Leases: the requests of `/v1/leases`, and a context manager that keeps a lease alive."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Final

from sharedlogkv.client.errors import LeaseLost, LeaseNotFound, OutcomeUnknown, StoreError
from sharedlogkv.client.model import parse_key
from sharedlogkv.client.transport import Request, Transport, backoff_seconds, logger, percent_encode

KEEPALIVE_FRACTION: Final = 1 / 3
"""Fraction of the TTL between two keepalives, as in etcd's client."""

TRUSTED_FRACTION: Final = 0.9
"""Fraction of the TTL for which the holder relies on a keepalive. The rest is a margin in which the holder stops."""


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
        self._confirmed_at = granted_at  # loop time at which the last confirmed grant or keepalive was sent
        self._error: StoreError | None = None
        self._has_ended = False

    @property
    def remaining_seconds(self) -> float:
        """Lower bound of the time until the lease expires. 0 means that the lease may be lost."""
        if self._has_ended:
            return 0.0
        return max(0.0, self._trusted_until - asyncio.get_running_loop().time())

    @property
    def _trusted_until(self) -> float:
        return self._confirmed_at + self.ttl_seconds * TRUSTED_FRACTION


class Leases:
    """The leases of a store: `Store.leases`. Methods with an id raise `LeaseNotFound` if the lease has ended."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    @contextlib.asynccontextmanager
    async def hold(self, ttl_seconds: int) -> AsyncIterator[HeldLease]:
        """Grant a lease, keep it alive during the block, and revoke it afterwards.

        Raises:
            LeaseLost: the lease was revoked, or no keepalive was confirmed in time. The block is cancelled, as by
                `asyncio.timeout`, before the lease can expire.
        """
        granted_at = asyncio.get_running_loop().time()
        lease = HeldLease(await self.grant(ttl_seconds), granted_at)
        if not lease.remaining_seconds:
            raise LeaseLost(f"the lease {lease.id} may be lost: the grant took most of its time to live")
        timeout = asyncio.timeout_at(lease._trusted_until)
        keepalives = asyncio.create_task(self._postpone_timeout(lease, timeout))
        try:
            async with timeout:
                yield lease
        except TimeoutError:
            if not timeout.expired():
                raise
            reason = lease._error or "no keepalive was confirmed in time"
            raise LeaseLost(f"the lease {lease.id} may be lost: {reason}") from lease._error
        finally:
            keepalives.cancel()
            remaining_seconds = lease.remaining_seconds  # Read it first: it is 0 once the lease has ended.
            lease._has_ended = True
            await asyncio.wait([keepalives])
            if remaining_seconds > 0:
                await self._try_revoke(lease, remaining_seconds)

    async def _postpone_timeout(self, lease: HeldLease, timeout: asyncio.Timeout) -> None:
        """Postpone `timeout` after each confirmed keepalive. Trigger it at once if the renewal fails for good."""
        try:
            while True:
                await self._renew(lease)
                if timeout.expired():
                    break
                timeout.reschedule(lease._trusted_until)
        except StoreError as error:
            lease._error = error
        lease._has_ended = True
        if not timeout.expired():
            timeout.reschedule(asyncio.get_running_loop().time())

    async def renewals(self, lease_id: str) -> AsyncIterator[Lease]:
        """Keep an existing lease alive while the caller iterates, and yield it after each confirmed keepalive.

        Unlike `hold`, this neither interrupts the caller nor revokes the lease.

        Raises:
            LeaseNotFound: the lease has ended.
            StoreError: the first keepalive failed, or none was confirmed for the TTL or the client's timeout, whichever
                is longer.
        """
        sent_at = asyncio.get_running_loop().time()
        lease = await self.keep_alive(lease_id)
        held = HeldLease(lease, sent_at)
        while True:
            yield lease
            await self._renew(held)

    async def _renew(self, lease: HeldLease) -> None:
        """Wait until the next keepalive is due, and send it until it is confirmed. Raises as `renewals` does."""
        loop, timeout_seconds = asyncio.get_running_loop(), self._transport.timeout_seconds
        await asyncio.sleep(lease._confirmed_at + lease.ttl_seconds * KEEPALIVE_FRACTION - loop.time())
        # A failover extends leases, so keep trying after a short TTL.
        deadline = lease._confirmed_at + max(lease.ttl_seconds, timeout_seconds)
        for pause_seconds in backoff_seconds():
            sent_at = loop.time()
            try:
                await self._keep_alive(lease.id, min(lease.ttl_seconds, timeout_seconds))
            except StoreError as error:
                if isinstance(error, LeaseNotFound) or loop.time() >= deadline:
                    raise
                lease._error = error
                logger.debug("retrying a request: %s", error)
                await asyncio.sleep(pause_seconds)
            else:
                lease._confirmed_at, lease._error = sent_at, None
                return

    async def _try_revoke(self, lease: HeldLease, remaining_seconds: float) -> None:
        """Revoke a lease. A failure is only logged, because the lease then expires."""
        request = Request("DELETE", _lease_path(lease.id))
        try:
            await self._transport.call_unqueued(request, min(remaining_seconds, self._transport.timeout_seconds))
        except LeaseNotFound:
            pass
        except StoreError as error:
            logger.warning("the lease %s was not revoked, and will expire: %s", lease.id, error)

    async def grant(self, ttl_seconds: int) -> Lease:
        """Create a lease. The caller must keep it alive."""
        request = Request("POST", "/v1/leases", {"ttl": ttl_seconds}).with_idempotency_key()
        document = (await self._transport.call(request)).json()
        return Lease(document["id"], document["ttl"])

    async def keep_alive(self, lease_id: str) -> Lease:
        """Give a lease its full time to live again."""
        return await self._keep_alive(lease_id, self._transport.timeout_seconds)

    async def _keep_alive(self, lease_id: str, timeout_seconds: float) -> Lease:
        request = Request("POST", f"{_lease_path(lease_id)}/keepalive")
        document = (await self._transport.call_unqueued(request, timeout_seconds)).json()
        return Lease(document["id"], document["ttl"])

    async def revoke(self, lease_id: str) -> None:
        """End a lease, and delete its keys at one revision."""
        try:
            await self._transport.call(Request("DELETE", _lease_path(lease_id)).with_idempotency_key())
        except OutcomeUnknown as error:
            # If a retry did not find the lease, the lease has ended, whichever attempt ended it.
            if not isinstance(error.__cause__, LeaseNotFound):
                raise

    async def get(self, lease_id: str) -> LeaseStatus:
        """Return the remaining time and the keys of a lease."""
        document = (await self._transport.call(Request("GET", _lease_path(lease_id)))).json()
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


def _lease_path(lease_id: str) -> str:
    return f"/v1/leases/{percent_encode(lease_id)}"
