"""The step of a pass that moves a store to another topic.

Until the new topic is bound, this step stands in for the topic step. The later steps then get the resource with the old
topic's Kafka and encryption, so they keep caring for the old pods.
"""

from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Final

from msgspec import structs

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import Successor
from sharedlogkv.api.topic_move import MoveStatus, Step
from sharedlogkv_operator.core.children.adoption import build_adoption_patch, may_adopt, name_keeper
from sharedlogkv_operator.core.children.kafka_settings import keep_applied_login
from sharedlogkv_operator.core.children.manifests import build_selector_text, parse_bootstrap_servers, parse_log_url
from sharedlogkv_operator.core.children.rollout import find_rollout
from sharedlogkv_operator.core.children.second_deployment import name_second_deployment
from sharedlogkv_operator.core.constants import ENV_ENCRYPTION_KEY
from sharedlogkv_operator.core.errors import KubeFailure, MoveBlocked, ReplicaUnreachable, TopicClaimed
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.conditions import RESCUE_WITHHELD, Finding
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome, Replicas
from sharedlogkv_operator.core.model.pods import read_template_variables, read_variables, view_deployment
from sharedlogkv_operator.core.model.rescue import RescueState, parse_rescue_status
from sharedlogkv_operator.core.model.resource import Resource, WriteMode
from sharedlogkv_operator.core.move.request import draft_move, find_request, is_requested, may_have_late_stop, may_move
from sharedlogkv_operator.core.topic.encryption import recover_encryption
from sharedlogkv_operator.core.topic.keeper import recover_cluster_id, was_kept
from sharedlogkv_operator.core.topic.last_copy import find_hold
from sharedlogkv_operator.core.topic.rescue import is_hold_requested
from sharedlogkv_operator.reconcile.move.after_switch import is_switched, open_new_topic
from sharedlogkv_operator.reconcile.move.before_switch import advance_move, cancel, record_failure
from sharedlogkv_operator.reconcile.move.run import MoveParts, MoveRun, delete_second_deployment, save_move
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS

NEXT_STEP_SECONDS: Final = 0.5
"""Delay of the next pass of a move. No watch reports an election, or the end of the last write."""


class MoveStep:
    """Moves stores. Its calls raise `KafkaBusy`, `ResourceGone` and `KubeFailure`, as the topic step does."""

    def __init__(self, parts: MoveParts) -> None:
        """Create the step. All stores share it."""
        self._parts = parts
        self._kube = parts.kube

    async def keep_bound_kafka(self, resource: Resource) -> Resource:
        """Return the resource with the Kafka of its pods, if the spec was taken back after the switch."""
        binding, move, servers = resource.binding, resource.move, resource.spec.kafka.bootstrap_servers
        if binding is None or resource.spec.topic.move_from == binding.id or is_hold_requested(resource):
            return resource
        is_replacing = move is not None and move.step is Step.REPLACING and servers != move.bootstrap_servers
        if servers != binding.former_servers and not is_replacing:
            return resource
        for name in (resource.identity.name, name_second_deployment(resource.identity, binding.id)):
            deployment = await self._read_deployment(resource, name)
            if read_template_variables(deployment).get(names.ENV_TOPIC_ID) == binding.id:
                if parse_bootstrap_servers(deployment) == servers:  # The former address leads to the new Kafka now.
                    break
                return replace(_with_pods_kafka(resource, deployment), is_kafka_outdated=True)
        return resource

    async def reconcile(self, resource: Resource) -> tuple[Resource, Outcome]:
        """Advance a move, or else run the topic step. Return the resource with its binding, and the outcome so far."""
        withheld = None
        if resource.binding is None:
            try:
                resource = await self._recover(resource)
            except KubeFailure as error:  # The topic step would bind a topic without the move.
                return resource, Outcome(Finding(Reason.KUBE_UNAVAILABLE, str(error)), None)
        if may_move(resource) and (old := await self._observe(resource)) is not None:
            deployment = await self._adopt_deployment(resource)
            resource, withheld = await self._advance(resource, old, deployment)
            if resource.is_moving:
                return await self._check_old_topic(_with_pods_kafka_and_encryption(resource, deployment), old)
            resource = await self.keep_bound_kafka(resource)
        resource, outcome = await self._parts.topic.reconcile(resource)
        return resource, replace(outcome, notices={**outcome.notices, RESCUE_WITHHELD: withheld})

    async def _check_old_topic(self, resource: Resource, old: Replicas) -> tuple[Resource, Outcome]:
        """Stand in for the topic step. The old Kafka may be gone, so it is asked only while the move is blocked.

        An upgrade waits for this check, and may be the remedy.
        """
        outcome, move = _build_outcome(resource, old), resource.move
        if move is None or move.problem is None or resource.is_mid_move:
            return resource, outcome
        _, binding, first_offset = await self._parts.topic.plan(resource)
        return replace(resource, binding=binding), replace(outcome, binding=binding, first_offset=first_offset)

    async def plan(self, resource: Resource) -> tuple[Resource, list[str]]:
        """Return the resource for a dry run of the other steps, and a line for a requested move."""
        if not may_move(resource) or (old := await self._observe(resource)) is None:
            return resource, []
        deployment = await self._read_deployment(resource, resource.identity.name)
        request = find_request(
            resource, old, bound_servers=parse_bootstrap_servers(deployment) or "", is_recreated=False
        )
        if request is None or not request.is_explicit:
            return resource, []
        line = f"move the store to a new topic at {resource.spec.kafka.bootstrap_servers}"
        return _with_pods_kafka_and_encryption(resource, deployment), [line]

    async def _observe(self, resource: Resource) -> Replicas | None:
        """Return the replicas, if the store's Deployment has the bound topic. Otherwise nothing can move."""
        try:
            old = await self._parts.observer.observe(resource)
        except KubeFailure:
            if resource.is_moving:
                raise
            return None  # The later steps report it, and keep the pods.
        if old is None and resource.is_moving:  # A person has deleted the Deployment, but the new pods may still open.
            return Replicas(0, view_deployment({}), resource.spec.write_mode, resource.spec)
        return old if old and resource.binding and old.template_topic_id == resource.binding.id else None

    async def _adopt_deployment(self, resource: Resource) -> JsonObject:
        """Return the store's Deployment. Once the store has another topic, it could no longer adopt it."""
        identity = resource.identity
        deployment = await self._read_deployment(resource, identity.name)
        if may_adopt("Deployment", deployment, resource):
            patch = build_adoption_patch("Deployment", deployment, identity)
            await self._kube.merge_patch("Deployment", identity.namespace, identity.name, patch)
        return deployment

    async def _advance(
        self, resource: Resource, old: Replicas, deployment: JsonObject
    ) -> tuple[Resource, Finding | None]:
        """Take the next steps. Also return the reason why an automatic rescue does not begin, if there is one."""
        servers, is_recreated = parse_bootstrap_servers(deployment) or "", was_kept(deployment, resource.identity)
        if is_recreated:
            keeper = await self._kube.get_secret(resource.identity.namespace, name_keeper(resource.identity.name))
            resource = recover_cluster_id(resource, keeper)
        request = find_request(resource, old, bound_servers=servers, is_recreated=is_recreated)
        if resource.move is not None and resource.is_moving:
            run = MoveRun(self._parts, resource, resource.move, old, servers)
            if (new := await run.observe_new()) is not None and is_switched(run, new):
                await open_new_topic(run, new)
                return run.resource, None
            if not is_requested(run.move, resource, request):
                await cancel(run)
                resource, old = run.resource, run.old
                request = None if resource.is_moving else request
        if request is None:
            return resource, None
        move = resource.move if resource.move and resource.is_moving else draft_move(resource, request.topic)
        run = MoveRun(self._parts, resource, move, old, servers)
        try:
            await advance_move(run, request)
        except (MoveBlocked, ReplicaUnreachable) as error:
            if not (request.is_explicit or run.resource.is_moving):
                text = (
                    f"no automatic rescue begins: {error}. To request one, set topic.moveFrom to {move.from_topic_id}"
                )
                return run.resource, Finding(Reason.RESCUE_WITHHELD, text)
            await record_failure(run, str(error))
        return run.resource, None

    async def finish(self, resource: Resource, outcome: Outcome) -> tuple[Resource, Outcome]:
        """Clean up after a move. This runs after the children were applied."""
        move, binding, replicas = resource.move, outcome.binding, outcome.replicas
        if binding is None or replicas is None:
            return resource, outcome
        await self._tell_old_pods(resource, outcome)
        is_replacing = move is not None and move.step is Step.REPLACING
        if move is not None and is_replacing:
            await delete_second_deployment(self._kube, resource, move.from_topic_id)  # of an earlier move
        is_replaced = replicas.template_topic_id == binding.id and not find_rollout(replicas, now=self._parts.now())
        if not is_replaced or find_hold(resource) or not (is_replacing or replicas.has_second_pods):
            return resource, outcome
        await delete_second_deployment(self._kube, resource, binding.id)
        outcome = replace(outcome, replicas=replace(replicas, has_second_pods=False))
        if move is None or not is_replacing:
            return resource, outcome
        event = Event(False, EventReason.MOVED.value, f"the store has moved to topic {binding.name}, id {binding.id}")
        resource = await save_move(self._kube, resource, structs.replace(move, step=Step.DONE))
        return resource, replace(outcome, events=(*outcome.events, event))

    def forget(self, namespace: str, name: str) -> None:
        """Drop the copy of a store that no longer exists."""
        self._parts.copies.pop(f"{namespace}/{name}", None)

    async def _tell_old_pods(self, resource: Resource, outcome: Outcome) -> None:
        """Name the successor after a rescue in place, and undo a stop that has arrived after its move was cancelled."""
        move, rescue, client = resource.move, parse_rescue_status(resource.status), self._parts.client
        binding, replicas, send = outcome.binding, outcome.replicas, self._parts.observer.send_to_all
        assert binding is not None
        assert replicas is not None
        if rescue is not None and rescue.state is RescueState.RESTORING:
            successor = Successor(binding.name, binding.id, resource.spec.kafka.bootstrap_servers)
            old = [pod for pod in replicas.pods if pod.topic_id == rescue.topic_id]
            await send(
                resource.identity, old, partial(client.leave, successor=successor, content=None, is_decided=True)
            )
        is_late = move is not None and may_have_late_stop(move, now=self._parts.now())
        if is_late and replicas.are_writes_stopped and not is_hold_requested(resource):
            await send(resource.identity, replicas.pods, partial(client.set_writes, stops=False))

    async def _recover(self, resource: Resource) -> Resource:
        """Return the resource with the binding and the move that its pods show, if it has lost its status."""
        identity = resource.identity
        pods = await self._kube.list_pods(identity.namespace, build_selector_text(identity))
        second = next((pod for pod in pods if names.MOVE_LABEL in get_object(pod, "metadata", "labels")), None)
        if second is None and resource.spec.topic.move_from is None:
            return resource
        with suppress(TopicClaimed):
            resource = await self._parts.topic.recover_binding(resource)
        if resource.binding is None:
            return resource
        resource = recover_encryption(resource, await self._parts.observer.observe(resource))
        resource = await save_move(self._kube, resource, _recover_move(resource, second or {}, now=self._parts.now()))
        return await self.keep_bound_kafka(resource)

    async def _read_deployment(self, resource: Resource, name: str) -> JsonObject:
        return await self._kube.get_child("Deployment", resource.identity.namespace, name) or {}


def _recover_move(resource: Resource, pod: JsonObject, *, now: datetime) -> MoveStatus | None:
    """Return the move to the topic of a pod of the second Deployment. Its switch may have been recorded."""
    assert resource.binding is not None
    topic_id, place = read_variables(pod).get(names.ENV_TOPIC_ID), parse_log_url(read_variables(pod))
    if place is None or topic_id == resource.binding.id:
        return None
    servers, topic = place
    return MoveStatus(
        step=Step.SWITCHING,
        from_topic_id=resource.binding.id,
        topic=topic,
        bootstrap_servers=servers,
        topic_id=topic_id,
        encryption_key=read_variables(pod).get(ENV_ENCRYPTION_KEY),
        stop_time=now.replace(microsecond=0),
    )


def _with_pods_kafka(resource: Resource, deployment: JsonObject) -> Resource:
    servers = parse_bootstrap_servers(deployment) or resource.spec.kafka.bootstrap_servers
    return replace(resource, spec=keep_applied_login(resource.spec, deployment, servers))


def _with_pods_kafka_and_encryption(resource: Resource, deployment: JsonObject) -> Resource:
    resource = _with_pods_kafka(resource, deployment)
    return replace(resource, spec=structs.replace(resource.spec, encryption=resource.encryption))


def _build_outcome(resource: Resource, old: Replicas) -> Outcome:
    """Return the outcome in place of the topic step's. The old Kafka is not asked, because it may be gone."""
    binding, move = resource.binding, resource.move
    assert binding is not None
    topic = Finding(Reason.TOPIC_BOUND, f"bound to topic {binding.name}, id {binding.id}, until the store has moved")
    if find_hold(resource) is Reason.TOPIC_LOST and not old.is_log_followed:
        topic = Finding(Reason.TOPIC_LOST, f"topic {binding.name} with the id {binding.id} is gone")
    return Outcome(
        topic,
        binding,
        wants_leader=resource.spec.write_mode is WriteMode.LEADER,
        notices={RESCUE_WITHHELD: None},
        requeue_seconds=SOON_SECONDS if move is not None and move.problem else NEXT_STEP_SECONDS,
        is_moving=True,
    )
