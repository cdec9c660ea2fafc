"""Reads the input of a command, connects to the store, and runs the command."""

import argparse
import contextlib
import importlib
import os
from collections.abc import Mapping
from typing import Any

from sharedlogkv.cli.arguments import COMMANDS
from sharedlogkv.cli.connection import parse_connection, translate_error
from sharedlogkv.cli.options.backups import MIGRATION_COMMANDS
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.event_loop import run_until_signalled
from sharedlogkv.client import StoreError


def run_command(arguments: argparse.Namespace, environ: Mapping[str, str], *, is_plugin: bool) -> None:
    """Run the command in `arguments`.

    Raises:
        CommandFailed: the exit status is not 0.
    """
    if arguments.command == "backups":
        load("backup.listing:list_backups")(arguments)
        return
    if is_plugin and arguments.store is None:
        run_until_signalled(load("plugin.store_list:show_stores")(arguments))
        return
    if getattr(arguments, "verify", False):
        load("backup.restore:verify_backup")(arguments)
        return
    _read_input(arguments)
    try:
        run_until_signalled(_run(arguments, environ, is_plugin=is_plugin))
    except StoreError as error:
        raise translate_error(error) from error


def load(name: str) -> Any:
    """Import and return the function `MODULE:FUNCTION` of this package. So a command waits only for its own modules."""
    module, _, function = name.partition(":")
    return getattr(importlib.import_module(f"sharedlogkv.cli.{module}"), function)


def _read_input(arguments: argparse.Namespace) -> None:
    if arguments.command == "put" and arguments.value is None:
        arguments.value = streams.read_input(None, what="the value")
    elif arguments.command == "put" and arguments.value == b"-" and streams.has_redirected_input():
        streams.note("the value is the character '-'; to store standard input, leave out VALUE")
    elif arguments.command == "put" and arguments.value.startswith(b"@") and os.path.isfile(arguments.value[1:]):  # noqa: PTH113 -- `Path` can raise
        streams.note(f"the value is the text '{os.fsdecode(arguments.value)}'; to store the file, use `put KEY < FILE`")
    elif arguments.command == "txn":
        arguments.transaction = load("transaction_input:parse_transaction")(
            streams.read_input(arguments.file, what="the transaction")
        )


def _find_plugin_function(arguments: argparse.Namespace) -> str | None:
    """Return the function of a command that needs more of the cluster than one ready replica."""
    if arguments.command == "backup" and arguments.location is None:
        return "plugin.backup:request_backup"
    if arguments.command == "backup" and arguments.consistency == "eventual":
        return "plugin.eventual_backup:save_best_pod"
    if arguments.command in ("restart", "suspend", "resume", "promote"):
        return "plugin.lifecycle.command:run_operation"
    return {
        "console": "plugin.console:serve_console",
        "logs": "plugin.logs.command:show_logs",
        "rescue": "plugin.rescue.command:rescue_store",
        "status": "plugin.status:show_store",
    }.get(arguments.command)


async def _run(arguments: argparse.Namespace, environ: Mapping[str, str], *, is_plugin: bool) -> None:
    if is_plugin and (function := _find_plugin_function(arguments)):
        await load(function)(arguments)
        return
    if arguments.command == "status":
        await load("endpoint_status:show_endpoints")(parse_connection(arguments, environ), arguments)
        return
    connecting = (
        load("plugin.discovery:connect")(arguments)
        if is_plugin
        else contextlib.nullcontext(parse_connection(arguments, environ))
    )
    async with connecting as connection:
        if arguments.command in MIGRATION_COMMANDS:
            await load("migration.command:migrate")(connection, arguments)
        else:
            async with connection.build_store() as store:
                await load(COMMANDS[arguments.command].function or "")(store, arguments)
