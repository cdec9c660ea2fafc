"""The replicas of a run. Each one is a process on its own host of the testbed, so that its network can be cut.

All methods block, so the run calls them in threads. They only work inside `testbed sh`, which can send signals to the
processes of all hosts.
"""

import itertools
import json
import signal
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import Any, Final

from tests.chaos.http_client import ADMIN_PORT, HTTP_PORT
from tests.chaos.topic_codec import PLAIN, TopicCodec
from tests.chaos.wall_clock import WallClock
from tests.support.replica.client import ReplicaClient
from tests.support.server_process import ServerProcess
from tests.support.waiting import DeadlinePassed, wait_until
from tools.replica_program import replica_program
from tools.testbed import layout

OWNER: Final = "testbed/chaos/store"
PEER_PORT: Final = 8081
ETCD_PORT: Final = 2379
HISTORY_BYTES: Final = 1 << 20
"""Size of each replica's history. It is small, so that some watches and past reads get a 410 `history-gone`."""

_ANSWER_SECONDS = 20.0  # on a busy machine, a replica that catches up may answer seconds late
_READY_SECONDS = 120.0
_STOP_SECONDS = 20.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting:
    """Common settings of all replicas of a run.

    Attributes:
        testbed: the program `testbed`.
        log: address of the log, as in the replica's option `--log`.
        log_id: the only log id that the replicas follow.
        write_mode: `Leader`, `Leaderless` or `ReadOnly`.
        folder: folder for the replicas' output and their shared secret.
        program: command that starts a replica. The options follow it.
        earlier_program: the same command for an earlier release, in a run that mixes two releases; else empty.
        lease_seconds: length of the leader's lease.
        has_zones: False if the replicas are not told their zones.
        codec: has the keys of an encrypted topic. Each restart of a replica switches to another key.
    """

    testbed: str
    log: str
    log_id: str
    write_mode: str
    folder: Path
    program: Sequence[str] = field(default_factory=replica_program)
    earlier_program: Sequence[str] = ()
    lease_seconds: float = 3.0
    has_zones: bool = True
    codec: TopicCodec = PLAIN

    @property
    def has_etcd_port(self) -> bool:
        """True if the replicas serve etcd's API. It needs a leader, and replicas that all have the present release."""
        return self.write_mode == "Leader" and not self.earlier_program

    def flags(self, name: str, address: str) -> list[str]:
        """Return the options of a replica."""
        ports = ["--http-port", str(HTTP_PORT), "--admin-port", str(ADMIN_PORT)]
        flags = ["--log", self.log, "--topic-id", self.log_id, "--name", name, "--write-mode", self.write_mode, *ports]
        flags += ["--owner", OWNER, "--drain-seconds", "0", "--stop-seconds", "5"]
        flags += ["--history-bytes", str(HISTORY_BYTES)]
        if self.write_mode == "Leader":
            secret = self.folder / "peer-secret"
            secret.write_text("shared by the replicas of one run\n")
            flags += ["--peer-port", str(PEER_PORT), "--peer-address", f"{address}:{PEER_PORT}"]
            flags += ["--peer-secret-file", str(secret), "--lease-seconds", str(self.lease_seconds)]
        if self.has_etcd_port:
            flags += ["--etcd-port", str(ETCD_PORT), "--etcd-progress-seconds", "0.2"]  # its watches last 0.5 s
        return flags


class Replica(ServerProcess):
    """One replica, which may be started several times.

    Attributes:
        name: name in `/status` and in the log.
        host: name of its host in the testbed.
        address: IP address of this host.
        clock: the wall clock of the replica's processes.
        has_earlier_release: True if `start` uses the setting's `earlier_program`.
    """

    def __init__(self, setting: Setting, number: int) -> None:
        self.host, name = layout.host_name(number), f"replica{number}"
        there = (setting.testbed, "sh", "--host", self.host)
        super().__init__(program=setting.program, launcher=there, output=setting.folder / f"{name}.log", name=name)
        self.address = layout.host_ip(number)
        self.clock = WallClock(setting.folder / f"{self.name}.clock")
        self.has_earlier_release = False
        self._setting = setting
        self._key_numbers = itertools.count(0, number)
        self._zone = layout.zone(number) if setting.has_zones else ""
        self._output_start = 0  # where the output of the present process begins, in bytes

    def start(self, *, launcher: Sequence[str] = ()) -> None:
        """Start the replica. `await_ready` returns when it serves.

        Args:
            launcher: words before the replica's command line, for a program that prepares something and then runs it.
        """
        setting = self._setting
        variables = [f"{name}={value}" for name, value in self.clock.environment.items()]
        variables.append("PYTHONFAULTHANDLER=1")  # print all stacks on SIGABRT
        self.program = setting.earlier_program if self.has_earlier_release else setting.program
        keys = [f"--{name}={value}" for name, value in setting.codec.build_options(next(self._key_numbers)).items()]
        self._output_start = self.output.stat().st_size if self.output.exists() else 0
        flags = [*setting.flags(self.name, self.address), "--zone", self._zone, *keys]
        super().start(*flags, launcher=[*launcher, "env", *variables])

    def has_logged(self, message: str) -> bool:
        """Return whether the present process has logged a message."""
        with self.output.open("rb") as output:
            output.seek(self._output_start)
            return f'"{message}"'.encode() in output.read()

    def await_ready(self) -> None:
        """Return when the replica is Ready. On a timeout, send SIGABRT, so that the replica prints its thread stacks.

        Raises:
            ProcessEnded: its process has ended.
            DeadlinePassed: it is not Ready in time.
        """

        def ready() -> bool:
            with ReplicaClient(self.address, ADMIN_PORT, timeout_seconds=2) as client:
                return client.request("GET", "/readyz").status == 200

        try:
            self.wait_until(ready, what=f"{self.name} to be Ready", timeout_seconds=_READY_SECONDS)
        except DeadlinePassed:
            self.signal(signal.SIGABRT)
            raise

    def await_position(self, position: int, *, timeout_seconds: float = 60.0) -> None:
        """Return once the replica has applied everything below `position`.

        Raises:
            DeadlinePassed: it has not.
        """
        what = f"{self.name} to apply everything below {position}"
        wait_until(lambda: self.status()["log"]["position"] >= position, what=what, timeout_seconds=timeout_seconds)

    def await_revision(self, revision: int, *, timeout_seconds: float = 60.0) -> None:
        """Return once the replica's map has this revision.

        Raises:
            DeadlinePassed: it does not.
        """
        what = f"{self.name} to have revision {revision}"
        wait_until(lambda: self.status()["store"]["revision"] >= revision, what=what, timeout_seconds=timeout_seconds)

    def status(self, *, timeout_seconds: float = _ANSWER_SECONDS) -> Mapping[str, Any]:
        """Return the `/status` document.

        Raises:
            OSError: the replica does not answer. For `wait_until`, that means "not yet".
        """
        with ReplicaClient(self.address, ADMIN_PORT, timeout_seconds=timeout_seconds) as client:
            document: Mapping[str, Any] = json.loads(client.request("GET", "/status").body)
        return document

    def _status_or_empty(self) -> Mapping[str, Any]:
        """Return `/status`, or `{}` if no answer comes within a second, as from a replica that SIGSTOP has paused."""
        try:
            return self.status(timeout_seconds=1)
        except (OSError, ValueError):
            return {}

    def metric(self, name: str) -> float:
        """Return the value of a metric without labels."""
        with ReplicaClient(self.address, ADMIN_PORT, timeout_seconds=_ANSWER_SECONDS) as client:
            lines = client.request("GET", "/metrics").body.decode().splitlines()
        return float(next(line for line in lines if line.startswith(f"{name} ")).removeprefix(f"{name} "))

    def clock_error_seconds(self) -> float:
        """Return how far the replica's wall clock is ahead of the machine's clock, according to its HTTP responses."""
        with ReplicaClient(self.address, ADMIN_PORT, timeout_seconds=_ANSWER_SECONDS) as client:
            date = client.request("GET", "/livez").headers["date"]
        return parsedate_to_datetime(date).timestamp() - time.time()

    @property
    def role(self) -> str:
        """Role in `/status` (`leader`, `follower`, `candidate` or `none`), or `silent` without an answer."""
        status = self._status_or_empty()
        return str(status.get("leader", {}).get("role", "none")) if status else "silent"

    @property
    def term(self) -> int | None:
        """Term of the leader in `/status`; None if the replica knows no leader, or does not answer."""
        term: int | None = self._status_or_empty().get("leader", {}).get("term")
        return term

    @property
    def awaits_move(self) -> bool:
        """True if it leads, and will hand over to the zone of the partition's broker once the replicas are calm."""
        return bool(self._status_or_empty().get("leader", {}).get("placement") == "ReplicasSettling")

    def items(self, *, prefix: str = "") -> Mapping[str, tuple[int, str]]:
        """Return the version and the value of each key that begins with `prefix`."""
        with ReplicaClient(self.address, HTTP_PORT) as client:
            return client.map(prefix=prefix.encode())

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to the replica. After SIGKILL, SIGTERM and SIGABRT, wait until its process has ended.

        Raises:
            subprocess.TimeoutExpired: the process did not end.
        """
        assert self.runs, f"{self.name} does not run"
        super().signal(number)
        if number in (signal.SIGKILL, signal.SIGTERM, signal.SIGABRT):
            self.process.wait(_STOP_SECONDS)


def leaders(replicas: Sequence[Replica]) -> list[Replica]:
    """Return the replicas that report that they lead."""
    return [replica for replica in replicas if replica.runs and replica.role == "leader"]
