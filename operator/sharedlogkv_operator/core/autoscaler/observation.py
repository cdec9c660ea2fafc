"""The autoscaler's input: samples of the replicas' counters, and the rates between these samples."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, TypeVar

from msgspec import structs

from sharedlogkv.api.status import LoadStatus, ReplicaStatus


class Sample(LoadStatus, frozen=True, kw_only=True):
    """The counters that one replica reports, with its place in the log at the same moment."""

    position: int
    end: int
    lag_seconds: float


def read_sample(status: ReplicaStatus) -> Sample | None:
    """Return the sample in a replica's status; None if it reports no load."""
    if status.load is None:
        return None
    counters = structs.asdict(status.load) | {"cpu_limit": max(status.load.cpu_limit, MIN_CPU)}
    return Sample(position=status.log.position, end=status.log.end, lag_seconds=status.log.lag_seconds, **counters)


@dataclass(frozen=True, slots=True)
class MeasuredStart:
    """A finished start. `seconds` is the time from the creation of the pod until its replica was ready."""

    is_from_peer: bool
    seconds: float


@dataclass(frozen=True, slots=True)
class PodObservation:
    """One replica's pod.

    Attributes:
        name: the pod's name.
        is_ready: the pod is Ready, so it receives requests.
        age_seconds: the time since the pod was created.
        is_leader: the replica is the store's leader.
        sample: the replica's counters, or None if it did not answer.
        start: None while the replica starts, and if it has not reported its start.
        is_first_run: its container runs, and has not restarted.
        node, zone: its place; empty if unknown.
    """

    name: str
    is_ready: bool
    age_seconds: float
    is_leader: bool
    sample: Sample | None
    start: MeasuredStart | None = None
    is_first_run: bool = False
    node: str = ""
    zone: str = ""

    @property
    def has_unresumable_streams(self) -> bool:
        """True if the removal of this pod may break a client for good. That includes a Ready pod that is silent."""
        return self.is_ready if self.sample is None else bool(self.sample.unresumable_streams)


@dataclass(frozen=True, slots=True)
class Observation:
    """A store's replicas at one moment.

    Attributes:
        replicas: the Deployment's `spec.replicas`.
        pods: the pods that are not terminating.
        has_donor: a new replica could start from a peer.
        prefers_zone: the Service keeps clients in their zone, if that has a ready replica.
        is_moving: the balancer is moving clients, and makes progress.
    """

    replicas: int
    pods: tuple[PodObservation, ...]
    has_donor: bool = False
    prefers_zone: bool = False
    is_moving: bool = False

    @property
    def ready(self) -> tuple[PodObservation, ...]:
        """The Ready pods."""
        return tuple(pod for pod in self.pods if pod.is_ready)

    @property
    def silent(self) -> int:
        """The number of Ready pods that did not answer. Each counts with the mean load of the others."""
        return sum(pod.sample is None for pod in self.ready)


WINDOW_PERIODS: Final = 3
"""Rates span this many sync periods. One period is too noisy, and more would react too late."""

BUSY_SHARE: Final = 0.6
"""A lagging replica below this utilization is not limited by its CPU."""
BEHIND_SECONDS: Final = 1.0
"""Below this lag, a replica keeps up, and a difference between appended and applied records is noise."""
MAX_OCCUPANCY: Final = 0.9
"""From this occupancy on, a replica may refuse the connections of a tenant."""
MIN_CPU: Final = 0.001

T = TypeVar("T")

History = Mapping[str, tuple[Sample, ...]]
"""The newest samples of each pod, oldest first, at most `WINDOW_PERIODS` + 1."""


@dataclass(frozen=True, slots=True)
class Load:
    """The rates of one replica between two samples.

    Attributes:
        latest: the sample at the end of the interval.
        cpu: CPUs that the replica can get: its limit, or less on a busy node.
        apply_cpu, serve_cpu, write_cpu: CPUs spent on records, on reads, and on writes.
        appended: records appended to the log per second.
        applied: records applied per second.
        applied_bytes: bytes applied per second.
        served: reads served per second.
        shed: reads rejected per second.
        lag_slope: the growth of the lag, in seconds per second.
        was_behind: the replica lagged at one end of the interval.
        is_applying: the replica's position advanced.
        is_refusing: the replica refused connections.
    """

    latest: Sample
    cpu: float
    apply_cpu: float
    serve_cpu: float
    write_cpu: float
    appended: float
    applied: float
    applied_bytes: float
    served: float
    shed: float
    lag_slope: float
    was_behind: bool
    is_applying: bool
    is_refusing: bool

    @property
    def lag_seconds(self) -> float:
        """The lag at the end of the interval."""
        return self.latest.lag_seconds

    @property
    def lag_records(self) -> int:
        """Unapplied records at the end of the interval."""
        return max(0, self.latest.end - self.latest.position)

    @property
    def utilization(self) -> float:
        """The used share of `cpu`."""
        return (self.apply_cpu + self.serve_cpu + self.write_cpu) / self.cpu

    @property
    def is_full(self) -> bool:
        """True if the replica may refuse a client's next connection."""
        return max(self.latest.occupancy, self.latest.user_occupancy) >= MAX_OCCUPANCY

    @property
    def record_cost(self) -> float:
        """CPU seconds of a record, or 0 without records."""
        return self.apply_cpu / self.applied if self.applied else 0.0

    @property
    def record_cpu(self) -> float:
        """CPUs that keep up with the log: more than `apply_cpu` if the CPU is short, and less while catching up."""
        if not self.was_behind or (self.applied < self.appended and self.utilization < BUSY_SHARE):
            return self.apply_cpu
        return self.record_cost * self.appended


def extend_history(history: History, observation: Observation) -> History:
    """Returns the history with the new samples. Drops deleted pods, and the old samples of restarted replicas.

    Only ready pods add samples, so that no load includes a start.
    """
    extended = {}
    for pod in observation.pods:
        samples = history.get(pod.name, ())
        if pod.sample is None or not pod.is_ready:
            if samples:
                extended[pod.name] = samples
            continue
        if samples and not _follows(pod.sample, samples[-1]):
            samples = ()
        extended[pod.name] = (*samples, pod.sample)[-WINDOW_PERIODS - 1 :]
    return extended


def measure_load(first: Sample, last: Sample) -> Load:
    """Returns the rates between two samples of the same process."""
    seconds = last.uptime_seconds - first.uptime_seconds

    def rate(counter: Callable[[Sample], float]) -> float:
        return max(0.0, counter(last) - counter(first)) / seconds

    used_cpu = rate(lambda each: each.apply_cpu_seconds + each.serve_cpu_seconds + each.write_cpu_seconds)
    available_cpu = _estimate_available_cpu(used_cpu, rate(lambda each: each.cpu_wait_seconds))
    return Load(
        latest=last,
        cpu=min(last.cpu_limit, available_cpu),
        apply_cpu=rate(lambda each: each.apply_cpu_seconds),
        serve_cpu=rate(lambda each: each.serve_cpu_seconds),
        write_cpu=rate(lambda each: each.write_cpu_seconds),
        appended=rate(lambda each: each.end),
        applied=rate(lambda each: each.applied_records),
        applied_bytes=rate(lambda each: each.applied_bytes),
        served=rate(lambda each: each.served_requests - each.served_writes),
        shed=rate(lambda each: each.shed_requests),
        lag_slope=(last.lag_seconds - first.lag_seconds) / seconds,
        was_behind=max(first.lag_seconds, last.lag_seconds) >= BEHIND_SECONDS,
        is_applying=last.position > first.position,
        is_refusing=last.refused_connections > first.refused_connections,
    )


def _estimate_available_cpu(used: float, waited: float) -> float:
    """Returns the CPUs that a replica could get, from the shares of the time in which it ran and waited.

    A busy replica would wait for the same share of any further work. The waits of one that mostly sleeps are only the
    delays of waking up, so it could use all of its sleep.
    """
    slept = max(0.0, 1 - used - waited)
    usable_share = used / (used + waited) if slept < 1 - BUSY_SHARE else 1.0
    return max(MIN_CPU, used + slept * usable_share)


def measure_ready(history: History, observation: Observation, *, periods: int = WINDOW_PERIODS) -> dict[str, Load]:
    """Returns the load of each ready pod that has a current and an earlier sample, over up to `periods` periods."""
    loads = {}
    for pod in observation.ready:
        samples = history.get(pod.name, ())[-periods - 1 :]
        if pod.sample is not None and len(samples) > 1:
            loads[pod.name] = measure_load(samples[0], samples[-1])
    return loads


def group_by_zone(observation: Observation, by_pod: Mapping[str, T]) -> dict[str, dict[str, T]]:
    """Divides values by the zones in which the Service keeps its clients. Otherwise all are in the group "".

    kube-proxy ignores the zones if a ready pod has none (Kubernetes, "Topology Aware Routing", Safeguards).
    """
    zones = {pod.name: pod.zone for pod in observation.ready}
    is_divided = observation.prefers_zone and all(zones.values())
    groups: dict[str, dict[str, T]] = {}
    for name, value in by_pod.items():
        groups.setdefault(zones[name] if is_divided else "", {})[name] = value
    return groups


def _follows(sample: Sample, earlier: Sample) -> bool:
    """Returns True if `sample` is a later sample of the same process."""
    return (
        sample.uptime_seconds > earlier.uptime_seconds
        and sample.applied_records >= earlier.applied_records
        and sample.served_requests >= earlier.served_requests
    )
