"""The state of one move during one pass.

Each write of `status.move` is conditional. It comes before the stop of the writes, and before the switch. So a revert
of the spec either prevents these steps, or finds them in the status.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import datetime

import msgspec
from msgspec import structs

from sharedlogkv.api.status import Successor
from sharedlogkv.api.topic_move import MoveStatus
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.core.access.store_secrets import ReplicaLogin
from sharedlogkv_operator.core.children.second_deployment import name_second_deployment
from sharedlogkv_operator.core.json_fields import get_object
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.move.target import build_target
from sharedlogkv_operator.core.status.status import add_encryption
from sharedlogkv_operator.reconcile.memory import MemoryStep
from sharedlogkv_operator.reconcile.move.pages import Copy
from sharedlogkv_operator.reconcile.replicas import Command, ReplicaObserver
from sharedlogkv_operator.reconcile.topic import TopicStep


@dataclass(frozen=True)
class MoveParts:
    """The parts that all moves share. `copies` has the unfinished copies by store; after a restart they begin again."""

    kube: KubeClient
    topic: TopicStep
    observer: ReplicaObserver
    client: ReplicaClient
    memory: MemoryStep
    now: Callable[[], datetime]
    copies: dict[str, Copy] = field(default_factory=dict)


@dataclass
class MoveRun:
    """One pass of one move.

    Attributes:
        parts: the clients.
        resource: the resource, with the status as it was last written.
        move: the move. A new one is not in the status before the first `save`.
        old: the replicas of the bound topic, as they were last seen.
        bound_servers: the brokers of the bound topic.
    """

    parts: MoveParts
    resource: Resource
    move: MoveStatus
    old: Replicas
    bound_servers: str

    @property
    def successor(self) -> Successor:
        """The new topic, once it exists."""
        return Successor(self.move.topic, self.move.topic_id or "", self.move.bootstrap_servers)

    @property
    def now(self) -> datetime:
        """The time, as precise as the status has it."""
        return self.parts.now().replace(microsecond=0)

    @property
    def has_left(self) -> bool:
        """True if an old replica knows of the switch to the new topic."""
        return self.old.successor is not None and self.old.successor.topic_id == self.move.topic_id

    @property
    def target(self) -> Resource:
        """The resource as if it were bound to the new topic."""
        return build_target(self.resource, self.move.topic, topic_id=self.move.topic_id)

    async def save(self, **changes: object) -> None:
        """Change fields of the move, and write it."""
        self.move = structs.replace(self.move, **changes)
        self.resource = await save_move(self.parts.kube, self.resource, self.move)

    async def read_login(self) -> ReplicaLogin:
        """Return the login for the old and the new replicas."""
        return await self.parts.observer.require_login(self.resource.identity)

    async def read_content(self, address: str) -> str:
        """Return the digest of the data of an old or a new replica."""
        return (await self.parts.client.read_content(address, await self.read_login())).content

    async def observe_new(self) -> Replicas | None:
        """Return the replicas of the second Deployment; None if it does not exist."""
        if self.move.topic_id is None:
            return None
        return await self.parts.observer.observe(self.target, is_second=True)

    async def observe_old(self) -> None:
        """Renew `old`."""
        self.old = await self.parts.observer.observe(self.resource) or replace(self.old, pods=(), statuses={})

    async def tell_old(self, command: Command) -> None:
        """Send a command to the old replicas that answer, and renew `old`."""
        answering = [pod for pod in self.old.pods if pod.name in self.old.statuses]
        await self.parts.observer.send_to_all(self.resource.identity, answering, command)
        await self.observe_old()

    async def copy(self, source_address: str, leader_address: str) -> str | None:
        """Copy for a while. Return the content once the new replicas have all of it."""
        parts, key, ends = self.parts, self.resource.identity.key, (source_address, leader_address)
        copy = parts.copies.pop(key, None)
        if copy is None or copy.ends != ends:
            copy = Copy(ends)
        content = await copy.advance(parts.client, await self.read_login(), parts.now)
        if content is None:
            parts.copies[key] = copy
            await self.save(copied_keys=copy.keys)
        return content


async def save_move(kube: KubeClient, resource: Resource, move: MoveStatus | None) -> Resource:
    """Write the move and the binding, if they have changed. Raises `KubeUnavailable` if the resource has changed."""
    assert resource.binding is not None
    status = {**add_encryption(resource.status, resource), "topic": resource.binding.to_json()}
    if move is not None:
        status["move"] = msgspec.to_builtins(move)
    if status == resource.status:
        return resource
    return resource.after_write(await kube.write_status(resource.identity, status, if_unchanged=True))


async def delete_second_deployment(kube: KubeClient, resource: Resource, topic_id: str | None) -> None:
    """Delete the second Deployment of this topic, if there is one."""
    namespace, name = resource.identity.namespace, name_second_deployment(resource.identity, topic_id or "")
    if topic_id is not None and (live := await kube.get_child("Deployment", namespace, name)) is not None:
        await kube.delete_child("Deployment", namespace, name, uid=str(get_object(live, "metadata")["uid"]))
