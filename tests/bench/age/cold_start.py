"""Cold starts: all servers of a side were killed. The time runs from the start of a process until it is Ready.

A replica is new, as a pod is, and knows only the topic. It is killed as soon as it is Ready, before it can leave a
snapshot for the next round. The files of etcd and of the broker are in the page cache.
"""

import time
from collections.abc import Mapping
from typing import Final, NamedTuple

from tests.bench.age.counters import LogCounters
from tests.bench.age.stores import Server, Store, count_keys
from tests.bench.errors import BenchError
from tests.bench.etcd import Etcd
from tests.bench.figures import Figure, Target, compare_with_peer
from tests.bench.rounds import OURS, Runs, run_rounds, select

YOUNG: Final = "a young store"
YOUNG_TARGET: Final = Target("ratio", "at most", 3)
_READY_SECONDS: Final = 600.0


class Start(NamedTuple):
    """The duration of a start. For a replica, `note` says what it has read."""

    seconds: float
    note: str = ""


def time_starts(servers: Mapping[str, Server], *, keys: int, rounds: int) -> Runs[Start]:
    """Kill all servers, and start them in turns.

    Raises:
        BenchError: A server has started with another number of keys.
    """
    for server in servers.values():
        (server.leader if isinstance(server, Store) else server).kill()

    def start(server: Server) -> Start:
        return _start_replica(server, keys) if isinstance(server, Store) else _start_etcd(server, keys)

    return run_rounds(servers, start, rounds=rounds, warms_up=False)


def compare_starts(runs: Runs[Start], *, peer: str, name: str, store: str, target: Target | None = None) -> Figure:
    """Compare our start times with one peer's. The figure's note describes our slowest start."""
    return compare_with_peer(
        select(runs, lambda start: start.seconds),
        peer=peer,
        name=f"age-start-{name}",
        title=f"cold start of {store}, against {peer}",
        unit="s",
        target=target,
        our_note=max(runs[OURS]).note,
    )


def _start_replica(store: Store, keys: int) -> Start:
    replica = store.group.build_replica(f"cold-{time.monotonic_ns()}")
    began_at = time.monotonic()
    with replica:
        replica.await_ready(timeout_seconds=_READY_SECONDS, every_seconds=0.02)
        seconds = time.monotonic() - began_at
        status, counters = replica.status(), LogCounters.read(replica)
        replica.kill()
    _require_keys(replica.name, status["store"]["keys"], keys)
    note = f"source: {status['start']['source']}; {counters.read_records:,} records read"
    return Start(seconds, f"{note}; it wrote a snapshot" if counters.snapshots else note)


def _start_etcd(etcd: Etcd, keys: int) -> Start:
    began_at = time.monotonic()
    with etcd:
        etcd.await_ready()
        seconds = time.monotonic() - began_at
        _require_keys(etcd.name, count_keys(etcd), keys)
        etcd.kill()
    return Start(seconds)


def _require_keys(name: str, found: int, wanted: int) -> None:
    if found != wanted:
        raise BenchError(f"{name} has started with {found:,} keys instead of {wanted:,}")
