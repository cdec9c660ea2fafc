"""Reads the autoscaler's input: a store's pods, their zones and their load, and the routing of its Service."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from sharedlogkv.api.status import ReplicaStatus, find_leader
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.core.access.store_secrets import ReplicaLogin
from sharedlogkv_operator.core.autoscaler.observation import MeasuredStart, Observation, PodObservation, read_sample
from sharedlogkv_operator.core.children.manifests import build_selector_text
from sharedlogkv_operator.core.errors import KubeRefused, ReplicaUnreachable
from sharedlogkv_operator.core.model.pods import PodView, view_pods
from sharedlogkv_operator.core.model.resource import Identity, Resource
from sharedlogkv_operator.core.model.zones import parse_node_zones, prefers_zone
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.replicas import read_replica_login

MAX_PAUSE_SECONDS: Final = 600.0
"""Pauses between lists of EndpointSlices grow to this time while a node is missing there, or the list is refused."""


@dataclass(frozen=True, slots=True)
class ObservedStore:
    """An observation, with the pods and the credentials that are needed to act on it."""

    observation: Observation
    pods: Sequence[PodView]
    login: ReplicaLogin | None
    has_last_copy: bool


class LoadObserver:
    """Observes one store. It remembers the zones of the store's nodes."""

    def __init__(self, kube: KubeClient, replica_client: ReplicaClient, *, now: Callable[[], datetime]) -> None:
        self._kube = kube
        self._replica_client = replica_client
        self._now = now
        self._node_zones: dict[str, str] = {}
        self._listed_at = self._pause_seconds = 0.0

    async def observe(
        self, resource: Resource, *, replicas: int, statuses: Mapping[str, ReplicaStatus] | None = None
    ) -> ObservedStore:
        """Returns the store's pods and their samples. Without `statuses`, it asks the replicas concurrently."""
        identity = resource.identity
        listed = await self._kube.list_pods(identity.namespace, build_selector_text(identity))
        pods = await self._add_zones(identity, view_pods(listed, deployment_name=identity.name))
        service = await self._kube.get_child("Service", identity.namespace, identity.name)
        login = await read_replica_login(self._kube, identity)
        if statuses is None:
            answers = await asyncio.gather(*(self._read_status(pod, login) for pod in pods))
            statuses = {pod.name: status for pod, status in zip(pods, answers, strict=True) if status is not None}
        leader = find_leader(statuses)
        now = self._now()
        observed = tuple(
            _observe_pod(pod, statuses.get(pod.name), is_leader=leader is not None and pod.name == leader.name, now=now)
            for pod in pods
        )
        has_donor = resource.spec.starts_from_peers and any(status.matches_digest for status in statuses.values())
        observation = Observation(replicas, observed, has_donor, prefers_zone(service or {}))
        return ObservedStore(observation, pods, login, any(status.is_last_copy for status in statuses.values()))

    async def _add_zones(self, identity: Identity, pods: Sequence[PodView]) -> list[PodView]:
        """Returns the pods with their zones. Before Kubernetes 1.35, only the EndpointSlices name them."""
        is_unknown = any(pod.ip and pod.node and not pod.zone and pod.node not in self._node_zones for pod in pods)
        now = self._now().timestamp()
        if not is_unknown:
            self._pause_seconds = 0.0
        elif now - self._listed_at >= self._pause_seconds:
            self._listed_at, self._pause_seconds = now, min(MAX_PAUSE_SECONDS, 3 * self._pause_seconds + 1)
            try:
                slices = await self._kube.list_endpoint_slices(identity.namespace, identity.name)
                self._node_zones = parse_node_zones(slices)
            except KubeRefused as error:
                self._pause_seconds = MAX_PAUSE_SECONDS  # a hand-written role may lack this right
                log.warning("the zones of the replicas are unknown", resource=identity.key, error=str(error))
        return [replace(pod, zone=pod.zone or self._node_zones.get(pod.node, "")) for pod in pods]

    async def _read_status(self, pod: PodView, login: ReplicaLogin | None) -> ReplicaStatus | None:
        """Returns the replica's status, or None if it is unreachable."""
        if pod.ip is None or login is None:
            return None
        try:
            return await self._replica_client.read_status(pod.ip, login)
        except ReplicaUnreachable:
            return None


def _observe_pod(pod: PodView, status: ReplicaStatus | None, *, is_leader: bool, now: datetime) -> PodObservation:
    sample, start = (None, None) if status is None else (read_sample(status), status.start)
    measured = None
    if start is not None and start.is_done:
        # The time of the pod's condition `Ready` can't be used, because it changes with each failure of the probe.
        measured = MeasuredStart(start.is_from_peer, pod.launch_seconds + start.seconds)
    elif start is not None and start.is_from_peer:
        sample = None  # a replica before 0.4.0 books the rest of the snapshot as reads
    return PodObservation(
        name=pod.name,
        is_ready=pod.is_ready,
        age_seconds=(now - pod.created).total_seconds() if pod.created is not None else 0.0,
        is_leader=is_leader,
        sample=sample,
        start=measured,
        is_first_run=pod.ip is not None and not pod.has_restarted,
        node=pod.node,
        zone=pod.zone,
    )
