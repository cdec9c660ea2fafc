"""Read the zones of a store's nodes, and whether its Service keeps clients in their zone."""

from collections.abc import Mapping, Sequence
from typing import Final

from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects

TOPOLOGY_MODE: Final = "service.kubernetes.io/topology-mode"
"""An annotation of Services. The value Auto overrides `trafficDistribution`."""


def parse_node_zones(endpoint_slices: Sequence[JsonObject]) -> dict[str, str]:
    """Return the zone of each node with an endpoint. It is empty for a node without a zone."""
    return {
        str(endpoint.get("nodeName")): str(endpoint.get("zone") or "")
        for each in endpoint_slices
        for endpoint in get_objects(each, "endpoints")
    }


def has_topology_mode(annotations: Mapping[str, object]) -> bool:
    """Return True if these annotations of a Service keep clients in their zone."""
    return str(annotations.get(TOPOLOGY_MODE)).lower() == "auto"


def prefers_zone(service: JsonObject) -> bool:
    """Return True if the Service sends clients to the replicas in their own zone."""
    annotations = get_object(service, "metadata", "annotations")
    return "trafficDistribution" in get_object(service, "spec") or has_topology_mode(annotations)
