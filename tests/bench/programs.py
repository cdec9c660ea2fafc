"""Starts, watches and stops the measured programs, optionally pinned to one processor."""

import contextlib
import ctypes
import os
import random
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.bench.errors import BenchError
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until

_SERVER_PORTS = range(10_000, 32_768)  # below Linux's ephemeral ports
_given_ports: set[int] = set()  # Their servers may not listen yet.

SERVER_CORE = 0
CLIENT_CORE = 1
_STOP_SECONDS = 20.0
_IDLE_CPU_SECONDS = 0.06
_TICKS = os.sysconf("SC_CLK_TCK")
_ADMINISTRATION = "/usr/local/sbin:/usr/sbin:/sbin"  # Debian installs nginx here; PATH may lack it


def find_program(name: str) -> str | None:
    """The path of an installed program; None when it is not installed."""
    return shutil.which(name, path=f"{os.environ.get('PATH', os.defpath)}:{_ADMINISTRATION}")


def require_program(name: str) -> str:
    """The path of an installed program.

    Raises:
        BenchError: It is not installed.
    """
    found = find_program(name)
    if found is None:
        raise BenchError(f"{name} is not installed; see tests/bench/README.md for what the benchmarks need")
    return found


def pinned(command: Sequence[str], core: int | None) -> list[str]:
    """A command that runs on one processor; on all of them when `core` is None."""
    return [*command] if core is None else ["taskset", "--cpu-list", str(core), *command]


@dataclass(frozen=True, slots=True)
class Usage:
    """Resources that a program and its child processes have used since its start.

    Attributes:
        cpu_seconds: Processor time.
        resident_bytes: Current resident memory, private and shared.
        anonymous_bytes: The part of it that no file backs.
    """

    cpu_seconds: float
    resident_bytes: int
    anonymous_bytes: int


@dataclass(frozen=True, slots=True)
class Place:
    """The network in which a server runs; by default the benchmark's own.

    Attributes:
        host: The address at which the server listens.
        launcher: Words before its command, which enter the network.
        zone: The name of its zone, if it has one.
    """

    host: str = "127.0.0.1"
    launcher: tuple[str, ...] = ()
    zone: str = ""


LOCAL = Place()


class Program(ServerProcess):
    """A measured program. At the end of the context, it is asked to stop.

    Args:
        name: Its name in messages.
        program: The words that start it.
        options: The words after them.
        log: The file for its output.
        launcher: The words before the program.
        core: The processor that it must stay on; None for any.
        environ: Further variables.
    """

    def __init__(
        self,
        name: str,
        program: Sequence[str],
        options: Sequence[str] = (),
        *,
        log: Path,
        launcher: Sequence[str] = (),
        core: int | None = None,
        environ: Mapping[str, str] | None = None,
    ) -> None:
        variables = {**os.environ, **(environ or {})}
        super().__init__(
            options, program=program, launcher=pinned(launcher, core), output=log, environ=variables, name=name
        )

    def pin(self, core: int) -> None:
        """Keep all threads of the running program on one processor."""
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), {core})

    def terminate(self) -> None:
        """Ask the program to stop, without waiting."""
        self.process.terminate()

    def freeze(self) -> None:
        """Stop the program with SIGSTOP. Its connections stay open, as if its node had vanished."""
        self.signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Let a frozen program continue."""
        self.signal(signal.SIGCONT)

    def await_end(self) -> None:
        """Wait until the program has exited.

        Raises:
            BenchError: It did not exit in time.
        """
        try:
            self.process.wait(_STOP_SECONDS)
        except subprocess.TimeoutExpired as error:
            raise BenchError(f"{self.name} did not end within {_STOP_SECONDS:g} s") from error

    def __exit__(self, *_: object) -> None:
        self.terminate()
        try:
            self.await_end()
        except BenchError:
            self.kill()

    def await_port(self, port: int, *, timeout_seconds: float = 20.0) -> None:
        """Wait until a loopback port accepts connections."""

        def accepts() -> bool:
            with socket.create_connection(("127.0.0.1", port), timeout=1):
                return True

        self.wait_until(
            accepts, what=f"{self.name} at port {port}", timeout_seconds=timeout_seconds, every_seconds=0.01
        )

    def usage(self) -> Usage:
        """Return the resources that the program has used so far."""
        pids = _family(self.process.pid)
        resident, of_files = map(sum, zip(*map(_read_memory_bytes, pids), strict=True))
        return Usage(sum(map(_cpu_seconds, pids)), resident, resident - of_files)

    def await_idle(self) -> Usage:
        """Wait until the program has used almost no processor time for two seconds, and return its resources."""

        def is_idle() -> bool:
            before = self.cpu_seconds()
            time.sleep(2)
            return self.cpu_seconds() - before < _IDLE_CPU_SECONDS

        wait_until(is_idle, what=f"{self.name} to be idle", timeout_seconds=120)
        return self.usage()

    def cpu_seconds(self) -> float:
        """The processor time that it has used so far."""
        return self.usage().cpu_seconds

    def read_cpu_clock(self) -> float:
        """Return the processor time of the process without its children. `cpu_seconds` counts only steps of 10 ms."""
        clock = ctypes.c_int()
        if error := ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(clock)):
            raise BenchError(f"the processor time of {self.name} can't be read: {os.strerror(error)}")
        return time.clock_gettime(clock.value)


def _family(pid: int) -> list[int]:
    """Return a process and all its descendants."""
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return [pid, *(member for child in children for member in _family(int(child)))]


def _cpu_seconds(pid: int) -> float:
    # The program's name may contain any character, so split after it. utime and stime are fields 14 and 15 in proc(5).
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / _TICKS


def _read_memory_bytes(pid: int) -> list[int]:
    """Return the resident memory, and the part of it that files back."""
    return [int(pages) * os.sysconf("SC_PAGE_SIZE") for pages in Path(f"/proc/{pid}/statm").read_text().split()[1:3]]


def free_port() -> int:
    """Return a free loopback port outside the ephemeral range, so that no client takes it by chance.

    Raises:
        BenchError: None was found.
    """
    for port in random.sample(_SERVER_PORTS, 100):
        if port in _given_ports:
            continue
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            _given_ports.add(port)
            return port
    raise BenchError("no port is free")
