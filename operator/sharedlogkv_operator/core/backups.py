"""Derives `status.backup` from the Jobs of a store's CronJob, and the condition `BackedUp` from that status."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from msgspec import structs

from sharedlogkv_operator.core.backup_spec import BackupSpec
from sharedlogkv_operator.core.backup_status import Backup, BackupFailure, BackupStatus, RestoreStatus
from sharedlogkv_operator.core.conditions import Condition, ConditionStatus, Finding, format_time
from sharedlogkv_operator.core.cron import find_next_start
from sharedlogkv_operator.core.jobs import JobView
from sharedlogkv_operator.core.reasons import Reason
from sharedlogkv_operator.core.resource import Spec

CONDITION: Final = "BackedUp"


def are_backups_suspended(spec: Spec, restore: RestoreStatus | None) -> bool:
    """Return True while no backup may start.

    A store with `spec.bootstrap` waits until its replicas have reported that they have their data. A backup of the
    still empty store would become the newest backup of the folder, and the retention would delete a good one.
    """
    return spec.suspend or (spec.bootstrap is not None if restore is None else restore.is_pending)


def update_backup_status(
    previous: BackupStatus, jobs: Sequence[JobView], backup: BackupSpec, *, scheduled_since: datetime | None
) -> BackupStatus:
    """Return the status with the results of these Jobs. `scheduled_since` is the CronJob's creation time."""
    success, failure = previous.last_success, previous.last_failure
    for job in jobs:
        if job.ended is not None and not job.failure:
            success = _choose_success(success, job, job.ended)
        elif job.failure or job.obstacle:
            failure = _choose_failure(failure, job)
    if success is not None and failure is not None and failure.time <= success.completion_time:
        failure = None
    since = scheduled_since if success is None else success.completion_time
    return BackupStatus(success, failure, None if since is None else find_next_time(backup, after=since))


def find_next_time(backup: BackupSpec, *, after: datetime) -> datetime | None:
    """Return the first scheduled time after a moment, or None if the schedule is invalid or has no such time."""
    try:
        return find_next_start(backup.schedule, ZoneInfo(backup.time_zone), after=after)
    except (ValueError, ZoneInfoNotFoundError, OSError):
        return None


def judge_backups(spec: Spec, status: BackupStatus, restore: RestoreStatus | None, *, now: datetime) -> Condition:
    """Return the condition `BackedUp` of a store with `spec.backup`."""
    assert spec.backup is not None
    success, failure, due = status.last_success, status.last_failure, status.due_time
    last = "there is no backup yet"
    if success is not None:
        where = "" if success.location is None else f": {success.location}"
        last = f"the last good backup ended at {format_time(success.completion_time)}{where}"

    def condition(value: ConditionStatus, reason: Reason, *problem: str) -> Condition:
        return Finding(reason, "; ".join([*problem, last])).to_condition(CONDITION, value)

    if spec.suspend:
        return condition(ConditionStatus.UNKNOWN, Reason.SUSPENDED, "a suspended store takes no backups")
    if are_backups_suspended(spec, restore):
        return condition(ConditionStatus.UNKNOWN, Reason.BACKUP_PENDING, "backups wait until the store has its data")
    if failure is not None:
        return condition(ConditionStatus.FALSE, Reason.BACKUP_FAILED, f"Job {failure.job}: {failure.message}")
    if due is None:
        problem = "no backup is scheduled: the CronJob is missing (see Ready), or the schedule names no existing day"
        return condition(ConditionStatus.FALSE, Reason.BACKUP_NOT_SCHEDULED, problem)
    if now > due + timedelta(seconds=spec.backup.timeout_seconds):
        return condition(ConditionStatus.FALSE, Reason.BACKUP_OVERDUE, f"a backup was due at {format_time(due)}")
    if success is None:
        return condition(ConditionStatus.UNKNOWN, Reason.BACKUP_PENDING, f"the first one is due at {format_time(due)}")
    return condition(ConditionStatus.TRUE, Reason.BACKUP_SUCCEEDED)


def _choose_success(known: Backup | None, job: JobView, ended: datetime) -> Backup:
    """Return the newer backup. A result stays when the Job's pod is gone."""
    if known is not None and (known.completion_time, known.job) > (ended, job.name):
        return known
    if job.result is not None:
        return Backup(job.name, ended, **structs.asdict(job.result))
    return known if known is not None and known.job == job.name else Backup(job.name, ended)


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
