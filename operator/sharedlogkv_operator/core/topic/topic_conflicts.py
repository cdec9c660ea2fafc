"""Decides which resource gets a topic that several resources of this cluster name.

Two stores that write to one topic would break each other's guarantees. So a resource yields to a rival:

1. A resource that is bound to the topic's id keeps the topic, under any broker addresses.
2. Among resources with the same topic name and a common broker, a bound resource wins, even if its topic was lost.
3. Among unbound resources, the older resource wins. Within the same second, the lower uid wins.

Resources with writeMode ReadOnly may share any topic. A deleted resource keeps its topic until it is gone. Pods can
still write after their resource was deleted or became ReadOnly, so the next resource waits for these pods too.

These rules cover the watched namespaces. `core.model.topic_owner` covers stores in other namespaces and clusters.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from sharedlogkv.api import names
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.errors import SpecInvalid
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.pods import is_ended, read_variables
from sharedlogkv_operator.core.model.resource import Resource, WriteMode, parse_resource


@dataclass(frozen=True, slots=True)
class Writer:
    """A pod that may write to a topic, and its resource. Both are `<namespace>/<name>`."""

    pod: str
    owner: str


def read_store_topics(body: JsonObject) -> set[str]:
    """Return the topic names and the topic id in a resource's spec and status. The spec may be invalid."""
    metadata = get_object(body, "metadata")
    name = get_object(body, "spec", "topic").get("name") or f"{metadata.get('namespace')}.{metadata.get('name')}"
    return {str(name), *read_bound_topics(get_object(body, "status"))}


def read_bound_topics(status: JsonObject) -> set[str]:
    """Return the name and the id of the topic in a resource's status, if it has a topic."""
    return {str(value) for field in ("name", "id") if (value := get_object(status, "topic").get(field))}


def read_pod_topics(pod: JsonObject) -> set[str]:
    """Return the id of a pod's topic, if it has a topic."""
    return set(filter(None, [read_variables(pod).get(names.ENV_TOPIC_ID)]))


def parse_valid_resources(bodies: Iterable[JsonObject]) -> list[Resource]:
    """Parse the resources, and skip those that can't be parsed."""
    resources = []
    for body in bodies:
        with suppress(SpecInvalid):
            resources.append(parse_resource(body))
    return resources


def find_rival(resource: Resource, resources: Sequence[Resource], *, topic_id: str | None) -> Resource | None:
    """Return a resource that wins the topic over `resource`, or None. `topic_id` is None for a missing topic."""
    if resource.spec.write_mode is WriteMode.READ_ONLY:
        return None
    uid = resource.identity.uid
    for other in resources:
        if other.identity.uid == uid or other.spec.write_mode is WriteMode.READ_ONLY:
            continue
        binding = other.binding
        if binding is not None and binding.id == topic_id:
            return other
        if _names_same_topic(resource, other) and (
            binding is not None or _creation_order(other) < _creation_order(resource)
        ):
            return other
    return None


def find_writer(resource: Resource, pods: Iterable[JsonObject], *, topic_id: str) -> Writer | None:
    """Return a pod of another resource that may still write to the topic, or None.

    A terminating pod may write. A pod in the phase Succeeded or Failed may not.
    """
    harmless = {None, WriteMode.READ_ONLY.value}
    own = resource.identity.key
    for pod in pods:
        variables = read_variables(pod)
        if variables.get(names.ENV_TOPIC_ID) != topic_id or variables.get(constants.ENV_WRITE_MODE) in harmless:
            continue
        writer = _parse_writer(pod)
        if writer.owner != own and not is_ended(pod):
            return writer
    return None


def find_sharer(resource: Resource, resources: Sequence[Resource]) -> Resource | None:
    """Return another resource of any write mode that is bound to the same topic, or None."""
    for other in resources:
        binding = other.binding
        is_other = other.identity.uid != resource.identity.uid
        if is_other and binding is not None and resource.binding is not None and binding.id == resource.binding.id:
            return other
    return None


def _creation_order(resource: Resource) -> tuple[str, str]:
    return resource.identity.creation_timestamp, resource.identity.uid


def _parse_writer(pod: JsonObject) -> Writer:
    metadata, owner = get_object(pod, "metadata"), get_object(pod, "metadata", "labels").get(names.STORE_LABEL)
    namespace = metadata.get("namespace")
    return Writer(f"{namespace}/{metadata.get('name')}", f"{namespace}/{owner}")


def _names_same_topic(one: Resource, other: Resource) -> bool:
    brokers = [set(resource.spec.kafka.bootstrap_servers.split(",")) for resource in (one, other)]
    return one.spec.topic.name == other.spec.topic.name and bool(brokers[0] & brokers[1])
