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
    _add_program(command, form="lock NAME", default=" (default: hold the lock until interrupted)")
    add = command.add_argument
    summary = (
        "for a job that several hosts start every INTERVAL, such as 5m or 1d: one runs it, and the others end silently "
        "with status 0. They do so while the lock is held, and for half of INTERVAL after the job's start"
    )
    add("--cron", dest="cron_seconds", metavar="INTERVAL", type=_parse_interval, help=summary)
    summary = "give up after this time, with status 9; 0 tries once (default: no limit, or 0 with --cron)"
    add("--wait", dest="wait_seconds", metavar="DURATION", type=types.parse_duration, help=summary)
    summary = "free the lock this long after a crash (default: %(default)ss)"
    add("--ttl", dest="ttl_seconds", metavar="TTL", type=types.parse_ttl, default=LOCK_TTL_SECONDS, help=summary)


def _parse_interval(text: str) -> float:
    """Refuse a bare number, which a user of cron may mean as minutes, and cron's own syntax."""
    if not text[:1].isdecimal() or not text[-1:].isalpha() or "*" in text:
        raise argparse.ArgumentTypeError(f"{text!r} must be the shortest time between two runs, such as 5m, 1h or 7d")
    if (seconds := types.parse_duration(text)) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} must be at least 1s")
    return seconds


def _finish_lock(arguments: argparse.Namespace, words: Sequence[str]) -> None:
    _find_program(arguments, words, is_required=arguments.cron_seconds is not None)


def _add_program(command: Parser, *, form: str, default: str = "") -> None:
    summary = f"after `--`: the command and its arguments{default}"
    command.add_argument("program", metavar="COMMAND", nargs="*", default=[], help=summary)
    command.program_hint = f"write the command at the end, after `--`: {form} -- COMMAND"


def _find_program(arguments: argparse.Namespace, words: Sequence[str], *, is_required: bool) -> None:
    """Take the words after the first `--` as the program. argparse may drop a later `--`, which belongs to it."""
    program = words[words.index("--") + 1 :] if "--" in words else []
    is_complete = [word for word in program if word != "--"] == [word for word in arguments.program if word != "--"]
    if not is_complete or (not program and (is_required or "--" in words)):
        raise UsageError(arguments.parser.program_hint)
    arguments.program = program


COMMANDS: Final = (
    Command("lock", "run a command while holding a lock", "lock:run_with_lock", _add_lock, _finish_lock),
)
