"""The scaling rules. The first rule that matches decides. docs/production.md#autoscaling explains the idea.

The thresholds are the constants of this folder's modules. The lag of the store is the median of the followers' lags, so
that one slow replica does not look like too many writes.

| rule | matches when | action |
|---|---|---|
| OutOfBounds | the count is below the minimum or above the maximum | scale to the bound |
| MetricsUnavailable | over a third of the ready replicas do not answer, or during warm-up | hold |
| Booting | replicas are starting, and will be enough for the clients | hold |
| ApplyStalled | most replicas apply nothing while the log grows | hold |
| FetchBound | replicas fall behind, although they could get more CPU | hold |
| Straggler | one replica lags and the others do not | replace it |
| CrossZone | one zone needs more replicas than the others | route across zones |
| ReadSteal | reads have needed more replicas for the whole window (`needs`) | scale up |
| Connections | the same for connections and watches | scale up |
| CatchUp | the same for ending a lag in time | scale up |
| Down | fewer replicas were enough for the whole window, and none lags | remove one replica |
| WriteBound | records and writes take most of a replica's CPU | hold |
| PinnedLoad | the clients that can't move need more than their replica | hold |
| HeavyConnection | one connection needs more than a replica | hold |
| Rebalancing | the clients of an overloaded replica are moving to others | hold |
| Ineffective | these clients do not move | hold |
| ZoneBound | new replicas do not start in the zone that needs them | hold |
| UnresumableStreams | Down would end a watch that its client is not known to resume | hold |
| Steady | no other rule matches, no scale-up is pending, and the store does not lag | hold |
| Manual | scaling is paused, and `spec.replicas` changes (`decide_manual`) | scale to it |

Invariants:

1. The count stays within the bounds, except for one extra replica while a straggler is replaced.
2. The count falls by more than one only to reach the maximum.
3. Only OutOfBounds changes the count without fresh samples from two thirds of the ready replicas.
4. A scale-up waits until the replicas of the previous scale-up are Ready, unless the clients need even more.
5. No replica is added for reads while the clients of an overloaded replica could use an idle one.
6. Scaling waits until a whole stabilization window was observed, also after a restart of the operator. Only OutOfBounds
   and the end of a replacement do not wait.
"""

from collections.abc import Callable
from dataclasses import replace
from statistics import median_high
from typing import Final

from sharedlogkv_operator.core.autoscaler import catch_up, diagnoses, needs, routing, stragglers
from sharedlogkv_operator.core.autoscaler.decision import Decision, Limit, Rule, format_count, hold, scale_to
from sharedlogkv_operator.core.autoscaler.observation import Observation, PodObservation
from sharedlogkv_operator.core.autoscaler.policy import Policy
from sharedlogkv_operator.core.autoscaler.removal import order_for_removal
from sharedlogkv_operator.core.autoscaler.snapshot import Snapshot, take_snapshot
from sharedlogkv_operator.core.autoscaler.start_time import estimate_start_seconds
from sharedlogkv_operator.core.autoscaler.state import State

STALE_SHARE: Final = 1 / 3
WARM_UP_SECONDS: Final = 15.0
"""The first samples are noisy, so the autoscaler only observes for this time."""


def decide(observation: Observation, policy: Policy, state: State, *, now: float) -> Decision:
    """Returns the decision for a new observation.

    Args:
        observation: the current pods and samples.
        policy: the store's autoscaling settings.
        state: the state of the previous decision.
        now: seconds since the epoch.
    """
    snapshot = take_snapshot(observation, policy, state, now=now)
    for update_state in (routing.update_state, needs.update_state, stragglers.update_state):
        snapshot = replace(snapshot, state=update_state(snapshot))
    return _complete(snapshot, next(filter(None, (rule(snapshot) for rule in RULES)), None) or _steady(snapshot))


def decide_manual(observation: Observation, policy: Policy, state: State, *, replicas: int, now: float) -> Decision:
    """Returns the decision for a count that a person has chosen. The bounds do not limit it."""
    snapshot = take_snapshot(observation, policy, replace(state, replacement=None), now=now)
    return _complete(snapshot, scale_to(snapshot, Rule.MANUAL, replicas, "spec.replicas changed during a pause"))


def _complete(snapshot: Snapshot, decision: Decision) -> Decision:
    if decision.desired != snapshot.replicas:
        decision = replace(decision, state=replace(decision.state, scaled_at=snapshot.now))
    if decision.desired < snapshot.replicas and not decision.removal_order:
        decision = replace(decision, removal_order=order_for_removal(snapshot))
    return decision


def _out_of_bounds(snapshot: Snapshot) -> Decision | None:
    policy = snapshot.policy
    maximum = policy.max_replicas + (snapshot.state.replacement is not None)
    if policy.min_replicas <= snapshot.replicas <= maximum:
        return None
    bounds = f"minReplicas {policy.min_replicas} and maxReplicas {policy.max_replicas}"
    message = f"the replica count {snapshot.replicas} is not between {bounds}"
    return scale_to(snapshot, Rule.OUT_OF_BOUNDS, policy.clamp(snapshot.replicas), message)


def _metrics_unavailable(snapshot: Snapshot) -> Decision | None:
    ready = snapshot.observation.ready
    stale = [pod.name for pod in ready if pod.sample is None]
    if stale and len(stale) > STALE_SHARE * len(ready):
        message = f"{len(stale)} of {len(ready)} ready replicas do not report their load: {', '.join(stale[:3])}"
        return hold(snapshot, Rule.METRICS_UNAVAILABLE, message)
    if ready and (not snapshot.loads or snapshot.observed_seconds < WARM_UP_SECONDS):
        return hold(snapshot, Rule.METRICS_UNAVAILABLE, "collecting the first metrics from the replicas")
    return None


def _booting(snapshot: Snapshot) -> Decision | None:
    if not snapshot.observation.ready or (snapshot.is_booting and not _clients_need_more(snapshot)):
        served = len(snapshot.observation.ready)
        message = f"{served} of {format_count(snapshot.replicas)} ready; waiting for the rest"
        if (start_seconds := estimate_start_seconds(snapshot.observation)) is not None:
            message += f"; a start takes about {start_seconds:.0f} s"
        return hold(snapshot, Rule.BOOTING, message)
    return None


def _clients_need_more(snapshot: Snapshot) -> bool:
    need = needs.find_shortage(snapshot)
    return need is not None and need.demand is not None


def _up(snapshot: Snapshot) -> Decision | None:
    need = needs.find_shortage(snapshot)
    if need is None or (need.rule is not Rule.CONNECTIONS and catch_up.is_short_surge(snapshot)):
        return None
    wanted = needs.stabilize_up(snapshot, need)
    if wanted <= snapshot.replicas:
        return None
    allowed, limit = _limit(snapshot, wanted)
    if need.demand is not None and routing.should_cross_zones(snapshot, need, is_limited=limit is not None):
        message = f"{_describe_zone(need.demand)}: routing clients to the replicas of all zones"
        return hold(snapshot, Rule.CROSS_ZONE, message, state=replace(snapshot.state, is_cross_zone=True))
    message = _explain(snapshot, need, wanted)
    if allowed <= snapshot.replicas:
        return hold(snapshot, need.rule, f"{message}, but a limit keeps the count at {snapshot.replicas}", limit=limit)
    return scale_to(snapshot, need.rule, allowed, message, limit=limit)


def _explain(snapshot: Snapshot, need: needs.Need, count: int) -> str:
    estimates, replicas = snapshot.estimates, format_count(count)
    if need.demand is None:
        return catch_up.explain(snapshot, count)
    if need.demand.zone:
        return f"{_describe_zone(need.demand)}: an even spread over the zones takes {replicas}"
    if need.rule is Rule.CONNECTIONS:
        connections = sum(load.latest.connections for load in snapshot.last_period.values())
        return f"{connections:,} connections and their watches fill the replicas: {replicas} leave room for more"
    return (
        f"reads need {estimates.read_cpu:.2f} CPU in total, and a replica has {estimates.room:.2f} of its "
        f"{estimates.cpu:.2g} CPU for them: this takes {replicas}"
    )


def _describe_zone(zone: needs.Demand) -> str:
    return f"the clients in {zone.zone} need {zone.replicas:.1f} replicas, and the zone has {zone.present}"


def _limit(snapshot: Snapshot, wanted: int) -> tuple[int, Limit | None]:
    """Returns the allowed count, and the limit that applies if this is less than `wanted`."""
    policy = snapshot.policy
    allowed, limit = min(wanted, policy.max_replicas), Limit.MAXIMUM
    fetched = median_high(
        load.appended * load.applied_bytes / load.applied if load.applied else 0.0 for load in snapshot.loads.values()
    )
    if policy.max_broker_egress_bytes_per_second is not None and fetched > 0:
        bound = max(policy.min_replicas, int(policy.max_broker_egress_bytes_per_second / fetched))
        if bound < allowed:
            allowed, limit = bound, Limit.EGRESS
    return allowed, limit if allowed < wanted else None


def _down(snapshot: Snapshot) -> Decision | None:
    pod = _find_surplus(snapshot)
    if pod is None or pod.has_unresumable_streams:
        return None
    window_seconds, keep = snapshot.policy.scale_down_window_seconds, needs.stabilize_down(snapshot)
    message = f"the load of the last {window_seconds:.0f} s needed only {format_count(keep)}"
    return scale_to(snapshot, Rule.DOWN, snapshot.replicas - 1, message)


def _find_surplus(snapshot: Snapshot) -> PodObservation | None:
    """Returns the pod that a scale-down would remove, or None if none is due."""
    policy, keep = snapshot.policy, needs.stabilize_down(snapshot)
    if keep >= snapshot.replicas or snapshot.now - snapshot.state.scaled_at < policy.scale_down_period_seconds:
        return None
    has_lag = any(load.lag_seconds > policy.target_lag_seconds for load in snapshot.loads.values())
    if (has_lag and not snapshot.are_clients_stuck) or any(load.is_refusing for load in snapshot.loads.values()):
        return None
    first = order_for_removal(snapshot)[0]
    return next(pod for pod in snapshot.observation.pods if pod.name == first)


def _steady(snapshot: Snapshot) -> Decision:
    if snapshot.is_lagging:
        return hold(snapshot, Rule.CATCH_UP, catch_up.explain(snapshot, snapshot.replicas))
    if (need := needs.find_shortage(snapshot)) is not None:
        return hold(snapshot, need.rule, f"{_explain(snapshot, need, need.replicas)}, if the load lasts")
    if len(snapshot.loads) + snapshot.observation.silent < len(snapshot.observation.ready):
        return hold(snapshot, Rule.BOOTING, "collecting the first metrics from a new replica")
    if full := [name for name, load in snapshot.loads.items() if load.is_refusing]:
        return hold(snapshot, Rule.CONNECTIONS, f"{full[0]} refuses connections, but other replicas have room")
    if (pod := _find_surplus(snapshot)) is not None:
        message = f"a replica is not needed, but {pod.name} may have watches that nobody would resume"
        return hold(snapshot, Rule.UNRESUMABLE_STREAMS, f"{message}; to remove it anyway, lower maxReplicas")
    # The message has no figures, so that a steady store causes no status writes.
    return hold(snapshot, Rule.STEADY, "the lag is within the target, and no scaling is due")


RULES: Final[tuple[Callable[[Snapshot], Decision | None], ...]] = (
    _out_of_bounds,
    _metrics_unavailable,
    _booting,
    diagnoses.apply_stalled,
    diagnoses.fetch_bound,
    stragglers.evaluate,
    _up,
    _down,
    diagnoses.write_bound,
    diagnoses.unshared_load,
    diagnoses.uneven,
    diagnoses.zone_bound,
)
