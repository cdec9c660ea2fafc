"""The `/status` of replicas, for tests of its readers."""

from collections.abc import Mapping
from typing import Any

import msgspec

from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import LeaderStatus, LogStatus, ReplicaStatus, ReportedProblem, StoreStatus


def parse_replica_status(document: object) -> ReplicaStatus:
    """Return the status that a reader decodes from this JSON value."""
    return msgspec.json.decode(msgspec.json.encode(document), type=ReplicaStatus)


def build_replica_status(
    reason: str = "Serving",
    message: str = "",
    *,
    lag_seconds: float = 0.0,
    log_unavailable_seconds: float = 0.0,
    size_ratio: float = 0.0,
    warnings: Mapping[Reason, str] | None = None,
    refusals: Mapping[Reason, str] | None = None,
    **fields: Any,
) -> ReplicaStatus:
    """Return the status of a replica, which is ready if its reason is `Serving`."""
    usual = {
        "ready": reason == "Serving",
        "log": LogStatus(lag_seconds=lag_seconds, unavailable_seconds=log_unavailable_seconds),
        "store": StoreStatus(size_bytes=round(size_ratio * 1000), max_bytes=1000),
        "warnings": _list_problems(warnings or {}),
        "refusals": _list_problems(refusals or {}),
    }
    return ReplicaStatus(reason=reason, message=message, **(usual | fields))


def leads(name: str, term: int = 7, **fields: Any) -> LeaderStatus:
    """Return the view of a leader whose lease holds."""
    return LeaderStatus("leader", term, name, lease_holds=True, **fields)


def follows(name: str | None, term: int = 7, **fields: Any) -> LeaderStatus:
    """Return the view of a follower of this leader, or of a replica that knows no leader."""
    return LeaderStatus("follower", term if name else None, name, **fields)


def view_election(pod: str, leader: str | None, term: int = 7, **fields: Any) -> LeaderStatus:
    """Return the view of the replica in `pod`."""
    return leads(pod, term, **fields) if pod == leader else follows(leader, term, **fields)


def _list_problems(messages: Mapping[Reason, str]) -> tuple[ReportedProblem, ...]:
    return tuple(ReportedProblem(reason.value, message) for reason, message in messages.items())
