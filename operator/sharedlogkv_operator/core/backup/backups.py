"""Derives `status.backup` from the Jobs of a store's CronJob, and the condition `BackedUp` from that status."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.backup.cron import find_next_start
from sharedlogkv_operator.core.backup.job_manifests import compute_destination_digest
from sharedlogkv_operator.core.backup.jobs import JobView
from sharedlogkv_operator.core.model.backup_spec import BackupSpec
from sharedlogkv_operator.core.model.backup_status import Backup, BackupFailure, BackupStatus, RestoreStatus
from sharedlogkv_operator.core.model.conditions import Condition, ConditionStatus, Finding, format_time
from sharedlogkv_operator.core.model.resource import Resource, Spec, TopicBinding

CONDITION: Final = "BackedUp"
NO_RECIPIENTS: Final = (
    "the store is encrypted, so it takes no plain backups; create a key with `age-keygen`, and put its public key into "
    "spec.backup.recipients"
)


def lacks_recipients(resource: Resource) -> bool:
    """Return True if `spec.backup` would write plain data of an encrypted topic. No Job may start then."""
    backup = resource.spec.backup
    return resource.encryption is not None and backup is not None and not backup.recipients


def are_backups_suspended(spec: Spec, restore: RestoreStatus | None) -> bool:
    """Return True while no backup may start.

    A store with `spec.bootstrap` waits until its replicas have reported that they have their data. A backup of the
    still empty store would be of a second store, and the restore could no longer tell which one to take.
    """
    return spec.suspend or (spec.bootstrap is not None if restore is None else restore.is_pending)


def follow_store(
    status: BackupStatus, binding: TopicBinding | None, restore: RestoreStatus | None, *, now: datetime
) -> BackupStatus:
    """Return the status without the backups of former data: of another topic or store, or from before a restore."""
    if binding is None:
        return status
    is_other_topic = status.topic_id not in (None, binding.id)
    is_other_store = binding.store_id is not None and status.store_id not in (None, binding.store_id)
    is_refilled = restore is not None and restore.is_pending and status.last_success is not None
    if is_other_topic or is_other_store or is_refilled:
        status = BackupStatus(since=now.replace(microsecond=0))
    return structs.replace(status, topic_id=binding.id, store_id=binding.store_id or status.store_id)


def update_backup_status(
    previous: BackupStatus, jobs: Sequence[JobView], spec: Spec, *, scheduled_since: datetime | None, now: datetime
) -> BackupStatus:
    """Return the status with the results of these Jobs. `scheduled_since` is the CronJob's creation time."""
    assert spec.backup is not None
    success, failure = previous.last_success, previous.last_failure
    destination = compute_destination_digest(spec.backup, spec.job_template)
    if success is not None and success.destination_digest is None:
        is_there = success.location is None or success.location.rpartition("/")[0] + "/" == spec.backup.destination.url
        success = structs.replace(success, destination_digest=destination if is_there else "")
    known = success
    for job in jobs:
        if previous.since is not None and job.created < previous.since:
            continue
        if job.has_succeeded:
            success = _choose_success(success, job, destination)
        elif success is not None and success.job == job.name:
            continue  # Its pod is gone, and only a sidecar has made the Job fail.
        elif job.failure or job.obstacle:
            failure = _choose_failure(failure, job)
    if success is not None and failure is not None and failure.time <= success.completion_time:
        failure = None
    since = scheduled_since and max(scheduled_since, previous.since or scheduled_since)
    since = since if success is None else success.completion_time
    due = None if since is None else find_next_time(spec.backup, after=since)
    has_new_backup = success is not None and (known is None or success.completion_time > known.completion_time)
    if _is_overdue(previous.due_time, spec.backup, now) and not has_new_backup:
        due = previous.due_time  # Another schedule, or a new CronJob, does not make up for the missed backup.
    return structs.replace(previous, last_success=success, last_failure=failure, due_time=due)


def find_next_time(backup: BackupSpec, *, after: datetime) -> datetime | None:
    """Return the first scheduled time after a moment, or None if the schedule is invalid or has no such time."""
    try:
        return find_next_start(backup.schedule, ZoneInfo(backup.time_zone), after=after)
    except (ValueError, ZoneInfoNotFoundError, OSError):
        return None


def judge_backups(
    spec: Spec, status: BackupStatus, restore: RestoreStatus | None, *, problem: str | None, now: datetime
) -> Condition:
    """Return the condition `BackedUp` of a store with `spec.backup`. `problem` is `Outcome.backup_problem`."""
    assert spec.backup is not None
    success, failure, due = status.last_success, status.last_failure, status.due_time

    def condition(value: ConditionStatus, reason: Reason, *cause: str) -> Condition:
        return Finding(reason, "; ".join([*cause, _describe_last_backup(status)])).to_condition(CONDITION, value)

    if spec.suspend:
        return condition(ConditionStatus.UNKNOWN, Reason.SUSPENDED, "a suspended store takes no backups")
    if problem is not None:
        return condition(ConditionStatus.FALSE, Reason.BACKUP_NOT_SCHEDULED, problem)
    if are_backups_suspended(spec, restore):
        return condition(ConditionStatus.UNKNOWN, Reason.BACKUP_PENDING, "backups wait until the store has its data")
    if failure is not None:
        return condition(ConditionStatus.FALSE, Reason.BACKUP_FAILED, f"Job {failure.job}: {failure.message}")
    if due is None:
        problem = "no backup is scheduled: the CronJob is missing (see Ready), or the schedule names no existing day"
        return condition(ConditionStatus.FALSE, Reason.BACKUP_NOT_SCHEDULED, problem)
    if _is_overdue(due, spec.backup, now):
        return condition(ConditionStatus.FALSE, Reason.BACKUP_OVERDUE, f"a backup was due at {format_time(due)}")
    if success is None:
        return condition(ConditionStatus.UNKNOWN, Reason.BACKUP_PENDING, f"the first one is due at {format_time(due)}")
    if success.destination_digest != compute_destination_digest(spec.backup, spec.job_template):
        pending = f"the destination has changed, and its first backup is due at {format_time(due)}"
        return condition(ConditionStatus.UNKNOWN, Reason.BACKUP_PENDING, pending)
    return condition(ConditionStatus.TRUE, Reason.BACKUP_SUCCEEDED)


def _is_overdue(due: datetime | None, backup: BackupSpec, now: datetime) -> bool:
    return due is not None and now > due + timedelta(seconds=backup.timeout_seconds)


def _describe_last_backup(status: BackupStatus) -> str:
    if (success := status.last_success) is None:
        since = "" if status.since is None else f" of the data that the store has had since {format_time(status.since)}"
        return f"there is no backup yet{since}"
    where = "" if success.location is None else f": {success.location}"
    warnings = "".join(f"; warning: {warning}" for warning in success.warnings)
    return f"the last good backup ended at {format_time(success.completion_time)}{where}{warnings}"


def _choose_success(known: Backup | None, job: JobView, destination: str) -> Backup:
    """Return the backup at the present destination, or else the newer one. A result stays when the pod is gone."""
    assert job.ended is not None
    found = Backup(job.name, job.ended, destination_digest=job.destination_digest)
    if job.result is not None:
        found = structs.replace(found, **structs.asdict(job.result))
    if known is None or known.job == job.name:
        return found if known is None or job.result is not None else known
    return max(known, found, key=lambda each: (each.destination_digest == destination, each.completion_time, each.job))


def _choose_failure(known: BackupFailure | None, job: JobView) -> BackupFailure:
    """Return the newer failure. A cause stays when the pods are gone, as they are after the Job's deadline."""
    time = job.ended or job.created
    if known is not None and (known.time, known.job) > (time, job.name):
        return known
    earlier = known.message if known is not None and known.job == job.name else ""
    obstacle = job.obstacle and f"its pod can't start: {job.obstacle}"
    # At the deadline, the error of the killed container would hide the cause.
    error = "" if job.failure.startswith("DeadlineExceeded") else job.error
    return BackupFailure(job.name, time, obstacle or error or earlier or job.failure)
