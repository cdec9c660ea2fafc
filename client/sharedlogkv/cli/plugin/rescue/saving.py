"""Saves the best replica to the rescue's file."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Final, TypeVar

from sharedlogkv.cli.backup.age_keys import AgeKeys
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.backup.replicas import MapState
from sharedlogkv.cli.backup.restore import verify_file
from sharedlogkv.cli.backup.save import save_replica
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import connect_to_pod
from sharedlogkv.cli.plugin.report import is_running
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.files import locate, read_header
from sharedlogkv.cli.plugin.rescue.observation import ReplicaCopy, describe_unverified_file, list_gaps, refuse_risks
from sharedlogkv.cli.plugin.rescue.plan import RescueFile, RescuePlan
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.client import StoreError, Unavailable

RETRIES: Final = 10
"""Limit of further attempts to save. Without it, a pod that keeps crashing would stop the writes indefinitely."""

Saved = TypeVar("Saved")


async def save_despite_rollout(
    save: Callable[[RescuedStore, RescuePlan, AgeKeys], Awaitable[Saved]],
    store: RescuedStore,
    plan: RescuePlan,
    keys: AgeKeys,
) -> Saved:
    """Call `save` again if it has failed while pods came or went. Without a log, the user must see a new plan."""
    assert plan.source is not None
    store_id, has_log = plan.source.store, isinstance(plan.source, ReplicaCopy) and plan.source.follows_log
    retries = RETRIES if has_log else 0
    while True:
        before = await _list_staying_pods(store)
        try:
            return await save(store, plan, keys)
        except (CommandFailed, StoreError) as error:
            saved = read_header(plan.file.path)
            is_calm = before is not None and before == await _list_staying_pods(store)
            if not retries or is_calm or (saved is not None and saved.store != store_id):
                raise
            streams.note(f"saving again, because the pods have changed ({error})")
        plan, retries = replace(plan, file=plan.file._replace(header=saved)), retries - 1


async def _list_staying_pods(store: RescuedStore) -> set[str] | None:
    """Return the running pods; None if one of them is terminating."""
    pods = [pod["metadata"] for pod in await store.resource.list_bound_pods() if is_running(pod)]
    return None if any("deletionTimestamp" in pod for pod in pods) else {pod["name"] for pod in pods}


async def save_best_copy(store: RescuedStore, plan: RescuePlan, keys: AgeKeys) -> Summary:
    """Save the replica that is the best one now, while the writes go on."""
    source = (await store.observe()).choose_source(None)
    assert isinstance(source, ReplicaCopy), "no file was offered"
    return await _save_copy(store, source, plan.file, keys)


async def _save_copy(
    store: RescuedStore, source: ReplicaCopy, file: RescueFile, keys: AgeKeys, *, catches_up: bool = False
) -> Summary:
    """Save and verify the file. With `catches_up`, the log must confirm that the replica has every write."""
    streams.note(f"saving {source.pod}")
    async with connect_to_pod(store.resource, store.arguments, source.pod) as replica:
        state = MapState.parse(await replica.ask("eventual"))
        if (state.is_complete, state.revision) < (source.is_complete, source.revision):  # it must not replace a file
            raise CommandFailed(f"{source.pod} has lost data a moment ago", ExitStatus.UNAVAILABLE)
        if catches_up:
            try:
                await replica.ask("linearizable")
            except Unavailable as error:
                _accept(store, [f"the log does not confirm that the replica has every write ({error.code or error})"])
        await save_replica(replica, locate(file.path), replaces=file.header is not None, keys=keys)
    saved = verify_file(locate(file.path), keys=keys)
    content = f"{format_count(saved.header.expected_keys, 'key')} of revision {saved.header.revision}"
    streams.note(f"verified {content} in {file.path}")
    return saved


async def save_all_data(store: RescuedStore, plan: RescuePlan, keys: AgeKeys) -> Header:
    """Stop the writes, and return the header of a verified file with all data. The replicas are judged again."""
    assert plan.source is not None
    streams.note("stopping the writes, until the rescue is finished or cancelled")
    seen = await store.observe("/writes/stop", lambda found: not found.list_pods_without(writes="Stopped"))
    if pods := seen.list_pods_without(writes="Stopped"):
        problem = f"the writes of {pods[0]} are not stopped yet"
        raise CommandFailed(f"{problem}; check Kafka, or raise --timeout", ExitStatus.UNAVAILABLE)
    source = seen.choose_source(plan.file.header)
    _accept(store, seen.list_risks(source))
    had_log = isinstance(plan.source, ReplicaCopy) and plan.source.follows_log
    if isinstance(source, ReplicaCopy):
        source = (await _save_copy(store, source, plan.file, keys, catches_up=source.follows_log or had_log)).header
    elif had_log:
        _accept(store, [describe_unverified_file(plan.file.path)])
    _accept(store, list_gaps(source, planned=plan.source))
    latest = await store.observe()
    latest.require_unchanged(source)
    _accept(store, [f"{pod} no longer answers" for pod in sorted(latest.silent.keys() - seen.silent.keys())])
    return source


def _accept(store: RescuedStore, risks: list[str]) -> None:
    refuse_risks(risks, allows_data_loss=store.arguments.allow_data_loss)
    for risk in risks:
        streams.note(f"warning: {risk}")
