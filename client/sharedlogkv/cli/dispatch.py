"""Reads the input of a command, connects to the store, and runs the command."""

import argparse
import contextlib
from collections.abc import Mapping

from sharedlogkv.cli.arguments import MIGRATION_COMMANDS
from sharedlogkv.cli.backup.listing import list_backups
from sharedlogkv.cli.backup.restore import verify_backup
from sharedlogkv.cli.commands import COMMANDS
from sharedlogkv.cli.connection import parse_connection, translate_error
from sharedlogkv.cli.endpoint_status import show_endpoints
from sharedlogkv.cli.migration.command import migrate
from sharedlogkv.cli.plugin.backup import request_backup
from sharedlogkv.cli.plugin.console import serve_console
from sharedlogkv.cli.plugin.discovery import connect
from sharedlogkv.cli.plugin.status import show_store
from sharedlogkv.cli.plugin.store_list import show_stores
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.event_loop import run_until_signalled
from sharedlogkv.cli.transaction_input import parse_transaction
from sharedlogkv.client import StoreError


def run_command(arguments: argparse.Namespace, environ: Mapping[str, str], *, is_plugin: bool) -> None:
    """Run the command in `arguments`.

    Raises:
        CommandFailed: the exit status is not 0.
    """
    if arguments.command == "backups":
        list_backups(arguments)
        return
    if is_plugin and arguments.store is None:
        run_until_signalled(show_stores(arguments))
        return
    if getattr(arguments, "verify", False):
        verify_backup(arguments)
        return
    _read_input(arguments)
    try:
        run_until_signalled(_run(arguments, environ, is_plugin=is_plugin))
    except StoreError as error:
        raise translate_error(error) from error


def _read_input(arguments: argparse.Namespace) -> None:
    if arguments.command == "put" and arguments.value is None:
        arguments.value = streams.read_input(None, what="the value")
    elif arguments.command == "put" and arguments.value == b"-" and streams.has_redirected_input():
        streams.note("the value is the character '-'; to store standard input, leave out VALUE")
    elif arguments.command == "txn":
        arguments.transaction = parse_transaction(streams.read_input(arguments.file, what="the transaction"))


async def _run(arguments: argparse.Namespace, environ: Mapping[str, str], *, is_plugin: bool) -> None:
    if arguments.command == "status":
        await (show_store(arguments) if is_plugin else show_endpoints(parse_connection(arguments, environ), arguments))
        return
    if arguments.command == "console":
        await serve_console(arguments)
        return
    if arguments.command == "backup" and arguments.location is None:
        await request_backup(arguments)
        return
    connecting = connect(arguments) if is_plugin else contextlib.nullcontext(parse_connection(arguments, environ))
    async with connecting as connection:
        if arguments.command in MIGRATION_COMMANDS:
            await migrate(connection, arguments)
        else:
            async with connection.build_store() as store:
                await COMMANDS[arguments.command](store, arguments)
