"""The health that GitOps tools show for states that need running replicas. test_life_cycle.py has the other states."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from sharedlogkv.api.reasons import LOG_WARNINGS, STALLED, Reason
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.resource import WriteMode, parse_resource
from sharedlogkv_operator.core.status.health import derive_conditions
from sharedlogkv_operator.core.status.status import build_status
from tests.support.cluster.kubernetes import KubeApi, build_store
from tests.support.operator.outcomes import BINDING, BOUND, in_mode, replicas, reporting
from tests.support.operator.statuses import follows, leads
from tests.system.operator.gitops import compute_health

NO_LEADER = follows(None)


def observed(found: Replicas | None = None, **fields: Any) -> Outcome:
    found = reporting(found or replicas(), **({"leader": leads("store-1")} | fields))
    return Outcome(BOUND, BINDING, replicas=found, wants_leader=True)


def warned(reason: Reason) -> Outcome:
    return observed(warnings={reason: "the remedy"})


def stopped_by(reason: Reason) -> Outcome:
    return Outcome(BOUND, BINDING, problem=Finding(reason, "the remedy"))


OUTCOMES = {
    ("Current", "Healthy"): [observed(size_ratio=0.9), observed(foreign_records=1), *map(warned, LOG_WARNINGS)],
    ("InProgress", "Progressing"): [
        observed(leader=NO_LEADER),
        replace(observed(), replicas=in_mode(observed().replicas, WriteMode.LEADER, awaited=WriteMode.LEADERLESS)),
        observed(replicas(updated=1)),
        observed(replace(replicas(), wanted=2)),
        *map(stopped_by, (Reason.KUBE_UNAVAILABLE, Reason.TOPIC_ABSENT, Reason.CHILD_TERMINATING)),
    ],
    ("InProgress", "Degraded"): [
        warned(Reason.LEADER_UNREACHABLE),
        observed(refusals={Reason.WRITES_FAILING: "the cause"}),
        observed(leader=NO_LEADER, log_unavailable_seconds=60),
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
