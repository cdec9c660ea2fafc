"""The simulated autoscalers: the operator's real rules, and models of the HPA and KEDA.

Source: Kubernetes, "Horizontal Pod Autoscaling" (algorithm, tolerance, stabilisation, default policies, pods that are
not ready); KEDA, "Apache Kafka" scaler (lag of a group, summed over partitions) and HPA `AverageValue`. KEDA is given
`allowIdleConsumers`, without which it would never go beyond the topic's one partition.
"""

import json
import math
from typing import Protocol

from sharedlogkv_operator.core.autoscaler.balancer import Balance, plan
from sharedlogkv_operator.core.autoscaler.decision import Rule
from sharedlogkv_operator.core.autoscaler.model import Estimates
from sharedlogkv_operator.core.autoscaler.observation import MeasuredStart, Observation, PodObservation, Sample
from sharedlogkv_operator.core.autoscaler.policy import Policy
from sharedlogkv_operator.core.autoscaler.rules import decide
from sharedlogkv_operator.core.autoscaler.state import State, dump_state
from sharedlogkv_operator.core.children.scaling import restore_state
from tests.autoscaler.world import RECORD_BYTES, Replica, World

MIN_REPLICAS = 2
MAX_REPLICAS = 20
TARGET_LAG_SECONDS = 5.0
USUAL_APPENDS = 2_000.0
"""The append rate used to convert the target lag into KEDA's threshold in records."""
SYNC_SECONDS = 5
HPA_SYNC_SECONDS = 15
EPOCH = 1_000_000.0
RESTART_SECONDS = 630


class Scaler(Protocol):
    """An autoscaler, called once per simulated second."""

    def tick(self, world: World, *, metrics_missing: bool) -> None:
        """May scale the world. `metrics_missing` is True during an outage of the metrics."""
        ...


def observe(world: World, *, metrics_missing: bool) -> Observation:
    """Returns the world as the operator sees it."""
    pods = tuple(_observe_pod(replica, world, metrics_missing=metrics_missing) for replica in world.replicas)
    has_donor = bool(world.serving) and not metrics_missing
    return Observation(len(pods), pods, has_donor, world.service.prefers_zone, world.is_moving)


def _observe_pod(replica: Replica, world: World, *, metrics_missing: bool) -> PodObservation:
    has_started = replica.serves or replica.target is not None
    sample = Sample(
        uptime_seconds=float(world.second - replica.created),
        position=int(replica.position),
        end=int(world.end),
        lag_seconds=replica.lag_seconds,
        apply_cpu_seconds=replica.apply_cpu,
        applied_records=int(replica.applied),
        applied_bytes=int(replica.applied * RECORD_BYTES),
        serve_cpu_seconds=replica.serve_cpu,
        served_requests=int(replica.served),
        shed_requests=int(replica.shed),
        cpu_limit=1.0,
        write_cpu_seconds=replica.write_cpu,
        cpu_wait_seconds=replica.cpu_wait,
        connections=len(replica.connections),
        refused_connections=replica.refused,
        occupancy=len(replica.connections) / world.clients.limit,
        heaviest_share=max(replica.list_shares().values(), default=0.0),
        pinned_share=sum(share for client, share in replica.list_shares().items() if client < world.clients.pinned),
        unresumable_streams=sum(client < world.clients.pinned for client in replica.connections),
    )
    start = MeasuredStart(replica.is_from_peer, replica.start_seconds)
    return PodObservation(
        name=replica.name,
        is_ready=replica.serves,
        age_seconds=world.second - replica.created,
        is_leader=replica is world.leader,
        sample=None if metrics_missing or not has_started else sample,
        start=start if replica.serves and not metrics_missing else None,
        is_first_run=has_started,
        node=replica.name,
        zone=replica.zone,
    )


class Balancer:
    """The operator's balancer, which moves the clients for every autoscaler."""

    def __init__(self, policy: Policy) -> None:
        self._policy = policy
        self._state = Balance()

    def tick(self, world: World, *, metrics_missing: bool) -> None:
        """May move clients."""
        if world.second % SYNC_SECONDS == 0:
            observation = observe(world, metrics_missing=metrics_missing)
            moves, self._state = plan(observation, self._policy, self._state, now=EPOCH + world.second)
            world.is_moving = self._state.is_moving
            if moves:
                world.service.move(world.serving, moves)


class Ours:
    """The operator's rules, evaluated once per sync period.

    Attributes:
        rules: the number of decisions by each rule.
        estimates: the averaged load after each evaluation.
        state: the autoscaler's state.
    """

    def __init__(self, policy: Policy | None = None) -> None:
        self.policy = policy or Policy(min_replicas=MIN_REPLICAS, max_replicas=MAX_REPLICAS)
        self.state = State()
        self.rules: dict[Rule, int] = {}
        self.estimates: list[Estimates] = []

    def tick(self, world: World, *, metrics_missing: bool) -> None:
        """See `Scaler`."""
        if world.second % SYNC_SECONDS:
            return
        observation = observe(world, metrics_missing=metrics_missing)
        decision = decide(observation, self.policy, self.state, now=EPOCH + world.second)
        self.rules[decision.rule] = self.rules.get(decision.rule, 0) + 1
        self.state = decision.state
        world.service.prefers_zone = not decision.state.is_cross_zone
        self.estimates.append(decision.state.estimates)
        if decision.desired != len(world.replicas):
            world.scale(decision.desired, decision.removal_order)


class Restarted(Ours):
    """The same rules in an operator that restarts every `RESTART_SECONDS` and keeps only the saved state."""

    def tick(self, world: World, *, metrics_missing: bool) -> None:
        """See `Scaler`."""
        if world.second % RESTART_SECONDS == RESTART_SECONDS - 1:
            saved = {"memory": dump_state(self.state), "crossZone": self.state.is_cross_zone}
            self.state = restore_state(json.loads(json.dumps(saved)))
        super().tick(world, metrics_missing=metrics_missing)


class Hpa:
    """The control loop of a HorizontalPodAutoscaler. Subclasses supply the metric."""

    def __init__(self) -> None:
        self._recommendations: list[tuple[int, int]] = []

    def tick(self, world: World, *, metrics_missing: bool) -> None:
        """See `Scaler`."""
        if world.second % HPA_SYNC_SECONDS or metrics_missing:
            return
        current = len(world.replicas)
        wanted = self.recommend(world, current)
        self._recommendations = [entry for entry in self._recommendations if entry[0] > world.second - 300]
        self._recommendations.append((world.second, wanted))
        up = min(wanted, max(2 * current, current + 4))
        down = max(count for _, count in self._recommendations)
        desired = up if wanted > current else min(current, down)
        world.scale(max(MIN_REPLICAS, min(desired, MAX_REPLICAS)))

    def recommend(self, world: World, current: int) -> int:
        """Returns the count that the metric recommends, before stabilization and limits."""
        raise NotImplementedError


class SumLag(Hpa):
    """KEDA's Kafka trigger: the total lag of all replicas divided by a threshold."""

    def recommend(self, world: World, current: int) -> int:
        """See `Hpa`. A starting replica has committed no offset, so all that it must load counts as lag."""
        lag = sum(r.replay if not r.serves else world.end - r.position for r in world.replicas)
        threshold = USUAL_APPENDS * TARGET_LAG_SECONDS
        return _apply_tolerance(lag / (threshold * current), current)


class MaxLag(Hpa):
    """A `Value` target on the greatest lag in seconds."""

    def recommend(self, world: World, current: int) -> int:
        """See `Hpa`."""
        lag = max((r.lag_seconds for r in world.serving), default=0.0)
        return _apply_tolerance(lag / TARGET_LAG_SECONDS, max(1, len(world.serving)), current=current)


class Cpu(Hpa):
    """A `Utilization` target of 70 % of the CPU."""

    def __init__(self) -> None:
        super().__init__()
        self._seen: dict[str, tuple[int, float]] = {}

    def recommend(self, world: World, current: int) -> int:
        """See `Hpa`. Pods that are not ready count as idle for a scale-up, and are ignored for a scale-down."""
        usage = {}
        for replica in world.replicas:
            total = replica.apply_cpu + replica.serve_cpu + replica.write_cpu
            seen = self._seen.get(replica.name)
            if seen is not None and replica.serves and world.second > seen[0] and total >= seen[1]:
                usage[replica.name] = (total - seen[1]) / (world.second - seen[0])
            self._seen[replica.name] = (world.second, total)
        if not usage:
            return current
        ratio = sum(usage.values()) / len(usage) / 0.7
        if ratio > 1.1 and len(usage) < len(world.replicas):
            ratio = max(1.0, sum(usage.values()) / len(world.replicas) / 0.7)
            return current if ratio <= 1.1 else math.ceil(ratio * len(world.replicas))
        return _apply_tolerance(ratio, len(usage), current=current)


def _apply_tolerance(ratio: float, replicas: int, *, current: int | None = None) -> int:
    """Returns the HPA's recommendation for the ratio of a metric to its target."""
    current = replicas if current is None else current
    return current if abs(ratio - 1) <= 0.1 else math.ceil(replicas * ratio)
