"""A model of a store in steps of one second: a log, replicas and reading clients.

Every replica applies every record. At a follower, reads have priority, but leave 5 % of the CPU to records. The leader
first applies the records, and its reads and writes share the rest. Excess reads are rejected. A new replica first waits
for its pod to start. It then loads a peer's snapshot or else the compacted log, at full speed and without reads.
"""

import random
from bisect import bisect_left
from collections.abc import Callable
from dataclasses import dataclass, field

from tests.autoscaler.clients import ZONES, Clients, Service

RECORD_COST = 100e-6
REQUEST_COST = 200e-6
WRITE_COST = 2.5e-3
HANDSHAKE_COST = 3e-3
IDLE_CPU = 0.015
"""Seconds of a replica's whole CPU limit for each operation, and its idle share. README.md has their origin."""
READ_SHARE = 0.95
START_SECONDS = 15
REPLAY_RECORDS = 300_000
SNAPSHOT_RECORDS = REPLAY_RECORDS // 4
"""Loading a snapshot takes as long as applying this many records."""
RECORD_BYTES = 200
NOISE = 0.3
"""Each second, rates and costs differ from their mean by up to this share."""

Rate = Callable[[int], float]


def make_noisy(mean: float, rng: random.Random) -> float:
    """Returns `mean` with uniform noise."""
    return mean * (1 + NOISE * (2 * rng.random() - 1))


def steady(rate: float) -> Rate:
    """Returns a constant rate."""
    return lambda second: rate


def pulse(base: float, peak: float, *, start: int, seconds: int) -> Rate:
    """Returns a rate that is `peak` for `seconds` from `start`, and `base` otherwise."""
    return lambda second: peak if start <= second < start + seconds else base


@dataclass(slots=True, eq=False)
class Replica:
    """One replica.

    Attributes:
        name: its pod's name.
        created: the second in which its pod was made.
        zone: the zone of its node.
        cpu: the share of its limit that its node really gives it.
        connections: each client's share of the store's reads.
        handshakes: new connections since the last second.
        position: the next record to apply.
        replay: records left to load before it serves.
        target: the log's end when the loading began; None before it began.
        is_from_peer: it loads a snapshot.
        start_seconds: the time from `created` until it was Ready.
        serves: it is Ready.
        lag_seconds: the age of the oldest record that it has not applied.
        apply_cpu, serve_cpu, write_cpu, cpu_wait, applied, served, shed, refused: counters since its start.
    """

    name: str
    created: int
    zone: str
    cpu: float = 1.0
    connections: dict[int, float] = field(default_factory=dict)
    handshakes: int = 0
    position: float = 0.0
    replay: float = REPLAY_RECORDS
    target: float | None = None
    is_from_peer: bool = False
    start_seconds: float = START_SECONDS + REPLAY_RECORDS * RECORD_COST
    serves: bool = False
    lag_seconds: float = 0.0
    apply_cpu: float = 0.0
    serve_cpu: float = 0.0
    applied: float = 0.0
    served: float = 0.0
    shed: float = 0.0
    write_cpu: float = 0.0
    cpu_wait: float = 0.0
    refused: int = 0
    _behind: int = 0
    _rng: random.Random = field(default_factory=random.Random)

    def vary(self, cost: float) -> float:
        """Returns the cost with this replica's noise."""
        return make_noisy(cost, self._rng)

    def list_shares(self) -> dict[int, float]:
        """Returns each connection's share of this replica's reads."""
        total = sum(self.connections.values()) or 1.0
        return {client: share / total for client, share in self.connections.items()}

    def restart(self, second: int) -> None:
        """Resets the replica as if its pod had been replaced."""
        self.created, self.position, self.replay, self.target = second, 0.0, REPLAY_RECORDS, None
        self.serves, self.lag_seconds, self._behind = False, 0.0, 0
        self.apply_cpu = self.serve_cpu = self.applied = self.served = self.shed = 0.0
        self.write_cpu, self.cpu_wait, self.refused = 0.0, 0.0, 0


@dataclass(slots=True)
class World:
    """A store and its load.

    Attributes:
        appends: records written per second.
        reads: requests per second to all replicas.
        fetches: records that a replica can fetch per second. Infinite with healthy brokers.
        seed: the seed of the noise. Every autoscaler gets the same load, and the same costs for each replica name.
        sticky: clients never open a new connection by themselves.
        writes: transactions per second, which make the records. None for a store without a leader.
        clients: the readers.
        is_ideal: the reads spread evenly at once, whatever the connections. The lower bounds assume this.
        is_moving: the balancer is moving clients.
        node_cpu: multiplies the CPU of every replica.
    """

    appends: Rate
    reads: Rate
    fetches: Rate = field(default=lambda second: float("inf"))
    seed: int = 1
    sticky: bool = False
    writes: Rate | None = None
    clients: Clients = field(default_factory=Clients)
    is_ideal: bool = False
    is_moving: bool = False
    node_cpu: float = 1.0
    service: Service = field(init=False)
    second: int = 0
    replicas: list[Replica] = field(default_factory=list)
    ends: list[float] = field(default_factory=lambda: [0.0])
    _rng: random.Random = field(default_factory=random.Random)
    _made: int = 0

    def __post_init__(self) -> None:
        self._rng.seed(self.seed)
        self.service = Service(self.clients, sticky=self.sticky, seed=self.seed)

    @property
    def end(self) -> float:
        """The log's end."""
        return self.ends[-1]

    @property
    def serving(self) -> list[Replica]:
        """The replicas that are Ready."""
        return [replica for replica in self.replicas if replica.serves]

    @property
    def leader(self) -> Replica | None:
        """The oldest Ready replica, if the store has a leader."""
        return next(iter(self.serving), None) if self.writes else None

    def fill(self, count: int) -> None:
        """Adds replicas that are already Ready."""
        for _ in range(count):
            replica = self._add()
            replica.serves, replica.replay, replica.position = True, 0.0, self.end
        self.service.spread_evenly(self.serving)

    def scale(self, count: int, removal_order: tuple[str, ...] = ()) -> None:
        """Scales like a Deployment: removes pods that are not Ready first, then follows `removal_order`."""
        while len(self.replicas) < count:
            self._add()
        order = {name: place for place, name in enumerate(removal_order)}
        while len(self.replicas) > count:
            gone = min(reversed(self.replicas), key=lambda r: (r.serves, order.get(r.name, len(order)), -r.created))
            self.replicas.remove(gone)
            self.service.disconnect(gone, gone.connections)

    def step(self) -> None:
        """Lets one second pass."""
        second = self.second
        self.ends.append(self.end + make_noisy(self.appends(second), self._rng))
        self.second += 1
        reads = make_noisy(self.reads(second), self._rng)
        fetchable = self.fetches(second)
        serving, leader = self.serving, self.leader
        self.service.step(serving)
        for replica in self.replicas:
            if replica.serves:
                share = 1 / len(serving) if self.is_ideal else sum(replica.connections.values())
                self._serve(replica, reads * share, fetchable, leads=replica is leader)
                continue
            self.service.disconnect(replica, replica.connections)
            if self.second - replica.created > START_SECONDS:
                self._boot(replica, fetchable)

    def _serve(self, replica: Replica, offered: float, fetchable: float, *, leads: bool) -> None:
        given = replica.cpu * self.node_cpu
        overhead = min(given / 2, IDLE_CPU + (0 if self.is_ideal else replica.handshakes * HANDSHAKE_COST))
        cpu, replica.handshakes = given - overhead, 0
        record_cost, request_cost = replica.vary(RECORD_COST), replica.vary(REQUEST_COST)
        backlog = min(self.end - replica.position, fetchable)
        for_clients = max(cpu - backlog * record_cost, (1 - READ_SHARE) * cpu) if leads else READ_SHARE * cpu
        reading, writing = offered * request_cost, self.writes(self.second) * WRITE_COST if leads else 0.0
        answered = min(1.0, for_clients / (reading + writing)) if reading + writing else 1.0
        applied = min(backlog, (cpu - (reading + writing) * answered) / record_cost)
        replica.position += applied
        replica.applied += applied
        replica.served += offered * answered
        replica.shed += offered * (1 - answered)
        replica.serve_cpu += reading * answered + (overhead if offered else 0.0)
        replica.apply_cpu += applied * record_cost + (0.0 if offered else overhead)
        replica.write_cpu += writing * answered
        used = overhead + (reading + writing) * answered + applied * record_cost
        replica.cpu_wait += used * (1 / given - 1)
        self._measure_lag(replica)

    def _boot(self, replica: Replica, fetchable: float) -> None:
        if replica.target is None:
            replica.target, replica.is_from_peer = self.end, bool(self.serving)
            if replica.is_from_peer:
                tail = self.end - max(donor.position for donor in self.serving)
                replica.replay = min(REPLAY_RECORDS, SNAPSHOT_RECORDS + tail)
        replayed = min(replica.replay, replica.cpu * self.node_cpu / RECORD_COST, fetchable)
        replica.replay -= replayed
        replica.applied += replayed
        replica.apply_cpu += replayed * RECORD_COST
        if replica.replay <= 0:
            replica.position, replica.serves = replica.target, True
            replica.start_seconds = self.second - replica.created
            self._measure_lag(replica)

    def _measure_lag(self, replica: Replica) -> None:
        ends = self.ends
        # The first end above the position marks the second in which the oldest unapplied record was written.
        if ends[replica._behind] <= replica.position:
            replica._behind = bisect_left(ends, replica.position + 1e-6, lo=replica._behind)
        is_behind = replica._behind < len(ends)
        replica.lag_seconds = float(len(ends) - replica._behind) if is_behind else 0.0
        replica._behind = min(replica._behind, len(ends) - 1)

    def _add(self) -> Replica:
        self._made += 1
        name = f"store-{self._made}"
        zone = min(ZONES, key=lambda zone: sum(replica.zone == zone for replica in self.replicas))
        replica = Replica(name, created=self.second or -3600, zone=zone, _rng=random.Random(f"{self.seed}/{name}"))
        self.replicas.append(replica)
        return replica
