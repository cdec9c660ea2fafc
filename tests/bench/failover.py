"""A change of leader: measures the pause of writes and reads, and checks that no acknowledged write is lost.

Three replicas share a log with replication factor 3. The clients connect to the two followers. Half of them write and
half read (`eventual`), each 10 ms after its last answer. Then the leader is killed, frozen, asked to hand over, or
stopped as in a rollout. The pause counts from the last acknowledgement before that. The benchmark ends with an error if
a survivor lacks an acknowledged write, or if a read was refused.

The leader of three members of etcd is killed and frozen in the same way.
"""

import statistics
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from tests.bench.errors import BenchError
from tests.bench.etcd import Etcd, EtcdCluster
from tests.bench.figures import Figure, Target
from tests.bench.group import Group, hand_over
from tests.bench.load import Observer
from tests.bench.programs import Program
from tests.bench.replica import Replica
from tests.bench.silence import Observation
from tests.bench.site import Site
from tests.support.replica.client import ReplicaClient

SIZE: Final = 3
CONNECTIONS: Final = 16
_BEFORE_SECONDS: Final = 1.5
_AFTER_SECONDS: Final = 0.5


@dataclass(frozen=True, slots=True)
class Change:
    """One way to remove a leader.

    Attributes:
        name: Name of the figure.
        title: For the table.
        times: How often it is measured.
        bound_seconds: Target for the median pause of writes.
        remove: Removes the leader.
        bring_back: Lets the former leader serve again; None if it never stops serving.
        is_compared: True if etcd is measured too.
        ratio_bound: Target for the ratio to etcd's median.
    """

    name: str
    title: str
    times: int
    bound_seconds: float
    remove: Callable[..., None]
    bring_back: Callable[[Program], None] | None
    is_compared: bool = False
    ratio_bound: float | None = None


@dataclass(frozen=True, slots=True)
class Seen:
    """The cost of one change of leader: pauses in seconds, and the number of writes with an unknown outcome."""

    write_silence: float
    read_silence: float
    unknown: int


def _restart(leader: Program) -> None:
    leader.await_end()
    leader.start()


CHANGES: Final = (
    Change("failover-crash", "leader killed", 20, 0.6, Program.kill, _restart, is_compared=True, ratio_bound=0.5),
    Change("failover-freeze", "leader frozen", 10, 2.0, Program.freeze, Program.thaw, is_compared=True),
    Change("failover-transfer", "leader asked to hand over", 20, 0.5, hand_over, None),
    Change("failover-stop", "leader stopped by SIGTERM", 10, 0.5, Program.terminate, _restart),
)


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of changes of the leader."""
    folder = site.folder / "failover"
    folder.mkdir()
    topic = site.create_topic(copies=SIZE)
    with Group(site, topic, name="failover", size=SIZE) as group, EtcdCluster(folder, size=SIZE) as etcd:
        group.await_ready()
        etcd.await_ready()
        for change in CHANGES:
            site.say(f"{change.times} times: {change.title}")
            ours, peers = [], []
            for number in range(change.times):
                prefix = f"{change.name}-{number}-"
                ours.append(_observe(group, group.replicas, change, prefix))
                if change.is_compared:
                    peers.append(_observe(etcd, etcd.members, change, prefix))
            yield from figures(change, ours, peers)


def _observe(side: Group | EtcdCluster, servers: Sequence[Replica | Etcd], change: Change, prefix: str) -> Seen:
    leader, term = side.await_leader()
    survivors = [server for server in servers if server is not leader]
    with Observer([server.url for server in survivors], connections=CONNECTIONS, prefix=prefix) as observer:
        time.sleep(_BEFORE_SECONDS)  # followers report to the leader once a second; no status shows it
        begin = time.time()
        change.remove(leader)
        side.await_leader(after=term, gone=leader if change.bring_back else None)
        time.sleep(_AFTER_SECONDS)  # requests in flight end, and faults of the new leader can appear
        until = time.time()
        observation = observer.finish()
    if isinstance(side, Group):
        require_unharmed(observation, [(replica.name, read_keys(replica, prefix)) for replica in survivors])
    if change.bring_back:
        change.bring_back(leader)
        leader.await_ready()
    return Seen(
        observation.write_silence(since=begin, until=until),
        observation.read_silence(since=begin, until=until),
        observation.unknown,
    )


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


def figures(change: Change, ours: Sequence[Seen], peers: Sequence[Seen] = ()) -> list[Figure]:
    """Return the figures of one way to remove the leader: the pause of writes, of reads, and the ratio to etcd."""
    writes = [one.write_silence for one in ours]
    reads = [1000 * one.read_silence for one in ours]
    pause = Figure(
        name=change.name,
        title=f"{change.title}: no write acknowledged, median of {len(ours)}",
        unit="s",
        ours=statistics.median(writes),
        our_note=f"longest {max(writes):.3g}",
        target=Target("value", "at most", change.bound_seconds),
        details={"all": writes, "unknown_writes": sum(one.unknown for one in ours)},
    )
    found = [
        pause,
        Figure(
            name=f"{change.name}-reads",
            title=f"{change.title}: no read answered by a survivor, the worst of {len(ours)}",
            unit="ms",
            ours=max(reads),
            our_note=f"p50 {statistics.median(reads):.3g}",
            details={"p50": statistics.median(reads), "all": reads},
        ),
    ]
    if peers:
        etcd_writes = [one.write_silence for one in peers]
        compared = replace(
            pause,
            name=f"{change.name}-etcd",
            peer="etcd",
            peers=statistics.median(etcd_writes),
            peers_note=f"longest {max(etcd_writes):.3g}",
            ratio=pause.ours / statistics.median(etcd_writes),
            target=Target("ratio", "at most", change.ratio_bound) if change.ratio_bound else None,
            details={"peer_all": etcd_writes},
        )
        found.append(compared)
    return found
