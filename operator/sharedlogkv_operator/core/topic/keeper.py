"""The keeper: an empty Secret that is the second owner of a store's children while its pods must outlive it (ADR 60).

The garbage collector deletes an object only once all its owners are gone. So the children stay after any kind of
deletion of the resource, until the keeper is deleted too.
"""

from datetime import UTC, datetime, timedelta
from typing import Final

from msgspec import structs

from sharedlogkv.api import names
from sharedlogkv_operator.core.children.adoption import is_kept, is_owned, name_keeper, names_keeper
from sharedlogkv_operator.core.children.inherited_metadata import inherit_in_new_secret
from sharedlogkv_operator.core.children.manifests import Manifest, add_metadata
from sharedlogkv_operator.core.constants import KEPT_LABEL
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.conditions import format_time
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event
from sharedlogkv_operator.core.model.resource import Identity, Resource

KEEPER_TYPE: Final = f"{names.GROUP}/last-copy"
"""The Secret's type. It tells the keeper from a user's Secret of the same name."""

CLUSTER_ANNOTATION: Final = f"{names.GROUP}/kafka-cluster-id"
"""On the keeper, because the status ends with the resource."""

KEEP_TIME: Final = timedelta(days=1)


def was_kept(deployment: JsonObject, identity: Identity) -> bool:
    """Return True if the Deployment has outlived a former resource of this name, and still has its keeper."""
    return is_kept(deployment, identity.name) and (has_kept_label(deployment) or not is_owned(deployment, identity))


def has_kept_label(child: JsonObject) -> bool:
    """Return True if the operator has noted that the child has outlived its resource."""
    return KEPT_LABEL in get_object(child, "metadata", "labels")


def parse_deletion_time(deployment: JsonObject) -> datetime | None:
    """Return the noted time of the resource's deletion; None if there is no such time."""
    seconds = str(get_object(deployment, "metadata", "labels").get(KEPT_LABEL))
    return datetime.fromtimestamp(int(seconds), UTC) if seconds.isdecimal() else None


def build_keeper(resource: Resource) -> Manifest:
    """Return the keeper. It lacks `app.kubernetes.io/instance`, by which Argo CD may prune an object without owner."""
    identity = resource.identity
    labels = {names.STORE_LABEL: identity.name}
    metadata = {"name": name_keeper(identity.name), "namespace": identity.namespace, "labels": labels}
    secret: Manifest = {"apiVersion": "v1", "kind": "Secret", "type": KEEPER_TYPE, "metadata": metadata}
    if resource.binding is not None and resource.binding.cluster_id is not None:
        secret = add_metadata(secret, "annotations", {CLUSTER_ANNOTATION: resource.binding.cluster_id})
    return inherit_in_new_secret(secret, resource.spec.inherited_metadata)


def recover_cluster_id(resource: Resource, keeper: JsonObject | None) -> Resource:
    """Return the resource with the Kafka cluster that its keeper names, if its binding names none."""
    binding, noted = resource.binding, get_object(keeper or {}, "metadata", "annotations").get(CLUSTER_ANNOTATION)
    if binding is None or binding.cluster_id is not None or noted is None:
        return resource
    return resource.bind(structs.replace(binding, cluster_id=str(noted)))


def plan_keeping(child: JsonObject, identity: Identity, *, keeper_uid: str) -> JsonObject | None:
    """Return the merge patch that makes the keeper an owner of the store's child; None if no change is needed.

    Server-side apply keeps the reference, because a merge patch has another field manager.
    """
    if not is_owned(child, identity):
        return None
    owners = get_objects(child, "metadata", "ownerReferences")
    if any(owner.get("uid") == keeper_uid for owner in owners):
        return None
    keeper = {"apiVersion": "v1", "kind": "Secret", "name": name_keeper(identity.name), "uid": keeper_uid}
    others = [owner for owner in owners if not names_keeper(owner, identity.name)]
    version = get_object(child, "metadata")["resourceVersion"]
    return {"metadata": {"resourceVersion": version, "ownerReferences": [*others, keeper]}}


def build_kept_event(identity: Identity, *, deletion_time: datetime) -> Event:
    """Return the event that tells a user what to do about the pods of a deleted resource."""
    text = (
        f"the resource was deleted, but its pods may have the last copy of its data. They stay until "
        f"{format_time(deletion_time + KEEP_TIME)}. To get the store back, apply its manifest again. To accept the "
        f"loss, run: kubectl delete secret {name_keeper(identity.name)} -n {identity.namespace}"
    )
    return Event(True, EventReason.LAST_COPY_KEPT.value, text)
