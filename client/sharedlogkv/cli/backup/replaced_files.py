"""Decides what becomes of the file that `slkv backup FILE` replaces.

A file that may have more than the new backup is kept as `FILE.replaced-N`. Such a copy of a backup gives way only to a
later backup of the same store with at least as many keys. Of the files that are no backups, two copies stay at most.
"""

import contextlib
import errno
import itertools
import os
import re
from typing import Final, NamedTuple

from sharedlogkv.cli.backup.file_format import HEAD_BYTES, parse_head
from sharedlogkv.cli.backup.header import NO_STORE, Header
from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.store_data import StoreData, protect_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.inputs.typed import parse_path

COPY_NAME: Final = re.compile(r".*\.replaced-[0-9]+")


class Replaced(NamedTuple):
    """The first line of the old file if it is a backup, and the reason to keep a copy if there is one."""

    header: Header | None = None
    reason: str = ""


def judge_replaced(target: Location, new: Header, *, replaces: bool, is_doubtful: bool = False) -> Replaced:
    """Look at the file at `target`. Raises `CommandFailed` if it must stay. A doubtful new backup may lack keys."""
    try:
        old = _read_file(target)
    except CommandFailed as error:
        if error.status is not ExitStatus.ACCESS_DENIED:
            raise
        streams.note(f"the credentials may not read {target.text}, so any file there is replaced unchecked")
        return Replaced()
    if old.reason and target.is_local:
        protect_data(parse_path(target.text), allowed=StoreData.BACKUP)
    if old.header is None or replaces:
        return old
    if problem := _find_obstacle(old.header, new):
        advice = "name another file, or add --replace"
        raise CommandFailed(f"{target.text} {problem}; {advice}", ExitStatus.CONDITION_FAILED)
    reason = "may have had keys that are missing now" if is_doubtful else _find_loss(old.header, new)
    return Replaced(old.header, reason)


def keep_copy(file: Location, reason: str) -> str:
    """Copy a file that is about to be replaced, and return a warning.

    If no copy is allowed, raises `CommandFailed` for a local backup. For other files the warning says so, because
    version 0.2 replaced them too, such as the only object that a policy of S3 allows.
    """
    if file.is_local and (path := parse_path(file.text)).is_symlink():  # the link's folder may not be writable
        file = Location(file.storage, os.path.realpath(path))
    header = _read_file(file).header
    try:
        names = (f"{file.text}.replaced-{number}" for number in itertools.count(1))
        copy = next(name for name in names if _may_overwrite(Location(file.storage, name), header))
        file.storage.copy(file.text, copy)
    except CommandFailed as error:
        is_impossible = getattr(error.__cause__, "errno", 0) in (errno.EROFS, errno.ENAMETOOLONG)
        if error.status is not ExitStatus.ACCESS_DENIED and not is_impossible:
            raise
        if header is not None and file.is_local:
            problem = f"nothing was written, because {file.text} {reason}, and no copy can be kept ({error})"
            raise CommandFailed(f"{problem}; name another file, or add --replace", error.status) from error
        return f"the replaced {file.text} {reason}, and no copy is kept: {error}"
    return f"the replaced {file.text} {reason}; it is kept as {copy}"


def check_readers(target: Location, header: Header) -> list[str]:
    """Return a warning if others may read a plain backup. Its file has kept its mode, because they may depend on it."""
    is_file = target.is_local and not target.is_standard_output and (path := parse_path(target.text)).is_file()
    if is_file and not header.is_encrypted and path.stat().st_mode & 0o044:
        return [f"warning: others may read {target.text}, with all values and password hashes; `chmod 600` ends that"]
    return []


def _may_overwrite(copy: Location, new: Header | None) -> bool:
    """Return whether the name of a copy is free for the backup `new`. None stands for a file that is no backup."""
    if copy.is_local and not os.access(path := parse_path(copy.text), os.R_OK):
        return not os.path.lexists(path)
    old, reason = _read_file(copy)
    if old is None:
        return not reason or (new is None and not copy.text.endswith("-1"))
    if new is None or new.store == NO_STORE or new.expected_keys < old.expected_keys:
        return False
    return not (_find_obstacle(old, new) or _find_loss(old, new))


def _read_file(file: Location) -> Replaced:
    if not file.storage.has_file(file.text) or not (head := file.storage.read_head(file.text, HEAD_BYTES)):
        return Replaced()
    with contextlib.suppress(CommandFailed):
        return Replaced(parse_head(head, file.text))
    return Replaced(reason="was not a readable backup")


def _find_obstacle(old: Header, new: Header) -> str:
    if new.eventual is not None:
        return "is a backup, and one with --consistency eventual displaces no other"
    if old.eventual is not None and old.eventual.problem:
        return f"was taken during {old.eventual.problem}, and may be the last copy of keys"
    if old.is_encrypted and not new.is_encrypted:
        return "is encrypted, and without --recipient the new backup would be plain"
    if old.has_accounts and new.accounts is not None and not new.has_accounts:
        return f"has users and roles, and the new backup would lack them: {new.accounts.missing_because}"
    return ""


def _find_loss(old: Header, new: Header) -> str:
    if old.expected_keys > 10 * new.expected_keys:
        return f"had {format_count(old.expected_keys, 'key')}, and the new backup has {new.expected_keys:,}"
    if old.store != new.store:
        return f"was a backup of {old.describe_store()}, and this is {new.describe_store()}"
    if old.revision > new.revision:
        return f"had revision {old.revision}, and the new backup has {new.revision}"
    return ""
