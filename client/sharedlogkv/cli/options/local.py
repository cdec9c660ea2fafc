"""The commands of `slkv` that connect to no store, and so lack the common options."""

import argparse
import re
from typing import Any

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli import completion, serve


def _parse_host(text: str) -> str:
    """Return a name or an IP address. An empty one is refused, because it would mean all addresses."""
    host = text.strip().removeprefix("[").removesuffix("]")
    if host.count(":") == 1 or not re.fullmatch(r"[\w.:%-]+", host, re.ASCII):
        raise argparse.ArgumentTypeError(f"{text!r} must be a name or an IP address; give the port with --port")
    return host


def add_local_commands(commands: Any) -> None:
    """Add the commands to the subparsers of `slkv`."""
    summary = "run a store on this machine until Ctrl-C"
    command = commands.add_parser("serve", help=summary, description=summary)
    command.set_defaults(command="serve")
    summary = "address to listen on; 0.0.0.0 also serves other machines and containers (default: %(default)s)"
    command.add_argument("--host", type=_parse_host, default=serve.HOST, help=summary)
    summary = "0 picks a free port (default: %(default)s)"
    command.add_argument("--port", type=types.parse_port, default=serve.DEFAULT_PORT, help=summary)
    summary = f"port for etcd's clients, or `{serve.NO_PORT}` (default: {serve.DEFAULT_ETCD_PORT} if it is free)"
    command.add_argument("--etcd-port", metavar="PORT", type=types.parse_optional_port, help=summary)
    summary = "file with the data, or `memory:` for no file (default: %(default)s)"
    command.add_argument("--log", metavar="FILE", default=serve.DEFAULT_LOG, help=summary)
    summary = "limit of each list of comparisons or operations in a transaction of etcd's API (default: 128)"
    command.add_argument("--max-txn-ops", metavar="N", type=types.parse_positive, help=summary)
    command.add_argument("--etcd-user-management", action="store_true", help="allow users and roles through etcd's API")

    # `__main__` runs it before this parser, which gets here only if other options come first.
    command = commands.add_parser("check-kafka", help="check whether a Kafka can hold a store", add_help=False)
    command.set_defaults(command="check-kafka")
    command.add_argument("words", nargs=argparse.REMAINDER)

    summary = "print the script for a shell's completion"
    command = commands.add_parser("completion", help=summary, description=f"{summary}: source <(slkv completion bash)")
    command.set_defaults(command="completion")
    command.add_argument("shell", **types.one_of(*completion.SHELLS))
