"""The pass over a paused resource: it decides like any pass, but writes only the status.

With the annotation `sharedlog.dev/plan`, the status also lists the pending changes.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka.topic_settings import format_settings
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.errors import KubeFailure, KubeRefused
from sharedlogkv_operator.core.model.conditions import TOPIC_USABLE, Finding
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.resource import Resource, WriteMode
from sharedlogkv_operator.core.topic.encryption import recover_encryption, reset_encryption
from sharedlogkv_operator.core.topic.last_copy import update_last_copy
from sharedlogkv_operator.core.topic.topic import CreateTopic, RefuseTopic, TopicDecision, UseTopic
from sharedlogkv_operator.core.topic.topic_check import TopicCheck, judge_topic
from sharedlogkv_operator.reconcile.access import AccessStep
from sharedlogkv_operator.reconcile.children import Children
from sharedlogkv_operator.reconcile.encryption import EncryptionStep
from sharedlogkv_operator.reconcile.replicas import ReplicaObserver
from sharedlogkv_operator.reconcile.restore import RestoreStep
from sharedlogkv_operator.reconcile.topic import TopicStep

ON = "true"
PLACEHOLDER_ID = "(of the topic to be created)"


def find_pause(resource: Resource) -> Finding | None:
    """Return the reason why the resource is paused; None if it is not paused."""
    if resource.annotations.get(names.PLAN_ANNOTATION) == ON:
        text = f"the annotation {names.PLAN_ANNOTATION} is set: status.plan lists the pending changes"
        return Finding(Reason.PLANNING, text)
    if resource.annotations.get(names.PAUSED_ANNOTATION) == ON:
        return Finding(Reason.PAUSED, f"the annotation {names.PAUSED_ANNOTATION} is set: nothing changes")
    return None


@dataclass(frozen=True)
class DryRun:
    """Runs the same steps as a normal pass, without changing anything."""

    access: AccessStep
    topic: TopicStep
    encryption: EncryptionStep
    children: Children
    observer: ReplicaObserver
    restore: RestoreStep
    now: Callable[[], datetime]

    async def plan(self, resource: Resource, pause: Finding, *, move: Sequence[str] = ()) -> Outcome:
        """Return the current state and the pending changes. `move` has the line for a pending move.

        Raises:
            KafkaBusy: the pass must yield to another pass, or the credentials were just rotated.
        """
        plan = [*_plan_finalizer(resource), *move]
        decision, binding, first_offset = await self.topic.plan(resource)
        finding, topic_id, topic_plan = _plan_topic(resource, decision)
        plan += topic_plan
        observed, problem, access = Outcome(finding, resource.binding), None, None
        try:
            secrets_plan, access = await self.access.plan(resource)
            plan += secrets_plan
            if topic_id is not None:
                if binding is not None and binding.id == topic_id:
                    check = judge_topic(finding, first_offset)
                else:  # The pass would bind another topic.
                    binding, check = None, TopicCheck.PASSED
                observed = replace(observed, replicas=await self.observer.observe(resource))
                resource, observed = await self.encryption.plan(resource, observed)
                observed = update_last_copy(resource, observed, now=self.now())
                binding = update_last_copy(resource, replace(observed, binding=binding), now=self.now()).binding
                target = replace(resource, binding=binding)
                if binding is None:
                    target = reset_encryption(target)
                elif resource.binding is None:
                    target = recover_encryption(target, observed.replicas)
                plan += await self._plan_children(target, topic_id, check)
                observed, restore_plan = await self.restore.plan(resource, observed)
                plan += restore_plan
                problem = observed.problem
        except KubeFailure as error:
            problem = Finding(Reason.KUBE_UNAVAILABLE, str(error))
        if plan and problem is None and finding.reason in TOPIC_USABLE:
            count = "1 change waits" if len(plan) == 1 else f"{len(plan)} changes wait"
            problem = Finding(pause.reason, f"{count} to be carried out: {pause.message}")
        return replace(
            observed,
            problem=problem,
            wants_leader=resource.spec.write_mode is WriteMode.LEADER,
            access=access,
            pause=pause,
            plan=tuple(plan) if pause.reason is Reason.PLANNING else None,
        )

    async def _plan_children(self, resource: Resource, topic_id: str, check: TopicCheck) -> list[str]:
        try:
            return await self.children.plan(resource, topic_id=topic_id, check=check)
        except KubeRefused as error:
            return [str(error)]


def _plan_finalizer(resource: Resource) -> tuple[str, ...]:
    has, wants = constants.TOPIC_FINALIZER in resource.identity.finalizers, resource.spec.topic.is_reclaimed
    if has == wants:
        return ()
    return (f"{'set' if wants else 'remove'} the finalizer {constants.TOPIC_FINALIZER}",)


def _plan_topic(resource: Resource, decision: TopicDecision) -> tuple[Finding, str | None, list[str]]:
    """Return the state of the topic, the id for the replicas (None if none would start), and the pending changes."""
    name = resource.spec.topic.name
    match decision:
        case RefuseTopic(reason, message):
            return Finding(reason, message), resource.binding.id if resource.binding else None, []
        case CreateTopic(replication_factor=copies, config=config):
            settings = format_settings(config)
            text = f"create topic {name}: 1 partition, replication factor {copies}, {settings}"
            return Finding(Reason.PROGRESSING, f"there is no topic {name} yet"), PLACEHOLDER_ID, [text]
        case UseTopic(id=id_, alterations=alterations, reason=reason, message=message):
            plan = []
            if resource.binding is None or resource.binding.id != id_:
                reason, message = Reason.PROGRESSING, f"not bound yet; topic {name}, id {id_}, is there and fits"
                plan.append(f"adopt topic {name}, id {id_}")
            if alterations:
                settings = format_settings(alterations)
                plan.append(f"set on topic {name}: {settings}")
            return Finding(reason, message), id_, plan
