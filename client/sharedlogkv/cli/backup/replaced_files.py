"""Decides what becomes of the file that `slkv backup FILE` replaces.

A file that may have more than the new backup is kept as `FILE.replaced-1` or `-2`. If both exist, the one with fewer
keys gives way. So a nightly job goes on and fills no disk, and both the fullest and the latest such file stay.
"""

import contextlib
import errno
from typing import Final, NamedTuple

from sharedlogkv.cli.backup.file_format import HEAD_BYTES, parse_head
from sharedlogkv.cli.backup.header import NO_STORE, Header
from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.store_data import StoreData, protect_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.inputs.typed import parse_path

COPY_SUFFIXES: Final = (".replaced-1", ".replaced-2")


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
    return Replaced(
        old.header, "may have had keys that are missing now" if is_doubtful else _find_loss(old.header, new)
    )


def keep_copy(file: Location, reason: str) -> str:
    """Copy a file that is about to be replaced, and return a warning. Where no copy is allowed, the warning says so."""
    try:
        copies = {file.text + each: _read_file(Location(file.storage, file.text + each)) for each in COPY_SUFFIXES}
        free = [name for name, found in copies.items() if not any(found)]
        keys = {name: found.header.expected_keys if found.header else 0 for name, found in copies.items()}
        copy = free[0] if free else min(reversed(keys), key=keys.__getitem__)
        file.storage.copy(file.text, copy)
    except CommandFailed as error:
        is_impossible = getattr(error.__cause__, "errno", 0) in (errno.EROFS, errno.ENAMETOOLONG)
        if error.status is not ExitStatus.ACCESS_DENIED and not is_impossible:
            raise
        return f"the replaced {file.text} {reason}, and no copy is kept: {error}"
    return f"the replaced {file.text} {reason}; it is kept as {copy}{'' if free else ', instead of an earlier copy'}"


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
    if old.store not in (NO_STORE, new.store):
        return f"was a backup of {old.describe_store()}, and this is {new.describe_store()}"
    if old.revision > new.revision:
        return f"had revision {old.revision}, and the new backup has {new.revision}"
    return ""
