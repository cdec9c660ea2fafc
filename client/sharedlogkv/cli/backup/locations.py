"""The location that a user names, and its storage."""

import os
import re
from dataclasses import dataclass
from typing import Final

from sharedlogkv.cli.backup.storage import STANDARD_STREAM, LocalStorage, Storage
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal import streams
from sharedlogkv.inputs.typed import parse_path

_URL: Final = re.compile(r"(?P<scheme>[A-Za-z][A-Za-z0-9+]*)://(?P<bucket>[^/]*)(?P<key>.*)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Location:
    """A file, a pipe or a folder. The `text` of a folder ends with `/`."""

    storage: Storage
    text: str

    @property
    def is_folder(self) -> bool:
        """True if each new backup gets a name of its own in it."""
        return self.text.endswith("/")

    @property
    def is_local(self) -> bool:
        """False for an object storage."""
        return isinstance(self.storage, LocalStorage)

    @property
    def is_standard_output(self) -> bool:
        """True for `-`, and for another name of the command's output, such as /dev/stdout."""
        try:
            return self.text == STANDARD_STREAM or os.path.samestat(parse_path(self.text).stat(), os.fstat(1))
        except OSError:
            return False


def parse_location(text: str, *, timeout_seconds: float, expects_folder: bool = False) -> Location:
    """Return the location of a path, `-` or an `s3://` URL. A bucket and an existing folder need no final `/`.

    In an object storage, a folder exists if it has files. With `expects_folder`, it need not have any.
    """
    url = _URL.fullmatch(text)
    if url is None:
        is_folder = text != STANDARD_STREAM and parse_path(text).is_dir()
        return Location(LocalStorage(), text.rstrip("/") + "/" if is_folder else text)
    if url["scheme"].lower() != "s3" or not url["bucket"]:
        shown = f"{url['scheme']}://..."  # the rest may have a password
        raise CommandFailed(f"{shown} is neither a path nor a URL of the form s3://BUCKET/KEY", ExitStatus.USAGE)
    try:
        from sharedlogkv.cli.backup.s3 import S3Storage  # noqa: PLC0415 -- the client alone does not install boto3
    except ModuleNotFoundError as error:
        raise CommandFailed("s3:// needs boto3; install it with `pip install boto3`") from error
    storage, text = S3Storage(timeout_seconds=timeout_seconds), f"s3://{url['bucket']}{url['key'] or '/'}"
    if text.endswith(("/", ".gz", ".slkv.age")):
        return Location(storage, text)
    return Location(storage, f"{text}/" if _is_folder(storage, text, expects_folder=expects_folder) else text)


def parse_backup_source(text: str, *, timeout_seconds: float, chooses: bool, expects_folder: bool = False) -> Location:
    """Return the location from which a command reads a backup. `chooses` is True with `--store` or `--before`."""
    source = parse_location(text, timeout_seconds=timeout_seconds, expects_folder=chooses or expects_folder)
    if chooses and not source.is_folder:
        raise CommandFailed("--store and --before choose among the backups of a folder; name one", ExitStatus.USAGE)
    return source


def _is_folder(storage: Storage, url: str, *, expects_folder: bool) -> bool:
    try:
        is_folder = expects_folder or bool(storage.list_files(f"{url}/"))
        is_object = is_folder and storage.has_file(url)
    except CommandFailed as error:
        if error.status is not ExitStatus.ACCESS_DENIED:
            raise
        return expects_folder
    if is_object and not expects_folder:
        streams.note(f"warning: {url} is both an object and a folder; taking the object, because no / follows")
    return is_folder and not is_object
