"""The signals of `slkv lock` and `slkv run`: a running command gets them, and without a command they end `slkv`."""

import abc
import asyncio
import contextlib
import math
import signal
import termios
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from sharedlogkv.cli.errors import Signalled
from sharedlogkv.cli.run.inheritance import Inheritance
from sharedlogkv.cli.run.process_group import ProcessGroup
from sharedlogkv.cli.run.watchdog import Watchdog
from sharedlogkv.cli.terminal import streams

DELAY_SECONDS: Final = 0.05
"""`run` passes a signal on after this time, in which a sender to all processes also reaches the watchdogs."""

_ENDING: Final = (signal.SIGINT, signal.SIGTERM)
_UNHANDLED: Final = ("KILL", "STOP", "PIPE", "XFSZ", "SEGV", "BUS", "FPE", "ILL", "TRAP", "SYS")
"""These signals can't be caught, or report a fault of `slkv` itself."""

_HARMLESS: Final = ("CHLD", "CONT", "INFO", "TSTP", "TTIN", "TTOU", "URG", "WINCH")
"""All other signals end `slkv` while no command runs."""


class SignalRelay(abc.ABC):
    """Runs one command at a time. A subclass decides which of the command's processes get a signal."""

    _may_suspend: bool

    def __init__(self) -> None:
        self.inheritance = Inheritance()
        self._loop, self._task = asyncio.get_running_loop(), asyncio.current_task()
        self._command: ProcessGroup | None = None
        self._cancelling_signal: int | None = None

    @contextlib.contextmanager
    def handle_signals(self) -> Iterator[None]:
        """Handle signals during the block. That includes ignored and blocked ones, which the command may handle.

        Raises:
            Signalled: a signal has arrived while no command ran.
        """
        before = {number: signal.getsignal(number) for number in signal.valid_signals() - _find_numbers(_UNHANDLED)}
        with contextlib.suppress(termios.error):
            if termios.tcgetattr(2)[3] & termios.TOSTOP:  # A note from the background would raise it without end.
                del before[signal.SIGTTOU]
        for number in before:
            self._loop.add_signal_handler(number, self._receive, number)
        blocked = signal.pthread_sigmask(signal.SIG_UNBLOCK, before)
        try:
            yield
        except asyncio.CancelledError:
            if self._cancelling_signal is None:
                raise
            raise Signalled(self._cancelling_signal) from None
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
            for number, handler in before.items():
                self._loop.remove_signal_handler(number)
                signal.signal(number, handler or signal.SIG_DFL)

    @contextlib.contextmanager
    def start(self, words: Sequence[str], environ: Mapping[str, str]) -> Iterator[ProcessGroup]:
        """Run a command during the block. See `ProcessGroup`."""
        command = self._command = ProcessGroup(words, environ, self.inheritance, may_suspend=self._may_suspend)
        try:
            yield command
        finally:
            self._command = None
            command.close()

    def _receive(self, number: int) -> None:
        if number == signal.SIGTSTP and not self._may_suspend:
            streams.note("this can't be suspended; Ctrl-C ends it")
        elif self._command is None:
            if self._task is not None and number not in self.inheritance.ignored | _find_numbers(_HARMLESS):
                self._cancelling_signal = number
                self._task.cancel()
        elif number == signal.SIGCHLD:
            self._command.check()
        else:
            self._pass_on(number, self._command)

    @abc.abstractmethod
    def _pass_on(self, number: int, command: ProcessGroup) -> None: ...


class LockRelay(SignalRelay):
    """Passes each signal to the command's whole group. Scripts rely on this to stop a job with all its steps."""

    _may_suspend = False  # A suspended `slkv` would lose its lock.
    _is_stopping = False

    async def wait(self, command: ProcessGroup, grace_seconds: float) -> int:
        """Return the command's exit status. If a signal has ended the command, first wait for its children.

        They have got that signal too. They get SIGTERM after the grace time, and SIGKILL after twice this time.
        """
        status = await command.wait()
        if self._is_stopping or status - 128 in signal.valid_signals():  # A terminal's signals bypass `slkv`.
            await command.wait_for_all(grace_seconds)
            await command.end_together(grace_seconds)
        return status

    def _pass_on(self, number: int, command: ProcessGroup) -> None:
        if number not in self.inheritance.ignored:
            self._is_stopping |= number in (*_ENDING, signal.SIGHUP, signal.SIGQUIT)
            command.signal_all(number)


class RunRelay(SignalRelay):
    """Passes each signal to the processes that would get it without `slkv`, once.

    | a signal is sent to | for example by | `slkv` passes it to |
    |---|---|---|
    | `slkv` alone | kubelet, Docker, `kill PID` | the command alone |
    | the process group of `slkv` | a terminal, `timeout`, `kill %1` | the command's process group |
    | all processes | systemd | no process |

    The system does not tell the receiver which case it is. So each of the two groups has a watchdog that reports its
    own signals. `witness` is the watchdog in the group of `slkv`. Repeats of a signal within `DELAY_SECONDS` count
    as one report, so only the command gets the repeats.

    If a script outlasts the grace time after SIGINT or SIGTERM, its foreground program gets that signal. `has_grace`
    means that the user has set the time. Then this also holds for SIGQUIT, and all other processes follow. Otherwise a
    server has unlimited time to stop its workers. Processes that began after the signal, as a trap's do, are spared.
    """

    _may_suspend = True

    def __init__(self, witness: Watchdog, grace_seconds: float, *, has_grace: bool) -> None:
        super().__init__()
        self._has_grace = has_grace
        self._witness = witness
        self._grace_seconds = grace_seconds
        self._stop_signal: int = signal.SIGTERM
        self._stopping_until = -math.inf
        self._group_signals: set[int] = set()

    @property
    def is_stopping(self) -> bool:
        """True once the command was asked to end. SIGQUIT counts only for the grace time: Java just prints stacks."""
        return self._loop.time() < self._stopping_until

    async def wait(self, command: ProcessGroup) -> int:
        """Return the command's exit status. If a signal has ended the command, first end the processes that it left.

        They get that signal, SIGTERM after the grace time, and SIGKILL after twice this time. Without `has_grace`,
        there is no limit if a shell has died of SIGINT or SIGTERM, and has left a process that handles that signal.

        Raises:
            Signalled: SIGINT or SIGTERM for the whole group has ended the command. `slkv` must die of it too, or a
                shell's loop would go on, and systemd would report a failure.
        """
        status = await command.wait()
        cause = status - 128
        if not self.is_stopping and cause not in signal.valid_signals():
            return status
        await asyncio.sleep(2 * DELAY_SECONDS)  # The same signal may be on its way through `slkv`.
        if self.is_stopping:
            number = self._stop_signal
        else:
            number = cause if cause > 0 and command.has_got(cause) else signal.SIGTERM
        await command.wait_for_all(self._grace_seconds, pass_down=number)
        if not self._has_grace and cause in _ENDING and command.handles(cause):
            streams.note("waiting for the command's children to end")
            while command.handles(cause):
                await command.wait_for_all(1, pass_down=number)
        await command.end_from_top(self._grace_seconds)
        if cause in _ENDING and cause in self._group_signals:
            raise Signalled(cause)
        return status

    def _pass_on(self, number: int, command: ProcessGroup) -> None:
        if number in (*_ENDING, signal.SIGQUIT):
            is_final = number in _ENDING and number not in self.inheritance.ignored
            until = math.inf if is_final else self._loop.time() + self._grace_seconds
            self._stop_signal, self._stopping_until = number, max(until, self._stopping_until)
            if is_final or self._has_grace:
                others = command.list_processes(only_foreground=False) if is_final and self._has_grace else set()
                self._escalate_later(number, command, command.list_processes(only_foreground=True), others)
        self._loop.call_later(DELAY_SECONDS, self._deliver, number, command)

    def _escalate_later(self, number: int, command: ProcessGroup, foreground: set[int], others: set[int]) -> None:
        def escalate() -> None:
            if command is not self._command:
                return
            if command.signal_remaining(foreground, number):
                self._escalate_later(number, command, set(), others)
            elif not command.has_ended:  # Otherwise `wait` sees to the others.
                command.signal_remaining(others, number)

        self._loop.call_later(self._grace_seconds + 2 * DELAY_SECONDS, escalate)

    def _deliver(self, number: int, command: ProcessGroup) -> None:
        if command is not self._command:
            return
        if number == signal.SIGCONT:  # The terminal may have stopped the whole group.
            command.signal_all(number)
        elif not self._witness.has_seen(number):
            command.signal_topmost(number)
        else:
            self._group_signals.add(number)
            if not command.has_got(number):
                command.signal_all(number)
                command.has_got(number)  # Otherwise this signal would pass for the next one from outside.


def _find_numbers(names: Sequence[str]) -> set[int]:
    return {number for number in signal.Signals if number.name.removeprefix("SIG") in names}
