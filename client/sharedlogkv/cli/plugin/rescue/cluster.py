"""The resource and the pods of a store, as a rescue reads and changes them."""

import asyncio
import base64
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Final

from sharedlogkv.api.names import RESCUE_ANNOTATION
from sharedlogkv.api.rescue import MOVE_ANNOTATION, RescueRequest
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.rescue import RescueArguments
from sharedlogkv.cli.plugin.admin_port import fetch_statuses
from sharedlogkv.cli.plugin.discovery import RESOURCE, Credentials, StoreResource
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.report import find_bootstrap_servers, is_running
from sharedlogkv.cli.plugin.rescue.observation import LONGEST_WRITE_SECONDS, Observation
from sharedlogkv.cli.plugin.rescue.patches import apply_patch, build_patch
from sharedlogkv.cli.plugin.rescue.progress import Progress

POLL_SECONDS: Final = 0.5


@dataclass(frozen=True, slots=True)
class RescuedStore:
    """A store on a cluster. `resource` is the store when the command began. All methods raise `CommandFailed`."""

    resource: StoreResource
    credentials: Credentials
    arguments: RescueArguments

    async def read(self) -> Progress:
        """Return the present resource."""
        manifest = await self.resource.kubectl.get(f"{RESOURCE}/{self.resource.name}")
        if manifest["metadata"]["uid"] != self.resource.manifest["metadata"]["uid"]:
            raise CommandFailed("the store was deleted and created again", ExitStatus.CONDITION_FAILED)
        return Progress(manifest)

    async def read_secret(self, name: str) -> dict[str, bytes] | None:
        """Return the entries of a Secret, or None if it does not exist."""
        secret = await self.resource.kubectl.find(f"secret/{name}")
        return secret and {entry: base64.b64decode(value) for entry, value in secret.get("data", {}).items()}

    async def poll(self, awaited: str, seconds: float | None = None) -> AsyncIterator[Progress]:
        """Yield the present resource again and again. Fail after `seconds`, by default after `--wait`."""
        seconds, began = seconds or self.arguments.wait_seconds, time.monotonic()
        while True:
            yield (now := await self.read())
            if time.monotonic() - began > seconds:
                advice = f"`kubectl slkv status {self.resource.name}` may say why"
                cause = now.get("status", "rescue").get("problem") or advice
                raise CommandFailed(f"waited {seconds:g} s for {awaited}; {cause}", ExitStatus.UNAVAILABLE)
            await asyncio.sleep(POLL_SECONDS)

    async def write(
        self, seen: Progress, request: RescueRequest | None, changes: Manifest, *, is_dry_run: bool = False
    ) -> bool:
        """Replace the earlier request and its changes of the spec. Return False if the resource is not as `seen`."""
        annotations: Manifest = {RESCUE_ANNOTATION: None, MOVE_ANNOTATION: None}
        if request is not None:
            annotations[RESCUE_ANNOTATION if request.run else MOVE_ANNOTATION] = request.encode()
        metadata = {"resourceVersion": seen.manifest["metadata"]["resourceVersion"], "annotations": annotations}
        patch = {"metadata": metadata, "spec": build_patch(seen.get("spec"), apply_patch(seen.own_spec, changes))}
        return await self.resource.kubectl.patch(f"{RESOURCE}/{self.resource.name}", patch, is_dry_run=is_dry_run)

    def read_for_update(self) -> AsyncIterator[Progress]:
        """Yield the present resource for each attempt to `write`."""
        return self.poll("a pause in the changes of the resource", self.arguments.timeout_seconds)

    async def take_over(self, planned: Progress, request: RescueRequest, changes: Manifest) -> None:
        """Like `write`, but refuse a resource that no longer fits the plan."""
        async for now in self.read_for_update():
            if now.premises != planned.premises:
                raise CommandFailed("the store has changed since the plan; repeat this", ExitStatus.CONDITION_FAILED)
            if await self.write(now, request, changes):
                return

    async def find_mistake(self, seen: Progress, changes: Manifest) -> CommandFailed | None:
        """Return the error if the CRD refuses the changes. Other failures must not prevent saving the data."""
        patch = {"spec": build_patch(seen.get("spec"), apply_patch(seen.own_spec, changes))}
        try:
            await self.resource.kubectl.patch(f"{RESOURCE}/{self.resource.name}", patch, is_dry_run=True)
        except CommandFailed as error:
            return error if error.status is ExitStatus.USAGE else None
        return None

    async def ask(self, after_post: str | None = None) -> Observation:
        """Return the state of the running replicas of the bound topic. Each one first gets a POST to the path."""
        pods = [pod for pod in await self.resource.list_bound_pods() if is_running(pod)]
        names = [pod["metadata"]["name"] for pod in pods]
        statuses, errors = await fetch_statuses(self.resource, names, self.credentials, after_post=after_post)
        return Observation(statuses, {pod: str(error) for pod, error in errors.items()}, find_bootstrap_servers(pods))

    async def observe(
        self, after_post: str | None = None, is_done: Callable[[Observation], bool] = lambda _: True
    ) -> Observation:
        """Ask until all pods answer as wanted, or the timeout has passed. A pod may be starting or ending."""
        deadline = time.monotonic() + self.arguments.timeout_seconds
        while True:
            seen = await self.ask(after_post)
            extra_seconds = 0 if is_done(seen) else LONGEST_WRITE_SECONDS
            if (not seen.silent and is_done(seen)) or time.monotonic() > deadline + extra_seconds:
                return seen
            await asyncio.sleep(POLL_SECONDS)
