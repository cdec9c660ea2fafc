"""The commands that show a plan and ask before they write."""

import argparse
from collections.abc import Sequence
from typing import Final

from sharedlogkv.cli.options import scopes, sources
from sharedlogkv.cli.options.command import Command, Parser, UsageError
from sharedlogkv.cli.options.scopes import POINT, POINT_FORMS


def _add_plan(command: Parser) -> None:
    command.add_argument("--keys-only", action="store_true", help="show no values in the plan, as for a public log")
    add = command.add_mutually_exclusive_group().add_argument
    add("-y", "--yes", action="store_true", help="carry out the plan without asking")
    add("--dry-run", action="store_true", help="only show the plan, with all its keys")


def _add_undo(command: Parser) -> None:
    scopes.add_scope(command, summary="the key", changes_keys=True)
    add = command.add_argument
    add("--all", action="store_true", help="all keys")
    add("--to", **POINT, required=True, help=f"the state to return to: {POINT_FORMS}")
    add("--until", **POINT, help="undo only the changes up to this moment or revision")
    add("--with-leases", action="store_true", help="also undo keys with leases, except for locks and elections")
    add("--allow-empty", action="store_true", help="return even to a time at which the store had no keys")
    _add_plan(command)


def _finish_undo(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    if arguments.all == bool(arguments.scope.name) or not arguments.scope.is_prefix:
        raise UsageError("name either a --prefix or --all")


def _add_import(command: Parser) -> None:
    sources.add_source(command)
    scopes.add_prefix(command, summary="the keys go below it; `app` means `app/`")
    add = command.add_argument
    add("--all", action="store_true", help="in place of --prefix: the source's names are the whole keys")
    add("--prune", action="store_true", help="delete the keys below the prefix that the source lacks")
    add("--with-leases", action="store_true", help="also overwrite and prune keys with leases, except for locks")
    _add_plan(command)


def _finish_import(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    if arguments.all == (arguments.prefix is not None):
        raise UsageError("name either the --prefix below which the keys go, or --all to take their names as they are")


COMMANDS: Final = (
    Command(
        "import",
        "load a folder, a file or a backup into a prefix; writes only what differs",
        "transfer.import_command:run_import",
        _add_import,
        _finish_import,
    ),
    Command("undo", "put back the values that keys had earlier", "undo.command:undo", _add_undo, _finish_undo),
)
