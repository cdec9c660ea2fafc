"""Takes over the store that a user names in the annotation `sharedlog.dev/take-over`.

The annotation contains the id of the store, so it has no effect once another resource has taken the store over. Each
pass looks at the owner that the replicas have read in the log. While it is not this resource, the pass sends the
request to a replica again, because a replica forgets it after 30 seconds.
"""

from datetime import timedelta
from functools import partial

from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Replicas
from sharedlogkv_operator.core.model.resource import Resource, WriteMode
from sharedlogkv_operator.reconcile.annotation_requests import AnnotationRequest
from sharedlogkv_operator.reconcile.replicas import NO_RECIPIENT


class TakeOver(AnnotationRequest):
    """The step that takes a store over."""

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
