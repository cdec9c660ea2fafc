"""The rules of `decide_topic`."""

from typing import Any

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.topic.topic import (
    OWNED_SETTINGS,
    CreateTopic,
    ObservedTopic,
    RefuseTopic,
    TopicDecision,
    UseTopic,
    decide_topic,
    find_bound_id,
)
from tests.support.operator.fakes import BROKER_DEFAULTS
from tests.support.operator.objects import Manifest, build_resource, build_topic


def decide(
    observed: ObservedTopic | None,
    *,
    bound_id: str | None = None,
    brokers: int = 3,
    is_created: bool = False,
    **spec: object,
) -> TopicDecision:
    return decide_topic(
        build_resource(spec=spec).spec, observed, bound_id=bound_id, broker_count=brokers, is_created=is_created
    )


def topic(*, spec: Manifest | None = None, **changes: Any) -> ObservedTopic:
    return build_topic(build_resource(spec=spec or {}), **changes)


def refusal(decision: TopicDecision) -> RefuseTopic:
    assert isinstance(decision, RefuseTopic)
    return decision


def use(decision: TopicDecision) -> UseTopic:
    assert isinstance(decision, UseTopic)
    return decision


def test_an_absent_topic_is_created_with_defaults_that_the_spec_overrides() -> None:
    decision = decide(None, topic={"config": {"segment.ms": "60000", "compression.type": "zstd"}})
    assert isinstance(decision, CreateTopic)
    assert (decision.name, decision.replication_factor) == ("demo.store", 3)
    assert decision.config == {
        "min.compaction.lag.ms": "600000",
        "delete.retention.ms": "604800000",
        "max.message.bytes": "2097152",
        **OWNED_SETTINGS,
        "min.insync.replicas": "2",
        "segment.ms": "60000",
        "compression.type": "zstd",
    }


def test_a_topic_just_created_is_fit_and_needs_no_alteration() -> None:
    decision = use(decide(topic()))
    assert decision.adopted
    assert decision.alterations == {}
    assert decision.reason is Reason.TOPIC_BOUND


def test_more_replicas_than_there_are_brokers_is_refused_with_both_numbers() -> None:
    refused = refusal(decide(None, brokers=1))
    assert refused.reason is Reason.NOT_ENOUGH_BROKERS
    assert "replicationFactor is 3" in refused.message
    assert "1 broker up" in refused.message
    assert "2 brokers up" in refusal(decide(None, brokers=2)).message


def test_a_read_only_store_waits_for_its_topic_instead_of_creating_it() -> None:
    assert refusal(decide(None, writeMode="ReadOnly")).reason is Reason.TOPIC_ABSENT


def test_a_bound_topic_that_is_gone_is_never_created_again() -> None:
    refused = refusal(decide(None, bound_id="topic-1"))
    assert refused.reason is Reason.TOPIC_LOST
    assert "topic-1" in refused.message


def test_a_bound_topic_of_that_name_with_another_id_is_never_followed() -> None:
    refused = refusal(decide(topic(id="topic-2"), bound_id="topic-1"))
    assert refused.reason is Reason.TOPIC_REPLACED
    assert "topic-1" in refused.message
    assert "topic-2" in refused.message


def test_every_difference_of_a_foreign_topic_is_reported_with_the_command_that_corrects_it() -> None:
    foreign = ObservedTopic(
        id="x",
        partitions=3,
        replication_factor=1,
        config={**BROKER_DEFAULTS, "unclean.leader.election.enable": "true"},
    )
    refused = refusal(decide(foreign, topic={"config": {"segment.ms": "60000"}}))
    assert refused.reason is Reason.TOPIC_INCOMPATIBLE
    for difference in (
        "partitions: is 3, must be 1",
        "cleanup.policy: is delete, must be compact",
        "replication factor: is 1, must be 3 or more",
        "min.insync.replicas: is 1, must be 2 or more",
        "message.timestamp.type: is CreateTime, must be LogAppendTime",
        "unclean.leader.election.enable: is true, must be false",
        "segment.ms: is 604800000, must be 60000",
    ):
        assert difference in refused.message
    assert "compaction deletes records without a key, and all but the newest record of each key" in refused.message
    assert (
        "kafka-configs.sh --bootstrap-server kafka:9092 --alter --entity-type topics --entity-name demo.store "
        "--add-config 'cleanup.policy=compact,min.insync.replicas=2,segment.ms=60000,"
        "message.timestamp.type=LogAppendTime,unclean.leader.election.enable=false'" in refused.message
    )


def test_a_topic_with_create_time_is_refused() -> None:
    refused = refusal(decide(topic(config={"message.timestamp.type": "CreateTime"}), writeMode="Leader"))
    assert "message.timestamp.type: is CreateTime, must be LogAppendTime" in refused.message


def test_no_command_is_offered_where_none_helps() -> None:
    refused = refusal(decide(topic(partitions=2)))
    assert "partitions: is 2, must be 1" in refused.message
    assert "kafka-configs.sh" not in refused.message


def test_a_value_with_commas_is_put_in_the_brackets_that_kafka_s_tool_wants() -> None:
    wanted = {"config": {"follower.replication.throttled.replicas": "0:1,0:2"}}
    found = topic(config={"follower.replication.throttled.replicas": ""})
    assert "follower.replication.throttled.replicas=[0:1,0:2]" in refusal(decide(found, topic=wanted)).message


def test_compact_and_delete_is_not_compact() -> None:
    refused = refusal(decide(topic(config={"cleanup.policy": "compact,delete"})))
    assert "cleanup.policy: is compact,delete, must be compact" in refused.message


def test_a_topic_that_promises_more_than_the_spec_is_adopted_and_left_so() -> None:
    better = topic(replication_factor=5, config={"min.insync.replicas": "3"})
    decision = use(decide(better))
    assert decision.alterations == {}
    assert "min.insync.replicas is 3, more than the spec asks" in decision.message


def test_a_read_only_store_takes_any_compacted_topic_of_one_partition_and_alters_nothing() -> None:
    foreign = topic(replication_factor=1, config={"min.insync.replicas": "1", "message.timestamp.type": "CreateTime"})
    decision = use(decide(foreign, writeMode="ReadOnly", topic={"config": {"segment.ms": "1"}}))
    assert decision.alterations == {}
    assert use(decide(foreign, bound_id="topic-1", writeMode="ReadOnly")).alterations == {}


@pytest.mark.parametrize("bound_id", [None, "topic-1"])
def test_a_read_only_store_refuses_a_topic_that_is_not_compacted(bound_id: str | None) -> None:
    foreign = topic(config={"cleanup.policy": "delete"})
    refused = refusal(decide(foreign, bound_id=bound_id, writeMode="ReadOnly"))
    assert refused.reason is Reason.TOPIC_INCOMPATIBLE


@pytest.mark.parametrize("mode", ["Leader", "Leaderless"])
def test_settings_of_the_bound_topic_that_drifted_are_corrected_and_no_others(mode: str) -> None:
    drifted = topic(
        config={
            "cleanup.policy": "delete",
            "min.insync.replicas": "1",
            "message.timestamp.type": "CreateTime",
            "segment.ms": "1",
            "flush.ms": "1",
        }
    )
    wanted = {"config": {"segment.ms": "60000"}}
    decision = use(decide(drifted, bound_id="topic-1", is_created=True, topic=wanted, writeMode=mode))
    assert not decision.adopted
    assert decision.alterations == {
        "cleanup.policy": "compact",
        "min.insync.replicas": "2",
        "message.timestamp.type": "LogAppendTime",
        "segment.ms": "60000",
    }


def test_a_topic_that_keeps_records_too_briefly_is_adopted_and_made_to_keep_them_longer() -> None:
    defaults = topic(config={"min.compaction.lag.ms": "0", "delete.retention.ms": "86400000"})
    decision = use(decide(defaults))
    assert decision.adopted
    assert decision.alterations == {"min.compaction.lag.ms": "600000"}
    assert use(decide(defaults, writeMode="ReadOnly")).alterations == {}
    refused = refusal(decide(defaults, topic={"driftPolicy": "Warn"}))
    assert "min.compaction.lag.ms: is 0, must be 600000 or more" in refused.message


def test_the_adoption_of_a_topic_never_makes_it_keep_records_for_a_shorter_time() -> None:
    wanted = {"config": {"delete.retention.ms": "7200000", "min.compaction.lag.ms": "600000"}}
    longer = topic(config={"delete.retention.ms": "604800000", "min.compaction.lag.ms": "86400000"})
    refused = refusal(decide(longer, topic=wanted))
    assert "delete.retention.ms: is 604800000, must be 7200000" in refused.message
    assert "min.compaction.lag.ms: is 86400000, must be 600000" in refused.message
    shorter = topic(config={"delete.retention.ms": "60000", "min.compaction.lag.ms": "0"})
    assert use(decide(shorter, topic=wanted)).alterations == wanted["config"]


@pytest.mark.parametrize("bound_id", [None, "topic-1"])
@pytest.mark.parametrize("drift_policy", ["Enforce", "Warn"])
@pytest.mark.parametrize("adoption_policy", ["IfCompatible", "Always"])
def test_a_topic_is_refused_if_its_greatest_compaction_lag_is_below_the_least_that_a_store_needs(
    bound_id: str | None, drift_policy: str, adoption_policy: str
) -> None:
    """Kafka would refuse to raise the other setting above it."""
    brief = topic(config={"min.compaction.lag.ms": "0", "max.compaction.lag.ms": "300000"})
    policies = {"driftPolicy": drift_policy, "adoptionPolicy": adoption_policy}
    refused = refusal(decide(brief, bound_id=bound_id, topic=policies))
    assert refused.reason is Reason.TOPIC_INCOMPATIBLE
    assert "max.compaction.lag.ms: is 300000, must be 600000 or more" in refused.message
    use(decide(brief, bound_id=bound_id, writeMode="ReadOnly"))


@pytest.mark.parametrize("actual", ["300000", "604800000"])
def test_a_greatest_compaction_lag_in_the_spec_is_set_on_the_bound_topic(actual: str) -> None:
    drifted = topic(config={"max.compaction.lag.ms": actual})
    wanted = {"config": {"max.compaction.lag.ms": "86400000"}}
    assert use(decide(drifted, bound_id="topic-1", topic=wanted)).alterations == wanted["config"]
    decision = use(decide(drifted, bound_id="topic-1", topic={"driftPolicy": "Warn", **wanted}))
    assert decision.reason is Reason.TOPIC_DRIFTED


def test_a_spec_can_not_make_compaction_remove_records_at_once() -> None:
    decision = decide(None, topic={"config": {"min.compaction.lag.ms": "0", "delete.retention.ms": "86400000"}})
    assert isinstance(decision, CreateTopic)
    assert decision.config["min.compaction.lag.ms"] == "600000"
    assert decision.config["delete.retention.ms"] == "86400000"


def test_a_bound_topic_on_too_few_brokers_serves_and_says_so() -> None:
    decision = use(decide(topic(replication_factor=2), bound_id="topic-1"))
    assert decision.reason is Reason.REPLICATION_FACTOR_LOW
    assert "its replication factor is 2, not 3" in decision.message


def test_too_few_copies_are_reported_with_the_command_that_makes_more() -> None:
    command = (
        """echo '{"version":1,"partitions":[{"topic":"demo.store","partition":0,"replicas":[ID1,ID2,ID3]}]}' """
        "> copies.json; "
        "kafka-reassign-partitions.sh --bootstrap-server kafka:9092 --reassignment-json-file copies.json --execute"
    )
    few = topic(replication_factor=2)
    assert command in use(decide(few, bound_id="topic-1")).message
    assert command in refusal(decide(few)).message


@pytest.mark.parametrize(("copies", "at_least"), [(1, None), (2, "2")])
def test_a_bound_topic_is_never_made_to_demand_more_copies_than_it_has(copies: int, at_least: str | None) -> None:
    observed = topic(replication_factor=copies, config={**topic().config, "min.insync.replicas": "1"})
    spec = {"replicationFactor": 5, "minInSyncReplicas": 3}
    assert use(decide(observed, bound_id="topic-1", topic=spec)).alterations.get("min.insync.replicas") == at_least


@pytest.mark.parametrize(
    ("actual", "wanted"),
    [("0.50", "0.5"), ("TRUE", "true"), ("a, b", "a,b"), ("86400000", "86400000")],
)
def test_the_same_value_in_another_notation_is_no_difference(actual: str, wanted: str) -> None:
    observed = topic(config={"key": actual})
    assert use(decide(observed, bound_id="topic-1", topic={"config": {"key": wanted}})).alterations == {}


def test_an_existing_topic_is_not_used_under_never() -> None:
    refused = refusal(decide(topic(), topic={"adoptionPolicy": "Never"}))
    assert refused.reason is Reason.TOPIC_NOT_ADOPTED
    assert "id topic-1, and topic.adoptionPolicy is Never" in refused.message


def test_a_topic_that_we_have_just_created_is_used_whatever_the_policy() -> None:
    spec = build_resource(spec={"topic": {"adoptionPolicy": "Never"}}).spec
    decision = use(decide_topic(spec, topic(), bound_id=None, broker_count=3, is_created=True))
    assert not decision.adopted


def test_read_only_stores_take_their_topic_whatever_the_policy() -> None:
    use(decide(topic(), writeMode="ReadOnly", topic={"adoptionPolicy": "Never"}))


def test_a_topic_is_adopted_under_always_and_then_corrected() -> None:
    foreign = topic(replication_factor=2, config={"cleanup.policy": "delete", "message.timestamp.type": "CreateTime"})
    decision = use(decide(foreign, topic={"adoptionPolicy": "Always", "allowDataLoss": True}))
    assert decision.adopted
    assert decision.alterations == {"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"}
    assert decision.reason is Reason.REPLICATION_FACTOR_LOW


def test_always_adopts_a_compacted_topic_without_allow_data_loss() -> None:
    foreign = topic(config={"message.timestamp.type": "CreateTime"})
    decision = use(decide(foreign, topic={"adoptionPolicy": "Always"}))
    assert decision.alterations == {"message.timestamp.type": "LogAppendTime"}


@pytest.mark.parametrize("cleanup_policy", ["delete", "compact,delete"])
@pytest.mark.parametrize(
    ("bound_id", "adoption_policy"),
    [(None, "Always"), ("topic-1", "Always"), ("topic-1", "IfCompatible")],
    ids=["before the adoption", "after the adoption", "after the adoption of a compatible topic"],
)
def test_cleanup_policy_of_an_adopted_topic_changes_only_with_allow_data_loss(
    cleanup_policy: str, bound_id: str | None, adoption_policy: str
) -> None:
    foreign = topic(config={"cleanup.policy": cleanup_policy})
    refused = refusal(decide(foreign, bound_id=bound_id, topic={"adoptionPolicy": adoption_policy}))
    assert refused.reason is Reason.DATA_LOSS_NOT_ALLOWED
    assert f"topic demo.store has cleanup.policy={cleanup_policy}, but a store needs compact" in refused.message
    assert "set topic.allowDataLoss to true" in refused.message
    accepted = {"adoptionPolicy": adoption_policy, "allowDataLoss": True}
    decision = use(decide(foreign, bound_id=bound_id, topic=accepted))
    assert decision.alterations == {"cleanup.policy": "compact"}


def test_a_topic_of_several_partitions_is_never_adopted() -> None:
    refused = refusal(decide(topic(partitions=2), topic={"adoptionPolicy": "Always"}))
    assert refused.reason is Reason.TOPIC_INCOMPATIBLE


def test_settings_that_drifted_are_only_reported_under_warn_with_the_command_that_corrects_them() -> None:
    drifted = topic(config={"segment.ms": "1", "min.insync.replicas": "1"})
    wanted = {"driftPolicy": "Warn", "config": {"segment.ms": "60000"}}
    decision = use(decide(drifted, bound_id="topic-1", topic=wanted))
    assert decision.alterations == {}
    assert decision.reason is Reason.TOPIC_DRIFTED
    assert "segment.ms: is 1, must be 60000" in decision.message
    assert "--add-config 'min.insync.replicas=2,segment.ms=60000'" in decision.message


def test_warn_reports_nothing_without_drift() -> None:
    assert use(decide(topic(), bound_id="topic-1", topic={"driftPolicy": "Warn"})).reason is Reason.TOPIC_BOUND


def test_warn_refuses_a_topic_with_drift_in_required_settings() -> None:
    drifted = topic(config={"cleanup.policy": "delete", "message.timestamp.type": "CreateTime"})
    refused = refusal(decide(drifted, bound_id="topic-1", topic={"driftPolicy": "Warn"}))
    assert refused.reason is Reason.TOPIC_INCOMPATIBLE
    assert "'cleanup.policy=compact,message.timestamp.type=LogAppendTime'" in refused.message


@pytest.mark.parametrize(
    ("accepted", "observed", "expected"),
    [
        ("topic-1", None, True),
        ("topic-1", "topic-2", True),
        ("topic-1", "topic-1", False),
        ("topic-2", "topic-2", False),
        (None, None, False),
    ],
    ids=["lost", "replaced", "there", "of another id", "not asked"],
)
def test_a_loss_is_accepted_only_for_the_id_of_the_lost_topic(
    accepted: str | None, observed: str | None, expected: bool
) -> None:
    found = None if observed is None else topic(id=observed)
    annotations = {} if accepted is None else {"sharedlog.dev/accept-topic-loss": accepted}
    status = {"topic": {"name": "demo.store", "id": "topic-1", "origin": "Created"}}
    resource = build_resource(
        spec={"topic": {"allowDataLoss": True}}, metadata={"annotations": annotations}, status=status
    )
    assert find_bound_id(resource, found) == (None if expected else "topic-1")
    assert find_bound_id(build_resource(metadata={"annotations": annotations}), found) is None
