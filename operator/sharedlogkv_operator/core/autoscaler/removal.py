"""The order in which a scale-down removes pods."""

from collections import Counter
from collections.abc import Mapping

from sharedlogkv_operator.core.autoscaler import needs
from sharedlogkv_operator.core.autoscaler.observation import PodObservation
from sharedlogkv_operator.core.autoscaler.snapshot import Snapshot


def order_for_removal(snapshot: Snapshot) -> tuple[str, ...]:
    """Returns all pods in the order of removal. After any number of them, the rest is spread over zones and nodes."""
    demand_by_zone = {zone.zone: zone.with_reserve for zone in needs.measure_zones(snapshot)}
    remaining, order = list(snapshot.observation.pods), []
    while remaining:
        pod = _choose(snapshot, remaining, demand_by_zone)
        remaining.remove(pod)
        order.append(pod.name)
    return tuple(order)


def _choose(snapshot: Snapshot, pods: list[PodObservation], demand_by_zone: Mapping[str, float]) -> PodObservation:
    """Returns the next pod to remove. Each criterion only breaks the ties of those before it.

    1. Followers before the leader; unready pods before Ready pods.
    2. A pod that its zone can spare; without unresumable streams.
    3. A pod in the fullest zone; on the fullest node; in the zone with the least demand.
    4. An idle pod; one that lags; the youngest.
    """
    zones, nodes = Counter(pod.zone for pod in pods), Counter(pod.node for pod in pods)

    def rank(pod: PodObservation) -> tuple[bool, bool, bool, bool, int, int, float, bool, bool, float, str]:
        load = snapshot.loads.get(pod.name)
        is_behind = load is not None and load.lag_seconds > snapshot.policy.target_lag_seconds
        demand = demand_by_zone.get(pod.zone, 0.0)
        is_needed_in_zone = zones[pod.zone] == 1 or demand > zones[pod.zone] - 1
        return (
            pod.is_leader,
            pod.is_ready,
            is_needed_in_zone,
            pod.has_unresumable_streams,
            -zones[pod.zone],
            -nodes[pod.node],
            demand,
            pod.name not in snapshot.idle_neighbours,
            not is_behind,
            pod.age_seconds,
            pod.name,
        )

    return min(pods, key=rank)
