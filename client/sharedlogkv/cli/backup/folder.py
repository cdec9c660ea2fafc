"""Reads the first lines of the backups in a folder, and finds the backup that a command means."""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

from sharedlogkv.cli.backup.catalog import Backup, NameParts, choose_backup, group_by_store
from sharedlogkv.cli.backup.file_format import HEAD_BYTES, ForeignFile, NotABackup, parse_head
from sharedlogkv.cli.backup.header import NO_STORE, Header
from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.replaced_files import COPY_NAME
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.terminal import streams

_THREADS: Final = 8


@dataclass(frozen=True, slots=True)
class Folder:
    """The content of a folder.

    Attributes:
        location: the folder.
        backups: the files that begin as backups do.
        unreadable: the errors of the files that may be backups, by name.
    """

    location: Location
    backups: Sequence[Backup]
    unreadable: Mapping[str, CommandFailed]

    @property
    def is_empty(self) -> bool:
        """True if no file is or may be a backup."""
        return not self.backups and not self.unreadable

    def choose(self, *, store: str | None, target_name: str = "", before: Point | None) -> str:
        """Return the location of the backup to restore. See `choose_backup`, also for the errors."""
        if self.is_empty:
            raise CommandFailed(f"the folder {self.location.text} has no backup; name another folder, or a file")
        if not self.backups:
            raise self.unreadable[max(self.unreadable)]
        chosen = choose_backup(self.backups, store=store, target_name=target_name, before=before)
        for name, error in self.unreadable.items():
            if _may_be_newer(name, chosen.header, error, is_store_certain=store == chosen.header.store, before=before):
                advice = f"it may be the wanted backup; the best readable one is {self.location.text}{chosen.name}"
                raise CommandFailed(f"{error} ({advice})", error.status)
            streams.note(f"left out: {error}")
        for each in self.backups:
            if each.header.store == chosen.header.store and each.order > chosen.order and not each.header.is_complete:
                streams.note(f"left out {each.name}, which is of an incomplete replica")
        others = "; the folder has those of several stores" if len(group_by_store(self.backups)) > 1 else ""
        streams.note(f"taking a backup of {chosen.header.describe_store()}{others}")
        return self.location.text + chosen.name


def _may_be_newer(
    name: str, chosen: Header, error: CommandFailed, *, is_store_certain: bool, before: Point | None
) -> bool:
    """Return whether an unreadable file might have been chosen instead."""
    parts = NameParts.parse(name)
    if parts is None:
        return not isinstance(error, NotABackup)
    if before is not None and not parts.is_before(before):
        return False
    if parts.store not in (chosen.store, NO_STORE):
        return not is_store_certain
    return parts.revision >= chosen.revision


def read_folder(location: Location) -> Folder:
    """Return the content of a folder. Raises `CommandFailed` if it can't be listed.

    If a file vanishes meanwhile, a newer backup has replaced it. So the folder is listed again, or its store would seem
    to have no backup.
    """
    found: dict[str, Header | CommandFailed | None] = {}
    pool = ThreadPoolExecutor(_THREADS)
    try:
        while True:
            files = [each for each in location.storage.list_files(location.text) if _may_be_backup(each.name)]
            unread = [each.name for each in files if each.name not in found]
            found.update(zip(unread, pool.map(lambda name: _read_header(location, name), unread), strict=True))
            if all(found[name] is not None for name in unread):
                break
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # a signal must not wait for the other files
    backups, unreadable = [], {}
    for file in files:
        result = found[file.name] or CommandFailed(f"{location.text}{file.name} is listed, but can't be found")
        if isinstance(result, Header):
            backups.append(Backup(file.name, result, file.size_bytes, file.modified))
        elif ".slkv" in file.name or not isinstance(result, ForeignFile):
            unreadable[file.name] = result
    return Folder(location, backups, unreadable)


def read_folder_if_allowed(location: Location) -> Folder | None:
    """Return the content of a folder that may not exist yet; None if the credentials may not list it."""
    try:
        return read_folder(location)
    except CommandFailed as error:
        if error.status is ExitStatus.NOT_FOUND:
            return Folder(location, [], {})
        if error.status is ExitStatus.ACCESS_DENIED:
            return None
        raise


def _may_be_backup(name: str) -> bool:
    """Return False for unfinished (hidden) backups, copies of replaced files, and other programs' files."""
    is_aside = name.startswith(".") or COPY_NAME.fullmatch(name)
    return not is_aside and (".slkv" in name or name.endswith((".gz", ".age")))


def _read_header(folder: Location, name: str) -> Header | CommandFailed | None:
    """Return None if another command has deleted the file meanwhile."""
    location = folder.text + name
    try:
        head = folder.storage.read_head(location, HEAD_BYTES)
        return None if head is None else parse_head(head, location)
    except CommandFailed as error:
        return error
