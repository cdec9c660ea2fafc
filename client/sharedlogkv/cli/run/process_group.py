"""The command of `slkv lock` or `run` with its children, in a process group of their own.

A server stops its own workers, which would die of a signal in the middle of a task. A shell dies at once, and tells no
child. So `run` signals the *topmost* processes: the command, and after its end each process whose parent has ended.

A shell with a `trap` does not die, and runs the trap only when its *foreground* program has ended. So that program
gets the signal too, after some time.
"""

import asyncio
import contextlib
import os
import signal
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from sharedlogkv.cli.run.inheritance import DETACHED_INPUT, Inheritance, describe_input
from sharedlogkv.cli.run.watchdog import Watchdog, block_signals
from sharedlogkv.cli.terminal import streams

_KILL_SECONDS: Final = 1.0
"""Longest wait for signalled processes after the grace time. Even killed ones keep their ports for a moment."""

_POLL_SECONDS: Final = 0.05

_SHELLS: Final = ("sh", "ash", "bash", "busybox", "dash", "ksh", "ksh93", "mksh")


class _Member(NamedTuple):
    parent: int = 0
    ignored_mask: int = 0
    handled_mask: int = 0


class ProcessGroup:
    """Starts a command, or raises `CommandFailed`. Call `check` after each SIGCHLD.

    The command gets the terminal when it first needs it. With `may_suspend`, `slkv` stops when job control stops the
    command. Some commands, such as `timeout` and interactive shells, move to a group of their own. That one counts too.
    """

    def __init__(
        self, words: Sequence[str], environ: Mapping[str, str], inheritance: Inheritance, *, may_suspend: bool
    ) -> None:
        self._may_suspend = may_suspend
        self._ended = asyncio.Event()
        self._is_ending = False  # All processes are meant to end, not only the command.
        self._told: dict[int, set[int]] = {}  # the processes that have got each signal
        self._watchdog = Watchdog(in_new_group=True)
        self._watchdog.guard(self._watchdog.pid)
        try:
            self._process = inheritance.start(words, environ, group=self._watchdog.pid)
        except BaseException:
            self._watchdog.close()
            raise
        self._watchdog.guard(self._process.pid)
        self._groups = self._watchdog.pid, self._process.pid

    @property
    def has_ended(self) -> bool:
        """True once the command itself has ended."""
        return self._ended.is_set()

    def close(self) -> None:
        """Kill all processes unless the command has ended normally, and take the terminal back."""
        if self._process.returncode is None or self._is_ending:
            self.signal_all(signal.SIGKILL)
            self._process.wait()
        _move_terminal(self._groups, os.getpgrp())
        self._watchdog.close()

    def signal_all(self, number: int) -> None:
        """Send a signal to all processes."""
        for group in self._groups:
            _kill(-group, number)
        self._told[number] = set(self._list_members())

    def signal_topmost(self, number: int) -> None:
        """Send a signal to the command, or to the processes that it has left."""
        self._told[number] = set()
        self._tell(self._list_topmost(), number)

    def list_processes(self, *, only_foreground: bool) -> set[int]:
        """Return the ids of all processes, or of the foreground programs of the topmost shells."""
        members = self._list_members()
        return {pid for pid in members if not only_foreground or _is_in_foreground(pid, members)}

    def signal_remaining(self, pids: set[int], number: int) -> bool:
        """Send a signal to `pids`, except to those that ignore it or have got it. Return True if it was sent."""
        members, told = self._list_members(), self._told.get(number, set())
        remaining = [pid for pid in pids & members.keys() - told if not _has(members[pid].ignored_mask, number)]
        if remaining:
            streams.note(f"the command has not ended; sending {signal.Signals(number).name} to its children")
            self._tell(remaining, number)
        return bool(remaining)

    def has_got(self, number: int) -> bool:
        """Return True if all processes have just got this signal. It is then not passed down to them again."""
        if has_seen := self._watchdog.has_seen(number):
            self._told[number] = set(self._list_members())
        return has_seen

    def handles(self, number: int) -> bool:
        """Return True if a process that the command has left has a handler for the signal."""
        return any(_has(member.handled_mask, number) for member in self._list_topmost().values())

    async def wait(self) -> int:
        """Return the command's exit status as a shell reports it: 128 + N after the signal N."""
        await self._ended.wait()
        status: int = self._process.returncode
        return status if status >= 0 else 128 - status

    async def wait_for_all(self, timeout_seconds: float, *, pass_down: int | None = None) -> bool:
        """Return True if all processes end in time. Each gets the signal `pass_down` once, when it is topmost."""
        if not self._is_ending:  # The group is never empty while the first watchdog is in it.
            self._is_ending = True
            first, self._watchdog = self._watchdog, Watchdog(in_new_group=True)
            self._watchdog.guard(*self._groups)
            first.close()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                while topmost := self._list_topmost():  # No event reports the end of a grandchild.
                    if pass_down is not None:
                        self._tell(topmost, pass_down)
                    await (asyncio.sleep(_POLL_SECONDS) if self._ended.is_set() else self._ended.wait())
                return True
        return False

    async def end_together(self, grace_seconds: float) -> None:
        """Send SIGTERM to all processes, and SIGKILL after the grace time."""
        self.signal_all(signal.SIGTERM)
        await self._kill_after(grace_seconds)

    async def end_from_top(self, grace_seconds: float) -> None:
        """Pass SIGTERM down. After the grace time all other processes get it too, and a moment later SIGKILL.

        Foreground programs get it before the others, and have a grace time of their own.
        """
        foreground = self.list_processes(only_foreground=True)
        while not await self.wait_for_all(grace_seconds, pass_down=signal.SIGTERM):
            if self.signal_remaining(foreground, signal.SIGTERM):
                continue
            streams.note(f"the command has not ended within {grace_seconds:g}s after SIGTERM; ending all its processes")
            self._tell(self._list_members(), signal.SIGTERM)
            break
        await self._kill_after(min(grace_seconds, _KILL_SECONDS))

    async def _kill_after(self, seconds: float) -> None:
        await self.wait_for_all(seconds)
        self.signal_all(signal.SIGKILL)
        await self.wait_for_all(min(seconds, _KILL_SECONDS))

    def check(self) -> None:
        """Check the children. As a container's process 1, `slkv` also inherits orphans, and must reap them."""
        children = -1 if os.getpid() == 1 else self._process.pid
        with contextlib.suppress(ChildProcessError):
            while (report := os.waitpid(children, os.WNOHANG | os.WUNTRACED))[0]:
                if report[0] != self._process.pid or self._ended.is_set():
                    continue
                if os.WIFSTOPPED(report[1]):
                    self._handle_stop(os.WSTOPSIG(report[1]))
                else:
                    self._process.returncode = os.waitstatus_to_exitcode(report[1])
                    self._ended.set()

    def _handle_stop(self, number: int) -> None:
        """Give the command the terminal if it waits for it. Otherwise stop too, so that the shell sees the job stop."""
        if number == signal.SIGSTOP:
            return
        if number == signal.SIGTSTP or not _move_terminal([os.getpgrp()], os.getpgid(self._process.pid)):
            if self._may_suspend and _suspend(number, with_group=_move_terminal(self._groups, os.getpgrp())):
                return
            if number != signal.SIGTSTP:
                return
        self.signal_all(signal.SIGCONT)

    def _tell(self, pids: Iterable[int], number: int) -> None:
        """Send a signal to those processes that have not got it yet."""
        untold = set(pids) - self._told.setdefault(number, set())
        self._told[number] |= untold
        for pid in sorted(untold):  # parents first, or a shell would go on with its next step
            _kill(pid, number)

    def _list_topmost(self) -> dict[int, _Member]:
        if not self._ended.is_set():
            return {self._process.pid: _Member()}
        members = self._list_members()
        return {pid: member for pid, member in members.items() if member.parent not in members}

    def _list_members(self) -> dict[int, _Member]:
        """Return the living processes by their ids for kill(2). Without /proc, a whole group counts as one process."""
        if os.path.realpath("/proc/self") != f"/proc/{os.getpid()}":
            return {-group: _Member() for group in self._groups if _kill(-group, 0)}
        return {pid: member for pid, member in _read_members(self._groups) if pid != self._watchdog.pid}


def _read_members(groups: Sequence[int]) -> Iterator[tuple[int, _Member]]:
    """Yield the processes of groups, without zombies. A container's process 1 may never reap those."""
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, IndexError):
            if os.getpgid(int(path.name)) in groups:
                fields = (path / "stat").read_bytes().rpartition(b")")[2].split()  # from field 3 of proc_pid_stat(5) on
                if (fields[0], fields[17]) != (b"Z", b"1"):  # the state, and the number of threads
                    yield (
                        int(path.name),
                        _Member(int(fields[1]), ignored_mask=int(fields[30]), handled_mask=int(fields[31])),
                    )


def _is_in_foreground(pid: int, members: Mapping[int, _Member]) -> bool:
    """Return True if only shells are above the process, and all of them have its standard input. False in doubt.

    A job with `&` gets `DETACHED_INPUT` instead, and a filter such as `tee` gets a pipe.
    """
    shell = members[pid].parent
    with contextlib.suppress(OSError):
        if shell in members and Path(f"/proc/{shell}/exe").readlink().name in _SHELLS:
            has_input = describe_input(pid) == describe_input(shell) != DETACHED_INPUT
            return has_input and (members[shell].parent not in members or _is_in_foreground(shell, members))
    return False


def _has(mask: int, number: int) -> bool:
    return bool(mask >> (number - 1) & 1)


def _kill(pid: int, number: int) -> bool:
    """Send a signal as kill(2) does, and return True if a process has got it."""
    try:
        os.kill(pid, number)
    except (ProcessLookupError, PermissionError):
        return False
    return True


def _suspend(number: int, *, with_group: bool) -> bool:
    """Stop `slkv`, and return True after SIGCONT. Return False if the system refuses, as no shell could continue it."""
    handler = signal.signal(number, signal.SIG_DFL)
    with block_signals([signal.SIGCONT]):
        os.kill(0 if with_group else os.getpid(), number)
        signal.signal(number, handler)
        return signal.SIGCONT in signal.sigpending()


def _move_terminal(from_groups: Sequence[int], to_group: int) -> bool:
    """Make `to_group` the terminal's foreground if one of `from_groups` is it now, and return True in this case."""
    with contextlib.suppress(OSError), Path("/dev/tty").open("rb", buffering=0) as terminal:
        if os.tcgetpgrp(terminal.fileno()) in from_groups:
            with block_signals([signal.SIGTTOU]):  # It would stop a caller in the background.
                os.tcsetpgrp(terminal.fileno(), to_group)
            return True
    return False
