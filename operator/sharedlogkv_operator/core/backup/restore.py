"""Decides about the Job that fills a new store, and describes a restore that is not finished.

Only the replicas know whether the log needs a restore. The Job exists while they wait for one and the spec has
`bootstrap`. So the same manifest serves a topic that has data, and restores into a topic that is new.

The kubelet repeats a failed command, with a back-off of up to five minutes. A changed spec replaces the Job at once.
A restore that a user begins in a serving store gets no Job, because the Job would replace the user's data.
"""

from datetime import datetime
from enum import Enum
from typing import Final

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.backup.jobs import GRACE, JobView
from sharedlogkv_operator.core.model.backup_status import RestoreState, RestoreStatus
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.resource import Spec

FIELDS_BY_OPTION: Final = {
    "--store": "store",
    "--before": "time",
    "--allow-empty": "allowEmpty",
    "--identity": "identitySecretRef",
}
"""The fields of `spec.bootstrap.backup` for the options that the command's errors name."""

ENCRYPTED_SOURCE: Final = (
    "the source is encrypted, so its clone must be too; create this store again with spec.encryption and another "
    "topic.name"
)

PLAIN_TARGET: Final = "spec.bootstrap names a key for encrypted backups, but the data is not encrypted in this store"

FAILED_ATTEMPTS_LIMIT: Final = 3
"""From this many failures on, the reason is `RestoreFailed`, also during an attempt. A change would reset alerts."""

UNSUPPORTED: Final = Finding(
    Reason.RESTORE_UNSUPPORTED,
    "the replicas' image is too old for spec.bootstrap, so they serve the topic as it is; remove spec.bootstrap, or "
    "delete the store and its topic and create it without spec.image",
)


class JobAction(Enum):
    """A change of the restore Job. The values are the verbs for `status.plan`."""

    CREATE = "create"
    DELETE = "delete"
    REPLACE = "replace"


def update_restore_status(
    spec: Spec, previous: RestoreStatus | None, reported: RestoreStatus | None, job: JobView | None
) -> RestoreStatus | None:
    """Return the state of the restore, with the location of a restored backup; None if it is not known."""
    status = reported or previous
    if status is not None and status.state is RestoreState.RUNNING:
        was_serving = previous is not None and (previous.manual or not previous.is_pending)
        return structs.replace(status, manual=was_serving and job is None and spec.bootstrap is not None)
    if status is None or status.state is not RestoreState.FINISHED:
        return status
    if status.backup_revision == 0:
        return structs.replace(status, empty=True)
    source, result = spec.bootstrap and spec.bootstrap.backup, job and job.result
    if source and result and result.revision == status.backup_revision:
        warnings = list(result.warnings)
        if source.identity_secret_ref and spec.encryption is None and "not encrypted" not in " ".join(warnings):
            warnings.append(PLAIN_TARGET)  # The command of an older image does not warn.
        return structs.replace(status, location=result.location, warnings=warnings)
    if previous is not None and structs.replace(previous, location=None, warnings=[]) == status:
        return previous
    return status


def choose_job_action(
    spec: Spec, status: RestoreStatus | None, job: JobView | None, *, is_job_current: bool, now: datetime
) -> JobAction | None:
    """Return the change that the Job needs, or None. `is_job_current` is True if it matches the spec."""
    if spec.bootstrap is None or spec.suspend:
        return None if job is None else JobAction.DELETE
    if status is None or status.manual:
        return None
    if not status.is_pending:
        # A running command is about to write its result. An ended one waits until the Job shows the success.
        is_ending = job is not None and job.is_active and (job.is_running or (job.has_succeeded and not job.is_held))
        return None if job is None or is_ending else JobAction.DELETE
    if job is None:
        return JobAction.CREATE
    has_ended_without_effect = job.ended is not None and now >= job.ended + GRACE
    return JobAction.REPLACE if has_ended_without_effect or not is_job_current else None


def describe_restore(spec: Spec, status: RestoreStatus | None, job: JobView | None) -> Finding | None:
    """Return the reason why the store is not complete, or None if it is."""
    if spec.suspend or (status is not None and not status.is_pending):
        return None
    if status is None:
        text = "no replica has reported yet whether the topic needs the restore of spec.bootstrap"
        return None if spec.bootstrap is None else Finding(Reason.RESTORING, text)
    if spec.bootstrap is None or status.manual:
        text = "clients are refused until `slkv restore` has finished; if it was interrupted, run it again"
        if spec.topic.move_from and not status.manual:
            text += (
                f". If instead a move has lost its pods, the topic with the id {spec.topic.move_from} still has the "
                f"data: delete this resource, and create it from the manifest of before the move"
            )
        return Finding(Reason.RESTORING, text)
    if job is None:
        return Finding(Reason.RESTORING, "clients are refused until the restore of spec.bootstrap has finished")
    if spec.bootstrap.store is not None and "the store is encrypted" in job.error:
        return Finding(Reason.RESTORE_FAILED, f"Job {job.name} fails: {ENCRYPTED_SOURCE}")
    advice = "".join(
        f"; {option} is spec.bootstrap.backup.{field}"
        for option, field in FIELDS_BY_OPTION.items()
        if option in job.error and spec.bootstrap.backup is not None
    )
    if problem := _find_problem(job):
        return Finding(Reason.RESTORE_FAILED, f"Job {job.name} fails, and is tried again: {problem}{advice}")
    earlier = f"; an earlier attempt failed: {job.error}{advice}" if job.error else ""
    return Finding(Reason.RESTORING, f"clients are refused until Job {job.name} has restored the data{earlier}")


def _find_problem(job: JobView) -> str:
    if job.obstacle:
        return f"its pod can't start: {job.obstacle}"
    if job.failure:
        return job.error or job.failure
    return job.error if job.failed_attempts >= FAILED_ATTEMPTS_LIMIT and not job.has_succeeded else ""
