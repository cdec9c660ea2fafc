"""Keeps two resources of this cluster from being bound to one topic. `core/topic/topic_conflicts.py` has the rules.

The cache's index by topic names the stores that matter. Before adopting or deleting a topic, or reporting a conflict,
these stores and their pods are read from the API server. Before creating a topic the cache is enough, because Kafka
lets only one creation succeed. The index is enough even if a watch lags or has died silently:

- Only the holder of the Lease binds stores, and a pod gets a topic only from its store's binding.
- The watches begin after the Lease is acquired, with a consistent list, which shows all earlier bindings and pods.
- This process adds each binding to the index before it writes it, and the index forgets nothing.
- While a namespace is not listed yet or its watch is down, the namespace is listed from the API server.

The index can miss a status or a pod that a backup tool has just restored. A fresh list could miss it too, because the
tool may write a moment later. The owner in the log then keeps the second store from writing or deleting.

Resources and pods count only if their namespace may use the topic. Otherwise any tenant could block a topic.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.errors import KafkaBusy, TopicClaimed
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.resource import Resource, WriteMode
from sharedlogkv_operator.core.topic.topic import may_bind
from sharedlogkv_operator.core.topic.topic_conflicts import find_rival, find_writer, parse_valid_resources
from sharedlogkv_operator.core.topic.topic_prefixes import TopicPrefixes


class TopicConflicts:
    """Finds conflicts. Calls raise `KubeUnavailable` or `KubeRefused` if resources or pods can't be listed."""

    def __init__(self, kube: KubeClient, prefixes: TopicPrefixes) -> None:
        """Create the check. All passes must share it, because it keeps its locks in memory."""
        self._kube = kube
        self._prefixes = prefixes
        self._locked_names: set[str] = set()

    @contextmanager
    def lock(self, resource: Resource) -> Iterator[None]:
        """Lock the topic's name if the resource may get a new binding. Two passes must not both find a topic free.

        Raises:
            KafkaBusy: another pass holds the lock.
        """
        name = resource.spec.topic.name
        if not may_bind(resource):
            yield
            return
        if name in self._locked_names:
            raise KafkaBusy(f"another resource is being bound to topic {name}")
        self._locked_names.add(name)
        try:
            yield
        finally:
            self._locked_names.remove(name)

    async def check(self, resource: Resource, *, topic_id: str | None, is_adopting: bool) -> None:
        """Raise `TopicClaimed` if another resource or its pods may write to the topic.

        Args:
            resource: a resource that is not bound.
            topic_id: id of the topic that has the name now; None if there is none.
            is_adopting: True if the resource will be bound to this id unless there is a conflict.
        """
        if resource.spec.write_mode is WriteMode.READ_ONLY:
            return
        name = resource.spec.topic.name
        topics = [name] if topic_id is None else [name, topic_id]
        if not is_adopting:
            cached = self._parse_allowed(await self._kube.list_resources(topics=topics))
            if find_rival(resource, cached, topic_id=topic_id) is None:
                return
        # A namespace that can't be listed may hide a rival, so it blocks an adoption.
        listed = await self._kube.list_resources(topics=topics, require_all=is_adopting, fresh=True)
        others = self._parse_allowed(listed)
        if (rival := find_rival(resource, others, topic_id=topic_id)) is not None:
            raise TopicClaimed(
                f"topic {name} belongs to SharedLogKV {rival.identity.key}, and only one store may write to a topic. "
                f"Name another topic, use writeMode ReadOnly, or delete the other store under reclaimPolicy Retain.",
            )
        if topic_id is None:
            return
        pods = self._keep_allowed(await self._kube.list_topic_pods(topic_id), name)
        if (writer := find_writer(resource, pods, topic_id=topic_id)) is not None:
            raise TopicClaimed(
                f"topic {name} may still be written by pod {writer.pod} of SharedLogKV {writer.owner}. The operator "
                f"waits until the pod has ended. If its node is lost for good, delete the pod by force.",
            )

    def _parse_allowed(self, bodies: Iterable[JsonObject]) -> list[Resource]:
        return [resource for resource in parse_valid_resources(bodies) if self._prefixes.allows_store(resource)]

    def _keep_allowed(self, bodies: Iterable[JsonObject], topic: str) -> list[JsonObject]:
        return [body for body in bodies if self._prefixes.allows(str(get_object(body, "metadata")["namespace"]), topic)]
