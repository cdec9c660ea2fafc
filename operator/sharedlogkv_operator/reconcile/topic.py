"""The topic step: creates or adopts the topic, corrects its settings, and binds the resource to its id.

`core/topic/topic.py` decides; this module reads the facts and carries the decision out. If the operator crashes between
creating a topic and writing the binding, the next pass adopts the topic. An adopted topic is never deleted.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from typing import Final

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka.topic_settings import CLEANUP_POLICY, format_settings
from sharedlogkv_operator.clients.kafka import KafkaAdmin
from sharedlogkv_operator.clients.kafka_pool import KafkaAccess
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.errors import (
    KafkaFailure,
    KafkaRefused,
    KafkaUnavailable,
    KubeFailure,
    MoveBlocked,
    OperatorError,
    ReplicaUnreachable,
    TopicClaimed,
)
from sharedlogkv_operator.core.model.backup_status import RestoreState, RestoreStatus
from sharedlogkv_operator.core.model.conditions import TOPIC_USABLE, Finding
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.rescue import RescueState, RescueStatus
from sharedlogkv_operator.core.model.resource import Resource, TopicBinding, TopicOrigin, WriteMode
from sharedlogkv_operator.core.move.request import FoundTopic
from sharedlogkv_operator.core.move.target import build_target
from sharedlogkv_operator.core.status.status import add_encryption
from sharedlogkv_operator.core.topic.encryption import find_key_obstacle, reset_encryption
from sharedlogkv_operator.core.topic.first_offset import check_first_offset
from sharedlogkv_operator.core.topic.last_copy import name_damage
from sharedlogkv_operator.core.topic.lost_revisions import find_lost_revision
from sharedlogkv_operator.core.topic.rescue import (
    find_in_place_obstacle,
    is_in_place_switch_requested,
    is_rescue_target,
)
from sharedlogkv_operator.core.topic.reverted_settings import CorrectionLog, describe_reverted
from sharedlogkv_operator.core.topic.topic import (
    CreateTopic,
    ObservedTopic,
    RefuseTopic,
    TopicDecision,
    UseTopic,
    decide_topic,
    describe_settings,
    find_bound_id,
    recover_binding,
    refuse_empty_start,
)
from sharedlogkv_operator.core.topic.topic_prefixes import TopicPrefixes
from sharedlogkv_operator.reconcile.encryption import read_key_secrets
from sharedlogkv_operator.reconcile.replicas import ReplicaObserver
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS
from sharedlogkv_operator.reconcile.topic_changes import TopicCreator, change_settings
from sharedlogkv_operator.reconcile.topic_conflicts import TopicConflicts

OFFSET_ATTEMPTS: Final = 4
OFFSET_PAUSE_SECONDS: Final = 0.2

_FAILURES: Final = (KafkaFailure, KubeFailure, TopicClaimed)
"""Errors that become the condition `TopicReady`. The other steps still run."""


class TopicStep:
    """Reconciles topics. Calls raise `KafkaBusy` if they must yield to other passes."""

    def __init__(
        self,
        kube: KubeClient,
        kafka: KafkaAccess,
        observer: ReplicaObserver,
        *,
        prefixes: TopicPrefixes,
        now: Callable[[], datetime],
    ) -> None:
        """Create the step. It remembers recent corrections, and topics that it has created and not bound yet."""
        self._kube = kube
        self._kafka = kafka
        self._observer = observer
        self._conflicts = TopicConflicts(kube, prefixes)
        self._now = now
        self._prefixes = prefixes
        self._creator = TopicCreator(now)
        self._corrections = CorrectionLog()

    async def reconcile(self, resource: Resource) -> tuple[Resource, Outcome]:
        """Run the step. Return the resource with its binding, and the outcome so far.

        Raises:
            KubeUnavailable, KubeRefused, ResourceGone: the binding can't be written.
        """
        if not is_in_place_switch_requested(resource):
            return await self._check(resource)
        try:
            return await self._rescue_in_place(resource)
        except MoveBlocked as error:
            resource, outcome = await self._check(resource)
            return resource, replace(outcome, in_place_problem=str(error))

    async def identify(self, target: Resource) -> FoundTopic:
        """Return the topic that has the name of `target` now. Raises `MoveBlocked`."""
        name = target.spec.topic.name
        try:
            async with self._kafka.borrow(target) as admin:
                observed = await admin.describe_topic(name)
                has_records = observed is not None and bool(await admin.read_end_offset(name))
                return FoundTopic(None if observed is None else observed.id, has_records, await admin.read_cluster_id())
        except KafkaFailure as error:
            raise MoveBlocked(str(error)) from error

    async def provide_successor(
        self, resource: Resource, name: str, *, used_id: str | None = None, must_exist: bool = False
    ) -> TopicBinding:
        """Create or adopt the topic to which a bound store moves. It must be empty, or have the id `used_id`.

        Raises:
            MoveBlocked: the topic can't be used, or with `must_exist` does not have this id.
        """
        former, target = resource.binding, build_target(resource, name)
        assert former is not None, "only a bound store moves"
        is_exempt = former.exempt_from_prefixes and name == former.name
        if not is_exempt and (refusal := self._prefixes.find_refusal(target)) is not None:
            raise MoveBlocked(refusal.message)
        with self._conflicts.lock(target):
            try:
                secrets = await read_key_secrets(self._kube, target)
                if obstacle := find_key_obstacle(target, await self._observer.observe(resource), secrets):
                    raise MoveBlocked(obstacle)
                async with self._kafka.borrow(target) as admin:
                    observed = await admin.describe_topic(name)
                    if observed is not None and observed.id == used_id:
                        target = build_target(resource, name, topic_id=used_id)
                    elif must_exist:
                        raise MoveBlocked(f"this Kafka lacks topic {name}, id {used_id}, for which the store has left")
                    elif observed is not None:
                        await _require_empty(admin, name, is_bound=observed.id == former.id)
                    outcome = await self._apply(admin, target, observed)
            except _FAILURES as error:
                raise MoveBlocked(str(error)) from error
        assert outcome.topic is not None, "each decision has a finding"
        if outcome.binding is None or outcome.topic.reason not in TOPIC_USABLE:
            raise MoveBlocked(outcome.topic.message)
        self._creator.forget(target)
        return structs.replace(outcome.binding, exempt_from_prefixes=is_exempt)

    async def _rescue_in_place(self, resource: Resource) -> tuple[Resource, Outcome]:
        """Bind the store to the new topic of its rescue. Raises `MoveBlocked`."""
        former, name = resource.binding, resource.next_topic_name or resource.spec.topic.name
        assert former is not None, "only a bound store is held"
        if obstacle := find_in_place_obstacle(resource):
            raise MoveBlocked(obstacle)
        binding, target = await self.provide_successor(resource, name), build_target(resource, name)
        replicas = await self._observer.observe(resource)
        if replicas is not None and replicas.accepts_writes:  # the request may have outlived its command
            raise MoveBlocked("a replica accepts writes again, so the saved data may be outdated")
        status = {
            **add_encryption(resource.status, target),
            "topic": binding.to_json(),
            "rescue": RescueStatus(former.id, RescueState.RESTORING).to_json(),
            "restore": RestoreStatus(RestoreState.AWAITED).to_json(),
        }
        # If the rescue was cancelled meanwhile, the old pods take writes again, and must stay.
        written = await self._kube.write_status(resource.identity, status, if_unchanged=True)
        topic = Finding(Reason.TOPIC_BOUND, f"bound to topic {name}, id {binding.id}")
        return target.after_write(written), Outcome(topic, binding, wants_leader=True, first_offset=0)

    async def _check(self, resource: Resource) -> tuple[Resource, Outcome]:
        """Check the bound topic, or bind the topic of the spec."""
        recorded, first_offset = resource.binding, None
        events: tuple[Event, ...] = ()
        with self._conflicts.lock(resource):
            try:
                resource = await self.recover_binding(resource)
                async with self._kafka.borrow(resource) as admin:
                    observed = await _describe_topic(admin, resource)
                    first_offset = await _read_first_offset(admin, resource, observed)
                    if resource.binding is not None and first_offset is not None:
                        binding, events = check_first_offset(resource, resource.binding, first_offset)
                        resource = replace(resource, binding=binding)
                    outcome = replace(await self._apply(admin, resource, observed), seen_topic=observed)
            except _FAILURES as error:
                outcome = Outcome(Finding(_name_failure(error), str(error)), resource.binding)
            former_id = None if resource.binding is None else resource.binding.id
            if outcome.binding is not None and outcome.binding.id != former_id:
                first_offset = outcome.binding.first_offset  # a new binding has just read it
                resource = reset_encryption(resource)
            if outcome.binding is not None and outcome.binding != recorded:
                status = {**add_encryption(resource.status, resource), "topic": outcome.binding.to_json()}
                resource = resource.after_write(await self._kube.write_status(resource.identity, status))
                self._creator.forget(resource)
        return resource, replace(
            outcome,
            wants_leader=resource.spec.write_mode is WriteMode.LEADER,
            first_offset=first_offset,
            events=(*events, *outcome.events),
        )

    async def plan(self, resource: Resource) -> tuple[TopicDecision, TopicBinding | None, int | None]:
        """Return the decision that `reconcile` would carry out, the checked binding, and the topic's first offset."""
        first_offset = None
        try:
            resource = await self.recover_binding(resource)
            async with self._kafka.borrow(resource) as admin:
                observed = await _describe_topic(admin, resource)
                first_offset = await _read_first_offset(admin, resource, observed)
                if resource.binding is not None and first_offset is not None:
                    resource = replace(
                        resource, binding=check_first_offset(resource, resource.binding, first_offset)[0]
                    )
                decision = await self._decide(admin, resource, observed)
        except _FAILURES as error:
            decision = RefuseTopic(_name_failure(error), str(error))
        return decision, resource.binding, first_offset

    async def recover_binding(self, resource: Resource) -> Resource:
        """Return the resource with the binding of its Deployment, if the status has none."""
        if resource.binding is not None:
            return resource
        identity = resource.identity
        deployment = await self._kube.get_child("Deployment", identity.namespace, identity.name, fresh=True)
        binding = None if deployment is None else recover_binding(resource, deployment)
        if binding is None or not self._prefixes.allows_store(resource.bind(binding)):
            return resource
        await self._conflicts.check(resource.bind(binding), topic_id=binding.id, is_adopting=True)
        return resource.bind(binding)

    async def _decide(
        self, admin: KafkaAdmin, resource: Resource, observed: ObservedTopic | None, *, is_just_created: bool = False
    ) -> TopicDecision:
        binding, bound_id = resource.binding, find_bound_id(resource, observed)
        decision = decide_topic(
            resource.spec,
            observed,
            bound_id=bound_id,
            broker_count=await admin.count_brokers() if observed is None else 0,
            is_created=binding.is_created if binding and bound_id else self._creator.has_created(resource, observed),
            store_id=binding.store_id if binding else None,
        )
        if bound_id is not None or is_just_created:
            return decision
        refusal = None if isinstance(decision, RefuseTopic) else refuse_empty_start(resource)
        if refusal is not None and (observed is None or not await admin.read_end_offset(resource.spec.topic.name)):
            return refusal
        topic_id, is_adopting = observed.id if observed else None, isinstance(decision, UseTopic)
        await self._conflicts.check(resource, topic_id=topic_id, is_adopting=is_adopting)
        return decision

    async def _apply(self, admin: KafkaAdmin, resource: Resource, observed: ObservedTopic | None) -> Outcome:
        observed = await self._creator.complete(admin, resource, observed)  # after an interrupted creation
        decision = await self._decide(admin, resource, observed)
        if isinstance(decision, CreateTopic):
            # If another program was faster, its topic is judged like any existing topic.
            is_created = await self._creator.create(admin, resource, decision)
            observed = await self._creator.complete(admin, resource, await admin.describe_topic(decision.name))
            decision = await self._decide(admin, resource, observed, is_just_created=is_created)
        match decision:
            case CreateTopic(name):
                raise KafkaUnavailable(f"topic {name} was created, but a broker does not show it yet")
            case RefuseTopic(reason, message):
                return Outcome(Finding(reason, message), resource.binding)
            case UseTopic():
                assert observed is not None, "only a topic that exists is usable"
                outcome = await self._use(admin, resource, decision)
                is_created = outcome.binding is not None and outcome.binding.is_created
                altered = replace(observed, config={**observed.config, **decision.alterations})
                return replace(outcome, topic_notices=describe_settings(resource.spec, altered, is_created=is_created))

    async def _use(self, admin: KafkaAdmin, resource: Resource, decision: UseTopic) -> Outcome:
        name, binding = resource.spec.topic.name, resource.binding
        events: list[Event] = []
        if binding is None or binding.id != decision.id:
            origin = TopicOrigin.ADOPTED if decision.adopted else TopicOrigin.CREATED
            is_exempt = binding is not None and binding.exempt_from_prefixes  # the exemption is for the name
            first_offset = await _require_first_offset(admin, name) if decision.adopted else 0
            binding = TopicBinding(
                name,
                decision.id,
                origin,
                exempt_from_prefixes=is_exempt,
                first_offset=first_offset,
                lost_revision=find_lost_revision(resource),
                rescued=binding is None and is_rescue_target(resource),
            )
            events += _build_binding_events(resource, binding)
        is_new_topic = binding != resource.binding and binding.is_created
        binding = structs.replace(binding, cluster_id=binding.cluster_id or await admin.read_cluster_id())
        if decision.missing_acls:
            refusal = admin.build_acl_error(decision.missing_acls, name)
            if not is_new_topic:
                raise refusal
            # Bind despite the missing ACLs. Otherwise a later pass would record the new topic as adopted.
            return Outcome(Finding(refusal.reason, str(refusal)), binding, events=tuple(events))
        allowed = decision.alterations if is_new_topic else await self._find_allowed_alterations(resource, decision)
        if allowed:
            await change_settings(admin, resource.spec, allowed)
            self._corrections.record(binding.id, allowed, now=self._now())
        reverted = self._corrections.find_reverted(binding.id, now=self._now())
        if set(allowed).difference(reverted):
            text = f"set on topic {name}: {format_settings(allowed)}"
            events.append(Event(False, EventReason.TOPIC_RECONFIGURED.value, text))
        postponed = format_settings({key: value for key, value in decision.alterations.items() if key not in allowed})
        message = decision.message
        if ignored := await self._kafka.describe_ignored_settings(resource):
            message = f"{ignored}; {message}"  # The topic's message may end with a command.
        if postponed:
            message += f"; once a replica has read that no other store owns the topic, it gets {postponed}"
        finding = Finding(decision.reason, message)
        # The topic exists, so its bare id must not stay: it would accept a later loss.
        names_records = "@" in resource.annotations.get(constants.ACCEPT_LOSS_ANNOTATION, "")
        is_pending = names_records and (binding.beginning_lost or name_damage(binding) is not None)
        finished = set() if is_pending else resource.annotations.keys() & {constants.ACCEPT_LOSS_ANNOTATION}
        return Outcome(
            describe_reverted(reverted, finding) if reverted else finding,
            binding,
            events=tuple(events),
            finished_annotations=tuple(finished),
            requeue_seconds=SOON_SECONDS if postponed else None,
        )

    async def _find_allowed_alterations(self, resource: Resource, decision: UseTopic) -> Mapping[str, str]:
        """Return the settings that may be changed now.

        A change might harm a store in another cluster, so it waits until a replica has read the owner in the log.
        `cleanup.policy` never waits. Replicas can't read a topic without compaction, so no other store uses it.
        """
        alterations = decision.alterations
        if set(alterations) <= {CLEANUP_POLICY}:
            return alterations
        with suppress(ReplicaUnreachable):
            owner = await self._observer.read_topic_owner(resource, topic_id=decision.id)
            wanted_store_id = resource.annotations.get(constants.TAKE_OVER_ANNOTATION)
            if owner is not None and (owner.refusal is None or owner.store_id == wanted_store_id):
                return alterations
        return {name: value for name, value in alterations.items() if name == CLEANUP_POLICY}


async def _describe_topic(admin: KafkaAdmin, resource: Resource) -> ObservedTopic | None:
    name, binding = resource.spec.topic.name, resource.binding
    return await admin.describe_topic(name, binding.id if binding is not None and binding.name == name else None)


async def _require_empty(admin: KafkaAdmin, name: str, *, is_bound: bool) -> None:
    if (end := await admin.read_end_offset(name)) is None:
        raise MoveBlocked(f"no broker tells if topic {name} is empty; check its leader")
    if end or is_bound:
        raise MoveBlocked(f"topic {name} exists and is not new; name another topic, or delete an unused one")


async def _require_first_offset(admin: KafkaAdmin, name: str) -> int:
    """Return the first offset of a topic. A new topic has a leader only after a moment, so this asks several times."""
    for _ in range(OFFSET_ATTEMPTS):
        if (first_offset := await admin.read_first_offset(name)) is not None:
            return first_offset
        await asyncio.sleep(OFFSET_PAUSE_SECONDS)
    raise KafkaUnavailable(f"no broker tells at which offset topic {name} begins; check its leader")


async def _read_first_offset(admin: KafkaAdmin, resource: Resource, observed: ObservedTopic | None) -> int | None:
    """Return the first offset of the topic that the resource is bound to; None if it can't be read."""
    is_bound = observed is not None and resource.binding is not None and observed.id == resource.binding.id
    return await admin.read_first_offset(resource.spec.topic.name) if is_bound else None


def _name_failure(error: OperatorError) -> Reason:
    if isinstance(error, KafkaRefused):
        return error.reason
    if isinstance(error, TopicClaimed):
        return Reason.TOPIC_CLAIMED
    return Reason.KAFKA_UNAVAILABLE if isinstance(error, KafkaUnavailable) else Reason.KUBE_UNAVAILABLE


def _build_binding_events(resource: Resource, new: TopicBinding) -> Iterator[Event]:
    old = resource.binding
    if old is not None and constants.ACCEPT_LOSS_ANNOTATION in resource.annotations:
        text = f"the loss of topic {old.name}, id {old.id}, was accepted"
        yield Event(True, EventReason.TOPIC_LOSS_ACCEPTED.value, text)
    if old is None and new.is_created and (source := resource.spec.topic.move_from):
        text = f"no move has filled this topic; if the topic with the id {source} exists, it may have later writes"
        yield Event(True, EventReason.RESTORE_WARNING.value, text)
    if new.is_created:
        yield Event(False, EventReason.TOPIC_CREATED.value, f"created topic {new.name}, id {new.id}")
    else:
        yield Event(False, EventReason.TOPIC_ADOPTED.value, f"adopted topic {new.name}, id {new.id}")
