"""The conditions of a store that moves, and of a store whose manifest lags behind its last move."""

import contextlib
import json
from typing import Final

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.topic_move import Step
from sharedlogkv_operator.core.json_fields import get_object, get_objects
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.resource import Resource, WriteMode

_ACTIVITIES: Final = {
    Step.PREPARING: "waiting for a leader of the new pods, and of the old ones",
    Step.COPYING: "the writes are stopped while the data is copied",
    Step.SWITCHING: "the copy is verified, and the store switches",
    Step.SWITCHED: "the store has switched, and waits until a new pod is Ready",
    Step.REPLACING: "the new topic serves, and the old pods are being replaced",
}
_LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"


def describe_move(resource: Resource) -> Finding | None:
    """Return the state of an unfinished move, or of a new `topic.name` that moves nothing; None if there is none."""
    move, binding = resource.move, resource.binding
    if move is None or move.step.is_over:
        is_typo = binding is not None and not binding.rescued and resource.spec.topic.move_from != binding.id
        if resource.next_topic_name is None or binding is None or not is_typo:
            return None
        advice = f"set topic.moveFrom to {binding.id}, or topic.name to {binding.name}"
        return Finding(Reason.SPEC_INVALID, f"topic.name is {resource.next_topic_name}, but nothing moves; {advice}")
    target = f"topic {move.topic} at {move.bootstrap_servers}"
    if move.problem is not None:
        return Finding(Reason.MOVE_FAILED, f"the move to {target} waits: {move.problem}")
    progress = f" ({move.copied_keys or 0} of {move.keys} keys)" if move.step is Step.COPYING and move.keys else ""
    return Finding(Reason.MOVING, f"moving to {target}: {_ACTIVITIES[move.step]}{progress}")


def describe_outdated_manifest(resource: Resource) -> Finding | None:
    """Return the fields that a manifest must get. Without them, a new resource would start on the old topic."""
    binding = resource.binding
    if binding is None or not binding.rescued or (resource.spec.topic.move_from == binding.id):
        return None
    fields = []
    if resource.next_topic_name is not None or _is_name_only_from_plugin(resource):
        fields.append(f"topic.name to {binding.name}")
        if resource.move is not None:  # Flux applies nothing if all values are equal, and so would not own the name.
            fields.append(f"topic.moveFrom to {resource.move.from_topic_id}")
    if resource.is_kafka_outdated:
        fields.append(f"kafka to {resource.spec.kafka.bootstrap_servers} and its login")
    if str(get_object(resource.raw, "spec").get("writeMode")).lower() == WriteMode.LEADERLESS.value.lower():
        fields.append("writeMode to Leader, which a moved store keeps")
    if not fields:
        return None
    advice = f"in its manifest, set {', '.join(fields)}. To use the spec as it is, set topic.moveFrom to {binding.id}"
    return Finding(Reason.MANIFEST_OUTDATED, f"the store has moved, and serves topic {binding.name}; {advice}")


def _is_name_only_from_plugin(resource: Resource) -> bool:
    """Return True if the plugin has set `topic.name`, and no manifest has named it since."""
    with contextlib.suppress(KeyError, TypeError, ValueError):  # A client-side apply owns only the fields it changes.
        return not json.loads(resource.annotations[_LAST_APPLIED])["spec"]["topic"]["name"]
    entries = get_objects(resource.raw, "metadata", "managedFields")
    owners = {each.get("manager") for each in entries if "f:name" in get_object(each, "fieldsV1", "f:spec", "f:topic")}
    return owners == {names.PLUGIN_MANAGER}
