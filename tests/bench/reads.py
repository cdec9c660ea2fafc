"""Reads: GET of one of a million keys, against nginx serving a static reply.

Each server has one processor, and wrk has another. Two ratios are reported: of the rates, and of the servers'
processor time for a request. If they agree, the bottleneck was the server and not the load generator.
"""

import statistics
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Final

from tests.bench import wrk
from tests.bench.figures import Figure, Target, compare_sides, latency_note
from tests.bench.filling import share_million_keys
from tests.bench.nginx import Nginx
from tests.bench.programs import CLIENT_CORE, SERVER_CORE
from tests.bench.replica import Replica
from tests.bench.rounds import OURS, run_rounds, run_together, select
from tests.bench.site import KEYS, Site

ROUNDS: Final = 5
SECONDS: Final = 1
CONNECTIONS: Final = 64
TARGET: Final = Target("ratio", "at least", 0.85)
_NGINX: Final = "nginx, static"


@dataclass(frozen=True, slots=True)
class Run:
    """One run of wrk against one server.

    Attributes:
        load: The result of wrk.
        cpu_us: The server's processor time for each request.
    """

    load: wrk.Throughput
    cpu_us: float


def measure(site: Site) -> Iterator[Figure]:
    """Yield the rate of reads, and their processor time."""
    with Nginx(site, core=SERVER_CORE) as nginx, run_pinned_replicas(site, "reads") as replicas:
        nginx.await_ready()
        site.say(f"{ROUNDS} rounds of reads")
        runs = run_rounds({_NGINX: nginx, **replicas}, _run, rounds=ROUNDS)
    ours = [run.load for run in runs[OURS]]
    yield compare_sides(
        select(runs, lambda run: run.load.per_second),
        peer=_NGINX,
        name="http-get",
        title=f"GET of 100 B, 1M keys, {CONNECTIONS} connections, one core",
        unit="/s",
        target=TARGET,
        our_note=latency_note(
            statistics.median(run.p50_ms for run in ours), statistics.median(run.p99_ms for run in ours)
        ),
    )
    cpu_us = select(runs, lambda run: run.cpu_us)
    yield compare_sides(cpu_us, peer=_NGINX, name="http-get-cpu", title="processor time of such a GET", unit="µs")


@contextmanager
def run_pinned_replicas(site: Site, name: str, options: Sequence[str] = ()) -> Iterator[dict[str, Replica]]:
    """Yield an idle replica of each build, with a million keys. They are pinned only after their start."""
    with ExitStack() as stack:
        replicas = {
            build: stack.enter_context(
                Replica(site, topic, name=f"{name}-{build}", program=site.builds[build], options=options)
            )
            for build, topic in share_million_keys(site).items()
        }
        for replica in replicas.values():
            replica.await_ready()
            replica.pin(SERVER_CORE)
        run_together(replicas, Replica.await_idle)
        yield replicas


def _run(server: Nginx | Replica) -> Run:
    before = server.cpu_seconds()
    load = wrk.drive_reads(server.port, keys=KEYS, connections=CONNECTIONS, seconds=SECONDS, core=CLIENT_CORE)
    return Run(load, 1e6 * (server.cpu_seconds() - before) / load.requests)
