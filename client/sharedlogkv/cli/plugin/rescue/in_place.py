"""The rescue in place: the old pods end first, and the file carries the data (ADR 42)."""

import logging
import math
import time

from msgspec.structs import replace

from sharedlogkv.api.rescue import RescueRequest
from sharedlogkv.cli.backup.age_keys import AgeKeys
from sharedlogkv.cli.backup.restore import restore_file, verify_file
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import connect_to_store
from sharedlogkv.cli.plugin.report import is_ready, read_topic_id
from sharedlogkv.cli.plugin.rescue.cancellation import cancel
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.file_key import require_stored
from sharedlogkv.cli.plugin.rescue.files import locate
from sharedlogkv.cli.plugin.rescue.plan import RescueFile, RescuePlan, refuse
from sharedlogkv.cli.plugin.rescue.progress import Progress, describe_content
from sharedlogkv.cli.plugin.rescue.saving import save_all_data, save_despite_rollout
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client.restores import Target


class Switch:
    """One command's attempt at the part that can be cancelled: from the hold until the store has its new topic."""

    def __init__(self, store: RescuedStore, plan: RescuePlan) -> None:
        self._store = store
        self._plan = plan
        self._request = replace(plan.request, undo={})  # the spec gets its changes only with `to`

    async def run(self, planned: Progress, keys: AgeKeys) -> None:
        """Save the file with `keys`, and wait for the new topic."""
        store, plan = self._store, self._plan
        await store.take_over(planned, self._request, {})  # this withdraws an earlier request for the switch
        streams.note("waiting for the operator to hold the pods; if this command fails, repeat it, or use --cancel")
        async for now in store.poll("the operator, which must run, and not be paused for this store"):
            await self._require_own(now)
            held = now.get("status", "rescue")
            if (held.get("topicId"), held.get("state")) == (self._request.topic_id, "Holding"):
                break
        await self._write(self._request, is_dry_run=True)  # a mistake must not stop the writes
        header = await save_despite_rollout(save_all_data, store, plan, keys)
        await require_stored(store, plan.file, keys)
        self._request = replace(self._request, content=describe_content(header))
        await self._write(replace(self._request, to="/".join(plan.destination), undo=plan.request.undo))
        await self._await_switch()

    async def _write(self, request: RescueRequest, *, is_dry_run: bool = False) -> None:
        async for now in self._store.read_for_update():
            await self._require_own(now)
            if await self._store.write(now, request, self._plan.patch, is_dry_run=is_dry_run):
                return

    async def _await_switch(self) -> None:
        """Wait for the operator. On a timeout, withdraw the request, so that no pod is replaced after this command."""
        streams.note(f"waiting for the operator to create the topic {self._plan.destination.topic}")
        limits, began = self._store.arguments, time.monotonic()
        async for now in self._store.poll("the topic", limits.wait_seconds + limits.timeout_seconds):
            if now.topic["id"] != self._request.topic_id:
                return
            await self._require_own(now)
            problem = now.get("status", "rescue").get("problem") if now.find_condition("Ready") else None
            limit_seconds = min(limits.timeout_seconds if problem else math.inf, limits.wait_seconds)
            if time.monotonic() - began > limit_seconds and await self._store.write(now, self._request, {}):
                cause = problem or "check that the operator runs, and that your manifest agrees with the plan"
                state = "the store keeps its pods and its topic, and its writes are stopped"
                raise CommandFailed(f"{state}: {cause}; repeat the command, or use --cancel", ExitStatus.UNAVAILABLE)

    async def _require_own(self, now: Progress) -> None:
        if now.request is not None and now.request.run == self._request.run:
            return
        if now.request is not None or now.topic["id"] != self._request.topic_id:
            raise refuse("another command has taken this rescue over")
        await cancel(self._store)  # this command may have stopped the writes after the cancellation
        raise refuse("the rescue was cancelled by a person, or by the operator with the event RescueFailed")


async def restore(store: RescuedStore, file: RescueFile, keys: AgeKeys) -> Summary:
    """Restore the file into the new topic, unless that has finished. Refuse a file that has not caused the switch."""
    kept = f"{file.path} and the Secret {file.secret}" if file.secret else file.path
    streams.note(f"waiting for the new pods; keep {kept}, and repeat the command if it is interrupted")
    saved = verify_file(locate(file.path), keys=keys)
    async for now in store.poll("a Ready pod with the new topic"):
        if now.request is not None and now.request.content != describe_content(saved.header):
            raise refuse(f"another command has taken this rescue over, with the file {now.request.file}")
        if {read_topic_id(pod) for pod in await store.resource.list_pods() if is_ready(pod)} == {now.topic["id"]}:
            break
    async with connect_to_store(store.resource, store.arguments) as connection, connection.build_store() as client:
        target = await Target.ask(client)
        if target.restore_state != "Finished":
            if now.wanted_key and not now.get("status", "encryption"):
                raise refuse("the spec has encryption, but the new topic is plain; upgrade the operator, and repeat")
            streams.note("restoring the file")
            with streams.hide_log(below=logging.INFO):  # the new replicas first elect a leader
                saved = await restore_file(client, target, locate(file.path), keys=keys, advice="repeat the command")
        elif target.backup_revision != saved.header.revision:
            problem = f"the store has finished another restore, and lacks the data of {file.path}"
            raise refuse(f"{problem}; keep this file, and restore it with `kubectl slkv restore`")
    streams.note("the data is restored; waiting for the store to be Ready")
    return saved
