"""The Kubernetes events of a store: one for each action of the operator, and one for each change of a condition."""

import hashlib
from collections.abc import Mapping, Sequence
from datetime import datetime
from enum import Enum
from typing import Final

from sharedlogkv.api.reasons import Kind, Mark, Reason, select
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.json_fields import get_object
from sharedlogkv_operator.core.model.conditions import STEP_NOTICES, TOPIC_NOTICES, Condition, format_time
from sharedlogkv_operator.core.model.outcome import Event
from sharedlogkv_operator.core.model.resource import Identity
from sharedlogkv_operator.core.text import shorten

MAX_MESSAGE_LENGTH: Final = 1024
"""The API server's limit."""


class EventReason(Enum):
    """The reasons of events that report an action. Other events have the reason of their condition."""

    TOPIC_CREATED = "TopicCreated"
    """The operator has created the topic."""
    TOPIC_ADOPTED = "TopicAdopted"
    """The topic existed and is suitable, so the resource uses it."""
    TOPIC_RECONFIGURED = "TopicReconfigured"
    """The operator has corrected settings of the topic that had changed."""
    TOPIC_DELETED = "TopicDeleted"
    """The operator has deleted the topic with its resource, because of `reclaimPolicy: Delete`."""
    TOPIC_LOSS_ACCEPTED = "TopicLossAccepted"
    """Warning: a person has accepted the loss of the topic, or of some of its records."""
    FIRST_OFFSET_RECORDED = "FirstOffsetRecorded"
    """Warning: a topic that an earlier release has adopted does not begin at offset 0. The operator takes its first
    offset as its beginning."""
    TOPIC_KEPT = "TopicKept"
    """Warning: the resource was deleted with `reclaimPolicy: Delete`, but the topic stays (docs/kafka.md#deletion)."""
    SCALED = "Scaled"
    """The number of replicas has changed. The message has both numbers and the reason. `CrossZone`, and each reason
    that makes `ScalingEffective` False, are also events when they begin."""
    SCALE_IGNORED = "ScaleIgnored"
    """Warning: `spec.replicas` has changed, as by `kubectl scale`, but the autoscaler sets the number."""
    MEMORY_CHANGED = "MemoryChanged"
    """The replicas get another memory limit, because of `autoscaling.maxMemory`."""
    LEADER_TRANSFERRED = "LeaderTransferred"
    """The pod in `sharedlog.dev/transfer-leader` has become the leader."""
    LEADER_TRANSFER_FAILED = "LeaderTransferFailed"
    """Warning: the pod in `sharedlog.dev/transfer-leader` has not become the leader. The message has the reason."""
    TOPIC_TAKEN_OVER = "TopicTakenOver"
    """The take-over in `sharedlog.dev/take-over` has ended, and the topic belongs to this resource."""
    TAKE_OVER_FAILED = "TakeOverFailed"
    """Warning: the topic has another store, the resource still uses its own topic, or the take-over has timed out."""
    MOVED = "Moved"
    """All pods serve the new topic of a move."""
    LAST_COPY_KEPT = "LastCopyKept"
    """Warning: the resource was deleted, but its pods stay for a day (docs/operations.md#the-last-copy)."""
    RESCUED = "Rescued"
    """A rescue in place has restored the data into the new topic."""
    RESCUE_FAILED = "RescueFailed"
    """Warning: the target of a rescue was the store's own topic."""
    MIGRATED = "Migrated"
    """The operator has replaced the replicas of the first release (docs/upgrading.md)."""
    STARTED_EMPTY = "StartedEmpty"
    """The store has started without keys, because no backup was restored."""
    RESTORE_WARNING = "RestoreWarning"
    """Warning: check the restored data; see `status.restore.warnings`."""
    CA_ADDED = "CAAdded"
    """Warning: `ca.crt` has a new CA. Restart the clients that read it only once."""
    CA_CHANGED = "CAChanged"
    """Warning: the replicas use another CA. Clients without it can't connect."""


NORMAL_REASONS: Final = frozenset(select(Kind.NORMAL, Kind.CHANGE))
"""A change to these reasons is a Normal event, unless `core/status/faults.py` marks it. Any other is a Warning."""

CONDITIONS_WITH_EVENTS: Final = (
    "TopicReady",
    "LeaderElected",
    "Ready",
    "BackedUp",
    "Decrypted",
    "Deprecated",
    "FieldsIgnored",
    "Oversized",
    "ManifestOutdated",
    "ReplicaWarning",
    *TOPIC_NOTICES,
    *STEP_NOTICES,
)

SILENT_REASONS: Final[frozenset[str]] = frozenset(select(Mark.SILENT))
"""A change to these reasons has no event."""

BINDING_ACTIONS: Final = frozenset({EventReason.TOPIC_CREATED.value, EventReason.TOPIC_ADOPTED.value})
"""These events replace the event `TopicBound`."""


def derive_events(
    before: Mapping[str, Condition], after: Sequence[Condition], actions: Sequence[Event] = ()
) -> tuple[Event, ...]:
    """Return the events of a pass: its actions, then each new status, reason or fault of a condition.

    A new message alone has no event, because messages contain counts. Conditions with the same reason share one event.
    """
    current = {condition.type: condition for condition in after}
    events, skipped = list(actions), set(SILENT_REASONS)
    if any(action.reason in BINDING_ACTIONS for action in actions):
        skipped.add(Reason.TOPIC_BOUND.value)
    for new in (current[type_] for type_ in CONDITIONS_WITH_EVENTS if type_ in current):
        old = before.get(new.type)
        is_new = old is None or (old.status, old.reason, old.is_fault) != (new.status, new.reason, new.is_fault)
        if is_new and new.reason not in skipped:
            events.append(Event(new.is_fault or new.reason not in NORMAL_REASONS, new.reason, new.message))
        skipped.add(new.reason)
    return tuple(events)


def build_event(event: Event, identity: Identity, *, now: datetime, instance: str) -> dict[str, object]:
    """Return the manifest of a core/v1 Event. `instance` names the operator's process.

    Equal events of a resource have the same name, so that repetitions can be counted.
    """
    text = f"{identity.uid}\0{event.reason}\0{event.message}"
    digest = hashlib.sha256(text.encode()).hexdigest()[:16]
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": f"{identity.name}.{digest}", "namespace": identity.namespace},
        "involvedObject": {
            "apiVersion": constants.API_VERSION,
            "kind": constants.KIND,
            "namespace": identity.namespace,
            "name": identity.name,
            "uid": identity.uid,
            "resourceVersion": identity.resource_version,
        },
        "type": "Warning" if event.is_warning else "Normal",
        "reason": event.reason,
        "message": shorten(event.message, MAX_MESSAGE_LENGTH),
        "count": 1,
        "firstTimestamp": format_time(now),
        "lastTimestamp": format_time(now),
        "source": {"component": constants.FIELD_MANAGER, "host": instance},
        "reportingComponent": constants.FIELD_MANAGER,
        "reportingInstance": instance,
    }


def move_to_lease(event: dict[str, object], namespace: str, name: str) -> dict[str, object]:
    """Return the manifest of an event for a Lease. An event must be in the namespace of its object."""
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "namespace": namespace, "name": name}
    return {**event, "metadata": {**get_object(event, "metadata"), "namespace": namespace}, "involvedObject": lease}
