"""Finds the leader of a store in the reports of its replicas.

The replicas elect their leader through the log, without Kubernetes. The operator only observes the result.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from sharedlogkv_operator.core.model.pods import PodView

LEADER_COST: Final = "1000"
"""The deletion cost of the leader's pod. Other pods have the default cost 0, so a ReplicaSet removes them first.

The cost only decides between pods of one ReplicaSet with the same readiness.
Source: Kubernetes, "ReplicaSet", section "Pod deletion cost".
"""


@dataclass(frozen=True, slots=True)
class LeaderReport:
    """One replica's view of the election.

    Attributes:
        is_leader: True if this replica leads and its lease is valid.
        name: name of the leader; None if the replica knows no leader.
        term: term of the leader; None if the replica knows no leader.
        refusal: the error with which Kafka refused this replica as a leader; empty if there is none.
        claim_failure: the error of this replica's last failed claim; empty if there is none.
        has_zone: True if this replica reports a zone.
    """

    is_leader: bool
    name: str | None
    term: int | None
    refusal: str
    claim_failure: str = ""
    has_zone: bool = False


@dataclass(frozen=True, slots=True)
class Leader:
    """The replica that leads: the name of its pod, and its term."""

    name: str
    term: int


@dataclass(frozen=True, slots=True)
class Leadership:
    """The combined reports of all replicas.

    Attributes:
        leader: None if no replica leads, or if no replica has answered.
        is_reported: True if at least one replica has answered.
        refusal: the error with which Kafka refused a replica as a leader; empty if there is none.
        claim_failure: the error of a replica's last failed claim; empty if there is none.
        follows_zone: True if a leader that no person has chosen may move to the zone of the partition's broker.
    """

    leader: Leader | None
    is_reported: bool
    refusal: str
    claim_failure: str = ""
    follows_zone: bool = False


def find_leader(reports: Mapping[str, LeaderReport]) -> Leadership:
    """Combine the reports, which are given by pod name.

    If the leader has answered, only its own report counts. Otherwise its followers' reports count.
    The highest term wins, because a former leader may not have noticed its successor yet.
    """
    claims = [
        Leader(pod if report.is_leader else report.name, report.term)
        for pod, report in reports.items()
        if report.name is not None and report.term is not None and (report.is_leader or report.name not in reports)
    ]
    return Leadership(
        leader=max(claims, key=lambda leader: leader.term, default=None),
        is_reported=bool(reports),
        refusal=next((report.refusal for report in reports.values() if report.refusal), ""),
        claim_failure=next((report.claim_failure for report in reports.values() if report.claim_failure), ""),
        follows_zone=any(report.has_zone for report in reports.values()),
    )


def find_deletion_costs(pods: Sequence[PodView], leader: Leader | None) -> dict[str, str | None]:
    """Return the deletion costs that must change, by pod name. None removes a cost.

    Nothing changes while no leader is known. Followers keep costs that another program has set.
    """
    if leader is None:
        return {}
    wanted = {pod.name: LEADER_COST if pod.name == leader.name else None for pod in pods}
    return {
        pod.name: wanted[pod.name]
        for pod in pods
        if pod.deletion_cost != wanted[pod.name] and (wanted[pod.name] or pod.deletion_cost == LEADER_COST)
    }
