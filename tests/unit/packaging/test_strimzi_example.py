"""The example for Strimzi agrees with the operator and with the documented ACLs."""

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.topic.topic import ObservedTopic, UseTopic, build_topic_config, decide_topic
from tests.support.log.secured_kafka import LEADER_RIGHT, REPLICA_RIGHTS
from tests.support.strimzi import LOGINS, list_acls, parse_spec, read_example

pytestmark = pytest.mark.parametrize("login", LOGINS)


def test_the_operator_adopts_the_kafka_topic_and_changes_nothing(login: str) -> None:
    [topic], (_, store) = read_example("topic"), read_example(login)
    spec, wanted = parse_spec(store), topic["spec"]
    assert (topic["metadata"]["name"], wanted["config"]) == (spec.topic.name, build_topic_config(spec.topic))
    observed = ObservedTopic("id", wanted["partitions"], wanted["replicas"], wanted["config"])
    decision = decide_topic(spec, observed, bound_id=None, broker_count=3)
    assert isinstance(decision, UseTopic)
    assert (decision.reason, decision.alterations) == (Reason.TOPIC_BOUND, {})


def test_the_kafka_user_has_exactly_the_acls_of_a_leader(login: str) -> None:
    user, store = read_example(login)
    topic = parse_spec(store).topic.name
    assert list_acls(user) == {**dict.fromkeys(REPLICA_RIGHTS, topic), LEADER_RIGHT: f"sharedlogkv-{topic}"}
    assert user["metadata"]["namespace"] == store["metadata"]["namespace"]
