"""The step of a pass that observes the pods of a store, and asks its replicas for their status."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Final, TypeAlias

from msgspec import structs

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import Leader, ReplicaStatus
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.access.store_secrets import ReplicaLogin, parse_replica_login
from sharedlogkv_operator.core.children.adoption import is_owned_or_adoptable
from sharedlogkv_operator.core.children.manifests import (
    build_selector_text,
)
from sharedlogkv_operator.core.children.scaling import count_replicas
from sharedlogkv_operator.core.children.second_deployment import name_second_deployment
from sharedlogkv_operator.core.children.template_tracker import TemplateTracker
from sharedlogkv_operator.core.children.upgrade import read_image
from sharedlogkv_operator.core.children.write_mode import parse_template_mode
from sharedlogkv_operator.core.errors import KubeFailure, ReplicaUnreachable
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.leader import find_deletion_costs
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.pods import (
    DELETION_COST,
    PodView,
    find_address,
    list_ending_pods,
    read_encryption,
    read_template_variables,
    view_deployment,
    view_pods,
)
from sharedlogkv_operator.core.model.resource import Identity, Resource, SecretRole, WriteMode
from sharedlogkv_operator.core.model.service import find_service_problem
from sharedlogkv_operator.core.model.starts import REPLAYING, describe_progress
from sharedlogkv_operator.core.model.topic_owner import TopicOwner, find_topic_owner
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.children import name_owner

MAX_OWNER_LAG_SECONDS: Final = 5
"""A replica with a larger lag may have missed a take-over, for example because it can't reach Kafka."""

NO_RECIPIENT: Final = "no replica can be asked"

Command: TypeAlias = Callable[[str, ReplicaLogin], Awaitable[None]]
"""A command of `ReplicaClient`, which lacks only the address and the login."""


class ReplicaObserver:
    """Reads the state of a store's replicas, marks the leader's pod, and delivers the commands of other steps."""

    def __init__(self, kube: KubeClient, replica_client: ReplicaClient, *, now: Callable[[], datetime]) -> None:
        """Create the step. All stores share it."""
        self._kube = kube
        self._replica_client = replica_client
        self._now = now
        self._logins: dict[tuple[str, str], ReplicaLogin] = {}
        self._templates = TemplateTracker()

    async def check(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Add the state of the replicas to the outcome. They may serve although a child could not be applied.

        A second call in a pass asks them again only if the Deployment has changed.
        """
        binding = outcome.binding
        if binding is None:
            return outcome
        try:
            replicas = await self.observe(resource, earlier=outcome.replicas)
        except KubeFailure as error:
            return replace(outcome, problem=outcome.problem or Finding(Reason.KUBE_UNAVAILABLE, str(error)))
        if replicas is None or replicas is outcome.replicas:
            return replace(outcome, replicas=replicas, lacks_deployment=replicas is None)
        if replicas.leadership is not None:
            await self._mark_leader(resource.identity, replicas.pods, replicas.leadership.leader)
        if replicas.topic_owner is not None and replicas.topic_owner.is_ours:
            binding = structs.replace(binding, store_id=replicas.topic_owner.store_id)
        if any(warning.reason is Reason.BEGINNING_LOST for warning in replicas.warnings):
            binding = structs.replace(binding, beginning_lost=True)  # the operator may be unable to ask Kafka
        return replace(outcome, replicas=replicas, binding=binding, lacks_deployment=False)

    async def observe(
        self, resource: Resource, *, earlier: Replicas | None = None, is_second: bool = False
    ) -> Replicas | None:
        """Return the state of the replicas, or None if the store has no Deployment.

        This returns `earlier` if the Deployment and the state of the Service have not changed since. The pods include
        those that a move has started for the bound topic. With `is_second`, only these and their Deployment count.

        Raises:
            KubeUnavailable, KubeRefused: the pods can't be listed.
        """
        identity, topic_id = resource.identity, resource.binding.id if resource.binding else ""
        second = name_second_deployment(identity, topic_id)
        deployment = await self._kube.get_child(
            "Deployment", identity.namespace, second if is_second else identity.name
        )
        if deployment is None or not is_owned_or_adoptable(deployment, resource):
            return None
        version = str(get_object(deployment, "metadata").get("resourceVersion"))
        service_problem = await self._find_service_problem(identity, deployment)
        if earlier is not None and (earlier.deployment_version, earlier.service_problem) == (version, service_problem):
            return earlier
        modes = {mode.value: mode for mode in WriteMode}
        write_mode = modes.get(parse_template_mode(deployment) or "", resource.spec.write_mode)
        listed = await self._kube.list_pods(identity.namespace, build_selector_text(identity))
        second_pods = view_pods(listed, deployment_name=second)
        pods = second_pods if is_second else view_pods(listed, deployment_name=identity.name) + second_pods
        login = await self._read_login(identity)
        reports = await asyncio.gather(*(self._ask_replica(pod, login) for pod in pods))
        statuses = {pod.name: status for pod, (_, status) in zip(pods, reports, strict=True) if status is not None}
        if resource.binding is not None:  # The pods of a former topic say nothing about this store.
            former = {pod.name for pod in pods if pod.topic_id not in (None, resource.binding.id)}
            statuses = {name: status for name, status in statuses.items() if name not in former}
        has_owner = resource.spec.write_mode is not WriteMode.READ_ONLY and resource.binding is not None
        variables = read_template_variables(deployment)
        return Replicas(
            wanted=count_replicas(resource.spec, deployment),
            deployment=view_deployment(deployment) if is_second else self._templates.view(deployment),
            write_mode=write_mode,
            spec=resource.spec,
            binding=resource.binding,
            owner=await name_owner(self._kube, identity) if has_owner else None,
            pods=pods,
            statuses=statuses,
            troubles=tuple(dict.fromkeys(trouble for trouble, _ in reports if trouble)),
            deployment_version=version,
            service_problem=service_problem,
            template_topic_id=variables.get(names.ENV_TOPIC_ID),
            template_image=read_image(deployment),
            template_encryption=read_encryption(get_object(deployment, "spec", "template")),
            has_etcd_port=constants.ENV_ETCD_PORT in variables,
            has_second_pods=bool(second_pods and await self._kube.get_child("Deployment", identity.namespace, second)),
            ending_pods=list_ending_pods(listed, topic_id=topic_id, now=self._now()),
        )

    async def read_topic_owner(self, resource: Resource, *, topic_id: str) -> TopicOwner | None:
        """Ask all running replicas for the owner of the topic. Return None if no replica runs.

        Unlike `observe`, this also asks replicas that are being stopped.

        Raises:
            ReplicaUnreachable: replicas run, but none has caught up with the log, or their answers differ.
            KubeUnavailable, KubeRefused: the pods can't be listed, or the name of the cluster can't be read.
        """
        identity = resource.identity
        pods = await self._kube.list_pods(identity.namespace, build_selector_text(identity), fresh=True)
        addresses = [address for pod in pods if (address := find_address(pod)) is not None]
        if not addresses:
            return None
        if (login := await self._read_login(identity)) is None:
            raise ReplicaUnreachable("the Secrets with the operator's credentials are missing")
        statuses = await asyncio.gather(*(self._read_status(address, login) for address in addresses))
        current = [status for status in statuses if status and status.log.lag_seconds <= MAX_OWNER_LAG_SECONDS]
        topic_owner = find_topic_owner(current, owner=await name_owner(self._kube, identity), topic_id=topic_id)
        if topic_owner is None:
            raise ReplicaUnreachable("no replica has read the owner of the topic yet")
        return topic_owner

    async def send(self, identity: Identity, ip: str, command: Command) -> str:
        """Call a command of `ReplicaClient` with the store's login. Return the problem; empty if the replica agrees."""
        try:
            await command(ip, await self.require_login(identity))
        except (KubeFailure, ReplicaUnreachable) as error:
            return str(error)
        return ""

    async def send_to_all(self, identity: Identity, pods: Sequence[PodView], command: Command) -> None:
        """Send a command to the running pods. A failure is ignored, because their next status shows it."""
        await asyncio.gather(*(self.send(identity, pod.ip, command) for pod in pods if pod.ip is not None))

    async def require_login(self, identity: Identity) -> ReplicaLogin:
        """Return the store's login. Raises `ReplicaUnreachable` without one, and `KubeFailure`."""
        if (login := await self._read_login(identity)) is None:
            raise ReplicaUnreachable(NO_RECIPIENT)
        return login

    async def _read_login(self, identity: Identity) -> ReplicaLogin | None:
        """Return the latest credentials that the store's Secrets have had, or None.

        The deletion of a namespace or a store may remove the Secrets while the replicas must still be asked.

        Raises:
            KubeUnavailable, KubeRefused: the Secrets can't be read.
        """
        key = identity.namespace, identity.name
        if (login := await read_replica_login(self._kube, identity)) is not None:
            self._logins[key] = login
        return self._logins.get(key)

    def forget(self, namespace: str, name: str) -> None:
        """Drop the cached state of a store that no longer exists."""
        self._logins.pop((namespace, name), None)
        self._templates.forget(namespace, name)

    async def _find_service_problem(self, identity: Identity, deployment: JsonObject) -> str:
        read = partial(self._kube.get_child, "Service", identity.namespace, identity.name)
        if not find_service_problem(await read(), deployment):
            return ""
        return find_service_problem(await read(fresh=True), deployment)  # the cache lacks foreign and new objects

    async def _mark_leader(self, identity: Identity, pods: Sequence[PodView], leader: Leader | None) -> None:
        """Set deletion costs so that the leader's pod stops last. This only saves elections, so errors are logged."""
        for name, cost in find_deletion_costs(pods, leader).items():
            try:
                await self._kube.annotate_pod(identity.namespace, name, {DELETION_COST: cost})
            except KubeFailure as error:
                log.warning("a pod's deletion cost was not set", pod=f"{identity.namespace}/{name}", error=str(error))

    async def _read_status(self, address: str, login: ReplicaLogin) -> ReplicaStatus | None:
        try:
            return await self._replica_client.read_status(address, login)
        except ReplicaUnreachable:
            return None

    async def _ask_replica(self, pod: PodView, login: ReplicaLogin | None) -> tuple[str, ReplicaStatus | None]:
        """Return the pod's problem (empty if it has none) and the status of its replica."""
        if pod.trouble or pod.ip is None or login is None:
            return pod.trouble, None
        try:
            status = await self._replica_client.read_status(pod.ip, login)
        except ReplicaUnreachable as error:
            return ("" if pod.is_ready else str(error)), None
        progress = describe_progress(status.start) if status.reason == REPLAYING else ""
        return ("" if status.ready else f"{status.reason}: {status.message}{progress}"), status


async def read_replica_login(kube: KubeClient, identity: Identity) -> ReplicaLogin | None:
    """Return the operator's credentials for the store's replicas, or None if the Secrets lack them.

    Raises:
        KubeUnavailable, KubeRefused: the Secrets can't be read.
    """
    return parse_replica_login(
        identity,
        operator_secret=await kube.get_secret(identity.namespace, identity.name_secret(SecretRole.OPERATOR)),
        replica_secret=await kube.get_secret(identity.namespace, identity.name_secret(SecretRole.REPLICA)),
    )
