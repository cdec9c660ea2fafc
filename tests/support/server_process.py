"""The process of a replica, or of a server that a test runs beside it. All suites start and end theirs in this way."""

import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Any, Final, Self, TypeVar

from tests.support.waiting import HANG_SECONDS, wait_until
from tools.replica_program import replica_program

T = TypeVar("T")


def read_environment() -> dict[str, str]:
    """Return the present variables without the replica's settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("SLKV_REPLICA_")}


ENVIRONMENT: Final = read_environment()
END_WITH_PARENT: Final = ("setpriv", "--pdeathsig", "KILL")
"""A launcher that ends the process when the tests are killed. It also does so when the starting thread ends."""


class ProcessEnded(Exception):
    """A process has ended although it should run. The message has the end of its output."""


class ServerProcess:
    """A process that may be started several times. As a context manager, it is started and then killed.

    Args:
        options: The words after the program.
        program: The words that start the program. The default is today's replica.
        launcher: The words before the program, which prepare something and then run it.
        output: The file to which all starts append their output and errors. With None, they are the test's own.
        environ: All variables. The default is `read_environment()` at each start.
        name: Its name in messages.
    """

    def __init__(
        self,
        options: Sequence[str] = (),
        *,
        program: Sequence[str] | None = None,
        launcher: Sequence[str] = END_WITH_PARENT,
        output: Path | None = None,
        environ: Mapping[str, str] | None = None,
        name: str = "the replica",
    ) -> None:
        self.name = name
        self.program = program or replica_program()
        self.output = output
        self._options = options
        self._launcher = launcher
        self._environ = environ
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self, *options: str, launcher: Sequence[str] = ()) -> None:
        """Start the process, and wait for nothing. The arguments are further words for this start only."""
        command = [*self._launcher, *launcher, *self.program, *self._options, *options]
        environ = read_environment() if self._environ is None else self._environ
        with nullcontext() if self.output is None else self.output.open("ab") as file:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=environ)

    @property
    def process(self) -> "subprocess.Popen[bytes]":
        """The process of the latest start."""
        assert self._process is not None, f"{self.name} was not started"
        return self._process

    @property
    def runs(self) -> bool:
        """True from the start until the process has ended, also while it is frozen."""
        return self._process is not None and self._process.poll() is None

    def require_running(self) -> None:
        """Raise `ProcessEnded` if the process has ended."""
        if (status := self.process.poll()) is not None:
            raise ProcessEnded(f"{self.name} has ended with status {status}:\n{self.read_output()[-3000:]}")

    def wait_until(
        self, probe: Callable[[], T | None], *, what: str, timeout_seconds: float, every_seconds: float = 0.1
    ) -> T:
        """Do what `waiting.wait_until` does, but raise `ProcessEnded` as soon as the process has ended."""

        def probe_running() -> T | None:
            self.require_running()
            return probe()

        return wait_until(probe_running, what=what, timeout_seconds=timeout_seconds, every_seconds=every_seconds)

    def signal(self, number: signal.Signals) -> None:
        """Send a signal."""
        self.process.send_signal(number)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Suspend the process until the end of the `with` block."""
        self.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.signal(signal.SIGCONT)

    def kill(self) -> None:
        """Kill the process if it runs, and wait for its end."""
        if self._process is not None:
            self._process.kill()
            self._process.wait(HANG_SECONDS)

    def read_output(self) -> str:
        """Return the output of all starts."""
        return "" if self.output is None else self.output.read_text(errors="replace")

    def read_log(self) -> list[dict[str, Any]]:
        """Return the complete JSON lines of the output."""
        return [json.loads(line) for line in self.read_output().split("\n")[:-1] if line.startswith("{")]

    def logged(self, *messages: str) -> list[dict[str, Any]]:
        """Return the lines of the log that have one of these messages."""
        return [line for line in self.read_log() if line["message"] in messages]
