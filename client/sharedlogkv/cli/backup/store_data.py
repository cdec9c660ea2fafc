"""Recognises backups and the logs of local stores, which may be the only copy of keys."""

import contextlib
import enum
import os
import re
import zlib
from pathlib import Path
from typing import Final

from sharedlogkv.cli.backup.header import FORMAT
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.files.replacement import PARTIAL_NAME

_BACKUP_START: Final = re.compile(rb'\{ *"format": *"%s"' % FORMAT.encode())
_BACKUP_NAME: Final = re.compile(r"\.slkv\.(gz|age|xz|zst|bz2|gpg)\b")
_HEAD_BYTES: Final = 4096
_GZIP_WINDOW_BITS: Final = 31


class StoreData(enum.Enum):
    """The kinds of such files. The values are for messages."""

    LOG = "the log of a store"
    BACKUP = "a backup"


def recognise_data(path: Path) -> StoreData | None:
    """Return the kind of a regular file by its content, of any version; None for other and for unreadable files."""
    head = b""
    with contextlib.suppress(OSError, zlib.error):
        if path.is_file():
            with path.open("rb") as file:
                head = file.read(_HEAD_BYTES)
            head = zlib.decompressobj(_GZIP_WINDOW_BITS).decompress(head, 64)
    if head.startswith(b"SLKVLOG"):
        return StoreData.LOG
    return StoreData.BACKUP if _BACKUP_START.match(head) else None


def may_be_backup(path: Path) -> bool:
    """Return True for a backup. If a file is unfinished, unreadable or packed again, its name decides."""
    has_name = _BACKUP_NAME.search(path.name) or PARTIAL_NAME.fullmatch(path.name)
    is_unknown = path.suffix in (".gz", ".age", ".slkv") and not os.access(path, os.R_OK, follow_symlinks=False)
    return bool(has_name) or is_unknown or recognise_data(path) is StoreData.BACKUP


def protect_data(path: Path, *, allowed: StoreData | None = None) -> None:
    """Raise `CommandFailed` if a file that is about to be lost is a backup or a log."""
    if (kind := recognise_data(path)) and kind is not allowed:
        problem = f"nothing was written, because {path} is {kind.value}; name another target"
        raise CommandFailed(problem, ExitStatus.CONDITION_FAILED)
