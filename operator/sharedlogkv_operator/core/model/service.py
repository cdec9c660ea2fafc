"""Decides whether a store's Service leads clients to its replicas."""

from sharedlogkv.api import names
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects


def find_service_problem(service: JsonObject | None, deployment: JsonObject) -> str:
    """Return why clients can't reach the Deployment's pods; empty if they can, whoever owns the Service."""
    if service is None:
        return "the store's Service does not exist"
    spec, template = get_object(service, "spec"), get_object(get_object(deployment, "spec"), "template")
    selector, labels = get_object(spec, "selector"), get_object(get_object(template, "metadata"), "labels")
    if not selector or any(labels.get(name) != value for name, value in selector.items()):
        return "the Service with the store's name does not select its replicas"
    if not any(port.get("targetPort") in ("http", names.HTTP_PORT) for port in get_objects(spec, "ports")):
        return "the Service with the store's name has no port that leads to its replicas"
    return ""
