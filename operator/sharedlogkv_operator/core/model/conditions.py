"""The conditions of a store, and the findings from which a pass makes them."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from typing import Final

from sharedlogkv.api.reasons import Kind, Mark, Reason, select
from sharedlogkv_operator.core.json_fields import JsonObject

TOPIC_NOTICES: Final = ("TopicLimited", "TopicUnverified")
"""The conditions about the settings of a usable topic. They exist only while they are True."""

ENCRYPTION_LIMITED: Final = "EncryptionLimited"
RESCUE_WITHHELD: Final = "RescueWithheld"

STEP_NOTICES: Final = ("UpgradeHalted", "MemoryLimited", "CertificateLimited", ENCRYPTION_LIMITED, RESCUE_WITHHELD)
"""The conditions that steps set with `Outcome.notices`. They exist only while they are True."""

STABLE_CONDITIONS: Final = ("Ready", "Available", "Reconciling", "Stalled")
"""The conditions that scripts should wait for."""

TIMED_CONDITIONS: Final = ("Ready", "LeaderElected")
"""The conditions in which a reason of `GRACE_SECONDS` can become a fault."""

FAULT_PREFIX: Final = "needs attention: "
"""The beginning of the message of such a fault."""

CONDITION_TYPES: Final = {
    "Ready": (
        "All replicas serve, with the latest template and on the right topic, and writes work. A suspended store is "
        "Ready once its replicas have stopped, and a paused store only without pending changes."
    ),
    "Available": (
        "Clients can read and write; in a `ReadOnly` store, they can read. It stays True during a rollout, the loss "
        "of some replicas, and the first 10 seconds without a leader or without Kafka. "
        "docs/operations.md#when-clients-are-not-served lists all reasons for False."
    ),
    "TopicReady": (
        "The resource is bound to a suitable topic. Warnings of single replicas, such as `RecordLost`, come first in "
        "the message, and leave the status unchanged. Unknown: the operator can't ask Kafka."
    ),
    "LeaderElected": "A replica leads and accepts writes. Only with `writeMode: Leader`. Unknown: no replica answers.",
    "BackedUp": (
        "The last backup has succeeded, and the next one is not overdue. Only with `spec.backup`. Unknown: there is "
        "no backup yet, or the store is suspended or waits for a restore."
    ),
    "Reconciling": "A change is in progress. Wait until it has ended.",
    "Stalled": "A person must act. The operator checks regularly, and continues once the problem is solved.",
    "LastCopy": "Pods may have data that the topic lacks. The message has the next command. Absent otherwise.",
    "Paused": "An annotation pauses the operator for this resource. Absent otherwise.",
    "Open": "Every client may read and write all keys (`access.mode: Open`). Absent otherwise.",
    "Decrypted": "A move or a restore has put encrypted data into the plain topic, or is doing so. Absent otherwise.",
    "Deprecated": "The spec has a deprecated field or value. Absent otherwise.",
    "FieldsIgnored": "Fields of another release have no effect. Absent otherwise.",
    "Oversized": "A full store would not fit into the memory limit. Absent otherwise.",
    "TopicLimited": "The topic lacks a setting that only helps. The message states the cost. Absent otherwise.",
    "TopicUnverified": "The guarantees rest on `topic.declaredConfig`. Absent otherwise.",
    "ReplicaWarning": "A replica reports a problem that no other condition shows. Absent otherwise.",
    "UpgradeHalted": "The operator's new image or pod template has failed on one store. Absent otherwise.",
    "MemoryLimited": "The store needs more memory, and the operator can't add it. Absent otherwise.",
    "CertificateLimited": "Clients can connect, but the certificate needs attention. Absent otherwise.",
    ENCRYPTION_LIMITED: "A key is missing, or the store does not follow `spec.encryption` yet. Absent otherwise.",
    RESCUE_WITHHELD: "An automatic rescue is due, but might lose data or fork the store. Absent otherwise.",
    "ManifestOutdated": "The store has moved, and its manifest must follow. Absent otherwise.",
    "ScalingActive": (
        "The operator sets the number of replicas. Only with `autoscaling.mode: BuiltIn`. While it is False for a "
        "suspended or paused store, `status.scaling` keeps its contents."
    ),
    "ScalingLimited": "There are fewer replicas than needed, because of a limit. Only while a scaling rule decides.",
    "ScalingEffective": "More replicas would help if there were too few. Only while a scaling rule decides.",
}
"""The conditions that the operator writes, each with the meaning of True. All others belong to other programs."""

TOPIC_USABLE: Final = frozenset(select(Mark.USABLE, Kind.LOG))
"""The reasons with which `TopicReady` is True."""


class ConditionStatus(Enum):
    """The status of a condition."""

    TRUE = "True"
    FALSE = "False"
    UNKNOWN = "Unknown"


TRUE: Final = ConditionStatus.TRUE
FALSE: Final = ConditionStatus.FALSE
UNKNOWN: Final = ConditionStatus.UNKNOWN


@dataclass(frozen=True, slots=True)
class Condition:
    """An entry of `status.conditions`. The last two fields are only set if it was read from a resource."""

    type: str
    status: ConditionStatus
    reason: str
    message: str
    last_transition_time: datetime | None = field(default=None, compare=False)
    observed_generation: int | None = field(default=None, compare=False)

    @property
    def is_fault(self) -> bool:
        """True if the reason, which is normal during a change, has turned out to be a fault."""
        return self.message.startswith(FAULT_PREFIX)


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one step of a pass: a reason for programs and a message for people."""

    reason: Reason
    message: str

    def to_condition(self, type_: str, status: ConditionStatus) -> Condition:
        """Return a condition with this reason and message."""
        return Condition(type_, status, self.reason.value, self.message)


def list_raw_conditions(body: JsonObject) -> list[JsonObject]:
    """Return all entries of a resource's `status.conditions`, including entries of other programs."""
    status = body.get("status")
    return list(status.get("conditions", [])) if isinstance(status, Mapping) else []


def parse_conditions(body: JsonObject) -> dict[str, Condition]:
    """Return the operator's own conditions of a resource, by type."""
    own = [_parse_condition(item) for item in list_raw_conditions(body) if item["type"] in CONDITION_TYPES]
    return {condition.type: condition for condition in own}


def _parse_condition(item: JsonObject) -> Condition:
    generation = item.get("observedGeneration")
    return Condition(
        str(item["type"]),
        ConditionStatus(item["status"]),
        str(item["reason"]),
        str(item["message"]),
        last_transition_time=datetime.fromisoformat(str(item["lastTransitionTime"])),
        observed_generation=generation if isinstance(generation, int) else None,
    )


def format_time(moment: datetime) -> str:
    """Format a UTC time as the API server does, in whole seconds."""
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")
