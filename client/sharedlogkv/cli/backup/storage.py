"""The places where backups are kept: files and pipes here, and object storage in `s3.py`."""

import contextlib
import os
import shutil
import stat
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import IO, Final, Protocol, TypeAlias

from sharedlogkv.cli import streams
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.inputs.typed import parse_path

STANDARD_STREAM: Final = "-"

Write: TypeAlias = Callable[[bytes], object]


class Storage(Protocol):
    """A kind of storage. A location is a path or a URL. A folder's location ends with `/`."""

    def create(self, location: str) -> AbstractContextManager[Write]:
        """Yield a function that writes the content. It appears at `location` only if the block ends normally."""

    def open(self, location: str) -> AbstractContextManager[IO[bytes]]:
        """Yield the content as a file that can be read more than once."""

    def list_names(self, folder: str) -> list[str]:
        """Return the names of the files in a folder."""

    def delete(self, location: str) -> None:
        """Delete a file."""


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
        with _explain_errors("write", location):
            is_special = path.exists() and not path.is_file()
            with path.open("wb") if is_special else _replace_file(path.resolve()) as file:
                yield file.write

    @contextlib.contextmanager
    def open(self, location: str) -> Iterator[IO[bytes]]:
        """See `Storage`. A pipe is copied to a temporary file."""
        is_stdin = location == STANDARD_STREAM
        if is_stdin and os.isatty(0):
            raise CommandFailed("a backup can't be typed; name a file, or redirect the input", ExitStatus.USAGE)
        with (
            _explain_errors("read", location),
            os.fdopen(0, "rb", closefd=False) if is_stdin else parse_path(location).open("rb") as file,
        ):
            if stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                yield file
                return
            with tempfile.TemporaryFile(prefix="slkv-") as copy:
                shutil.copyfileobj(file, copy)
                yield copy

    def list_names(self, folder: str) -> list[str]:
        """See `Storage`."""
        with _explain_errors("list", folder):
            return [path.name for path in parse_path(folder).iterdir()]

    def delete(self, location: str) -> None:
        """See `Storage`."""
        with _explain_errors("delete", location):
            parse_path(location).unlink(missing_ok=True)


@contextlib.contextmanager
def _replace_file(path: Path) -> Iterator[IO[bytes]]:
    """Yield a new file that replaces `path` once the disk has it."""
    descriptor, partial = tempfile.mkstemp(prefix=f".{path.name}.", suffix=".partial", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            yield file
            file.flush()
            os.fsync(descriptor)
        Path(partial).replace(path)
    finally:
        Path(partial).unlink(missing_ok=True)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


@contextlib.contextmanager
def _explain_errors(verb: str, location: str) -> Iterator[None]:
    try:
        yield
    except BrokenPipeError:
        raise
    except OSError as error:
        raise CommandFailed(f"can't {verb} {location}: {error.strerror or error}") from error
