"""The second Deployment, which runs the new replicas of a move beside the old ones (ADR 60).

Its pods have all labels of the store's replicas. So the Service, the network policies and the budget cover them.
"""

from typing import Any, Final

from sharedlogkv.api.names import MOVE_LABEL
from sharedlogkv_operator.core.children.inherited_metadata import inherit
from sharedlogkv_operator.core.children.manifests import Manifest, add_metadata, build_deployment, compute_digest
from sharedlogkv_operator.core.model.resource import Identity, Resource

AT_ONCE: Final = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": "100%"}}
"""Replaces all pods at once. Unlike Recreate, it does not wait for a pod on a lost node."""


def name_second_deployment(identity: Identity, topic_id: str) -> str:
    """Return the name of the second Deployment for this topic."""
    return f"{identity.name}-move-{_label_topic(topic_id)}"


def _label_topic(topic_id: str) -> str:
    return compute_digest(topic_id)[:6]


def build_second_deployment(target: Resource, *, owner: str, image: str, replicas: int) -> Manifest:
    """Return the Deployment for `target`, which is the store as if it were bound to its new topic."""
    assert target.binding is not None, "the topic is created first"
    labels = {MOVE_LABEL: _label_topic(target.binding.id)}
    manifest: dict[str, Any] = build_deployment(target, topic_id=target.binding.id, owner=owner, default_image=image)
    manifest["metadata"]["name"] = name_second_deployment(target.identity, target.binding.id)
    spec = manifest["spec"]
    spec |= {"replicas": replicas, "strategy": AT_ONCE}
    spec["selector"]["matchLabels"] |= labels
    spec["template"]["metadata"]["labels"] |= labels
    replica = spec["template"]["spec"]["containers"][0]
    # An earlier release would ignore a variable, and be Ready without the data. An unknown option ends it.
    replica["args"] = [*replica.get("args", ()), "--moving-in=true"]
    replica["readinessProbe"]["periodSeconds"] = 1  # The writes wait for this probe.
    return inherit(add_metadata(manifest, "labels", labels), target.spec.inherited_metadata)
