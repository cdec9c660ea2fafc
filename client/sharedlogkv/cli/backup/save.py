"""The command `backup`: streams one revision of a store to its location."""

import os
import secrets
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.backup.adoption import find_adopted_revision
from sharedlogkv.cli.backup.age_keys import NO_KEYS, AgeKeys, read_age_keys
from sharedlogkv.cli.backup.catalog import build_name, find_store_id
from sharedlogkv.cli.backup.clean_up import clean_up
from sharedlogkv.cli.backup.file_format import open_writer
from sharedlogkv.cli.backup.folder import Folder, read_folder_if_allowed
from sharedlogkv.cli.backup.header import NO_STORE, AccountSummary, EventualSource, Header, Origin
from sharedlogkv.cli.backup.locations import Location, parse_location
from sharedlogkv.cli.backup.replaced_files import Replaced, check_readers, judge_replaced, keep_copy
from sharedlogkv.cli.backup.replicas import CONNECTIONS_PER_URL, MapState, open_best_replica
from sharedlogkv.cli.backup.summary import Summary, check_result_file
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration.target import MARKER_KEY
from sharedlogkv.cli.options.backups import BackupArguments
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.points import format_moment
from sharedlogkv.cli.reads import advise_in_outage
from sharedlogkv.cli.scope import ALL_KEYS
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_count, shorten
from sharedlogkv.client import Store
from sharedlogkv.client.backups import BackupSource, Connect, Content, Present
from sharedlogkv.client.consistency import read_latest, require_reached
from sharedlogkv.client.model import PAGE_ITEMS, Json
from sharedlogkv.client.past.states import State

_NAME_CHARACTERS: Final = 300  # so that the first line stays within its limit
_STORAGE_ENCRYPTION: Final = ("SLKV_S3_SERVER_SIDE_ENCRYPTION", "SLKV_S3_KMS_KEY_ID")


async def save_backup(store: Store, arguments: BackupArguments) -> None:
    """Run `slkv backup`."""
    source = BackupSource.of(store)
    if arguments.consistency == "eventual":
        await save_best_replica([url for url in source.list_urls() for _ in range(CONNECTIONS_PER_URL)], arguments)
        return
    keys, target = read_age_keys(arguments), _parse_target(arguments)
    # The folder comes first. So a backup in it that is above the present revision proves a loss.
    folder = read_folder_if_allowed(target) if target.is_folder else None
    option = "add --consistency eventual" if arguments.at is None else "replace --at by --consistency eventual"
    with advise_in_outage(None, f"to save a replica's memory without Kafka, {option}"):
        present = await read_latest(lambda level: source.ask(level, "all" if arguments.at is None else "count"))
    require_reached(arguments.at, present.document["revision"])
    await _note_unfinished_copy(source)
    accounts = present.document.get("accounts", {})
    header = _build_header(present, keys, now=datetime.now(UTC), is_past=arguments.at is not None)
    if folder is not None and header.store != NO_STORE:
        header = await _place_in_folder(source, folder, header, is_latest=present.consistency is not None)
    with open_past(
        store, ALL_KEYS, accepts_doubt=arguments.at is not None, accepts_loss=arguments.accept_doubt
    ) as past:
        at = arguments.at
        state = State(past.sources, header.revision) if at is None else await past.read_logged_state(at)
        if state.is_before_beginning and "SLKV_CLONE" in os.environ:  # The operator would serve the empty store.
            raise CommandFailed("the time is before the source's oldest change; correct it", ExitStatus.HISTORY_GONE)
        if state.log is not None and present.document.get("encrypted"):
            plain_data.warn_of_copy("the store", plain_data.TEMPORARY_FILES)
        content = await source.read_content(state, present)
        if content.lacks_past_leases:
            streams.note(
                "the log no longer has this point, so the backup has the present leases; "
                "a key whose lease has ended since then expires soon after a restore"
            )
        header = replace(header, revision=content.revision, expected_keys=content.keys, is_unproven=bool(state.doubt))
        summary = await _write(target, header, content, accounts, keys, replaces=arguments.replace)
    _finish(target, folder, summary, arguments, problem=present.document.get("problem", ""))


async def save_best_replica(connections: Sequence[Connect], arguments: BackupArguments) -> None:
    """Run `slkv backup --consistency eventual` with the replicas that these connections reach."""
    keys, target = read_age_keys(arguments), _parse_target(arguments)
    folder = read_folder_if_allowed(target) if target.is_folder else None
    async with open_best_replica(connections, timeout_seconds=arguments.timeout_seconds) as source:
        summary = await save_replica(source, target, folder=folder, replaces=arguments.replace, keys=keys)
    _finish(target, folder, summary, arguments, problem="")


def _finish(
    target: Location, folder: Folder | None, summary: Summary, arguments: BackupArguments, *, problem: str
) -> None:
    if target.is_folder:
        summary = clean_up(folder, summary, arguments, problem=problem)
    summary.show("saved", arguments, is_output_taken=target.is_standard_output)
    if arguments.strict_retention and summary.retention_status is not ExitStatus.OK:
        raise CommandFailed("the backup is complete, but expired backups can't be deleted", summary.retention_status)


async def save_replica(
    source: BackupSource,
    target: Location,
    *,
    folder: Folder | None = None,
    replaces: bool = False,
    keys: AgeKeys = NO_KEYS,
) -> Summary:
    """Save the memory of the replica to which `source` is pinned. Nothing comes from the log."""
    present = await source.ask("eventual", "all")
    document, state = present.document, MapState.parse(present)
    await _note_unfinished_copy(source)
    name = shorten(document.get("replica", ""), _NAME_CHARACTERS)
    header = _build_header(present, keys, now=datetime.now(UTC), is_past=False)
    header = replace(header, eventual=EventualSource(name, state.is_complete, document.get("problem", "")))
    if folder is not None and header.store != NO_STORE:
        header = replace(header, store=find_store_id(folder.backups, header.store, None))
    content = source.read_memory(present)
    return await _write(target, header, content, document.get("accounts", {}), keys, replaces=replaces)


async def _note_unfinished_copy(source: BackupSource) -> None:
    if await source.has_key(MARKER_KEY):
        streams.note("warning: `import-etcd` has not finished in this store, so the backup lacks keys of that etcd")


def _parse_target(arguments: BackupArguments) -> Location:
    check_result_file(arguments)
    has_retention = arguments.keep_count is not None or arguments.keep_for is not None
    target = parse_location(arguments.location, timeout_seconds=arguments.timeout_seconds, expects_folder=has_retention)
    if has_retention and not target.is_folder:
        raise CommandFailed("--keep and --keep-for need a folder; end the target with /", ExitStatus.USAGE)
    if target.is_folder and arguments.at is not None:
        raise CommandFailed("--at needs a file: in a folder, it would count as an old backup", ExitStatus.USAGE)
    if arguments.strict_retention and not has_retention:
        streams.warn_unused("--strict-retention", "without --keep or --keep-for no backup expires")
    if arguments.replace and (target.is_folder or target.is_standard_output):
        streams.warn_unused("--replace", "the target is no file")
    if target.is_local:
        plain_data.warn_of_variables(*_STORAGE_ENCRYPTION, cause="the target is not in S3")
    return target


def _summarize_accounts(document: Json | None, *, is_past: bool) -> AccountSummary | None:
    if document is None:
        return None
    reason = "--at finds only keys and leases" if is_past else "only an admin may save them"
    return AccountSummary.parse(document)._replace(missing_because="" if "users" in document else reason)


def _build_header(present: Present, keys: AgeKeys, *, now: datetime, is_past: bool) -> Header:
    """Return the first line. Raises `CommandFailed` if an encrypted store would get a plain backup unasked."""
    is_decrypted = bool(present.document.get("encrypted")) and not keys.recipients
    if keys.allows_plain and not is_decrypted:
        plain_data.warn("--plaintext is not used, because the store is not encrypted")
    if is_decrypted and not keys.allows_plain:
        advice = "add --recipient with a public key from `age-keygen`, or --plaintext"
        raise CommandFailed(f"the store is encrypted, and this backup would be plain; {advice}", ExitStatus.USAGE)
    revision, count = present.document["revision"], present.document["keys"]
    header = Header(revision, format_moment(now), count, is_encrypted=bool(keys.recipients), is_decrypted=is_decrypted)
    store = present.document.get("store")
    if store is None:  # the replica is of version 0.2
        return header
    return replace(
        header,
        id=secrets.token_hex(8),
        store=store["id"],
        store_name=shorten(store["name"], _NAME_CHARACTERS),
        store_time=format_moment(datetime.fromisoformat(present.document["time"]), timespec="milliseconds"),
        restored_from=Origin.parse(store.get("restoredFrom")),
        taken_over_from=store.get("takenOverFrom", ""),
        accounts=_summarize_accounts(present.document.get("accounts"), is_past=is_past),
    )


async def _place_in_folder(source: BackupSource, folder: Folder, header: Header, *, is_latest: bool) -> Header:
    """Return the header with the members that depend on the folder's other backups."""
    store_id = find_store_id(folder.backups, header.store, header.revision if is_latest else None)
    sequence = 1 + max((each.header.sequence for each in folder.backups if each.header.store == store_id), default=0)
    adopted = await find_adopted_revision(source, folder, store_id=store_id, revision=header.revision)
    return replace(header, store=store_id, sequence=sequence, adopted_revision=adopted)


async def _write(
    target: Location, header: Header, content: Content, accounts: Json, keys: AgeKeys, *, replaces: bool
) -> Summary:
    location = target.text + build_name(header) if target.is_folder else target.text
    replaced, reason = (
        Replaced()
        if target.is_folder
        else judge_replaced(target, header, replaces=replaces, is_doubtful=content.is_doubtful)
    )
    if location.endswith(".age") and not header.is_encrypted:
        plain_data.warn(f"in spite of its name, {location} will not be encrypted; that needs --recipient")
    with (
        target.storage.create(location) as write,
        open_writer(write, header, keys.recipients) as writer,
        show_phase("saving", header.expected_keys) as advance,
    ):
        for kind in ("roles", "users"):
            for first in range(0, len(accounts.get(kind, ())), PAGE_ITEMS):
                writer.add_page(kind, accounts[kind][first : first + PAGE_ITEMS])
        async for page in content.leases:
            writer.add_page("leases", page.document["leases"])
        async for page in content.items:
            writer.copy_items(page)
            advance(len(page.document["items"]))
        writer.finish()
        warnings = [keep_copy(target, reason)] if reason else []
    warnings += check_readers(target, header)
    if replaced is not None and not reason:
        streams.note(f"replaced the backup of {replaced.time}, which had {format_count(replaced.expected_keys, 'key')}")
    return Summary(location, header, writer.totals, writer.size_bytes, warnings=warnings)
