"""The conditions that follow from one outcome. test_report.py tests sequences of passes."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from sharedlogkv.api.reasons import STALLED, Reason
from sharedlogkv.api.status import LeaderStatus, OwnershipStatus
from sharedlogkv_operator.core.model.conditions import Condition, ConditionStatus, Finding, parse_conditions
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.resource import WriteMode
from sharedlogkv_operator.core.status.health import derive_conditions
from sharedlogkv_operator.core.status.status import build_status
from tests.support.operator.objects import build_resource
from tests.support.operator.outcomes import BINDING, BOUND, in_mode, replicas, reporting
from tests.support.operator.statuses import follows, leads

NOW = datetime(2026, 1, 2, 3, 4, 5, 600000, tzinfo=UTC)


def conditions(outcome: Outcome) -> dict[str, Condition]:
    return {condition.type: condition for condition in derive_conditions(build_resource(), outcome, now=NOW)}


def ready(found: Replicas) -> Condition:
    return conditions(Outcome(BOUND, BINDING, replicas=found))["Ready"]


def test_a_healthy_store_is_ready_and_available() -> None:
    found = conditions(Outcome(BOUND, BINDING, replicas=replicas()))
    assert found["Ready"] == Condition("Ready", ConditionStatus.TRUE, "Serving", "3 replicas serve")
    assert found["Available"].status is ConditionStatus.TRUE
    assert found["TopicReady"].status is ConditionStatus.TRUE
    assert found["Reconciling"].status is ConditionStatus.FALSE
    assert found["Stalled"].status is ConditionStatus.FALSE


def test_a_nearly_full_store_is_ready_with_a_reason_that_warns() -> None:
    found = conditions(Outcome(BOUND, BINDING, replicas=reporting(replicas(), size_ratio=0.8)))
    assert (found["Ready"].status, found["Ready"].reason) == (ConditionStatus.TRUE, "StoreNearlyFull")
    assert found["Ready"].message.startswith("3 replicas serve; the store has reached 80% of its size limit")
    assert found["Reconciling"].status is found["Stalled"].status is ConditionStatus.FALSE
    assert ready(reporting(replicas(), size_ratio=0.79)).reason == "Serving"


def test_the_message_says_why_replicas_are_not_ready() -> None:
    found = ready(replicas(available=1, ready=1, troubles=("ImagePullBackOff: no such image", "LogUnavailable: x")))
    assert (found.status, found.reason) == (ConditionStatus.FALSE, "ReplicasNotReady")
    assert found.message == "1 of 3 replicas serve; ImagePullBackOff: no such image; LogUnavailable: x"


def test_the_message_has_at_most_three_causes() -> None:
    assert "trouble-3" not in ready(replicas(available=0, troubles=tuple(f"trouble-{i}" for i in range(9)))).message


def test_the_message_says_why_pods_cannot_be_created() -> None:
    assert "exceeded quota" in ready(replicas(available=0, updated=0, replicas=0, failure="exceeded quota")).message


def test_a_rollout_and_a_first_start_have_different_reasons() -> None:
    rolling = ready(replicas(replicas=4, updated=2, available=3))
    assert (rolling.status, rolling.reason) == (ConditionStatus.FALSE, "RollingOut")
    assert rolling.message.startswith("2 of 4 pods still have an earlier template")
    assert ready(replicas(is_observed=False)).reason == "RollingOut"
    assert ready(replicas(is_observed=False, replicas=0, updated=0, available=0)).reason == "ReplicasNotReady"


def test_a_scale_up_is_not_ready_until_the_new_replicas_serve() -> None:
    assert ready(replicas(wanted=5, replicas=3, updated=3, available=3)).reason == "ReplicasNotReady"


def test_a_scale_down_is_ready_and_reconciling() -> None:
    found = conditions(Outcome(BOUND, BINDING, replicas=replicas(wanted=1, replicas=3, updated=3, available=3)))
    assert found["Ready"].status is ConditionStatus.TRUE
    assert (found["Reconciling"].status, found["Reconciling"].reason) == (ConditionStatus.TRUE, "ScalingDown")


@pytest.mark.parametrize("wants_leader", [False, True])
@pytest.mark.parametrize("is_observed", [False, True])
def test_a_suspended_store_is_ready_once_its_last_replica_has_stopped(is_observed: bool, wants_leader: bool) -> None:
    going = replicas(wanted=0, is_observed=is_observed, replicas=2, updated=2, ready=2, available=2)
    found = conditions(Outcome(BOUND, BINDING, replicas=going, wants_leader=wants_leader))
    assert (found["Ready"].status, found["Ready"].reason) == (ConditionStatus.FALSE, "ScalingDown")
    assert found["Reconciling"].status is ConditionStatus.TRUE
    gone = conditions(Outcome(BOUND, BINDING, replicas=replicas(wanted=0), wants_leader=wants_leader))
    assert (gone["Ready"].status, gone["Ready"].reason) == (ConditionStatus.TRUE, "Suspended")
    assert (gone["Available"].status, gone["Available"].reason) == (ConditionStatus.FALSE, "Suspended")
    assert gone["Reconciling"].status is ConditionStatus.FALSE


def test_ready_is_unknown_until_kafka_has_answered_once() -> None:
    finding = Finding(Reason.KAFKA_UNAVAILABLE, "no answer")
    found = conditions(Outcome(finding, BINDING, replicas=replicas()))
    assert found["TopicReady"].status is ConditionStatus.UNKNOWN
    assert found["Ready"] == Condition("Ready", ConditionStatus.UNKNOWN, "KafkaUnavailable", "no answer")
    assert found["Reconciling"].status is ConditionStatus.TRUE


@pytest.mark.parametrize("reason", sorted(STALLED - {Reason.TOPIC_LOST}, key=str))  # a loss has a grace period
def test_a_problem_that_needs_a_person_stalls_the_store(reason: Reason) -> None:
    expected = ConditionStatus.UNKNOWN if reason is Reason.INTERNAL_ERROR else ConditionStatus.FALSE
    for outcome in (
        Outcome(Finding(reason, "m"), BINDING, replicas=replicas()),
        Outcome(BOUND, BINDING, problem=Finding(reason, "m")),
    ):
        found = conditions(outcome)
        assert (found["Stalled"].status, found["Stalled"].reason) == (ConditionStatus.TRUE, reason.value)
        assert found["Reconciling"].status is ConditionStatus.FALSE
        assert (found["Ready"].status, found["Ready"].message) == (expected, "m")


def led(view: LeaderStatus, found: Replicas | None = None, **fields: object) -> Outcome:
    return Outcome(BOUND, BINDING, replicas=reporting(found or replicas(), leader=view, **fields), wants_leader=True)


def test_the_leader_is_named() -> None:
    outcome = led(leads("store-1"))
    found = conditions(outcome)
    assert found["LeaderElected"] == Condition(
        "LeaderElected", ConditionStatus.TRUE, "Elected", "store-1 leads, term 7"
    )
    assert found["Ready"].status is ConditionStatus.TRUE


def test_a_store_does_not_become_ready_without_a_leader() -> None:
    found = conditions(led(follows(None)))
    assert (found["LeaderElected"].status, found["Ready"].status) == (ConditionStatus.FALSE, ConditionStatus.FALSE)
    assert found["Ready"].reason == "NoLeader"
    assert found["Reconciling"].status is ConditionStatus.TRUE


def test_a_refused_leadership_stalls_the_store() -> None:
    found = conditions(led(follows(None, refusal="the broker does not fence")))
    assert (found["Stalled"].status, found["Stalled"].reason) == (ConditionStatus.TRUE, "LeadershipRefused")
    assert found["Ready"].message == "the broker does not fence"


def test_refused_writes_stall_a_store_without_a_leader() -> None:
    refused = reporting(replicas(), warnings={Reason.WRITES_REFUSED: "the broker does not fence"})
    found = conditions(Outcome(BOUND, BINDING, replicas=refused))
    assert (found["Ready"].status, found["Available"].status) == (ConditionStatus.FALSE, ConditionStatus.FALSE)
    assert (found["Stalled"].status, found["Stalled"].reason) == (ConditionStatus.TRUE, "WritesRefused")
    assert "the broker does not fence" in found["Ready"].message


def test_an_unknown_leader_does_not_affect_ready() -> None:
    found = conditions(Outcome(BOUND, BINDING, replicas=in_mode(replicas(), WriteMode.LEADER), wants_leader=True))
    assert (found["LeaderElected"].status, found["LeaderElected"].reason) == (ConditionStatus.UNKNOWN, "LeaderUnknown")
    assert found["Ready"].status is ConditionStatus.TRUE
    unseen = conditions(Outcome(BOUND, BINDING, Finding(Reason.KUBE_UNAVAILABLE, "m"), wants_leader=True))
    assert unseen["LeaderElected"].status is ConditionStatus.UNKNOWN


def test_missing_replicas_take_precedence_over_a_missing_leader() -> None:
    outcome = led(follows(None), replicas(available=1))
    assert conditions(outcome)["Ready"].reason == "ReplicasNotReady"


def test_a_leaderless_store_has_no_leader_condition() -> None:
    assert "LeaderElected" not in conditions(Outcome(BOUND, BINDING, replicas=replicas()))


def test_foreign_records_are_reported_and_the_store_stays_ready() -> None:
    found = conditions(led(leads("store-1"), foreign_records=2))
    assert (found["TopicReady"].status, found["TopicReady"].reason) == (ConditionStatus.TRUE, "ForeignRecords")
    assert "another program than the leader wrote 2 records" in found["TopicReady"].message
    assert found["Ready"].status is ConditionStatus.TRUE
    leaderless = Outcome(BOUND, BINDING, replicas=reporting(replicas(), foreign_records=2))
    assert conditions(leaderless)["TopicReady"].reason == "TopicBound"


def test_a_store_is_reconciling_while_its_write_mode_changes() -> None:
    outcome = Outcome(
        BOUND, BINDING, replicas=in_mode(replicas(), WriteMode.LEADERLESS, awaited=WriteMode.LEADER), wants_leader=True
    )
    found = conditions(outcome)
    for type_, status in (
        ("Ready", ConditionStatus.FALSE),
        ("LeaderElected", ConditionStatus.FALSE),
        ("Reconciling", ConditionStatus.TRUE),
    ):
        assert (found[type_].status, found[type_].reason) == (status, "WriteModeChanging")
    assert "change to ReadOnly before writeMode Leader" in found["Ready"].message


def test_a_store_is_unavailable_during_both_rollouts_of_a_change_of_the_write_mode() -> None:
    steps = [
        (
            in_mode(replicas(), WriteMode.LEADERLESS, awaited=WriteMode.LEADER),
            "Serving",
        ),  # paused: the Deployment has not changed
        (in_mode(replicas(), WriteMode.READ_ONLY, awaited=WriteMode.LEADERLESS), "WriteModeChanging"),
        (replicas(updated=1), "WriteModeChanging"),
        (replicas(), "Serving"),
        (replicas(updated=1), "Serving"),  # a normal rollout
    ]
    resource = build_resource()
    for found, reason in steps:
        outcome = Outcome(BOUND, BINDING, replicas=found)
        status = build_status(resource, outcome, derive_conditions(resource, outcome, now=NOW), now=NOW)
        resource = build_resource(status=status)
        assert parse_conditions(resource.raw)["Available"].reason == reason


def test_a_read_only_store_is_available_without_kafka() -> None:
    found = reporting(in_mode(replicas(), WriteMode.READ_ONLY), log_unavailable_seconds=99)
    available = conditions(Outcome(BOUND, BINDING, replicas=found))["Available"]
    assert (available.status, available.message) == (ConditionStatus.TRUE, "the store serves reads")


@pytest.mark.parametrize("topic", [BOUND, Finding(Reason.KAFKA_UNAVAILABLE, "no answer")])
def test_a_store_on_the_topic_of_another_owner_is_unavailable(topic: Finding) -> None:
    found = reporting(
        replace(replicas(), owner="b/demo/store"), ownership=OwnershipStatus("a/demo/store", BINDING.id, "s1")
    )
    available = conditions(Outcome(topic, BINDING, replicas=found))["Available"]
    assert (available.status, available.reason) == (ConditionStatus.FALSE, "TopicOwnedElsewhere")
