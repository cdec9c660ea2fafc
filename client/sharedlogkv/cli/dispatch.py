"""Prepares what a command needs, and runs it. Imports are late, so that a command waits only for its own modules."""

import contextlib
import importlib
from collections.abc import Mapping
from typing import Any

from sharedlogkv.cli.records import Arguments, Invocation, Needs


def run_command(arguments: Invocation, environ: Mapping[str, str]) -> None:
    """Run a command. Raises `CommandFailed` if its exit status is not 0."""
    function = load(arguments.handler.function)
    if arguments.handler.needs is Needs.NOTHING:
        function(arguments)
    else:
        from sharedlogkv.cli.terminal.event_loop import run_until_signalled  # noqa: PLC0415 -- slow to import

        assert isinstance(arguments, Arguments)
        run_until_signalled(_run_in_event_loop(function, arguments, environ))


def load(name: str) -> Any:
    """Import and return the function `MODULE:FUNCTION` of this package."""
    module, _, function = name.partition(":")
    return getattr(importlib.import_module(f"sharedlogkv.cli.{module}"), function)


async def _run_in_event_loop(function: Any, arguments: Arguments, environ: Mapping[str, str]) -> None:
    from sharedlogkv.cli.connection import parse_connection, translate_error  # noqa: PLC0415 -- slow to import
    from sharedlogkv.client import StoreError  # noqa: PLC0415 -- slow to import

    try:
        if arguments.handler.needs is Needs.EVENT_LOOP:
            await function(arguments)
            return
        async with contextlib.AsyncExitStack() as stack:
            if arguments.store is None:
                connection = parse_connection(arguments, environ)
            else:
                connection = await stack.enter_async_context(load("plugin.discovery:connect")(arguments))
            if arguments.handler.needs is Needs.STORE:
                await function(await stack.enter_async_context(connection.build_store()), arguments)
            else:
                await function(connection, arguments)
    except StoreError as error:
        raise translate_error(error) from error
