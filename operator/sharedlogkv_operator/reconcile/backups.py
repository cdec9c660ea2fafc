"""The step of a pass that reads the results of a store's backups. `children` applies their CronJob."""

from dataclasses import replace
from datetime import datetime

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.adoption import is_owned
from sharedlogkv_operator.core.backup_status import BackupStatus, parse_backup_status
from sharedlogkv_operator.core.backups import update_backup_status
from sharedlogkv_operator.core.conditions import Outcome
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.job_manifests import BACKUP, build_job_selector_text
from sharedlogkv_operator.core.jobs import is_dependent, view_job
from sharedlogkv_operator.core.json_fields import get_object
from sharedlogkv_operator.core.resource import Resource
from sharedlogkv_operator.logs import log


async def observe_backups(kube: KubeClient, resource: Resource, outcome: Outcome) -> Outcome:
    """Add the state of the backups to the outcome. If it can't be read, the status stays and becomes overdue."""
    identity, backup = resource.identity, resource.spec.backup
    if backup is None:
        return replace(outcome, backups=BackupStatus())
    selector = build_job_selector_text(identity, BACKUP)
    try:
        cron_job = await kube.get_child("CronJob", identity.namespace, identity.name)
        jobs = await kube.list_jobs(identity.namespace, selector)
        pods = await kube.list_pods(identity.namespace, selector)
    except (KubeRefused, KubeUnavailable) as error:
        log.warning("the backups can't be read", resource=identity.key, error=str(error))
        return outcome
    views, since = [], None
    if cron_job is not None and is_owned(cron_job, identity):  # The Jobs of a former store have backed up other data.
        views = [view_job(job, pods) for job in jobs if is_dependent(job, cron_job)]
        since = datetime.fromisoformat(str(get_object(cron_job, "metadata")["creationTimestamp"]))
    status = update_backup_status(parse_backup_status(resource.status), views, backup, scheduled_since=since)
    return replace(outcome, backups=status)
