"""The replica count that the present load needs: for its reads, for its connections, and to catch up.

Each evaluation records its counts. All scaling by load goes through this record, so the stabilization windows hold
whatever the cause.
"""

import math
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from typing import Final

from sharedlogkv_operator.core.autoscaler import catch_up
from sharedlogkv_operator.core.autoscaler.decision import Rule
from sharedlogkv_operator.core.autoscaler.model import HIDDEN_DEMAND
from sharedlogkv_operator.core.autoscaler.observation import Load
from sharedlogkv_operator.core.autoscaler.snapshot import TOLERANCE, Snapshot
from sharedlogkv_operator.core.autoscaler.state import Recommendation, State

TARGET_OCCUPANCY: Final = 0.8
"""The share of its room for connections and watches that a replica should use. One tenant may take 90 %."""
DOWN_RESERVE: Final = 0.05
"""Scale down only if the rest could carry 5 % more load. Together with `TOLERANCE` this prevents flapping."""
NOISE_WINDOW_SECONDS: Final = 30.0
"""The minimum scale-up stabilization window for a demand that may be noise."""
SMALL_SHORTAGE: Final = 0.25
"""A shortage of replicas up to this share may be noise and does little harm. It must last `NOISE_WINDOW_SECONDS`."""
SETTLING_SECONDS: Final = 60.0
"""Averages are noisy for this time after the first sample. Any shortage must then last `NOISE_WINDOW_SECONDS`."""


@dataclass(frozen=True, slots=True)
class Demand:
    """The fractional replica counts that the clients of a zone, or of the whole store, need.

    Attributes:
        zone: the zone; empty for the whole store.
        present: the replicas that these clients can reach, including those that start.
        for_reads, for_connections: the counts that they need now.
        with_reserve: the count that must stay for them.
        kept_for_connections: the count that must stay for their connections alone.
    """

    zone: str
    present: int
    for_reads: float
    for_connections: float
    with_reserve: float
    kept_for_connections: float

    @property
    def replicas(self) -> float:
        """The count that these clients need now."""
        return max(self.for_reads, self.for_connections)

    @property
    def shortage(self) -> float:
        """The missing replicas as a share of the present ones."""
        return self.replicas / max(1, self.present) - 1


@dataclass(frozen=True, slots=True)
class Need:
    """A replica count for the store, and its cause. `demand` is None for the rule `CATCH_UP`."""

    replicas: int
    rule: Rule
    demand: Demand | None = None


def measure_store(snapshot: Snapshot) -> Demand:
    """Returns the demand of all clients."""
    return _measure(snapshot, "", snapshot.last_period.values(), present=snapshot.replicas)


def measure_zones(snapshot: Snapshot) -> list[Demand]:
    """Returns the demand of each zone. The list is empty if all clients can reach all replicas."""
    groups, pods = snapshot.group_by_reach(), snapshot.observation.pods
    return [
        _measure(snapshot, zone, loads.values(), present=sum(pod.zone == zone for pod in pods))
        for zone, loads in groups.items()
        if len(groups) > 1
    ]


def _measure(snapshot: Snapshot, zone: str, loads: Collection[Load], *, present: int) -> Demand:
    """Returns the demand at these replicas. They get their present share of the store's averages."""
    estimates, all_loads = snapshot.estimates, snapshot.last_period.values()

    def share_of(measure: Callable[[Load], float]) -> float:
        return _divide(sum(map(measure, loads)), sum(map(measure, all_loads)))

    read_share = share_of(estimates.demand_of)
    lost_cpu = estimates.lost_room_cpu * share_of(lambda load: estimates.room - estimates.room_of(load))
    for_reads, for_past_reads = (
        (read_cpu * read_share + lost_cpu) / estimates.room
        for read_cpu in (estimates.read_cpu, estimates.slow_read_cpu)
    )
    occupancy = sum(map(_measure_occupancy, loads))
    for_connections = occupancy * (1 + _divide(snapshot.observation.silent, len(all_loads))) / TARGET_OCCUPANCY
    # A user at its own limit gets no further replicas, but a scale-down must not lock it out.
    for_users = sum(load.latest.user_occupancy for load in loads)
    kept_for_connections = max(for_users, for_connections * (1 + DOWN_RESERVE))
    with_reserve = max(kept_for_connections, max(for_reads, for_past_reads) * (1 + DOWN_RESERVE))
    return Demand(zone, present, for_reads, for_connections, with_reserve, kept_for_connections)


def _measure_occupancy(load: Load) -> float:
    """Returns the share of a replica that its connections need. Refusals in a burst that is over do not count."""
    occupancy = load.latest.occupancy
    return HIDDEN_DEMAND if load.is_refusing and occupancy >= TARGET_OCCUPANCY else min(1.0, occupancy)


def _divide(part: float, whole: float) -> float:
    return part / whole if whole > 0 else 0.0


def list_needs(snapshot: Snapshot) -> list[Need]:
    """Returns the count that each cause asks for."""
    store, zones = measure_store(snapshot), measure_zones(snapshot)
    counts = [(math.ceil(store.replicas), store)]
    counts += [(_count_for_zone(snapshot, zone, len(zones)), zone) for zone in zones if zone.shortage > 0]
    needs = [
        Need(count, Rule.READ_STEAL if demand.for_reads >= demand.for_connections else Rule.CONNECTIONS, demand)
        for count, demand in counts
    ]
    if (count := catch_up.count_replicas(snapshot)) > snapshot.replicas:
        needs.append(Need(count, Rule.CATCH_UP))
    return needs


def _count_for_zone(snapshot: Snapshot, zone: Demand, zone_count: int) -> int:
    """Returns the store's count at which the scheduler's even spread gives this zone enough replicas.

    For 2 replicas in one of 3 zones, this is 6. If the zone still lacks replicas at 6, the next pods should go there.
    But it may have no free node, so the count stops at 8. With automatic routing, `routing` steps in before that.
    """
    wanted = math.ceil(zone.replicas)
    if snapshot.is_booting:
        return zone_count * wanted
    filled = snapshot.replicas + wanted - zone.present
    if not snapshot.policy.is_routing_automatic:
        filled = min(filled, (zone_count + 1) * wanted)
    return max(zone_count * wanted, filled)


def find_shortage(snapshot: Snapshot) -> Need | None:
    """Returns the largest need above the present count, or None. Reads and connections go before a lag."""
    unmet = [
        need
        for need in list_needs(snapshot)
        if need.replicas > snapshot.replicas
        and (need.demand is None or need.demand.shortage > TOLERANCE)
        and not _has_idle_replica(snapshot, need)
    ]
    return max(unmet, key=lambda need: (need.demand is not None, need.replicas), default=None)


def _has_idle_replica(snapshot: Snapshot, need: Need) -> bool:
    """Returns True if the reads behind this need could use an idle replica. Another one would be idle too."""
    if need.rule is Rule.CONNECTIONS:
        return False
    reachable = (
        snapshot.group_by_reach()[need.demand.zone] if need.demand and need.demand.zone else snapshot.last_period
    )
    return any(name in snapshot.idle_neighbours for name in reachable)


def _count_to_keep(snapshot: Snapshot, replicas_for: Callable[[Demand], float]) -> int:
    """Returns the smallest count with an even spread that is enough for each zone.

    Zones that need 3, 1 and 1 replicas keep 3, 2 and 2.
    """
    for_store = math.ceil(replicas_for(measure_store(snapshot)))
    by_zone = sorted(map(replicas_for, measure_zones(snapshot)), reverse=True)
    # A zone may lose its last replica if one replica in the busiest zone can also serve its share of those clients.
    if not by_zone or by_zone[0] + by_zone[1] / (len(by_zone) - 1) <= 1:
        return for_store
    most = math.ceil(by_zone[0])
    return max(for_store, sum(max(1, most - 1, math.ceil(each)) for each in by_zone))


def update_state(snapshot: Snapshot) -> State:
    """Returns the state with the counts of this evaluation. Without measurements, they are the present count."""
    policy, state, now = snapshot.policy, snapshot.state, snapshot.now
    if not (snapshot.last_period or state.recommendations):
        return state
    needed = keep = snapshot.replicas
    if snapshot.last_period:
        needed = max(need.replicas for need in list_needs(snapshot))
        for_clients = _count_to_keep(snapshot, lambda demand: demand.with_reserve)
        keep = max(needed, for_clients, catch_up.count_to_keep_up(snapshot))
    if snapshot.are_clients_stuck:  # keep one idle replica in their reach, to detect when they move again
        useful = snapshot.replicas - len(snapshot.idle_neighbours) + len(set(snapshot.idle_neighbours.values()))
        keep = max(min(keep, useful), _count_to_keep(snapshot, lambda demand: demand.kept_for_connections))
    window_seconds = max(policy.scale_up_window_seconds, policy.scale_down_window_seconds, NOISE_WINDOW_SECONDS)
    recent = [entry for entry in state.recommendations if entry.at >= now - window_seconds]
    return replace(state, recommendations=(*recent, Recommendation(now, needed, max(policy.min_replicas, keep))))


def stabilize_up(snapshot: Snapshot, need: Need) -> int:
    """Returns the lowest count that was needed within the scale-up window, and at most `need.replicas`."""
    window_seconds = snapshot.policy.scale_up_window_seconds
    if snapshot.observed_seconds < window_seconds:
        return snapshot.replicas
    if need.demand is not None and (
        need.demand.shortage <= SMALL_SHORTAGE or snapshot.observed_seconds < SETTLING_SECONDS
    ):
        window_seconds = max(window_seconds, NOISE_WINDOW_SECONDS)
    return min(need.replicas, *(entry.needed for entry in _list_recent(snapshot, window_seconds)))


def stabilize_down(snapshot: Snapshot) -> int:
    """Returns the highest count that had to stay within the scale-down window."""
    window_seconds = snapshot.policy.scale_down_window_seconds
    if snapshot.observed_seconds < window_seconds:
        return snapshot.replicas
    return max(entry.with_reserve for entry in _list_recent(snapshot, window_seconds))


def _list_recent(snapshot: Snapshot, window_seconds: float) -> list[Recommendation]:
    return [entry for entry in snapshot.state.recommendations if entry.at >= snapshot.now - window_seconds]
