"""The commands that save, load and move a whole store."""

import argparse
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final, Literal

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options.age import AgeArguments, add_identities, add_recipients
from sharedlogkv.cli.options.command import Command, Parser, UsageError
from sharedlogkv.cli.options.reads import add_accept_doubt
from sharedlogkv.cli.options.scopes import POINT, POINT_FORMS
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.records import Arguments, Handler, Needs
from sharedlogkv.cli.terminal import streams

_LOCATIONS: Final = "a file, `-` for a pipe, s3://BUCKET/KEY, or a folder that ends with /"
_ENCRYPTION_OPTIONS: Final = {
    "--recipient": "recipients",
    "--recipients-file": "recipients_files",
    "--clone-key": "clone_key",
    "--plaintext": "plaintext",
}
_STORE_OPTIONS: Final = {
    "--at": "at",
    "--accept-doubt": "accept_doubt",
    "--consistency": "consistency",
    "--keep": "keep_count",
    "--keep-for": "keep_for",
    "--strict-retention": "strict_retention",
    "--replace": "replace",
    "--allow-empty": "allow_empty",
}
_LOCATION_OPTIONS: Final = {
    **_ENCRYPTION_OPTIONS,
    **_STORE_OPTIONS,
    "--identity": "identity_files",
    "--store": "of_store",
    "--before": "before",
    "--result-file": "result_file",
    "--verify": "verify",
}


class LocationArguments(Arguments, AgeArguments):
    """The arguments that `backup` and `restore` share. `location` is empty if none is given."""

    location: str
    of_store: str | None
    before: Point | None
    result_file: str | None
    allow_empty: bool = False


class BackupArguments(LocationArguments):
    """The arguments of `backup`."""

    at: Point | None
    accept_doubt: bool
    consistency: Literal["eventual", "linearizable"] | None
    keep_count: int | None
    keep_for: types.KeepFor | None
    strict_retention: bool
    replace: bool


def _add_backup(command: Parser) -> None:
    add = command.add_argument
    summary = _LOCATIONS + (" (default: let the operator take a backup as in spec.backup)" if command.is_plugin else "")
    add("location", metavar="TARGET", nargs="?" if command.is_plugin else None, type=types.parse_location, help=summary)
    add("--at", **POINT, help=f"save a past state: {POINT_FORMS}")
    add_accept_doubt(command)
    summary = "`eventual` needs no Kafka: it saves the memory of the best reachable replica (default: linearizable)"
    add("--consistency", **types.one_of("eventual", "linearizable"), help=summary)
    add("--keep", dest="keep_count", metavar="N", type=types.parse_positive, help="keep the store's N newest backups")
    summary = "keep the backups of this time, such as 30d; with --keep, those that either option keeps"
    add("--keep-for", metavar="DURATION", type=types.parse_keep_for, help=summary)
    add("--strict-retention", action="store_true", help="fail if an expired backup can't be deleted (default: warn)")
    add("--replace", action="store_true", help="replace any backup, and keep no copy of a fuller one")
    add_recipients(command)
    command.epilog = "In the operator's clones, $SLKV_CLONE makes an --at before the store's creation an error."
    summary = "for the operator's clones: encrypt to this identity, which is created if missing"
    add("--clone-key", metavar="FILE", type=types.parse_location, help=summary)
    _add_backup_results(command)


class RestoreArguments(LocationArguments):
    """The arguments of `restore`."""

    cancel: bool
    no_users: bool


def _add_restore(command: Parser) -> None:
    add = command.add_mutually_exclusive_group(required=True).add_argument
    add("location", metavar="SOURCE", nargs="?", type=types.parse_location, help=f"{_LOCATIONS}, for its newest backup")
    add("--cancel", action="store_true", help="delete an unfinished restore, and let the store serve without keys")
    summary = "if the folder can be read and has no backup, let the store serve without keys"
    command.add_argument("--allow-empty", action="store_true", help=summary)
    summary = "restore only keys and leases, without the users, roles and `etcdctl auth enable` of etcd's API"
    command.add_argument("--no-users", action="store_true", help=summary)
    _add_backup_results(command)


def _add_backup_results(command: Parser) -> None:
    command.add_argument("--verify", action="store_true", help="only check an existing backup; needs no store")
    add_identities(command)
    summary = "in a folder, take a backup of the store with this id or name; `slkv backups` lists them"
    command.add_argument("--store", dest="of_store", metavar="ID|NAME", type=types.parse_location, help=summary)
    command.add_argument("--before", **POINT, help=f"in a folder, take the last backup before this: {POINT_FORMS}")
    command.add_argument("--result-file", metavar="FILE", help="also write the result to this file, as JSON")


def _list_given(arguments: argparse.Namespace, options: Mapping[str, str]) -> list[str]:
    values = {option: vars(arguments).get(name) for option, name in options.items()}
    return [option for option, value in values.items() if value is not None and value is not False]


def _warn_of_store_options(arguments: argparse.Namespace, words: Sequence[str]) -> None:
    typed = [word.partition("=")[0] for word in words]
    connection = [each for each in ("--url", "--token-file", "--ca-file", "--cert-file", "--key-file") if each in typed]
    for option in _list_given(arguments, _STORE_OPTIONS | {"--no-users": "no_users"}) + connection:
        streams.warn_unused(option, "this command only reads backups")


def _finish_location(arguments: argparse.Namespace, words: Sequence[str]) -> None:
    if arguments.location is None:
        if given := _list_given(arguments, _LOCATION_OPTIONS):
            raise UsageError(f"{given[0]} needs the location of a backup")
        if vars(arguments).get("no_users"):
            streams.warn_unused("--no-users", "--cancel restores nothing")
        arguments.location = ""
    if arguments.verify:
        _warn_of_store_options(arguments, words)
        arguments.handler = Handler("backup.restore:verify_backup", Needs.NOTHING)


def _finish_backup(arguments: argparse.Namespace, words: Sequence[str]) -> None:
    _finish_location(arguments, words)
    if arguments.consistency == "eventual" and arguments.at is not None:
        raise UsageError("--consistency eventual saves a replica's present state; leave it out, or --at")
    if arguments.verify:
        if given := _list_given(arguments, _ENCRYPTION_OPTIONS):
            raise UsageError(f"{given[0]} is for a new backup; --verify decrypts with --identity")
    elif arguments.of_store is not None or arguments.before is not None:
        raise UsageError("--store and --before choose an existing backup; use them with `restore` or --verify")
    elif arguments.identity_files:
        raise UsageError("--identity decrypts an existing backup; add --verify, or encrypt with --recipient")
    elif not arguments.location:
        arguments.handler = Handler("plugin.backup:request_backup", Needs.EVENT_LOOP)
    elif arguments.parser.is_plugin and arguments.consistency == "eventual":
        arguments.handler = Handler("plugin.eventual_backup:save_best_pod", Needs.EVENT_LOOP)


class ListingArguments(Arguments):
    """The arguments of `backups`."""

    folder: str


def _add_folder(command: Parser) -> None:
    command.add_argument("folder", metavar="FOLDER", type=types.parse_location, help="a path, or s3://BUCKET/FOLDER/")


class MigrationArguments(Arguments):
    """The arguments of `import-etcd` and `export-etcd`."""

    etcd_urls: Sequence[str]
    etcd_ca_file: str | None
    etcd_cert_file: str | None
    etcd_key_file: str | None
    etcd_user: str | None
    etcd_password_file: str | None


def _add_migration(command: Parser, *, etcd_option: str, store_option: str) -> None:
    add = command.add_argument
    urls: dict[str, Any] = {"metavar": "URL", "type": types.parse_urls, "required": True}
    add(etcd_option, dest="etcd_urls", **urls, help="etcd's client URL, or several with commas")
    if not command.is_plugin:
        add(store_option, dest="store_urls", **urls, help="the URL of the store's etcd port; it replaces --url")
    add("--etcd-ca-file", metavar="FILE", help="PEM file with the CAs that verify etcd")
    add("--etcd-cert-file", metavar="FILE", help="PEM file with a client certificate for etcd")
    add("--etcd-key-file", metavar="FILE", help="PEM file with the key of that certificate")
    add("--etcd-user", metavar="NAME", help="a user of etcd, if its authentication is enabled")
    add("--etcd-password-file", metavar="FILE", help="file with the password of that user")


def _finish_migration(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    if not arguments.parser.is_plugin:
        if f"--url={arguments.url}" in arguments.connection_words:
            streams.note("warning: --url is not used, because --from and --to name both sides")
        arguments.url = ",".join(arguments.store_urls)


COMMANDS: Final = (
    Command(
        "backup",
        "save all keys and leases of one revision",
        Handler("backup.save:save_backup"),
        BackupArguments,
        _add_backup,
        _finish_backup,
    ),
    Command(
        "restore",
        "load a backup into an empty store",
        Handler("backup.restore:restore_backup"),
        RestoreArguments,
        _add_restore,
        _finish_location,
    ),
    Command(
        "backups",
        "list the backups in a folder; needs no store",
        Handler("backup.listing:list_backups", Needs.NOTHING),
        ListingArguments,
        _add_folder,
        _warn_of_store_options,
        takes_store=False,
    ),
    Command(
        "import-etcd",
        "copy the keys, leases and users of an etcd into an empty store",
        Handler("migration.command:migrate", Needs.ETCD_CONNECTION),
        MigrationArguments,
        partial(_add_migration, etcd_option="--from", store_option="--to"),
        _finish_migration,
    ),
    Command(
        "export-etcd",
        "copy the keys, leases and users of a store into an empty etcd",
        Handler("migration.command:migrate", Needs.ETCD_CONNECTION),
        MigrationArguments,
        partial(_add_migration, etcd_option="--to", store_option="--from"),
        _finish_migration,
    ),
)
