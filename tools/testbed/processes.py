"""Helpers to run and identify processes, to wait for a state, and to hold a lock."""

import contextlib
import fcntl
import os
import shlex
import signal
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from . import layout
from .errors import CommandFailed, TestbedError

# Words before a command that end it, with all of its processes and mounts, when this program ends in whatever way.
_CONTAINED = ("setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
_CONTAINED_VARIABLE = "TESTBED_CONTAINED"
_SHOWN_CHARACTERS = 80
"""An error message shows this much of a command line."""


@dataclass(frozen=True, slots=True)
class ProcessId:
    """Identifies a process, also after its end. The kernel reuses a pid, but not together with the start time.

    Attributes:
        pid: The process id.
        started: The start time, in clock ticks since boot.
    """

    pid: int
    started: int

    @classmethod
    def of(cls, pid: int) -> "ProcessId":
        """Names a process that runs now; one that has ended gets an identity that is never alive."""
        return cls(pid, start_time(pid) or 0)

    def alive(self) -> bool:
        """Whether this very process still runs; a zombie does not."""
        return start_time(self.pid) == self.started


def start_time(pid: int) -> int | None:
    """The start of a process in clock ticks since boot; None when it is gone or a zombie. Source: proc(5)."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] in "ZX" else int(fields[19])


def run(
    *command: str | Path,
    stdin: str | None = None,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    log: Path | None = None,
) -> str:
    """Runs a command to its end and returns its standard output.

    Args:
        command: The program and its arguments.
        stdin: Text for its standard input; by default it has none.
        cwd: Its working directory.
        env: Variables set beside those of this process.
        log: A file that the output is appended to while the command runs; the returned text is empty then.

    Raises:
        TestbedError: The program is not installed.
        CommandFailed: Its exit status is not 0.
    """
    words = [str(word) for word in command]
    whole_env = {**os.environ, **(env or {})}
    with contextlib.ExitStack() as stack:
        output = stack.enter_context(log.open("a")) if log else subprocess.PIPE
        start = log.stat().st_size if log else 0
        try:
            done = subprocess.run(
                words,
                input=stdin or "",
                text=True,
                stdout=output,
                stderr=subprocess.STDOUT if log else subprocess.PIPE,
                check=False,
                cwd=cwd,
                env=whole_env,
            )
        except FileNotFoundError as error:
            raise TestbedError(f"{words[0]}: {error.strerror}") from error
    if done.returncode:
        printed = log.read_bytes()[start:].decode(errors="replace") if log else done.stdout + done.stderr
        raise CommandFailed(textwrap.shorten(shlex.join(words), _SHOWN_CHARACTERS), done.returncode, printed)
    return done.stdout or ""


def run_contained(*command: str | Path) -> int:
    """Runs a command in a PID namespace and a mount namespace of its own, and returns its exit status.

    When this program ends, even by SIGKILL, the command ends too, with all of its processes and mounts.
    """
    # Not subprocess.run: after an interrupt that waits for the command.
    words = [*_CONTAINED, *(str(word) for word in command)]
    return subprocess.Popen(words, env={**os.environ, _CONTAINED_VARIABLE: "1"}).wait()


def is_contained() -> bool:
    """Returns whether `run_contained` has started this program."""
    return _CONTAINED_VARIABLE in os.environ


def succeeds(*command: str | Path) -> bool:
    """Whether a command, run for its exit status alone, ends with 0."""
    return subprocess.run([str(word) for word in command], capture_output=True, check=False).returncode == 0


def send(pid: int, number: signal.Signals) -> None:
    """Sends a signal to a process, which may have ended already."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def wait_for(what: str, condition: Callable[[], bool], *, timeout_seconds: float, every_seconds: float = 0.05) -> None:
    """Returns as soon as the condition holds.

    Raises:
        TestbedError: It did not hold within the timeout; the message names `what`.
    """
    deadline = time.monotonic() + timeout_seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TestbedError(f"timed out after {timeout_seconds:.0f} s waiting for {what}")
        time.sleep(every_seconds)


@contextlib.contextmanager
def lock(path: Path) -> Iterator[None]:
    """Holds an exclusive lock on a file while the block runs.

    If another process holds the lock, prints that process's command and repository, and waits.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a+") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print(f"Waiting for {path.read_text() or 'another command'}", flush=True)
            fcntl.flock(file, fcntl.LOCK_EX)
        file.truncate(0)
        file.write(f"`{shlex.join(['testbed', *sys.argv[1:]])}` of {layout.REPOSITORY}")
        file.flush()
        yield
