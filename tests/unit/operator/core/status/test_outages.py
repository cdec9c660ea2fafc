"""Each state in which clients are not served has a reason and advice. The tests of the chart cover the alerts."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from sharedlogkv.api.reasons import OUTAGES, Reason
from sharedlogkv.api.status import RestoreProgress, StoreStatus, Successor
from sharedlogkv.cli.plugin.advice import STEPS
from sharedlogkv_operator.core.errors import KubeRefused
from sharedlogkv_operator.core.model.conditions import FALSE, Finding
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.resource import WriteMode
from sharedlogkv_operator.core.status.health import derive_conditions
from tests.support.operator.fakes import never
from tests.support.operator.objects import build_resource
from tests.support.operator.outcomes import BINDING, BOUND, in_mode, replicas, reporting
from tests.support.operator.statuses import follows, leads
from tests.support.operator.world import failing, set_interference
from tests.unit.operator.reconcile.test_report import SERVING, health, report, serving

FULL = ("False/StoreFull",) * 2
NEARLY_FULL = ("True/StoreNearlyFull", "True/Serving")


def observed(**fields) -> Outcome:
    return Outcome(BOUND, BINDING, replicas=reporting(replicas(), **fields))


def reported(reason: Reason) -> dict[Reason, str]:
    return {reason: "the cause"}


def derive(outcome: Outcome):
    return {each.type: each for each in derive_conditions(build_resource(), outcome, now=datetime.now(UTC))}


STATES = {
    Reason.SUSPENDED: Outcome(BOUND, BINDING, replicas=replicas(wanted=0)),
    Reason.REPLICAS_NOT_READY: Outcome(BOUND, BINDING, replicas=replicas(ready=0, available=0)),
    Reason.SERVICE_UNUSABLE: Outcome(BOUND, BINDING, replicas=replace(replicas(), service_problem="missing")),
    Reason.RESTORING: replace(
        observed(restore=RestoreProgress("Running", 1)), incomplete=Finding(Reason.RESTORING, "")
    ),
    Reason.OVERLOADED: observed(refusals=reported(Reason.OVERLOADED)),
    Reason.LOG_UNAVAILABLE: observed(log_unavailable_seconds=10),
    Reason.TOPIC_LOST: observed(warnings=reported(Reason.TOPIC_LOST)),
    Reason.TOPIC_OWNED_ELSEWHERE: replace(observed(), topic=Finding(Reason.TOPIC_OWNED_ELSEWHERE, "")),
    Reason.TOPIC_LEFT: observed(successor=Successor("next", "id-2", "kafka:9092")),
    Reason.WRITE_MODE_CHANGING: Outcome(
        BOUND, BINDING, replicas=in_mode(replicas(), WriteMode.READ_ONLY, awaited=WriteMode.LEADER)
    ),
    Reason.WRITES_STOPPED: observed(writes="Stopped"),
    Reason.NO_LEADER: observed(leader=follows(None)),
    Reason.LEADERSHIP_REFUSED: observed(leader=follows(None, refusal="no ACL")),
    Reason.LEADER_UNREACHABLE: observed(leader=leads("store-1"), warnings=reported(Reason.LEADER_UNREACHABLE)),
    **{
        reason: replace(observed(), client_problem=Finding(reason, ""))
        for reason in (Reason.CERTIFICATE_INVALID, Reason.CREDENTIALS_INVALID)
    },
    **{
        reason: observed(refusals=reported(reason))
        for reason in (
            Reason.FOREIGN_TRANSACTION,
            Reason.WRITES_REFUSED,
            Reason.WRITES_FAILING,
            Reason.STORE_FULL,
            Reason.IDEMPOTENCY_WINDOW_FULL,
        )
    },
}


@pytest.mark.parametrize("reason", {**OUTAGES, **STATES}, ids=lambda reason: reason.value)
def test_each_outage_is_listed_and_has_its_reason_and_advice(reason):
    found = derive(STATES[reason])
    assert (found["Available"].status, found["Available"].reason) == (FALSE, reason.value)
    assert (found["Ready"].status is FALSE, found["Ready"].reason) == (reason is not Reason.SUSPENDED, reason.value)
    assert "ReplicaWarning" not in found
    assert reason in OUTAGES
    assert reason.value in STEPS


def test_a_store_that_can_grow_does_not_warn_until_it_refuses_writes():
    assert derive(replace(observed(size_ratio=0.9), can_memory_grow=True))["Ready"].reason == "Serving"
    assert derive(replace(observed(size_ratio=1.0), can_memory_grow=True))["Ready"].reason == "StoreFull"


@pytest.mark.asyncio
async def test_a_store_that_hovers_at_its_limit_stays_full_without_writes_of_the_status():
    world = await serving()
    report(world, size_ratio=0.985)
    assert await health(world) == NEARLY_FULL
    report(world, size_ratio=0.999)
    assert await health(world) == FULL
    world.take_writes()
    for ratio in (0.985, 1.05, 0.98):
        report(world, size_ratio=ratio)
        assert await health(world, after_seconds=15) == FULL
    assert world.take_writes() == []
    report(world, size_ratio=0.97)
    assert await health(world) == NEARLY_FULL


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("mode", "expected"), [("Leader", NEARLY_FULL), ("Leaderless", FULL), ("ReadOnly", NEARLY_FULL)]
)
async def test_only_the_limit_of_a_replica_that_decides_on_writes_counts(mode, expected):
    world = await serving(mode)
    report(world, store=StoreStatus(size_bytes=995 << 20, max_bytes=1000 << 20))
    report(world, only=1, store=StoreStatus(size_bytes=995 << 20, max_bytes=995 << 20))
    assert await health(world) == expected


@pytest.mark.asyncio
async def test_a_full_store_follows_its_spec():
    world = await serving()
    report(world, size_ratio=1.0)
    assert await health(world) == FULL
    world.body["spec"] |= {"image": "store:2", "replicas": 4}
    world.body["metadata"]["generation"] += 1
    assert await health(world) == ("False/RollingOut", "False/StoreFull")
    spec = world.deployment["spec"]
    assert (spec["replicas"], spec["template"]["spec"]["containers"][0]["image"]) == (4, "store:2")


@pytest.mark.asyncio
async def test_one_overloaded_replica_is_a_warning_and_all_are_an_outage():
    world = await serving()
    report(world, only=1, refusals={Reason.OVERLOADED: "it refuses reads"})
    assert await health(world) == SERVING
    assert world.condition("ReplicaWarning").message == "pod store-1-1 reports Overloaded: it refuses reads"
    report(world, refusals={Reason.OVERLOADED: "it refuses reads"})
    assert await health(world) == ("False/Overloaded",) * 2


@pytest.mark.asyncio
async def test_a_read_only_store_without_kafka_is_unavailable_if_its_reads_need_kafka():
    world = await serving("ReadOnly")
    report(world, log_unavailable_seconds=10)
    assert await health(world) == SERVING
    assert world.condition("ReplicaWarning").reason == "LogUnavailable"
    world.body["spec"]["reads"]["defaultConsistency"] = "Bounded"
    assert (await health(world))[1] == "False/LogUnavailable"


@pytest.mark.asyncio
@pytest.mark.parametrize(("kind", "reason"), [("Service", "ServiceUnusable"), ("Deployment", "ReplicasNotReady")])
async def test_a_deleted_child_is_an_outage_until_it_can_be_created_again(kind, reason):
    world = await serving()
    del world.kube.children[kind, "demo", "store"]
    set_interference(world, failing("apply_child", KubeRefused("exceeded quota")))
    assert await health(world) == ("False/ChildRefused", f"False/{reason}")
    set_interference(world, never)
    await world.reconcile()
    world.serve()
    assert await health(world) == SERVING


@pytest.mark.asyncio
@pytest.mark.parametrize("change", [{"selector": {"app": "other"}}, {"ports": [{"port": 443, "targetPort": 1}]}])
async def test_a_changed_service_is_an_outage_only_while_the_operator_may_not_correct_it(change):
    world = await serving()
    world.kube.children["Service", "demo", "store"]["spec"] |= change
    world.annotate({"sharedlog.dev/paused": "true"})
    assert (await health(world))[1] == "False/ServiceUnusable"
    del world.body["metadata"]["annotations"]["sharedlog.dev/paused"]
    assert await health(world) == SERVING
