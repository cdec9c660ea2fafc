"""`kubectl slkv backup --consistency eventual`: asks each running pod, and saves the best one."""

import functools

from sharedlogkv.cli.backup.save import save_best_replica
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.backups import BackupArguments
from sharedlogkv.cli.plugin.discovery import connect_to_pod, find_store


async def save_best_pod(arguments: BackupArguments) -> None:
    """Back up the store that the arguments name."""
    store = await find_store(arguments)
    if not (pods := await store.list_running_pods()):
        message = f"the store {store.name} has no running replica; `kubectl slkv status {store.name}` says what to do"
        raise CommandFailed(message, ExitStatus.UNAVAILABLE)
    await save_best_replica([functools.partial(connect_to_pod, store, arguments, pod) for pod in pods], arguments)
