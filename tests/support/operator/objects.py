"""Builders of stores and topics for the operator's unit tests."""

from typing import Any

from sharedlogkv_operator.core.model.resource import Resource, parse_resource
from sharedlogkv_operator.core.topic.topic import ObservedTopic, build_topic_config
from tests.support.operator.crd import SPEC, fill_defaults

Manifest = dict[str, Any]

UID = "5f0c0a5e-3c5f-4d8a-9a3e-0d6f7a1b2c3d"
SERVERS = "kafka:9092"


def build_resource_body(*, spec: Manifest | None = None, metadata: Manifest | None = None, **top: Any) -> Manifest:
    """Return the store `demo/store`. The arguments override the CRD's defaults."""
    return {
        "apiVersion": "sharedlog.dev/v1alpha1",
        "kind": "SharedLogKV",
        "metadata": {
            "namespace": "demo",
            "name": "store",
            "uid": UID,
            "generation": 1,
            "resourceVersion": "1",
            **(metadata or {}),
        },
        "spec": fill_defaults({"kafka": {"bootstrapServers": SERVERS}, **(spec or {})}),
        **top,
    }


def build_autoscaling(**overrides: Any) -> Manifest:
    """Return `spec.autoscaling`. The arguments override the CRD's defaults."""
    return fill_defaults(overrides, SPEC["properties"]["autoscaling"])


def build_resource(**arguments: Any) -> Resource:
    """Return the parsed form of `build_resource_body`."""
    return parse_resource(build_resource_body(**arguments))


def build_topic(resource: Resource, *, id: str = "topic-1", **changes: Any) -> ObservedTopic:  # noqa: A002 -- as the field
    """The topic as Kafka would describe it after the operator created it; `config` overrides single settings."""
    config = {**build_topic_config(resource.spec.topic), "compression.type": "producer", **changes.pop("config", {})}
    fields = {"partitions": 1, "replication_factor": resource.spec.topic.replication_factor, **changes}
    return ObservedTopic(id=id, config=config, **fields)
