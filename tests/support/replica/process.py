"""A single replica as a process on this machine."""

import json
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import MappingProxyType

from tests.support.server_process import END_WITH_PARENT, ENVIRONMENT, ServerProcess
from tests.support.waiting import HANG_SECONDS, wait_until

_REPLAY_ENDS = ("replay finished", "started from a peer")


class Running(ServerProcess):
    """A replica on loopback.

    Attributes:
        http_port: its data port.
        admin_port: its admin port.
        lines: its log up to the end of its replay.
    """

    def await_replay(self) -> None:
        """Wait for the end of the replay, and set the attributes."""
        end, *_ = self.wait_until(
            lambda: self.logged(*_REPLAY_ENDS), what="the replay", timeout_seconds=HANG_SECONDS, every_seconds=0.01
        )
        lines, (started,) = self.read_log(), self.logged("replica started")
        self.lines = lines[: lines.index(end) + 1]
        self.http_port, self.admin_port = started["http_port"], started["admin_port"]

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
    words = ("--log", log, "--host", "127.0.0.1", "--http-port", "0", "--admin-port", "0", *options)
    launcher, environ = (*END_WITH_PARENT, *launcher), {**ENVIRONMENT, **variables}
    with (
        tempfile.TemporaryDirectory() as folder,
        Running(words, launcher=launcher, output=Path(folder, "output"), environ=environ) as replica,
    ):
        try:
            replica.await_replay()
            yield replica
        except BaseException:
            print(replica.read_output()[-3000:], file=sys.stderr)
            raise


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
