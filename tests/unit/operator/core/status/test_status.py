"""The fields of the status."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import ConditionStatus, Finding, parse_conditions
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.status.health import derive_conditions
from sharedlogkv_operator.core.status.status import build_progressing_status, build_status
from tests.support.operator.crd import CRD
from tests.support.operator.objects import Manifest, build_resource
from tests.support.operator.outcomes import BINDING, BOUND, replicas, reporting
from tests.support.operator.statuses import leads

REPOSITORY = Path(__file__).parents[5]
NOW = datetime(2026, 1, 2, 3, 4, 5, 600000, tzinfo=UTC)
LATER = datetime(2026, 1, 2, 4, 0, 0, tzinfo=UTC)


def next_status(previous: Manifest, outcome: Outcome, *, now: datetime) -> Manifest:
    resource = build_resource(status=previous)
    return build_status(resource, outcome, derive_conditions(resource, outcome, now=now), now=now)


def test_the_status_has_counts_selector_topic_leader_and_lag() -> None:
    found = reporting(replicas(ready=2), lag_seconds=7.9, leader=leads("store-1"))
    status = next_status({}, Outcome(BOUND, BINDING, replicas=found), now=NOW)
    assert (status["replicas"], status["readyReplicas"], status["replicaSummary"]) == (3, 2, "2/3")
    assert status["leader"] == {"name": "store-1", "term": 7}
    assert status["selector"] == "app.kubernetes.io/component=replica,sharedlog.dev/store=store"
    assert status["topic"] == {"name": "demo.store", "id": "topic-1", "origin": "Created"}
    assert status["lagSeconds"] == 7
    assert status["observedGeneration"] == 1


@pytest.mark.parametrize(
    ("lags", "shown"),
    [
        ([0.0, 1.2, 4.9, 0.3], [0, 0, 0, 0]),
        ([0.0, 5.1, 3.0, 7.4, 5.0, 2.4], [0, 5, 5, 5, 5, 0]),
        ([20.0, 29.0, 31.0, 30.0, 16.0, 15.0, 0.0], [20, 20, 31, 31, 31, 15, 0]),
    ],
)
def test_small_changes_of_the_lag_do_not_change_the_status(lags: list[float], shown: list[int]) -> None:
    status: Manifest = {}
    seen = []
    for lag in lags:
        outcome = Outcome(BOUND, BINDING, replicas=replicas(lag=lag))
        status = next_status(status, outcome, now=NOW)
        seen.append(status["lagSeconds"])
    assert seen == shown


def test_long_texts_are_shortened_to_the_limits_of_the_crd() -> None:
    text = "m" * 100_000
    outcome = Outcome(Finding(Reason.TOPIC_INCOMPATIBLE, text), None, plan=(text,) * 100)
    status: Manifest = next_status({}, outcome, now=NOW)
    fields = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]["properties"]
    message = fields["conditions"]["items"]["properties"]["message"]
    assert max(len(item["message"]) for item in status["conditions"]) == message["maxLength"]
    assert [len(change) for change in status["plan"]] == [fields["plan"]["items"]["maxLength"]] * fields["plan"][
        "maxItems"
    ]
    assert status["plan"][0].endswith("m...")
    again = next_status(status, outcome, now=LATER)
    assert again == status


def test_the_transition_time_only_changes_with_the_status() -> None:
    def times(status: Manifest) -> dict[str, str]:
        return {item["type"]: item["lastTransitionTime"] for item in status["conditions"]}

    first = next_status({}, Outcome(BOUND, BINDING, replicas=replicas()), now=NOW)
    again = next_status(first, Outcome(BOUND, BINDING, replicas=replicas()), now=LATER)
    assert again == first
    worse = next_status(first, Outcome(BOUND, BINDING, replicas=replicas(available=0)), now=LATER)
    assert times(first)["Ready"] == "2026-01-02T03:04:05Z"
    assert times(worse)["Ready"] == "2026-01-02T04:00:00Z"
    assert times(worse)["TopicReady"] == "2026-01-02T03:04:05Z"


def test_counts_and_topic_stay_if_they_were_not_observed() -> None:
    before = {
        "replicas": 3,
        "readyReplicas": 2,
        "lagSeconds": 1,
        "topic": {"name": "demo.store", "id": "topic-1", "origin": "Created"},
    }
    outcome = Outcome(None, None, problem=Finding(Reason.INTERNAL_ERROR, "m"))
    status = next_status(before, outcome, now=NOW)
    assert (status["replicas"], status["readyReplicas"]) == (3, 2)
    assert status["topic"] == before["topic"]
    assert "lagSeconds" not in status


def test_a_new_resource_begins_with_unknown_conditions() -> None:
    status = build_progressing_status(build_resource(), now=NOW)
    found = parse_conditions({"status": status})
    assert status["observedGeneration"] == 1
    assert {type_: condition.status for type_, condition in found.items()} == {
        "Ready": ConditionStatus.UNKNOWN,
        "Available": ConditionStatus.UNKNOWN,
        "TopicReady": ConditionStatus.UNKNOWN,
        "Reconciling": ConditionStatus.TRUE,
        "Stalled": ConditionStatus.FALSE,
    }


def test_ready_keeps_its_generation_until_the_new_spec_is_checked() -> None:
    settled = next_status({}, Outcome(BOUND, BINDING, replicas=replicas()), now=NOW)
    changed = build_resource(metadata={"generation": 2}, status=settled)
    status: Manifest = build_progressing_status(changed, now=LATER)
    by_type = {item["type"]: item for item in status["conditions"]}
    assert status["observedGeneration"] == 2
    assert by_type["Ready"]["observedGeneration"] == 1
    assert (by_type["Reconciling"]["status"], by_type["Reconciling"]["observedGeneration"]) == ("True", 2)
    assert status["topic"] == settled["topic"]
