"""A single replica as a process on this machine."""

import json
import os
import subprocess
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from types import MappingProxyType

from tests.support.waiting import HANG_SECONDS, wait_until
from tools.replica_program import replica_program

ENVIRONMENT = {key: value for key, value in os.environ.items() if not key.startswith("SLKV_REPLICA_")}


@dataclass(frozen=True)
class Running:
    """A replica on loopback."""

    process: "subprocess.Popen[str]"
    http_port: int
    admin_port: int
    lines: list[dict[str, object]]

    def get(self, path: str, *, admin: bool = False) -> tuple[int, bytes]:
        """Return the status and the body of a GET on the data port or the admin port."""
        url = f"http://127.0.0.1:{self.admin_port if admin else self.http_port}{path}"
        try:
            with urllib.request.urlopen(url, timeout=HANG_SECONDS) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read()


@contextmanager
def running(
    *options: str,
    log: str = "memory:",
    variables: Mapping[str, str] = MappingProxyType({}),
    launcher: Sequence[str] = (),
) -> Iterator[Running]:
    """Start a replica, yield it after its replay, and kill it. `launcher` has words to put before its command."""
    ports = ("--host", "127.0.0.1", "--http-port", "0", "--admin-port", "0")
    command = ["setpriv", "--pdeathsig", "KILL", *launcher, *replica_program(), "--log", log, *ports, *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={**ENVIRONMENT, **variables}) as process:
        assert process.stdout is not None
        lines: list[dict[str, object]] = []
        deadline = threading.Timer(HANG_SECONDS, process.kill)
        deadline.start()
        try:
            while not lines or lines[-1]["message"] not in ("replay finished", "started from a peer"):
                output = process.stdout.readline()
                assert output, f"the replica ended, or its replay took more than {HANG_SECONDS} s: {lines[-3:]}"
                lines.append(json.loads(output))
            deadline.cancel()
            started = next(line for line in lines if line["message"] == "replica started")
            yield Running(process, int(str(started["http_port"])), int(str(started["admin_port"])), lines)
        finally:
            deadline.cancel()
            process.kill()


@contextmanager
def leading(*options: str) -> Iterator[Running]:
    """Yield a single replica of an open store, as soon as it leads."""
    with running("--write-mode", "Leader", *options) as replica:
        wait_until(
            lambda: json.loads(replica.get("/status", admin=True)[1])["leader"]["leaseHolds"],
            what="a leader",
            timeout_seconds=HANG_SECONDS,
            every_seconds=0.02,
        )
        yield replica
