"""Connects to etcd and to the store, runs the copy, and prints its result."""

import os
from typing import Final

from sharedlogkv.cli import plain_data, results
from sharedlogkv.cli.connection import Connection
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration import snapshot_file
from sharedlogkv.cli.migration.copier import Summary, copy_all
from sharedlogkv.cli.migration.gateway import Gateway, Login, open_gateway
from sharedlogkv.cli.migration.target import EtcdTarget, StoreTarget
from sharedlogkv.cli.options.backups import MigrationArguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.inputs.saved import parse_password

_STORE_MEMBER_NAME: Final = "sharedlogkv"


async def migrate(store_connection: Connection, arguments: MigrationArguments) -> None:
    """Run `import-etcd` or `export-etcd`. `store_connection` leads to the store's etcd port."""
    if path := next(filter(os.path.isfile, arguments.etcd_urls), None):
        raise CommandFailed(f"{path} is a file, and no URL; {snapshot_file.REMEDY}", ExitStatus.USAGE)
    files = arguments.etcd_ca_file, arguments.etcd_cert_file, arguments.etcd_key_file
    etcd_connection = Connection(arguments.etcd_urls, None, *files, arguments.timeout_seconds)
    async with (
        open_gateway("etcd", etcd_connection, _read_login(arguments)) as etcd,
        open_gateway("the store", store_connection) as store,
    ):
        await _require_store(store)
        source, target = (etcd, StoreTarget(store)) if arguments.command == "import-etcd" else (store, EtcdTarget(etcd))
        try:
            summary = await copy_all(source, target)
        finally:  # an interrupted copy leaves data too
            if source.is_encrypted and not target.gateway.is_encrypted:
                plain_data.warn_of_copy("the source", target.gateway.name)
    if arguments.etcd_user is not None and not etcd.has_logged_in:
        streams.warn_unused("--etcd-user", "etcd has not asked for a login")
    _show(arguments, summary, source.name, target.gateway.name)


def _read_login(arguments: MigrationArguments) -> Login | None:
    user, path = arguments.etcd_user, arguments.etcd_password_file
    if user is None and path is None:
        return None
    if user is None or path is None:
        raise CommandFailed("--etcd-user and --etcd-password-file need each other", ExitStatus.USAGE)
    try:
        return Login(user, parse_password(streams.read_input(path, what="etcd's password")))
    except ValueError as error:
        raise CommandFailed(f"{path} {error}", ExitStatus.USAGE) from error


async def _require_store(store: Gateway) -> None:
    members = (await store.call("cluster/member/list"))["members"]
    if [member.get("name") for member in members] != [_STORE_MEMBER_NAME]:
        raise CommandFailed("the store's URL leads to an etcd; check --from and --to", ExitStatus.USAGE)


def _show(arguments: MigrationArguments, summary: Summary, source: str, target: str) -> None:
    if summary.expired_keys:
        streams.note(f"left out {format_count(summary.expired_keys, 'key')} whose lease has ended meanwhile")
    if summary.later_keys:
        keys = format_count(summary.later_keys, "key")
        streams.note(f"warning: {source} still has clients, and the copy lacks their writes to {keys}")
    elif summary.later_revisions:
        deletions = format_count(summary.later_revisions, "later deletion")
        streams.note(f"the copy lacks {deletions} in {source}, such as the expiry of a lease")
    accounts = summary.accounts
    for warning in accounts.warnings:
        streams.note(f"warning: {warning}")
    counts = {"keys": summary.keys, "leases": summary.leases, "expiredKeys": summary.expired_keys}
    revisions = {"sourceRevision": summary.source_revision, "targetRevision": summary.target_revision}
    later = {"laterRevisions": summary.later_revisions, "laterKeys": summary.later_keys}
    names = {"users": accounts.users, "roles": accounts.roles, "warnings": accounts.warnings}
    copied = f"{format_count(summary.keys, 'key')} and {format_count(summary.leases, 'lease')}"
    copied += f" of revision {summary.source_revision}"
    if accounts.users or accounts.roles:
        copied += f", {format_count(len(accounts.users), 'user')} and {format_count(len(accounts.roles), 'role')}"
    result = f"{target} is at revision {summary.target_revision}"
    results.show(arguments, [f"copied and verified {copied}; {result}"], {**counts, **revisions, **later, **names})
