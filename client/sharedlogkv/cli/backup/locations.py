"""The location that a user names: its storage, and in a folder the names and the retention of backups."""

import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.cli.backup.storage import STANDARD_STREAM, LocalStorage, Storage
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.inputs.typed import parse_path

_TIME_FORMAT: Final = "%Y%m%dT%H%M%SZ"
_NAME: Final = re.compile(r"(?P<time>[0-9]{8}T[0-9]{6}Z)-(?P<revision>[0-9]+)\.slkv\.gz")
_URL: Final = re.compile(r"(?P<scheme>[A-Za-z][A-Za-z0-9+]*)://(?P<bucket>[^/]*)(?P<key>.*)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Location:
    """A file, a pipe or a folder. The `text` of a folder ends with `/`."""

    storage: Storage
    text: str

    @property
    def is_folder(self) -> bool:
        """True if the backups in it have names by `build_name`."""
        return self.text.endswith("/")

    @property
    def is_standard_output(self) -> bool:
        """True for `-`, and for another name of the command's output, such as /dev/stdout."""
        try:
            return self.text == STANDARD_STREAM or os.path.samestat(parse_path(self.text).stat(), os.fstat(1))
        except OSError:
            return False

    def find_newest(self) -> str:
        """Return the location of the newest backup in a folder, or else this location."""
        if not self.is_folder:
            return self.text
        names = sort_backups(file.name for file in self.storage.list_files(self.text))
        if not names:
            raise CommandFailed(f"the folder {self.text} has no backup; name another folder, or a file")
        return self.text + names[0]


def parse_location(text: str, *, timeout_seconds: float) -> Location:
    """Return the location of a path, `-` or an `s3://` URL. A bucket and an existing folder need no final `/`."""
    url = _URL.fullmatch(text)
    if url is None:
        is_folder = text != STANDARD_STREAM and parse_path(text).is_dir()
        return Location(LocalStorage(), text.rstrip("/") + "/" if is_folder else text)
    if url["scheme"].lower() != "s3" or not url["bucket"]:
        raise CommandFailed(f"{text} is neither a path nor a URL of the form s3://BUCKET/KEY", ExitStatus.USAGE)
    try:
        from sharedlogkv.cli.backup.s3 import S3Storage  # noqa: PLC0415 -- the client alone does not install boto3
    except ModuleNotFoundError as error:
        raise CommandFailed("s3:// needs boto3; install it with `pip install boto3`") from error
    return Location(S3Storage(timeout_seconds=timeout_seconds), f"s3://{url['bucket']}{url['key'] or '/'}")


def build_name(moment: datetime, revision: int) -> str:
    """Return the name of a new backup in a folder."""
    return f"{moment.astimezone(UTC).strftime(_TIME_FORMAT)}-{revision}.slkv.gz"


def sort_backups(names: Iterable[str]) -> list[str]:
    """Return the names that `build_name` has made, the newest first."""
    matches = [match for name in names if (match := _NAME.fullmatch(name))]
    return [match[0] for match in sorted(matches, key=lambda each: (each["time"], int(each["revision"])), reverse=True)]


def find_newest_revision(names: Iterable[str]) -> int:
    """Return the revision of the newest backup; 0 if there is none."""
    newest = sort_backups(names)[:1]
    return int(newest[0].partition("-")[2].partition(".")[0]) if newest else 0


def select_expired(
    names: Iterable[str], *, new_name: str, keep_count: int | None, keep_since: datetime | None
) -> list[str]:
    """Return the backups that neither rule keeps. The new backup always stays, and counts as the first."""
    older = [name for name in sort_backups(names) if name != new_name][(keep_count or 1) - 1 :]
    oldest_name = None if keep_since is None else build_name(keep_since, 0)
    return [name for name in older if oldest_name is None or name < oldest_name]
