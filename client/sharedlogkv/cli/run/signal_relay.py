"""The signals of `slkv lock` and `slkv run`. Each reaches the processes that it would reach without `slkv`, once.

| a signal is sent to | as by | `slkv` passes it to |
|---|---|---|
| `slkv` alone | kubelet, Docker, `kill PID` | the command alone |
| the process group of `slkv` | a terminal, `timeout`, `kill %1` | the command's process group |
| all processes | systemd | no process |

The system does not tell the receiver which case it is. So a watchdog in each of the two groups is the witness.
"""

import asyncio
import contextlib
import math
import signal
import termios
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from sharedlogkv.cli.errors import CommandExited, Signalled
from sharedlogkv.cli.run.inheritance import Inheritance
from sharedlogkv.cli.run.process_group import ProcessGroup
from sharedlogkv.cli.run.watchdog import Watchdog
from sharedlogkv.cli.terminal import streams

DELAY_SECONDS: Final = 0.05
"""A signal is passed on after this time, in which a sender to all processes also reaches the watchdogs."""

_ENDING: Final = (signal.SIGINT, signal.SIGTERM)
_UNHANDLED: Final = ("KILL", "STOP", "PIPE", "XFSZ", "SEGV", "BUS", "FPE", "ILL", "TRAP", "SYS")
"""These signals can't be caught, or report a fault of `slkv` itself."""

_HARMLESS: Final = ("CHLD", "CONT", "INFO", "TSTP", "TTIN", "TTOU", "URG", "WINCH")
"""All other signals end `slkv` while no command runs."""


class SignalRelay:
    """Runs one command at a time, and passes signals on to it.

    Args:
        grace_seconds: the time for the processes that a stopped command leaves. See `wait`.
        holds_lock: the command can't be suspended, and SIGHUP may ask it to end.
    """

    def __init__(self, grace_seconds: float, *, holds_lock: bool = False) -> None:
        self.inheritance = Inheritance()
        self._grace_seconds = grace_seconds
        self._holds_lock = holds_lock
        self._loop, self._task = asyncio.get_running_loop(), asyncio.current_task()
        self._running: tuple[ProcessGroup, Watchdog] | None = None
        self._stop_signal: int | None = None
        self._stopping_until = -math.inf
        self._group_signals: set[int] = set()

    @property
    def is_stopping(self) -> bool:
        """True once the command was asked to end. SIGQUIT counts only for the grace time: Java just prints stacks."""
        return self._loop.time() < self._stopping_until

    @contextlib.contextmanager
    def handle_signals(self) -> Iterator[None]:
        """Handle signals during the block. That includes ignored and blocked ones, which the command may take up.

        Raises:
            Signalled: a signal has arrived while no command ran. Or one for the whole group has ended the command:
                a shell's loop and systemd tell that from an exit status.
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
            if self._stop_signal is None:
                raise
            raise Signalled(self._stop_signal) from None
        except CommandExited as exited:
            if exited.status - 128 in self._group_signals.intersection(_ENDING):
                raise Signalled(exited.status - 128) from None
            raise
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
            for number, handler in before.items():
                self._loop.remove_signal_handler(number)
                signal.signal(number, handler or signal.SIG_DFL)

    @contextlib.contextmanager
    def start(self, words: Sequence[str], environ: Mapping[str, str]) -> Iterator[ProcessGroup]:
        """Run a command during the block. See `ProcessGroup`."""
        with contextlib.closing(Watchdog(in_new_group=False)) as witness:
            command = ProcessGroup(words, environ, self.inheritance, may_suspend=not self._holds_lock)
            self._running = command, witness
            try:
                yield command
            finally:
                self._running = self._stop_signal = None
                command.close()

    async def wait(self, command: ProcessGroup, *, is_patient: bool = True) -> int:
        """Return the command's exit status. If a signal has ended the command, first see to the processes that it left.

        They get that signal, SIGTERM after the grace time, and SIGKILL after twice this time. But if a shell has died
        of SIGINT or SIGTERM, and its server handles the signal, `is_patient` gives the server all the time it needs.
        """
        status = await command.wait()
        if self.is_stopping or status - 128 in signal.valid_signals():
            await asyncio.sleep(2 * DELAY_SECONDS)  # The same signal may be on its way through `slkv`.
            cause = status - 128
            request = self._stop_signal if self.is_stopping else None
            number = request or (cause if cause > 0 and command.has_got(cause) else signal.SIGTERM)
            await command.pass_down(number, self._grace_seconds)
            if is_patient and cause in _ENDING and command.handles(cause):
                streams.note("waiting for the command's children to end")
                while command.handles(cause):
                    await command.pass_down(number, 1)
            await command.end(self._grace_seconds)
        return status

    def _receive(self, number: int) -> None:
        is_ignored = number in self.inheritance.ignored
        if number == signal.SIGTSTP and self._holds_lock:
            streams.note("this can't be suspended; Ctrl-C ends it")
        elif self._running is None:
            if self._task is not None and not is_ignored and number not in _find_numbers(_HARMLESS):
                self._stop_signal = number
                self._task.cancel()
        elif number == signal.SIGCHLD:
            self._running[0].check()
        else:
            if number in (*_ENDING, signal.SIGQUIT) or (number == signal.SIGHUP and self._holds_lock):
                is_final = not is_ignored and (number in _ENDING or self._holds_lock)
                until = math.inf if is_final else self._loop.time() + self._grace_seconds
                self._stop_signal, self._stopping_until = number, max(until, self._stopping_until)
            self._loop.call_later(DELAY_SECONDS, self._relay, number, *self._running)

    def _relay(self, number: int, command: ProcessGroup, witness: Watchdog) -> None:
        if self._running != (command, witness):
            return
        if number == signal.SIGCONT:  # The terminal may have stopped the whole group.
            command.signal_all(number)
        elif not witness.has_seen(number):
            command.signal_topmost(number)
        else:
            self._group_signals.add(number)
            if not command.has_got(number):
                command.signal_all(number)


def _find_numbers(names: Sequence[str]) -> set[int]:
    return {number for number in signal.Signals if number.name.removeprefix("SIG") in names}
