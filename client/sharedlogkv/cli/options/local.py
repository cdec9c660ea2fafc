"""The commands that only `slkv` has."""

import argparse
import re
from collections.abc import Sequence
from typing import Final, Literal

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options.command import Command, Parser, UsageError
from sharedlogkv.cli.records import Handler, Invocation, Needs
from sharedlogkv.cli.terminal import streams
from sharedlogkv.inputs.store_access import DEFAULT_HOST, DEFAULT_PORT

DEFAULT_ETCD_PORT: Final = 2379
STATUS_TIMEOUT_SECONDS: Final = 5.0


def _parse_host(text: str) -> str:
    """Return a name or an IP address. An empty one is refused, because it would mean all addresses."""
    host = text.strip().removeprefix("[").removesuffix("]")
    if host.count(":") == 1 or not re.fullmatch(r"[\w.:%-]+", host, re.ASCII):
        raise argparse.ArgumentTypeError(f"{text!r} must be a name or an IP address; give the port with --port")
    return host


class ServeArguments(Invocation):
    """The arguments of `serve`."""

    host: str
    port: int
    etcd_port: int | Literal["none"] | None
    log: str
    max_txn_ops: int | None
    etcd_user_management: bool


def _add_serve(command: Parser) -> None:
    summary = "address to listen on; 0.0.0.0 also serves other machines and containers (default: %(default)s)"
    command.add_argument("--host", type=_parse_host, default=DEFAULT_HOST, help=summary)
    summary = "0 picks a free port (default: %(default)s)"
    command.add_argument("--port", type=types.parse_port, default=DEFAULT_PORT, help=summary)
    summary = f"port for etcd's clients, or `none` (default: {DEFAULT_ETCD_PORT} if it is free)"
    command.add_argument("--etcd-port", metavar="PORT", type=types.parse_optional_port, help=summary)
    summary = "file with the data, or `memory:` for no file (default: %(default)s)"
    command.add_argument("--log", metavar="FILE", default="default.slkv", help=summary)
    summary = "limit of each list of comparisons or operations in a transaction of etcd's API (default: 128)"
    command.add_argument("--max-txn-ops", metavar="N", type=types.parse_positive, help=summary)
    command.add_argument("--etcd-user-management", action="store_true", help="allow users and roles through etcd's API")


def _has_common_option(arguments: argparse.Namespace) -> bool:
    return bool(arguments.connection_words or arguments.timeout_seconds or arguments.output != "text")


def _finish_serve(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    if _has_common_option(arguments):
        raise UsageError("`serve` takes only the options of `serve --help`; the others are for connecting to a store")


def _add_check_kafka(command: Parser) -> None:
    command.add_argument("words", nargs=argparse.REMAINDER)


def _refuse_check_kafka(_arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    """`__main__.py` hands this command to the replica's package. It gets here only if other options come first."""
    raise UsageError("`check-kafka` has its own options, which must follow it")


class CompletionArguments(Invocation):
    """The arguments of `completion`."""

    shell: str


def _add_completion(command: Parser) -> None:
    command.description = f"{command.description}: source <(slkv completion bash)"
    command.add_argument("shell", **types.one_of("bash", "zsh", "fish"))


def _finish_completion(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    if _has_common_option(arguments):
        streams.warn_unused("an option before `completion`", "the script is the same for all stores")


def _finish_status(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    arguments.timeout_seconds = arguments.timeout_seconds or STATUS_TIMEOUT_SECONDS


_STATUS: Final = Handler("endpoint_status:show_endpoints", Needs.CONNECTION)
_SERVE: Final = Handler("serve:serve", Needs.NOTHING)
_NONE: Final = Handler("", Needs.NOTHING)
COMMANDS: Final = (
    Command("status", "show whether each URL serves", _STATUS, finish=_finish_status),
    Command("serve", "run a store on this machine until Ctrl-C", _SERVE, ServeArguments, _add_serve, _finish_serve),
    Command(
        "check-kafka",
        "check whether a Kafka can hold a store",
        _NONE,
        Invocation,
        _add_check_kafka,
        _refuse_check_kafka,
    ),
    Command(
        "completion",
        "print the script for a shell's completion",
        Handler("completion:show_completion_script", Needs.NOTHING),
        CompletionArguments,
        _add_completion,
        _finish_completion,
    ),
)
