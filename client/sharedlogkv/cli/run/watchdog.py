"""A small process beside the command. It witnesses signals, and sees to it that no command outlives a killed `slkv`."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterable, Iterator
from typing import Final

_PROGRAM: Final = """import os, signal, time
seen, groups = {}, []
for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
    signal.signal(number, lambda number, _: seen.update({number: time.monotonic()}))
signal.pthread_sigmask(signal.SIG_SETMASK, [])
try:
    for number in map(int, open(0)):
        if number < 0:
            groups.insert(0, -number)
        else:
            os.write(0, b"%d" % (time.monotonic() - seen.pop(number, -5) < 5))
finally:
    for group in groups:
        try:
            os.killpg(group, signal.SIGKILL)
        except OSError:
            pass
"""
"""The line `15` asks about signal 15, and gets `1` or `0`. The line `-42` has group 42 killed when the input ends."""

_ANSWER_SECONDS: Final = 2.0


@contextlib.contextmanager
def block_signals(numbers: Iterable[int]) -> Iterator[None]:
    """Keep these signals pending during the block."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


class Watchdog:
    """Starts the process in the group of `slkv`, or in a new group whose id is `pid`."""

    def __init__(self, *, in_new_group: bool) -> None:
        self._socket, other_end = socket.socketpair()
        self._socket.settimeout(_ANSWER_SECONDS)
        self._open_questions = 0  # After a timeout, the late answer must be skipped.
        with other_end, block_signals(signal.valid_signals()):  # The process inherits this until it has its handlers.
            self._process = subprocess.Popen(
                ["watchdog", "-SPc", _PROGRAM],  # Python's path could match a `pkill -f` that is meant for `slkv`.
                executable=sys.executable,
                env={name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
                | {"PYTHONHOME": f"{sys.base_prefix}:{sys.base_exec_prefix}"},  # Python can't derive it from that name.
                stdin=other_end.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                process_group=0 if in_new_group else None,
            )
        self.pid = self._process.pid

    def guard(self, *groups: int) -> None:
        """Have process groups killed if `slkv` is killed. Name the watchdog's own group first."""
        with contextlib.suppress(OSError):  # The command may have killed its whole group.
            self._socket.sendall(b"".join(b"-%d\n" % group for group in groups))

    def has_seen(self, number: int) -> bool:
        """Return True if the process has got this signal in the last 5 seconds, and after the last such question."""
        assert number > 0
        answer = b""
        with contextlib.suppress(OSError):  # The process is stopped or dead.
            self._socket.sendall(b"%d\n" % number)
            self._open_questions += 1
            while self._open_questions:
                answer = self._socket.recv(1)
                self._open_questions -= 1
            return answer == b"1"
        return False

    def close(self) -> None:
        """End the process, and spare the groups."""
        self._process.kill()
        self._process.wait()
        self._socket.close()
