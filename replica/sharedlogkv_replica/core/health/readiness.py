"""Readiness of a replica, and the reason for it."""

import enum
from dataclasses import dataclass


class Reason(enum.Enum):
    """Reason why a replica is ready or not. The values appear in `/status` and `/readyz`."""

    STARTING = "Starting"
    """Not ready: the log is not open yet."""
    REPLAYING = "Replaying"
    """Not ready: the replica fills its map from a peer or from the log."""
    SERVING = "Serving"
    """Ready: the map follows the log. The message says if the log is unreachable or lost, or held up by an open
    Kafka transaction."""
    STOPPING = "Stopping"
    """The process was told to stop, and still answers requests. `/status` says ready, but `/readyz` answers 503, so
    that no new clients come."""
    LOG_UNAVAILABLE = "LogUnavailable"
    """Not ready: the log became unreachable before the map was complete."""
    LOG_REFUSED = "LogRefused"
    """Not ready: the log does not exist, has no topic id, has unsuitable or unreported settings, or denies access. The
    message has the log's own error. Correct the topic or its ACLs."""
    ENCRYPTION_KEY_MISSING = "EncryptionKeyMissing"
    """Not ready: the topic needs a key that the replica lacks. Add the key; no restart is needed. A replica that was
    ready before still answers `eventual` reads."""
    TOPIC_NOT_ENCRYPTED = "TopicNotEncrypted"
    """Not ready: the replica has encryption keys, but the topic is plain."""
    TOPIC_ENCRYPTED = "TopicEncrypted"
    """Not ready: the topic is encrypted, but the replica was started without keys."""
    LOG_REPLACED = "LogReplaced"
    """Not ready: another topic has this name, and the replica has no map of its own topic. This lasts until the
    original topic is back, or a person accepts the loss."""
    LOG_TRUNCATED = "LogTruncated"
    """Not ready: the log has lost records that the map had, or the map may have missed deletions. A new replay begins
    at once."""
    MAP_INCOMPLETE = "MapIncomplete"
    """Not ready: the map lacks data that the log has lost, and a replica with a complete map may run. The warnings name
    the loss."""
    LOG_OWNED_ELSEWHERE = "LogOwnedElsewhere"
    """Not ready: the log belongs to another store, or is a copy (docs/moving.md#take-over-a-topic). A replica that was
    ready before continues to serve reads."""
    COPY_INCOMPLETE = "CopyIncomplete"
    """Not ready: the log is a copy, and ends among older records that the copying tool has repeated. Let the tool
    continue."""
    MEMORY_TOO_LOW = "MemoryTooLow"
    """Not ready: the map does not fit the memory limit, so the replica has dropped it. The message says how much memory
    the start needs."""


@dataclass(frozen=True, slots=True)
class Readiness:
    """Readiness of a replica for data requests.

    Attributes:
        ready: True if the replica answers data requests. New requests may be routed to it if `reason` is `SERVING`.
        reason: the reason, as one word for programs.
        message: the reason, as one sentence for people: the problem, and how it ends.
    """

    ready: bool
    reason: Reason
    message: str
