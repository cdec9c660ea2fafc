"""The step of a pass that reads the results of a store's backups, and ends Jobs that block the schedule.

`children` applies the CronJob. No failure of this step reaches another condition than `BackedUp`.
"""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

from sharedlogkv_operator.clients.cache import parse_metadata
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.backup.backups import NO_RECIPIENTS, follow_store, lacks_recipients, update_backup_status
from sharedlogkv_operator.core.backup.job_manifests import BACKUP, build_job_selector_text, has_template, is_loss_job
from sharedlogkv_operator.core.backup.jobs import GRACE, JobView, is_dependent
from sharedlogkv_operator.core.children.adoption import is_owned
from sharedlogkv_operator.core.errors import KubeFailure, KubeRefused
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.backup_status import BackupStatus, parse_backup_status
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.resource import Identity, Resource
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.jobs import observe_job


async def observe_backups(
    kube: KubeClient, resource: Resource, outcome: Outcome, *, now: datetime
) -> tuple[Outcome, list[JsonObject]]:
    """Return the outcome with the state of the backups, and the Jobs to end after the status has their result.

    While the API server does not answer, the status stays and becomes overdue.
    """
    identity, spec = resource.identity, resource.spec
    if spec.backup is None:
        return replace(outcome, backups=BackupStatus()), []
    if lacks_recipients(resource):
        outcome = replace(outcome, backup_problem=NO_RECIPIENTS)
    binding = outcome.binding or resource.binding
    status = follow_store(parse_backup_status(resource.status), binding, outcome.restore, now=now)
    try:
        cron_job, jobs = await _read_jobs(kube, identity, now)
    except KubeFailure as error:
        log.warning("the backups can't be read", resource=identity.key, error=str(error))
        problem = f"the operator can't read the backups' Jobs: {error}" if isinstance(error, KubeRefused) else None
        return replace(outcome, backups=status, backup_problem=outcome.backup_problem or problem), []
    created = get_object(cron_job, "metadata").get("creationTimestamp")
    since = datetime.fromisoformat(str(created)) if created else None
    status = update_backup_status(status, [view for _, view in jobs], spec, scheduled_since=since, now=now)
    blocking = [job for job, view in jobs if outcome.pause is None and _is_blocking(job, view, cron_job, now)]
    return replace(outcome, backups=status), blocking


async def end_jobs(kube: KubeClient, identity: Identity, jobs: Sequence[JsonObject]) -> None:
    """Delete the Jobs with their pods. After a failure, the next pass or the Job's deadline ends them."""
    for metadata in map(parse_metadata, jobs):
        try:
            await kube.delete_child("Job", identity.namespace, metadata.name, uid=metadata.uid)
            log.info("a Job that would not end was deleted", resource=identity.key, job=metadata.name)
        except KubeFailure as error:
            log.warning("a Job was not deleted", resource=identity.key, job=metadata.name, error=str(error))


async def _read_jobs(
    kube: KubeClient, identity: Identity, now: datetime
) -> tuple[JsonObject, list[tuple[JsonObject, JobView]]]:
    """Return the store's CronJob, which is empty if there is none, and its Jobs."""
    cron_job = await kube.get_child("CronJob", identity.namespace, identity.name)
    if cron_job is None or not is_owned(cron_job, identity):  # The Jobs of a former store have backed up other data.
        return {}, []
    selector = build_job_selector_text(identity, BACKUP)
    jobs = [job for job in await kube.list_jobs(identity.namespace, selector) if is_dependent(job, cron_job)]
    pods = await kube.list_pods(identity.namespace, selector)
    return cron_job, [(job, await observe_job(kube, job, pods, now=now)) for job in jobs]


def _is_blocking(job: JsonObject, view: JobView, cron_job: JsonObject, now: datetime) -> bool:
    """Return True if a sidecar holds the Job, or if it can't start and the spec has changed since its creation."""
    if view.is_held:
        return view.ended is not None and now >= view.ended + GRACE
    return bool(view.obstacle) and not has_template(job, cron_job) and not is_loss_job(job)
