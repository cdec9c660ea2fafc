"""A store in the write mode `Leader`. Its replicas are real processes on this machine, and share one log.

All methods block. The replicas have numbers from 1 on. Each one has its own address in 127.0.0.0/8, which no other test
uses. So all replicas can use the same ports.
"""

import itertools
import json
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from tests.support.replica.access import ADMIN, write_open_access_file
from tests.support.replica.client import ReplicaClient, Reply
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until

HTTP_PORT: Final = 8080
ADMIN_PORT: Final = 9090
PEER_PORT: Final = 8081
LEASE_SECONDS: Final = 2.0
WRITE_SECONDS: Final = 10.0

LONG_TIMEOUTS: Final = {"write-timeout-seconds": 10, "read-timeout-seconds": 10}
"""Options for tests whose requests must succeed, also on a busy machine."""

READY_SECONDS: Final = 60.0


class LedReplica(ServerProcess):
    """One replica, which may be started several times.

    Attributes:
        name: name in `/status` and in the log.
        host: address on which it listens.
        options: further or changed options for the next start.
        ca: the CAs of the admin port as PEM; None without TLS.
        program: the words that start the replica.
    """

    def __init__(self, number: int, *, store: int, log: str, folder: Path, secret: str, owner: str) -> None:
        super().__init__(name=f"replica{number}", output=folder / f"replica{number}.log")
        self.host = f"127.{os.getpid() >> 8 & 127 | 128}.{os.getpid() & 255}.{10 * store + number}"
        self.options: dict[str, object] = {}
        self.ca: str | None = None
        self._secret_file = folder / f"{self.name}.secret"
        self._secret_file.write_text(secret)
        self._access_file = write_open_access_file(folder / f"{self.name}.access.json")
        self._log = log
        self._owner = owner
        self._is_started = False

    def start(self, *, lease_seconds: float = LEASE_SECONDS, write_seconds: float = WRITE_SECONDS) -> None:
        """Start the replica. `await_ready` returns when it serves."""
        options = {
            "log": self._log, "write-mode": "Leader", "name": self.name, "host": self.host, "http-port": HTTP_PORT,
            "admin-port": ADMIN_PORT, "peer-port": PEER_PORT, "peer-secret-file": self._secret_file,
            "lease-seconds": lease_seconds, "write-timeout-seconds": write_seconds, "drain-seconds": 0,
            "owner": self._owner, "access-file": self._access_file, **self.options,
        }  # fmt: skip
        super().start(*(word for name, value in options.items() for word in (f"--{name}", str(value))))
        self._is_started = True

    @contextmanager
    def client(self, *, timeout_seconds: float = 15.0) -> Iterator[ReplicaClient]:
        """Yield a connection to the data port."""
        with ReplicaClient(self.host, HTTP_PORT, timeout_seconds=timeout_seconds) as client:
            yield client

    def items(self) -> Mapping[str, tuple[int, str]]:
        """Return the version and the value of each key."""
        with self.client() as client:
            return client.map()

    def _page(self, path: str) -> bytes:
        with ReplicaClient(self.host, ADMIN_PORT, replace(ADMIN, ca=self.ca)) as client:
            return client.request("GET", path).body

    def status(self) -> Mapping[str, Any]:
        """Return the `/status` document."""
        document: Mapping[str, Any] = json.loads(self._page("/status"))
        return document

    def take_over(self, store_id: str) -> Reply:
        """Request a take-over at the admin port, as the operator does, and return the answer."""
        with ReplicaClient(self.host, ADMIN_PORT, ADMIN) as client:
            return client.request("POST", f"/take-over?store={store_id}")

    def metric(self, name: str, labels: str = "") -> float:
        """Return the value of a metric; 0 if there is none with these labels."""
        series = f"{name}{labels} "
        lines = (line for line in self._page("/metrics").decode().splitlines() if line.startswith(series))
        return float(next(lines, f"{series}0").removeprefix(series))

    def await_ready(self) -> None:
        """Return when the replica is Ready."""
        self.wait_until(lambda: self.status()["ready"], what=f"{self.name} to be ready", timeout_seconds=READY_SECONDS)

    def kill(self) -> None:
        """Kill the replica if it runs."""
        super().kill()
        self._is_started = False

    @property
    def runs(self) -> bool:
        """True between `start` and `kill`. So the store does not overlook a replica that has crashed."""
        return self._is_started


class LedStore:
    """Three replicas with a shared secret.

    Attributes:
        log: address of the log.
        replicas: all replicas, also stopped ones.
    """

    SECRET: Final = "shared by the replicas of one store"
    # A store takes ten values of the last byte of the address. It must stop before 25 later stores have been created.
    _numbers = itertools.cycle(range(25))

    def __init__(self, log: str, folder: Path, *, owner: str = "") -> None:
        self._owner = owner
        self._number = next(self._numbers)
        self.log = log
        self._folder = folder
        self.replicas = [self._replica(number, secret=self.SECRET) for number in (1, 2, 3)]

    def _replica(self, number: int, *, secret: str) -> LedReplica:
        return LedReplica(
            number, store=self._number, log=self.log, folder=self._folder, secret=secret, owner=self._owner
        )

    def start(self) -> None:
        """Start all stopped replicas, and wait until all are Ready and agree on a leader."""
        for replica in self.replicas:
            if not replica.runs:
                replica.start()
        for replica in self.replicas:
            replica.await_ready()
        self.leader()

    def stop(self) -> None:
        """Kill all replicas."""
        for replica in self.replicas:
            replica.kill()

    def leader(self) -> LedReplica:
        """Wait until all running replicas agree on the leader and are connected to it. Return the leader."""

        def agreed() -> LedReplica:
            running = [replica for replica in self.replicas if replica.runs]
            names = {replica.status()["leader"]["name"] for replica in running}
            leaders = [replica for replica in running if replica.name in names]
            assert len(names) == len(leaders) == 1, names
            [leader] = leaders
            assert leader.status()["leader"]["leaseHolds"]
            links = [
                replica.metric("slkv_replica_peer_leader_connected") for replica in running if replica is not leader
            ]
            assert all(links), links
            return leader

        return wait_until(agreed, what="one leader", timeout_seconds=30.0, every_seconds=0.05)

    def followers(self) -> list[LedReplica]:
        """Return the running replicas that do not lead."""
        leader = self.leader()
        return [replica for replica in self.replicas if replica.runs and replica is not leader]


@contextmanager
def running_store(log: str, folder: Path, options: Mapping[str, object] | None = None) -> Iterator[LedStore]:
    """Yield a store with three running replicas. They are killed at the end of the `with` block."""
    store = LedStore(log, folder)
    for replica in store.replicas:
        replica.options |= options or {}
    try:
        store.start()
        yield store
    finally:
        store.stop()
