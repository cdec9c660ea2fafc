"""The result of `backup`, `restore` and `--verify`."""

import contextlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.replaced_files import keep_copy
from sharedlogkv.cli.backup.storage import LocalStorage
from sharedlogkv.cli.backup.store_data import recognise_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.backups import LocationArguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text, format_count, format_size, shorten
from sharedlogkv.inputs.typed import parse_path

_WARNINGS: Final = 5
_WARNING_CHARACTERS: Final = 400
"""Limits of the warnings in the result, because Kubernetes keeps only 4 KiB of it."""


@dataclass(frozen=True, slots=True)
class Summary:
    """A whole backup.

    Attributes:
        location: the path or URL.
        header: the first line.
        totals: the number of entries, by the kind of their pages.
        size_bytes: the size of the file.
        deleted: the number of expired backups that were deleted after it.
        warnings: all that the user should know about the folder, or about the restored users.
        retention_status: not OK if the storage has refused a step of the retention.
    """

    location: str
    header: Header
    totals: Mapping[str, int]
    size_bytes: int
    deleted: int = 0
    warnings: Sequence[str] = ()
    retention_status: ExitStatus = ExitStatus.OK

    def show(self, verb: str, arguments: LocationArguments, *, is_output_taken: bool = False) -> None:
        """Print the summary, and write it to `--result-file`. If the backup takes the output, it becomes a note."""
        header, keys, leases = self.header, self.totals["items"], self.totals["leases"]
        document: dict[str, Any] = {"location": self.location, "revision": header.revision, "time": header.time}
        document |= {"keys": keys, "leases": leases, "sizeBytes": self.size_bytes, "store": header.store or None}
        document |= {**header.build_consistency_json(), **header.build_encryption_json()}
        warnings = [*self._warn_of_missing_accounts(), *self.warnings]
        if header.is_unproven:
            warnings.insert(0, "the backup is of a past state that may lack keys")
        if header.eventual is not None and header.is_complete:
            streams.note(header.eventual.describe())
        elif header.eventual is not None:
            warnings.insert(0, header.eventual.describe())
        shortened = [shorten(each, _WARNING_CHARACTERS) for each in [*plain_data.warnings, *warnings][:_WARNINGS]]
        document |= {"deleted": self.deleted, "warnings": shortened}
        content = f"{format_count(keys, 'key')} and {format_count(leases, 'lease')} of revision {header.revision}"
        if header.accounts is not None:
            users, roles = self.totals["users"], self.totals["roles"]
            document |= {"users": users, "roles": roles}
            content += f", {format_count(users, 'user')} and {format_count(roles, 'role')}"
        size = format_size(self.size_bytes) + (", encrypted" if header.is_encrypted else "")
        line = f"{verb} {content}: {self.location} ({size}, {header.time})"
        for warning in warnings:
            streams.note(warning)
        show_result(document, line, arguments, is_output_taken=is_output_taken)

    def _warn_of_missing_accounts(self) -> list[str]:
        accounts = self.header.accounts
        if accounts is None or not accounts.missing_because:
            return []
        content = f"{format_count(accounts.users, 'user')} and {format_count(accounts.roles, 'role')}"
        return [f"the backup lacks the store's {content} from etcd's API: {accounts.missing_because}"]


def show_result(
    document: Mapping[str, Any], line: str, arguments: LocationArguments, *, is_output_taken: bool = False
) -> None:
    """Print a result as `line` or as `document`, and write the document to `--result-file`."""
    if is_output_taken:
        streams.note(line)
    elif arguments.output == "json":
        streams.write_json(dict(document))
    else:
        streams.write_lines([escape_text(line)])
    if arguments.result_file is not None:
        check_result_file(arguments)  # it may be the new backup itself
        _write_result(arguments.result_file, document)


def _write_result(path: str, document: Mapping[str, Any]) -> None:
    """Write into the file itself, because the caller may hold it open. So it also keeps its readers."""
    beginning, head = b'{"location"', None
    with contextlib.suppress(CommandFailed):
        head = LocalStorage().read_head(path, len(beginning))
    if head and head != beginning and not path.startswith(("/dev/", "/proc/")):
        streams.note(keep_copy(Location(LocalStorage(), path), "was no result"))
    try:
        parse_path(path).write_text(json.dumps(document) + "\n")
    except OSError as error:
        raise CommandFailed(f"can't write {path}: {error.strerror}") from error


def check_result_file(arguments: LocationArguments) -> None:
    """Raise `CommandFailed` if `--result-file` would replace a backup or the log of a store."""
    if (path := arguments.result_file) is not None and (kind := recognise_data(parse_path(path))):
        raise CommandFailed(
            f"--result-file would replace {path}, which is {kind.value}; name another", ExitStatus.USAGE
        )
