"""Writes a local backup under a temporary name, and removes such files of killed commands."""

import contextlib
import errno
import fcntl
import os
import re
import stat
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Final

from sharedlogkv.cli.terminal import streams

ABANDONED_SECONDS: Final = 3600
"""A running command locks its file. The age protects that of an earlier release, or of a host with separate locks."""

_NAME: Final = re.compile(r"\..+\.[a-z0-9_]{8}\.partial")
_NAME_CHARACTERS: Final = 59
"""With these first characters of the target's name, the temporary name has at most 255 bytes."""
_GZIP_MAGIC: Final = b"\x1f\x8b"


@contextlib.contextmanager
def replace_file(path: Path) -> Iterator[IO[bytes]]:
    """Yield a new file that replaces `path` once the disk has it. Missing folders are created."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor, partial = tempfile.mkstemp(".partial", f".{path.name[:_NAME_CHARACTERS]}.", path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            with contextlib.suppress(OSError):  # without locks, no command removes a file
                fcntl.flock(descriptor, fcntl.LOCK_EX)
            _remove_abandoned(path.parent, now=os.fstat(descriptor).st_mtime)
            yield file
            file.flush()
            os.fsync(descriptor)
            Path(partial).replace(path)
    finally:
        Path(partial).unlink(missing_ok=True)
    _sync_folder(path.parent)


def _remove_abandoned(folder: Path, *, now: float) -> None:
    """Remove the files of killed commands, as far as the rights allow. `now` is by the clock of the file system."""
    with contextlib.suppress(OSError):
        for path in [path for path in folder.iterdir() if _NAME.fullmatch(path.name)]:
            with contextlib.suppress(OSError):
                found = path.lstat()
                if stat.S_ISREG(found.st_mode) and now - found.st_mtime > ABANDONED_SECONDS:
                    _remove_unless_locked(path)


def _remove_unless_locked(path: Path) -> None:
    with path.open("r+b") as file:  # on NFS, the lock needs a file that is open for writing
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if _GZIP_MAGIC.startswith(file.read(len(_GZIP_MAGIC))):
            path.unlink()
            streams.note(f"deleted {path.name}, the unfinished file of a killed backup")


def _sync_folder(path: Path) -> None:
    try:
        folder = os.open(path, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EINVAL):  # a folder that is only writable; some network shares
            raise
