"""The commands that show changes: `watch`, `history` and `diff`."""

from typing import Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options import scopes
from sharedlogkv.cli.options.command import Command, Parser
from sharedlogkv.cli.options.keys import add_consistency
from sharedlogkv.cli.options.scopes import POINT, POINT_FORMS


def _add_changes(command: Parser) -> None:
    scopes.add_scope(command, summary="default: all keys")
    scopes.let_store_follow_prefix(command)
    summary = "begin after this revision"
    command.add_argument("--from", dest="after", metavar="REVISION", type=types.parse_number, help=summary)
    add_consistency(command)


def _add_watch(command: Parser) -> None:
    _add_changes(command)
    command.add_argument("--previous", action="store_true", help="also print the value before each change")
    command.add_argument("--count", metavar="N", type=types.parse_positive, help="end after N revisions with changes")


def _add_diff(command: Parser) -> None:
    scopes.add_scope(command, summary="default: all keys")
    command.add_argument("--from", dest="first", **POINT, required=True, help=f"the earlier state: {POINT_FORMS}")
    command.add_argument("--to", dest="second", **POINT, help="the later state (default: the present)")


COMMANDS: Final = (
    Command("watch", "print changes as they happen", "changes:watch", _add_watch),
    Command("history", "print the past changes that the store remembers", "changes:show_history", _add_changes),
    Command("diff", "show how keys differ between two moments or revisions", "past.differences:show_diff", _add_diff),
)
