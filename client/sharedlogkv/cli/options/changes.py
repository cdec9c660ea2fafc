"""The commands that show changes: `watch`, `history` and `diff`."""

import argparse
from collections.abc import Sequence
from typing import Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options import scopes
from sharedlogkv.cli.options.command import Command, Parser, UsageError
from sharedlogkv.cli.options.reads import ReadArguments, add_read_options
from sharedlogkv.cli.options.scopes import POINT, POINT_FORMS
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.records import Handler
from sharedlogkv.cli.scope import Scope


def _add_changes(command: Parser) -> None:
    scopes.add_scope(command, summary="default: all keys")
    scopes.let_store_follow_prefix(command)
    command.add_argument("--from", dest="after", **POINT, help=f"only the changes after this point: {POINT_FORMS}")
    add_read_options(command, reads_states=False)


class HistoryArguments(ReadArguments):
    """The arguments of `history`."""

    scope: Scope
    after: Point | None
    until: Point | None
    user: str | None
    limit: int | None


def _add_history(command: Parser) -> None:
    _add_changes(command)
    command.add_argument("--to", dest="until", **POINT, help="only the changes up to this point")
    command.add_argument("--user", metavar="NAME", type=types.parse_user, help="only the changes of this user")
    summary = "only the N newest changes; like --from, this can spare a large store the scan of its log"
    command.add_argument("--limit", metavar="N", type=types.parse_positive, help=summary)


def _finish_history(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    after, until = arguments.after, arguments.until
    if after is not None and type(after) is type(until) and after > until:
        raise UsageError("--from is later than --to; swap them")


class WatchArguments(ReadArguments):
    """The arguments of `watch`."""

    scope: Scope
    after: Point | None
    previous: bool
    count: int | None


def _add_watch(command: Parser) -> None:
    _add_changes(command)
    command.add_argument("--previous", action="store_true", help="also print the value before each change")
    command.add_argument("--count", metavar="N", type=types.parse_positive, help="end after N revisions with changes")


class DiffArguments(ReadArguments):
    """The arguments of `diff`."""

    scope: Scope
    first: Point
    second: Point | None


def _add_diff(command: Parser) -> None:
    scopes.add_scope(command, summary="default: all keys")
    command.add_argument("--from", dest="first", **POINT, required=True, help=f"the earlier state: {POINT_FORMS}")
    command.add_argument("--to", dest="second", **POINT, help="the later state (default: the present)")
    add_read_options(command)


COMMANDS: Final = (
    Command("watch", "print changes as they happen", Handler("watch:watch"), WatchArguments, _add_watch),
    Command(
        "history",
        "show who changed keys, and when",
        Handler("past.history:show_history"),
        HistoryArguments,
        _add_history,
        _finish_history,
    ),
    Command(
        "diff",
        "show how keys differ between two moments or revisions",
        Handler("past.diff:show_diff"),
        DiffArguments,
        _add_diff,
    ),
)
