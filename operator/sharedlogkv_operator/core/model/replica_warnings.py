"""Problems that replicas report in `warnings` of their /status."""

from collections.abc import Container, Mapping
from dataclasses import dataclass
from typing import Final

from sharedlogkv_operator.core.reasons import Reason

LOG_WARNINGS: Final = (
    Reason.RECORD_LOST,
    Reason.DELETIONS_MAY_BE_MISSING,
    Reason.MAP_DIFFERS,  # The two problems above can cause it.
    Reason.FOREIGN_TRANSACTION,
    Reason.COPY_INCOMPLETE,
    Reason.TOKEN_UNAVAILABLE,
    Reason.WRITES_LOST,  # It stays for a day, so it must not hide the problems above.
    Reason.WRITES_THROTTLED,
    Reason.RECORDS_LEFT_OUT,
)
"""Problems of the log, the gravest first."""

WARNING_REASONS: Final = (
    Reason.TOPIC_LOST,
    Reason.BEGINNING_LOST,
    Reason.LOG_DAMAGED,
    Reason.WRITES_REFUSED,
    *LOG_WARNINGS,
    Reason.LEADER_UNREACHABLE,
)


@dataclass(frozen=True, slots=True)
class ReplicaWarning:
    """A problem that the replica in `pod` reports. The message has the remedy."""

    pod: str
    reason: Reason
    message: str

    def __str__(self) -> str:
        return f"pod {self.pod} reports {self.reason.value}: {self.message}"


@dataclass(frozen=True, slots=True)
class MapReport:
    """A replica's report about its map. `is_last_copy` is True if it may have data that the log can't give back."""

    has_map: bool
    is_last_copy: bool
    warnings: frozenset[Reason]


def select_warnings(
    messages_by_pod: Mapping[str, Mapping[Reason, str]], *, ready_pods: Container[str]
) -> tuple[ReplicaWarning, ...]:
    """Return one warning for each reported reason, the gravest first.

    Of several pods, this selects the first by name, so that the status does not change with the order of the pods.
    `LeaderUnreachable` only counts in ready pods, because other pods have no clients.
    """
    warnings = []
    for reason in WARNING_REASONS:
        pods = [pod for pod, messages in messages_by_pod.items() if reason in messages]
        pod = min((pod for pod in pods if reason is not Reason.LEADER_UNREACHABLE or pod in ready_pods), default=None)
        if pod is not None:
            warnings.append(ReplicaWarning(pod, reason, messages_by_pod[pod][reason]))
    return tuple(warnings)
