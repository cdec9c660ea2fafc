"""Pauses a store's Deployment while its replicas have the only copy of some keys; see `core.topic.last_copy`.

It is not enough that the operator leaves the Deployment alone: a rollout may be in progress, or a person may start one.
"""

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.children.adoption import is_owned
from sharedlogkv_operator.core.children.scaling import read_replicas
from sharedlogkv_operator.core.constants import PAUSE_LABEL, PAUSED_FOR_BEGINNING, PAUSED_FOR_LAST_COPY
from sharedlogkv_operator.core.errors import KubeFailure
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.pods import view_deployment
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.topic.last_copy import find_hold


class RolloutPause:
    """Sets and clears `spec.paused` of Deployments. Its writes raise `KubeUnavailable` or `KubeRefused`."""

    def __init__(self, kube: KubeClient) -> None:
        """Create the step. All stores share it."""
        self._kube = kube

    async def is_needed(self, resource: Resource) -> bool:
        """Return True if the pods must stay, unless the store certainly runs no replicas."""
        if find_hold(resource) is None:
            return False
        try:
            deployment = await self._read(resource, fresh=True)
        except KubeFailure:
            return True
        return deployment is not None and read_replicas(deployment) != 0 and view_deployment(deployment).replicas > 0

    async def would_pause(self, resource: Resource) -> bool:
        """Return True if the store's Deployment is not paused yet."""
        live = await self._read(resource, fresh=True)
        return live is not None and is_owned(live, resource.identity) and not get_object(live, "spec").get("paused")

    async def pause(self, resource: Resource) -> None:
        """Pause the Deployment, unless it is paused."""
        if await self.would_pause(resource):
            cause = PAUSED_FOR_BEGINNING if find_hold(resource) is Reason.BEGINNING_LOST else PAUSED_FOR_LAST_COPY
            await self._patch(resource, {"metadata": {"labels": {PAUSE_LABEL: cause}}, "spec": {"paused": True}})

    async def would_resume(self, resource: Resource) -> bool:
        """Return True if `pause` has paused the Deployment."""
        return PAUSE_LABEL in get_object(await self._read(resource, fresh=False) or {}, "metadata", "labels")

    async def resume(self, resource: Resource) -> None:
        """Resume the Deployment if `pause` has paused it."""
        if await self.would_resume(resource):
            await self._patch(resource, {"metadata": {"labels": {PAUSE_LABEL: None}}, "spec": {"paused": None}})

    async def _read(self, resource: Resource, *, fresh: bool) -> JsonObject | None:
        identity = resource.identity
        return await self._kube.get_child("Deployment", identity.namespace, identity.name, fresh=fresh)

    async def _patch(self, resource: Resource, patch: JsonObject) -> None:
        await self._kube.merge_patch("Deployment", resource.identity.namespace, resource.identity.name, patch)
