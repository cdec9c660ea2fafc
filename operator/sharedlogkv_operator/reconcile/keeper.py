"""Gives a store's children a second owner while its pods must outlive the resource; see `core.topic.keeper`."""

from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass, replace
from datetime import datetime

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.cache import parse_metadata
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.children.adoption import is_kept, is_owned, name_keeper
from sharedlogkv_operator.core.constants import KEPT_LABEL
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.resource import Identity, Resource
from sharedlogkv_operator.core.topic.keeper import (
    KEEP_TIME,
    KEEPER_TYPE,
    build_keeper,
    build_kept_event,
    has_kept_label,
    parse_deletion_time,
    plan_keeping,
)
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.report import Reporter
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS


@dataclass(frozen=True)
class Keeper:
    """Creates and deletes keepers. It has no state of its own, and all stores share it."""

    kube: KubeClient
    reporter: Reporter
    _: KW_ONLY
    now: Callable[[], datetime]

    async def reconcile(
        self, resource: Resource, outcome: Outcome, *, is_needed: bool, second_deployment: str | None
    ) -> Outcome:
        """Add or remove the second owner. Call it after the children are written. A failure stops no other step."""
        identity = resource.identity
        try:
            deployment = await self._read("Deployment", identity.namespace, identity.name)
            if is_kept(deployment, identity.name) and not is_owned(deployment, identity):
                # Only the keeper holds these pods. They get a whole day again after this resource is deleted.
                if has_kept_label(deployment):
                    await self._set_label(identity.namespace, identity.name, None)
            elif not is_needed:
                await self._release(resource, deployment)
            elif is_owned(deployment, identity):
                await self._keep(resource, second_deployment)
        except KubeUnavailable as error:
            log.warning("the second owner of the children is not up to date", resource=identity.key, error=str(error))
            return replace(outcome, requeue_seconds=outcome.requeue_seconds or SOON_SECONDS)
        except KubeRefused as error:
            effect = "may end its pods" if is_needed else "would leave its pods running for a day"
            event = Event(True, Reason.CHILD_REFUSED.value, f"a deletion of this resource {effect}: {error}")
            return replace(outcome, events=(*outcome.events, event))
        return outcome

    async def expire(self, namespace: str, name: str) -> float | None:
        """Delete the keeper of a deleted resource after a day. Return the seconds until then; None if nothing is kept.

        Raises:
            KubeUnavailable, KubeRefused: a request failed.
        """
        if not any([is_kept(await self._read(kind, namespace, name), name) for kind in ("Deployment", "Service")]):
            return None
        if await self.kube.get_resource(namespace, name, fresh=True) is not None:
            return None  # It was created again, and its watch event will start a pass.
        deployment = await self._read("Deployment", namespace, name, fresh=True)
        if is_kept(deployment, name):  # Otherwise there are no pods for which the other children must stay.
            if (deletion_time := parse_deletion_time(deployment)) is None:
                deletion_time = self.now().replace(microsecond=0)
                await self._set_label(namespace, name, str(int(deletion_time.timestamp())))
                identity = Identity(namespace, name, uid="", generation=0, resource_version="")
                await self.reporter.post(identity, (build_kept_event(identity, deletion_time=deletion_time),))
            if (seconds := (deletion_time + KEEP_TIME - self.now()).total_seconds()) > 0:
                return seconds
        await self._delete_keeper(namespace, name)
        return None

    async def _keep(self, resource: Resource, second_deployment: str | None) -> None:
        identity, keeper_name = resource.identity, name_keeper(resource.identity.name)
        keeper = await self.kube.get_secret(identity.namespace, keeper_name)
        if keeper is None:
            keeper = await self.kube.write_secret(build_keeper(resource), replaces=None)
        elif keeper.get("type") != KEEPER_TYPE:
            raise KubeRefused(f"the operator needs the name of the Secret {keeper_name}; rename that Secret")
        uid = parse_metadata(keeper).uid
        for kind, name in _list_children(resource, second_deployment):
            if plan_keeping(await self._read(kind, identity.namespace, name), identity, keeper_uid=uid):
                child = await self._read(kind, identity.namespace, name, fresh=True)
                if patch := plan_keeping(child, identity, keeper_uid=uid):
                    await self.kube.merge_patch(kind, identity.namespace, name, patch)

    async def _release(self, resource: Resource, deployment: JsonObject) -> None:
        """Delete the keeper. The garbage collector then removes the references to it."""
        identity = resource.identity
        if is_kept(deployment or await self._read("Service", identity.namespace, identity.name), identity.name):
            for kind, name in _list_children(resource, None):
                child = await self._read(kind, identity.namespace, name)
                if is_kept(child, identity.name) and not is_owned(child, identity):
                    return  # It is not adopted yet, and would be deleted with the keeper.
            await self._delete_keeper(identity.namespace, identity.name)
        if has_kept_label(deployment):
            await self._set_label(identity.namespace, identity.name, None)

    async def _delete_keeper(self, namespace: str, name: str) -> None:
        keeper = await self._read("Secret", namespace, name_keeper(name), fresh=True)
        if keeper.get("type") == KEEPER_TYPE:
            await self.kube.delete_child("Secret", namespace, name_keeper(name), uid=parse_metadata(keeper).uid)
            log.info("the second owner of the children was deleted", resource=f"{namespace}/{name}")

    async def _set_label(self, namespace: str, name: str, value: str | None) -> None:
        await self.kube.merge_patch("Deployment", namespace, name, {"metadata": {"labels": {KEPT_LABEL: value}}})

    async def _read(self, kind: str, namespace: str, name: str, *, fresh: bool = False) -> JsonObject:
        """Return the object; empty if it does not exist."""
        if kind == "Secret":
            return await self.kube.get_secret(namespace, name, fresh=fresh) or {}
        return await self.kube.get_child(kind, namespace, name, fresh=fresh) or {}


def _list_children(resource: Resource, second_deployment: str | None) -> list[tuple[str, str]]:
    """Return the kind and name of each child that the pods or their clients need, the most important first."""
    name, users = resource.identity.name, resource.spec.access.users
    secrets = [*resource.identity.secret_names, *(user.secret_name for user in users if user.secret_name)]
    return [
        *(("Deployment", each) for each in (name, second_deployment) if each),
        *(("Secret", each) for each in secrets),
        *((kind, name) for kind in ("Service", "NetworkPolicy", "PodDisruptionBudget")),
    ]
