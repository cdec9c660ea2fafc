"""Copies leases with their ids and their granted times to live."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from typing import Final, Self

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.migration.gateway import CallRefused, Gateway
from sharedlogkv.cli.terminal.progress_bar import show_phase

KEEPALIVES_PER_TTL: Final = 3


class SourceLeases:
    """The leases to copy. `ttls` has the seconds for which each one was granted, by its id."""

    def __init__(self, gateway: Gateway) -> None:
        self.ttls: dict[int, int] = {}
        self._gateway = gateway
        self._seen: set[int] = set()

    @classmethod
    async def read(cls, gateway: Gateway) -> Self:
        """Return the leases that the server lists. A store lists other users' leases only for an admin."""
        leases = cls(gateway)
        for listed in (await gateway.call("lease/leases")).get("leases", []):
            await leases.include(int(listed["ID"]))
        return leases

    async def include(self, lease: int) -> bool:
        """Add a lease, and return True. Return False if it had ended before it was first read."""
        if lease not in self._seen:
            self._seen.add(lease)
            response = await self._gateway.call("lease/timetolive", ID=str(lease))
            if "grantedTTL" in response:
                self.ttls[lease] = int(response["grantedTTL"])
        return lease in self.ttls


@contextlib.asynccontextmanager
async def hold_leases(gateway: Gateway, ttls: Mapping[int, int]) -> AsyncIterator[None]:
    """Grant leases, and keep them alive during the block."""
    keepalives: list[asyncio.Task[None]] = []
    try:
        with show_phase("granting", len(ttls), "lease") as advance:
            for lease, ttl_seconds in ttls.items():
                await _grant(gateway, lease, ttl_seconds)
                keepalives.append(asyncio.create_task(_keep_alive(gateway, lease, ttl_seconds)))
                advance(1)
        yield
    finally:
        for task in keepalives:
            task.cancel()
        await asyncio.gather(*keepalives, return_exceptions=True)  # the verification notices a lease that was lost


async def renew_and_verify_leases(gateway: Gateway, ttls: Mapping[int, int]) -> None:
    """Give each lease its whole time to live. Raises `CommandFailed` if a lease has ended, or is too short."""
    for lease, ttl_seconds in ttls.items():
        if await _renew(gateway, lease) < ttl_seconds:  # a server may raise a time to its minimum
            raise CommandFailed(f"the copy differs: {gateway.name} lacks the lease {lease:x} of {ttl_seconds} s")


async def _grant(gateway: Gateway, lease: int, ttl_seconds: int) -> None:
    try:
        await gateway.call("lease/grant", ID=str(lease), TTL=str(ttl_seconds))
    except CallRefused as error:
        if error.reason != "lease already exists":
            raise
        await _renew(gateway, lease)  # an earlier run has granted it


async def _keep_alive(gateway: Gateway, lease: int, ttl_seconds: int) -> None:
    while True:
        await asyncio.sleep(ttl_seconds / KEEPALIVES_PER_TTL)
        await _renew(gateway, lease)


async def _renew(gateway: Gateway, lease: int) -> int:
    return int((await gateway.call("lease/keepalive", ID=str(lease))).get("TTL", 0))
