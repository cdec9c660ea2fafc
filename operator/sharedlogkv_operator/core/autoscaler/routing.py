"""Decides whether the Service routes clients across zones, unless the user has chosen the routing.

The scheduler spreads pods evenly, so each replica for one busy zone costs an idle replica in every other zone. Routing
across zones uses the idle ones instead. It hides where the clients are, so it ends only when one replica could serve
them all.
"""

import math
from dataclasses import replace
from typing import Final

from sharedlogkv_operator.core.autoscaler import needs
from sharedlogkv_operator.core.autoscaler.snapshot import Snapshot
from sharedlogkv_operator.core.autoscaler.state import State

MAX_SKEW: Final = 1.3
"""Above this multiple of the mean demand, a zone's clients are routed across zones."""


def should_cross_zones(snapshot: Snapshot, need: needs.Need, *, is_limited: bool) -> bool:
    """Returns True if routing meets `need` better than replicas. With `is_limited`, a limit forbids these replicas."""
    zone = need.demand
    if zone is None or not zone.zone or not snapshot.policy.is_routing_automatic:
        return False
    zone_count, pooled = len(snapshot.group_by_reach()), needs.measure_store(snapshot).replicas
    is_skewed = zone.replicas > MAX_SKEW * pooled / zone_count
    saves_a_replica_per_zone = need.replicas - math.ceil(pooled) >= zone_count
    lacks_nodes = zone.present < len(snapshot.observation.ready) // zone_count
    return is_skewed or saves_a_replica_per_zone or lacks_nodes or is_limited


def update_state(snapshot: Snapshot) -> State:
    """Returns the state without routing across zones, once one replica was enough for the scale-down window."""
    state, policy = snapshot.state, snapshot.policy
    if not state.is_cross_zone or not policy.is_routing_automatic:
        return replace(state, is_cross_zone=False, light_since=None)
    if not snapshot.last_period or needs.measure_store(snapshot).with_reserve > 1:
        return replace(state, light_since=None)
    light_since = state.light_since or snapshot.now
    window_seconds = max(policy.scale_down_window_seconds, needs.NOISE_WINDOW_SECONDS)
    return replace(state, is_cross_zone=snapshot.now - light_since < window_seconds, light_since=light_since)
