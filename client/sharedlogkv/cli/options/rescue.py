"""The command `kubectl slkv rescue`."""

import argparse
import json
import re
from collections.abc import Sequence
from typing import Any, Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options.command import Command, Parser
from sharedlogkv.cli.records import Arguments, Handler, Needs
from sharedlogkv.cli.terminal import streams

_PATCH_EXAMPLE: Final = '{"topic":{"replicationFactor":5}}'
_PLAN_OPTIONS: Final = (
    "--file",
    "--topic",
    "--bootstrap-servers",
    "--patch",
    "--allow-data-loss",
    "--in-place",
    "--wait",
)


def _parse_file(text: str) -> str:
    if text == "-" or "://" in text:
        raise argparse.ArgumentTypeError("a rescue reads its file again, so name a path on this machine")
    return types.parse_location(text)


def _parse_topic(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,249}", text):
        raise argparse.ArgumentTypeError(f"{text!r} must have 1 to 249 letters, digits, dots, dashes or underscores")
    return text


def _parse_servers(text: str) -> str:
    if not re.fullmatch(r"[^\s,]+:\d+(, ?[^\s,]+:\d+)*", text):
        raise argparse.ArgumentTypeError(f"{text!r} must be HOST:PORT, or several with commas")
    return text


def _merge_members(pairs: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    """Return an object of `--patch`, in which the last value of a name wins."""
    members = dict(pairs)
    for name, value in pairs:
        if value != members[name]:
            streams.warn_unused(f'"{name}": {json.dumps(value)} of --patch', "a later value or an option replaces it")
    return members


def _parse_patch(text: str) -> dict[str, Any]:
    try:
        patch = json.loads(text, object_pairs_hook=_merge_members)
    except ValueError:
        patch = None
    if not isinstance(patch, dict) or not all(k in ("kafka", "topic") and isinstance(patch[k], dict) for k in patch):
        raise argparse.ArgumentTypeError(f"it must be JSON with `kafka`, `topic` or both, such as {_PATCH_EXAMPLE}")
    return patch


class RescueArguments(Arguments):
    """The arguments of `rescue`. `changes` is a merge patch for the spec, with the new topic and the new Kafka."""

    changes: dict[str, Any]
    file: str | None
    allow_data_loss: bool
    in_place: bool
    wait_seconds: float
    yes: bool
    dry_run: bool
    cancel: bool


def _add_options(command: Parser) -> None:
    add = command.add_argument
    add("--file", type=_parse_file, help="the new file for the data, or its folder (default: the current folder)")
    summary = "the new topic (default: the same name if it is free, or else with -rescued-N)"
    add("--topic", metavar="NAME", type=_parse_topic, help=summary)
    add("--bootstrap-servers", metavar="HOST:PORT", type=_parse_servers, help="move the store to this Kafka")
    summary = f"further changes of spec.kafka and spec.topic, as a merge patch such as {_PATCH_EXAMPLE}"
    add("--patch", metavar="JSON", type=_parse_patch, help=summary)
    summary = "go on although the best replica is incomplete, or a replica or the log stops answering"
    add("--allow-data-loss", action="store_true", help=summary)
    summary = "without room for more pods: end the old ones first, and restore the file; reads fail meanwhile"
    add("--in-place", action="store_true", help=summary)
    summary = "longest wait for each step of the operator (default: 5m)"
    add("--wait", dest="wait_seconds", metavar="DURATION", type=types.parse_timeout, default=300.0, help=summary)
    add("-y", "--yes", action="store_true", help="carry out the plan without asking")
    add = command.add_mutually_exclusive_group().add_argument
    add("--dry-run", action="store_true", help="only show the plan")
    add("--cancel", action="store_true", help="end a rescue before its switch, and resume the writes")


def _finish(arguments: argparse.Namespace, words: Sequence[str]) -> None:
    for option in (word.partition("=")[0] for word in words):
        if arguments.cancel and option in _PLAN_OPTIONS:
            streams.warn_unused(option, "--cancel only ends the store's present rescue")
    changes: dict[str, Any] = {"kafka": {}, "topic": {}} | (arguments.patch or {})
    if arguments.topic:
        changes["topic"] = _merge_members([*changes["topic"].items(), ("name", arguments.topic)])
    if arguments.bootstrap_servers:
        servers = "bootstrapServers", arguments.bootstrap_servers
        changes["kafka"] = _merge_members([*changes["kafka"].items(), servers])
    arguments.changes = {section: values for section, values in changes.items() if values}


COMMAND: Final = Command(
    "rescue",
    "save the replicas' data, and move the store to a new topic",
    Handler("plugin.rescue.command:rescue_store", Needs.EVENT_LOOP),
    RescueArguments,
    _add_options,
    _finish,
)
