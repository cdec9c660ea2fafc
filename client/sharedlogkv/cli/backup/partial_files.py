"""Removes the unfinished files of killed backups."""

import contextlib
import fcntl
import stat
from pathlib import Path
from typing import Final

from sharedlogkv.cli.backup.store_data import StoreData, recognise_data
from sharedlogkv.cli.files.replacement import PARTIAL_NAME
from sharedlogkv.cli.terminal import streams

ABANDONED_SECONDS: Final = 3600
"""A running command locks its file. The age protects that of an earlier release, or of a host with separate locks."""

_GZIP_MAGIC: Final = b"\x1f\x8b"


def remove_abandoned(folder: Path, *, now: float) -> None:
    """Remove the files of killed commands, as far as the rights allow. `now` is by the clock of the file system."""
    with contextlib.suppress(OSError):
        for path in [path for path in folder.iterdir() if PARTIAL_NAME.fullmatch(path.name)]:
            with contextlib.suppress(OSError):
                found = path.lstat()
                if stat.S_ISREG(found.st_mode) and now - found.st_mtime > ABANDONED_SECONDS:
                    _remove_unless_locked(path)


def _remove_unless_locked(path: Path) -> None:
    with path.open("r+b") as file:  # on NFS, the lock needs a file that is open for writing
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if _GZIP_MAGIC.startswith(file.read(len(_GZIP_MAGIC))) or recognise_data(path) is StoreData.BACKUP:
            path.unlink()
            streams.note(f"deleted {path.name}, the unfinished file of a killed backup")
