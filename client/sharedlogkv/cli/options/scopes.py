"""The ways to name keys and points in the past. They are the same in all commands.

| form | meaning |
|---|---|
| `NAME` | one key; for `ls`, a prefix |
| `--prefix NAME`, `--prefix=NAME`, `NAME --prefix` | all keys that begin with NAME |
| nothing | all keys, where the command allows it |
"""

import argparse
import os
import re
from collections.abc import Sequence
from typing import Any, Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options.command import Parser, UsageError
from sharedlogkv.cli.scope import ALL_KEYS, Scope
from sharedlogkv.cli.terminal.text import unescape_bytes

POINT: Final[dict[str, Any]] = {"metavar": "MOMENT|REVISION", "type": types.parse_past_point}
"""The settings of an option that names a point in the past."""

POINT_FORMS: Final = "a revision, 14:05, 10m (ago), 'yesterday 2pm', or 2026-03-01T14:05:00Z"

_ESCAPED_ARGUMENTS: Final = ("key", "prefix", "from_prefix", "start", "end")
_SPLIT_MOMENT: Final = re.compile(
    r"\0--(?:from|to|until|at|revision|before)[\0=]"
    r"((?:\d{4}-\d\d-\d\d|today|yesterday)\0\d\d?(?::\d\d[\d:.+-]*|[ap]m)|\d+\0[a-z]+\0ago)\0"
)
"""A moment of several words, with a zero byte around each word of the command line."""


def add_key(command: Parser, *, metavar: str = "KEY", summary: str | None = None) -> None:
    """Add the argument of a command that takes exactly one key, as `arguments.key`."""
    command.add_argument("key", metavar=metavar, type=types.parse_key, help=summary)
    _add_escaped(command)


def add_scope(command: Parser, *, summary: str, changes_keys: bool = False, names_prefix: bool = False) -> None:
    """Add a key or a prefix, as `arguments.scope`. Without either, it is `ALL_KEYS`.

    Args:
        command: the command's parser.
        summary: the help for the name.
        changes_keys: refuse an empty prefix, because `--prefix "$UNSET"` would mean all keys.
        names_prefix: a name without `--prefix` is a prefix too.
    """
    metavar, parse_name = ("PREFIX", os.fsencode) if names_prefix else ("KEY", types.parse_key)
    command.add_argument("key", metavar=metavar, nargs="?", type=parse_name, help=summary)
    parse = types.parse_key if changes_keys else os.fsencode
    summary = f"all keys that begin with PREFIX; `{metavar} --prefix` means the same"
    command.add_argument("--prefix", nargs="?", const=True, type=parse, help=summary)
    command.set_defaults(scope=ALL_KEYS, changes_keys=changes_keys, names_prefix=names_prefix)
    _add_escaped(command)


def let_store_follow_prefix(command: Parser) -> None:
    """Keep the released form `kubectl slkv del --prefix STORE NAME` working."""
    if command.is_plugin:
        command.trailing_option = "--prefix"


def add_prefix(command: Parser, *, summary: str, takes_several: bool = False) -> None:
    """Add `--prefix` to a command whose other arguments are no keys, as `arguments.prefix`. It is None if absent.

    With `takes_several`, it is a list of at least one prefix.
    """
    action = "append" if takes_several else "store"
    command.add_argument("--prefix", type=types.parse_key, action=action, required=takes_several, help=summary)
    command.suffix_option = "--prefix"
    _add_escaped(command)


def find_split_moment(words: Sequence[str]) -> str | None:
    """Return a moment that lacks its quotes, as in `--from 2026-03-01 14:05`. Its second word would pass for a key."""
    found = _SPLIT_MOMENT.search("\0".join(["", *words, ""]).partition("\0--\0")[0] + "\0")
    return found[1].replace("\0", " ") if found else None


def finish(arguments: argparse.Namespace) -> None:
    """Apply `--escaped`, and set `arguments.scope` if the command has one."""
    if getattr(arguments, "escaped", False):
        _unescape_keys(arguments)
    if hasattr(arguments, "scope"):
        arguments.scope = _find_scope(arguments)


def _add_escaped(command: Parser) -> None:
    summary = r"keys have the escapes that `ls` prints, such as \x00 for a zero byte"
    command.add_argument("--escaped", action="store_true", help=summary)


def _unescape_keys(arguments: argparse.Namespace) -> None:
    try:
        for name in _ESCAPED_ARGUMENTS:
            if isinstance(given := getattr(arguments, name, None), bytes):
                setattr(arguments, name, unescape_bytes(given))
            elif isinstance(given, list):
                setattr(arguments, name, [unescape_bytes(each) for each in given])
    except ValueError as error:
        raise UsageError(f"--escaped: {error}") from error


def _find_scope(arguments: argparse.Namespace) -> Scope:
    name, prefix = arguments.key, arguments.prefix
    if isinstance(prefix, bytes):
        if name is not None:
            raise UsageError("name either a key or a prefix, not both")
        return Scope(prefix, is_prefix=True)
    if name is not None:
        return Scope(name, is_prefix=arguments.names_prefix or prefix is not None)
    if prefix is not None and arguments.changes_keys:
        raise UsageError("--prefix needs a prefix")
    return ALL_KEYS
