"""The events of a pass."""

from datetime import UTC, datetime

from sharedlogkv_operator.core.model.conditions import Condition, ConditionStatus
from sharedlogkv_operator.core.model.events import build_event, derive_events
from sharedlogkv_operator.core.model.outcome import Event
from tests.support.operator.objects import build_resource

NOW = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)


def pair(ready: Condition, topic: Condition) -> dict[str, Condition]:
    return {"Ready": ready, "TopicReady": topic}


def ready(status: ConditionStatus, reason: str, message: str = "") -> Condition:
    return Condition("Ready", status, reason, message)


def topic(status: ConditionStatus, reason: str, message: str = "") -> Condition:
    return Condition("TopicReady", status, reason, message)


BEGIN = pair(ready(ConditionStatus.UNKNOWN, "Progressing"), topic(ConditionStatus.UNKNOWN, "Progressing"))
BOUND = topic(ConditionStatus.TRUE, "TopicBound", "bound")


def test_a_new_message_alone_has_no_event() -> None:
    before = pair(ready(ConditionStatus.FALSE, "ReplicasNotReady", "1 of 3"), BOUND)
    assert derive_events(before, [ready(ConditionStatus.FALSE, "ReplicasNotReady", "2 of 3"), BOUND]) == ()


def test_progress_is_normal() -> None:
    events = derive_events(BEGIN, [ready(ConditionStatus.FALSE, "ReplicasNotReady", "0 of 3"), BOUND])
    assert events == (Event(False, "TopicBound", "bound"), Event(False, "ReplicasNotReady", "0 of 3"))


def test_missing_replicas_of_a_ready_store_are_a_warning_once_they_are_a_fault() -> None:
    before = pair(ready(ConditionStatus.TRUE, "Serving"), BOUND)
    missing = ready(ConditionStatus.FALSE, "ReplicasNotReady", "2 of 3")
    fault = ready(ConditionStatus.FALSE, "ReplicasNotReady", "needs attention: 2 of 3")
    assert derive_events(before, [missing, BOUND]) == (Event(False, "ReplicasNotReady", "2 of 3"),)
    assert derive_events(pair(missing, BOUND), [fault, BOUND]) == (Event(True, "ReplicasNotReady", fault.message),)
    assert derive_events(pair(fault, BOUND), [fault, BOUND]) == ()


def test_a_store_that_becomes_nearly_full_is_a_warning() -> None:
    before, nearly_full = (
        pair(ready(ConditionStatus.TRUE, "Serving"), BOUND),
        ready(ConditionStatus.TRUE, "StoreNearlyFull", "m"),
    )
    assert derive_events(before, [nearly_full, BOUND]) == (Event(True, "StoreNearlyFull", "m"),)
    assert derive_events(pair(nearly_full, BOUND), [nearly_full, BOUND]) == ()


def test_conditions_with_the_same_reason_share_one_event() -> None:
    trouble = [ready(ConditionStatus.FALSE, "TopicLost", "gone"), topic(ConditionStatus.FALSE, "TopicLost", "gone")]
    assert derive_events(BEGIN, trouble) == (Event(True, "TopicLost", "gone"),)


def test_losing_and_electing_a_leader_have_one_event_each() -> None:
    elected, none = (
        Condition("LeaderElected", *rest)
        for rest in ((ConditionStatus.TRUE, "Elected", "a leads"), (ConditionStatus.FALSE, "NoLeader", "m"))
    )
    serving, stuck = ready(ConditionStatus.TRUE, "Serving"), ready(ConditionStatus.FALSE, "NoLeader", "m")
    before = {**pair(serving, BOUND), "LeaderElected": elected}
    assert derive_events(before, [stuck, BOUND, none]) == (Event(False, "NoLeader", "m"),)
    after = {**pair(stuck, BOUND), "LeaderElected": none}
    assert derive_events(after, [serving, BOUND, elected]) == (
        Event(False, "Elected", "a leads"),
        Event(False, "Serving", ""),
    )


def test_an_unknown_leader_has_no_event() -> None:
    unknown = Condition("LeaderElected", ConditionStatus.UNKNOWN, "LeaderUnknown", "")
    serving = ready(ConditionStatus.TRUE, "Serving")
    assert derive_events(pair(serving, BOUND), [serving, BOUND, unknown]) == ()


def test_the_start_of_work_has_no_event() -> None:
    assert derive_events({}, list(BEGIN.values())) == ()


def test_equal_events_have_the_same_name() -> None:
    identity = build_resource().identity

    def name(event: Event) -> str:
        metadata = build_event(event, identity, now=NOW, instance="op-1")["metadata"]
        assert isinstance(metadata, dict)
        return str(metadata["name"])

    assert name(Event(False, "Serving", "a")) == name(Event(False, "Serving", "a"))
    assert name(Event(False, "Serving", "a")) != name(Event(False, "Serving", "b"))
    assert name(Event(False, "Serving", "a")).startswith("store.")


def test_a_long_message_is_shortened() -> None:
    event = build_event(Event(True, "TopicLost", "x" * 5000), build_resource().identity, now=NOW, instance="op-1")
    assert len(str(event["message"])) == 1024
