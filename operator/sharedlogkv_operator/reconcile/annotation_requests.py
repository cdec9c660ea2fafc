"""Requests that a user makes with an annotation on a resource. The operator removes the annotation at the end.

Each pass makes one attempt, and the next pass sees the result. A request fails if it misses its deadline. An event
reports its end.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import ClassVar

from sharedlogkv.api import names
from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome, Replicas
from sharedlogkv_operator.core.model.pods import PodView
from sharedlogkv_operator.core.model.resource import Identity, Resource, WriteMode
from sharedlogkv_operator.reconcile.replicas import NO_RECIPIENT, ReplicaObserver
from sharedlogkv_operator.reconcile.schedule import ANNOTATION_RETRY_SECONDS


class AnnotationRequest(ABC):
    """The step that handles one annotation.

    Attributes:
        annotation: name of the annotation.
        failure_reason: reason of the event that reports a failed request.
        deadline: time after which a request fails. It starts again when the operator restarts.
    """

    annotation: ClassVar[str]
    failure_reason: ClassVar[EventReason]
    deadline: ClassVar[timedelta]

    def __init__(
        self, observer: ReplicaObserver, replica_client: ReplicaClient, *, now: Callable[[], datetime]
    ) -> None:
        """Create the step. It remembers only when it first saw each request."""
        self._observer = observer
        self._replica_client = replica_client
        self._now = now
        self._first_seen: dict[str, tuple[str, datetime]] = {}  # by uid: the annotation's value, and the time

    async def advance(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Make one attempt if the resource has the annotation, and add the result to the outcome."""
        value, uid = resource.annotations.get(self.annotation), resource.identity.uid
        if value is None:
            self._first_seen.pop(uid, None)
            return outcome
        if uid not in self._first_seen or self._first_seen[uid][0] != value:
            self._first_seen[uid] = value, self._now()
        result = await self._attempt(resource, outcome.replicas, value)
        if isinstance(result, str):
            if self._now() < self._first_seen[uid][1] + self.deadline:
                return replace(outcome, requeue_seconds=ANNOTATION_RETRY_SECONDS)
            result = self._fail(value, f"given up after {int(self.deadline.total_seconds())} s: {result}")
        del self._first_seen[uid]  # The user may repeat the request before the next pass.
        finished = (*outcome.finished_annotations, self.annotation)
        return replace(outcome, events=(*outcome.events, result), finished_annotations=finished)

    @abstractmethod
    async def _attempt(self, resource: Resource, replicas: Replicas | None, value: str, /) -> Event | str:
        """Return the event that ends the request, or the reason why it is still in progress."""

    def _fail(self, value: str, why: str) -> Event:
        return Event(True, self.failure_reason.value, f"{self.annotation}={value} failed: {why}")


class LeaderTransfer(AnnotationRequest):
    """Transfers the leadership to the pod that a user names in `sharedlog.dev/transfer-leader`.

    Each pass asks the leader to hand over, until the named pod leads or it is certain that it can't. In a store with
    zones, a pod that already leads gets the request too, so that it stays the leader.
    """

    annotation = names.TRANSFER_ANNOTATION
    failure_reason = EventReason.LEADER_TRANSFER_FAILED
    deadline = timedelta(seconds=60)

    async def _attempt(self, resource: Resource, replicas: Replicas | None, wanted: str, /) -> Event | str:
        if resource.spec.write_mode is not WriteMode.LEADER:
            return self._fail(wanted, f"writeMode is {resource.spec.write_mode.value}")
        if replicas is None or replicas.leadership is None:
            return "the replicas are not in writeMode Leader yet"
        pods = {pod.name: pod for pod in replicas.pods}
        leader = replicas.leadership.leader
        if leader is not None and leader.name == wanted:
            must_know = replicas.leadership.follows_zone and wanted in pods
            problem = await self._ask(resource.identity, pods[wanted], wanted=wanted) if must_know else ""
            message = f"{wanted} leads, as requested, term {leader.term}"
            return problem or Event(False, EventReason.LEADER_TRANSFERRED.value, message)
        if wanted not in pods:
            return self._fail(wanted, f"there is no such pod; the pods are: {', '.join(pods) or 'none'}")
        if not pods[wanted].is_ready:
            return "it is not ready"
        if leader is None or leader.name not in pods:
            return "the store has no leader"
        problem = await self._ask(resource.identity, pods[leader.name], wanted=wanted)
        return problem or f"{leader.name} has agreed, and {wanted} does not lead yet"

    async def _ask(self, identity: Identity, leader: PodView, *, wanted: str) -> str:
        """Send the request to the leader. Return the problem; empty if it has agreed."""
        if leader.ip is None:
            return "the leader can't be asked"
        command = partial(self._replica_client.transfer_leadership, to=wanted)
        return await self._observer.send(identity, leader.ip, command)


class TakeOver(AnnotationRequest):
    """Takes over the store that a user names in `sharedlog.dev/take-over`.

    The annotation contains the id of the store, so it has no effect once another resource has taken the store over.
    Each pass looks at the owner that the replicas have read in the log. While it is not this resource, the pass sends
    the request to a replica again, because a replica forgets it after 30 seconds.
    """

    annotation = constants.TAKE_OVER_ANNOTATION
    failure_reason = EventReason.TAKE_OVER_FAILED
    deadline = timedelta(seconds=600)  # for the replicas to read the log, and for a user to stop the other store

    async def _attempt(self, resource: Resource, replicas: Replicas | None, store_id: str, /) -> Event | str:
        if resource.spec.write_mode is WriteMode.READ_ONLY:
            return self._fail(store_id, "writeMode ReadOnly needs no take-over")
        topic_owner = None if replicas is None else replicas.topic_owner
        if replicas is None or topic_owner is None or topic_owner.name is None:
            return "no replica has read the owner in the log yet"
        if topic_owner.is_ours and topic_owner.store_id == store_id:  # a take-over would have changed the id
            return self._fail(store_id, "this resource still uses its own topic; see the condition TopicReady")
        if topic_owner.is_ours:
            text = f"the topic belongs to {topic_owner.name}, store {topic_owner.store_id}"
            return Event(False, EventReason.TOPIC_TAKEN_OVER.value, text)
        if topic_owner.store_id != store_id:
            return self._fail(store_id, f"the topic has the store {topic_owner.store_id} by now")
        return await self._ask(resource, replicas, store_id)

    async def _ask(self, resource: Resource, replicas: Replicas, store_id: str) -> str:
        """Send the request to one replica. Return why the take-over has not ended yet.

        Replicas of an earlier pod template may follow another topic, and refuse. So this asks one replica after the
        other until a replica accepts.
        """
        problem, command = NO_RECIPIENT, partial(self._replica_client.take_over, store_id=store_id)
        for pod in replicas.pods:
            if pod.ip is not None and not (problem := await self._observer.send(resource.identity, pod.ip, command)):
                return f"{pod.name} waits until it can claim the log"
        return problem
