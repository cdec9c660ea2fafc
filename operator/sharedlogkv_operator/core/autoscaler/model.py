"""The capacity model: the CPU that the reads need, and the room that the replicas have for them.

Only reads are demand, because only they are shared. Records, writes and a busy node take room instead:

    room of a replica = its CPU x readUtilization - its records - its writes

The model follows measured CPU time, and not a cost for each operation. Real costs vary tenfold with the size of a
batch and the kind of a read.
"""

import math
from collections.abc import Collection
from dataclasses import dataclass, replace
from statistics import median_high
from typing import Final

from sharedlogkv_operator.core.autoscaler.observation import Load

FAST_RECORD_RISE_SECONDS: Final = 10.0
FAST_RECORD_FALL_SECONDS: Final = 1.0
SLOW_RECORD_SECONDS: Final = 60.0
"""Time constants of a fast and a slow average of the records. The smaller one counts, so a burst adds no replicas."""
FAST_READ_SECONDS: Final = 20.0
SLOW_READ_SECONDS: Final = 120.0
"""The same for the reads. A scale-down waits for both."""
JUMP_FACTOR: Final = 1.3
DROP_FACTOR: Final = 0.6
"""A change of the reads by these factors is not noise. The fast average follows it at once."""
MIN_AVERAGE_SECONDS: Final = 5.0
"""At first, averages span only the observed time, but at least this. Otherwise the first sample would dominate."""

IDLE_CPU: Final = 0.01
"""The measured overhead of probes, timers and status requests. A busy replica counts it as CPU for reads."""
HEALTHY_SHARE: Final = 0.8
"""A replica below this share of the median CPU is throttled. It works in small slices, which cost more."""
READ_SHARE: Final = 0.95
"""The largest share of the CPU that reads can take away from records."""
MIN_ROOM_SHARE: Final = 0.25
"""Reads may always use this share of the target utilization. Otherwise, beside many writes, no count is enough."""
SATURATED: Final = 0.95
HIDDEN_DEMAND: Final = 1.25
"""The clients of a saturated replica wait or retry, so their true demand is unknown. We assume this factor."""
CONNECTION_ROOM_SHARE: Final = 0.9
"""One connection, or the pinned load, counts as at most this share of a replica's room: replicas can't share it."""


@dataclass(frozen=True, slots=True)
class Estimates:
    """The averaged load of a store.

    Attributes:
        at: the time of the last update in seconds since the epoch, or 0.
        since: the time of the first update.
        utilization: the target utilization.
        cpu: CPUs that a healthy replica gets.
        record_cpu, slow_record_cpu: CPUs that a healthy replica needs to keep up with the log.
        read_cpu, slow_read_cpu: CPUs that all replicas together need for reads.
        lost_room_cpu: the room that the replicas together lose to writes and to slow nodes.
        read_cost: CPU seconds of a read, which a refused read would also have taken; 0 if unknown.
        pinned_cpu: CPUs for reads that a typical replica keeps at any count.
    """

    at: float = 0.0
    since: float = 0.0
    utilization: float = 1.0
    cpu: float = 1.0
    record_cpu: float = 0.0
    slow_record_cpu: float = 0.0
    read_cpu: float = 0.0
    slow_read_cpu: float = 0.0
    lost_room_cpu: float = 0.0
    read_cost: float = 0.0
    pinned_cpu: float = 0.0

    @property
    def lasting_record_cpu(self) -> float:
        """CPUs that each replica needs for records, without a short burst."""
        return min(self.record_cpu, self.slow_record_cpu)

    @property
    def room(self) -> float:
        """CPUs that a new replica would have for reads; above 0."""
        return self._find_room(self.cpu, write_cpu=0.0)

    def room_of(self, load: Load) -> float:
        """Returns the CPUs that this replica has for reads; at most `room`."""
        return self._find_room(min(load.cpu, self.cpu), write_cpu=load.write_cpu)

    def _find_room(self, cpu: float, *, write_cpu: float) -> float:
        target = cpu * self.utilization
        return max(target - self.lasting_record_cpu - write_cpu, MIN_ROOM_SHARE * target)

    def whole_demand_of(self, load: Load) -> float:
        """Returns the CPUs that the reads of this replica need, including those that it refuses or delays."""
        used = _read_cpu(load)
        if load.shed and self.read_cost:
            return max(used, self.read_cost * (load.served + load.shed))
        is_saturated_by_reads = load.utilization >= SATURATED and load.serve_cpu > load.cpu / 2
        return used * HIDDEN_DEMAND if is_saturated_by_reads else used

    def demand_of(self, load: Load) -> float:
        """Returns the part of `whole_demand_of` that more replicas could serve."""
        whole, unshared = self.whole_demand_of(load), max(load.latest.heaviest_share, load.latest.pinned_share)
        return whole - max(0.0, whole * unshared - CONNECTION_ROOM_SHARE * self.room)

    def free_share_of(self, load: Load) -> float:
        """Returns the room that this replica has left, as a share of `room`. Negative if it is overloaded."""
        return (self.room_of(load) - self.demand_of(load)) / self.room

    def cpu_beside_reads(self, replicas: float) -> float:
        """Returns the CPUs that the reads leave to each of these replicas."""
        return self.cpu - min(READ_SHARE * self.cpu, max(self.read_cpu / replicas, self.pinned_cpu))

    def spare_cpu(self, replicas: float) -> float:
        """Returns the CPUs with which each of these replicas catches up. Negative if they fall behind."""
        return self.cpu_beside_reads(replicas) - self.record_cpu


def update(estimates: Estimates, loads: Collection[Load], *, silent: int, utilization: float, now: float) -> Estimates:
    """Returns the estimates updated with one sync period.

    Args:
        estimates: the previous estimates.
        loads: the loads of the ready replicas in this period.
        silent: see `Observation.silent`.
        utilization: the target utilization.
        now: seconds since the epoch.
    """
    if not loads:
        return estimates
    since = estimates.since or now
    seconds = max(0.0, now - estimates.at) if estimates.at else math.inf

    def average(known: float, new: float, time_constant_seconds: float) -> float:
        span_seconds = min(time_constant_seconds, max(MIN_AVERAGE_SECONDS, now - since))
        return new + (known - new) * math.exp(-seconds / span_seconds)

    # Take the high median: a faulty replica has less CPU or fewer records than a healthy replica, never more.
    cpu = median_high(load.cpu for load in loads)
    healthy = [load for load in loads if load.cpu >= HEALTHY_SHARE * cpu]
    record_cpu = median_high(load.record_cpu for load in healthy)
    fast_seconds = FAST_RECORD_RISE_SECONDS if record_cpu > estimates.record_cpu else FAST_RECORD_FALL_SECONDS
    read_cost = _measure_read_cost(healthy) or estimates.read_cost
    known = replace(
        estimates,
        at=now,
        since=since,
        utilization=utilization,
        cpu=average(estimates.cpu, cpu, FAST_READ_SECONDS),
        record_cpu=average(estimates.record_cpu, record_cpu, fast_seconds),
        slow_record_cpu=average(estimates.slow_record_cpu, record_cpu, SLOW_RECORD_SECONDS),
        read_cost=average(estimates.read_cost or read_cost, read_cost, FAST_READ_SECONDS),
        pinned_cpu=median_high(_read_cpu(load) * load.latest.pinned_share for load in loads),
    )
    read_cpu = sum(map(known.demand_of, loads)) * (1 + silent / len(loads))
    is_jump = not known.read_cpu * DROP_FACTOR <= read_cpu <= known.read_cpu * JUMP_FACTOR
    lost_room_cpu = sum(known.room - known.room_of(load) for load in loads)
    return replace(
        known,
        read_cpu=read_cpu if is_jump else average(known.read_cpu, read_cpu, FAST_READ_SECONDS),
        slow_read_cpu=average(known.slow_read_cpu, read_cpu, SLOW_READ_SECONDS),
        # An average above the present loss could ask for replicas without any read.
        lost_room_cpu=min(lost_room_cpu, average(known.lost_room_cpu, lost_room_cpu, FAST_READ_SECONDS)),
    )


def _measure_read_cost(loads: Collection[Load]) -> float:
    """Returns the CPU seconds of a read at the replicas that refuse none; 0 unless they serve most reads."""
    serving = [load for load in loads if not load.shed]
    served = sum(load.served for load in serving)
    return sum(map(_read_cpu, serving)) / served if 2 * served > sum(load.served for load in loads) else 0.0


def _read_cpu(load: Load) -> float:
    return max(0.0, load.serve_cpu - IDLE_CPU) if load.served or load.shed else 0.0
