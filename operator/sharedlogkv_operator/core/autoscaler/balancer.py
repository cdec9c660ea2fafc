"""Plans which replicas move some of their clients, so that the load is even (ADR 40). The entry point is `plan`.

It compares the replicas that the same clients can reach: first their CPU, then their room for connections. It needs
nothing of the scaling rules, so it also serves stores with a fixed count or with another autoscaler.

Moves come in rounds. After each round, one sync period passes for the move, and one measures its result. Rounds that
do not narrow the gap are followed by ever longer pauses, because such clients can't reach another replica.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from statistics import median_low
from typing import Final

from sharedlogkv.api.moves import MoveRequest
from sharedlogkv_operator.core.autoscaler.observation import (
    MAX_OCCUPANCY,
    History,
    Load,
    Observation,
    extend_history,
    group_by_zone,
    measure_ready,
)
from sharedlogkv_operator.core.autoscaler.policy import Policy

BUSY_TARGET_SHARE: Final = 2 / 3
"""A replica below this share of the target utilization is lightly loaded, and keeps its clients."""
BUSY_OCCUPANCY: Final = 0.75
"""From this occupancy on, a replica gives up connections even if its CPU is idle."""
START_GAP: Final = 0.3
END_GAP: Final = 0.18
"""Moves begin and end at these gaps to the least busy replica, as shares of the busy replica's movable load."""
MIN_GAP: Final = 0.1
MIN_GAP_BEHIND: Final = 0.03
"""A gap, and the movable load, must also be this share of the replica's capacity; less if the replica lags."""
MAX_GAP_SHARE: Final = 0.75
"""A connection moves only if it is at most this share of the gap. One as large as the gap would move for ever."""
HANDSHAKES_PER_CPU: Final = 200
"""Limit of the connections that a replica gets in a round, for each of its CPUs. A handshake takes a few ms."""

ROUND_SECONDS: Final = 8.0
"""More than one sync period, and less than two."""
MIN_PROGRESS: Final = 0.05
MIN_PROGRESS_AFTER_PAUSE: Final = 0.3
"""A round is futile unless the excess has fallen by this share. During a pause, the load itself may have changed."""
FUTILE_ROUNDS: Final = 3
FIRST_PAUSE_SECONDS: Final = 60.0
MAX_PAUSE_SECONDS: Final = 900.0


@dataclass(frozen=True, slots=True)
class Balance:
    """The balancer's state for one store. It need not survive a restart.

    Attributes:
        history: the latest samples.
        groups: the pods that the same clients can reach. After a change, earlier rounds prove nothing.
        is_busy: a replica is busy enough to move clients.
        least_excess: the smallest excess load that the present rounds have reached; infinite without rounds.
        futile_rounds: the rounds since `least_excess` fell.
        next_round_at: the earliest time of the next round, in seconds since the epoch.
    """

    history: History = field(default_factory=dict)
    groups: frozenset[frozenset[str]] = frozenset()
    is_busy: bool = False
    least_excess: float = math.inf
    futile_rounds: int = 0
    next_round_at: float = 0.0

    @property
    def is_moving(self) -> bool:
        """True while rounds of moves make progress."""
        return self.least_excess < math.inf and self.futile_rounds < FUTILE_ROUNDS


@dataclass(frozen=True, slots=True)
class _Usage:
    """One replica's use of a resource. The `movable` part goes with its clients, and the `fixed` part stays.

    `pinned` is the part of `fixed` that clients cause, and `heaviest` the largest connection's part of `movable`.
    """

    pod: str
    load: Load
    capacity: float
    fixed: float
    movable: float
    heaviest: float = 0.0
    pinned: float = 0.0

    @property
    def level(self) -> float:
        return (self.fixed + self.movable) / self.capacity

    def share_of(self, amount: float) -> float:
        """Returns an amount as a share of the clients' whole use, which is the unit of a `MoveRequest`."""
        return amount / (self.movable + self.pinned) if self.movable else 0.0

    def excess_over(self, level: float) -> float:
        return max(0.0, min(self.movable, (self.level - level) * self.capacity))


@dataclass(frozen=True)
class _Comparison:
    """The use of one resource by the replicas that the same clients can reach."""

    usages: Sequence[_Usage]
    is_by_count: bool
    busy_level: float

    @cached_property
    def lowest_level(self) -> float:
        return min(usage.level for usage in self.usages)

    @cached_property
    def even_level(self) -> float:
        """The level after a perfect move. A replica whose fixed load is above it, such as a leader, gets no clients."""
        movable = sum(usage.movable for usage in self.usages)
        ordered = sorted(self.usages, key=lambda usage: usage.fixed / usage.capacity)
        return min(
            (movable + sum(usage.fixed for usage in ordered[:count])) / sum(usage.capacity for usage in ordered[:count])
            for count in range(1, len(ordered) + 1)
        )

    def gap_of(self, usage: _Usage) -> float:
        return (usage.level - self.lowest_level) * usage.capacity

    def find_busiest(self, *, is_moving: bool) -> _Usage | None:
        """Returns the busiest replica that should move clients, or None. Begun moves go on at lower thresholds."""

        def should_move(usage: _Usage) -> bool:
            gap = self.gap_of(usage)
            is_busy = usage.level > max(self.even_level, self.busy_level / 2 if is_moving else self.busy_level)
            is_gap_large = gap >= (END_GAP if is_moving else START_GAP) * usage.movable
            too_heavy = usage.heaviest if usage.heaviest > MAX_GAP_SHARE * gap else 0.0
            min_relief = (MIN_GAP_BEHIND if usage.load.was_behind else MIN_GAP) * usage.capacity
            is_worthwhile = min(gap, usage.movable - too_heavy) >= min_relief
            mean_connection_fits = usage.movable <= MAX_GAP_SHARE * gap * usage.load.latest.connections
            return is_busy and is_gap_large and is_worthwhile and mean_connection_fits

        return max(filter(should_move, self.usages), key=lambda usage: usage.level, default=None)


def plan(
    observation: Observation, policy: Policy, state: Balance, *, now: float
) -> tuple[dict[str, MoveRequest], Balance]:
    """Returns the requests to send by pod, and the state for the next sync."""
    if not policy.moves_clients:
        return {}, Balance()
    history = extend_history(state.history, observation)
    latest = list(_compare(observation, policy, measure_ready(history, observation, periods=1)))
    ready = {pod.name: pod for pod in observation.ready}
    groups = frozenset(map(frozenset, group_by_zone(observation, ready).values()))
    if groups != state.groups:
        state = Balance(next_round_at=state.next_round_at if state.is_moving else 0.0)
    is_busy = any(usage.level >= each.busy_level for each in latest for usage in each.usages)
    state = replace(state, history=history, groups=groups, is_busy=is_busy)
    if now < state.next_round_at:
        return {}, state

    moves: dict[str, MoveRequest] = {}
    excess = 0.0
    window = _compare(observation, policy, measure_ready(history, observation))
    for over_window, at_present in zip(window, latest, strict=True):
        busiest = at_present.find_busiest(is_moving=state.is_moving)
        is_lasting = state.is_moving or over_window.find_busiest(is_moving=False) is not None
        if busiest is not None and is_lasting and not any(usage.pod in moves for usage in at_present.usages):
            moves |= _plan_round(at_present, busiest)
            excess += sum(usage.excess_over(at_present.even_level) / usage.capacity for usage in at_present.usages)
    if not moves:
        return {}, Balance(history, groups, is_busy)
    return moves, _count_round(state, excess, now=now)


def _count_round(state: Balance, excess: float, *, now: float) -> Balance:
    if excess < (1 - (MIN_PROGRESS if state.is_moving else MIN_PROGRESS_AFTER_PAUSE)) * state.least_excess:
        return replace(state, least_excess=excess, futile_rounds=0, next_round_at=now + ROUND_SECONDS)
    futile_rounds, pause_seconds = state.futile_rounds + 1, ROUND_SECONDS
    if futile_rounds >= FUTILE_ROUNDS:
        pause_seconds = min(MAX_PAUSE_SECONDS, FIRST_PAUSE_SECONDS * (1 + futile_rounds - FUTILE_ROUNDS) ** 2)
    return replace(state, futile_rounds=futile_rounds, next_round_at=now + pause_seconds)


def _compare(observation: Observation, policy: Policy, loads: Mapping[str, Load]) -> Iterator[_Comparison]:
    """Yields the use of the CPU, and then of the room for connections, for each group of replicas."""
    leaders = {pod.name for pod in observation.pods if pod.is_leader}
    for group in group_by_zone(observation, loads).values():
        # All replicas apply the same records, so a difference there is noise, or a replica that catches up.
        record_cpu = median_low(load.record_cpu for load in group.values())
        least_lag_seconds = min(load.lag_seconds for load in group.values())
        cpu, occupancy = [], []
        for pod, load in group.items():
            leading_cpu = load.write_cpu if pod in leaders else 0.0
            clients = load.serve_cpu + load.write_cpu - leading_cpu
            pinned, heaviest = clients * load.latest.pinned_share, clients * load.latest.heaviest_share
            movable, fixed = clients - pinned, record_cpu + leading_cpu + pinned
            heaviest = min(movable, heaviest) if heaviest > pinned else 0.0  # otherwise it may be a pinned connection
            if load.lag_seconds > least_lag_seconds + policy.target_lag_seconds:
                fixed = max(fixed, policy.read_utilization * load.cpu - movable)  # it has no room for more clients
            cpu.append(_Usage(pod, load, load.cpu, fixed, movable, heaviest, pinned))
            occupancy.append(_Usage(pod, load, capacity=1.0, fixed=0.0, movable=load.latest.occupancy))
        yield _Comparison(cpu, is_by_count=False, busy_level=BUSY_TARGET_SHARE * policy.read_utilization)
        yield _Comparison(occupancy, is_by_count=True, busy_level=BUSY_OCCUPANCY)


def _plan_round(comparison: _Comparison, busiest: _Usage) -> dict[str, MoveRequest]:
    """Returns a request for each replica but the receivers, which are clearly below the even level."""
    even_level = comparison.even_level
    receiving_level = even_level - (even_level - comparison.lowest_level) / 3
    receivers = [usage for usage in comparison.usages if usage.level <= receiving_level]
    senders = [usage for usage in comparison.usages if usage.level > receiving_level and usage.load.latest.connections]
    amounts = {usage.pod: usage.excess_over(even_level) for usage in senders}
    # With few connections on many replicas, each excess is less than a connection. One of them must move anyway.
    amounts[busiest.pod] = max(amounts[busiest.pod], min(busiest.heaviest, comparison.gap_of(busiest) / 2))
    shares = {usage.pod: usage.share_of(amounts[usage.pod]) for usage in senders}

    handshakes = HANDSHAKES_PER_CPU * sum(usage.load.cpu for usage in receivers)
    free_connections = sum(_count_free_connections(usage.load, senders) for usage in receivers)
    limit = math.ceil(min(handshakes, free_connections) / sum(share > 0 for share in shares.values()))
    moved = sum(min(limit, shares[usage.pod] * usage.load.latest.connections) for usage in senders)
    # A sender gets as many of the moved clients as a receiver, on average. Twice that leaves room for bad luck.
    bounces = math.ceil(2 * (moved + 1) / len(receivers))
    return {
        usage.pod: MoveRequest(
            shares[usage.pod],
            comparison.is_by_count,
            max_share=min(1.0, usage.share_of(MAX_GAP_SHARE * comparison.gap_of(usage))),
            limit=limit,
            bounces=bounces,
        )
        for usage in senders
        if limit
    }


def _count_free_connections(load: Load, senders: Sequence[_Usage]) -> float:
    """Returns about how many more connections the replica accepts. A moved client must not be refused."""
    used = load.latest.occupancy
    if load.latest.user_occupancy + sum(each.load.latest.user_occupancy for each in senders) > 1:
        used = max(used, load.latest.user_occupancy)  # one user's connections may not all fit here
    return max(0, math.floor(load.latest.connections * (MAX_OCCUPANCY / used - 1))) if used else math.inf
