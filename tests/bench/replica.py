"""A measured replica, which runs as a local process."""

import time
from collections.abc import Sequence
from typing import Any

from tests.bench.programs import LOCAL, Place, Program, free_port
from tests.bench.site import Site
from tests.support.replica.access import ADMIN
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until

_READY_SECONDS = 120.0


class Replica(Program):
    """One replica process. `await_ready` waits until it serves.

    Args:
        site: Where it runs.
        topic: Topic of the store.
        name: Its name.
        core: The processor that it must stay on; None for any.
        options: Further options of the command line.
        program: The command that starts it; by default the site's.
        place: Its network and zone.
    """

    def __init__(
        self,
        site: Site,
        topic: str,
        *,
        name: str = "replica",
        core: int | None = None,
        options: Sequence[str] = (),
        program: Sequence[str] | None = None,
        place: Place = LOCAL,
    ) -> None:
        self.host = place.host
        self.port = free_port()
        self._admin_port = free_port()
        own = ["--log", site.log_url(topic), "--host", self.host, "--name", name]
        own += ["--zone", place.zone] if place.zone else []
        ports = ["--http-port", str(self.port), "--admin-port", str(self._admin_port)]
        quick = ["--drain-seconds", "0", "--stop-seconds", "5"]
        options, log = [*own, *ports, *quick, *options], site.folder / f"{name}.log"
        super().__init__(name, program or site.program, options, log=log, launcher=place.launcher, core=core)

    @property
    def url(self) -> str:
        """The URL of the data port."""
        return f"http://{self.host}:{self.port}"

    def admin(self) -> ReplicaClient:
        """A client of the admin port."""
        return ReplicaClient(self.host, self._admin_port, ADMIN)

    def await_ready(self, *, timeout_seconds: float = _READY_SECONDS, every_seconds: float = 0.01) -> float:
        """Wait until the replica is Ready, and return the seconds waited, to within `every_seconds`."""
        begin = time.monotonic()

        def ready() -> bool:
            with self.admin() as client:
                return client.request("GET", "/readyz").status == 200

        what = f"{self.name} to be Ready"
        self.wait_until(ready, what=what, timeout_seconds=timeout_seconds, every_seconds=every_seconds)
        return time.monotonic() - begin

    def await_leading(self, *, timeout_seconds: float = _READY_SECONDS) -> None:
        """Wait until the only replica of a store is Ready and leads."""
        self.await_ready(timeout_seconds=timeout_seconds)
        wait_until(lambda: self.status()["leader"]["leaseHolds"], what=f"{self.name} to lead", timeout_seconds=60)

    def status(self) -> dict[str, Any]:
        """The `/status` document."""
        with self.admin() as client:
            document: dict[str, Any] = client.request("GET", "/status").json()
        return document

    def served_requests(self) -> int:
        """Return the number of requests that the data port has answered so far."""
        return int(self.status()["load"]["servedRequests"])
