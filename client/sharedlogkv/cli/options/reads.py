"""The options that the commands which read keys share."""

from typing import Literal

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options.command import Parser
from sharedlogkv.cli.records import Arguments


class ReadArguments(Arguments):
    """The arguments of all commands that read. Only those that read a past state have `accept_doubt`."""

    consistency: Literal["eventual", "bounded", "linearizable"] | None
    accept_doubt: bool = False


def add_read_options(command: Parser, *, reads_states: bool = True) -> None:
    """Add the options of `ReadArguments`. `reads_states` is False for a command that shows only changes."""
    summary = "default: linearizable, or the store's default if it is read-only"
    command.add_argument("--consistency", **types.one_of("eventual", "bounded", "linearizable"), help=summary)
    if reads_states:
        add_accept_doubt(command)


def add_accept_doubt(command: Parser) -> None:
    """Add the option of all commands that read a past state."""
    summary = "use a past state even if it may lack keys, as after Kafka has lost data; deletes nothing that it lacks"
    command.add_argument("--accept-doubt", action="store_true", help=summary)
