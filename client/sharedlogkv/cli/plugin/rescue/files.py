"""Finds and verifies the file of a rescue."""

import tempfile
from datetime import UTC, datetime
from pathlib import Path

from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.restore import verify_file
from sharedlogkv.cli.backup.storage import LocalStorage
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.rescue.plan import RescueFile
from sharedlogkv.cli.plugin.rescue.progress import Progress
from sharedlogkv.inputs.typed import parse_path


def locate(path: str) -> Location:
    """Return the location of a rescue's file."""
    return Location(LocalStorage(), path)


def find_file(progress: Progress, option: str | None) -> RescueFile:
    """Return the file that `--file` names, or else an interrupted rescue's file, or else a new one.

    Raises:
        CommandFailed: the file exists and is no whole backup, or it can't be created.
    """
    try:
        path = _choose_path(progress, option)
        if path.is_file():
            return RescueFile(str(path), verify_file(locate(str(path))).header)
        if path.exists():
            raise CommandFailed(f"{path} is no regular file; name another one with --file", ExitStatus.USAGE)
        tempfile.TemporaryFile(dir=next(each for each in path.parents if each.exists())).close()
    except OSError as error:
        problem = f"can't write to {option or 'the current folder'}: {error.strerror}"
        raise CommandFailed(f"{problem}; name another place with --file") from error
    return RescueFile(str(path))


def _choose_path(progress: Progress, option: str | None) -> Path:
    given = parse_path(option or ".").resolve()
    if option is not None and not (option.endswith("/") or given.is_dir()):
        return given
    if progress.request is not None and progress.request.file:
        earlier = Path(progress.request.file)
        for path in [given / earlier.name] if option else [given / earlier.name, earlier]:
            if path.is_file():
                return path
    metadata = progress.manifest["metadata"]
    return given / f"{metadata['namespace']}.{metadata['name']}-rescue-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.slkv.gz"
