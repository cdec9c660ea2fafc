"""The input of the rules: one observation together with the policy and the updated state."""

from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import cached_property
from statistics import median_low

from sharedlogkv_operator.core.autoscaler import model
from sharedlogkv_operator.core.autoscaler.model import Estimates
from sharedlogkv_operator.core.autoscaler.observation import (
    Load,
    Observation,
    PodObservation,
    extend_history,
    group_by_zone,
    measure_ready,
)
from sharedlogkv_operator.core.autoscaler.policy import Policy
from sharedlogkv_operator.core.autoscaler.start_time import find_wait_seconds
from sharedlogkv_operator.core.autoscaler.state import State

TOLERANCE = 0.1
"""A load counts as too much from 10 % above the target, as for a HorizontalPodAutoscaler."""
IDLE_SHARE = 0.5
"""A replica is idle if it has this share of a new replica's room left."""
MOVE_SECONDS = 45.0
"""Clients count as stuck if the load stays uneven for this time, unless the balancer still makes progress."""


@dataclass(frozen=True)
class Snapshot:
    """Everything that a rule needs to decide.

    Attributes:
        observation: the current pods and samples.
        policy: the store's autoscaling settings.
        state: the state, updated with this observation.
        loads: the recent load of each ready pod that has at least two samples.
        last_period: the load of the same pods in the last period alone.
        now: seconds since the epoch.
    """

    observation: Observation
    policy: Policy
    state: State
    loads: dict[str, Load]
    last_period: dict[str, Load]
    now: float

    @property
    def replicas(self) -> int:
        """The Deployment's current `spec.replicas`."""
        return self.observation.replicas

    @property
    def estimates(self) -> Estimates:
        """The averaged load."""
        return self.state.estimates

    @property
    def followers(self) -> list[Load]:
        """The loads without the leader's, unless it is the only one. A leader does not lag behind its own writes."""
        leaders = {pod.name for pod in self.observation.pods if pod.is_leader}
        return [load for name, load in self.loads.items() if name not in leaders or len(self.loads) == 1]

    @property
    def lag_seconds(self) -> float:
        """The store's lag, or 0 without loads. It is the low median, so a single slow replica cannot raise it."""
        return median_low(load.lag_seconds for load in self.followers) if self.loads else 0.0

    @property
    def is_lagging(self) -> bool:
        """True if the store's lag is above the target."""
        return self.lag_seconds > self.policy.target_lag_seconds

    @property
    def observed_seconds(self) -> float:
        """The time since the first evaluation."""
        return self.now - self.state.observed_since

    def is_majority(self, pods: Collection[str]) -> bool:
        """Returns True if these pods are most of the measured replicas. Half of them is enough if all replicas lag."""
        all_lag = all(load.lag_seconds > self.policy.target_lag_seconds for load in self.loads.values())
        return 2 * len(pods) >= len(self.loads) if all_lag else 2 * len(pods) > len(self.loads)

    def group_by_reach(self) -> dict[str, dict[str, Load]]:
        """Returns the latest loads by the zone whose clients they serve. A change of the routing counts at once."""
        return {"": self.last_period} if self.state.is_cross_zone else group_by_zone(self.observation, self.last_period)

    @cached_property
    def idle_neighbours(self) -> dict[str, str]:
        """Maps each idle replica to an overloaded replica whose clients could use it."""
        neighbours = {}
        for loads in self.group_by_reach().values():
            free = {name: self.estimates.free_share_of(load) for name, load in loads.items()}
            if overloaded := [name for name in loads if self._is_overloaded(name)]:
                idle = [name for name, load in loads.items() if free[name] > IDLE_SHARE and not load.is_full]
                neighbours.update({name: overloaded[0] for name in idle if name not in overloaded})
        return neighbours

    def _is_overloaded(self, name: str) -> bool:
        """An overload begins with one period above the tolerance. It ends with a whole window below the target."""
        free_share_of = self.estimates.free_share_of
        is_lasting = self.state.uneven_since is not None and not self.observation.is_moving
        return free_share_of(self.last_period[name]) < -TOLERANCE or (
            is_lasting and free_share_of(self.loads[name]) < 0
        )

    @property
    def are_clients_stuck(self) -> bool:
        """True if the clients of an overloaded replica do not move to an idle one."""
        since = self.state.uneven_since
        return since is not None and self.now - since >= MOVE_SECONDS and not self.observation.is_moving

    @property
    def boot_limit_seconds(self) -> float:
        """The longest time that the autoscaler waits for a new pod to become Ready."""
        return find_wait_seconds(self.observation)

    @property
    def booting(self) -> tuple[PodObservation, ...]:
        """The new pods that are not Ready yet."""
        unready = (pod for pod in self.observation.pods if not pod.is_ready)
        return tuple(pod for pod in unready if pod.age_seconds < self.boot_limit_seconds)

    @property
    def is_booting(self) -> bool:
        """True while new pods are not Ready yet, or not created yet."""
        lacks_pods = len(self.observation.pods) < self.replicas
        return bool(self.booting) or (lacks_pods and self.now - self.state.scaled_at < self.boot_limit_seconds)


def take_snapshot(observation: Observation, policy: Policy, state: State, *, now: float) -> Snapshot:
    """Returns the snapshot of an observation, with updated history and estimates."""
    history = extend_history(state.history, observation)
    last_period = measure_ready(history, observation, periods=1)
    estimates = model.update(
        state.estimates,
        tuple(last_period.values()),
        silent=observation.silent,
        utilization=policy.read_utilization,
        now=now,
    )
    state = replace(state, history=history, estimates=estimates, observed_since=state.observed_since or now)
    snapshot = Snapshot(observation, policy, state, measure_ready(history, observation), last_period, now)
    uneven_since = (state.uneven_since or now) if snapshot.idle_neighbours else None
    return replace(snapshot, state=replace(state, uneven_since=uneven_since))
