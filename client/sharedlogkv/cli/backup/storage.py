"""The places where backups are kept: files and pipes here, and object storage in `s3/`."""

import contextlib
import errno
import fcntl
import os
import shutil
import stat
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Final, Protocol, TypeAlias

from sharedlogkv.cli.backup.store_data import StoreData, recognise_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.files.errors import explain_errors
from sharedlogkv.cli.files.replacement import PARTIAL_NAME, copy_access, replace_file
from sharedlogkv.cli.terminal import streams
from sharedlogkv.inputs.typed import parse_path

STANDARD_STREAM: Final = "-"

ABANDONED_SECONDS: Final = 3600
"""A younger partial file stays even without a lock. Earlier releases take none, and hosts may not share their locks."""

_GZIP_MAGIC: Final = b"\x1f\x8b"

Write: TypeAlias = Callable[[bytes], object]


@dataclass(frozen=True, slots=True)
class StoredFile:
    """A file in a folder."""

    name: str
    size_bytes: int
    modified: datetime | None
    """By the storage's clock; None if the storage does not say."""


class Storage(Protocol):
    """A kind of storage. A location is a path or a URL. A folder's location ends with `/`.

    All methods raise CommandFailed, with `ExitStatus.ACCESS_DENIED` if a right is missing.
    """

    def create(self, location: str) -> AbstractContextManager[Write]:
        """Yield a function that writes the content. It appears at `location` only if the block ends normally.

        Missing folders are created.
        """

    def copy(self, source: str, location: str) -> None:
        """Copy a file."""

    def open(self, location: str) -> AbstractContextManager[IO[bytes]]:
        """Yield the content as a file that can be read more than once."""

    def has_file(self, location: str) -> bool:
        """Return whether a regular file is there."""

    def read_head(self, location: str, limit_bytes: int) -> bytes | None:
        """Return the first bytes of a file; None if no regular file is there. Threads may call it at once."""

    def list_files(self, folder: str) -> list[StoredFile]:
        """Return the regular files of a folder. Subfolders are not searched.

        A missing bucket is an error. So is a missing local folder, with `ExitStatus.NOT_FOUND`.
        """

    def delete(self, location: str) -> None:
        """Delete a file, unless it is gone already."""


class LocalStorage:
    """Files, pipes and the standard streams. It implements `Storage`."""

    @contextlib.contextmanager
    def create(self, location: str) -> Iterator[Write]:
        """See `Storage`. A pipe gets the content at once. Only the owner may read a new file."""
        if location == STANDARD_STREAM:
            if streams.is_terminal():
                raise CommandFailed("a backup is not text; name a file, or redirect the output", ExitStatus.USAGE)
            yield streams.write
            return
        path = parse_path(location)
        with explain_errors("write", location):
            if is_planted := _may_be_planted(path):
                streams.note(f"warning: any user could have created {location}, so its owner and mode are not kept")
            with replace_file(path, keeps_access=not is_planted) as file:
                _remove_abandoned(Path(os.path.realpath(path)).parent, now=os.fstat(file.fileno()).st_mtime)
                yield file.write

    def copy(self, source: str, location: str) -> None:
        """See `Storage`. The copy has the readers of its source. A link in its place is not followed."""
        with self.open(source) as old, explain_errors("write", location):
            if (path := parse_path(location)).is_symlink() or not path.is_file():
                path.unlink(missing_ok=True)
            with replace_file(path, keeps_access=False) as new:
                shutil.copyfileobj(old, new)
                copy_access(parse_path(source), new.fileno())

    @contextlib.contextmanager
    def open(self, location: str) -> Iterator[IO[bytes]]:
        """See `Storage`. A pipe is copied to a temporary file."""
        is_stdin = location == STANDARD_STREAM
        if is_stdin and os.isatty(0):
            raise CommandFailed("a backup can't be typed; name a file, or redirect the input", ExitStatus.USAGE)
        with (
            explain_errors("read", location),
            os.fdopen(0, "rb", closefd=False) if is_stdin else parse_path(location).open("rb") as file,
        ):
            if stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                yield file
                return
            with tempfile.TemporaryFile(prefix="slkv-") as copy:
                shutil.copyfileobj(file, copy)
                yield copy

    def has_file(self, location: str) -> bool:
        """See `Storage`."""
        return self.read_head(location, 0) is not None

    def read_head(self, location: str, limit_bytes: int) -> bytes | None:
        """See `Storage`. A pipe is not opened, because that would wait for a writer, or take its content."""
        if location == STANDARD_STREAM:
            return None
        path = parse_path(location)
        with explain_errors("read", location), contextlib.suppress(FileNotFoundError):
            if path.is_file():
                with path.open("rb") as file:
                    return file.read(limit_bytes)
        return None

    def list_files(self, folder: str) -> list[StoredFile]:
        """See `Storage`."""
        with explain_errors("list", folder):
            try:
                entries = list(os.scandir(parse_path(folder)))
            except FileNotFoundError as error:
                raise CommandFailed(f"the folder {folder} does not exist", ExitStatus.NOT_FOUND) from error
            return [file for entry in entries if (file := _describe_file(entry))]

    def delete(self, location: str) -> None:
        """See `Storage`."""
        with explain_errors("delete", location):
            parse_path(location).unlink(missing_ok=True)


def _describe_file(entry: os.DirEntry[str]) -> StoredFile | None:
    """Return None if the entry is gone, or is neither a regular file nor a link to one."""
    try:
        found = entry.stat()
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ESTALE):
            return None
        raise
    if not stat.S_ISREG(found.st_mode):
        return None
    try:
        return StoredFile(entry.name, found.st_size, datetime.fromtimestamp(found.st_mtime, UTC))
    except (OverflowError, ValueError):
        return StoredFile(entry.name, found.st_size, None)


def _may_be_planted(path: Path) -> bool:
    """Return True for a stranger's file in a folder such as /tmp. Linux's `protected_regular` has the same rule."""
    if not path.is_file():
        return False
    folder, shared = path.parent.stat(), stat.S_ISVTX | stat.S_IWOTH
    return folder.st_mode & shared == shared and path.lstat().st_uid not in (os.geteuid(), folder.st_uid)


def _remove_abandoned(folder: Path, *, now: float) -> None:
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
