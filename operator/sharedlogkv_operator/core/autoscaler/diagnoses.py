"""The rules that keep the count, and name a problem that more replicas would not solve. `rules` has their order."""

from statistics import median_low
from typing import Final

from sharedlogkv_operator.core.autoscaler import needs
from sharedlogkv_operator.core.autoscaler.decision import Decision, Rule, hold
from sharedlogkv_operator.core.autoscaler.observation import BUSY_SHARE, WINDOW_PERIODS
from sharedlogkv_operator.core.autoscaler.snapshot import TOLERANCE, Snapshot

GROWING_LAG: Final = 0.1
"""The slope, in seconds per second, from which lag counts as growing. It is 1 when nothing is applied."""
WRITE_BOUND_SHARE: Final = 0.7
"""Writes bound a store from this share of a replica's CPU on. A higher `readUtilization` raises the share."""
WRITE_BOUND_MARGIN: Final = 0.05


def apply_stalled(snapshot: Snapshot) -> Decision | None:
    """Matches if most replicas apply nothing while the log grows."""
    stalled = [
        name
        for name, load in snapshot.loads.items()
        if load.appended > 0 and not load.is_applying and len(snapshot.state.history[name]) > WINDOW_PERIODS
    ]
    if not snapshot.is_majority(stalled):
        return None
    message = (
        f"{len(stalled)} of {len(snapshot.loads)} replicas apply nothing while the log grows: "
        "check the brokers and the replicas' logs; more replicas can't help"
    )
    return hold(snapshot, Rule.APPLY_STALLED, message)


def fetch_bound(snapshot: Snapshot) -> Decision | None:
    """Matches if most replicas fall behind, although they could get more CPU."""
    waiting = {
        name: load.utilization
        for name, load in snapshot.loads.items()
        if load.lag_seconds > snapshot.policy.target_lag_seconds
        and load.lag_slope >= GROWING_LAG
        and load.utilization < BUSY_SHARE
    }
    if not snapshot.is_majority(waiting):
        return None
    message = (
        f"lag is {snapshot.lag_seconds:.1f} s and grows while replicas use {median_low(waiting.values()):.0%} of their "
        "CPU: they wait for the brokers or the network; more replicas would only add to that load"
    )
    return hold(snapshot, Rule.FETCH_BOUND, message)


def write_bound(snapshot: Snapshot) -> Decision | None:
    """Matches if records and writes take most of a replica's CPU. Usually the leader is the first."""
    estimates, policy = snapshot.estimates, snapshot.policy
    cpus = {name: min(load.record_cpu, estimates.record_cpu) + load.write_cpu for name, load in snapshot.loads.items()}
    name = max(cpus, key=cpus.__getitem__)
    share, need = cpus[name] / estimates.cpu, cpus[name] / policy.read_utilization
    if share < max(WRITE_BOUND_SHARE, policy.read_utilization - WRITE_BOUND_MARGIN):
        return None
    if estimates.cpu < (1 - TOLERANCE) * snapshot.loads[name].latest.cpu_limit:
        remedy = "the nodes are busy, so raise the CPU request"
    elif need > 1:
        remedy = "a replica can use only 1 CPU, so write less, use larger batches, or split the store"
    else:
        remedy = "give each replica more CPU"
    message = (
        f"writes of {snapshot.loads[name].appended:,.0f} records/s need {share:.0%} of the {estimates.cpu:.2g} CPU of "
        f"{name}: more replicas can't help, because each of them applies every write; {remedy}"
    )
    return hold(snapshot, Rule.WRITE_BOUND, message)


def unshared_load(snapshot: Snapshot) -> Decision | None:
    """Matches if the pinned load of a replica, or one connection, needs more than a whole replica."""
    estimates = snapshot.estimates
    for name, load in snapshot.loads.items():
        if load.latest.pinned_share >= load.latest.heaviest_share:
            rule, share, cause = Rule.PINNED_LOAD, load.latest.pinned_share, "clients that can't be moved safely cause"
            remedy = "raise minReplicas and restart some of these clients"
        else:
            rule, share, cause = Rule.HEAVY_CONNECTION, load.latest.heaviest_share, "one connection causes"
            remedy = "let this client open several connections"
        if estimates.whole_demand_of(load) * share > estimates.room * (1 + TOLERANCE):
            message = (
                f"{name} uses {load.utilization:.0%} of its CPU, and {cause} {share:.0%} of its reads: "
                f"more replicas can't help; {remedy}, or give each replica more CPU"
            )
            return hold(snapshot, rule, message)
    return None


def uneven(snapshot: Snapshot) -> Decision | None:
    """Matches if a replica is overloaded, although its clients could reach one with room."""
    if snapshot.idle_neighbours:
        idle, overloaded = min(snapshot.idle_neighbours.items())
        finding, is_stuck = f"{overloaded} is overloaded while {idle} has room", snapshot.are_clients_stuck
    elif (hot := _find_hot_replica(snapshot)) is not None:
        finding, is_stuck = f"{hot} is overloaded while the others have room", not snapshot.observation.is_moving
    else:
        return None
    if not is_stuck:
        return hold(snapshot, Rule.REBALANCING, f"{finding}: waiting for clients to move")
    remedy = "let them open several connections through the Service, without pipelining"
    if not snapshot.policy.moves_clients:
        remedy = "set spec.service.moveClients to true, or let them reconnect regularly"
    elif any(load.latest.unresumable_streams is None for load in snapshot.loads.values()):
        remedy = "upgrade the replicas to 0.5.0 or newer"
    elif snapshot.observation.prefers_zone and not all(pod.zone for pod in snapshot.observation.ready):
        remedy += '. The zones are unknown: if most clients are in one, set spec.service.trafficDistribution to "None"'
    message = f"{finding}, and its clients do not move: more replicas can't help; {remedy}"
    return hold(snapshot, Rule.INEFFECTIVE, message)


def _find_hot_replica(snapshot: Snapshot) -> str | None:
    """Returns a replica that stays far above the target, although its zone as a whole has enough replicas."""
    free_share_of = snapshot.estimates.free_share_of
    for loads in snapshot.group_by_reach().values():
        if sum(map(free_share_of, loads.values())) >= -TOLERANCE * len(loads):
            for name, load in loads.items():
                if max(free_share_of(load), free_share_of(snapshot.loads[name])) < -needs.SMALL_SHORTAGE:
                    return name
    return None


def zone_bound(snapshot: Snapshot) -> Decision | None:
    """Matches if a zone lacks replicas, although the store has enough for an even spread."""
    for need in needs.list_needs(snapshot):
        zone = need.demand
        if zone is not None and zone.zone and zone.shortage > TOLERANCE and need.replicas <= snapshot.replicas:
            message = (
                f"the clients in {zone.zone} need {zone.replicas:.1f} replicas, but only {zone.present} of "
                f"{snapshot.replicas} run there: add nodes to this zone, or set "
                'spec.service.trafficDistribution to "None"'
            )
            return hold(snapshot, Rule.ZONE_BOUND, message)
    return None
