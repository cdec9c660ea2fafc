"""Applies the retention once a new backup is complete, and warns about problems in the folder."""

import contextlib
from dataclasses import replace

from sharedlogkv.cli.backup.catalog import Backup, choose_backup
from sharedlogkv.cli.backup.folder import Folder
from sharedlogkv.cli.backup.header import NO_STORE
from sharedlogkv.cli.backup.retention import select_expired
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.backups import BackupArguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count


def clean_up(folder: Folder | None, summary: Summary, arguments: BackupArguments, *, problem: str) -> Summary:
    """Return the summary of the new backup with the deletions and the warnings.

    Args:
        folder: the content before the backup; None if it may not be listed.
        summary: the new backup.
        arguments: the options.
        problem: the reason of the store's warning that it may lack keys; empty if there is none.
    """
    has_retention = arguments.keep_count is not None or arguments.keep_for is not None
    if folder is None:
        warnings, status = ["deleted nothing: the folder may not be listed"], ExitStatus.ACCESS_DENIED
        return replace(summary, warnings=warnings, retention_status=status) if has_retention else summary
    new = Backup(summary.location.removeprefix(folder.location.text), summary.header)
    warnings, deleted, status = _check_folder(folder, new), list[Backup](), ExitStatus.OK
    if has_retention and (doubt := _find_doubt(folder, summary, arguments, problem)):
        warnings.insert(0, f"deleted nothing: {doubt}")
    elif has_retention:
        deleted, notes, status = _delete_expired(folder, new, arguments)
        warnings += notes
    warnings += _check_encryption(folder, new, deleted)
    return replace(summary, deleted=len(deleted), warnings=warnings, retention_status=status)


def _check_encryption(folder: Folder, new: Backup, deleted: list[Backup]) -> list[str]:
    """Warn of plain backups beside encrypted ones. A store gets a new id with its encrypted topic, so names count."""
    namesakes = [each for each in folder.backups if each.header.store_name == new.header.store_name]
    others = {each.name for each in namesakes if each.header.is_encrypted != new.header.is_encrypted}
    if others and not new.header.is_encrypted:
        return ["this backup is not encrypted, unlike earlier ones in the folder"]
    if plain := others - {each.name for each in deleted}:
        return [f"the folder still has {format_count(len(plain), 'plain backup')}, such as {min(plain)}"]
    return []


def _check_folder(folder: Folder, new: Backup) -> list[str]:
    """Return the problems that a restore from this folder would meet."""
    header, warnings = new.header, []
    if "." in header.store and header.sequence == 1:
        warnings.append(f"the store is below the revision of its last backup, so it goes on as {header.store}")
    try:
        choose_backup([*folder.backups, new], target_name=header.store_name)
    except CommandFailed:
        warnings.append(f"the folder also has backups of other stores, so restore with --store {header.store}")
    if folder.unreadable:
        first = folder.unreadable[min(folder.unreadable)]
        warnings.append(f"kept {format_count(len(folder.unreadable), 'file')} that can't be read as a backup: {first}")
    return warnings


def _find_doubt(folder: Folder, summary: Summary, arguments: BackupArguments, problem: str) -> str:
    """Return the reason to delete nothing; empty if there is none."""
    if arguments.keep_for is not None and arguments.keep_for.ambiguity:
        return f"--keep-for {arguments.keep_for.ambiguity}"
    if summary.header.eventual is not None:
        return "a backup with --consistency eventual displaces no other"
    if summary.header.store == NO_STORE and any(
        each.header.revision > summary.header.revision for each in folder.backups
    ):
        return "the folder has a higher revision, and the replica is too old to name its store; upgrade it"
    if problem:
        return f"the store reports {problem}, so it may lack keys that the older backups have"
    if summary.totals["items"] < summary.header.expected_keys:
        return f"the backup has {summary.totals['items']:,} keys, and the store had {summary.header.expected_keys:,}"
    return ""


def _delete_expired(
    folder: Folder, new: Backup, arguments: BackupArguments
) -> tuple[list[Backup], list[str], ExitStatus]:
    """Return the deleted backups, the warnings, and the status of the first deletion that has failed."""
    storage, keep_seconds = folder.location.storage, arguments.keep_for and arguments.keep_for.seconds
    if keep_seconds is not None:
        with contextlib.suppress(CommandFailed, StopIteration):  # then the other two clocks decide
            stored = next(each for each in storage.list_files(folder.location.text) if each.name == new.name)
            new = replace(new, modified=stored.modified)
    expired, warnings = select_expired(folder.backups, new, keep_count=arguments.keep_count, keep_seconds=keep_seconds)
    deleted, refusals = [], []
    for backup in expired:
        try:
            storage.delete(folder.location.text + backup.name)
        except CommandFailed as error:
            refusals.append(error)
        else:
            deleted.append(backup)
            streams.note(f"deleted the expired backup {backup.name}")
    if refusals:
        warnings.append(f"kept {format_count(len(refusals), 'expired backup')}: {refusals[0]}")
    return deleted, warnings, refusals[0].status if refusals else ExitStatus.OK
