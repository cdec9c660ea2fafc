"""Transfers the leadership to the pod that a user names in the annotation `sharedlog.dev/transfer-leader`.

Each pass asks the leader to hand over, until the named pod leads or it is certain that it can't. Then an event reports
the result, and the annotation is removed. In a store with zones, a pod that already leads gets the request too, so that
it stays the leader.
"""

from datetime import timedelta
from functools import partial

from sharedlogkv.api import names
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Replicas
from sharedlogkv_operator.core.model.pods import PodView
from sharedlogkv_operator.core.model.resource import Identity, Resource, WriteMode
from sharedlogkv_operator.reconcile.annotation_requests import AnnotationRequest


class LeaderTransfer(AnnotationRequest):
    """The step that transfers the leadership."""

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
