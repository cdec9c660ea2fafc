"""The commands of `kubectl slkv` for the everyday operation of a store."""

import argparse
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options.command import Command, Parser
from sharedlogkv.cli.records import Arguments, Handler, Needs
from sharedlogkv.inputs.store_access import DEFAULT_HOST

WAIT_SECONDS: Final = 600.0
"""The default progress deadline of a Deployment."""


def _parse_wait(text: str) -> float | None:
    """Also accept the values of kubectl's `--wait`."""
    words = {"false": 0.0, "true": None}
    return words[text.lower()] if text.lower() in words else types.parse_duration(text)


def _parse_pod(text: str) -> str:
    kind, _, name = text.rpartition("/")
    if not name or kind.lower() not in ("", "po", "pod", "pods"):
        raise argparse.ArgumentTypeError(f"{text!r} is neither NAME nor pod/NAME")
    return name


def _parse_tail(text: str) -> int | None:
    return None if text == "-1" else types.parse_number(text)


def _parse_since(text: str) -> datetime:
    if not isinstance(moment := types.parse_past_point(text), datetime):
        raise argparse.ArgumentTypeError(f"{text!r} must be an age such as 10m, or a time such as 14:05")
    return moment


class OperationArguments(Arguments):
    """The arguments of `restart`, `suspend`, `resume` and `promote`."""

    wait_seconds: float
    pod: str | None = None


def _add_wait(command: Parser) -> None:
    summary = "longest wait for the result; 0 only makes the request (default: --timeout if given, or 10m)"
    command.add_argument("--wait", dest="wait_seconds", metavar="DURATION", type=_parse_wait, help=summary)


def _finish_wait(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    if arguments.wait_seconds is None:  # Users of kubectl expect --timeout to limit the wait.
        arguments.wait_seconds = arguments.timeout_seconds or WAIT_SECONDS


def _add_promote(command: Parser) -> None:
    summary = "the pod's name, or its end after a dash (default: the youngest ready follower)"
    command.add_argument("pod", metavar="POD", nargs="?", type=_parse_pod, help=summary)
    _add_wait(command)


class LogsArguments(Arguments):
    """The arguments of `logs`."""

    tail: int | None
    since: datetime | None
    follow: bool
    previous: bool


def _add_logs(command: Parser) -> None:
    command.epilog = "Times are local. With `-o json`, each line is the replica's own JSON, with the member `pod`."
    add = command.add_argument
    add("--tail", metavar="COUNT", type=_parse_tail, help="begin with the last COUNT lines of each replica")
    add("--since", metavar="MOMENT", type=_parse_since, help="leave out lines before a moment, such as 10m or 14:05")
    add = command.add_mutually_exclusive_group().add_argument
    add("-f", "--follow", action="store_true", help="print new lines until Ctrl-C, also of new and restarted pods")
    add("-p", "--previous", action="store_true", help="show the logs from before each container's last restart")


class ConsoleArguments(Arguments):
    """The arguments of `console`."""

    port: int


def _add_console(command: Parser) -> None:
    summary = f"port on {DEFAULT_HOST} (default: a free one)"
    command.add_argument("--port", type=types.parse_port, default=0, help=summary)


_LOGS: Final = Handler("plugin.logs.command:show_logs", Needs.EVENT_LOOP), LogsArguments
_OPERATION: Final = Handler("plugin.lifecycle.command:run_operation", Needs.EVENT_LOOP), OperationArguments
_CONSOLE: Final = Handler("plugin.console:serve_console", Needs.EVENT_LOOP), ConsoleArguments
COMMANDS: Final = (
    Command("status", "show the store's state, and what to do", Handler("plugin.status:show_store", Needs.EVENT_LOOP)),
    Command("logs", "show the logs of all replicas in the order of time", *_LOGS, _add_logs),
    Command("restart", "replace all pods in a rolling update", *_OPERATION, _add_wait, _finish_wait),
    Command("suspend", "stop all replicas, and keep the topic", *_OPERATION, _add_wait, _finish_wait),
    Command("resume", "start the replicas of a suspended store", *_OPERATION, _add_wait, _finish_wait),
    Command("promote", "make another replica the leader", *_OPERATION, _add_promote, _finish_wait),
    Command("console", "serve the store's web console on this machine until Ctrl-C", *_CONSOLE, _add_console),
)
