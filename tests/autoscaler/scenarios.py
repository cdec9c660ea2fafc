"""The simulated loads and faults, and the function that runs them."""

import itertools
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from sharedlogkv_operator.core.autoscaler.policy import Policy
from tests.autoscaler.clients import ZONES, Clients
from tests.autoscaler.scalers import MIN_REPLICAS, TARGET_LAG_SECONDS, Balancer, Cpu, MaxLag, Ours, Scaler, SumLag
from tests.autoscaler.world import Rate, World, pulse, steady

HOUR = 3600


@dataclass(frozen=True, slots=True)
class Scenario:
    """The load and faults of a store over an hour or more.

    Attributes:
        name: the label in tables and charts.
        appends: records written per second.
        reads: requests per second.
        fetches: records that a replica can fetch per second.
        metrics_missing: returns True for the seconds without metrics.
        inject_fault: called every second to change the world.
        seconds: the duration.
        replicas: the initial replica count.
        node_cpu: the share of their CPU limit that all replicas get.
        sticky, writes, clients: see `World`.
    """

    name: str
    appends: Rate
    reads: Rate
    fetches: Rate = field(default=lambda second: math.inf)
    metrics_missing: Callable[[int], bool] = field(default=lambda second: False)
    inject_fault: Callable[[World], None] = field(default=lambda world: None)
    seconds: int = HOUR
    replicas: int = MIN_REPLICAS
    sticky: bool = False
    writes: Rate | None = None
    clients: Clients = field(default_factory=Clients)
    node_cpu: Rate = field(default=lambda second: 1.0)


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of one scenario with one autoscaler.

    Attributes:
        pod_minutes: the total lifetime of all replicas.
        late_seconds: the time in which a ready replica lagged more than the target, or no replica was ready.
        shed: the share of rejected requests.
        peak: the highest replica count.
        reversals: the number of changes between scaling up and scaling down.
        peak_reversals: the most reversals within ten minutes.
        counts: the replica count in each second.
        lags: the highest lag in each second.
        scaler: the autoscaler, in its final state.
        world: the store, in its final state.
    """

    pod_minutes: float
    late_seconds: int
    shed: float
    peak: int
    reversals: int
    peak_reversals: int
    counts: tuple[int, ...]
    lags: tuple[float, ...]
    scaler: Scaler
    world: World


def slow_down_one(world: World) -> None:
    """From the fifth minute on the second replica gets a quarter of its CPU."""
    if world.second == 300:
        world.replicas[1].cpu = 0.25


def restart_all(world: World) -> None:
    """Restarts all pods after 15 minutes."""
    if world.second == 900:
        for replica in world.replicas:
            replica.restart(world.second)


def day(second: int) -> float:
    """Returns the read rate of a day compressed into four hours: a quiet night, two busy times and a peak at noon."""
    phase = 2 * math.pi * second / (4 * HOUR)
    return 6_500 - 4_500 * math.cos(phase) - 1_500 * math.cos(3 * phase)


with_leader = partial(Scenario, writes=steady(100))

SCENARIOS = (
    with_leader("read spike", steady(2_000), pulse(3_000, 14_000, start=600, seconds=900)),
    with_leader(
        "write surge above the ceiling", pulse(2_000, 15_000, start=600, seconds=600), steady(3_000), writes=None
    ),
    with_leader("one slow replica", steady(2_000), steady(3_000), inject_fault=slow_down_one),
    with_leader("steady writes, reads x 3", steady(6_000), pulse(2_000, 6_000, start=600, seconds=1_200), replicas=3),
    with_leader("boot storm", steady(2_000), steady(6_000), inject_fault=restart_all, replicas=3),
    with_leader(
        "broker stall", steady(2_000), steady(3_000), lambda second: 0.0 if 900 <= second < 1_080 else math.inf
    ),
    with_leader(
        "slow brokers", steady(2_000), steady(3_000), lambda second: 1_200.0 if 900 <= second < 1_200 else math.inf
    ),
    with_leader(
        "metrics outage",
        steady(2_000),
        pulse(9_000, 3_000, start=1_000, seconds=900),
        metrics_missing=lambda second: 960 <= second < 1_500,
        replicas=5,
    ),
    with_leader("clients that stay", steady(2_000), pulse(3_000, 9_000, start=600, seconds=1_200), sticky=True),
    with_leader(
        "readers in one zone",
        steady(2_000),
        pulse(2_000, 9_000, start=600, seconds=1_200),
        clients=Clients(zones=ZONES[1:]),
    ),
    with_leader("busy nodes", steady(2_000), steady(4_500), node_cpu=pulse(1.0, 0.5, start=600, seconds=1_200)),
    with_leader("writes alone", steady(4_400), steady(0), writes=steady(220)),
    with_leader("a day", steady(2_000), day, seconds=4 * HOUR),
)

SCALERS: dict[str, Callable[[], Scaler]] = {
    "SharedLogKV": Ours,
    "KEDA, sum of lag": SumLag,
    "HPA, greatest lag": MaxLag,
    "HPA, CPU 70 %": Cpu,
}


def play(scenario: Scenario, scaler: Scaler, *, seed: int, is_ideal: bool = False) -> Result:
    """Plays a scenario to its end. `World` explains `is_ideal`."""
    world = World(
        scenario.appends,
        scenario.reads,
        scenario.fetches,
        seed=seed,
        sticky=scenario.sticky,
        writes=scenario.writes,
        clients=scenario.clients,
        is_ideal=is_ideal,
    )
    balancer = Balancer(scaler.policy if isinstance(scaler, Ours) else Policy())
    world.fill(scenario.replicas)
    counts: list[int] = []
    lags: list[float] = []
    offered = shed = 0.0
    totals: dict[str, tuple[float, float]] = {}
    for _ in range(scenario.seconds):
        world.node_cpu = scenario.node_cpu(world.second)
        world.step()
        scenario.inject_fault(world)
        lags.append(max((replica.lag_seconds for replica in world.serving), default=math.inf))
        counts.append(len(world.replicas))
        for replica in world.replicas:
            totals[f"{replica.name}/{replica.created}"] = (replica.served, replica.shed)
        if not is_ideal:
            balancer.tick(world, metrics_missing=scenario.metrics_missing(world.second))
        scaler.tick(world, metrics_missing=scenario.metrics_missing(world.second))
    offered = sum(served + refused for served, refused in totals.values())
    shed = sum(refused for _, refused in totals.values())
    reversals = find_reversals(counts)
    return Result(
        pod_minutes=sum(counts) / 60,
        late_seconds=sum(lag > TARGET_LAG_SECONDS for lag in lags),
        shed=shed / offered if offered else 0.0,
        peak=max(counts),
        reversals=len(reversals),
        peak_reversals=max(
            (sum(start <= other < start + 600 for other in reversals) for start in reversals), default=0
        ),
        counts=tuple(counts),
        lags=tuple(lags),
        scaler=scaler,
        world=world,
    )


def find_reversals(counts: list[int]) -> list[int]:
    """Returns the seconds in which scaling changed its direction."""
    reversals, last = [], 0
    for second, (before, after) in enumerate(itertools.pairwise(counts), start=1):
        move = (after > before) - (after < before)
        if move and last and move != last:
            reversals.append(second)
        last = move or last
    return reversals
