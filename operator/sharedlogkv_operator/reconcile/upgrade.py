"""Let the stores take turns with the rollouts of an operator upgrade. `core.children.upgrade` has the rules."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import datetime

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core.children.upgrade import blocks_next_upgrade, read_start_time
from sharedlogkv_operator.core.errors import KubeRefused
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.resource import Identity, parse_partial_resource


class UpgradeGate:
    """Lets one store at a time start its upgrade."""

    def __init__(self, kube: KubeClient, *, config: Config, now: Callable[[], datetime]) -> None:
        """Create the gate. On first use, it searches the Deployments for the latest upgrade."""
        self._kube = kube
        self._config = config
        self._now = now
        self._lock = asyncio.Lock()
        self._latest: Identity | None = None

    @asynccontextmanager
    async def request_turn(self, identity: Identity) -> AsyncIterator[bool]:
        """Yield True if the store may upgrade now. It must then apply its Deployment inside the context."""
        async with self._lock:
            if await self._may_start(identity):
                self._latest = identity
                yield True
                return
        yield False

    async def would_grant_turn(self, identity: Identity) -> bool:
        """Return the answer that `request_turn` would give now, without taking the turn."""
        async with self._lock:
            return await self._may_start(identity)

    async def _may_start(self, identity: Identity) -> bool:
        self._latest = self._latest or await self._find_latest() or identity
        # A store does not wait for itself, so that a rollback repairs its stuck upgrade at once.
        return self._latest.key == identity.key or not blocks_next_upgrade(
            await self._get_deployment(self._latest),
            now=self._now(),
            pause_seconds=self._config.upgrade_pause_seconds,
            timeout_seconds=self._config.upgrade_timeout_seconds,
        )

    async def _find_latest(self) -> Identity | None:
        stores = [parse_partial_resource(raw).identity for raw in await self._kube.list_resources()]
        by_start = {
            started: store for store in stores if (started := read_start_time(await self._get_deployment(store)))
        }
        return by_start[max(by_start)] if by_start else None

    async def _get_deployment(self, store: Identity) -> JsonObject:
        """Return the store's Deployment, or an empty object if it is gone."""
        try:
            return await self._kube.get_child("Deployment", store.namespace, store.name) or {}
        except KubeRefused:  # Our rights in a namespace end when it is deleted.
            return {}
