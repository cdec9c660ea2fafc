"""The clients that also run during losses. They compare each answer with the model, so they can stop at any time."""

import asyncio

from tests.simulation.clients.fillers import Fillers
from tests.simulation.clients.long_leases import LongLeases
from tests.simulation.clients.ranges import Ranges
from tests.simulation.clients.tenants import TENANT_PREFIXES, Tenant
from tests.simulation.scene import Scene
from tests.simulation.settings import Feature


class LastingClients:
    """The clients of the features that the seed has drawn."""

    def __init__(self, scene: Scene) -> None:
        self.ranges = Ranges(scene)
        self._tasks: list[asyncio.Task[None]] = []
        self._jobs = []
        settings = scene.settings
        if Feature.QUIET_RANGES in settings.features or (settings.has_leader and settings.losses):
            self._jobs += self.ranges.jobs
        if Feature.QUIET_RANGES in settings.features:
            self._jobs += self.ranges.quiet_jobs
        if Feature.LONG_LEASES in settings.features:
            self._jobs += LongLeases(scene).jobs
        if Feature.QUOTAS in settings.features:
            self._jobs += Fillers(scene).jobs
        if Feature.USERS in settings.features:
            self._jobs += [Tenant(scene, prefix).run for prefix in TENANT_PREFIXES]

    def start(self) -> None:
        """Start the clients, unless they run. The scheduler reports their exceptions."""
        self._tasks = self._tasks or [asyncio.create_task(job()) for job in self._jobs]

    def stop(self) -> None:
        """Stop the clients. Their last requests may still take effect."""
        for task in self._tasks:
            if not task.done():  # `cancel` would mark an exception as seen
                task.cancel()
        self._tasks = []
