"""The health that GitOps tools show for states that need running replicas. test_life_cycle.py has the other states."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from sharedlogkv.api.reasons import LOG_WARNINGS, STALLED, Reason
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.leader import Leader, Leadership
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.replica_warnings import ReplicaWarning
from sharedlogkv_operator.core.model.resource import WriteMode, parse_resource
from sharedlogkv_operator.core.status.health import derive_conditions
from sharedlogkv_operator.core.status.status import build_status
from tests.support.cluster.kubernetes import KubeApi, build_store
from tests.support.operator.outcomes import BINDING, BOUND, replicas
from tests.system.operator.gitops import compute_health

ELECTED = Leadership(Leader("store-1", 7), is_reported=True, refusal="")
NO_LEADER = replace(ELECTED, leader=None)


def observed(**changes: Any) -> Outcome:
    healthy = replace(replicas(), write_mode=WriteMode.LEADER, leadership=ELECTED)
    return Outcome(BOUND, BINDING, replicas=replace(healthy, **changes), wants_leader=True)


def warned(reason: Reason) -> Outcome:
    return observed(warnings=(ReplicaWarning("store-2", reason, "the remedy"),))


def stopped_by(reason: Reason) -> Outcome:
    return Outcome(BOUND, BINDING, problem=Finding(reason, "the remedy"))


OUTCOMES = {
    ("Current", "Healthy"): [observed(size_ratio=0.9), observed(foreign_records=1), *map(warned, LOG_WARNINGS)],
    ("InProgress", "Progressing"): [
        observed(leadership=NO_LEADER),
        observed(awaited_mode=WriteMode.LEADERLESS),
        observed(deployment=replicas(updated=1).deployment),
        observed(wanted=2),
        *map(stopped_by, (Reason.KUBE_UNAVAILABLE, Reason.TOPIC_ABSENT, Reason.CHILD_TERMINATING)),
    ],
    ("InProgress", "Degraded"): [
        warned(Reason.LEADER_UNREACHABLE),
        observed(refusals=(ReplicaWarning("store-2", Reason.WRITES_FAILING, "the cause"),)),
        observed(leadership=NO_LEADER, log_unavailable_seconds=60),
    ],
    ("Failed", "Degraded"): [*map(stopped_by, STALLED)],
}


@pytest.mark.asyncio
async def test_gitops_tools_show_the_documented_health(api: KubeApi, namespace: str) -> None:
    resource, now = parse_resource(await api.create("SharedLogKV", build_store(namespace))), datetime.now(UTC)
    for expected, outcomes in OUTCOMES.items():
        for outcome in outcomes:
            status = build_status(resource, outcome, derive_conditions(resource, outcome, now=now), now=now)
            stored = await api.patch("SharedLogKV", namespace, "store", {"status": status}, part="/status")
            assert compute_health(stored) == expected, status
