"""Finds and verifies the file of a rescue."""

import tempfile
from datetime import UTC, datetime
from pathlib import Path

from sharedlogkv.cli.backup.age_keys import AgeKeys, NoIdentity
from sharedlogkv.cli.backup.file_format import BackupReader
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.restore import verify_file
from sharedlogkv.cli.backup.storage import LocalStorage
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.rescue.encryption import EncryptionChange
from sharedlogkv.cli.plugin.rescue.file_key import ENTRY
from sharedlogkv.cli.plugin.rescue.plan import RescueFile, refuse
from sharedlogkv.cli.plugin.rescue.progress import Progress, describe_content
from sharedlogkv.inputs.typed import parse_path


def locate(path: str) -> Location:
    """Return the location of a rescue's file."""
    return Location(LocalStorage(), path)


def read_header(path: str) -> Header | None:
    """Return the first line of a rescue's file; None if there is no file."""
    if not Path(path).is_file():
        return None
    with LocalStorage().open(path) as content:
        return BackupReader(content, path).header


def find_file(progress: Progress, option: str | None, encryption: EncryptionChange) -> RescueFile:
    """Return the file that `--file` names, or else an interrupted rescue's file, or else a new one.

    Raises:
        CommandFailed: the file is not of this rescue, can't be created, or is missing after the switch.
    """
    own_secret = f"{progress.manifest['metadata']['name']}-rescue-key"
    secret = own_secret if encryption.was_encrypted or encryption.key else ""
    try:
        path = _choose_path(progress, option, ending=".slkv.age" if secret else ".slkv.gz")
        if (header := read_header(str(path))) is not None:
            _require_own(progress, str(path), header)
            return RescueFile(str(path), header, own_secret if header.is_encrypted else secret)
        if progress.has_switched:
            where = f", which was saved as {progress.request.file}" if progress.request else ""
            raise refuse(f"the old pods are replaced, and the data is in the rescue's file{where}; name it with --file")
        if path.exists():
            raise CommandFailed(f"{path} is no regular file; name another one with --file", ExitStatus.USAGE)
        tempfile.TemporaryFile(dir=next(each for each in path.parents if each.exists())).close()
    except OSError as error:
        problem = f"can't write to {option or 'the current folder'}: {error.strerror}"
        raise CommandFailed(f"{problem}; name another place with --file") from error
    return RescueFile(str(path), secret=secret)


def verify_earlier_file(progress: Progress, file: RescueFile, keys: AgeKeys) -> None:
    """Raise `CommandFailed` if the file exists, and can't be read to its end."""
    if file.header is None:
        return
    try:
        verify_file(locate(file.path), keys=keys)
    except NoIdentity as error:
        advice = f"give its entry '{ENTRY}' that key, or the private key of one of spec.backup.recipients"
        if not (progress.has_switched or progress.awaits_data):
            advice += "; or save the replicas again, to a new --file"
        raise CommandFailed(f"the Secret {file.secret} lacks the key of {file.path}; {advice}", error.status) from error


def _require_own(progress: Progress, path: str, header: Header) -> None:
    request, metadata = progress.request, progress.get("metadata")
    is_own = header.store_name.split("/")[-2:] == [metadata["namespace"], metadata["name"]]
    if request is None:
        is_own = is_own and progress.has_switched
    else:
        is_unrecorded = is_own and request.file == path and not progress.has_switched
        is_own = is_unrecorded or request.content == describe_content(header)
    if not is_own:
        wanted = f"the one of {request.content}" if request and progress.has_switched else "a new one"
        raise refuse(f"{path} exists, and is not the file of this rescue; name {wanted} with --file")


def _choose_path(progress: Progress, option: str | None, *, ending: str) -> Path:
    given = parse_path(option or ".").resolve()
    if option is not None and not (option.endswith("/") or given.is_dir()):
        return given
    if progress.request is not None and progress.request.file:
        earlier = Path(progress.request.file)
        for path in [given / earlier.name] if option else [given / earlier.name, earlier]:
            if path.is_file():
                return path
    metadata = progress.manifest["metadata"]
    return given / f"{metadata['namespace']}.{metadata['name']}-rescue-{datetime.now(UTC):%Y%m%dT%H%M%SZ}{ending}"
