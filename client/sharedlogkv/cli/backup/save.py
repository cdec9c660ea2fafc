"""The command `backup`: streams one revision of a store to its location."""

from argparse import Namespace
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta

from sharedlogkv.cli import streams
from sharedlogkv.cli.backup.file_format import BackupWriter, Header
from sharedlogkv.cli.backup.locations import Location, build_name, find_newest_revision, parse_location, select_expired
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.past.log_state import open_log_state
from sharedlogkv.cli.past.states import ListedState, Present, State, read_pages
from sharedlogkv.cli.points import format_moment
from sharedlogkv.cli.progress_bar import show_phase
from sharedlogkv.client import Store
from sharedlogkv.client.model import Json


async def save_backup(store: Store, arguments: Namespace) -> None:
    """Run `slkv backup`."""
    target = parse_location(arguments.location, timeout_seconds=arguments.timeout_seconds)
    has_retention = arguments.keep_count is not None or arguments.keep_seconds is not None
    if has_retention and not target.is_folder:
        raise CommandFailed("--keep and --keep-for need a folder; end the target with /", ExitStatus.USAGE)
    if target.is_folder and arguments.at is not None:
        raise CommandFailed(
            "--at needs a file: in a folder, the past state would count as the newest", ExitStatus.USAGE
        )
    names = _list_folder(target) if target.is_folder else []
    transport, now = store.transport, datetime.now(UTC)
    present = await Present.ask(transport, "/v1/backup", {})
    present.require_reached(arguments.at)
    if (newest := find_newest_revision(names)) > present.revision:
        problem = f"{target.text} has a backup of revision {newest}, and the store is only at {present.revision}"
        advice = "if this store has lost its data, restore it; otherwise give it another folder"
        raise CommandFailed(f"{problem}; {advice}", ExitStatus.CONDITION_FAILED)
    if arguments.at is None:
        listed = ListedState(transport, "/v1/backup/keys", b"", present.revision)
        leases = (
            page["leases"]
            async for page in read_pages(transport, "/v1/backup/leases", {"consistency": present.consistency})
        )
        summary = await _write(target, listed, leases, expected_keys=present.document["keys"], now=now)
    else:
        async with open_log_state(transport, b"", arguments.at, consistency=present.consistency) as past:
            summary = await _write(target, past, past.read_leases(), expected_keys=past.count_keys(), now=now)
    summary.show("saved", arguments, is_output_taken=target.is_standard_output)
    if has_retention:
        _delete_expired(target, summary, arguments, now)


def _list_folder(folder: Location) -> list[str]:
    """Return the names in a folder; none if the credentials may only write."""
    try:
        return [file.name for file in folder.storage.list_files(folder.text)]
    except CommandFailed as error:
        if error.status not in (ExitStatus.ACCESS_DENIED, ExitStatus.NOT_FOUND):
            raise
        return []


async def _write(
    target: Location, state: State, leases: AsyncIterator[list[Json]], *, expected_keys: int, now: datetime
) -> Summary:
    location = target.text + build_name(now, state.revision) if target.is_folder else target.text
    header = Header(state.revision, format_moment(now), expected_keys)
    with target.storage.create(location) as write, show_phase("saving", expected_keys) as advance:
        writer = BackupWriter(write, header)
        async for page in leases:
            writer.add_page("leases", page)
        async for page in state.read_items():
            writer.add_page("items", page)
            advance(len(page))
        writer.finish()
    return Summary(location, header, writer.totals, writer.size_bytes)


def _delete_expired(folder: Location, new: Summary, arguments: Namespace, now: datetime) -> None:
    keep_seconds = arguments.keep_seconds
    keep_since = None if keep_seconds is None else now - timedelta(seconds=min(keep_seconds, now.timestamp()))
    names = [file.name for file in folder.storage.list_files(folder.text)]
    new_name = new.location.removeprefix(folder.text)
    for name in select_expired(names, new_name=new_name, keep_count=arguments.keep_count, keep_since=keep_since):
        folder.storage.delete(folder.text + name)
        streams.note(f"deleted the expired backup {name}")
