"""A program that runs beside a test, and reports in lines."""

import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.waiting import HANG_SECONDS


@dataclass(frozen=True)
class Process:
    """A program whose standard output goes to the file `output`, and whose errors go to the test's."""

    popen: subprocess.Popen[bytes]
    output: Path

    def read_lines(self) -> list[str]:
        """Return the complete lines so far. Raises `RuntimeError` if the program has failed, which ends any wait."""
        if self.popen.poll():
            raise RuntimeError(f"{self.output.stem} has ended with status {self.popen.returncode}")
        return self.output.read_text().split("\n")[:-1]

    def stop(self) -> list[str]:
        """Send SIGINT, and return all lines. The program must end with status 0."""
        self.popen.send_signal(signal.SIGINT)
        self.popen.wait(HANG_SECONDS)
        return self.read_lines()


@contextmanager
def running(command: Sequence[str | Path], environ: Mapping[str, str], output: Path) -> Iterator[Process]:
    """Yield a started program, and kill it afterwards."""
    with output.open("w") as file, subprocess.Popen(command, env=environ, stdout=file) as popen:
        try:
            yield Process(popen, output)
        finally:
            popen.kill()
