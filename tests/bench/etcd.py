"""Runs etcd with one or several members. By default, etcd calls fsync before it acknowledges a write."""

import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self

from tests.bench.errors import BenchError
from tests.bench.programs import LOCAL, Place, Program, free_port
from tests.support.go_program import build_go, cached
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until

PROGRAM: Final = cached("sharedlogkv-bench/etcd")


def build() -> None:
    """Build the release of etcd that `etcd_server/go.mod` names."""
    build_go(Path(__file__).with_name("etcd_server"), PROGRAM)


@dataclass(frozen=True, slots=True)
class Member:
    """The name, the place and the ports of a member."""

    name: str = "default"
    place: Place = LOCAL
    port: int = field(default_factory=free_port)
    peer_port: int = field(default_factory=free_port)

    @property
    def peer_url(self) -> str:
        """The URL at which the other members reach this member."""
        return f"http://{self.place.host}:{self.peer_port}"


class Etcd(Program):
    """One member with its data in a folder.

    Args:
        folder: For the data and the output.
        options: Further options of the command line.
        member: Its name and ports.
        others: The other members of its cluster.
        core: The processor that it must stay on; None for any.
    """

    def __init__(
        self,
        folder: Path,
        options: Sequence[str] = (),
        *,
        member: Member | None = None,
        others: Sequence[Member] = (),
        core: int | None = None,
    ) -> None:
        self.member = member = member or Member()
        self.host, self.port = member.place.host, member.port
        client, peer = f"http://{self.host}:{member.port}", member.peer_url
        addresses = [
            f"--name={member.name}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster={','.join(f'{one.name}={one.peer_url}' for one in (member, *others))}",
        ]
        # The history of the bench's own puts would trip the quota's alarm, which has nothing to do with its speed.
        quota = f"--quota-backend-bytes={8 << 30}"
        data = f"--data-dir={folder / member.name}"
        command = [*member.place.launcher, str(PROGRAM), data, *addresses, quota, "--log-level=warn", *options]
        super().__init__("etcd", command, log=folder / f"{member.name}.log", core=core)

    def await_ready(self) -> float:
        """Wait until the member is healthy, and return the seconds waited. It listens before it has loaded its keys."""
        begin = time.monotonic()

        def is_healthy() -> bool:
            self.require_running()
            with ReplicaClient(self.host, self.port) as client:
                return client.request("GET", "/health").status == 200

        wait_until(is_healthy, what="etcd to be healthy", timeout_seconds=120, every_seconds=0.01)
        return time.monotonic() - begin

    @property
    def url(self) -> str:
        """The address in the load generator's format."""
        return f"etcd://{self.host}:{self.port}"

    def status(self) -> dict[str, Any]:
        """Return the answer of `Maintenance.Status`."""
        with ReplicaClient(self.host, self.port) as client:
            document: dict[str, Any] = client.request("POST", "/v3/maintenance/status", body=b"{}").json()
        return document

    def leads(self) -> bool:
        """Return whether this member leads its cluster."""
        status = self.status()
        return bool(status["header"]["member_id"] == status.get("leader"))


class EtcdCluster:
    """Members of one cluster, which run while the context lasts.

    Args:
        folder: For the data and the output.
        options: Further options of the command line.
        size: Number of members.
        core: The processor that they must stay on; None for any.
        places: The place of each member.

    Attributes:
        servers: The processes.
    """

    def __init__(
        self,
        folder: Path,
        options: Sequence[str] = (),
        *,
        size: int,
        core: int | None = None,
        places: Sequence[Place] = (),
    ) -> None:
        members = [Member(f"member-{number}", place) for number, place in enumerate(places or [LOCAL] * size, 1)]
        self.servers = [
            Etcd(folder, options, member=member, others=[other for other in members if other is not member], core=core)
            for member in members
        ]
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        for member in self.servers:
            self._stack.enter_context(member)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for member in self.servers:
            member.kill()  # A leader that is asked to stop waits for seconds if it has no quorum.
        self._stack.close()

    def cpu_seconds(self) -> float:
        """The processor time that all members have used so far."""
        return sum(member.cpu_seconds() for member in self.servers)

    def await_ready(self) -> None:
        """Wait until all members accept requests."""
        for member in self.servers:
            member.await_ready()

    @property
    def url(self) -> str:
        """The addresses of all members in the load generator's format."""
        return ",".join(member.url for member in self.servers)

    @property
    def etcd_ports(self) -> list[int]:
        """The client ports of all members."""
        return [member.port for member in self.servers]

    def await_leader(self, *, after: int = -1, gone: Etcd | None = None) -> tuple[Etcd, int]:
        """Wait until all members except `gone` agree on a leader with a term above `after`. Return leader and term."""
        running = [member for member in self.servers if member is not gone]

        def elected() -> tuple[Etcd, int] | None:
            seen = {(status.get("leader"), int(status.get("raftTerm", 0))) for status in map(Etcd.status, running)}
            leading = [member for member in running if member.leads()]
            if len(seen) != 1 or not leading:
                return None
            ((_, term),) = seen
            return (leading[0], term) if term > after else None

        return wait_until(elected, what="etcd's members to agree on a leader", timeout_seconds=60)

    def leader(self) -> Etcd:
        """Return the member that leads.

        Raises:
            BenchError: There is none.
        """
        for member in self.servers:
            if member.leads():
                return member
        raise BenchError("etcd has no leader")
