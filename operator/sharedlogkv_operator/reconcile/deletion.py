"""The finalizer, and the deletion of the topic under `reclaimPolicy: Delete`.

The topic is deleted only if the operator created it for this resource, no other resource is bound to it, and the log
names this resource as its owner. In doubt the topic stays. Kubernetes deletes the children by their owner references.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.kafka_pool import KafkaAccess
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.adoption import is_owned
from sharedlogkv_operator.core.children.manifests import build_log_url, parse_bootstrap_servers
from sharedlogkv_operator.core.errors import (
    FinalizerRefused,
    KafkaFailure,
    KubeFailure,
    KubeRefused,
    ReplicaUnreachable,
)
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.pods import read_template_variables
from sharedlogkv_operator.core.model.resource import Identity, Resource, TopicBinding
from sharedlogkv_operator.core.topic.topic_conflicts import find_sharer, parse_valid_resources
from sharedlogkv_operator.core.topic.topic_prefixes import TopicPrefixes
from sharedlogkv_operator.reconcile.replicas import ReplicaObserver
from sharedlogkv_operator.reconcile.report import Reporter
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS, Result

DELETION_DEADLINE: Final = timedelta(seconds=120)
"""After failing for this long, the operator keeps the topic. A finalizer must not block a namespace for ever."""


@dataclass(frozen=True)
class Deletion:
    """Sets and removes the finalizer. Calls raise `FinalizerRefused` if the API server forbids that.

    It remembers the progress of each deletion in memory, so a restart extends the deadline.
    """

    kube: KubeClient
    kafka: KafkaAccess
    observer: ReplicaObserver
    reporter: Reporter
    prefixes: TopicPrefixes
    now: Callable[[], datetime]
    _first_failures: dict[str, datetime] = field(default_factory=dict)  # by uid
    _deleting_brokers: dict[str, str] = field(default_factory=dict)  # by uid: the brokers asked to delete the topic

    async def update_finalizer(self, resource: Resource) -> Resource:
        """Set the finalizer if deleting the resource must delete the topic. Otherwise remove it.

        Raises:
            ResourceGone: the resource was deleted meanwhile.
        """
        is_wanted = resource.spec.topic.is_reclaimed
        if is_wanted == (constants.TOPIC_FINALIZER in resource.identity.finalizers):
            return resource
        return resource.after_write(await self._write_finalizer(resource.identity, present=is_wanted))

    async def finalize(self, resource: Resource) -> Outcome | Result:
        """Delete or keep the topic of a deleted resource. Return the final result once the finalizer is removed."""
        identity, binding = resource.identity, resource.binding
        if constants.TOPIC_FINALIZER not in identity.finalizers:
            return Outcome(None, binding, Finding(Reason.DELETING, "waiting for other finalizers"))
        events: tuple[Event, ...] = ()
        if resource.spec.topic.is_reclaimed and binding is not None:
            try:
                events = (await self._delete_topic(resource, binding),)
            except (KafkaFailure, KubeFailure, ReplicaUnreachable) as error:
                problem = Finding(Reason.DELETING, f"topic {binding.name} can't be deleted: {error}")
                return await self.retry_or_give_up(identity, problem)
        return await self._release(identity, events)

    async def retry_or_give_up(self, identity: Identity, problem: Finding) -> Outcome | Result:
        """Return the outcome of a failed pass, or the final result if a deletion is overdue and was given up."""
        if identity.deletion_time is None or constants.TOPIC_FINALIZER not in identity.finalizers:
            return Outcome(None, None, problem)
        if self.now() < self._first_failures.setdefault(identity.uid, self.now()) + DELETION_DEADLINE:
            return Outcome(None, None, problem, requeue_seconds=SOON_SECONDS)
        text = f"given up after {int(DELETION_DEADLINE.total_seconds())} s, the topic stays: {problem.message}"
        return await self._release(identity, (Event(True, EventReason.TOPIC_KEPT.value, text),))

    async def _delete_topic(self, resource: Resource, binding: TopicBinding) -> Event:
        """Delete the topic if it belongs to this resource alone. Return the event that reports the result."""
        if not self.prefixes.allows_store(resource):
            return _build_kept_event(binding, "this namespace may not use it")
        brokers = resource.spec.kafka.bootstrap_servers
        async with self.kafka.borrow(resource) as admin:
            if (reason := await self._check_other_users(resource, binding)) is not None:
                return _build_kept_event(binding, reason)
            observed = await admin.describe_topic(binding.name, binding.id)
            if observed is None:
                return await self._report_absence(resource, binding)
            if observed.id != binding.id:
                reason = f"its id at {brokers} is {observed.id}, not {binding.id}, so it is another topic"
                return _build_kept_event(binding, reason)
            if (reason := await self._check_owner(resource, binding)) is not None:
                return _build_kept_event(binding, reason)
            self._deleting_brokers[resource.identity.uid] = brokers  # first, because the response may get lost
            await admin.delete_topic(binding.name, binding.id)
        await self._delete_deployment(resource.identity)
        return Event(False, EventReason.TOPIC_DELETED.value, f"deleted topic {binding.name}, id {binding.id}")

    async def _delete_deployment(self, identity: Identity) -> None:
        """Delete the Deployment of a deleted topic.

        If it lost its owner reference, the next store of this name would adopt it, and be bound to this topic.
        """
        with suppress(KubeFailure):
            deployment = await self.kube.get_child("Deployment", identity.namespace, identity.name)
            if deployment is not None and is_owned(deployment, identity):
                uid = str(get_object(deployment, "metadata")["uid"])
                await self.kube.delete_child("Deployment", identity.namespace, identity.name, uid=uid)

    async def _check_other_users(self, resource: Resource, binding: TopicBinding) -> str | None:
        """Return a reason to keep the topic if it is shared or adopted; otherwise None."""
        others = parse_valid_resources(
            await self.kube.list_resources(topics=[binding.id], require_all=True, fresh=True)
        )
        if (sharer := find_sharer(resource, others)) is not None:
            return f"{constants.KIND} {sharer.identity.key} uses it too"
        return None if binding.is_created else "it was adopted, so other programs may use it"

    async def _report_absence(self, resource: Resource, binding: TopicBinding) -> Event:
        """Return the event for a topic that the spec's brokers lack. It is gone only if these brokers once had it."""
        identity, brokers = resource.identity, resource.spec.kafka.bootstrap_servers
        # A Deployment gets new brokers only after they have shown the topic.
        deployment = await self.kube.get_child("Deployment", identity.namespace, identity.name) or {}
        is_applied = read_template_variables(deployment).get(constants.ENV_LOG) == build_log_url(brokers, binding.name)
        if self._deleting_brokers.get(identity.uid) == brokers or (is_applied and is_owned(deployment, identity)):
            return Event(False, EventReason.TOPIC_DELETED.value, f"topic {binding.name} is already gone")
        text = (
            f"topic {binding.name}, id {binding.id}, was not found at {brokers}. It stays if it is in another Kafka, "
            f"such as {parse_bootstrap_servers(deployment) or 'an earlier value of kafka.bootstrapServers'}"
        )
        return Event(True, EventReason.TOPIC_KEPT.value, text)

    async def _check_owner(self, resource: Resource, binding: TopicBinding) -> str | None:
        """Return a reason to keep the topic; None if the log names this resource as its owner.

        Raises:
            ReplicaUnreachable: no replica has read the owner yet.
        """
        topic_owner = await self.observer.read_topic_owner(resource, topic_id=binding.id)
        if topic_owner is None:
            return (
                "no replica runs that could read the owner in the log. Delete the topic with Kafka's tools if no other "
                "store uses it"
            )
        if topic_owner.name is None:
            raise ReplicaUnreachable("the log names no owner yet")
        return None if topic_owner.is_ours else "the log names another owner"

    async def _release(self, identity: Identity, events: tuple[Event, ...]) -> Result:
        kept = [event for event in events if event.reason == EventReason.TOPIC_KEPT.value]
        await self.reporter.post(identity, events)
        for event in kept:  # The store's namespace may be being deleted, and then takes no events.
            await self.reporter.post_for_operator(identity, event)
        await self._write_finalizer(identity, present=False)
        self._first_failures.pop(identity.uid, None)
        self._deleting_brokers.pop(identity.uid, None)
        return Result(None, has_kept_topic=bool(kept))

    async def _write_finalizer(self, identity: Identity, *, present: bool) -> JsonObject | None:
        others = [finalizer for finalizer in identity.finalizers if finalizer != constants.TOPIC_FINALIZER]
        finalizers = [*others, constants.TOPIC_FINALIZER] if present else others
        try:
            return await self.kube.write_finalizers(identity, finalizers)
        except KubeRefused as error:
            raise FinalizerRefused(f"the finalizer {constants.TOPIC_FINALIZER} can't be changed: {error}") from error


def _build_kept_event(binding: TopicBinding, reason: str) -> Event:
    return Event(True, EventReason.TOPIC_KEPT.value, f"topic {binding.name} stays: {reason}")
