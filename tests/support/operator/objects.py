"""Builders of stores and topics for the operator's unit tests."""

from typing import Any

from sharedlogkv_operator.core.model.resource import Resource, parse_resource
from sharedlogkv_operator.core.topic.topic import ObservedTopic, build_topic_config

Manifest = dict[str, Any]

UID = "5f0c0a5e-3c5f-4d8a-9a3e-0d6f7a1b2c3d"
SERVERS = "kafka:9092"
TOPIC_DEFAULTS: Manifest = {
    "replicationFactor": 3,
    "minInSyncReplicas": 2,
    "adoptionPolicy": "IfCompatible",
    "driftPolicy": "Enforce",
    "reclaimPolicy": "Retain",
    "allowDataLoss": False,
}


def build_resource_body(*, spec: Manifest | None = None, metadata: Manifest | None = None, **top: Any) -> Manifest:
    """Return the store `demo/store`. The arguments override the CRD's defaults."""
    overrides = dict(spec or {})
    topic = {**TOPIC_DEFAULTS, **overrides.pop("topic", {})}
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
        "spec": {
            "kafka": {"bootstrapServers": SERVERS},
            "topic": topic,
            "writeMode": "Leaderless",
            "leader": {"leaseSeconds": 3},
            "reads": {"defaultConsistency": "Eventual", "maxLagSeconds": 1, "shedAtLagSeconds": 30},
            "suspend": False,
            "replicas": 3,
            "autoscaling": build_autoscaling(**overrides.pop("autoscaling", {})),
            "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}},
            "access": {"mode": "Authenticated", **overrides.pop("access", {})},
            "tls": {"mode": "Enabled", "caOverlapSeconds": 86400, **overrides.pop("tls", {})},
            "networkPolicy": {"enabled": True},
            "service": {"type": "ClusterIP"},
            **overrides,
        },
        **top,
    }


def build_autoscaling(**overrides: Any) -> Manifest:
    """Return `spec.autoscaling`. The arguments override the CRD's defaults."""
    return {
        "mode": "None",
        "minReplicas": 2,
        "maxReplicas": 10,
        "targetLagSeconds": 5,
        "catchUpSeconds": 120,
        "readUtilization": 75,
        "behavior": {
            "scaleUp": {"stabilizationWindowSeconds": 0},
            "scaleDown": {"stabilizationWindowSeconds": 300, "periodSeconds": 30},
        },
        **overrides,
    }


def build_resource(**arguments: Any) -> Resource:
    """Return the parsed form of `build_resource_body`."""
    return parse_resource(build_resource_body(**arguments))


def build_topic(resource: Resource, *, id: str = "topic-1", **changes: Any) -> ObservedTopic:  # noqa: A002 -- as the field
    """The topic as Kafka would describe it after the operator created it; `config` overrides single settings."""
    config = {**build_topic_config(resource.spec.topic), "compression.type": "producer", **changes.pop("config", {})}
    fields = {"partitions": 1, "replication_factor": resource.spec.topic.replication_factor, **changes}
    return ObservedTopic(id=id, config=config, **fields)
