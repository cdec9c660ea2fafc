"""Runs the command of `slkv lock` or `run` in its own process group, so that signals also reach its children."""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, Self

from sharedlogkv.cli.errors import CommandFailed, ExitStatus

_WATCHDOG: Final = """import os, sys
for group in [*sys.stdin.read().split(), sys.argv[1]]:
    try:
        os.killpg(int(group), 9)
    except OSError:
        pass
"""
"""Kills the groups in its input and its argument when the input ends. So no command outlives a killed `slkv`."""

_KILL_SECONDS: Final = 1.0
"""Longest wait for killed processes, which keep their ports and files for a moment."""

_POLL_SECONDS: Final = 0.02


@contextlib.contextmanager
def handle_signals(numbers: Iterable[int], handle: Callable[[int], None]) -> Iterator[None]:
    """Call `handle` in the event loop for these signals. A signal that is ignored, as under nohup, stays ignored."""
    loop = asyncio.get_running_loop()
    before = {number: signal.getsignal(number) for number in numbers if signal.getsignal(number) != signal.SIG_IGN}
    for number in before:
        loop.add_signal_handler(number, handle, number)
    try:
        yield
    finally:
        for number, handler in before.items():
            loop.remove_signal_handler(number)
            signal.signal(number, handler)


@contextlib.contextmanager
def _block_signals(numbers: Iterable[int]) -> Iterator[None]:
    before = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


@contextlib.contextmanager
def _run_watchdog(*, group: int) -> Iterator["subprocess.Popen[bytes]"]:
    """Run a watchdog for `group` in a new process group. With 0, it watches this new group."""
    with _block_signals(signal.valid_signals()):  # The watchdog inherits this, and survives forwarded signals.
        words = [sys.executable, "-IS", "-c", _WATCHDOG, str(group)]
        watchdog = subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, process_group=0
        )
    with watchdog:
        try:
            yield watchdog
        finally:
            watchdog.kill()


class ProcessGroup:
    """A command with its children. `with` starts it, and kills it at the end unless it has ended.

    The command gets the terminal when it first needs it. It can't be suspended, because it would keep a lock.
    Some commands, such as `timeout` and interactive shells, move to a group of their own. This group counts too.

    Raises:
        CommandFailed: the command can't be started.
    """

    _id: int
    _process: "subprocess.Popen[bytes]"
    _watchdog: "subprocess.Popen[bytes]"
    _cleanup: contextlib.ExitStack

    def __init__(self, words: Sequence[str], environ: Mapping[str, str]) -> None:
        self._words = words
        self._environ = environ
        self._ended = asyncio.Event()

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as stack:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # If it is ignored, the exit status is lost.
            self._watchdog = stack.enter_context(_run_watchdog(group=0))
            self._id = self._watchdog.pid
            stack.enter_context(handle_signals([signal.SIGCHLD], lambda _: self._check()))
            stack.enter_context(handle_signals([signal.SIGCONT], self.send_signal))
            stack.callback(_move_terminal, self._id, os.getpgrp())
            self._process = self._start()
            stack.callback(_move_terminal, self._process.pid, os.getpgrp())
            self._inform_watchdog()
            self._cleanup = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        with self._cleanup:
            if self._process.returncode is None:
                self.send_signal(signal.SIGKILL)
                self._process.wait()

    def send_signal(self, number: int) -> None:
        """Send a signal to all processes of the group."""
        for group in (self._id, self._process.pid):
            _signal_group(group, number)

    def signal_command(self, number: int) -> None:
        """Send a signal to the command, and not to its children."""
        if self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(self._process.pid, number)

    async def wait(self) -> int:
        """Return the command's exit status as a shell reports it: 128 + N after the signal N."""
        await self._ended.wait()
        status: int = self._process.returncode
        return status if status >= 0 else 128 - status

    async def wait_for_all(self, timeout_seconds: float) -> None:
        """Return when the command and its children have ended, or the time has passed."""
        if self._watchdog.pid == self._id:  # The group is never empty while the first watchdog is in it.
            first, self._watchdog = self._watchdog, self._cleanup.enter_context(_run_watchdog(group=self._id))
            self._inform_watchdog()
            first.kill()
            first.wait()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                await self._ended.wait()
                while self._has_processes():  # noqa: ASYNC110 # no event reports the end of a grandchild
                    await asyncio.sleep(_POLL_SECONDS)

    async def end(self, grace_seconds: float) -> None:
        """Send SIGTERM to the group, and SIGKILL to the processes that remain after the time."""
        self.send_signal(signal.SIGTERM)
        try:
            await self.wait_for_all(grace_seconds)
        finally:
            self.send_signal(signal.SIGKILL)
        await self.wait_for_all(min(grace_seconds, _KILL_SECONDS))

    def _inform_watchdog(self) -> None:
        assert self._watchdog.stdin is not None
        with contextlib.suppress(BrokenPipeError):  # The command may have killed its whole group.
            os.write(self._watchdog.stdin.fileno(), b"%d" % self._process.pid)

    def _has_processes(self) -> bool:
        return any(_signal_group(group, 0) and not _has_only_zombies(group) for group in (self._id, self._process.pid))

    def _start(self) -> "subprocess.Popen[bytes]":
        try:
            # Descriptors from the shell, as in `3<file`, are passed on. Python's own are never inherited.
            return subprocess.Popen(self._words, env=self._environ, process_group=self._id, close_fds=False)
        except OSError as error:
            is_missing = isinstance(error, FileNotFoundError)
            status = ExitStatus.COMMAND_NOT_FOUND if is_missing else ExitStatus.COMMAND_NOT_STARTED
            raise CommandFailed(f"can't run {self._words[0]!r}: {error.strerror}", status) from error

    def _check(self) -> None:
        """Check the children. As a container's process 1, `slkv` also inherits orphans, and must reap them."""
        children = -1 if os.getpid() == 1 else self._process.pid
        with contextlib.suppress(ChildProcessError):
            while (report := os.waitpid(children, os.WNOHANG | os.WUNTRACED))[0]:
                if report[0] == self._process.pid and not self._ended.is_set():
                    self._handle_status(report[1])

    def _handle_status(self, status: int) -> None:
        """Note the end of the command, or let it continue if the terminal has stopped it."""
        if not os.WIFSTOPPED(status):
            self._process.returncode = os.waitstatus_to_exitcode(status)
            self._ended.set()
            return
        needs_terminal = os.WSTOPSIG(status) in (signal.SIGTTIN, signal.SIGTTOU)
        group = self._process.pid if _signal_group(self._process.pid, 0) else self._id
        if os.WSTOPSIG(status) == signal.SIGTSTP or (needs_terminal and _move_terminal(os.getpgrp(), group)):
            self.send_signal(signal.SIGCONT)


def _signal_group(group: int, number: int) -> bool:
    """Send a signal to a process group, and return True if it has a process that got it."""
    try:
        os.killpg(group, number)
    except (ProcessLookupError, PermissionError):
        return False
    return True


def _has_only_zombies(group: int) -> bool:
    """Return True if /proc shows only ended processes in a group. A container's process 1 may never reap them."""
    has_zombies = False
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, IndexError):
            fields = (path / "stat").read_bytes().rpartition(b")")[2].split()  # from field 3 of proc_pid_stat(5) on
            if fields[2] == b"%d" % group:
                if (fields[0], fields[17]) != (b"Z", b"1"):  # the state, and the number of threads
                    return False
                has_zombies = True
    return has_zombies


def _move_terminal(from_group: int, to_group: int) -> bool:
    """Make `to_group` the terminal's foreground if `from_group` is it now, and return True in this case."""
    with contextlib.suppress(OSError), Path("/dev/tty").open("rb", buffering=0) as terminal:
        if os.tcgetpgrp(terminal.fileno()) == from_group:
            with _block_signals([signal.SIGTTOU]):  # It would stop a caller in the background.
                os.tcsetpgrp(terminal.fileno(), to_group)
            return True
    return False
