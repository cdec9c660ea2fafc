"""The commands that show a plan and ask before they write."""

import argparse
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options import scopes, sources
from sharedlogkv.cli.options.command import Command, Parser, UsageError
from sharedlogkv.cli.options.reads import add_accept_doubt
from sharedlogkv.cli.options.scopes import POINT, POINT_FORMS
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.records import Arguments, Handler
from sharedlogkv.cli.revisions import Revisions, parse_revisions
from sharedlogkv.cli.scope import Scope


class PlanArguments(Arguments):
    """The arguments that `import` and `undo` share."""

    keys_only: bool
    yes: bool
    dry_run: bool
    with_leases: bool
    max_deletions: int | None


def _add_plan(command: Parser) -> None:
    command.add_argument("--keys-only", action="store_true", help="show no values in the plan, as for a public log")
    summary = "write nothing if the plan deletes more than N keys"
    command.add_argument("--max-deletions", metavar="N", type=types.parse_number, help=summary)
    add = command.add_mutually_exclusive_group().add_argument
    add("-y", "--yes", action="store_true", help="carry out the plan without asking")
    add("--dry-run", action="store_true", help="only show the plan, with all its keys")


class UndoArguments(PlanArguments):
    """The arguments of `undo`."""

    scope: Scope
    to: Point | None
    until: Point | None
    user: str | None
    revision: Revisions | datetime | None
    allow_empty: bool
    accept_doubt: bool


def _add_undo(command: Parser) -> None:
    scopes.add_scope(command, summary="one key; alone, it takes back the key's last change", changes_keys=True)
    add = command.add_argument
    add("--all", action="store_true", help="all keys")
    add("--to", **POINT, help=f"the state to return to: {POINT_FORMS}")
    add("--until", **POINT, help="undo only the changes up to this moment or revision")
    add("--user", metavar="NAME", type=types.parse_user, help="undo only this user's changes since --to; others' stay")
    summary = "undo only these revisions, such as 7 or 7..9,12, or the last change up to this moment"
    add("--revision", **POINT | {"type": lambda text: parse_revisions(text) or POINT["type"](text)}, help=summary)
    add("--with-leases", action="store_true", help="also change the leases of keys, and bring released keys back")
    add("--allow-empty", action="store_true", help="return even to a moment before the store began")
    add_accept_doubt(command)
    _add_plan(command)


def _finish_undo(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    scope, has_to = arguments.scope, arguments.to is not None
    if arguments.all and scope.name:
        raise UsageError("name either a key, a --prefix or --all")
    if arguments.revision is not None:
        if has_to or arguments.until is not None or arguments.user is not None:
            raise UsageError(
                "--revision takes back only the named revisions; --to, --until and --user do not go with it"
            )
    elif not has_to and (arguments.user is not None or arguments.until is not None):
        raise UsageError("--user and --until need --to, such as --to 10m")
    elif not scope.name and not arguments.all and arguments.user is None:
        raise UsageError("name a key, a --prefix, --all, a --revision or a --user")
    elif not has_to and scope.is_prefix:
        raise UsageError("several keys need --to or --revision; `history` shows their changes")


class ImportArguments(PlanArguments, sources.SourceArguments):
    """The arguments of `import`. `prefix` is None with `--all`."""

    prefix: bytes | None
    prune: bool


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
        Handler("transfer.import_command:run_import"),
        ImportArguments,
        _add_import,
        _finish_import,
    ),
    Command(
        "undo",
        "take back the changes of a key, a prefix, a revision or a user",
        Handler("undo.command:undo"),
        UndoArguments,
        _add_undo,
        _finish_undo,
    ),
)
