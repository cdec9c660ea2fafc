"""The autoscaler's control loop: one task that syncs all registered stores every few seconds.

A sync reads the load of every replica, and moves clients. For an autoscaled store, it also decides, scales the
Deployment, publishes a report, and queues a pass, which writes the status. The loop is not a kopf timer, because timers
put a finalizer on every resource.

The count is written before the status. After a crash in between, the change is missing from `status.scaling`. The next
operator starts with a warm-up and continues from the current count.
"""

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final

from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.autoscaler import balancer
from sharedlogkv_operator.core.autoscaler.decision import Decision
from sharedlogkv_operator.core.autoscaler.rules import WARM_UP_SECONDS, decide, decide_manual
from sharedlogkv_operator.core.autoscaler.state import State
from sharedlogkv_operator.core.children.adoption import is_owned
from sharedlogkv_operator.core.children.scaling import (
    ScalingRegistry,
    ScalingReport,
    autoscaler_owns_replicas,
    build_ignored_scale_event,
    build_pause_report,
    build_refusal_report,
    build_scaling_report,
    derive_scaling_events,
    differs_beyond_messages,
    is_scale_requested,
    parse_scaling,
    read_replicas,
    restore_state,
)
from sharedlogkv_operator.core.errors import KubeRefused, OperatorError, ReplicaUnreachable
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.pods import DELETION_COST, PodView
from sharedlogkv_operator.core.model.resource import Resource, parse_resource
from sharedlogkv_operator.core.topic.last_copy import find_hold
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.manager.load_observer import LoadObserver, ObservedStore
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_operator.reconcile.dry_run import find_pause
from sharedlogkv_operator.reconcile.report import Reporter

SYNC_SECONDS: Final = 5.0
QUIET_SYNC_SECONDS: Final = 30.0
"""The period for a store that is not autoscaled, while none of its replicas is busy."""
RECENT_SECONDS: Final = 20.0
"""A quiet sync reuses the replicas' statuses from the store's last check, if they are at most this old."""
SYNC_TIMEOUT_SECONDS: Final = 30.0
"""The deadline of one sync. Each request in it has a shorter deadline."""
REFRESH_SECONDS: Final = 60.0
"""A report that differs only in its messages is published at most once in this time."""
REMOVE_FIRST_COST: Final = "-1000"


@dataclass(slots=True)
class _TrackedStore:
    """The loop's data about one store.

    Attributes:
        uid: the store's uid.
        state: the state of the last decision.
        observer: reads its load.
        balance: the state of the balancer.
        observed_at: the time of the last observation, in seconds since the epoch.
        published: the last published report, if any.
        published_at: its time, in seconds since the epoch.
    """

    uid: str
    state: State
    observer: LoadObserver
    balance: balancer.Balance = field(default_factory=balancer.Balance)
    observed_at: float = 0.0
    published: ScalingReport | None = None
    published_at: float = 0.0


class AutoscalingLoop:
    """Scales the Deployments of the registered stores, and moves their clients."""

    def __init__(
        self,
        kube: KubeClient,
        replica_client: ReplicaClient,
        *,
        registry: ScalingRegistry,
        reporter: Reporter,
        metrics: Metrics,
        enqueue: Callable[[str], None],
        now: Callable[[], datetime],
        find_recent_statuses: Callable[[str, float], Mapping[str, ReplicaStatus] | None] = lambda key, seconds: None,
    ) -> None:
        """Creates the loop. `run` starts it.

        Args:
            kube: the API server.
            replica_client: reads the replicas' load.
            registry: lists the stores and receives their reports.
            reporter: posts events.
            metrics: counts syncs and scalings.
            enqueue: queues a pass for a store.
            now: returns the time, with a time zone.
            find_recent_statuses: returns a store's statuses if they are at most the given seconds old, or None.
        """
        self._kube = kube
        self._replica_client = replica_client
        self._registry = registry
        self._reporter = reporter
        self._metrics = metrics
        self._enqueue = enqueue
        self._now = now
        self._find_recent_statuses = find_recent_statuses
        self._stores: dict[str, _TrackedStore] = {}
        self._ticked_at = time.monotonic()

    @property
    def tick_age_seconds(self) -> float:
        """The time since the last round started, or since the loop was created."""
        return time.monotonic() - self._ticked_at

    async def run(self) -> None:
        """Syncs all stores periodically until cancelled."""
        while True:
            self._ticked_at = time.monotonic()
            await self.sync_all()
            await asyncio.sleep(max(0.0, SYNC_SECONDS - (time.monotonic() - self._ticked_at)))

    async def sync_all(self) -> None:
        """Syncs all stores concurrently. Never raises."""
        keys = self._registry.keys
        self._stores = {key: tracked for key, tracked in self._stores.items() if key in keys}
        async with asyncio.TaskGroup() as group:
            for key in keys:
                group.create_task(self._try_sync(key))
                await asyncio.sleep(0)  # A thousand syncs in one turn of the event loop would hold up the passes.

    async def _try_sync(self, key: str) -> None:
        """Syncs one store and logs any failure. The next round tries again."""
        try:
            async with asyncio.timeout(SYNC_TIMEOUT_SECONDS):
                await self.sync(key)
        except (OperatorError, TimeoutError) as error:
            self._metrics.scaling_failures.inc()
            log.warning("autoscaling failed", resource=key, error=str(error) or type(error).__name__)
        except Exception as error:  # noqa: BLE001 -- the supervising loop: a bug in one sync must not end the others
            self._metrics.scaling_failures.inc()
            log.exception("autoscaling failed unexpectedly", error, resource=key)
        else:
            self._metrics.scaling_syncs.inc()

    async def sync(self, key: str) -> None:
        """Evaluates the store `key` once and applies the decision.

        Raises:
            OperatorError: a request to the API server failed.
        """
        namespace, _, name = key.partition("/")
        known = self._stores.get(key)
        is_busy = known is not None and (known.balance.is_busy or known.balance.is_moving)
        is_quiet = not (is_busy or self._registry.is_autoscaled(key))
        if is_quiet and known is not None and self._now().timestamp() - known.observed_at < QUIET_SYNC_SECONDS:
            return
        body = await self._kube.get_resource(namespace, name)
        resource = None if body is None else parse_resource(body)
        if body is None or resource is None or not _needs_sync(resource):
            self._registry.forget(key)
            return
        if find_pause(resource) is not None or find_hold(resource) is not None:
            self._stores.pop(key, None)
            return
        tracked = self._track(resource)
        if not resource.spec.is_autoscaled:
            tracked.state, tracked.published = State(), None
        deployment = await self._kube.get_child("Deployment", namespace, name)
        replicas = None if deployment is None else read_replicas(deployment)
        if deployment is None or replicas is None or not is_owned(deployment, resource.identity):
            return
        tracked.observed_at = self._now().timestamp()
        recent = self._find_recent_statuses(key, RECENT_SECONDS) if is_quiet else None
        observed = await tracked.observer.observe(resource, replicas=replicas, statuses=recent)
        if observed.has_last_copy:
            self._enqueue(key)  # No pass has noticed it yet.
            return
        await self._move_clients(resource, tracked, observed)
        if resource.spec.is_autoscaled and (decision := self._decide(resource, tracked, observed)) is not None:
            is_applied = decision.desired == replicas and autoscaler_owns_replicas(deployment)
            if is_applied or await self._apply(resource, tracked, observed, decision):
                await self._report(resource, tracked, decision, replicas=replicas)

    async def _move_clients(self, resource: Resource, tracked: _TrackedStore, observed: ObservedStore) -> None:
        """Sends the balancer's requests. A lost one is only logged, because the next round measures again."""
        samples = filter(None, (pod.sample for pod in observed.observation.pods))
        if resource.spec.etcd.enabled and any(sample.unresumable_streams is None for sample in samples):
            return  # A move at a replica of 0.4.0 would end etcd's watches.
        key, policy, now = resource.identity.key, resource.spec.scaling_policy, self._now().timestamp()
        moves, tracked.balance = balancer.plan(observed.observation, policy, tracked.balance, now=now)

        async def send(pod: PodView) -> None:
            assert pod.ip is not None, "the replica has reported its load"
            assert observed.login is not None, "the replica has reported its load"
            try:
                await self._replica_client.move_clients(pod.ip, observed.login, moves[pod.name])
            except ReplicaUnreachable as error:
                log.warning("a replica did not move its clients", resource=key, pod=pod.name, error=str(error))

        if moves:
            log.info("moving clients", resource=key, shares={pod: round(move.share, 2) for pod, move in moves.items()})
            await asyncio.gather(*(send(pod) for pod in observed.pods if pod.name in moves))

    def _decide(self, resource: Resource, tracked: _TrackedStore, observed: ObservedStore) -> Decision | None:
        """Returns the decision. While scaling is paused and nobody scales by hand, reports this and returns None."""
        spec, now = resource.spec, self._now().timestamp()
        observation = replace(observed.observation, is_moving=tracked.balance.is_moving)
        if resource.annotations.get(constants.PAUSE_SCALING_ANNOTATION) != "true":
            return decide(observation, spec.scaling_policy, tracked.state, now=now)
        previous = self._previous(tracked, resource.raw)
        tracked.state = restore_state(previous)
        if is_scale_requested(spec, previous):
            return decide_manual(observation, spec.scaling_policy, tracked.state, replicas=spec.replicas, now=now)
        report = build_pause_report(previous, replicas=observation.replicas, spec_replicas=spec.replicas)
        self._publish(resource.identity.key, tracked, report)
        return None

    async def _apply(
        self, resource: Resource, tracked: _TrackedStore, observed: ObservedStore, decision: Decision
    ) -> bool:
        """Writes the decided count. Returns False if the store has changed, so that the next sync must decide again."""
        replicas = observed.observation.replicas
        deployment = await self._read_deployment_if_unchanged(resource, replicas=replicas)
        if deployment is None:
            return False
        try:
            await self._scale(resource, deployment, pods=observed.pods, decision=decision, replicas=replicas)
        except KubeRefused as error:
            report = build_refusal_report(decision.desired, str(error), self._previous(tracked, resource.raw))
            self._publish(resource.identity.key, tracked, report)
            raise
        return True

    async def _report(self, resource: Resource, tracked: _TrackedStore, decision: Decision, *, replicas: int) -> None:
        """Keeps the state of an applied decision, publishes its report, and posts its events."""
        spec, now, previous = resource.spec, self._now(), self._previous(tracked, resource.raw)
        tracked.state, is_requested = decision.state, is_scale_requested(spec, previous)
        is_warming_up = now.timestamp() - decision.state.observed_since < WARM_UP_SECONDS
        is_inherited = tracked.published is None and "specReplicas" in previous
        if is_warming_up and is_inherited and decision.desired == replicas and not is_requested:
            return  # keep the previous operator's report during the warm-up
        events = derive_scaling_events(decision, tracked.published, replicas=replicas)
        if is_requested and spec.replicas != decision.desired:
            events += (build_ignored_scale_event(spec_replicas=spec.replicas, desired=decision.desired),)
        scaling = build_scaling_report(decision, previous, replicas=replicas, spec_replicas=spec.replicas, now=now)
        if self._publish(resource.identity.key, tracked, scaling):
            await self._reporter.post(resource.identity, events)

    def _track(self, resource: Resource) -> _TrackedStore:
        """Returns the loop's data about the store. After a restart, it is loaded from the status."""
        key = resource.identity.key
        tracked = self._stores.get(key)
        if tracked is None or tracked.uid != resource.identity.uid:
            state = restore_state(parse_scaling(resource.raw))
            observer = LoadObserver(self._kube, self._replica_client, now=self._now)
            tracked = self._stores[key] = _TrackedStore(resource.identity.uid, state, observer)
        return tracked

    def _previous(self, tracked: _TrackedStore, body: JsonObject) -> JsonObject:
        """Returns the last published `status.scaling`, which a pass may not have written yet."""
        published = tracked.published
        return published.status if published is not None and published.status is not None else parse_scaling(body)

    async def _read_deployment_if_unchanged(self, resource: Resource, *, replicas: int) -> JsonObject | None:
        """Returns the live Deployment, or None if the store or the replica count changed since the sync began.

        A sync starts from cached objects and waits for the replicas, so a user may have suspended or paused the store
        meanwhile. The Deployment is read first. If a pass suspends the store after this check, it changes the
        Deployment's resourceVersion, and the API server rejects our write.
        """
        old = resource.identity
        deployment = await self._kube.get_child("Deployment", old.namespace, old.name, fresh=True)
        body = await self._kube.get_resource(old.namespace, old.name, fresh=True)
        if deployment is None or body is None or read_replicas(deployment) != replicas:
            return None
        latest = parse_resource(body)
        new = latest.identity
        is_unchanged = (new.uid, new.generation, new.annotations) == (old.uid, old.generation, old.annotations)
        return deployment if is_unchanged and find_hold(latest) is None else None

    async def _scale(
        self,
        resource: Resource,
        deployment: JsonObject,
        *,
        pods: Sequence[PodView],
        decision: Decision,
        replicas: int,
    ) -> None:
        """Writes the replica count.

        First gives the pods to remove a low deletion cost, so the ReplicaSet picks them.
        """
        namespace = resource.identity.namespace
        to_remove = decision.removal_order[: max(0, replicas - decision.desired)]
        for pod in pods:
            if pod.name in to_remove and pod.deletion_cost != REMOVE_FIRST_COST:
                await self._kube.annotate_pod(namespace, pod.name, {DELETION_COST: REMOVE_FIRST_COST})
            elif pod.name not in to_remove and pod.deletion_cost == REMOVE_FIRST_COST:
                await self._kube.annotate_pod(namespace, pod.name, {DELETION_COST: None})
        await self._kube.scale_deployment(deployment, decision.desired)
        if decision.desired != replicas:
            self._metrics.scalings.labels(decision.rule.value).inc()

    def _publish(self, key: str, tracked: _TrackedStore, scaling: ScalingReport) -> bool:
        """Publishes a changed report and queues a pass. Returns True if more than its messages changed."""
        now = self._now().timestamp()
        is_new = differs_beyond_messages(scaling, tracked.published)
        if tracked.published is None or is_new or now - tracked.published_at >= REFRESH_SECONDS:
            tracked.published, tracked.published_at = scaling, now
        # Offer an unchanged report too: the registry drops it when the store is paused, however briefly.
        if self._registry.publish(key, tracked.published):
            self._enqueue(key)
        return is_new


def _needs_sync(resource: Resource) -> bool:
    return resource.spec.is_load_observed and resource.identity.deletion_time is None
