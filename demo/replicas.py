"""Three replicas as processes of this machine, with a shared log in a file."""

import os
import secrets
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

PROGRAM = ".venv/bin/sharedlogkv-replica"
FIRST_PORT = 8001
PORT_STEP = 100
"""Distance between the data port, the admin port and the peer port of a replica."""


class Replicas:
    """The replicas by name.

    Args:
        folder: Holds the log, the secret that the replicas share, and what each replica logs.
        names: One for each replica.
    """

    def __init__(self, folder: Path, names: tuple[str, ...]) -> None:
        self._folder = folder
        self._ports = dict(zip(names, _free_ports(len(names)), strict=True))
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        (folder / "secret").write_text(secrets.token_urlsafe(32))

    @property
    def running(self) -> list[str]:
        """The names of the replicas that run."""
        return list(self._processes)

    def data_address(self, name: str) -> str:
        """Return `host:port` for reads and writes."""
        return f"localhost:{self._ports[name]}"

    def admin_address(self, name: str) -> str:
        """Return `host:port` for the status."""
        return f"localhost:{self._ports[name] + PORT_STEP}"

    @property
    def environment(self) -> dict[str, str]:
        """The settings that all replicas share, as environment variables."""
        return {
            "SLKV_REPLICA_LOG": f"file://{self._folder}/log",
            "SLKV_REPLICA_PEER_SECRET_FILE": f"{self._folder}/secret",
            "SLKV_REPLICA_WRITE_MODE": "Leader",
            "SLKV_REPLICA_HOST": "127.0.0.1",
        }

    def command(self, name: str) -> str:
        """Return the command line that starts a replica."""
        port = self._ports[name]
        ports = f"--http-port {port} --admin-port {port + PORT_STEP} --peer-port {port + 2 * PORT_STEP}"
        return f"{PROGRAM} --name {name} {ports}"

    def process_id(self, name: str) -> int:
        """Return the process id of a replica that runs."""
        return self._processes[name].pid

    def start(self, name: str) -> None:
        """Start a replica."""
        with (self._folder / f"{name}.log").open("ab") as log:
            self._processes[name] = subprocess.Popen(
                self.command(name).split(),
                env={**os.environ, **self.environment},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def kill(self, name: str) -> None:
        """End a replica as a crash does."""
        process = self._processes.pop(name)
        process.send_signal(signal.SIGKILL)
        process.wait()

    def stop(self) -> None:
        """End all replicas."""
        for process in self._processes.values():
            process.terminate()
        for process in self._processes.values():
            process.wait()


@contextmanager
def replicas_in_temporary_folder(*names: str) -> Iterator[Replicas]:
    """Yield replicas that are not started yet; end them afterwards, and remove their folder."""
    with tempfile.TemporaryDirectory(prefix="sharedlogkv-") as folder:
        replicas = Replicas(Path(folder), names)
        try:
            yield replicas
        finally:
            replicas.stop()


def _free_ports(count: int) -> list[int]:
    """Return the first data ports whose three ports are all free."""
    found: list[int] = []
    port = FIRST_PORT
    while len(found) < count:
        if all(_is_free(port + PORT_STEP * number) for number in range(3)):
            found.append(port)
        port += 1
    return found


def _is_free(port: int) -> bool:
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
