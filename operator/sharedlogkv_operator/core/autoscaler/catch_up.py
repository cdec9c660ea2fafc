"""How many replicas end a lag. Each further replica takes reads from the others, and so frees CPU for records."""

import math
from statistics import median_low
from typing import Final

from sharedlogkv_operator.core.autoscaler.decision import format_count
from sharedlogkv_operator.core.autoscaler.snapshot import Snapshot
from sharedlogkv_operator.core.autoscaler.start_time import estimate_start_seconds

MIN_GAIN: Final = 0.02
"""An extra replica must speed up the catching up by at least this share."""
MIN_FREED_SHARE: Final = 0.005
"""It must also free this share of each replica's CPU. With little spare CPU, a tiny gain exceeds `MIN_GAIN`."""
BUSIEST_FACTOR: Final = 1.3
"""The balancer leaves the busiest replica up to about this multiple of the mean reads."""
SURGE_SHARE: Final = 0.9
"""A surge of writes is a long one once the slow average of the records has reached this share of the CPU."""


def count_replicas(snapshot: Snapshot) -> int:
    """Returns the smallest count that catches up in time, as far as more replicas help; at least the present count."""
    estimates, count = snapshot.estimates, snapshot.replicas
    if not snapshot.is_lagging or not count:
        return count
    if _estimate_seconds(snapshot, count) <= (estimate_start_seconds(snapshot.observation) or 0.0):
        return count  # a new replica would come too late
    while (
        count < snapshot.policy.max_replicas and _estimate_seconds(snapshot, count) > snapshot.policy.catch_up_seconds
    ):
        freed_cpu = estimates.spare_cpu(count + 1) - estimates.spare_cpu(count)
        if freed_cpu < max(MIN_GAIN * estimates.spare_cpu(count), MIN_FREED_SHARE * estimates.cpu):
            break
        count += 1
    return count if estimates.spare_cpu(count) > 0 else _count_for_surge(snapshot)


def _count_for_surge(snapshot: Snapshot) -> int:
    """Returns the count for writes that no count keeps up with. With fewer reads, replicas fall behind more slowly."""
    estimates, count = snapshot.estimates, snapshot.replicas
    if estimates.slow_record_cpu < SURGE_SHARE * estimates.cpu:
        return count
    left = estimates.cpu_beside_reads
    while count < snapshot.policy.max_replicas and left(count + 1) >= (1 + MIN_GAIN) * left(count):
        count += 1
    return count


def is_short_surge(snapshot: Snapshot) -> bool:
    """Returns True if the records need more than the whole CPU now, but have not done so for long."""
    estimates = snapshot.estimates
    return estimates.slow_record_cpu < SURGE_SHARE * estimates.cpu and estimates.record_cpu > estimates.cpu


def count_to_keep_up(snapshot: Snapshot) -> int:
    """Returns the fewest of the present replicas that would not fall behind, or 0 if even all of them do."""
    spare_cpu, present = snapshot.estimates.spare_cpu, snapshot.replicas
    if not present or spare_cpu(present) <= 0:
        return 0
    return next((count for count in range(1, present) if spare_cpu(count / BUSIEST_FACTOR) > 0), present)


def explain(snapshot: Snapshot, count: int) -> str:
    """Returns a message about the lag, and when `count` replicas will end it."""
    backlog = median_low(load.lag_records for load in snapshot.followers)
    seconds = _estimate_seconds(snapshot, count)
    when = "only when writes or reads decrease" if math.isinf(seconds) else f"in about {seconds:,.0f} s"
    return f"lag is {snapshot.lag_seconds:.1f} s, {backlog:,.0f} records: {format_count(count)} will catch up {when}"


def _estimate_seconds(snapshot: Snapshot, count: int) -> float:
    """Returns the time in which `count` replicas catch up; infinite if they do not."""
    backlog_cpu_seconds = median_low(load.lag_records * load.record_cost for load in snapshot.followers)
    spare_cpu = snapshot.estimates.spare_cpu(count)
    return backlog_cpu_seconds / spare_cpu if spare_cpu > 0 else math.inf
