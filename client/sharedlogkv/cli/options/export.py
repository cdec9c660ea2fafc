"""The command that writes the keys of a prefix to files."""

from typing import Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options import scopes
from sharedlogkv.cli.options.command import Command, Parser
from sharedlogkv.cli.options.reads import ReadArguments, add_read_options
from sharedlogkv.cli.options.sources import EXPORT_FORMATS
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.records import Handler


class ExportArguments(ReadArguments):
    """The arguments of `export`."""

    target: str
    prefix: bytes | None
    format: str | None
    at: Point | None
    prune: bool
    yes: bool
    dry_run: bool


def _add_export(command: Parser) -> None:
    add = command.add_argument
    summary = (
        "a folder, a .json or .env file, or `-` for standard output; only you may read new files; in a folder, a key "
        "that can't be a file's name gets an escaped one, which ends with .slkv-key"
    )
    add("target", metavar="TARGET", type=types.parse_location, help=summary)
    scopes.add_prefix(command, summary="the keys below it; `app` means `app/` (default: all keys)")
    add("--format", **types.one_of(*EXPORT_FORMATS), help="default: by the target's name, and json for `-`")
    add("--at", **scopes.POINT, help=f"export a past state: {scopes.POINT_FORMS}")
    add_read_options(command)
    add("--prune", action="store_true", help="delete the folder's other files, except for .git and backups")
    add = command.add_mutually_exclusive_group().add_argument
    add("-y", "--yes", action="store_true", help="replace and delete files without asking")
    add("--dry-run", action="store_true", help="only show which files would be replaced or deleted")


COMMANDS: Final = (
    Command(
        "export",
        "write the keys of a prefix to a folder or a file",
        Handler("transfer.export_command:run_export"),
        ExportArguments,
        _add_export,
    ),
)
