"""Problems that replicas report in `warnings` and `refusals` of their /status."""

from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from sharedlogkv.api.reasons import BY_RANK, Reason
from sharedlogkv.api.status import ReplicaStatus, ReportedProblem

OUTAGE_GRACE_SECONDS: Final = 10
"""A shorter time without a leader or without Kafka does not count as an outage.

Writes wait for 5 seconds, so clients do not notice a normal election or the restart of a broker.
"""


@dataclass(frozen=True, slots=True)
class ReplicaWarning:
    """A problem that the replica in `pod` reports. The message has the remedy."""

    pod: str
    reason: Reason
    message: str

    def __str__(self) -> str:
        return f"pod {self.pod} reports {self.reason.value}: {self.message}"


def parse_warnings(reported: Iterable[ReportedProblem]) -> dict[Reason, str]:
    """Return the messages by reason. The reasons of a newer replica go into the message of `UnknownWarning`."""
    messages = {problem.reason: problem.message for problem in reported}
    warnings = {reason: messages.pop(reason) for reason in BY_RANK if reason in messages}
    if messages:
        warnings[Reason.UNKNOWN_WARNING] = "; ".join(f"{name}: {text}" for name, text in sorted(messages.items()))
    return warnings


def parse_refusals(status: ReplicaStatus) -> dict[Reason, str]:
    """Return the messages of a replica's refusals by reason. A lasting outage of Kafka is one of them."""
    refusals = parse_warnings(status.refusals)
    if status.log.unavailable_seconds >= OUTAGE_GRACE_SECONDS:
        refusals[Reason.LOG_UNAVAILABLE] = "it can't reach Kafka, so its data may be old"
    return refusals


def select_warnings(
    messages_by_pod: Mapping[str, Mapping[Reason, str]], *, ready_pods: Container[str]
) -> tuple[ReplicaWarning, ...]:
    """Return one warning for each reported reason, the gravest first.

    Of several pods, this selects the first by name, so that the status does not change with the order of the pods.
    `LeaderUnreachable` only counts in ready pods, because other pods have no clients.
    `UnknownWarning` may stand for several problems, so each of its messages is returned.
    """
    warnings = []
    for reason in sorted(set().union(*messages_by_pod.values()), key=BY_RANK.index):
        pods = [pod for pod, messages in messages_by_pod.items() if reason in messages]
        pods_by_message: dict[str, str] = {}
        for pod in sorted(pod for pod in pods if reason is not Reason.LEADER_UNREACHABLE or pod in ready_pods):
            pods_by_message.setdefault(messages_by_pod[pod][reason], pod)
        found = [ReplicaWarning(pod, reason, message) for message, pod in pods_by_message.items()]
        warnings += found if reason is Reason.UNKNOWN_WARNING else found[:1]
    return tuple(warnings)
