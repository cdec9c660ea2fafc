"""Fake replicas with loads that a test sets, evaluated by the autoscaler's rules."""

from collections import defaultdict
from dataclasses import dataclass, field

from sharedlogkv_operator.core.autoscaler.decision import Decision
from sharedlogkv_operator.core.autoscaler.model import IDLE_CPU
from sharedlogkv_operator.core.autoscaler.observation import MeasuredStart, Observation, PodObservation, Sample
from sharedlogkv_operator.core.autoscaler.policy import Policy
from sharedlogkv_operator.core.autoscaler.rules import decide
from sharedlogkv_operator.core.autoscaler.state import State

SYNC_SECONDS = 5.0
EPOCH = 1_000_000.0
SETTLED = 100
"""The number of syncs after which the averages and the stabilization window reflect only the current load."""


@dataclass(slots=True)
class Pod:
    """One replica and its rates. By default a record takes 100 µs of CPU and a request 200 µs.

    Attributes:
        lag: the lag in seconds.
        lag_slope: the growth of the lag per second.
        applied, served, shed: records and requests per second.
        apply_cpu, serve_cpu: CPUs, or None for the default costs.
        writes, write_cpu: writes of clients per second, and their CPUs.
        cpu_wait: the share of the time in which it waits for the CPU.
        refused: refused connections per second.
    """

    is_ready: bool = True
    age: float = 3600.0
    is_leader: bool = False
    is_reported: bool = True
    lag: float = 0.0
    lag_slope: float = 0.0
    applied: float = 2_000.0
    served: float = 1_000.0
    shed: float = 0.0
    apply_cpu: float | None = None
    serve_cpu: float | None = None
    limit: float = 1.0
    uptime: float = 3600.0
    start: MeasuredStart | None = None
    is_first_run: bool = False
    writes: float = 0.0
    write_cpu: float = 0.0
    cpu_wait: float = 0.0
    refused: float = 0.0
    connections: int = 100
    occupancy: float = 0.01
    user_occupancy: float = 0.0
    heaviest_share: float = 0.01
    pinned_share: float = 0.0
    unresumable_streams: int | None = 0
    node: str = ""
    zone: str = ""
    totals: dict[str, float] = field(default_factory=dict)

    def advance(self, seconds: float) -> None:
        """Lets time pass."""
        rates = {
            "applied": self.applied,
            "served": self.served + self.writes,
            **{name: getattr(self, name) for name in ("writes", "write_cpu", "cpu_wait", "refused")},
            "shed": self.shed,
            "apply_cpu": self.applied * 100e-6 if self.apply_cpu is None else self.apply_cpu,
            "serve_cpu": IDLE_CPU + self.served * 200e-6 if self.serve_cpu is None else self.serve_cpu,
        }
        for name, rate in rates.items():
            self.totals[name] = self.totals.get(name, 0.0) + rate * seconds
        self.uptime += seconds
        self.age += seconds
        self.lag = max(0.0, self.lag + self.lag_slope * seconds)

    def observe(self, name: str, *, end: float, appends: float) -> PodObservation:
        """Returns the pod as the autoscaler sees it."""
        totals = defaultdict(float, self.totals)
        behind = self.lag * appends if self.applied else end
        sample = Sample(
            uptime_seconds=self.uptime,
            position=int(end - behind),
            end=int(end),
            lag_seconds=self.lag,
            apply_cpu_seconds=totals["apply_cpu"],
            applied_records=int(totals["applied"]),
            applied_bytes=int(totals["applied"] * 100),
            serve_cpu_seconds=totals["serve_cpu"],
            served_requests=int(totals["served"]),
            shed_requests=int(totals["shed"]),
            cpu_limit=self.limit,
            write_cpu_seconds=totals["write_cpu"],
            cpu_wait_seconds=totals["cpu_wait"],
            served_writes=int(totals["writes"]),
            connections=self.connections,
            refused_connections=int(totals["refused"]),
            occupancy=self.occupancy,
            user_occupancy=self.user_occupancy,
            heaviest_share=self.heaviest_share,
            pinned_share=self.pinned_share,
            unresumable_streams=self.unresumable_streams,
        )
        reported = sample if self.is_reported else None
        return PodObservation(
            name, self.is_ready, self.age, self.is_leader, reported, self.start, self.is_first_run, self.node, self.zone
        )


class Fleet:
    """A store's replicas.

    Attributes:
        pods: the replicas by name.
        replicas: the Deployment's replica count.
        appends: records written per second.
        has_donor: a new replica could start from a peer.
    """

    def __init__(self, count: int, *, policy: Policy | None = None, appends: float = 2_000.0, **load: float) -> None:
        self.pods = {f"store-{number}": Pod(applied=appends, **load) for number in range(1, count + 1)}  # type: ignore[arg-type] # only numeric fields
        self.replicas = count
        self.policy = policy or Policy(min_replicas=1)
        self.appends = appends
        self.has_donor = False
        self.state = State()
        self.now = EPOCH
        self.end = 1_000_000.0
        self._added = 0

    def set_all(self, **load: float | None) -> None:
        """Sets these attributes on every replica."""
        for pod in self.pods.values():
            for name, value in load.items():
                setattr(pod, name, value)

    def set_each(self, **values: list) -> None:
        """Sets these attributes, with one value for each replica."""
        for name, column in values.items():
            for pod, value in zip(self.pods.values(), column, strict=True):
                setattr(pod, name, value)

    def sync(self, count: int = 1) -> Decision:
        """Evaluates the rules `count` times, 5 s apart. Returns the last decision without applying it."""
        for _ in range(count - 1):
            self._sync()
        return self._sync()

    def observe(self) -> Observation:
        """Lets one sync period pass, and returns the store as the operator sees it."""
        self.now += SYNC_SECONDS
        self.end += self.appends * SYNC_SECONDS
        for pod in self.pods.values():
            pod.advance(SYNC_SECONDS)
        pods = tuple(pod.observe(name, end=self.end, appends=self.appends) for name, pod in self.pods.items())
        return Observation(self.replicas, pods, self.has_donor, prefers_zone=not self.state.is_cross_zone)

    def _sync(self) -> Decision:
        decision = decide(self.observe(), self.policy, self.state, now=self.now)
        self.state = decision.state
        return decision

    def apply(self, decision: Decision, *, age: float = 0.0, serves: bool = False, **load: float) -> None:
        """Adds or removes pods as decided. New pods get the attributes in `load`."""
        for name in decision.removal_order[: max(0, self.replicas - decision.desired)]:
            del self.pods[name]
        self.replicas = decision.desired
        while len(self.pods) < self.replicas:
            self._added += 1
            name = f"store-{100 + self._added}"  # names are never reused
            self.pods[name] = Pod(is_ready=serves, age=age, uptime=age, applied=self.appends, **load)  # type: ignore[arg-type] # as above
