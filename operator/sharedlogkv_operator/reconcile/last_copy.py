"""The steps of a pass for pods with the last copy: records them, backs them up, and passes on an accepted loss.

`core/topic/last_copy.py` finds these pods, and `children` holds them.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime

from msgspec import structs

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.backup.backups import lacks_recipients
from sharedlogkv_operator.core.backup.job_manifests import build_loss_job, name_loss_job
from sharedlogkv_operator.core.children.adoption import is_owned
from sharedlogkv_operator.core.errors import KubeFailure
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.topic.last_copy import name_damage, update_last_copy
from sharedlogkv_operator.core.topic.rescue import is_hold_requested
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.replicas import ReplicaObserver
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS
from sharedlogkv_operator.reconcile.upgrade import UpgradeGate


@dataclass(frozen=True)
class LastCopyStep:
    """Keeps no state of its own. All stores share it. `default_image` is for stores without `spec.image`."""

    kube: KubeClient
    observer: ReplicaObserver
    replica_client: ReplicaClient
    upgrades: UpgradeGate
    default_image: str
    now: Callable[[], datetime]

    async def record(self, resource: Resource, outcome: Outcome) -> tuple[Resource, Outcome]:
        """Write a change of `lastCopy` to the status before any step acts on it.

        Raises:
            KubeUnavailable, KubeRefused, ResourceGone: the status can't be written.
        """
        before = outcome.binding and outcome.binding.last_copy
        outcome = update_last_copy(resource, outcome, now=self.now())
        if outcome.binding is not None and outcome.binding.last_copy != before:
            status = {**resource.status, "topic": outcome.binding.to_json()}
            resource = resource.after_write(await self.kube.write_status(resource.identity, status))
        return resource, outcome

    async def back_up(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Start one backup for each loss. The Job's name follows from the recorded loss, so no pass starts a second.

        The Job has the operator's image even before the store's upgrade, because an earlier release can't take this
        backup. If that image has failed, the Job has the replicas' image.
        """
        identity, binding, backup = resource.identity, outcome.binding, resource.spec.backup
        last_copy = resource.binding.last_copy if resource.binding else None
        if backup is None or binding is None or last_copy is None or last_copy.backup_job is not None:
            return outcome
        if last_copy.since is None or (outcome.restore is not None and outcome.restore.is_pending):
            return outcome
        if lacks_recipients(resource):
            return outcome  # `BackedUp` says what to set, and the Job starts then.
        name = name_loss_job(identity, last_copy.since)
        try:
            cron_job = await self.kube.get_child("CronJob", identity.namespace, identity.name)
            if cron_job is None or not is_owned(cron_job, identity):
                return outcome  # `BackedUp` has the cause.
            if await self.kube.get_child("Job", identity.namespace, name, fresh=True) is None:
                if await self.upgrades.find_halt(resource):
                    resource = self.upgrades.keep_image(resource)
                job = build_loss_job(resource, backup, cron_job, name=name, default_image=self.default_image)
                await self.kube.apply_child(job)
        except KubeFailure as error:
            problem = f"the backup of the last copy has not started: {error}"
            return replace(outcome, backup_problem=problem, requeue_seconds=SOON_SECONDS)
        return replace(outcome, binding=structs.replace(binding, last_copy=structs.replace(last_copy, backup_job=name)))

    async def accept_damage(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Tell the replicas that a person has accepted `LogDamaged`. The annotation stays until all have heard it."""
        binding, replicas = outcome.binding, outcome.replicas
        accepted = resource.annotations.get(constants.ACCEPT_LOSS_ANNOTATION)
        if binding is None or binding.last_copy is None or replicas is None or accepted is None:
            return outcome
        if accepted != name_damage(binding) or not resource.spec.topic.allow_data_loss or is_hold_requested(resource):
            return outcome
        outcome = replace(outcome, requeue_seconds=SOON_SECONDS)
        warning = replicas.damaged_pods
        heard = [await self._send(resource, pod.ip) for pod in replicas.pods if pod.name in warning and pod.ip]
        if not all(heard) or not replicas.statuses.keys() >= set(binding.last_copy.pods):
            return outcome
        event = Event(True, EventReason.TOPIC_LOSS_ACCEPTED.value, f"the damage of topic {binding.name} was accepted")
        finished = tuple({*outcome.finished_annotations, constants.ACCEPT_LOSS_ANNOTATION})
        return replace(outcome, events=(*outcome.events, event), finished_annotations=finished)

    async def _send(self, resource: Resource, address: str) -> bool:
        if problem := await self.observer.send(resource.identity, address, self.replica_client.accept_loss):
            log.warning("a replica has not heard of an accepted loss", resource=resource.identity.key, error=problem)
        return not problem
