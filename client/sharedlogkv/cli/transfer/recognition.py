"""Tells the format of a source by its content and its name, and that of a target by its name."""

import os
import re
import tomllib
from pathlib import Path, PurePath
from typing import IO, Final

from sharedlogkv.cli.backup.age_keys import AGE_FILE_START
from sharedlogkv.cli.backup.file_format import HEAD_BYTES
from sharedlogkv.cli.backup.header import FORMAT
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration import snapshot_file
from sharedlogkv.cli.transfer.collector import BadSource
from sharedlogkv.cli.transfer.formats.env import ASSIGNMENT
from sharedlogkv.cli.transfer.formats.text import read_head
from sharedlogkv.inputs.typed import parse_path

_ENV_NAME: Final = re.compile(r"\.env([._-].*)?|.*\.env|.*\.env\.[^.]*", re.IGNORECASE)
_SUFFIXES: Final = {".json": "json", ".yaml": "yaml", ".yml": "yaml", ".toml": "toml", ".properties": "properties"}
_OTHER_SUFFIXES: Final = frozenset({".ini", ".xml", ".hcl", ".conf", ".cfg"})
"""Some of these look like `.env` files, but have other rules for quotes, comments and escapes."""
_FILE_SUFFIXES: Final = frozenset({".txt", ".csv", ".jsonl", ".gz", ".tgz", ".tar", ".zip", ".slkv", ".db"})
_BACKUP_NAME: Final = re.compile(r"[^.].*\.slkv(\.gz|\.age)?")
_BACKUP_START: Final = re.compile(rb'\x1f\x8b|\{\s*"format":\s*"%s"|SLKVLOG' % FORMAT.encode())
_ARCHIVE: Final = re.compile(rb"PK\x03\x04|\xfd7zXZ|BZh[1-9]1AY|\x28\xb5\x2f\xfd|.{257}ustar", re.DOTALL)
_FIRST_STATEMENT: Final = re.compile(r"(?:\s++|(?:#|//).*+)*+")
_STARTS: Final = {
    "env": ASSIGNMENT,
    "toml": re.compile(r"""\[\[?[\w .\-"']+\][^=]*=|"[^"\n]*"[ \t]*="""),
    "properties": re.compile(r"!(?!!)"),
    "yaml": re.compile(r"""---\s|%YAML|(?:[^\W\d][\w./-]*|[.$][\w.-]+|"[^"\n]*"|'[^'\n]*')[ \t]*:\s"""),
}
"""The first statement of a file whose name says nothing."""
_ERROR_MESSAGE: Final = re.compile(r"(error|fatal|usage|warning): +\w", re.IGNORECASE)
"""The output of a failed program may be valid YAML, and `--prune` would replace all keys with it."""
_ONE_KEY: Final = "to store the file as one key, run `slkv put KEY < FILE`, or import its folder"
_UNKNOWN: Final = f"the format is not known; name it with --format, such as yaml, toml, properties or env; {_ONE_KEY}"


def recognise_name(path: str) -> str | None:
    """Return the format that a file's name says, and `other` for a format that is not supported."""
    name = PurePath(path)
    if name.suffix.lower() in _SUFFIXES:
        return _SUFFIXES[name.suffix.lower()]
    if name.suffix.lower() in _OTHER_SUFFIXES:
        return "other"
    return "env" if _ENV_NAME.fullmatch(name.name) else None


def recognise_target(target: str) -> str:
    """Return the format for an export. A name that does not look like that of a file is a folder."""
    if target.endswith("/") or parse_path(target).is_dir():
        return "folder"
    by_name = recognise_name(target)
    if by_name not in ("json", "env", None) or (by_name is None and PurePath(target).suffix.lower() in _FILE_SUFFIXES):
        advice = "name a .json or .env file, add --format, or end a folder's name with /"
        raise CommandFailed(f"an export can't have the format that the name {target} says; {advice}", ExitStatus.USAGE)
    return by_name or "folder"


def recognise_file(file: IO[bytes], name: str) -> str:
    """Return the format of a file. Raises `BadSource` with a remedy if it has none of the formats."""
    file.seek(0)
    head, by_name = file.read(HEAD_BYTES), recognise_name(name)
    if _BACKUP_START.match(head):
        return "backup"  # its reader knows what to say about a store's log and other gzip files
    if snapshot_file.is_snapshot(head):
        raise BadSource(name, snapshot_file.REMEDY)
    if AGE_FILE_START.match(head):
        raise BadSource(name, "the whole file is encrypted; import the output of `age --decrypt`")
    if _ARCHIVE.match(head):
        raise BadSource(name, "the file is an archive; unpack it, and import its content")
    if by_name == "other":
        raise BadSource(name, _UNKNOWN)
    if by_name in ("yaml", "toml", "properties"):
        return by_name
    text = read_head(file)
    start = _FIRST_STATEMENT.sub("", text, count=1)
    if start.startswith("{"):
        return "json"
    if re.match(r'\[\s*[{\]"]', start) or (by_name == "json" and start.startswith("[")):
        return "consul"
    if by_name is not None:
        return by_name
    if not text.strip():
        raise BadSource(name, "it is empty")
    for format_name, pattern in _STARTS.items():
        if pattern.match(start) and not _ERROR_MESSAGE.match(start):
            return "toml" if _is_toml_with_table(text) else format_name
    raise BadSource(name, _UNKNOWN)


def _is_toml_with_table(text: str) -> bool:
    """Return whether a text is certainly TOML. Before its first table, TOML looks like a `.env` file."""
    try:
        return bool(re.search(r"(?m)^[ \t]*\[", text) and tomllib.loads(text))
    except (ValueError, RecursionError):
        return False


def recognise_folder(path: Path) -> str:
    """Return `backup` for a folder of backups, and else `folder`. Raises `BadSource` if it is a mixture."""
    backup = other = None
    try:
        with os.scandir(path) as entries:
            for entry in entries:
                if _BACKUP_NAME.fullmatch(entry.name) and not entry.is_dir():
                    backup = entry.name
                elif not entry.name.startswith(".") and entry.name != "lost+found":
                    other = entry.name
    except OSError:
        return "folder"  # its reader reports the error
    if backup and other:
        advice = "add --format backup for the newest backup, or --format folder for a key for each file"
        raise BadSource(str(path), f"the folder has backups such as {backup}, but also {other}; {advice}")
    return "backup" if backup else "folder"
