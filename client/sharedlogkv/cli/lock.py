"""`slkv lock`: holds a lock while a command runs, or until a signal arrives."""

import asyncio
import os
import signal
import socket
from argparse import Namespace
from typing import Final

from sharedlogkv.cli.errors import CommandExited, Signalled
from sharedlogkv.cli.process_group import ProcessGroup, handle_signals
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import HeldLock, Store
from sharedlogkv.client.keepalives import TRUSTED_FRACTION
from sharedlogkv.client.model import build_member

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
"""These signals ask a command to end."""

ENDING_SIGNALS: Final = (*STOP_SIGNALS, signal.SIGUSR1, signal.SIGUSR2)
"""A running command gets these signals. Without one, they release the lock and end `slkv`."""

GRACE_FRACTION: Final = (1 - TRUSTED_FRACTION) / 2
"""Fraction of the TTL between SIGTERM and SIGKILL. It is half of the time until the lease can expire."""

STOP_SECONDS: Final = 5.0
"""The children of a stopped command get SIGTERM after this time, and SIGKILL after twice this time.

The first wait is for children that have got the command's signal. A second signal could interrupt their clean-up.
"""


async def run_with_lock(store: Store, arguments: Namespace) -> None:
    """Carry out `slkv lock`.

    Raises:
        CommandExited: the command has ended with a status other than 0.
        Signalled: a signal has arrived while no command ran.
    """
    holder = _Holder(store, arguments)
    with (
        handle_signals(ENDING_SIGNALS, holder.handle_signal),
        handle_signals([signal.SIGTSTP], lambda _: streams.note("a lock can't be suspended; Ctrl-C ends it")),
    ):
        await holder.run()


class _Holder:
    def __init__(self, store: Store, arguments: Namespace) -> None:
        self._store = store
        self._arguments = arguments
        self._task = asyncio.current_task()
        self._command: ProcessGroup | None = None
        self._signal: int | None = None  # that has cancelled the task
        self._is_stopping = False

    def handle_signal(self, number: int) -> None:
        if self._command is not None:
            self._is_stopping |= number in STOP_SIGNALS
            self._command.send_signal(number)
        elif self._task is not None:
            self._signal = number
            self._task.cancel()

    async def run(self) -> None:
        arguments, status = self._arguments, 0
        settings = {"ttl_seconds": arguments.ttl_seconds, "timeout_seconds": arguments.wait_seconds}
        try:
            async with self._store.lock(
                arguments.key, value=f"{socket.gethostname()}:{os.getpid()}", **settings
            ) as lock:
                if arguments.program:
                    status = await self._run_command(lock)
                else:
                    self._announce(lock)
                    await asyncio.Event().wait()
        except asyncio.CancelledError:
            if self._signal is None:
                raise
            raise Signalled(self._signal) from None
        if status:
            raise CommandExited(status)

    def _announce(self, lock: HeldLock) -> None:
        if self._arguments.output == "json":
            streams.write_json(build_member("key", lock.key) | {"fencingNumber": lock.fencing_number})
        else:
            streams.write_lines([f"locked, fencing number {lock.fencing_number}"])

    async def _run_command(self, lock: HeldLock) -> int:
        variables = {"SLKV_FENCING_NUMBER": str(lock.fencing_number)}
        if "\0" not in lock.key:  # A variable can't contain a zero byte.
            variables["SLKV_LOCK_KEY"] = lock.key
        with ProcessGroup(self._arguments.program, variables) as command:
            self._command = command
            try:
                status = await command.wait()
                # A shell ends at once, and its children would outlast the lock. A terminal's signals bypass `slkv`.
                if self._is_stopping or status - 128 in signal.valid_signals():
                    await command.wait_for_all(STOP_SECONDS)
                    await command.end(STOP_SECONDS)
            except asyncio.CancelledError:  # The lock is lost.
                await command.end(lock.lease.ttl_seconds * GRACE_FRACTION)
                raise
            finally:
                self._command = None
            return status
