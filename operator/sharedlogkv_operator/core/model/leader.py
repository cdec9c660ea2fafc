"""Combines the replicas' reports about the election, and ranks their pods for a scale-down.

The replicas elect their leader through the log, without Kubernetes. The operator only observes the result.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from sharedlogkv.api.status import Leader, ReplicaStatus, find_leader
from sharedlogkv_operator.core.model.pods import PodView

LEADER_COST: Final = "1000"
"""The deletion cost of the leader's pod. Other pods have the default cost 0, so a ReplicaSet removes them first.

The cost only decides between pods of one ReplicaSet with the same readiness.
Source: Kubernetes, "ReplicaSet", section "Pod deletion cost".
"""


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


def find_leadership(statuses: Mapping[str, ReplicaStatus]) -> Leadership:
    """Combine the replicas' views of the election. `statuses` are given by pod name."""
    views = [status.leader for status in statuses.values() if status.leader.role]
    return Leadership(
        leader=find_leader(statuses),
        is_reported=bool(views),
        refusal=next((view.refusal for view in views if view.refusal), ""),
        claim_failure=next((view.claim_failure for view in views if view.claim_failure), ""),
        follows_zone=any(view.zone for view in views),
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
