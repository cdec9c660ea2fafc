"""The step of a pass that runs the Job of `spec.bootstrap`, and reports a restore that is not finished."""

from collections.abc import Callable
from dataclasses import replace
from datetime import datetime

from msgspec import structs

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.backup.backups import are_backups_suspended
from sharedlogkv_operator.core.backup.job_manifests import (
    RESTORE,
    build_job_selector_text,
    build_restore_job,
    has_same_spec,
    name_restore_job,
)
from sharedlogkv_operator.core.backup.jobs import JobView
from sharedlogkv_operator.core.backup.restore import (
    UNSUPPORTED,
    JobAction,
    choose_job_action,
    describe_restore,
    update_restore_status,
)
from sharedlogkv_operator.core.children.adoption import is_owned
from sharedlogkv_operator.core.children.diff import Child, find_foreign_child
from sharedlogkv_operator.core.children.manifests import Manifest
from sharedlogkv_operator.core.errors import KubeFailure
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.backup_status import parse_restore_status
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.children import describe_conflict, describe_failure
from sharedlogkv_operator.reconcile.jobs import observe_job
from sharedlogkv_operator.reconcile.schedule import BUSY_SECONDS


class RestoreStep:
    """Manages the restore Jobs of all stores. It runs after the replicas were observed."""

    def __init__(self, kube: KubeClient, *, default_image: str, now: Callable[[], datetime]) -> None:
        """Create the step. `default_image` is for stores without `spec.image`."""
        self._kube = kube
        self._default_image = default_image
        self._now = now

    async def reconcile(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Create, replace or delete the Job, and add the state of the restore to the outcome."""
        outcome, action, live = await self._decide(resource, outcome)
        try:
            problem = None if action is None else await self._carry_out(resource, action, live)
        except KubeFailure as error:
            problem = describe_failure(error, f"Job {name_restore_job(resource.identity)}: ")
        spec, before = resource.spec, parse_restore_status(resource.status)
        after = outcome.restore or before
        if problem is not None and after is not None and not after.is_pending:
            log.warning("the restore Job was not deleted", resource=resource.identity.key, error=problem.message)
            problem = None  # The store has its data, and needs no Job.
        if spec.bootstrap and before is not None and before.is_pending and after is not None and after.empty:
            event = Event(False, EventReason.STARTED_EMPTY.value, "the store starts empty: no backup was restored")
            outcome = replace(outcome, events=(*outcome.events, event))
        if after is not None and after.warnings and after != before:
            event = Event(True, EventReason.RESTORE_WARNING.value, "; ".join(after.warnings))
            outcome = replace(outcome, events=(*outcome.events, event))
        if spec.backup and are_backups_suspended(spec, before) != are_backups_suspended(spec, after):
            outcome = replace(outcome, requeue_seconds=BUSY_SECONDS)  # The CronJob follows the written status.
        return replace(outcome, problem=outcome.problem or problem)

    async def plan(self, resource: Resource, outcome: Outcome) -> tuple[Outcome, list[str]]:
        """Return the outcome with the state of the restore, and a line for the pending change of the Job."""
        outcome, action, _ = await self._decide(resource, outcome)
        return outcome, [] if action is None else [f"{action.value} Job {name_restore_job(resource.identity)}"]

    async def _decide(
        self, resource: Resource, outcome: Outcome
    ) -> tuple[Outcome, JobAction | None, JsonObject | None]:
        """Return the new outcome, the change of the Job, and the Job as it was read."""
        if resource.binding is not None and resource.binding.rescued:  # An older backup must not fill this topic.
            resource = replace(resource, spec=structs.replace(resource.spec, bootstrap=None))
        spec, replicas, now = resource.spec, outcome.replicas, self._now()
        previous, reported = parse_restore_status(resource.status), replicas.restore if replicas else None
        # A store that has never had a restore has no Job, so it needs no rights on Jobs either.
        live, job, unreadable = None, None, None
        try:
            live, job = await self._read_job(resource) if spec.bootstrap or previous else (None, None)
        except KubeFailure as error:
            unreadable = describe_failure(error, f"Job {name_restore_job(resource.identity)}: ")
        status = update_restore_status(spec, previous, reported, job)
        wanted = self._build_job(resource)
        is_current = wanted is not None and live is not None and has_same_spec(wanted, live)
        action = choose_job_action(spec, status, job, is_job_current=is_current, now=now)
        if unreadable or (reported is None and action is not JobAction.DELETE):
            action = None  # The status may be outdated, and no replica could take the data.
        if status is not None and status.warnings and status != previous:
            action = None  # The Job has the only copy of its warnings until the status is written.
        finding = describe_restore(spec, status, None if action is JobAction.REPLACE else job)
        if spec.bootstrap and status is None and replicas is not None and replicas.lacks_restore_api:
            finding = UNSUPPORTED
        problem = outcome.problem or (unreadable if spec.bootstrap and finding else None)
        return replace(outcome, restore=status, incomplete=finding, problem=problem), action, live

    async def _read_job(self, resource: Resource) -> tuple[JsonObject | None, JobView | None]:
        identity = resource.identity
        selector = build_job_selector_text(identity, RESTORE)
        for job in await self._kube.list_jobs(identity.namespace, selector):
            if is_owned(job, identity) and get_object(job, "metadata")["name"] == name_restore_job(identity):
                pods = await self._kube.list_pods(identity.namespace, selector)
                return job, await observe_job(self._kube, job, pods, now=self._now())
        return None, None

    async def _carry_out(self, resource: Resource, action: JobAction, seen: JsonObject | None) -> Finding | None:
        """Change the Job, or return a conflict. A Job stays if the cache had `seen` another Job, or none."""
        identity, wanted = resource.identity, self._build_job(resource)
        name = name_restore_job(identity)
        live = await self._kube.get_child("Job", identity.namespace, name, fresh=True)
        if live is not None:
            if (foreign := find_foreign_child(identity, [Child("Job", wanted, live)])) is not None:
                return describe_conflict(foreign)
            uid = str(get_object(live, "metadata")["uid"])
            if seen is None or get_object(seen, "metadata")["uid"] != uid:
                return None
            await self._kube.delete_child("Job", identity.namespace, name, uid=uid)
        if wanted is not None and action is not JobAction.DELETE:
            await self._kube.apply_child(wanted)
            log.info("a restore was started", resource=identity.key)
        return None

    def _build_job(self, resource: Resource) -> Manifest | None:
        bootstrap = resource.spec.bootstrap
        return None if bootstrap is None else build_restore_job(resource, bootstrap, default_image=self._default_image)
