"""`spec.history.retentionSeconds` decides the topic's `min.compaction.lag.ms`."""

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.topic.topic import decide_topic
from tests.support.operator.objects import build_resource, build_topic

LAG = "min.compaction.lag.ms"
MINUTES, DAY, WEEK = "600000", "86400000", "604800000"


def decide(lag, *, is_bound, retention="1d", config=None, **topic):
    resource = build_resource(spec={"history": {"retentionSeconds": retention} if retention else {}, "topic": topic})
    observed = build_topic(resource, config={LAG: lag, **(config or {})})
    return decide_topic(resource.spec, observed, bound_id=observed.id if is_bound else None, broker_count=3)


@pytest.mark.parametrize("retention", [86400, "86400", "24h", "1D"])
def test_a_new_topic_gets_the_retention_beside_its_other_settings(retention):
    spec = {"history": {"retentionSeconds": retention}, "topic": {"config": {"segment.ms": "5"}}}
    config = decide_topic(build_resource(spec=spec).spec, None, bound_id=None, broker_count=3).config
    assert (config[LAG], config["segment.ms"]) == (DAY, "5")


@pytest.mark.parametrize("lag", [MINUTES, WEEK])
def test_a_bound_topic_follows_the_field_in_both_directions(lag):
    assert decide(lag, is_bound=True).alterations == {LAG: DAY}


def test_removing_the_field_keeps_the_longer_history():
    assert decide(WEEK, is_bound=True, retention=None).alterations == {}


def test_an_adoption_lengthens_the_history_but_shortens_it_only_with_the_policy_always():
    assert decide(MINUTES, is_bound=False).alterations == {LAG: DAY}
    assert decide(WEEK, is_bound=False).reason is Reason.TOPIC_INCOMPATIBLE
    assert decide(WEEK, is_bound=False, adoptionPolicy="Always").alterations == {LAG: DAY}


def test_the_drift_policy_warn_changes_nothing_and_names_the_command():
    refusal = decide(MINUTES, is_bound=True, driftPolicy="Warn")
    assert refusal.reason is Reason.TOPIC_INCOMPATIBLE
    assert f"--add-config '{LAG}={DAY}'" in refusal.message


def test_a_lower_maximum_lag_of_the_topic_is_reported_and_not_raised():
    refusal = decide(MINUTES, is_bound=True, config={"max.compaction.lag.ms": "3600000"})
    assert f"max.compaction.lag.ms: is 3600000, must be {DAY} or more" in refusal.message
