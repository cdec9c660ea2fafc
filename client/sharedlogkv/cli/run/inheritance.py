"""Starts a command with the state that `slkv` has inherited, and without the changes of Python and of `slkv`.

Python ignores SIGPIPE and SIGXFSZ before any code can look at them. So a command always gets their default actions.
"""

import contextlib
import os
import signal
import stat
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus

_PID_VARIABLES: Final = ("LISTEN_PID", "WATCHDOG_PID")
"""A server takes systemd's sockets and its watchdog only if these variables have its own process id."""

DETACHED_INPUT: Final = (os.devnull, False)
"""The standard input that a shell gives to a job with `&` (POSIX, "Asynchronous AND-OR Lists")."""


def describe_input(pid: int) -> tuple[str, bool]:
    """Return the file of a process's standard input, and whether it is also open for writing. Raises `OSError`."""
    link = Path(f"/proc/{pid}/fd/0")
    return str(link.readlink()), bool(link.lstat().st_mode & stat.S_IWUSR)


def read_environ() -> dict[str, str]:
    """Return the variables of `slkv`. In the C locale, Python has overwritten LC_CTYPE (PEP 538)."""
    environ = dict(os.environ)
    with contextlib.suppress(OSError):
        entries = os.fsdecode(Path("/proc/self/environ").read_bytes()).split("\0")
        environ.pop("LC_CTYPE", None)
        environ.update(entry.partition("=")[::2] for entry in entries if entry.startswith("LC_CTYPE="))
    return environ


class Inheritance:
    """Remembers the signals that are ignored or blocked now."""

    def __init__(self) -> None:
        numbers = signal.valid_signals() - {signal.SIGPIPE, signal.SIGXFSZ}
        self.ignored = {number for number in numbers if signal.getsignal(number) == signal.SIG_IGN}
        self._blocked = signal.pthread_sigmask(signal.SIG_BLOCK, [])

    def start(self, words: Sequence[str], environ: Mapping[str, str], *, group: int) -> "subprocess.Popen[bytes]":
        """Start a command in a process group. Raises `CommandFailed` if that fails."""
        pid_names = [name for name in _PID_VARIABLES if environ.get(name) == str(os.getpid())]

        def prepare() -> None:
            for number in self.ignored:
                signal.signal(number, signal.SIG_IGN)
            signal.pthread_sigmask(signal.SIG_SETMASK, self._blocked)
            with contextlib.suppress(OSError):
                if describe_input(os.getpid()) == DETACHED_INPUT:  # otherwise all its children would look detached
                    os.dup2(os.open(os.devnull, os.O_RDWR), 0)
            if pid_names:
                with contextlib.suppress(OSError):  # Popen then tries too, and reports the error.
                    os.execvpe(words[0], list(words), {**environ, **dict.fromkeys(pid_names, str(os.getpid()))})

        try:
            # Descriptors from the shell, as in `3<file`, are passed on. Python's own are never inherited.
            return subprocess.Popen(words, env=environ, process_group=group, close_fds=False, preexec_fn=prepare)  # noqa: PLW1509 -- takes no lock
        except OSError as error:
            is_missing = isinstance(error, FileNotFoundError)
            status = ExitStatus.COMMAND_NOT_FOUND if is_missing else ExitStatus.COMMAND_NOT_STARTED
            raise CommandFailed(f"can't run {words[0]!r}: {error.strerror}", status) from error
