"""Samples the autoscaler's decisions and the load of each replica, and prints them.

A line reads:

     42s n=3 ReadSteal cross-zone lag=0.1 writes=1 refused=0 | a/x7k2p* 1520/s 98% (r85 w4) c17 m3 | ...

A replica has its zone, the end of its name, and `*` if it leads. Then come its reads, its CPU use in percent of the
limit with the parts for reads and for writes, its open connections, and the connections that it has moved.
"""

import http.client
import statistics
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass

from tests.e2e.scaling.stores import count_of, zones_of
from tests.support.cluster.kubectl import ADMIN_PORT, Manifest, Pod, condition_of
from tests.support.cluster.store import Store
from tests.support.replica.client import ReplicaClient

SAMPLE_SECONDS = 2.5
PRINT_SECONDS = 9
MAX_IDLE_SECONDS = 7
"""The admin port closes a connection that is idle for 10 s."""


@dataclass(frozen=True)
class ReplicaSample:
    """A Ready replica since the previous sample. CPU use is a share of the limit."""

    name: str
    zone: str
    is_leader: bool
    lag_seconds: float
    reads_per_second: float
    writes_per_second: float
    refused: int
    cpu: float
    read_cpu: float
    write_cpu: float
    connections: int
    moved_connections: int

    def __str__(self) -> str:
        name = f"{self.zone[-1:]}/{self.name[-5:]}{'*' if self.is_leader else ''}"
        cpu = f"{self.cpu:4.0%} (r{100 * self.read_cpu:.0f} w{100 * self.write_cpu:.0f})"
        return f"{name} {self.reads_per_second:4.0f}/s {cpu} c{self.connections} m{self.moved_connections}"


@dataclass(frozen=True)
class Sample:
    """A store at one moment. `loads` lacks a replica that has just become Ready."""

    seconds: float
    desired: int
    replicas: int
    reason: str
    is_cross_zone: bool
    loads: list[ReplicaSample]

    @property
    def reads_per_second(self) -> float:
        return sum(load.reads_per_second for load in self.loads)

    @property
    def writes_per_second(self) -> float:
        return sum(load.writes_per_second for load in self.loads)

    @property
    def refused(self) -> int:
        return sum(load.refused for load in self.loads)

    @property
    def lag_seconds(self) -> float:
        """The highest lag of a replica."""
        return max((load.lag_seconds for load in self.loads), default=0)

    @property
    def state(self) -> str:
        return f"n={self.desired} {self.reason}{' cross-zone' if self.is_cross_zone else ''}"

    def __str__(self) -> str:
        totals = f"lag={self.lag_seconds:.1f} writes={self.writes_per_second:.0f} refused={self.refused}"
        return " | ".join([f"{self.seconds:4.0f}s {self.state} {totals}", *map(str, self.loads)])


class Timeline(ExitStack):
    """The samples of a store. Its connections stay open, because handshakes would add load to small replicas."""

    def __init__(self, store: Store) -> None:
        super().__init__()
        self._store = store
        self._began_at = time.monotonic()
        self._printed_seconds = 0.0
        self._admins: dict[str, ReplicaClient] = {}
        self._asked_seconds: dict[str, float] = {}
        self._counters: dict[str, Counter[str]] = {}
        self._zones: dict[str, str] = {}
        self.samples: list[Sample] = []

    @property
    def seconds(self) -> float:
        return time.monotonic() - self._began_at

    def follow(self, seconds: float, *, what: str) -> list[Sample]:
        """Take samples for some time, and return them."""
        end = self.seconds + seconds
        return self.follow_until(lambda sample: sample.seconds >= end, what=what, timeout_seconds=seconds + 60)

    def follow_until(
        self, is_reached: Callable[[Sample], object], *, what: str, timeout_seconds: float
    ) -> list[Sample]:
        """Take samples until one shows a state, and return them."""
        print(f"{self._store.name} {self.seconds:4.0f}s --- {what}", flush=True)
        first, deadline = len(self.samples), self.seconds + timeout_seconds
        while not is_reached(sample := self._take_sample()):
            assert sample.seconds < deadline, f"not within {timeout_seconds} s: {what}; last seen: {sample}"
        return self.samples[first:]

    def _take_sample(self) -> Sample:
        time.sleep(SAMPLE_SECONDS)
        resource, pods = self._store.get(), self._list_serving()
        status, active = resource["status"], condition_of(resource, "ScalingActive")
        loads = [load for pod in pods if (load := self._measure(pod, status.get("leader", {})))]
        loads.sort(key=lambda load: load.zone)
        is_cross_zone = status.get("scaling", {}).get("crossZone", False)
        sample = Sample(self.seconds, count_of(self._store), len(pods), active.get("reason", ""), is_cross_zone, loads)
        has_changed = not self.samples or sample.state != self.samples[-1].state
        if has_changed or sample.seconds >= self._printed_seconds + PRINT_SECONDS:
            message = f"\n{'':12}{active['message']}" if has_changed and active else ""
            print(f"{self._store.name} {sample}{message}", flush=True)
            self._printed_seconds = sample.seconds
        self.samples.append(sample)
        return sample

    def _list_serving(self) -> list[Pod]:
        return [pod for pod in self._store.pods() if pod.is_ready and not pod.is_terminating]

    def _measure(self, pod: Pod, leader: Manifest) -> ReplicaSample | None:
        if pod.name not in self._admins:
            (self._admins[pod.name],) = self.enter_context(self._store.clients([pod], port=ADMIN_PORT))
            self._zones |= zones_of(self._store)
        elif self.seconds > self._asked_seconds[pod.name] + MAX_IDLE_SECONDS:
            self._admins[pod.name].close()
        self._asked_seconds[pod.name] = self.seconds
        try:
            status = self._admins[pod.name].request("GET", "/status").json()
        except (OSError, http.client.HTTPException):
            if pod in self._list_serving():
                raise
            return None
        now = Counter({name: value for name, value in status["load"].items() if isinstance(value, int | float)})
        before, self._counters[pod.name] = self._counters.get(pod.name), now
        if before is None:
            return None
        added = now - before
        seconds = added["uptimeSeconds"]
        assert seconds, f"{pod.name} has restarted"
        read_cpu, write_cpu, apply_cpu, background_cpu = (
            added[f"{part}CpuSeconds"] / seconds / now["cpuLimit"] for part in ("serve", "write", "apply", "background")
        )
        return ReplicaSample(
            name=pod.name,
            zone=self._zones[pod.name],
            is_leader=pod.name == leader.get("name"),
            lag_seconds=status["log"]["lagSeconds"],
            reads_per_second=max(0, added["servedRequests"] - added["servedWrites"]) / seconds,
            writes_per_second=added["servedWrites"] / seconds,
            refused=added["shedRequests"] + added["refusedConnections"],
            cpu=read_cpu + write_cpu + apply_cpu + background_cpu,
            read_cpu=read_cpu,
            write_cpu=write_cpu + apply_cpu,
            connections=now["connections"],
            moved_connections=now["movedConnections"],
        )


def mean_by_replica(samples: list[Sample], field: str) -> list[float]:
    """Return the mean of a field for each replica of the last sample."""
    loads = [load for sample in samples for load in sample.loads]
    names = [load.name for load in samples[-1].loads]
    return [statistics.mean(getattr(load, field) for load in loads if load.name == name) for name in names]


def all_take_reads(sample: Sample) -> bool:
    """Return whether each desired replica answers more than half of an even share of the reads."""
    least = sample.reads_per_second / sample.desired / 2
    return sum(load.reads_per_second > least for load in sample.loads) == sample.desired
