"""Keeps the operator's new template out of the CronJob of a store that waits for its upgrade."""

from typing import Final

from sharedlogkv_operator.core.children.diff import Child, is_outdated
from sharedlogkv_operator.core.children.manifests import Manifest, add_metadata, compute_digest
from sharedlogkv_operator.core.children.upgrade import SETTINGS_LABEL, read_label
from sharedlogkv_operator.core.json_fields import get_object
from sharedlogkv_operator.core.model.resource import Resource

CRON_JOB_FIELDS: Final = ("backup", "jobTemplate", "podTemplate", "image", "inheritedMetadata")
"""The fields of the spec from which the CronJob is built."""


def add_settings_label(resource: Resource, cron_job: Manifest) -> Manifest:
    """Return the manifest with a digest of the store's settings for it."""
    return add_metadata(cron_job, "labels", {SETTINGS_LABEL: _digest_settings(resource, cron_job)})


def needs_cron_job_write(resource: Resource, cron_job: Child, *, is_waiting: bool) -> bool:
    """Return True if the CronJob must change. A waiting store changes it only for new settings."""
    wanted, live = cron_job.wanted, cron_job.live
    label = read_label(live or {}, SETTINGS_LABEL)  # Releases before 0.4.0 set no label.
    if wanted is None or label is None:
        return is_outdated(resource.identity, cron_job)
    return label != _digest_settings(resource, wanted) or (not is_waiting and is_outdated(resource.identity, cron_job))


def _digest_settings(resource: Resource, cron_job: Manifest) -> str:
    stored, is_suspended = get_object(resource.raw, "spec"), get_object(cron_job, "spec")["suspend"]
    return compute_digest([is_suspended, *(stored.get(name) for name in CRON_JOB_FIELDS)])
