"""The resource and the pods of a store, as a rescue reads and changes them."""

import asyncio
import base64
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Final

from sharedlogkv.api.names import ENV_TOPIC_ID, RESCUE_ANNOTATION
from sharedlogkv.api.rescue import RescueRequest
from sharedlogkv.cli.connection import Connection
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.admin_port import fetch_statuses
from sharedlogkv.cli.plugin.discovery import RESOURCE, Credentials, StoreResource
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.report import is_ready, is_running
from sharedlogkv.cli.plugin.rescue.observation import LONGEST_WRITE_SECONDS, Observation
from sharedlogkv.cli.plugin.rescue.progress import Progress
from sharedlogkv.client.backups import BackupSource

POLL_SECONDS: Final = 0.5


@dataclass(frozen=True, slots=True)
class RescuedStore:
    """A store on a cluster. All methods raise `CommandFailed`.

    Attributes:
        resource: the store when the command began.
        credentials: for the admin ports.
        connect: connects to any ready replica.
        connect_to_pod: connects to one replica.
    """

    resource: StoreResource
    credentials: Credentials
    connect: Callable[[], AbstractAsyncContextManager[Connection]]
    connect_to_pod: Callable[[str], AbstractAsyncContextManager[BackupSource]]

    @property
    def timeout_seconds(self) -> float:
        """The time that a passing problem may last."""
        return self.resource.kubectl.timeout_seconds

    async def read(self) -> Progress:
        """Return the present resource."""
        manifest = await self.resource.kubectl.get(f"{RESOURCE}/{self.resource.name}")
        if manifest["metadata"]["uid"] != self.resource.manifest["metadata"]["uid"]:
            raise CommandFailed("the store was deleted and created again", ExitStatus.CONDITION_FAILED)
        return Progress(manifest)

    async def read_secret(self, name: str) -> dict[str, bytes] | None:
        """Return the entries of a Secret, or None if it does not exist."""
        secret = await self.resource.kubectl.find(f"secret/{name}")
        if secret is None:
            return None
        return {entry: base64.b64decode(value) for entry, value in secret.get("data", {}).items()}

    async def poll(self, seconds: float, *, awaited: str) -> AsyncIterator[Progress]:
        """Yield the present resource again and again, and fail after `seconds`."""
        deadline = time.monotonic() + seconds
        while True:
            yield (progress := await self.read())
            if time.monotonic() > deadline:
                advice = f"`kubectl slkv status {self.resource.name}` may say why"
                cause = progress.rescue.get("problem") or advice
                raise CommandFailed(f"waited {seconds:g} s for {awaited}; {cause}", ExitStatus.UNAVAILABLE)
            await asyncio.sleep(POLL_SECONDS)

    def read_for_update(self) -> AsyncIterator[Progress]:
        """Yield the present resource for each attempt to `write`."""
        return self.poll(self.timeout_seconds, awaited="a pause in the changes of the resource")

    async def write(
        self, seen: Progress, request: RescueRequest | None, changes: Manifest, *, is_dry_run: bool = False
    ) -> bool:
        """Set or remove the annotation, and patch the spec. Return False if the resource is no longer as `seen`."""
        version = seen.manifest["metadata"]["resourceVersion"]
        metadata = {"resourceVersion": version, "annotations": {RESCUE_ANNOTATION: request and request.encode()}}
        name, patch = f"{RESOURCE}/{self.resource.name}", {"metadata": metadata, "spec": changes}
        return await self.resource.kubectl.patch(name, patch, is_dry_run=is_dry_run)

    async def observe(self) -> Observation:
        """Return the state of the running replicas."""
        return await self._observe(None, lambda _: True)

    async def stop_writes(self) -> Observation:
        """Return once each replica that answers has stopped its writes."""
        return await self._set_writes("/writes/stop", "Stopped")

    async def resume_writes(self) -> Observation:
        """Return once each replica that answers accepts writes."""
        return await self._set_writes("/writes/resume", "Accepted")

    async def have_pods_changed(self, seen: Observation) -> bool:
        """Return whether a pod has started or ended since `seen`. Wait for terminating pods, up to the timeout."""
        deadline = time.monotonic() + self.timeout_seconds
        while True:
            pods = [pod["metadata"] for pod in await self.resource.list_pods() if is_running(pod)]
            if {pod["name"] for pod in pods} != {*seen.statuses, *seen.silent}:
                return True
            if not any("deletionTimestamp" in pod for pod in pods) or time.monotonic() > deadline:
                return False
            await asyncio.sleep(POLL_SECONDS)

    async def has_ready_pod(self, topic_id: str) -> bool:
        """Return whether pods are Ready, and all of them read this topic."""
        ready = [pod["spec"]["containers"] for pod in await self.resource.list_pods() if is_ready(pod)]
        variable = {"name": ENV_TOPIC_ID, "value": topic_id}
        return bool(ready) and all(any(variable in each.get("env", ()) for each in pod) for pod in ready)

    async def _set_writes(self, path: str, state: str) -> Observation:
        seen = await self._observe(path, lambda found: not found.list_pods_without(writes=state))
        if pods := seen.list_pods_without(writes=state):
            problem = f"the writes of {pods[0]} are not {state.lower()} yet"
            raise CommandFailed(f"{problem}; check Kafka, or raise --timeout", ExitStatus.UNAVAILABLE)
        return seen

    async def _observe(self, path: str | None, is_done: Callable[[Observation], bool]) -> Observation:
        """Ask until all pods answer as wanted, or the timeout has passed. A pod may be starting or ending."""
        deadline = time.monotonic() + self.timeout_seconds
        while True:
            pods = await self.resource.list_running_pods()
            statuses, errors = await fetch_statuses(self.resource, pods, self.credentials, after_post=path)
            seen = Observation(statuses, {pod: str(error) for pod, error in errors.items()})
            extra_seconds = 0 if is_done(seen) else LONGEST_WRITE_SECONDS
            if (not errors and is_done(seen)) or time.monotonic() > deadline + extra_seconds:
                return seen
            await asyncio.sleep(POLL_SECONDS)
