"""The command `backups`: lists the backups of a folder."""

from typing import Any

from sharedlogkv.cli.backup.catalog import UNKNOWN_STORE, Backup, group_by_store
from sharedlogkv.cli.backup.folder import read_folder
from sharedlogkv.cli.backup.locations import parse_location
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.options.backups import ListingArguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count, format_size, format_table


def list_backups(arguments: ListingArguments) -> None:
    """Run `slkv backups`. The backups of a store stand together, the oldest first."""
    location = parse_location(arguments.folder.rstrip("/") + "/", timeout_seconds=arguments.timeout_seconds)
    folder = read_folder(location)
    groups = sorted(group_by_store(folder.backups).items(), key=lambda group: group[1][-1].header.time)
    backups = [(store, backup) for store, group in groups for backup in group]
    if arguments.output == "json":
        streams.write_json({"backups": [_build_json(store, each, location.text) for store, each in backups]})
    elif backups:
        titles = ("STORE", "NAME", "TIME", "REVISION", "KEYS", "SIZE", "RESTORED FROM", "FILE")
        streams.write_lines(format_table([titles, *(_format_row(store, each) for store, each in backups)]))
        for _, backup in backups:
            if backup.header.eventual is not None:
                streams.note(f"{backup.name}: {backup.header.eventual.describe()}")
    elif folder.is_empty:
        streams.note(f"the folder {location.text} has no backup")
    for error in folder.unreadable.values():
        streams.note(str(error))
    if folder.unreadable:
        raise CommandFailed(f"left out {format_count(len(folder.unreadable), 'file')} that can't be read as a backup")


def _format_row(store: str, backup: Backup) -> tuple[object, ...]:
    header, origin = backup.header, backup.header.restored_from
    source = origin and f"{origin.store or UNKNOWN_STORE} at {origin.revision}"
    content = header.time, header.revision, f"{header.expected_keys:,}", format_size(backup.size_bytes)
    return store or UNKNOWN_STORE, header.store_name or None, *content, source, backup.name


def _build_json(store: str, backup: Backup, folder: str) -> dict[str, Any]:
    header = backup.header
    return {
        "location": folder + backup.name,
        "store": store or None,
        "storeName": header.store_name or None,
        "time": header.time,
        "revision": header.revision,
        "keys": header.expected_keys,
        "sizeBytes": backup.size_bytes,
        "restoredFrom": header.restored_from and header.restored_from._asdict(),
        **header.build_consistency_json(),
        **header.build_encryption_json(),
    }
