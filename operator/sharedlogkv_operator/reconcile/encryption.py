"""The step of a pass that reads the Secrets with a topic's keys, and records the encryption that new pods get.

`core/topic/encryption.py` decides. The operator never writes these Secrets, because the topic outlives the resource.
"""

from dataclasses import replace

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.access.store_secrets import parse_entries
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ENCRYPTION_LIMITED, Finding
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.status.status import add_encryption
from sharedlogkv_operator.core.topic.encryption import (
    KeySecret,
    decide_encryption,
    find_start_obstacle,
    parse_key_secret,
    recover_encryption,
)


class EncryptionStep:
    """Keeps no state of its own, and sends no request for a plain store."""

    def __init__(self, kube: KubeClient, *, default_image: str) -> None:
        """Create the step. `default_image` is for stores without `spec.image`."""
        self._kube = kube
        self._default_image = default_image

    async def reconcile(self, resource: Resource, outcome: Outcome) -> tuple[Resource, Outcome]:
        """Run `plan`, and write a change to the status before any step acts on it.

        Raises:
            KubeUnavailable, KubeRefused, ResourceGone: the status can't be written.
        """
        planned, outcome = await self.plan(resource, outcome)
        if planned.encryption != resource.encryption:
            status = add_encryption(planned.status, planned)
            planned = planned.after_write(await self._kube.write_status(planned.identity, status))
        return planned, outcome

    async def plan(self, resource: Resource, outcome: Outcome) -> tuple[Resource, Outcome]:
        """Return the resource with the encryption for new pods. `outcome` must have the observed replicas.

        If the pods or the Secrets can't be read, the outcome has a problem, so the Deployment stays as it is.
        """
        replicas = outcome.replicas
        if outcome.binding is None or (replicas is None and outcome.problem is not None):
            return resource, outcome
        resource = recover_encryption(resource, replicas)
        try:
            secrets = await read_key_secrets(self._kube, resource)
        except KubeUnavailable as error:
            return resource, replace(outcome, problem=outcome.problem or Finding(Reason.KUBE_UNAVAILABLE, str(error)))
        decision = decide_encryption(resource, replicas, secrets, default_image=self._default_image)
        return replace(resource, encryption=decision.encryption), replace(
            outcome,
            problem=outcome.problem or find_start_obstacle(resource, replicas),
            notices={**outcome.notices, ENCRYPTION_LIMITED: decision.finding},
            key_holders=decision.key_holders,
        )


async def read_key_secrets(kube: KubeClient, resource: Resource) -> dict[str, KeySecret]:
    """Return the Secrets with the topic's keys, by name. A cached Secret could hide that a key is gone.

    Raises:
        KubeUnavailable: a request failed.
    """
    return {name: await _read(kube, resource.identity.namespace, name) for name in resource.encryption_secret_names}


async def _read(kube: KubeClient, namespace: str, name: str) -> KeySecret:
    try:
        secret = await kube.get_secret(namespace, name, fresh=True)
    except KubeRefused as error:
        return KeySecret(name, problem=f"can't be read ({error})")
    if secret is None:
        return KeySecret(name, problem="does not exist")
    return parse_key_secret(name, parse_entries(secret))
