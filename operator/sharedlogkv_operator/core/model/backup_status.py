"""The parts of the status that describe backups and a restore. They outlive the Jobs from which they come."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from enum import Enum

import msgspec

from sharedlogkv.api.status import RestoreProgress
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject, get_object


class Backup(ApiStruct, frozen=True):
    """`status.backup.lastSuccess`. The optional fields are None if the Job's pod was gone before it was read."""

    job: str
    completion_time: datetime
    location: str | None = None
    time: datetime | None = None
    revision: int | None = None
    keys: int | None = None
    size_bytes: int | None = None
    warnings: Sequence[str] = []  # A tuple would never equal the stored status.
    destination_digest: str | None = None  # None in the status of an earlier release


class BackupFailure(ApiStruct, frozen=True):
    """`status.backup.lastFailure`."""

    job: str
    time: datetime
    message: str


class BackupStatus(ApiStruct, frozen=True):
    """`status.backup`.

    Attributes:
        last_success: the newest good backup.
        last_failure: the newest failure; None if a good backup has followed it.
        due_time: the first scheduled time after the last good backup; None if it is not known.
        topic_id: the topic that the fields above describe.
        store_id: the store that they describe; None until a replica has read its id.
        since: the time at which the resource got this store; None if it has had no other one.
    """

    last_success: Backup | None = None
    last_failure: BackupFailure | None = None
    due_time: datetime | None = None
    topic_id: str | None = None
    store_id: str | None = None
    since: datetime | None = None


class RestoreState(Enum):
    """The progress of a restore, as replicas report it. If they differ, the first of these states counts."""

    RUNNING = "Running"
    AWAITED = "Awaited"
    FINISHED = "Finished"
    NONE = "None"


class RestoreStatus(ApiStruct, frozen=True):
    """`status.restore`.

    Attributes:
        state: the progress.
        backup_revision: the revision of the backup; None until a restore has begun.
        location: the URL of the backup, if the operator has restored it from object storage.
        warnings: the warnings of that restore.
        empty: True if the restore has finished without a backup.
        manual: True while a user's restore runs instead of `spec.bootstrap`.
    """

    state: RestoreState
    backup_revision: int | None = None
    location: str | None = None
    warnings: Sequence[str] = []
    empty: bool = False
    manual: bool = False

    @property
    def is_pending(self) -> bool:
        """True while the replicas refuse clients."""
        return self.state in (RestoreState.AWAITED, RestoreState.RUNNING)


def merge_reports(reports: Iterable[RestoreProgress | None]) -> RestoreStatus | None:
    """Return the first reported state in the order of `RestoreState`; None if no replica reports a state."""
    statuses = (_parse_report(report) for report in reports if report is not None)
    return min(statuses, key=lambda status: list(RestoreState).index(status.state), default=None)


def _parse_report(report: RestoreProgress) -> RestoreStatus:
    # An unknown state of a newer replica must not count as complete.
    state = next((state for state in RestoreState if state.value == report.state), RestoreState.RUNNING)
    has_begun = state in (RestoreState.RUNNING, RestoreState.FINISHED)
    return RestoreStatus(state, report.backup_revision if has_begun else None)


def parse_backup_status(status: JsonObject) -> BackupStatus:
    """Return `status.backup`, which is empty before the first backup."""
    return msgspec.convert(get_object(status, "backup"), BackupStatus)


def parse_restore_status(status: JsonObject) -> RestoreStatus | None:
    """Return `status.restore`, or None if the status lacks it."""
    restore = get_object(status, "restore")
    return msgspec.convert(restore, RestoreStatus) if restore else None
