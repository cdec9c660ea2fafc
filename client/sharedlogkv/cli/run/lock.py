"""`slkv lock`: holds a lock while a command runs, or until a signal arrives."""

import asyncio
import contextlib
import logging
import os
import socket
import sys
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.cli.errors import CommandExited, CommandFailed, ExitStatus
from sharedlogkv.cli.options.programs import LockArguments
from sharedlogkv.cli.run.cron import claim_run
from sharedlogkv.cli.run.inheritance import read_environ
from sharedlogkv.cli.run.signal_relay import LockRelay
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_bytes, shorten
from sharedlogkv.client import HeldLock, LockTimeout, Store, StoreError
from sharedlogkv.client.keepalives import TRUSTED_FRACTION
from sharedlogkv.client.model import build_member

GRACE_FRACTION: Final = (1 - TRUSTED_FRACTION) / 2
"""Fraction of the TTL between SIGTERM and SIGKILL. It is half of the time until the lease can expire."""

STOP_SECONDS: Final = 5.0
"""The grace time for the children of a stopped command."""

QUIET_WAIT_SECONDS: Final = 1.0
"""After this time in the queue, a terminal is told who holds the lock."""


async def run_with_lock(store: Store, arguments: LockArguments) -> None:
    """Carry out `slkv lock`.

    Raises:
        CommandExited: the command has ended with a status other than 0.
        Signalled: a signal has arrived while no command ran.
    """
    relay = LockRelay()
    is_mailed = arguments.cron_seconds is not None and not sys.stderr.isatty()  # cron mails any output
    with relay.handle_signals(), streams.hide_log(below=logging.ERROR if is_mailed else logging.NOTSET):
        try:
            status = await _hold(store, arguments, relay)
        except LockTimeout as error:
            if error.holder is None:
                raise
            problem = f"the lock {os.fsdecode(arguments.key)!r} is held by {_describe_holder(error.holder)}"
            if arguments.cron_seconds is None:
                raise CommandFailed(f"{problem}, and was not acquired in time", ExitStatus.LOCK_TIMEOUT) from error
            status = _skip(problem, arguments)
        if status:
            raise CommandExited(status)


async def _hold(store: Store, arguments: LockArguments, relay: LockRelay) -> int:
    started_at, holder = datetime.now(UTC), f"{socket.gethostname()}:{os.getpid()}"
    async with _acquire(store, arguments, holder) as lock:
        if not arguments.program:
            _announce(lock, arguments)
            await asyncio.Event().wait()
        if arguments.cron_seconds is not None:
            earlier = await claim_run(store, lock, holder, started_at, interval_seconds=arguments.cron_seconds)
            if earlier is not None:
                return _skip(f"{earlier.holder} has run it at {earlier.started_at.astimezone():%F %T}", arguments)
        return await _run_command(lock, arguments, relay)


@contextlib.asynccontextmanager
async def _acquire(store: Store, arguments: LockArguments, holder: str) -> AsyncIterator[HeldLock]:
    wait_seconds = 0 if arguments.wait_seconds is None and arguments.cron_seconds else arguments.wait_seconds
    lock = store.lock(arguments.key, value=holder, ttl_seconds=arguments.ttl_seconds, timeout_seconds=wait_seconds)
    explaining = asyncio.create_task(_explain_wait(store, arguments.key))
    try:
        async with lock as held:
            explaining.cancel()
            yield held
    finally:
        explaining.cancel()


async def _explain_wait(store: Store, name: bytes) -> None:
    if sys.stderr.isatty():
        await asyncio.sleep(QUIET_WAIT_SECONDS)
        with contextlib.suppress(StoreError):  # The waiter reports it.
            if (leader := await store.election(name).leader()) is not None:
                streams.note(f"waiting for the lock, which is held by {_describe_holder(leader.value)}")


def _describe_holder(value: bytes) -> str:
    return shorten(escape_bytes(value), 100) or "a client without a name"


def _skip(reason: str, arguments: LockArguments) -> int:
    if arguments.output == "json":
        streams.write_json({"skipped": True, "reason": reason})
    elif sys.stderr.isatty():
        streams.note(f"skipping the command: {reason}")
    return ExitStatus.OK


def _announce(lock: HeldLock, arguments: LockArguments) -> None:
    if arguments.output == "json":
        streams.write_json(build_member("key", lock.key) | {"fencingNumber": lock.fencing_number})
    else:
        streams.write_lines([f"locked, fencing number {lock.fencing_number}"])


async def _run_command(lock: HeldLock, arguments: LockArguments, relay: LockRelay) -> int:
    environ = {**read_environ(), "SLKV_FENCING_NUMBER": str(lock.fencing_number)}
    if "\0" not in lock.key:  # A variable can't contain a zero byte.
        environ["SLKV_LOCK_KEY"] = lock.key
    with relay.start(arguments.program, environ) as command:
        try:
            return await relay.wait(command, STOP_SECONDS)
        except asyncio.CancelledError:  # The lock is lost.
            await command.end_together(lock.lease.ttl_seconds * GRACE_FRACTION)
            raise
