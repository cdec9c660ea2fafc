"""The part of a rescue that can be cancelled: from the hold until the store has its new topic."""

import math
import secrets
import time

from msgspec.structs import replace

from sharedlogkv.api.rescue import RescueRequest
from sharedlogkv.cli.backup.age_keys import AgeKeys
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.rescue import RescueArguments
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.file_key import require_stored
from sharedlogkv.cli.plugin.rescue.plan import RescuePlan
from sharedlogkv.cli.plugin.rescue.progress import Progress, describe_content
from sharedlogkv.cli.plugin.rescue.saving import save_data
from sharedlogkv.cli.terminal import streams


class PlanOutdated(Exception):
    """The resource has changed since the plan, and this command has changed nothing."""


class Superseded(CommandFailed):
    """Another command has cancelled the rescue, or has taken it over."""


class Switch:
    """One command's attempt to carry out `plan`, which was made for the resource `planned`."""

    def __init__(self, store: RescuedStore, planned: Progress, plan: RescuePlan, arguments: RescueArguments) -> None:
        self._store = store
        self._planned = planned
        self._plan = plan
        self._arguments = arguments
        saved, content = plan.file.header, ""
        # `content` marks the file as verified. Drop the mark if the planned replica has a later revision.
        if saved is not None and planned.has_verified(saved) and plan.source.revision <= saved.revision:
            content = describe_content(saved)
        self._request = RescueRequest(
            planned.topic["id"],
            secrets.token_hex(8),
            plan.file.path,
            content,
            plan.changes,
            key=plan.encryption.key,
            file_secret=plan.file.secret,
            plain_topics=plan.plain_topics,
            retired_keys=plan.retired_keys,
        )

    async def run(self, keys: AgeKeys) -> None:
        """Save the file with `keys`, and wait for the new topic. Raises `PlanOutdated` or `CommandFailed`."""
        plan = self._plan
        await self._take_over()
        try:
            await self._await_hold()
            await self._write(self._request, plan.changes, is_dry_run=True)  # a mistake must not stop the writes
            header = await save_data(self._store, plan, keys, allows_data_loss=self._arguments.allow_data_loss)
            await require_stored(self._store, plan.file, keys)
            self._request = replace(self._request, content=describe_content(header))
            await self._write(replace(self._request, to="/".join(plan.destination), undo=plan.undo), plan.changes)
            await self._await_switch()
        except Superseded:
            raise
        except BaseException:
            streams.note("the rescue is unfinished, and the writes may be stopped; repeat the command, or use --cancel")
            raise

    async def _take_over(self) -> None:
        """Request the hold. This withdraws an earlier command's request for the switch."""
        before = self._planned
        async for now in self._store.read_for_update():
            is_same_place = (
                now.topic["id"] == before.topic["id"] and now.bound_spec["kafka"] == before.bound_spec["kafka"]
            )
            if not is_same_place or now.request != before.request or now.wanted_key != before.wanted_key:
                raise PlanOutdated
            if await self._store.write(now, self._request, now.undo):
                return

    async def _await_hold(self) -> None:
        streams.note("waiting for the operator to hold the pods")
        awaited = "the operator, which must run, be of this release, and not be paused for this store"
        async for now in self._store.poll(self._arguments.wait_seconds, awaited=awaited):
            await self._require_own(now)
            if (now.rescue.get("topicId"), now.rescue.get("state")) == (self._request.topic_id, "Holding"):
                return

    async def _await_switch(self) -> None:
        """Wait for the operator. On a timeout, withdraw the request, so that no pod is replaced after this command."""
        streams.note(f"waiting for the operator to create the topic {self._plan.destination.topic}")
        began = time.monotonic()
        async for now in self._store.poll(
            self._arguments.wait_seconds + self._store.timeout_seconds, awaited="the topic"
        ):
            if now.topic["id"] != self._request.topic_id:
                return
            await self._require_own(now)
            problem = now.rescue.get("problem") if now.find_condition("Ready") else None
            limit_seconds = min(self._store.timeout_seconds if problem else math.inf, self._arguments.wait_seconds)
            if time.monotonic() - began > limit_seconds and await self._store.write(now, self._request, now.undo):
                cause = problem or "check that the operator runs, and that no tool reverts the spec"
                raise CommandFailed(f"the store keeps its pods and its topic: {cause}", ExitStatus.UNAVAILABLE)

    async def _write(self, request: RescueRequest, changes: Manifest, *, is_dry_run: bool = False) -> None:
        async for now in self._store.read_for_update():
            await self._require_own(now)
            if await self._store.write(now, request, changes, is_dry_run=is_dry_run):
                return

    async def _require_own(self, now: Progress) -> None:
        request = now.request
        if request is not None and request.run == self._request.run:
            return
        if now.topic["id"] != self._request.topic_id or (request is not None and not request.is_cancelling):
            raise Superseded("another command has taken this rescue over", ExitStatus.CONDITION_FAILED)
        await cancel(self._store)  # this command may have stopped the writes after the cancellation
        cause = "by a person, or by the operator with the event RescueFailed"
        raise Superseded(f"the rescue was cancelled {cause}; the writes have resumed", ExitStatus.CONDITION_FAILED)


async def cancel(store: RescuedStore) -> None:
    """End a rescue before its switch, and resume the writes. A marker keeps new rescues out meanwhile."""
    topic_id = Progress(store.resource.manifest).topic.get("id")
    if not topic_id:
        raise CommandFailed("the store has never had a topic, so it has no rescue", ExitStatus.CONDITION_FAILED)
    marker = RescueRequest(topic_id, is_cancelling=True)
    async for now in store.read_for_update():
        if now.has_switched or now.awaits_data or now.topic["id"] != topic_id:
            problem = "the store has its new topic, so it is too late to cancel"
            raise CommandFailed(f"{problem}; finish the rescue without --cancel", ExitStatus.CONDITION_FAILED)
        if await store.write(now, marker, now.undo):
            break
    for pod, error in (await store.resume_writes()).silent.items():
        streams.note(f"warning: {pod} may still refuse writes ({error}); repeat --cancel when it answers")
    async for now in store.read_for_update():
        if now.request != marker or await store.write(now, None, {}):
            return
