"""Stops the writes, and brings all data of the replicas into a verified file."""

from dataclasses import replace
from typing import Final

from sharedlogkv.cli.backup.age_keys import AgeKeys
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.backup.replicas import MapState
from sharedlogkv.cli.backup.restore import verify_file
from sharedlogkv.cli.backup.save import save_replica
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.rescue.cluster import RescuedStore
from sharedlogkv.cli.plugin.rescue.files import locate, read_header
from sharedlogkv.cli.plugin.rescue.observation import (
    Observation,
    ReplicaCopy,
    describe_unverified_file,
    list_gaps,
    refuse_risks,
)
from sharedlogkv.cli.plugin.rescue.plan import RescuePlan
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.client import StoreError, Unavailable
from sharedlogkv.client.backups import BackupSource

RETRIES: Final = 10
"""Limit of further attempts to save. Without it, a pod that keeps crashing would stop the writes indefinitely."""


async def save_data(store: RescuedStore, plan: RescuePlan, keys: AgeKeys, *, allows_data_loss: bool) -> Header:
    """Stop the writes, save and verify the file, and return its header.

    A rollout may delete the chosen pod, or add a pod whose writes are not stopped. The file is then saved again, up to
    `RETRIES` times. If the planned replica did not follow the log, this fails instead, so the user reviews a new plan.
    """
    retries = RETRIES if _planned_source_follows_log(plan) else 0
    while True:
        streams.note("stopping the writes")
        seen = await store.stop_writes()
        try:
            return await _save_best_copy(store, plan, seen, keys, allows_data_loss=allows_data_loss)
        except (CommandFailed, StoreError) as error:
            if not (retries and await store.have_pods_changed(seen)):
                raise
            plan = _adopt_saved_file(plan)
            streams.note(f"saving again, because the pods have changed ({error})")
        retries -= 1


def _adopt_saved_file(plan: RescuePlan) -> RescuePlan:
    """Return a plan that may replace the file of the failed attempt. Refuse a file that another store has saved."""
    saved = read_header(plan.file.path)
    if saved is None or saved == plan.file.header or saved.store == plan.source.store:
        return replace(plan, file=plan.file._replace(header=saved))
    problem = f"{plan.file.path} now has the data of another store"
    raise CommandFailed(f"{problem}; name another --file", ExitStatus.CONDITION_FAILED)


def _planned_source_follows_log(plan: RescuePlan) -> bool:
    return isinstance(plan.source, ReplicaCopy) and plan.source.follows_log


async def _save_best_copy(
    store: RescuedStore, plan: RescuePlan, seen: Observation, keys: AgeKeys, *, allows_data_loss: bool
) -> Header:
    """Save and verify the file. The replicas may have changed since the plan, so they are judged again."""

    def accept(risks: list[str]) -> None:
        refuse_risks(risks, allows_data_loss=allows_data_loss)
        for risk in risks:
            streams.note(f"warning: {risk}")

    source, file = seen.choose_source(plan.file.header), locate(plan.file.path)
    accept(seen.list_risks(source))
    if isinstance(source, ReplicaCopy):
        streams.note(f"saving {source.pod}")
        async with store.connect_to_pod(source.pod) as replica:
            await _require_same_map(replica, source)
            if source.follows_log or _planned_source_follows_log(plan):
                accept(await _catch_up(replica))
            await save_replica(replica, file, replaces=plan.file.header is not None, keys=keys)
    elif _planned_source_follows_log(plan):
        accept([describe_unverified_file(file.text)])
    header = verify_file(file, keys=keys).header
    accept(list_gaps(header, planned=plan.source))
    latest = await store.observe()
    latest.require_unchanged(header)
    accept([f"{pod} no longer answers" for pod in sorted(latest.silent.keys() - seen.silent.keys())])
    streams.note(f"verified {format_count(header.expected_keys, 'key')} of revision {header.revision} in {file.text}")
    return header


async def _require_same_map(replica: BackupSource, source: ReplicaCopy) -> None:
    """Refuse a replica that has restarted with less data. It must not replace the file of an earlier attempt."""
    state = MapState.parse(await replica.ask("eventual"))
    if (state.is_complete, state.revision) < (source.is_complete, source.revision):
        raise CommandFailed(f"{source.pod} has lost data a moment ago", ExitStatus.UNAVAILABLE)


async def _catch_up(replica: BackupSource) -> list[str]:
    """Let the replica apply every acknowledged write. Return the risk if the log does not confirm that."""
    try:
        await replica.ask("linearizable")
    except Unavailable as error:
        return [f"the log does not confirm that the replica has every write ({error.code or error})"]
    return []
