"""The command line. In `kubectl slkv`, each command takes the store's name as its first argument.

`options/` describes each command.
"""

import argparse
from collections.abc import Mapping, Sequence
from typing import Any, Final

from sharedlogkv import __version__
from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli import completion
from sharedlogkv.cli.options import backups, changes, export, keys, lifecycle, local, plans, programs, rescue, scopes
from sharedlogkv.cli.options.command import Command, Parser, UsageError
from sharedlogkv.cli.records import Arguments, Handler, Invocation, Needs
from sharedlogkv.commit import add_version_option
from sharedlogkv.inputs.store_access import DEFAULT_HOST, DEFAULT_PORT, name_variable, read_store_access

DEFAULT_TIMEOUT_SECONDS: Final = 20.0
"""One attempt gets a third of this. A replica's write timeout is shorter, so the replica's error arrives in time."""

KUBECTL_OPTIONS: Final = {
    "context": "the context of the kubeconfig file",
    "kubeconfig": "the kubeconfig file",
    "as": "the user to impersonate in Kubernetes",
}
"""The options that `kubectl slkv` passes to kubectl, in addition to `--namespace`."""

COMMANDS: Final = {
    command.name: command for family in (keys, changes, plans, export, programs, backups) for command in family.COMMANDS
}
"""The commands that both programs have, in the order of `--help`."""

_CREDENTIAL_FILES: Final = {
    "token_file": "file with the token",
    "ca_file": "PEM file with the CAs that verify the store",
    "cert_file": "PEM file with a client certificate",
    "key_file": "PEM file with the key of the client certificate",
}
_LIST_STORES: Final = Handler("plugin.store_list:show_stores", Needs.EVENT_LOOP)
_EXIT_STATUSES: Final = (
    "Exit statuses: 0 success, 1 other error, 2 wrong usage, 3 key or lease not found, 4 condition failed, "
    "5 access denied, 6 unavailable, 7 outcome of a write unknown, 8 history gone, 9 lock not acquired in time, "
    "10 lock lost."
)


def parse_arguments(words: Sequence[str], environ: Mapping[str, str], *, is_plugin: bool) -> Invocation:
    """Return the record of the command that the words name. `--help` and wrong arguments raise SystemExit.

    `kubectl slkv` ignores the environment variables, because they may hold the credentials of another store.
    """
    access = read_store_access({} if is_plugin else environ)
    connection: dict[str, object] = dict.fromkeys(["namespace", *KUBECTL_OPTIONS]) if is_plugin else {"url": access.url}
    connection |= {name: getattr(access, name) for name in _CREDENTIAL_FILES}
    defaults = {"output": "text", "timeout_seconds": None, **connection}
    if completion.is_asked(environ):
        completion.complete(build_whole_parser(is_plugin=is_plugin))
    parser = _build_parser(_select_commands(words, is_plugin=is_plugin), is_plugin=is_plugin)
    if moment := scopes.find_split_moment(words):
        parser.error(f"put the moment in quotes: '{moment}'")
    arguments = _parse_without_store(words, defaults) if is_plugin else None
    if arguments is None:
        arguments = parser.parse_args(words, argparse.Namespace(**defaults))
    values = vars(arguments)
    arguments.kubectl_words = list_kubectl_words(values)
    given = (name for name, default in connection.items() if values[name] != default)
    arguments.connection_words = [f"--{name.replace('_', '-')}={values[name]}" for name in given]
    command: Command = arguments.definition
    try:
        scopes.finish(arguments)
        if command.finish is not None:
            command.finish(arguments, words)
    except UsageError as error:
        arguments.parser.error(str(error))
    arguments.parser.warn_of_repeats()
    arguments.timeout_seconds = arguments.timeout_seconds or DEFAULT_TIMEOUT_SECONDS
    return command.record.select({"command": command.name, "handler": command.handler, **values})


def list_kubectl_words(values: Mapping[str, object]) -> list[str]:
    """Return the user's options for kubectl, without the namespace."""
    return [f"--{option}={value}" for option in KUBECTL_OPTIONS if (value := values.get(option))]


def _parse_without_store(words: Sequence[str], defaults: Mapping[str, object]) -> argparse.Namespace | None:
    """Return the arguments of `kubectl slkv` if they are only common options and a command. Otherwise return None."""
    parser = _build_common_options(is_plugin=True)
    arguments, rest = parser.parse_known_args(words, argparse.Namespace(**defaults, parser=parser))
    arguments.definition = Command(" ".join(rest), "list the stores", _LIST_STORES)
    names = ["", *(command.name for command in list_commands(is_plugin=True) if command.takes_store)]
    return arguments if arguments.definition.name in names else None


def list_commands(*, is_plugin: bool) -> list[Command]:
    """Return all commands of `slkv` or of `kubectl slkv`."""
    return [*COMMANDS.values(), *((*lifecycle.COMMANDS, rescue.COMMAND) if is_plugin else local.COMMANDS)]


def _select_commands(words: Sequence[str], *, is_plugin: bool) -> list[Command]:
    """Return the commands that the parser needs for these words. Building all would slow down each start."""
    commands = list_commands(is_plugin=is_plugin)
    return [command for command in commands if command.name in words[:1]] or commands


def build_whole_parser(*, is_plugin: bool) -> Parser:
    """Return the parser with all commands, for the completion and the reference."""
    return _build_parser(list_commands(is_plugin=is_plugin), is_plugin=is_plugin)


def _build_parser(selected: Sequence[Command], *, is_plugin: bool) -> Parser:
    """Return the parser of `slkv` or of `kubectl slkv`."""
    common = _build_common_options(is_plugin=is_plugin)
    source = "the store's resource and its admin Secret" if is_plugin else "SLKV_URL, SLKV_TOKEN and SLKV_CA_FILE"
    hint = "Without a store's name, it lists the stores." if is_plugin else "`slkv serve` starts a store to try."
    parser = Parser(
        prog=common.prog,
        description=f"Read, write and inspect a SharedLogKV store. Address and credentials come from {source}. {hint}",
        epilog=_EXIT_STATUSES,
        parents=[common],
    )
    add_version_option(parser, f"slkv {__version__}")
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True, prog=parser.prog)
    leases = None
    for command in selected:
        is_lease_command = command.name.startswith("lease ")
        if is_lease_command and leases is None:
            lease = commands.add_parser("lease", help="grant, renew, show and revoke leases", parents=[common])
            leases = lease.add_subparsers(title="commands", metavar="COMMAND", required=True, prog=lease.prog)
        _add_command(leases if is_lease_command else commands, command, common)
    return parser


def _add_command(group: Any, command: Command, common: Parser) -> None:
    word, summary = command.name.rpartition(" ")[2], command.summary
    parents = [common] if issubclass(command.record, Arguments) else []
    parser = group.add_parser(word, help=summary, description=summary, parents=parents, is_plugin=common.is_plugin)
    parser.set_defaults(definition=command, parser=parser)
    if common.is_plugin and command.takes_store:
        parser.add_argument("store", metavar="STORE", type=types.parse_store, help="the resource: NAME or slkv/NAME")
    if command.add_options is not None:
        command.add_options(parser)


def _build_common_options(*, is_plugin: bool) -> Parser:
    """Return the options that may stand before or after a command.

    They have no defaults, because the command's parser would overwrite an option given before the command.
    """
    name = "kubectl slkv" if is_plugin else "slkv"
    parser = Parser(prog=name, is_plugin=is_plugin, add_help=False, argument_default=argparse.SUPPRESS)
    add = parser.add_argument_group("options of all commands").add_argument
    add("-o", "--output", **types.one_of("text", "json"), help="format of the output (default: text)")
    summary = f"time for one request with its retries (default: {DEFAULT_TIMEOUT_SECONDS:g}s)"
    add("--timeout", dest="timeout_seconds", metavar="DURATION", type=types.parse_timeout, help=summary)
    if is_plugin:
        add("-n", "--namespace", help="the store's namespace")
        for option, summary in KUBECTL_OPTIONS.items():
            add(f"--{option}", help=summary)
    else:
        summary = f"the store's URL, or several with commas (default: $SLKV_URL, or {DEFAULT_HOST}:{DEFAULT_PORT})"
        add("--url", help=summary)
    for name, summary in _CREDENTIAL_FILES.items():
        option, variable = name.replace("_", "-"), name_variable(name)
        add(f"--{option}", metavar="FILE", help=summary if is_plugin else f"{summary} (default: ${variable})")
    return parser
