"""The source of an import: its format is recognised, and all its keys are read and checked before any is written."""

import contextlib
import os
from collections.abc import Iterator, Set
from dataclasses import dataclass
from typing import IO, Final

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.backup.age_keys import read_age_keys
from sharedlogkv.cli.backup.file_format import BackupReader
from sharedlogkv.cli.backup.folder import read_folder as read_backups
from sharedlogkv.cli.backup.locations import parse_backup_source
from sharedlogkv.cli.backup.storage import STANDARD_STREAM
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.sources import SourceArguments
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import count_progress
from sharedlogkv.cli.transfer.collector import BadSource, Collector
from sharedlogkv.cli.transfer.folders.reader import read_folder
from sharedlogkv.cli.transfer.formats import backup, consul, documents, env
from sharedlogkv.cli.transfer.recognition import recognise_file, recognise_folder, recognise_name
from sharedlogkv.cli.transfer.spool import Spool, open_spool
from sharedlogkv.inputs.typed import parse_path

_DOCUMENT_FORMATS: Final = ("json", "yaml", "toml", "properties")
_PLACEHOLDERS: Final = frozenset({b".gitkeep", b".keep", b".gitignore", b".DS_Store", b"Thumbs.db", b"desktop.ini"})
"""Git holds no empty folder without such a file, and file managers add their own."""


@dataclass(frozen=True)
class Source:
    """The keys that an import is to write.

    Attributes:
        name: the source for a message.
        format: one of `IMPORT_FORMATS`.
        scope: covers all keys. Compare and prune this scope, and not the prefix that the user typed.
        is_secret: True if no value may be shown.
        faults: the number of files that are left out for their wrong content.
        may_lack_keys: True if the absence of a key proves nothing.
        encrypted_source: the result of `Header.name_encrypted_source` for a backup; otherwise empty.
    """

    name: str
    format: str
    scope: Scope
    _keys: Spool
    _left_out: Spool
    is_secret: bool
    faults: int
    may_lack_keys: bool
    encrypted_source: str = ""

    @property
    def count(self) -> int:
        """The number of keys."""
        return len(self._keys)

    @property
    def is_empty(self) -> bool:
        """True if there is no key, or only the files that an emptied folder still has."""
        names = (key.removeprefix(self.scope.name).rpartition(b"/")[2] for key, _ in self.read_items())
        return all(name in _PLACEHOLDERS for name in names)

    def read_items(self) -> Iterator[tuple[bytes, bytes]]:
        """Return the whole keys with their values, in the order of the keys. Each call begins anew."""
        return self._keys.read_items()

    def describe_origin(self, key: bytes) -> str:
        """Return the file, and perhaps the line, that one of the keys came from."""
        return self._keys.get(key)[1]

    def is_left_out(self, key: bytes) -> bool:
        """Return whether the source may have this key without giving it, as behind a link. Such a key is not pruned."""
        if self.may_lack_keys or not self._left_out:
            return self.may_lack_keys
        folders = (key[: at + 1] for at, byte in enumerate(key) if byte == ord("/"))
        return key in self._left_out or any(each in self._left_out and self._left_out.get(each)[0] for each in folders)


@contextlib.contextmanager
def open_source(
    arguments: SourceArguments, prefix: bytes, *, store_name: str = "", layout: Set[bytes] = frozenset()
) -> Iterator[Source]:
    """Read `arguments.source`, and yield its keys below `prefix`.

    Args:
        arguments: those of `slkv import`.
        prefix: as the user typed it; empty for all keys.
        store_name: the name of the store, if it is known. In a folder of backups, its own are preferred.
        layout: the result of `read_former_layout` for the prefix.

    Raises:
        CommandFailed: the source can't be read, or has a fault.
    """
    identities = read_age_keys(arguments, location=arguments.source).identities
    encrypted_source = ""
    with open_spool() as keys, open_spool() as left_out:
        with _open(arguments, store_name) as (name, format_name, file), count_progress() as advance:
            _check_options(arguments, name, format_name)
            collector = Collector(prefix, arguments.from_prefix, keys, left_out, advance)
            if file is None:
                read_folder(parse_path(name), collector, skips_ignored=arguments.skip_ignored)
            elif format_name in _DOCUMENT_FORMATS:
                documents.read(file, name, format_name, collector, arguments, layout)
            elif format_name == "env":
                env.read(file, name, collector, is_certain=bool(arguments.format or recognise_name(name)))
            elif format_name == "consul":
                consul.read(file, name, collector, is_certain=arguments.format is not None)
            else:
                with BackupReader(file, name).decrypt(identities) as reader:
                    encrypted_source = reader.header.name_encrypted_source("the backup")
                    if reader.header.is_encrypted:
                        plain_data.warn_of_copy(encrypted_source, plain_data.TEMPORARY_FILES)
                    backup.read(reader, name, collector, drops_leases=arguments.drop_leases)
        scope = collector.finish()
        collector.show_remarks()
        if collector.from_prefix and not keys and not left_out:
            no_match = Scope(collector.from_prefix, is_prefix=True).describe_no_match(f"in {name}")
            advice = (
                "" if arguments.from_prefix is not None else "; to take keys with another prefix, add --from-prefix"
            )
            raise CommandFailed(no_match + advice, ExitStatus.NOT_FOUND)
        findings = collector.is_secret, collector.faults, collector.may_lack_keys
        yield Source(name, format_name, scope, keys, left_out, *findings, encrypted_source)


@contextlib.contextmanager
def _open(arguments: SourceArguments, store_name: str) -> Iterator[tuple[str, str, IO[bytes] | None]]:
    """Yield the name and the format of the source, and its content unless it is a folder of keys."""
    if arguments.source == STANDARD_STREAM and os.isatty(0):
        raise CommandFailed("name a file or a folder, or redirect the input", ExitStatus.USAGE)
    chooses_backup = arguments.of_store is not None or arguments.before is not None
    location = parse_backup_source(arguments.source, timeout_seconds=arguments.timeout_seconds, chooses=chooses_backup)
    text, format_name = location.text, arguments.format
    if location.is_folder:
        is_backups = chooses_backup or not location.is_local
        format_name = format_name or ("backup" if is_backups else recognise_folder(parse_path(text)))
        if format_name == "folder" and location.is_local and not chooses_backup:
            yield arguments.source, format_name, None
            return
        if format_name != "backup":
            raise BadSource(text, f"this folder can't be read with --format {format_name}")
        text = read_backups(location).choose(store=arguments.of_store, target_name=store_name, before=arguments.before)
    name = "standard input" if text == STANDARD_STREAM else text
    if location.is_local and text != STANDARD_STREAM and _is_device(text):
        raise BadSource(name, "it is a device; name a file or a folder")
    with location.storage.open(text) as file:
        if format_name == "folder":
            raise BadSource(name, "it is not a folder; leave out --format")
        found = format_name or recognise_file(file, name)
        try:
            yield name, found, file
        except BadSource:
            if not format_name and not recognise_name(name) and found in ("env", "yaml", "toml", "properties"):
                streams.note(f"{name} was read as {found}; for another format, add --format env|yaml|toml|properties")
            raise


def _is_device(text: str) -> bool:
    """A device such as /dev/zero has no end."""
    with contextlib.suppress(OSError):
        return parse_path(text).is_char_device() or parse_path(text).is_block_device()
    return False


def _check_options(arguments: SourceArguments, name: str, format_name: str) -> None:
    for option, is_given, formats, purpose in (
        ("--keep-objects", arguments.keep_objects, ("json", "yaml", "toml"), "a JSON object, YAML or TOML"),
        ("--documents", arguments.documents, _DOCUMENT_FORMATS, "YAML, properties or a List of Kubernetes"),
        ("--identity", arguments.identity_files, ("backup",), "a backup"),
        ("--skip-ignored", arguments.skip_ignored, ("folder",), "a folder"),
        ("--drop-leases", arguments.drop_leases, ("backup",), "a backup"),
    ):
        if is_given and format_name not in formats:
            raise BadSource(name, f"{option} is for {purpose}, but the format is {format_name}")
