"""The command line. In `kubectl slkv`, each command takes the store's name as its first argument."""

import argparse
import functools
import os
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NoReturn

from sharedlogkv import __version__
from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli import completion, serve
from sharedlogkv.cli.terminal.text import escape_text, unescape_bytes
from sharedlogkv.commit import add_version_option

DEFAULT_TIMEOUT_SECONDS: Final = 20.0
"""One attempt gets a third of this. A replica's write timeout is shorter, so the replica's error arrives in time."""

STATUS_TIMEOUT_SECONDS: Final = 5.0
LOCK_TTL_SECONDS: Final = 15

KUBECTL_OPTIONS: Final = {
    "context": "the context of the kubeconfig file",
    "kubeconfig": "the kubeconfig file",
    "as": "the user to impersonate in Kubernetes",
}
"""The options that `kubectl slkv` passes to kubectl, in addition to `--namespace`."""

MIGRATION_COMMANDS: Final = ("import-etcd", "export-etcd")

_CREDENTIAL_FILES: Final = {
    "token-file": ("SLKV_TOKEN_FILE", "file with the token"),
    "ca-file": ("SLKV_CA_FILE", "PEM file with the CAs that verify the store"),
    "cert-file": ("SLKV_CERT_FILE", "PEM file with a client certificate"),
    "key-file": ("SLKV_KEY_FILE", "PEM file with the key of the client certificate"),
}
_DATA_COMMANDS: Final = (
    *("get", "put", "del", "ls", "txn", "watch", "history", "lock", "diff", "undo", "backup", "restore", "console"),
    *(f"lease {verb}" for verb in ("grant", "keepalive", "show", "revoke", "ls")),
    *MIGRATION_COMMANDS,
)
_POINT: Final[Mapping[str, Any]] = {"metavar": "MOMENT|REVISION", "type": types.parse_past_point}
_POINT_FORMS: Final = "a revision, 14:05, 10m (ago), or 2026-03-01T14:05:00Z"
_LOCATIONS: Final = "a file, `-` for a pipe, s3://BUCKET/KEY, or a folder that ends with /"
_LOCATION_OPTIONS: Final = {
    "--at": "at",
    "--keep": "keep_count",
    "--keep-for": "keep_for",
    "--replace": "replace",
    "--store": "of_store",
    "--before": "before",
    "--allow-empty": "allow_empty",
    "--result-file": "result_file",
    "--verify": "verify",
}
_EXIT_STATUSES: Final = (
    "Exit statuses: 0 success, 1 other error, 2 wrong usage, 3 key or lease not found, 4 condition failed, "
    "5 access denied, 6 unavailable, 7 outcome of a write unknown, 8 history gone, 9 lock not acquired in time, "
    "10 lock lost."
)


def parse_arguments(words: Sequence[str], environ: Mapping[str, str], *, is_plugin: bool) -> argparse.Namespace:
    """Return the arguments. `command` is the name of the command, such as `get` or `lease grant`.

    If `kubectl slkv` gets no name of a store, `store` is None, and `command` is the command or an empty text.

    `kubectl slkv` ignores the environment variables, because they may hold the credentials of another store.
    """
    defaults: dict[str, object] = {"output": "text", "timeout_seconds": None}
    for option, (variable, _) in _CREDENTIAL_FILES.items():
        defaults[option.replace("-", "_")] = None if is_plugin else environ.get(variable) or None
    defaults |= dict.fromkeys(["namespace", *KUBECTL_OPTIONS]) if is_plugin else {"url": environ.get("SLKV_URL")}
    parser = _build_parser(is_plugin=is_plugin)
    completion.complete_if_asked(parser, environ)
    arguments = _parse_without_store(words, defaults) if is_plugin else None
    if arguments is None:
        arguments = parser.parse_args(words, argparse.Namespace(**defaults))
    has_common_options = any(getattr(arguments, name) != value for name, value in defaults.items())
    if arguments.command == "serve" and has_common_options:
        parser.error("`serve` takes only the options of `serve --help`; the others are for connecting to a store")
    if arguments.command == "del" and getattr(arguments, "in_parts", False) and not arguments.prefix:
        parser.error("--in-parts needs --prefix")
    if getattr(arguments, "location", "") is None:
        for option, name in _LOCATION_OPTIONS.items():
            if getattr(arguments, name, None) not in (None, False):
                parser.error(f"{option} needs the location of a backup")
    chooses_backup = any(getattr(arguments, name, None) is not None for name in ("of_store", "before"))
    if arguments.command == "backup" and chooses_backup and not arguments.verify:
        parser.error("--store and --before choose an existing backup; use them with `restore` or --verify")
    if getattr(arguments, "program", None) is not None:
        arguments.program = _find_program(parser, words, arguments.program)
    if getattr(arguments, "escaped", False):
        _unescape_keys(parser, arguments)
    if arguments.command == "check-kafka":
        parser.error("`check-kafka` has its own options, which must follow it")
    if arguments.timeout_seconds is None:
        is_probe = arguments.command == "status" and not is_plugin
        arguments.timeout_seconds = STATUS_TIMEOUT_SECONDS if is_probe else DEFAULT_TIMEOUT_SECONDS
    return arguments


def _find_program(parser: argparse.ArgumentParser, words: Sequence[str], parsed: Sequence[str]) -> Sequence[str]:
    """Return the words after the first `--`. argparse may drop a later `--`, which belongs to the command."""
    program = words[words.index("--") + 1 :] if "--" in words else []
    is_complete = [word for word in program if word != "--"] == [word for word in parsed if word != "--"]
    if not is_complete or ("--" in words and not program):
        parser.error("write the command after the name and `--`: lock NAME -- COMMAND")
    return program


def _unescape_keys(parser: argparse.ArgumentParser, arguments: argparse.Namespace) -> None:
    for name in ("key", "prefix", "start", "end"):
        if isinstance(text := getattr(arguments, name, None), bytes):
            try:
                setattr(arguments, name, unescape_bytes(text))
            except ValueError as error:
                parser.error(f"--escaped: {error}")


def _parse_without_store(words: Sequence[str], defaults: Mapping[str, object]) -> argparse.Namespace | None:
    """Return the arguments of `kubectl slkv` if they are only common options and a command. Otherwise return None."""
    arguments, rest = _build_common_options(is_plugin=True).parse_known_args(words, argparse.Namespace(**defaults))
    arguments.command, arguments.store = " ".join(rest), None
    return arguments if arguments.command in ("", "status", *_DATA_COMMANDS) else None


def _build_parser(*, is_plugin: bool) -> argparse.ArgumentParser:
    """Return the parser of `slkv` or of `kubectl slkv`."""
    common = _build_common_options(is_plugin=is_plugin)
    source = "the store's resource and its admin Secret" if is_plugin else "SLKV_URL, SLKV_TOKEN and SLKV_CA_FILE"
    hint = "Without a store's name, it lists the stores." if is_plugin else "`slkv serve` starts a store to try."
    parser = _Parser(
        prog="kubectl slkv" if is_plugin else "slkv",
        description=f"Read, write and inspect a SharedLogKV store. Address and credentials come from {source}. {hint}",
        epilog=_EXIT_STATUSES,
        parents=[common],
    )
    add_version_option(parser, f"slkv {__version__}")
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True, prog=parser.prog)

    def add(group: Any, name: str, summary: str, *add_arguments: Callable[[argparse.ArgumentParser], None]) -> None:
        command = group.add_parser(name.rsplit(maxsplit=1)[-1], help=summary, description=summary, parents=[common])
        command.set_defaults(command=name)
        if is_plugin:
            command.add_argument(
                "store", metavar="STORE", type=types.parse_store, help="the resource: NAME or slkv/NAME"
            )
        for add_argument in add_arguments:
            add_argument(command)

    add(commands, "get", "print the value of a key", _add_key, _add_revision, _add_consistency)
    add(commands, "put", "write a value", _add_key, _add_put)
    add(commands, "del", "delete a key, or all keys with a prefix", _add_key, _add_del)
    add(commands, "ls", "list keys and values", _add_ls, _add_revision, _add_consistency)
    add(commands, "txn", "run a transaction", _add_txn)
    add(commands, "watch", "print changes as they happen", _add_changes, _add_watch, _add_consistency)
    add(commands, "history", "print the past changes that the store remembers", _add_changes, _add_consistency)
    add(commands, "lock", "run a command while holding a lock", _add_lock)
    lease = commands.add_parser("lease", help="grant, renew, show and revoke leases", parents=[common])
    leases = lease.add_subparsers(title="commands", metavar="COMMAND", required=True, prog=lease.prog)
    add(leases, "lease grant", "create a lease, and print its id", _add_ttl)
    add(leases, "lease keepalive", "renew a lease until the command is stopped", _add_lease_id, _add_once)
    add(leases, "lease show", "print the remaining time and the keys of a lease", _add_lease_id)
    add(leases, "lease revoke", "end a lease, and delete its keys", _add_lease_id)
    add(leases, "lease ls", "list your leases")
    add(commands, "diff", "show how a prefix differs between two moments or revisions", _add_diff, _add_escaped)
    add(commands, "undo", "put back the values that a prefix had earlier", _add_undo, _add_escaped)
    add_backup = functools.partial(_add_backup, is_plugin=is_plugin)
    add(commands, "backup", "save all keys and leases of one revision", add_backup, _add_backup_results)
    add(commands, "restore", "load a backup into an empty store", _add_restore, _add_backup_results)
    summary = "list the backups in a folder; needs no store"
    backups = commands.add_parser("backups", help=summary, description=summary, parents=[common])
    backups.set_defaults(command="backups")
    backups.add_argument("folder", metavar="FOLDER", type=types.parse_location, help="a path, or s3://BUCKET/FOLDER/")
    add_import = functools.partial(_add_migration, etcd_option="--from", store_option=None if is_plugin else "--to")
    add_export = functools.partial(_add_migration, etcd_option="--to", store_option=None if is_plugin else "--from")
    add(commands, "import-etcd", "copy the keys, leases and users of an etcd into an empty store", add_import)
    add(commands, "export-etcd", "copy the keys, leases and users of a store into an empty etcd", add_export)
    add(commands, "status", "show the store's state, and what to do" if is_plugin else "show whether each URL serves")
    if is_plugin:
        add(commands, "console", "serve the store's web console on this machine until Ctrl-C", _add_console)
    else:
        _add_local_commands(commands)
    return parser


def _add_local_commands(commands: Any) -> None:
    """Add the commands that connect to no store."""
    summary = "run a store on this machine until Ctrl-C"
    command = commands.add_parser("serve", help=summary, description=summary)
    command.set_defaults(command="serve")
    summary = f"port on {serve.HOST}; 0 picks a free port (default: %(default)s)"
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


class _Parser(argparse.ArgumentParser):
    """Refuses abbreviated options, because a new option would break the scripts that use them."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(allow_abbrev=False, **settings)

    def error(self, message: str) -> NoReturn:
        """End with a message that is safe for a terminal. argparse quotes surplus arguments as they are."""
        super().error(escape_text(message))

    def _match_arguments_partial(self, actions: Sequence[argparse.Action], arg_strings_pattern: str) -> list[int]:
        """Let an optional positional argument follow an option, as in `put KEY --ttl 5 VALUE`.

        Before Python 3.12.7, argparse treats it as missing at the first option (CPython issue 59317).
        """
        counts = super()._match_arguments_partial(actions, arg_strings_pattern)
        if arg_strings_pattern[sum(counts) :].startswith("O"):
            while counts and not counts[-1]:
                counts.pop()
        return counts


def _build_common_options(*, is_plugin: bool) -> _Parser:
    """Return the options that may stand before or after a command.

    They have no defaults, because the command's parser would overwrite an option given before the command.
    """
    parser = _Parser(add_help=False, argument_default=argparse.SUPPRESS)
    add = parser.add_argument_group("options of all commands").add_argument
    add("-o", "--output", **types.one_of("text", "json"), help="format of the output (default: text)")
    summary = f"time for one request with its retries (default: {DEFAULT_TIMEOUT_SECONDS:g}s)"
    add("--timeout", dest="timeout_seconds", metavar="DURATION", type=types.parse_timeout, help=summary)
    if is_plugin:
        add("-n", "--namespace", help="the store's namespace")
        for option, summary in KUBECTL_OPTIONS.items():
            add(f"--{option}", help=summary)
    else:
        summary = f"the store's URL, or several with commas (default: $SLKV_URL, or {serve.HOST}:{serve.DEFAULT_PORT})"
        add("--url", help=summary)
    for option, (variable, summary) in _CREDENTIAL_FILES.items():
        add(f"--{option}", metavar="FILE", help=summary if is_plugin else f"{summary} (default: ${variable})")
    return parser


def _add_key(command: argparse.ArgumentParser) -> None:
    command.add_argument("key", metavar="KEY", type=types.parse_key)
    _add_escaped(command)


def _add_escaped(command: argparse.ArgumentParser) -> None:
    summary = r"keys have the escapes that `ls` prints, such as \x00 for a zero byte"
    command.add_argument("--escaped", action="store_true", help=summary)


def _add_revision(command: argparse.ArgumentParser) -> None:
    command.add_argument("--revision", type=types.parse_number, help="read the state at this past revision")


def _add_consistency(command: argparse.ArgumentParser) -> None:
    summary = "default: linearizable, or the store's default if it is read-only"
    command.add_argument("--consistency", **types.one_of("eventual", "bounded", "linearizable"), help=summary)


def _add_put(command: argparse.ArgumentParser) -> None:
    command.add_argument("value", metavar="VALUE", nargs="?", type=os.fsencode, help="default: standard input")
    add = command.add_mutually_exclusive_group().add_argument
    add("--if-version", metavar="VERSION", type=types.parse_version, help="write only if the key has this version")
    add("--if-absent", dest="if_version", action="store_const", const=0, help="write only if the key does not exist")
    add = command.add_mutually_exclusive_group().add_argument
    add(
        "--ttl",
        dest="ttl_seconds",
        metavar="TTL",
        type=types.parse_ttl,
        help="delete the key after this time: 90, 1h30m",
    )
    add("--lease", metavar="ID", help="delete the key when this lease ends")


def _add_del(command: argparse.ArgumentParser) -> None:
    add = command.add_mutually_exclusive_group().add_argument
    add("--prefix", action="store_true", help="delete all keys that begin with KEY, at one revision")
    add("--if-version", metavar="VERSION", type=types.parse_version, help="delete only if the key has this version")
    summary = "with --prefix: delete any number of keys, in many steps and not atomically"
    command.add_argument("--in-parts", action="store_true", help=summary)


def _add_lock(command: argparse.ArgumentParser) -> None:
    add = command.add_argument
    add("key", metavar="NAME", type=types.parse_key, help="the lock's keys begin with NAME/lock-")
    summary = "after `--`: the command and its arguments (default: hold the lock until interrupted)"
    add("program", metavar="COMMAND", nargs="*", default=[], help=summary)
    summary = "give up after this time, with status 9; 0 tries once (default: no limit)"
    add("--wait", dest="wait_seconds", metavar="DURATION", type=types.parse_duration, help=summary)
    summary = "free the lock this long after a crash (default: %(default)ss)"
    add("--ttl", dest="ttl_seconds", metavar="TTL", type=types.parse_ttl, default=LOCK_TTL_SECONDS, help=summary)
    _add_escaped(command)


def _add_ls(command: argparse.ArgumentParser) -> None:
    add = command.add_argument
    add("prefix", metavar="PREFIX", nargs="?", default="", type=os.fsencode, help="default: all keys")
    add("--start", metavar="KEY", type=types.parse_key, help="only keys from this key on")
    add("--end", metavar="KEY", type=types.parse_key, help="only keys below this key")
    add("--limit", metavar="N", type=types.parse_positive, help="at most N keys")
    add("--keys-only", action="store_true", help="leave out the values")
    _add_escaped(command)


def _add_txn(command: argparse.ArgumentParser) -> None:
    summary = 'JSON with "if", "then" and "else", as for POST /v1/txn (default: standard input)'
    command.add_argument("file", metavar="FILE", nargs="?", help=summary)


def _add_changes(command: argparse.ArgumentParser) -> None:
    add = command.add_argument
    add("key", metavar="KEY", nargs="?", type=types.parse_key, help="default: all keys")
    add("--prefix", action="store_true", help="all keys that begin with KEY")
    add("--from", dest="after", metavar="REVISION", type=types.parse_number, help="begin after this revision")
    _add_escaped(command)


def _add_watch(command: argparse.ArgumentParser) -> None:
    command.add_argument("--previous", action="store_true", help="also print the value before each change")
    command.add_argument("--count", metavar="N", type=types.parse_positive, help="end after N revisions with changes")


def _add_ttl(command: argparse.ArgumentParser) -> None:
    command.add_argument("ttl_seconds", metavar="TTL", type=types.parse_ttl, help="time to live: 90, 1h30m")


def _add_lease_id(command: argparse.ArgumentParser) -> None:
    command.add_argument("lease", metavar="ID")


def _add_once(command: argparse.ArgumentParser) -> None:
    command.add_argument("--once", action="store_true", help="renew the lease once, and end")


def _add_diff(command: argparse.ArgumentParser) -> None:
    add = command.add_argument
    add("--prefix", default=b"", type=os.fsencode, help="default: all keys")
    add("--from", dest="first", **_POINT, required=True, help=f"the earlier state: {_POINT_FORMS}")
    add("--to", dest="second", **_POINT, help="the later state (default: the present)")


def _add_undo(command: argparse.ArgumentParser) -> None:
    add = command.add_mutually_exclusive_group(required=True).add_argument
    add("--prefix", type=types.parse_key, default=b"", help="the keys that begin with it")
    add("--all", action="store_true", help="all keys")
    add = command.add_argument
    add("--to", **_POINT, required=True, help=f"the state to return to: {_POINT_FORMS}")
    add("--until", **_POINT, help="undo only the changes up to this moment or revision")
    add("--with-leases", action="store_true", help="also undo keys with leases, except for locks and elections")
    add("--allow-empty", action="store_true", help="return even to a time at which the store had no keys")
    add = command.add_mutually_exclusive_group().add_argument
    add("-y", "--yes", action="store_true", help="carry out the plan without asking")
    add("--dry-run", action="store_true", help="only show the plan")


def _add_backup(command: argparse.ArgumentParser, *, is_plugin: bool) -> None:
    add = command.add_argument
    summary = _LOCATIONS + (" (default: let the operator take a backup as in spec.backup)" if is_plugin else "")
    add("location", metavar="TARGET", nargs="?" if is_plugin else None, type=types.parse_location, help=summary)
    add("--at", **_POINT, help=f"save a past state: {_POINT_FORMS}")
    add("--keep", dest="keep_count", metavar="N", type=types.parse_positive, help="keep the store's N newest backups")
    summary = "keep the backups of this time, such as 30d; with --keep, those that either option keeps"
    add("--keep-for", metavar="DURATION", type=types.parse_keep_for, help=summary)
    add("--replace", action="store_true", help="replace a backup of another store, or one with far more keys")
    command.set_defaults(allow_empty=False)


def _add_restore(command: argparse.ArgumentParser) -> None:
    add = command.add_mutually_exclusive_group(required=True).add_argument
    add("location", metavar="SOURCE", nargs="?", type=types.parse_location, help=f"{_LOCATIONS}, for its newest backup")
    add("--cancel", action="store_true", help="delete an unfinished restore, and let the store serve without keys")
    summary = "if the folder can be read and has no backup, let the store serve without keys"
    command.add_argument("--allow-empty", action="store_true", help=summary)
    summary = "restore only keys and leases, without the users and roles from etcd's API, and without AuthEnable"
    command.add_argument("--no-users", action="store_true", help=summary)


def _add_backup_results(command: argparse.ArgumentParser) -> None:
    command.add_argument("--verify", action="store_true", help="only check an existing backup; needs no store")
    summary = "in a folder, take a backup of the store with this id or name; `slkv backups` lists them"
    command.add_argument("--store", dest="of_store", metavar="ID|NAME", type=types.parse_location, help=summary)
    command.add_argument("--before", **_POINT, help=f"in a folder, take the last backup before this: {_POINT_FORMS}")
    command.add_argument("--result-file", metavar="FILE", help="also write the result to this file, as JSON")


def _add_console(command: argparse.ArgumentParser) -> None:
    command.add_argument("--port", type=types.parse_port, default=0, help=f"port on {serve.HOST} (default: a free one)")


def _add_migration(command: argparse.ArgumentParser, *, etcd_option: str, store_option: str | None) -> None:
    add = command.add_argument
    urls: dict[str, Any] = {"metavar": "URL", "type": types.parse_urls, "required": True}
    add(etcd_option, dest="etcd_urls", **urls, help="etcd's client URL, or several with commas")
    if store_option:
        add(store_option, dest="store_urls", **urls, help="the URL of the store's etcd port; it replaces --url")
    add("--etcd-ca-file", metavar="FILE", help="PEM file with the CAs that verify etcd")
    add("--etcd-cert-file", metavar="FILE", help="PEM file with a client certificate for etcd")
    add("--etcd-key-file", metavar="FILE", help="PEM file with the key of that certificate")
    add("--etcd-user", metavar="NAME", help="a user of etcd, if its authentication is enabled")
    add("--etcd-password-file", metavar="FILE", help="file with the password of that user")
