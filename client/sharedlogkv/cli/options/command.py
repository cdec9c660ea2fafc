"""The description of a command, and the parser that all commands use."""

import argparse
import re
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, NoReturn

from sharedlogkv.cli.records import Arguments, Handler, Invocation
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text

_SECRET: Final = r"(?i)(?<=AGE-SECRET-KEY-)[\w-]+|(?<=://)[^/\s]+(?=@)"
"""A private key, or the login in a URL. Messages that quote arguments leave them out."""


class UsageError(Exception):
    """The arguments do not fit together. The command prints this message, and ends with status 2."""


class Parser(argparse.ArgumentParser):
    """Refuses abbreviated options, because a new option would break the scripts that use them.

    Attributes:
        is_plugin: True in `kubectl slkv`.
        trailing_option: an option that takes a value only after `=`. See `scopes.add_scope`.
        suffix_option: an option that takes the word before it if no value follows. See `scopes.add_prefix`.
        program_hint: says where another program's words belong. Each error has it if the words have no `--`.
    """

    def __init__(self, *, is_plugin: bool = False, **settings: Any) -> None:
        super().__init__(allow_abbrev=False, **settings)
        self.is_plugin = is_plugin
        self.trailing_option: str | None = None
        self.suffix_option: str | None = None
        self.program_hint: str | None = None
        self._hint = ""
        parents = settings.get("parents")  # a common option may stand both before and after the command
        self._given: dict[argparse.Action, list[str]] = parents[0]._given if parents else {}

    def error(self, message: str) -> NoReturn:
        """End with the cause alone, made safe for a terminal. argparse quotes surplus arguments as they are."""
        cause = escape_text(re.sub(_SECRET, "...", message) + self._hint)
        self.exit(2, f"{self.prog}: error: {cause}\nSee `{self.prog} --help` for the usage.\n")

    def warn_of_repeats(self) -> None:
        """Name each value that a repetition of its option has replaced. Scripts may rely on the last one winning."""
        for action, values in self._given.items():
            for value in (each for each in values if each not in ("", values[-1])):
                unused = f"{'/'.join(action.option_strings)} {re.sub(_SECRET, '...', value)}"
                streams.warn_unused(unused, "the option is repeated and the last one wins")

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse the words, after `trailing_option` and `suffix_option` have moved to where argparse needs them."""
        words = list(args)
        end = words.index("--") if "--" in words else len(words)
        words[:end] = sorted(words[:end], key=lambda word: word == self.trailing_option)
        if self.suffix_option in words[1:end]:
            at = words.index(self.suffix_option, 1)
            if not words[at - 1].startswith("-") and (at + 1 == end or re.match("-.", words[at + 1])):
                words[at - 1 : at + 1] = [f"{self.suffix_option}={words[at - 1]}"]
        self._hint = f"; {self.program_hint}" if self.program_hint and "--" not in words else ""
        arguments, rest = super().parse_known_args(words, namespace)
        if rest and self.get_default("parser") is self:  # so that the advice names the command
            self.error(f"unrecognized arguments: {' '.join(rest)}")
        self._hint = ""
        return arguments, rest

    def _get_values(self, action: argparse.Action, arg_strings: list[str]) -> Any:
        """Keep the typed values for `warn_of_repeats`. argparse has no public hook before their conversion."""
        if isinstance(action, argparse._StoreAction):
            self._given.setdefault(action, []).append(" ".join(arg_strings))
        return super()._get_values(action, arg_strings)

    def _match_arguments_partial(self, actions: Sequence[argparse.Action], arg_strings_pattern: str) -> list[int]:
        """Let an optional positional argument follow an option, as in `put KEY --ttl 5 VALUE`.

        Before Python 3.12.7, argparse treats it as missing at the first option (CPython issue 59317).
        """
        counts = super()._match_arguments_partial(actions, arg_strings_pattern)
        if arg_strings_pattern[sum(counts) :].startswith("O"):
            while counts and not counts[-1]:
                counts.pop()
        return counts


class Command(NamedTuple):
    """A command of `slkv` and `kubectl slkv`.

    Attributes:
        name: such as `get` or `lease grant`.
        summary: one line for `--help`.
        handler: carries it out. For another mode such as `--verify`, `finish` sets `arguments.handler`.
        record: the type of the arguments that the handler gets. With `Arguments`, it has the common options.
        add_options: adds the command's own arguments to its parser.
        finish: checks and completes the parsed arguments, and may raise `UsageError`. It also gets the typed words.
        takes_store: False if the command has no argument STORE in `kubectl slkv`.
    """

    name: str
    summary: str
    handler: Handler
    record: type[Invocation] = Arguments
    add_options: Callable[[Parser], None] | None = None
    finish: Callable[[argparse.Namespace, Sequence[str]], None] | None = None
    takes_store: bool = True
