"""The commands that show a plan and ask before they write."""

import argparse
from collections.abc import Sequence
from typing import Final

from sharedlogkv.cli.options import scopes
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


COMMANDS: Final = (
    Command("undo", "put back the values that keys had earlier", "undo.command:undo", _add_undo, _finish_undo),
)
