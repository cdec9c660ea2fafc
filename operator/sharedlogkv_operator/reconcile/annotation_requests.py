"""Requests that a user makes with an annotation on a resource. The operator removes the annotation at the end.

Each pass makes one attempt, and the next pass sees the result. A request fails if it misses its deadline.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime, timedelta
from typing import ClassVar

from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome, Replicas
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.reconcile.replicas import ReplicaObserver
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
