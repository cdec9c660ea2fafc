"""Replaces a straggler: a single replica that lags because it is throttled, stuck or on a slow node.

More replicas would not help it. As in a rollout, an extra replica starts first, and the straggler is removed when
enough others are Ready. Replacements have a cooldown, because they would never end if all nodes were slow.
"""

from dataclasses import replace
from statistics import mean, median
from typing import Final

from sharedlogkv_operator.core.autoscaler import needs
from sharedlogkv_operator.core.autoscaler.decision import Decision, Rule, hold, scale_to
from sharedlogkv_operator.core.autoscaler.snapshot import TOLERANCE, Snapshot
from sharedlogkv_operator.core.autoscaler.state import Replacement, State

SUSPECT_SECONDS: Final = 15.0
COOLDOWN_SECONDS: Final = 180.0
"""The time from the end of one replacement to the start of the next."""
EXIT_SECONDS: Final = 60.0
"""Give up if the straggler still exists this long after the scale-down. The ReplicaSet removed a different pod."""


def update_state(snapshot: Snapshot) -> State:
    """Returns the state with the current suspect.

    A suspect that is not ready, or does not answer, remains a suspect. Otherwise a replica with almost no CPU would
    never be replaced, because it does both from time to time.
    """
    state = snapshot.state
    name = _find_straggler(snapshot)
    if state.suspect is not None:
        is_silent = state.suspect[0] not in snapshot.loads
        if state.suspect[0] == name or (
            is_silent and any(p.name == state.suspect[0] for p in snapshot.observation.pods)
        ):
            return state
    return replace(state, suspect=None if name is None else (name, snapshot.now))


def evaluate(snapshot: Snapshot) -> Decision | None:
    """Starts or continues a replacement. Returns None if there is no straggler."""
    state, now = snapshot.state, snapshot.now
    if state.replacement is not None:
        return _continue_replacement(snapshot, state.replacement)
    if state.suspect is None or state.suspect[0] not in snapshot.loads:
        return None
    name, since = state.suspect
    finding = f"{name} is {snapshot.loads[name].lag_seconds:.1f} s behind, and the others are not"
    wait_seconds = max(SUSPECT_SECONDS, snapshot.policy.scale_up_window_seconds)
    if now - since < wait_seconds or now - state.replaced_at < COOLDOWN_SECONDS:
        return hold(snapshot, Rule.STRAGGLER, f"{finding}: waiting before replacing it")
    if any(pod.name == name and pod.is_leader for pod in snapshot.observation.pods):
        return hold(
            snapshot, Rule.STRAGGLER, f"{finding}: it is the leader; transfer the leadership to have it replaced"
        )
    if snapshot.loads[name].latest.unresumable_streams:
        message = f"{finding}: its clients may not resume their watches; delete the pod to replace it anyway"
        return hold(snapshot, Rule.STRAGGLER, message)
    replacement = Replacement(name, base=snapshot.replicas, started=now)
    begun = replace(state, suspect=None, replacement=replacement)
    return scale_to(snapshot, Rule.STRAGGLER, snapshot.replicas + 1, f"{finding}: starting a replacement", state=begun)


def _find_straggler(snapshot: Snapshot) -> str | None:
    """Returns the ready replica that lags alone and will not catch up in time, or None."""
    loads, policy = snapshot.loads, snapshot.policy
    if len(loads) < 2:
        return None
    worst = max(loads, key=lambda name: loads[name].lag_seconds)
    lags = [load.lag_seconds for load in loads.values()]
    store_lag = median(lags) if len(lags) > 2 else min(lags)
    if loads[worst].lag_seconds <= policy.target_lag_seconds or store_lag >= policy.target_lag_seconds / 2:
        return None
    if _is_overloaded(snapshot, worst):
        return None
    # A replica that has just started may lag by the duration of its start, but is catching up.
    lag, slope = loads[worst].lag_seconds, loads[worst].lag_slope
    return None if slope < 0 and lag / -slope <= policy.catch_up_seconds else worst


def _is_overloaded(snapshot: Snapshot, suspect: str) -> bool:
    """Returns True if the suspect has too many reads or writes for any replica, or if the store should grow.

    Under too many reads all replicas fall behind, but one of them is first. At the maximum count, a suspect with only
    its share of the reads is replaced despite the overload.
    """
    estimates = snapshot.estimates
    if estimates.record_cpu >= estimates.cpu:
        return True
    demand = estimates.whole_demand_of(snapshot.loads[suspect]) / (1 + TOLERANCE)
    if snapshot.replicas < snapshot.policy.max_replicas:
        return demand > estimates.room or needs.find_shortage(snapshot) is not None
    return demand > max(estimates.room, mean(map(estimates.whole_demand_of, snapshot.loads.values())))


def _continue_replacement(snapshot: Snapshot, replacement: Replacement) -> Decision | None:
    straggler, base = replacement.pod, replacement.base
    ended = replace(snapshot.state, replacement=None, replaced_at=snapshot.now)
    if all(pod.name != straggler for pod in snapshot.observation.pods):
        if snapshot.replicas <= base:
            return hold(snapshot, Rule.STRAGGLER, f"{straggler} was replaced", state=ended)
        return scale_to(
            snapshot, Rule.STRAGGLER, base, f"{straggler} is already gone: removing the extra replica", state=ended
        )
    if snapshot.replicas <= base:
        if snapshot.now - snapshot.state.scaled_at > EXIT_SECONDS:
            return hold(snapshot, Rule.STRAGGLER, f"{straggler} was not removed: replacement cancelled", state=ended)
        return hold(snapshot, Rule.STRAGGLER, f"waiting for {straggler} to terminate")
    if any(pod.name == straggler and pod.is_leader for pod in snapshot.observation.pods):
        return scale_to(
            snapshot, Rule.STRAGGLER, base, f"{straggler} became the leader: replacement cancelled", state=ended
        )
    if straggler in snapshot.loads and snapshot.loads[straggler].latest.unresumable_streams:
        return scale_to(snapshot, Rule.STRAGGLER, base, f"{straggler} got a watch: replacement cancelled", state=ended)
    others = sum(pod.name != straggler for pod in snapshot.observation.ready)
    if others >= base:
        return scale_to(
            snapshot,
            Rule.STRAGGLER,
            base,
            f"enough other replicas are ready: removing {straggler}",
            removal_order=(straggler,),
        )
    if snapshot.now - replacement.started > snapshot.boot_limit_seconds:
        return scale_to(
            snapshot, Rule.STRAGGLER, base, f"the replacement for {straggler} did not become ready in time", state=ended
        )
    return hold(snapshot, Rule.STRAGGLER, f"waiting for the replacement for {straggler} to become ready")
