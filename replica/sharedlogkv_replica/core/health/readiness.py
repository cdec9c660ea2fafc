"""Readiness of a replica, and the reason for it."""

import enum
from dataclasses import dataclass


class Reason(enum.Enum):
    """Reason why a replica is ready or not. The values appear in `/status` and `/readyz`."""

    STARTING = "Starting"
    REPLAYING = "Replaying"
    SERVING = "Serving"
    STOPPING = "Stopping"
    LOG_UNAVAILABLE = "LogUnavailable"
    LOG_REFUSED = "LogRefused"
    LOG_REPLACED = "LogReplaced"
    LOG_TRUNCATED = "LogTruncated"
    LOG_OWNED_ELSEWHERE = "LogOwnedElsewhere"
    COPY_INCOMPLETE = "CopyIncomplete"
    MEMORY_TOO_LOW = "MemoryTooLow"


@dataclass(frozen=True, slots=True)
class Readiness:
    """Readiness of a replica for data requests.

    Attributes:
        ready: True if the replica answers data requests. New requests may be routed to it unless `reason` is
            `STOPPING`.
        reason: the reason, as one word for programs.
        message: the reason, as one sentence for people: the problem, and how it ends.
    """

    ready: bool
    reason: Reason
    message: str
