"""Replicas of one store in the write mode Leader, as local processes that elect a leader."""

import secrets
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from tests.bench.programs import LOCAL, Place, free_port
from tests.bench.replica import Replica
from tests.bench.site import Site
from tests.support.replica.access import write_open_access_file
from tests.support.waiting import wait_until

_LEADER_SECONDS: Final = 60.0


class Group:
    """A led store, which runs while the context lasts.

    Args:
        site: Where it runs.
        topic: Topic of the store.
        name: Prefix of the replicas' names.
        size: Number of replicas.
        core: The processor that they must stay on; None for any.
        program: The command that starts a replica; by default the site's.
        has_etcd_port: The replicas also serve etcd's API.
        access_file: It must have the user `admin` of the tests. By default, the store is open.
        options: Further options of the replicas.
        places: The place of each replica. The first replica then starts alone, so that it is elected.

    Attributes:
        replicas: The processes.
        etcd_ports: Their ports for etcd's API, if they have any.
    """

    def __init__(
        self,
        site: Site,
        topic: str,
        *,
        name: str,
        size: int,
        core: int | None = None,
        program: Sequence[str] | None = None,
        has_etcd_port: bool = False,
        access_file: Path | None = None,
        options: Sequence[str] = (),
        places: Sequence[Place] = (),
    ) -> None:
        self._secret_file = site.folder / f"{name}.secret"
        self._secret_file.write_text(secrets.token_urlsafe(32))
        access_file = access_file or write_open_access_file(site.folder / f"{name}.access.json")
        self._site, self._topic, self._name, self._core = site, topic, name, core
        self._program, self._has_places = program, bool(places)
        self._options = ["--access-file", str(access_file), *options]
        self.etcd_ports = [free_port() for _ in range(size)] if has_etcd_port else []
        etcd = [[f"--etcd-port={port}"] for port in self.etcd_ports] or [[]] * size
        self.replicas = [
            self.build_replica(str(number), options=etcd[number - 1], place=place)
            for number, place in enumerate(places or [LOCAL] * size, 1)
        ]
        self._stack = ExitStack()

    def build_replica(self, suffix: str, *, options: Sequence[str] = (), place: Place = LOCAL) -> Replica:
        """Return a replica of this store that is not started yet. It is not added to `replicas`."""
        options = [*self._options, *_peer_options(str(self._secret_file), place.host), *options]
        name = f"{self._name}-{suffix}"
        return Replica(
            self._site, self._topic, name=name, options=options, core=self._core, program=self._program, place=place
        )

    def __enter__(self) -> Self:
        first, *others = self.replicas
        with ExitStack() as stack:
            stack.enter_context(first)
            if self._has_places:
                first.await_leading()
            for replica in others:
                stack.enter_context(replica)
            self._stack = stack.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stack.close()

    @property
    def servers(self) -> list[Replica]:
        """The replicas, under the name that all sides share."""
        return self.replicas

    @property
    def url(self) -> str:
        """The addresses of all replicas in the load generator's format."""
        return ",".join(replica.url for replica in self.replicas)

    def cpu_seconds(self) -> float:
        """The processor time that all replicas have used so far."""
        return sum(replica.cpu_seconds() for replica in self.replicas)

    def await_ready(self) -> Replica:
        """Wait until all replicas serve and there is a leader. Return the leader."""
        for replica in self.replicas:
            replica.await_ready()
        return self.await_leader()[0]

    def await_leader(self, *, after: int = -1, gone: Replica | None = None) -> tuple[Replica, int]:
        """Wait until all running replicas agree on a leader with a valid lease. Return the leader and its term.

        Args:
            after: The term must be later than this one.
            gone: A replica that does not run.
        """
        running = [replica for replica in self.replicas if replica is not gone]

        def elected() -> tuple[Replica, int] | None:
            seen = {replica.name: replica.status()["leader"] for replica in running}
            terms = {leader["term"] for leader in seen.values()}
            leading = [one for one in running if seen[one.name]["role"] == "leader" and seen[one.name]["leaseHolds"]]
            if len(terms) != 1 or None in terms or len(leading) != 1:
                return None
            (term,) = terms
            return (leading[0], term) if term > after else None

        return wait_until(elected, what="all replicas to agree on a leader", timeout_seconds=_LEADER_SECONDS)

    def followers(self) -> list[Replica]:
        """The replicas that do not lead."""
        leader, _ = self.await_leader()
        return [replica for replica in self.replicas if replica is not leader]


def _peer_options(secret_file: str, host: str) -> list[str]:
    port = str(free_port())
    address = ["--peer-port", port, "--peer-address", f"{host}:{port}"]
    return ["--write-mode", "Leader", "--peer-secret-file", secret_file, *address]
