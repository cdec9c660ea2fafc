"""The commands that run another program."""

import argparse
from collections.abc import Sequence
from typing import Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options import scopes
from sharedlogkv.cli.options.command import Command, Parser, UsageError

LOCK_TTL_SECONDS: Final = 15


def _add_lock(command: Parser) -> None:
    scopes.add_key(command, metavar="NAME", summary="the lock's keys begin with NAME/lock-")
    add = command.add_argument
    summary = "after `--`: the command and its arguments (default: hold the lock until interrupted)"
    add("program", metavar="COMMAND", nargs="*", default=[], help=summary)
    summary = "give up after this time, with status 9; 0 tries once (default: no limit)"
    add("--wait", dest="wait_seconds", metavar="DURATION", type=types.parse_duration, help=summary)
    summary = "free the lock this long after a crash (default: %(default)ss)"
    add("--ttl", dest="ttl_seconds", metavar="TTL", type=types.parse_ttl, default=LOCK_TTL_SECONDS, help=summary)


def _find_program(arguments: argparse.Namespace, words: Sequence[str]) -> None:
    """Take the words after the first `--` as the program. argparse may drop a later `--`, which belongs to it."""
    program = words[words.index("--") + 1 :] if "--" in words else []
    is_complete = [word for word in program if word != "--"] == [word for word in arguments.program if word != "--"]
    if not is_complete or ("--" in words and not program):
        raise UsageError("write the command after the name and `--`: lock NAME -- COMMAND")
    arguments.program = program


COMMANDS: Final = (
    Command("lock", "run a command while holding a lock", "lock:run_with_lock", _add_lock, _find_program),
)
