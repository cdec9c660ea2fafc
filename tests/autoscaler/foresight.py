"""Lower bounds for autoscalers, from an ideal autoscaler that knows the future load.

It runs just enough replicas at full CPU use, and starts each replica just in time. No count is enough for writes above
the apply ceiling. There it takes the smallest count that catches up in time. It replaces a slow replica at once.
Its reads spread evenly over all zones, without any move.
"""

import itertools
import math
from dataclasses import dataclass

from sharedlogkv_operator.core.autoscaler.policy import Policy
from tests.autoscaler.scalers import MAX_REPLICAS, MIN_REPLICAS, TARGET_LAG_SECONDS
from tests.autoscaler.scenarios import Result, Scenario, play
from tests.autoscaler.world import (
    IDLE_CPU,
    RECORD_COST,
    REQUEST_COST,
    SNAPSHOT_RECORDS,
    START_SECONDS,
    WRITE_COST,
    World,
)

BOOT_SECONDS = START_SECONDS + int(SNAPSHOT_RECORDS * RECORD_COST) + 1
CATCH_UP_SECONDS = int(Policy().catch_up_seconds)
ALLOWED_LATE_SECONDS = BOOT_SECONDS + CATCH_UP_SECONDS
"""An autoscaler keeps the lag bound if it is late for at most this time beyond the unavoidable time.

Our autoscaler needs only `catchUpSeconds`, but a tighter bound would leave fewer autoscalers to compare with.
"""
LEAD_SECONDS = (BOOT_SECONDS, BOOT_SECONDS + 60)
"""Head starts to try. A new replica must also apply the records written during its start, which reads slow down."""
SLACKS = (0.0, 0.02, 0.04)
"""Spare CPUs to try, because loads and costs are noisy."""
ALL_CPU = 1 - IDLE_CPU


class Constant:
    """Keeps a fixed replica count."""

    def __init__(self, count: int) -> None:
        self._count = count

    def tick(self, world: World, *, metrics_missing: bool) -> None:
        """See `Scaler`."""
        world.scale(self._count)


class Foresight:
    """Scales to the need of the next `lead` seconds. Uses `surge_count` from a write surge until the lag ends."""

    def __init__(self, needs: list[float], *, lead: int, surge_count: int) -> None:
        known = [surge_count if math.isinf(need) else int(need) for need in needs]
        self._plan = [max(known[second : second + lead]) for second in range(len(known))]
        self._surge_count = surge_count
        self._surge_start = needs.index(math.inf) if math.inf in needs else len(needs)

    def tick(self, world: World, *, metrics_missing: bool) -> None:
        """See `Scaler`."""
        count = self._plan[min(world.second, len(self._plan) - 1)]
        is_late = any(replica.lag_seconds > TARGET_LAG_SECONDS for replica in world.serving)
        if is_late and world.second >= self._surge_start:
            count = max(count, self._surge_count)
        slow = [replica for replica in world.replicas if replica.cpu < 1]
        if slow and len(world.serving) - len(slow) < count:
            count += len(slow)
        world.scale(count, tuple(replica.name for replica in slow))


@dataclass(frozen=True, slots=True)
class Bounds:
    """The best possible results of a scenario.

    Attributes:
        least_late_seconds: the unavoidable time above the target lag.
        foreseen: the cheapest result with foresight that keeps the lag bound, at full CPU use.
        reserved: the same at the default `readUtilization`, which our autoscaler uses.
        surge_results: for writes above the apply ceiling, one result for each count up to half of the maximum. Empty in
            other scenarios.
    """

    least_late_seconds: int
    foreseen: Result
    reserved: Result
    surge_results: tuple[Result, ...]

    def waste(self, result: Result) -> float:
        """Returns the pod-minutes above foresight with the same reserve."""
        return result.pod_minutes - self.reserved.pod_minutes

    def least_late_within(self, pod_minutes: float) -> int:
        """Returns the shortest late time that foresight achieves in a write surge within this budget.

        A constant count during the lag uses the budget best. Each of F replicas serves 1/F of the reads, and the mean
        of 1/F is smallest for a constant F.
        """
        return min(result.late_seconds for result in self.surge_results if result.pod_minutes <= pod_minutes)

    def is_kept(self, result: Result) -> bool:
        """Returns True if the result keeps the lag bound."""
        return result.late_seconds <= self.least_late_seconds + ALLOWED_LATE_SECONDS


def find_bounds(scenario: Scenario, *, seed: int) -> Bounds:
    """Returns the bounds of a scenario with the noise of `seed`."""
    constants = [
        play(scenario, Constant(count), seed=seed, is_ideal=True) for count in (scenario.replicas, MAX_REPLICAS)
    ]
    least = min(result.late_seconds for result in constants)

    most = least + ALLOWED_LATE_SECONDS
    kept = [result for result in constants if result.late_seconds <= most]

    foreseen, reserved = (
        _play_foresight(scenario, seed=seed, cpu=cpu, late_seconds=most) for cpu in (ALL_CPU, Policy().read_utilization)
    )
    cheapest = min([*kept, foreseen], key=lambda result: result.pod_minutes)
    return Bounds(least, foreseen=cheapest, reserved=reserved, surge_results=_play_surge(scenario, seed=seed))


def _play_surge(scenario: Scenario, *, seed: int) -> tuple[Result, ...]:
    needs = _foresee(scenario, cpu=ALL_CPU)
    if math.inf not in needs:
        return ()
    plans = (
        Foresight(needs, lead=LEAD_SECONDS[-1], surge_count=count)
        for count in range(MIN_REPLICAS, MAX_REPLICAS // 2 + 1)
    )
    return tuple(play(scenario, plan, seed=seed, is_ideal=True) for plan in plans)


def _play_foresight(scenario: Scenario, *, seed: int, cpu: float, late_seconds: int) -> Result:
    """Returns the result of the cheapest plan that is late for at most `late_seconds`."""
    most = MAX_REPLICAS if math.isinf(max(_foresee(scenario, cpu=cpu))) else MIN_REPLICAS
    slacks = SLACKS if most == MIN_REPLICAS else SLACKS[:1]
    for surge_count, slack, lead in itertools.product(range(MIN_REPLICAS, most + 1), slacks, LEAD_SECONDS):
        plan = Foresight(_foresee(scenario, cpu=cpu - slack), lead=lead, surge_count=surge_count)
        found = play(scenario, plan, seed=seed, is_ideal=True)
        if found.late_seconds <= late_seconds:
            return found
    raise AssertionError(f"no plan keeps the lag bound: {scenario.name}")


def _foresee(scenario: Scenario, *, cpu: float) -> list[float]:
    """Returns the smallest sufficient replica count for each second."""
    return [_need(scenario, second, cpu=cpu) for second in range(scenario.seconds)]


def _need(scenario: Scenario, second: int, *, cpu: float) -> float:
    """Returns the smallest sufficient replica count at this second, or infinity."""
    left = cpu * scenario.node_cpu(second) - RECORD_COST * scenario.appends(second)
    if left <= 0:
        return math.inf
    leading = min(left, scenario.writes(second) * WRITE_COST) if scenario.writes else 0.0
    return max(MIN_REPLICAS, math.ceil(round((scenario.reads(second) * REQUEST_COST + leading) / left, 6)))
