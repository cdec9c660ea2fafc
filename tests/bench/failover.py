"""A change of leader: measures the pause of writes and reads, and checks that no acknowledged write is lost.

Three replicas share a log with replication factor 3. The clients connect to the two followers. Half of them write and
half read (`eventual`), each 10 ms after its last answer. Then the leader is killed, asked to hand over, or stopped as
in a rollout. The pause counts from the last acknowledgement before that. The benchmark ends with an error if a survivor
lacks an acknowledged write, or if a read was refused.
"""

import statistics
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Final

from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target
from tests.bench.group import Group
from tests.bench.load import Observer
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
        unit: `s` or `ms`.
        bound: Target for the longest pause, in that unit.
        go: Removes the leader.
        ends: True if this ends the leader's process.
    """

    name: str
    title: str
    times: int
    unit: str
    bound: float
    go: Callable[[Group, Replica], None]
    ends: bool


@dataclass(frozen=True, slots=True)
class Seen:
    """The cost of one change of leader: pauses in seconds, and the number of writes with an unknown outcome."""

    write_silence: float
    read_silence: float
    unknown: int


def _kill(_: Group, leader: Replica) -> None:
    leader.kill()


def _hand_over(group: Group, leader: Replica) -> None:
    group.hand_over(leader)


def _stop(_: Group, leader: Replica) -> None:
    leader.terminate()


CHANGES: Final = (
    Change("failover-crash", "leader killed", 20, "s", 5.0, _kill, ends=True),
    Change("failover-transfer", "leader asked to hand over", 20, "ms", 500.0, _hand_over, ends=False),
    Change("failover-stop", "leader stopped by SIGTERM", 10, "ms", 500.0, _stop, ends=True),
)


def measure(site: Site) -> list[Figure]:
    """The figures of changes of the leader."""
    topic = site.create_topic(copies=SIZE)
    with ExitStack() as stack:
        group = stack.enter_context(Group(site, topic, name="failover", size=SIZE))
        group.await_ready()
        return [figure for change in CHANGES for figure in _measure(site, group, change)]


def _measure(site: Site, group: Group, change: Change) -> list[Figure]:
    site.say(f"{change.times} times: {change.title}")
    seen = [_observe(group, change, f"{change.name}-{number}-") for number in range(change.times)]
    return figures(change, seen)


def _observe(group: Group, change: Change, prefix: str) -> Seen:
    leader, term = group.await_leader()
    survivors = [replica for replica in group.replicas if replica is not leader]
    with Observer([replica.url for replica in survivors], connections=CONNECTIONS, prefix=prefix) as observer:
        time.sleep(_BEFORE_SECONDS)  # followers report to the leader once a second; no status shows it
        begin = time.time()
        change.go(group, leader)
        group.await_leader(after=term, gone=leader if change.ends else None)
        time.sleep(_AFTER_SECONDS)  # requests in flight end, and faults of the new leader can appear
        until = time.time()
        observation = observer.finish()
    require_unharmed(observation, {replica.name: _keys(replica, prefix) for replica in survivors}.items())
    if change.ends:
        leader.await_end()
        leader.start()
        leader.await_ready()
    return Seen(
        observation.write_silence(since=begin, until=until),
        observation.read_silence(since=begin, until=until),
        observation.unknown,
    )


def _keys(replica: Replica, prefix: str) -> set[str]:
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


def figures(change: Change, seen: list[Seen]) -> list[Figure]:
    """Return the figures of writes and reads for one way to remove the leader."""
    scale = {"s": 1.0, "ms": 1000.0}[change.unit]
    writes = [scale * one.write_silence for one in seen]
    reads = [1000 * one.read_silence for one in seen]
    times = f"the worst of {len(seen)}"
    return [
        Figure(
            name=change.name,
            title=f"{change.title}: no write acknowledged, {times}",
            unit=change.unit,
            ours=max(writes),
            our_note=f"p50 {statistics.median(writes):.3g}",
            target=Target("value", "at most", change.bound),
            details={
                "p50": statistics.median(writes),
                "all": writes,
                "unknown_writes": sum(one.unknown for one in seen),
            },
        ),
        Figure(
            name=f"{change.name}-reads",
            title=f"{change.title}: no read answered by a survivor, {times}",
            unit="ms",
            ours=max(reads),
            our_note=f"p50 {statistics.median(reads):.3g}",
            details={"p50": statistics.median(reads), "all": reads},
        ),
    ]
