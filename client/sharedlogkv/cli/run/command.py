"""Starts the command of `slkv run`, and restarts or signals it after changes.

The command never starts without its settings. Once it runs, no fault of the store and no bad key ends it: it keeps the
last settings that were usable. `slkv` ends when the command does, and leaves restarts after a crash to its supervisor.
"""

import asyncio
import contextlib
import functools
import logging
import math
import signal
from typing import Final

from sharedlogkv.cli.errors import CommandExited, CommandFailed
from sharedlogkv.cli.options.programs import RunArguments
from sharedlogkv.cli.run.bursts import Bursts
from sharedlogkv.cli.run.folder import Folder
from sharedlogkv.cli.run.inheritance import read_environ
from sharedlogkv.cli.run.process_group import ProcessGroup
from sharedlogkv.cli.run.settings import Settings
from sharedlogkv.cli.run.signal_relay import RunRelay
from sharedlogkv.cli.run.variables import Variables, remove_credentials
from sharedlogkv.cli.run.watchdog import Watchdog
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count, shorten
from sharedlogkv.client import Store, StoreError
from sharedlogkv.client.consistency import read_latest

CHECK_SECONDS: Final = 5.0
"""Interval of the checks that no key triggers. A disk may have room again, or the store may be away."""

RELOAD_SECONDS: Final = 5.0
"""A command that dies of the signal for a change within this time is restarted."""


async def run_with_settings(store: Store, arguments: RunArguments) -> None:
    """Carry out `slkv run`.

    Raises:
        CommandFailed: the settings are not usable at the start, or the command can't be started.
        CommandExited: the command has ended with a status other than 0.
        Signalled: a signal has arrived while no command ran, or has ended the whole process group.
    """
    bursts = Bursts(arguments.pause_seconds, arguments.max_pause_seconds, arguments.splay_seconds)
    async with contextlib.AsyncExitStack() as stack:
        witness = stack.enter_context(contextlib.closing(Watchdog(in_new_group=False)))
        relay = RunRelay(witness, arguments.grace_seconds, has_grace=arguments.has_grace)
        stack.enter_context(relay.handle_signals())
        if isinstance(arguments.on_change, signal.Signals):
            relay.inheritance.ignored.discard(arguments.on_change)  # A shell can't trap a signal that nohup ignores.
        target = _build_target(arguments, store.transport.read_bearer_token())
        following = await stack.enter_async_context(contextlib.AsyncExitStack())
        mirrors = {prefix: store.mirror(prefix, on_change=lambda _: bursts.add()) for prefix in arguments.prefixes}
        doubt = await _catch_up(store, arguments.prefixes[0], arguments.timeout_seconds)
        for mirror in mirrors.values():
            await following.enter_async_context(mirror)
        if doubt:
            age_seconds = max(mirror.staleness_seconds for mirror in mirrors.values())
            age = "of unknown age" if age_seconds == math.inf else f"up to {math.ceil(age_seconds):,}s old"
            streams.note(f"warning: starting with settings that are {age}, because no replica confirms them: {doubt}")
        if isinstance(target, Folder):
            stack.callback(target.close)
        settings = Settings(store, mirrors, target, allows_empty=arguments.allow_empty)
        await settings.update()
        if not _follows_changes(arguments):
            await following.aclose()
        with streams.hide_log(below=logging.WARNING):  # An outage must not fill the command's log with retries.
            status = await _Supervisor(settings, bursts, relay, arguments).run()
        if status:
            raise CommandExited(status)


async def _catch_up(store: Store, prefix: bytes, timeout_seconds: float) -> str:
    """Make the client's later reads include all acknowledged writes. If that is not possible in time, return why.

    Once a replica has answered at all, this takes at most half of the remaining time. The rest is for the mirrors.
    """
    loop, read = asyncio.get_running_loop(), functools.partial(store.list, prefix, limit=1)
    deadline = loop.time() + timeout_seconds
    await read()
    try:
        async with asyncio.timeout((deadline - loop.time()) / 2):
            # A read-only store has no linearizable reads, but it can catch up with the end of its log.
            await read_latest(
                lambda level: read(consistency=level) if level else read(consistency="bounded", max_lag_seconds=0)
            )
    except (StoreError, TimeoutError) as error:
        return str(error) or "Kafka or the leader may be unreachable"
    return ""


def _follows_changes(arguments: RunArguments) -> bool:
    return arguments.on_change != "none" or arguments.folder is not None


def _build_target(arguments: RunArguments, token: str) -> Folder | Variables:
    inherited = read_environ() if arguments.pass_credentials else remove_credentials(read_environ(), token)
    if arguments.folder is not None:
        return Folder(arguments.folder, inherited)
    return Variables(inherited, arguments.program, allowed=arguments.allowed, keeps_case=arguments.keep_case)


class _Supervisor:
    def __init__(self, settings: Settings, bursts: Bursts, relay: RunRelay, arguments: RunArguments) -> None:
        self._settings = settings
        self._bursts = bursts
        self._relay = relay
        self._arguments = arguments
        self._signalled_at = -math.inf
        self._problem = ""

    async def run(self) -> int:
        """Return the exit status of the last command."""
        while True:
            with self._relay.start(self._arguments.program, self._settings.target.environ) as command:
                if needs_restart := await self._needs_restart(command):
                    await command.end_from_top(self._arguments.grace_seconds)
                if not needs_restart or self._relay.is_stopping:
                    return await self._relay.wait(command)

    async def _needs_restart(self, command: ProcessGroup) -> bool:
        """Return True when the command must start again, and False when it has ended for good."""
        loop, self._signalled_at = asyncio.get_running_loop(), -math.inf
        async with asyncio.TaskGroup() as tasks:
            ending, following = tasks.create_task(command.wait()), tasks.create_task(self._follow(command))
            await asyncio.wait([ending, following], return_when=asyncio.FIRST_COMPLETED)
            ending.cancel()
            following.cancel()
        if self._relay.is_stopping or ending.cancelled():
            return not self._relay.is_stopping
        # The command may have been too young to handle the signal, or it is a shell around the server.
        is_recent = loop.time() - self._signalled_at < RELOAD_SECONDS
        action = self._arguments.on_change
        if is_recent and isinstance(action, signal.Signals) and ending.result() == 128 + action:
            streams.note(f"restarting the command, because it has died of {action.name}")
            return True
        return False

    async def _follow(self, command: ProcessGroup) -> None:
        """Pass on changes, and return if one needs a restart."""
        action = self._arguments.on_change
        if not _follows_changes(self._arguments):
            await asyncio.Event().wait()
        while True:
            is_due = await self._bursts.wait(CHECK_SECONDS) or self._problem or self._settings.has_new_rights
            self._settings.note_staleness()
            if not is_due or not (change := await self._update()):
                continue
            if action == "restart":
                streams.note(f"{change}; restarting the command")
                return
            if action == "none":
                streams.note(change)
            else:
                streams.note(f"{change}; sending {action.name}")
                command.signal_topmost(action)
                self._signalled_at = asyncio.get_running_loop().time()

    async def _update(self) -> str:
        """Apply the present keys if they are usable. Return the words for the change, or an empty text without one."""
        try:
            if self._relay.is_stopping:
                raise CommandFailed("a signal has asked it to end")
            names = await self._settings.update()
        except (CommandFailed, StoreError) as error:
            if str(error) != self._problem:
                streams.note(f"the command keeps its settings: {error}")
            self._problem = str(error)
            return ""
        if self._problem:
            streams.note("the keys are usable again")
            self._problem = ""
        return f"{format_count(len(names), 'setting')} changed ({shorten(', '.join(names), 200)})" if names else ""
