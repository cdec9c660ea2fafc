"""Program `sharedlogkv-replica`: reads the configuration, and runs the replica until it is told to stop.

With the first argument `check-kafka`, it runs that command instead.
"""

import asyncio
import gc
import importlib
import logging
import signal
import sys
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Final

import uvloop

from sharedlogkv.json_logs import configure_logging
from sharedlogkv.open_files import raise_file_limit
from sharedlogkv_replica import legacy
from sharedlogkv_replica.app import App
from sharedlogkv_replica.config import Config, find_unknown_variables, parse_config
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import ConfigError

logger = logging.getLogger(__name__)

GARBAGE_OBJECTS: Final = 50_000
"""Number of new objects that start a garbage collection, which takes two or three milliseconds. A thousand writes in
progress are ten thousand objects. With Python's default of 700, the collector would scan them repeatedly and find no
garbage."""

_READY_POLL_SECONDS: Final = 0.5


def run(arguments: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run the program. Return the exit status: 0 after a graceful stop, 1 after a failure, 2 for invalid settings."""
    if arguments and arguments[0] == "check-kafka":
        from sharedlogkv_replica.kafka_check import command  # noqa: PLC0415 # a replica does not need it

        return command.run(arguments[1:], environment)
    try:
        settings = legacy.translate_settings(arguments, environment)
        config = parse_config(settings.arguments, settings.environment)
        configure_logging(config.log_level)
        legacy.migrate_log(config.log)
        app = App(config)
    except ConfigError as error:
        print(f"sharedlogkv-replica: the configuration can't be used:\n{error}", file=sys.stderr)
        return 2
    if config.access_file is None:
        logger.warning("everyone who reaches this replica may read and write all keys; set --access-file")
    if "write_mode" not in config.explicit_fields:
        logger.warning(
            "the write mode defaults to Leaderless, which has no conditional writes, transactions, leases or undo; "
            "give all replicas of the store the same --write-mode, usually Leader (docs/standalone.md)"
        )
    if config.await_restore and config.write_mode is not WriteMode.LEADER:
        logger.warning("--await-restore has no effect, because a restore needs --write-mode Leader")
    for deprecated, successor in settings.replaced.items():
        legacy.warn_once(deprecated, successor)
    if unknown := find_unknown_variables(settings.environment):
        logger.warning("unknown environment variables are ignored", extra={"variables": unknown})
    try:
        run_event_loop(_run_app(app, config), on_signal=app.stop)
    except OSError as error:
        logger.error("can't listen", extra={"detail": str(error)})  # noqa: TRY400 # the text names the address
        return 1
    return 0


async def _run_app(app: App, config: Config) -> None:
    importing = asyncio.create_task(_import_when_ready(app, list_late_modules(config)), name="late imports")
    try:
        await app.run()
    finally:
        importing.cancel()


def list_late_modules(config: Config) -> list[str]:
    """Return the modules that the replica may need, but not for its start. Their users import them on demand."""
    names = ["prometheus_client"]
    if config.etcd_port is not None:
        names.append("sharedlogkv_replica.etcd_api.gateway.websocket")
    return names


async def _import_when_ready(app: App, names: Sequence[str]) -> None:
    """Import modules in a thread, so that their first use does not stall the event loop."""
    while not app.replica.state.has_map:  # noqa: ASYNC110 # no event tells this, and nothing waits for the imports
        await asyncio.sleep(_READY_POLL_SECONDS)
    for name in names:
        await asyncio.to_thread(importlib.import_module, name)


def run_event_loop(main: Coroutine[None, None, None], *, on_signal: Callable[[], None]) -> None:
    """Run `main` in a process that is tuned for a replica. Call `on_signal` for each SIGTERM and SIGINT."""
    raise_file_limit()
    gc.freeze()  # so the collection before a replay skips the modules
    gc.set_threshold(GARBAGE_OBJECTS, 20, 20)
    uvloop.run(_handle_signals(main, on_signal))


async def _handle_signals(main: Coroutine[None, None, None], on_signal: Callable[[], None]) -> None:
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, on_signal)
    await main
