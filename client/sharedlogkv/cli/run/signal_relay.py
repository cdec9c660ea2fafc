"""The signals of `slkv lock` and `slkv run`: a running command gets them, and without a command they end `slkv`."""

import asyncio
import contextlib
import signal
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from sharedlogkv.cli.errors import Signalled
from sharedlogkv.cli.run.process_group import ProcessGroup, handle_signals
from sharedlogkv.cli.terminal import streams

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
"""These signals ask a command to end."""

ENDING_SIGNALS: Final = (*STOP_SIGNALS, signal.SIGUSR1, signal.SIGUSR2)
"""A running command gets these signals. Without one, they end `slkv`."""


class SignalRelay:
    """Runs one command at a time, and passes signals on to its process group.

    Args:
        reload_signals: these signals go only to the command, and do not count as a request to end. A server handles
            them in its main process, and its workers would die of them.

    Attributes:
        is_stopping: True once a command was asked to end.
    """

    def __init__(self, *, reload_signals: Collection[int] = ()) -> None:
        self._reload_signals = reload_signals
        self._task = asyncio.current_task()
        self._command: ProcessGroup | None = None
        self._signal: int | None = None  # that has cancelled the task
        self.is_stopping = False

    @contextlib.contextmanager
    def handle_signals(self) -> Iterator[None]:
        """Handle the signals during the block.

        Raises:
            Signalled: a signal has arrived while no command ran.
        """
        with (
            handle_signals(ENDING_SIGNALS, self._relay),
            handle_signals([signal.SIGTSTP], lambda _: streams.note("this can't be suspended; Ctrl-C ends it")),
        ):
            try:
                yield
            except asyncio.CancelledError:
                if self._signal is None:
                    raise
                raise Signalled(self._signal) from None

    @contextlib.contextmanager
    def start(self, words: Sequence[str], environ: Mapping[str, str]) -> Iterator[ProcessGroup]:
        """Run a command during the block. See `ProcessGroup`."""
        with ProcessGroup(words, environ) as command:
            self._command = command
            try:
                yield command
            finally:
                self._command = None

    async def wait(self, command: ProcessGroup, grace_seconds: float) -> int:
        """Return the command's exit status. If a signal has ended the command, first see to its children.

        They get SIGTERM after `grace_seconds`, and SIGKILL after twice this time. The first wait is for children that
        have got the command's signal. A second signal could interrupt their clean-up.
        """
        status = await command.wait()
        # A shell ends at once, and its children would outlast `slkv`. A terminal's signals bypass `slkv`.
        if self.is_stopping or status - 128 in signal.valid_signals():
            await command.wait_for_all(grace_seconds)
            await command.end(grace_seconds)
        return status

    def _relay(self, number: int) -> None:
        if self._command is None:
            if self._task is not None:
                self._signal = number
                self._task.cancel()
        elif number in self._reload_signals:
            self._command.signal_command(number)
        else:
            self.is_stopping |= number in STOP_SIGNALS
            self._command.send_signal(number)
