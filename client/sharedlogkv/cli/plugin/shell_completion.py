"""Completes `kubectl slkv`. kubectl runs the program `kubectl_complete-slkv` for this, from version 1.26 on."""

import argparse
import contextlib
import sys
from collections.abc import Sequence
from typing import Final

from sharedlogkv.cli.arguments import build_whole_parser, list_kubectl_words
from sharedlogkv.cli.errors import CommandFailed, Signalled
from sharedlogkv.cli.plugin.discovery import RESOURCE, build_kubectl, find_store
from sharedlogkv.cli.records import ClusterArguments
from sharedlogkv.cli.terminal import signals, streams
from sharedlogkv.cli.terminal.event_loop import run_until_signalled

TIMEOUT_SECONDS: Final = 5.0
_FILES: Final = ":0"
_NO_FILES: Final = ":4"
"""The last line is a `ShellCompDirective` of Cobra."""


def main() -> None:
    """Run `kubectl_complete-slkv`."""
    signals.install_handlers()
    try:
        run_until_signalled(show_completions(sys.argv[1:]))
    except Signalled as signalled:
        signals.end_by_signal(signalled.number)


async def show_completions(words: Sequence[str]) -> None:
    """Print the commands, options, stores or pods that begin with the last word."""
    *typed, start = words or [""]
    choices: Sequence[str] | None = []
    with contextlib.suppress(CommandFailed):
        choices = await _list_choices(typed, is_option=start.startswith("-"))
    matches = [choice for choice in choices or () if choice.startswith(start)]
    streams.write_lines([*matches, _FILES if choices is None else _NO_FILES])


async def _list_choices(typed: list[str], *, is_option: bool) -> Sequence[str] | None:
    """Return None if the next word may be a file. argparse itself can't parse half a command line."""
    parser: argparse.ArgumentParser = build_whole_parser(is_plugin=True)
    given: dict[str, str] = {}
    while typed:
        name, equals, value = typed.pop(0).partition("=")
        if len(name) > len("-n") and name[:2] in parser._option_string_actions:  # such as -nprod
            name, equals, value = name[:2], "=", name[2:]
        option, expected = parser._option_string_actions.get(name), _find_positional(parser, given)
        if option is not None and option.nargs is None:
            if not equals and not typed:
                return list(option.choices) if option.choices else None
            given[option.dest] = value if equals else typed.pop(0)
        elif isinstance(expected, argparse._SubParsersAction):
            parser = expected.choices.get(name, parser)
        elif expected is not None and not name.startswith("-"):
            given[expected.dest] = name.rpartition("/")[2]
    if is_option:
        return list(parser._option_string_actions)
    expected = _find_positional(parser, given)
    if expected is None or expected.choices:
        return list(expected.choices or ()) if expected else []
    return await _list_objects(expected.dest, given) if expected.dest in ("store", "pod") else None


def _find_positional(parser: argparse.ArgumentParser, given: dict[str, str]) -> argparse.Action | None:
    return next((each for each in parser._actions if not each.option_strings and each.dest not in given), None)


async def _list_objects(kind: str, given: dict[str, str]) -> list[str]:
    known = {"kubectl_words": list_kubectl_words(given), "timeout_seconds": TIMEOUT_SECONDS}
    arguments = ClusterArguments.select({**given, **known})
    if kind == "pod":
        return await (await find_store(arguments)).list_running_pods()
    return [store["metadata"]["name"] for store in (await build_kubectl(arguments).get(RESOURCE))["items"]]
