"""A real memory limit for a replica process, and clients that make it hold memory. The limit needs root."""

import contextlib
import socket
import ssl
import uuid
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.waiting import wait_until
from tools.testbed import cgroup


@dataclass(frozen=True)
class MemoryLimit:
    """A control group with a memory limit."""

    folder: Path

    @property
    def launcher(self) -> tuple[str, ...]:
        """Words before a command, which make it run in the group."""
        return "sh", "-c", f'echo 0 > {self.folder}/cgroup.procs && exec "$@"', "sh"

    def count_kills(self) -> int:
        """Return the number of processes that the kernel has killed for lack of memory."""
        lines = (self.folder / ("memory.events" if cgroup.UNIFIED else "memory.oom_control")).read_text().splitlines()
        return int(dict(map(str.split, lines))["oom_kill"])

    def remove(self) -> bool:
        """Remove the group. Return False if it still has a process."""
        with contextlib.suppress(OSError):
            self.folder.rmdir()
        return not self.folder.exists()


@contextlib.contextmanager
def memory_limit(limit_bytes: int) -> Iterator[MemoryLimit]:
    """Yield a new group without swap. Its processes must end within the block."""
    limit = MemoryLimit((cgroup.ROOT if cgroup.UNIFIED else cgroup.ROOT / "memory") / f"slkv-{uuid.uuid4().hex[:8]}")
    limit.folder.mkdir()
    try:
        (limit.folder / ("memory.max" if cgroup.UNIFIED else "memory.limit_in_bytes")).write_text(str(limit_bytes))
        with contextlib.suppress(OSError):  # the kernel may have no swap
            (limit.folder / ("memory.swap.max" if cgroup.UNIFIED else "memory.swappiness")).write_text("0")
        yield limit
    finally:
        wait_until(limit.remove, what="the end of the group's processes", timeout_seconds=30)


@contextlib.contextmanager
def stalled_clients(
    address: tuple[str, int], requests: Iterable[bytes], *, tls: ssl.SSLContext | None = None
) -> Iterator[None]:
    """Open a connection for each request, then send them all, and read nothing. The replica may end any connection."""
    with contextlib.ExitStack() as stack:
        connections = []
        for request in requests:
            connection = stack.enter_context(socket.socket())
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1448)  # as on Ethernet
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * len(request) + 4096)
            connection.settimeout(60)
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                connection.connect(address)
                if tls is not None:
                    connection = stack.enter_context(tls.wrap_socket(connection, server_hostname="localhost"))
                connections.append((connection, request))
        for connection, request in connections:
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                connection.sendall(request)
        yield
