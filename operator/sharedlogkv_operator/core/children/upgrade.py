"""Tells an upgrade of a Deployment from a change of its store's spec, and records both in the Deployment's labels.

The labels survive a restart of the operator. `core.upgrade` decides when a store is upgraded.
"""

from datetime import UTC, datetime
from enum import Enum, auto
from typing import Final

from sharedlogkv.api import names
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.kafka_settings import parse_applied_kafka_spec, read_login_account
from sharedlogkv_operator.core.children.manifests import Manifest, add_metadata, compute_digest
from sharedlogkv_operator.core.children.scaling import count_replicas, read_replicas
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.pods import MEMORY_LABEL, read_encryption, read_template_variables
from sharedlogkv_operator.core.model.replica_settings import SETTINGS, list_values
from sharedlogkv_operator.core.model.resource import Resource

GENERATION_LABEL: Final = f"{names.GROUP}/applied-generation"
"""The generation of the store from which the Deployment was built."""

TEMPLATE_LABEL: Final = f"{names.GROUP}/applied-template"
"""The digest of the pod template that the operator has built."""

SETTINGS_LABEL: Final = f"{names.GROUP}/applied-settings"
"""The digest of the stored fields that the child's pods are built from. It is the same in every release."""

PINNED_LABEL: Final = f"{names.GROUP}/applied-pinned-image"
"""Present if the image is from `spec.image`."""

STARTED_LABEL: Final = f"{names.GROUP}/applied-upgrade-time"
"""The start of the latest upgrade, in Unix seconds."""

TRIAL_LABEL: Final = f"{names.GROUP}/applied-trial"
"""Present from the store's turn for as long as its trial runs or fails."""

PREVIOUS_IMAGE_ANNOTATION: Final = f"{names.GROUP}/applied-previous-image"
"""The default image before the latest upgrade. An image that was replaced during its trial does not count."""

NON_POD_FIELDS: Final = frozenset(
    {"replicas", "suspend", "autoscaling", "rollout", "disruptionBudget", "inheritedMetadata"}
    | {"service", "networkPolicy", "access", "backup", "jobTemplate"}
)
"""The fields of the spec that do not affect the replicas' pod template, except through a row of `SETTINGS`."""

URGENT_VARIABLES: Final = (
    constants.ENV_LOG,
    names.ENV_TOPIC_ID,
    constants.ENV_OWNER,
    constants.ENV_WRITE_MODE,
)
"""A change of these variables is not an upgrade, so it rolls out at once.

They can change without a new generation, for example in the second step of a change of the write mode.
"""


class Turn(Enum):
    """The part of the upgrade that a store takes in this pass."""

    NOT_NEEDED = auto()  # the store has the operator's image and template
    WAIT = auto()  # the store keeps its image
    TRIAL = auto()  # the store is upgraded, and holds a place in the wave until its trial ends
    OUT_OF_TURN = auto()  # the store is upgraded, and no other store waits for it


def needs_upgrade(resource: Resource, wanted: Manifest, live: JsonObject) -> bool:
    """Return True if the manifest has a new default image, or a new template that the store has not asked for."""
    if read_label(live, TEMPLATE_LABEL) is None or not has_other_template(wanted, live):
        return False
    has_new_default = resource.spec.image is None and read_image(wanted) != read_image(live)
    return has_new_default or not has_new_pod_settings(resource, wanted, live)


def is_only_upgrade(resource: Resource, wanted: Manifest, live: JsonObject) -> bool:
    """Return True if a running Deployment changes only because the operator or its default image is new."""
    return (
        needs_upgrade(resource, wanted, live)
        and has_current_generation(resource, live)
        and not has_new_pod_settings(resource, wanted, live)
        and 0 < count_replicas(resource.spec, live) == read_replicas(live)
    )


def has_new_pod_settings(resource: Resource, wanted: Manifest, live: JsonObject) -> bool:
    """Return True if the store itself may need new pods, with or without an upgrade."""
    return (
        not (has_current_generation(resource, live) or read_label(live, SETTINGS_LABEL) == _digest_settings(resource))
        or read_label(live, MEMORY_LABEL) != read_label(wanted, MEMORY_LABEL)
        or read_label(live, constants.PAUSE_LABEL) is not None  # the rollout of an accepted loss
        or _read_urgent_settings(wanted) != _read_urgent_settings(live)
    )


def has_other_template(wanted: Manifest, live: JsonObject) -> bool:
    """Return True if applying the manifest starts a rollout."""
    return read_label(live, TEMPLATE_LABEL) != _digest_template(wanted)


def has_current_generation(resource: Resource, deployment: JsonObject) -> bool:
    """Return True if the spec has not changed since the Deployment was applied."""
    return read_label(deployment, GENERATION_LABEL) == str(resource.identity.generation)


def keep_template(resource: Resource, wanted: Manifest, live: JsonObject) -> Manifest:
    """Return the manifest of a waiting store. It has the live pod template, unless the store itself needs new pods."""
    if has_new_pod_settings(resource, wanted, live) or not has_other_template(wanted, live):
        return wanted
    kept = {**wanted, "spec": {**get_object(wanted, "spec"), "template": get_object(live, "spec", "template")}}
    return add_metadata(kept, "labels", {TEMPLATE_LABEL: read_label(live, TEMPLATE_LABEL)})


def add_upgrade_labels(
    resource: Resource, wanted: Manifest, live: JsonObject, turn: Turn, *, now: datetime
) -> Manifest:
    """Return the Deployment's manifest with the labels of this module. `live` is empty for a new Deployment."""
    spec = resource.spec
    labels = {
        GENERATION_LABEL: str(resource.identity.generation),
        TEMPLATE_LABEL: _digest_template(wanted),
        SETTINGS_LABEL: _digest_settings(resource),
        PINNED_LABEL: None if spec.image is None else "true",
        **{name: read_label(live, name) for name in (STARTED_LABEL, TRIAL_LABEL)},
    }
    previous_image = read_previous_image(live)
    if turn in (Turn.TRIAL, Turn.OUT_OF_TURN):
        if labels[TRIAL_LABEL] is None:
            previous_image = None if read_label(live, PINNED_LABEL) else read_image(live)
        labels |= {STARTED_LABEL: str(int(now.timestamp())), TRIAL_LABEL: "true" if turn is Turn.TRIAL else None}
    elif spec.replicas == 0 or spec.image not in (None, read_image(live)):
        labels[TRIAL_LABEL] = None  # The store no longer runs the pods that it has tried.
    if previous_image is not None:
        wanted = add_metadata(wanted, "annotations", {PREVIOUS_IMAGE_ANNOTATION: previous_image})
    return add_metadata(wanted, "labels", {name: value for name, value in labels.items() if value is not None})


def read_label(owner: JsonObject, name: str) -> str | None:
    """Return a label of an object, or None."""
    value = get_object(owner, "metadata", "labels").get(name)
    return None if value is None else str(value)


def read_image(deployment: JsonObject) -> str | None:
    """Return the replicas' image in the pod template, or None if it has no replica container."""
    containers = get_objects(deployment, "spec", "template", "spec", "containers")
    return next((str(each.get("image")) for each in containers if each.get("name") == names.CONTAINER), None)


def read_previous_image(deployment: JsonObject) -> str | None:
    """Return the value of `PREVIOUS_IMAGE_ANNOTATION`, or None."""
    value = get_object(deployment, "metadata", "annotations").get(PREVIOUS_IMAGE_ANNOTATION)
    return None if value is None else str(value)


def read_start_time(deployment: JsonObject) -> datetime | None:
    """Return the start of the Deployment's latest upgrade, or None if it has had none."""
    try:
        return datetime.fromtimestamp(int(read_label(deployment, STARTED_LABEL) or ""), UTC)
    except (ValueError, OverflowError, OSError):
        return None


def _digest_template(wanted: Manifest) -> str:
    """A kept template keeps its digest, because the API server has added defaults to it."""
    return read_label(wanted, TEMPLATE_LABEL) or compute_digest(get_object(wanted, "spec", "template"))


def _digest_settings(resource: Resource) -> str:
    stored = get_object(resource.raw, "spec")
    fields = {name: value for name, value in stored.items() if name not in NON_POD_FIELDS}
    for setting in SETTINGS:
        is_left_out = setting.variable and setting.field.partition(".")[0] in NON_POD_FIELDS
        if is_left_out and (values := list_values(stored, setting.field)):
            fields[setting.field] = values
    return compute_digest(fields)


def _read_urgent_settings(deployment: JsonObject) -> object:
    variables = read_template_variables(deployment)
    login = parse_applied_kafka_spec(deployment, ""), read_login_account(deployment)
    encryption = read_encryption(get_object(deployment, "spec", "template"))
    return [variables.get(name) for name in URGENT_VARIABLES], login, encryption
