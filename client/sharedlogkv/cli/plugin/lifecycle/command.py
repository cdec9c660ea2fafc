"""Carries out an operation: makes its request, waits with progress, and prints the result."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from functools import partial
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv.cli import results
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.lifecycle import OperationArguments
from sharedlogkv.cli.plugin.admin_port import fetch_statuses
from sharedlogkv.cli.plugin.discovery import RESOURCE, StoreResource, find_store, warn_of_unused_credentials
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.lifecycle.operation import Done, Operation, Patch, Pending
from sharedlogkv.cli.plugin.lifecycle.promotion import NotPromoted, Promote
from sharedlogkv.cli.plugin.lifecycle.restart import Restart
from sharedlogkv.cli.plugin.lifecycle.state import StoreState
from sharedlogkv.cli.plugin.lifecycle.suspension import Resume, Suspend
from sharedlogkv.cli.plugin.report import is_standby
from sharedlogkv.cli.terminal import streams

POLL_SECONDS: Final = 1.0
OPERATOR_SECONDS: Final = 90.0
"""The longest wait for the operator's answer. It tries a transfer for 60 s, and may first have to get its Lease."""

_TRANSIENT_REASONS: Final = (Reason.PROGRESSING, Reason.ROLLING_OUT, Reason.SCALING_DOWN, Reason.REPLICAS_NOT_READY)

ReadState = Callable[[], Awaitable[StoreState]]


async def run_operation(arguments: OperationArguments) -> None:
    """Run `kubectl slkv restart`, `suspend`, `resume` or `promote`."""
    warn_of_unused_credentials(arguments, asks_admin_ports=arguments.command == "restart")
    store = await find_store(arguments)
    read = partial(_read_state, store, with_deployment=arguments.command != "promote")
    state = await read()  # This needs the rights of the wait, so a missing right changes nothing.
    operation = _choose_operation(arguments.command, state, pod=arguments.pod)
    while (patch := operation.plan(state)) is not None:
        if patch.stops_pods_unchecked and state.ready_pods:
            await _require_rebuildable_replicas(store, state, arguments)
        if await _write(store, patch):
            break
        state = await read()
    document = {"store": store.name, "command": arguments.command, "changed": patch is not None}
    if not arguments.wait_seconds and (patch or isinstance(operation.judge(state), Pending)):
        results.show(arguments, [f"{store.name}: {arguments.command} requested"], {**document, "done": False})
        return
    if patch:
        streams.note(f"{arguments.command} requested; the request stays if this command ends early")
    try:
        state, done = await _await_result(operation, read, wait_seconds=arguments.wait_seconds)
    except NotPromoted as error:
        raise await _explain(store, error) from error
    ready = state.find_condition("Ready")
    if ready and ready["status"] != "True" and ready["reason"] not in _TRANSIENT_REASONS:
        streams.note(f"warning: the store is not Ready ({state.describe_condition('Ready')})")
    leader = state.leader if state.leader in state.ready_pods else None
    results.show(arguments, [done.message], {**document, "done": True, "pods": state.ready_pods, "leader": leader})


def _choose_operation(command: str, state: StoreState, *, pod: str | None) -> Operation:
    if command == "restart":
        return Restart(state, now=datetime.now(UTC))
    if command == "promote":
        return Promote(state, pod=pod)
    return Suspend() if command == "suspend" else Resume()


async def _read_state(store: StoreResource, *, with_deployment: bool) -> StoreState:
    """Read the resource first, so that the children are at least as new as its status."""
    uid = store.manifest["metadata"]["uid"]
    resource = await store.kubectl.find(f"{RESOURCE}/{store.name}")
    if resource is None or resource["metadata"]["uid"] != uid or "deletionTimestamp" in resource["metadata"]:
        raise CommandFailed(f"the store {store.name} was deleted", ExitStatus.CONDITION_FAILED)
    deployment = await store.kubectl.find(f"deployment/{store.name}") if with_deployment else None
    if deployment is None or all(owner["uid"] != uid for owner in deployment["metadata"].get("ownerReferences", ())):
        deployment = {}  # Another application may have a Deployment of this name.
    pods = [pod for pod in await store.list_pods() if not (_is_leftover(pod) or is_standby(pod, resource))]
    return StoreState(resource, deployment, pods)


def _is_leftover(pod: Manifest) -> bool:
    """Return True for a pod that has ended but stays, as after an eviction."""
    return pod["status"].get("phase") in ("Succeeded", "Failed") and "deletionTimestamp" not in pod["metadata"]


async def _require_rebuildable_replicas(store: StoreResource, state: StoreState, arguments: OperationArguments) -> None:
    """Raise `CommandFailed` unless each ready replica can be rebuilt. The operator may be down, or a pass behind."""
    rule = "stops pods before new ones are ready (spec.rollout), so its replicas must rule out a last copy"
    try:
        async with store.load_credentials(arguments) as credentials:
            statuses, errors = await fetch_statuses(store, state.ready_pods, credentials)
    except CommandFailed as error:
        raise state.build_refusal(f"{rule}: {error}", error.status) from error
    if errors:
        pod, failure = next(iter(errors.items()))
        raise state.build_refusal(f"{rule}: {pod}: {failure}", failure.status)
    for pod, status in statuses.items():
        if status.is_last_copy or status.log.unavailable_seconds:
            raise state.build_refusal(f"must keep {pod}, which may have the last copy; see `kubectl slkv status`")


async def _write(store: StoreResource, patch: Patch) -> bool:
    """Return False if the object has changed since the decision."""
    metadata = {**patch.changes.get("metadata", {}), "resourceVersion": patch.target["metadata"]["resourceVersion"]}
    return await store.kubectl.patch(f"{patch.kind}/{store.name}", {**patch.changes, "metadata": metadata})


async def _await_result(operation: Operation, read: ReadState, *, wait_seconds: float) -> tuple[StoreState, Done]:
    """Note each change of the progress. An outage of the API server does not end the wait."""
    now = asyncio.get_running_loop().time
    start = answered = now()
    shown = None
    while True:
        try:
            state = await read()
        except CommandFailed as error:
            if error.status is not ExitStatus.UNAVAILABLE:
                raise
            progress = Pending(str(error))
        else:
            if isinstance(verdict := operation.judge(state), Done):
                return state, verdict
            progress = verdict
        if not progress.awaits_operator:
            answered = now()
        if now() - start >= wait_seconds or now() - answered >= OPERATOR_SECONDS:
            advice = "check that the operator runs" if progress.awaits_operator else "see `kubectl slkv status`"
            message = f"not done after {now() - start:.0f} s ({progress.message}); the request stays, so {advice}"
            raise CommandFailed(message, ExitStatus.UNAVAILABLE)
        if progress != shown:
            streams.note(progress.message)
            shown = progress
        await asyncio.sleep(POLL_SECONDS)


async def _explain(store: StoreResource, error: NotPromoted) -> CommandFailed:
    with contextlib.suppress(CommandFailed):
        return error.explain(await store.list_events())
    return CommandFailed(f"{error}; the store's events have the cause", error.status)
