"""A change of leader: measures the pause of writes and reads, and checks that no acknowledged write is lost.

Each side has three servers. Sixteen clients of etcd's library use the two followers. Half of them write and half read
(serializable), each 10 ms after its last answer. A writer that has no answer after 50 ms sends its next write too.
Otherwise it would wait 7 s for a write that etcd has forwarded to the lost leader.

Then the leader is killed, frozen, or stopped as in a rollout. The pause is the longest time between two acknowledged
writes. etcd's election timeout is random, so a side's run can be the median of several changes. The benchmark ends
with an error if a replica lacks an acknowledged write, or if it has refused a read.
"""

import statistics
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target, compare_sides, longest_note
from tests.bench.group import Group
from tests.bench.load import Observer
from tests.bench.programs import Program
from tests.bench.replica import Replica
from tests.bench.rounds import ETCD, OURS, Runs
from tests.bench.sides import Side, format_urls, run_sides
from tests.bench.silence import Observation
from tests.bench.site import Site
from tests.support.replica.client import ReplicaClient

ROUNDS: Final = 3
SIZE: Final = 3
CONNECTIONS: Final = 16
_BEFORE_SECONDS: Final = 0.5
"""Followers report to the leader once a second, and no status shows it. That second passes during etcd's turn."""
_AFTER_SECONDS: Final = 0.5


@dataclass(frozen=True, slots=True)
class Change:
    """One way to remove a leader.

    Attributes:
        name: Name of the figure.
        title: For the table.
        times: How often it is measured on each side of a round.
        bound_seconds: Target for the median pause of writes.
        remove: Removes the leader.
        bring_back: Lets the former leader serve again.
    """

    name: str
    title: str
    times: int
    bound_seconds: float
    remove: Callable[[Program], None]
    bring_back: Callable[[Program], None]


def _restart(leader: Program) -> None:
    leader.await_end()
    leader.start()


CHANGES: Final = (
    Change("failover-crash", "leader killed", 1, 0.6, Program.kill, _restart),
    Change("failover-freeze", "leader frozen", 2, 2.0, Program.freeze, Program.thaw),
    Change("failover-stop", "leader stopped by SIGTERM", 3, 0.5, Program.terminate, _restart),
)


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of changes of the leader."""
    with run_sides(site, "failover", size=SIZE) as sides:
        for change in CHANGES:
            site.say(f"{ROUNDS * change.times} times: {change.title}")
            pauses: dict[str, list[float]] = {name: [] for name in sides}
            for number in range(ROUNDS * change.times):
                for name, side in sides.items():
                    pauses[name].append(_observe(side, change, f"{change.name}-{number}-"))
            yield compare_pauses(change, pauses)


def _observe(side: Side, change: Change, prefix: str) -> float:
    """Return the seconds of the pause of writes."""
    leader, term = side.await_leader()
    survivors = {
        port: server for port, server in zip(side.etcd_ports, side.servers, strict=True) if server is not leader
    }
    with Observer([format_urls([port]) for port in survivors], connections=CONNECTIONS, prefix=prefix) as observer:
        time.sleep(_BEFORE_SECONDS)
        begin = time.time()
        change.remove(leader)
        side.await_leader(after=term, gone=leader)
        time.sleep(_AFTER_SECONDS)  # requests in flight end, and faults of the new leader can appear
        until = time.time()
        observation = observer.finish()
    if isinstance(side, Group):
        require_unharmed(observation, [(replica.name, read_keys(replica, prefix)) for replica in survivors.values()])
    change.bring_back(leader)
    leader.await_ready()
    return observation.write_silence(since=begin, until=until)


def read_keys(replica: Replica, prefix: str) -> set[str]:
    """Return a replica's keys with a prefix, after it has applied all acknowledged writes."""
    with ReplicaClient("127.0.0.1", replica.port) as client:
        client.get(prefix.encode(), consistency="linearizable")
        return {item["key"] for item in client.items(prefix=prefix.encode())}


def require_unharmed(observation: Observation, kept: Iterable[tuple[str, set[str]]]) -> None:
    """Compare the clients' answers with the keys of each replica, which are given by the replica's name.

    Raises:
        BenchError: An acknowledged write is missing, or a read was refused.
    """
    for name, keys in kept:
        lost = observation.acknowledged.keys() - keys
        if lost:
            raise BenchError(f"{name} lost {len(lost)} acknowledged writes, {min(lost)} among them")
    if observation.failed_reads:
        raise BenchError(f"{observation.failed_reads} reads failed, the first with: {observation.first_failure}")


def compare_pauses(change: Change, pauses: Runs[float]) -> Figure:
    """Return the figure of one way to remove the leader, from the pauses of all sides in their order."""
    parts = [slice(first, first + change.times) for first in range(0, len(pauses[OURS]), change.times)]
    return compare_sides(
        {side: [statistics.median(seconds[part]) for part in parts] for side, seconds in pauses.items()},
        name=change.name,
        title=f"{change.title}: no write acknowledged",
        unit="s",
        our_note=longest_note(pauses[OURS]),
        peers_note=longest_note(pauses[ETCD]),
        target=Target("value", "at most", change.bound_seconds),
        details=pauses,
    )
