"""Parsing of a SharedLogKV."""

import pytest

from sharedlogkv_operator.core.errors import SpecInvalid
from sharedlogkv_operator.core.model.resource import (
    Consistency,
    ReadsSpec,
    TopicBinding,
    TopicOrigin,
    WriteMode,
    parse_resource,
)
from tests.support.operator.objects import Manifest, build_resource, build_resource_body


def test_a_resource_as_the_api_server_gives_it_is_parsed() -> None:
    resource = build_resource(
        spec={
            "topic": {"config": {"segment.ms": "60000"}, "reclaimPolicy": "Delete", "allowDataLoss": True},
            "writeMode": "ReadOnly",
            "leader": {"leaseSeconds": 5},
            "reads": {"defaultConsistency": "Bounded", "maxLagSeconds": 0.25, "shedAtLagSeconds": 30},
        },
        metadata={
            "deletionTimestamp": "2026-01-02T03:04:05Z",
            "finalizers": ["a", "b"],
            "annotations": {"sharedlog.dev/transfer-leader": "store-1"},
        },
        status={"topic": {"name": "demo.store", "id": "abc"}},
    )
    assert resource.spec.write_mode is WriteMode.READ_ONLY
    assert resource.spec.leader.lease_seconds == 5
    assert resource.spec.reads == ReadsSpec(Consistency.BOUNDED, 0.25, 30)
    assert resource.annotations == {"sharedlog.dev/transfer-leader": "store-1"}
    assert resource.spec.topic.is_reclaimed
    assert resource.spec.topic.config == {"segment.ms": "60000"}
    assert resource.binding == TopicBinding("demo.store", "abc")
    assert resource.identity.finalizers == ("a", "b")
    assert resource.identity.deletion_time is not None
    assert resource.identity.deletion_time.isoformat() == "2026-01-02T03:04:05+00:00"


def test_the_topic_is_named_after_namespace_and_name_unless_the_spec_names_it() -> None:
    assert build_resource().spec.topic.name == "demo.store"
    assert build_resource(spec={"topic": {"name": "other"}}).spec.topic.name == "other"


@pytest.mark.parametrize("origin", TopicOrigin)
def test_a_binding_is_read_back_from_the_status(origin: TopicOrigin) -> None:
    binding = TopicBinding("demo.store", "abc", origin)
    assert build_resource(status={"topic": binding.to_json()}).binding == binding


@pytest.mark.parametrize(("policy", "allowed"), [("Delete", False), ("Retain", True)])
def test_reclaiming_needs_both_the_policy_and_allow_data_loss(policy: str, allowed: bool) -> None:
    topic = build_resource(spec={"topic": {"reclaimPolicy": policy, "allowDataLoss": allowed}}).spec.topic
    assert not topic.is_reclaimed


def test_absent_topology_constraints_differ_from_an_empty_list() -> None:
    assert build_resource().spec.pod_template.topology_spread_constraints is None
    empty = build_resource(spec={"podTemplate": {"topologySpreadConstraints": []}})
    assert empty.spec.pod_template.topology_spread_constraints == []


@pytest.mark.parametrize(
    ("spec", "complaint"),
    [
        ({"replicas": "three"}, "Expected `int`.* at `spec.replicas`"),
        ({"replicas": True}, "Expected `int`.* at `spec.replicas`"),
        ({"writeMode": "Anarchy"}, "spec.writeMode must be one of Leader, "),
        ({"kafka": {}}, "missing required field `bootstrapServers`"),
        ({"kafka": []}, "Expected `object`"),
        ({"topic": {"reclaimPolicy": "Delete", "allowDataLoss": "yes"}}, "Expected `bool`"),
        ({"topic": {"config": {"segment.ms": 1}}}, "Expected `str`"),
        ({"podTemplate": {"topologySpreadConstraints": "none"}}, "Expected `array"),
    ],
)
def test_an_invalid_field_is_reported(spec: Manifest, complaint: str) -> None:
    with pytest.raises(SpecInvalid, match=complaint):
        parse_resource(build_resource_body(spec=spec))


def test_an_object_without_metadata_is_invalid() -> None:
    with pytest.raises(SpecInvalid, match="metadata can't be read"):
        parse_resource({})


def test_a_write_updates_status_finalizers_and_version() -> None:
    status = {"topic": {"name": "demo.store", "id": "abc"}}
    written = build_resource_body(metadata={"resourceVersion": "2", "finalizers": ["a"]}, status=status)
    resource = build_resource().after_write(written)
    assert (resource.status, resource.binding) == (status, TopicBinding("demo.store", "abc"))
    assert (resource.identity.resource_version, resource.identity.finalizers) == ("2", ("a",))


def test_a_write_keeps_spec_and_version_if_a_user_changed_the_spec_meanwhile() -> None:
    before = build_resource()
    written = build_resource_body(spec={"replicas": 5}, metadata={"resourceVersion": "3", "generation": 2})
    after = before.after_write(written)
    assert (after.spec, after.identity) == (before.spec, before.identity)
