"""Finds, verifies and encrypts the file of a rescue."""

import tempfile
from datetime import UTC, datetime
from pathlib import Path

from sharedlogkv.cli.backup.age_keys import AgeKeys, NoIdentity
from sharedlogkv.cli.backup.file_format import BackupReader, open_writer
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.restore import verify_file
from sharedlogkv.cli.backup.storage import LocalStorage
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.rescue.encryption import EncryptionChange
from sharedlogkv.cli.plugin.rescue.file_key import ENTRY
from sharedlogkv.cli.plugin.rescue.plan import RescueFile
from sharedlogkv.cli.plugin.rescue.progress import Progress
from sharedlogkv.inputs.typed import parse_path


def locate(path: str) -> Location:
    """Return the location of a rescue's file."""
    return Location(LocalStorage(), path)


def read_header(path: str) -> Header | None:
    """Return the first line of a rescue's file, or None if there is no such file."""
    if not Path(path).is_file():
        return None
    with LocalStorage().open(path) as content:
        return BackupReader(content, path).header


def find_file(progress: Progress, option: str | None, encryption: EncryptionChange) -> RescueFile:
    """Return the file that `--file` names, or else an interrupted rescue's file, or else a new one.

    Raises:
        CommandFailed: the file exists and is no backup, or it can't be created.
    """
    secret = progress.file_secret if encryption.was_encrypted or encryption.key else ""
    try:
        path = _choose_path(progress, option, ending=".slkv.age" if secret else ".slkv.gz")
        if header := read_header(str(path)):
            return RescueFile(str(path), header, progress.file_secret if header.is_encrypted else secret)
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


def encrypt_plain_file(file: RescueFile, keys: AgeKeys) -> None:
    """Replace a plain file that was saved before the spec got `encryption`."""
    if not file.secret or file.header is None or file.header.is_encrypted:
        return
    storage = LocalStorage()
    with (
        storage.open(file.path) as content,
        BackupReader(content, file.path).decrypt(keys.identities) as reader,  # another command may have been faster
        storage.create(file.path) as write,
        open_writer(write, reader.header, keys.recipients) as writer,
    ):
        for kind, page in reader.read_pages():
            writer.add_page(kind, page)
        writer.finish()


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
